# The controller removes the taint weft.dev/not-set-up from a node that it has set up. RBAC allows any change of a Node, so the policy refuses all others.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weft-taint
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [nodes]}
  matchConditions:
    - name: controller
      expression: request.userInfo.username == 'system:serviceaccount:weft-system:weft'
  variables:
    - {name: after, expression: dyn(object)}
    - {name: before, expression: dyn(oldObject)}
    - {name: spec, expression: "[variables.after, variables.before].map(it, it.?spec.orValue({}))"}
  validations:
    - message: weft may only remove the taint weft.dev/not-set-up from a Node
      reason: Forbidden
      expression: >-
        ['labels', 'annotations', 'finalizers', 'ownerReferences'].all(field, variables.after.metadata[?field] == variables.before.metadata[?field])
        && variables.spec.all(either, either.all(field, field == 'taints' || variables.spec[0][?field] == variables.spec[1][?field]))
        && variables.spec[0].?taints.orValue([]) == variables.spec[1].?taints.orValue([]).filter(it, it.key != 'weft.dev/not-set-up')
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weft-taint
spec:
  policyName: weft-taint
  validationActions: [Deny]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weft-taint
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weft-taint
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weft-taint}
subjects: [{kind: ServiceAccount, name: weft, namespace: weft-system}]
