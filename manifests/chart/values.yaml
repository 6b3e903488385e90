# Generated from manifests/base by make manifests.

# The kind of cluster: a name in profiles.yaml, which has defaults for config, openvswitch and
# hostPaths. weft check prints it.
profile: generic

# policy-only: the cluster keeps its pod network and kube-proxy, and weft only enforces policy
# (docs/guide/policy-only.md). To change the mode, remove weft first.
mode: full

# Keys of the ConfigMap weft (docs/reference/configuration.md), such as mtu: 1400 or loadBalancerPools: [192.0.2.0/24].
config: {}

# install: false if the nodes run their own Open vSwitch.
openvswitch: {}

# With a claim, a CronJob merges the recorded connections into connections.json on that
# PersistentVolumeClaim of weft-system (docs/reference/connections.md#keeping-the-record).
archive: {claim: "", schedule: "17 * * * *"}

# true: helm template prints the objects that clean the nodes (docs/guide/installation.md#removal).
removal: false

# Folders of the nodes. The keys, with their defaults:
#   openvswitchDatabase: /etc/openvswitch
#   openvswitchRun: /run/openvswitch
#   openvswitchState: /var/lib/openvswitch
hostPaths: {}

images:
  openvswitch: ghcr.io/weft-net/openvswitch:v0.1.0
  setup: ghcr.io/weft-net/setup:v0.1.0
  weft: ghcr.io/weft-net/weft:v0.1.0

controller:
  replicas: 2
  resources:
    limits:
      memory: 5Gi
    requests:
      cpu: 50m
      memory: 64Mi
  tolerations:
  - key: node-role.kubernetes.io/control-plane
    operator: Exists
  - key: node-role.kubernetes.io/master
    operator: Exists
  - key: node-role.kubernetes.io/etcd
    operator: Exists
  - key: CriticalAddonsOnly
    operator: Exists
  - key: node.kubernetes.io/not-ready
  - key: node.kubernetes.io/network-unavailable
  - key: node.kubernetes.io/unschedulable
  - key: node.cloudprovider.kubernetes.io/uninitialized
    operator: Exists
  - key: weft.dev/not-set-up
    operator: Exists
  - effect: NoExecute
    key: node.kubernetes.io/unreachable
    tolerationSeconds: 60
  affinity:
    nodeAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - preference:
          matchExpressions:
          - key: node-role.kubernetes.io/control-plane
            operator: Exists
        weight: 100
