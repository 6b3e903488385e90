apiVersion: v1
kind: ServiceAccount
metadata:
  name: weft
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft
rules:
  # generated: kinds, from schema/src/internal/kinds.rs by make manifests
  - apiGroups: [""]
    resources: [namespaces, nodes, pods, services]
    verbs: [get, list, watch]
  - apiGroups: ["discovery.k8s.io"]
    resources: [endpointslices]
    verbs: [get, list, watch]
  - apiGroups: ["networking.k8s.io"]
    resources: [networkpolicies]
    verbs: [get, list, watch]
  - apiGroups: ["policy.networking.k8s.io"]
    resources: [clusternetworkpolicies, adminnetworkpolicies, baselineadminnetworkpolicies]
    verbs: [get, list, watch]
  - apiGroups: ["k8s.cni.cncf.io"]
    resources: [network-attachment-definitions]
    verbs: [get, list, watch]
  - apiGroups: ["metallb.io"]
    resources: [ipaddresspools, l2advertisements, bgpadvertisements, bfdprofiles, communities, bgppeers]
    verbs: [get, list, watch]
  - apiGroups: ["k8s.ovn.org"]
    resources: [egressips]
    verbs: [get, list, watch]
  - apiGroups: ["cilium.io"]
    resources: [ciliumnetworkpolicies, ciliumclusterwidenetworkpolicies, ciliumcidrgroups]
    verbs: [get, list, watch]
  - apiGroups: ["kubevirt.io"]
    resources: [virtualmachineinstances]
    verbs: [get, list, watch]
  - apiGroups: ["crd.projectcalico.org"]
    resources: [networkpolicies, globalnetworkpolicies, stagednetworkpolicies, stagedglobalnetworkpolicies, stagedkubernetesnetworkpolicies]
    verbs: [get, list, watch]
  - apiGroups: ["projectcalico.org"]
    resources: [networkpolicies, globalnetworkpolicies, stagednetworkpolicies, stagedglobalnetworkpolicies, stagedkubernetesnetworkpolicies]
    verbs: [get, list, watch]
  - apiGroups: ["k8s.ovn.org"]
    resources: [egressfirewalls]
    verbs: [get, list, watch]
  # end of generated
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # Annotations with the allocated addresses, the Node condition NetworkUnavailable, and the load balancer addresses of Services. Annotations can be
  # written through the status subresource. So weft needs no permission to change a pod itself, such as its image. admission.yaml refuses all other changes.
  - apiGroups: [""]
    resources: [nodes/status, pods/status, services/status]
    verbs: [patch]
  # The holders of egress addresses.
  - apiGroups: [k8s.ovn.org]
    resources: [egressips/status]
    verbs: [patch]
  # The cluster's own Service networks.
  - apiGroups: [networking.k8s.io]
    resources: [servicecidrs]
    verbs: [list]
  # Signing of nodes' certificates.
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [get, list, watch]
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests/approval, certificatesigningrequests/status]
    verbs: [patch]
  - apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames: [weft.dev/node]
    verbs: [approve, sign]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weft}
subjects: [{kind: ServiceAccount, name: weft, namespace: weft-system}]
---
# The cluster's own pod networks, if kubeadm created it.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weft
  namespace: kube-system
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [kubeadm-config]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weft
  namespace: kube-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weft}
subjects: [{kind: ServiceAccount, name: weft, namespace: weft-system}]
---
# Configuration, setup Jobs and Leases. These permissions are limited to weft's own namespace. Those for the CAs are in authorities.yaml.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weft
rules:
  # Earlier versions stored the CAs in this namespace. After an upgrade weft moves them.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [weft-authorities]
    verbs: [get, update, delete]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [weft]
    verbs: [get, list, watch, patch]
  # weft-controllers, weft-http-rules, and a weft-record-REPLICA for each replica. RBAC cannot limit "create", or name a prefix. admission.yaml does.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, create, patch, delete]
  # The number of the HTTP proxy's replicas. This subresource cannot change their pods.
  - apiGroups: [apps]
    resources: [deployments/scale]
    resourceNames: [weft-proxy-ingress, weft-proxy-egress]
    verbs: [get, patch]
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [list, watch, create, delete]
  # Leader election and the list of replicas.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, create, update, delete]
  - apiGroups: [batch]
    resources: [cronjobs]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weft
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weft}
subjects: [{kind: ServiceAccount, name: weft, namespace: weft-system}]
---
# Setup Jobs may request certificates. The controller signs one only for the Job's own node.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weft-setup
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-setup
rules:
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [create, get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft-setup
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weft-setup}
subjects: [{kind: ServiceAccount, name: weft-setup, namespace: weft-system}]
