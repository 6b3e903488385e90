# Lets weft restart the cluster's DNS pods if they run without a network. A rule cannot select pods by label, so this permission covers all pods of the
# namespace. weft evicts only those that the Service of dnsService selects (operator/src/stranded.rs). Without such a Role in their namespace, weft only
# reports them.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weft-dns
  namespace: kube-system
rules:
  # An eviction respects disruption budgets.
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weft-dns
  namespace: kube-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weft-dns}
subjects: [{kind: ServiceAccount, name: weft, namespace: weft-system}]
