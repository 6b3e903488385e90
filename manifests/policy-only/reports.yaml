# The annotation weft.dev/reported has the addresses that the other network has given to a pod. Who could write it could take the place of another pod
# in policies. It includes the pod's UID, so it has no effect in a template or a new Pod.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weft-reported
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [pods, pods/status]}
      # The API server copies the annotations of a Binding to its Pod.
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [bindings, pods/binding]}
  matchConditions:
    - name: others
      expression: request.userInfo.username != 'system:serviceaccount:weft-system:weft'
  variables:
    - {name: after, expression: "dyn(object).metadata.?annotations[?'weft.dev/reported'].orValue('')"}
    - {name: before, expression: "request.operation == 'UPDATE' ? dyn(oldObject).metadata.?annotations[?'weft.dev/reported'].orValue('') : ''"}
  validations:
    - message: only weft may write the annotation weft.dev/reported
      reason: Forbidden
      # weft clean-up removes it through the status, which authors of Pods cannot write.
      expression: variables.after == variables.before || variables.after == '' && request.?subResource.orValue('') == 'status'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weft-reported
spec:
  policyName: weft-reported
  validationActions: [Deny]
