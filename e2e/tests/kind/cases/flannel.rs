//! A cluster with Flannel's VXLAN network and kube-proxy.
//!
//! The image is made of `flanneld` and the plugin `flannel` in `PATH` (`xtask/setup.sh flannel`).

use anyhow::Result;

use super::old_network::{provide, with_kube_proxy};
use crate::cluster::Cluster;
use crate::program::tell;

/// Creates the cluster.
pub(super) fn start() -> Result<Cluster> {
    let cluster = with_kube_proxy()?;
    tell("starting Flannel");
    provide(&cluster, "flannel:local", &["flanneld", "flannel"])?;
    for node in cluster.nodes()? {
        let copy = ["cp", "/usr/lib/cni/bridge", &format!("{node}:/opt/cni/bin")];
        crate::program::run(crate::program::program("docker").args(copy))?;
    }
    cluster.apply(OBJECTS)?;
    cluster.wait("rollout status -n kube-system daemonset/kube-flannel-ds")?;
    cluster.wait("wait --for=condition=Ready nodes --all")?;
    Ok(cluster)
}

/// As in Flannel's own manifest, every start writes the CNI configuration again.
const OBJECTS: &str = r#"
apiVersion: v1
kind: ServiceAccount
metadata: {name: flannel, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: flannel}
rules:
  - {apiGroups: [""], resources: [pods, nodes], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: flannel}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: flannel}
subjects: [{kind: ServiceAccount, name: flannel, namespace: kube-system}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: flannel, namespace: kube-system}
data:
  network: |
    {"name": "cbr0", "cniVersion": "0.3.1", "plugins": [
      {"type": "flannel", "delegate": {"hairpinMode": true, "isDefaultGateway": true}},
      {"type": "portmap", "capabilities": {"portMappings": true}}]}
  net-conf.json: |
    {"Network": "10.244.0.0/16", "EnableIPv6": true, "IPv6Network": "fd00:10:244::/56",
     "EnableNFTables": true, "Backend": {"Type": "vxlan"}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: kube-flannel-ds, namespace: kube-system}
spec:
  selector: {matchLabels: {app: flannel}}
  template:
    metadata: {labels: {app: flannel}}
    spec:
      serviceAccountName: flannel
      hostNetwork: true
      tolerations: [{operator: Exists}]
      containers:
        - name: flannel
          image: flannel:local
          command: [sh, -ec]
          args:
            - |
              install /usr/local/bin/flannel /opt/cni/bin/flannel
              cp /etc/kube-flannel/network /etc/cni/net.d/10-flannel.conflist
              # Flannel needs these programs also with nftables, and the image lacks them.
              for it in iptables ip6tables; do
                printf '#!/bin/sh\nexec chroot /host %s "$@"\n' $it | install /dev/stdin /usr/sbin/$it
              done
              exec flanneld --ip-masq --kube-subnet-mgr
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          readinessProbe: {exec: {command: [test, -s, /run/flannel/subnet.env]}, periodSeconds: 2}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: settings, mountPath: /etc/kube-flannel}
            - {name: host, mountPath: /host}
            - {name: run, mountPath: /run/flannel}
            - {name: plugins, mountPath: /opt/cni/bin}
            - {name: networks, mountPath: /etc/cni/net.d}
      volumes:
        - {name: settings, configMap: {name: flannel}}
        - {name: host, hostPath: {path: /}}
        - {name: run, hostPath: {path: /run/flannel}}
        - {name: plugins, hostPath: {path: /opt/cni/bin}}
        - {name: networks, hostPath: {path: /etc/cni/net.d}}
"#;
