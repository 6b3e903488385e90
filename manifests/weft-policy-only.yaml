# Generated from manifests/policy-only by make manifests.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-taint
rules:
- apiGroups:
  - ""
  resources:
  - nodes
  verbs:
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-taint
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-taint
subjects:
- kind: ServiceAccount
  name: weft
  namespace: weft-system
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-reported
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username != 'system:serviceaccount:weft-system:weft'
    name: others
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ""
      apiVersions:
      - v1
      operations:
      - UPDATE
      resources:
      - pods
      - pods/status
    - apiGroups:
      - ""
      apiVersions:
      - v1
      operations:
      - CREATE
      resources:
      - bindings
      - pods/binding
  validations:
  - expression: variables.after == variables.before || variables.after == '' && request.?subResource.orValue('')
      == 'status'
    message: only weft may write the annotation weft.dev/reported
    reason: Forbidden
  variables:
  - expression: dyn(object).metadata.?annotations[?'weft.dev/reported'].orValue('')
    name: after
  - expression: 'request.operation == ''UPDATE'' ? dyn(oldObject).metadata.?annotations[?''weft.dev/reported''].orValue('''')
      : '''''
    name: before
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-taint
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username == 'system:serviceaccount:weft-system:weft'
    name: controller
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ""
      apiVersions:
      - v1
      operations:
      - UPDATE
      resources:
      - nodes
  validations:
  - expression: '[''labels'', ''annotations'', ''finalizers'', ''ownerReferences''].all(field,
      variables.after.metadata[?field] == variables.before.metadata[?field]) && variables.spec.all(either,
      either.all(field, field == ''taints'' || variables.spec[0][?field] == variables.spec[1][?field]))
      && variables.spec[0].?taints.orValue([]) == variables.spec[1].?taints.orValue([]).filter(it,
      it.key != ''weft.dev/not-set-up'')'
    message: weft may only remove the taint weft.dev/not-set-up from a Node
    reason: Forbidden
  variables:
  - expression: dyn(object)
    name: after
  - expression: dyn(oldObject)
    name: before
  - expression: '[variables.after, variables.before].map(it, it.?spec.orValue({}))'
    name: spec
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-reported
spec:
  policyName: weft-reported
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-taint
spec:
  policyName: weft-taint
  validationActions:
  - Deny
