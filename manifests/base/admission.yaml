# Limits of what the service account weft can do with its permissions. RBAC knows kinds and verbs, but not what a request changes. docs/reference/security.md
# lists what remains.
#
# The controller may create a Job only from the template weft-setup, for any node. Otherwise its right to create Jobs in this namespace would allow any
# privileged container on any node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weft-setup
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: batch/v1, kind: CronJob}
  matchConstraints:
    # If the template is missing, the API server refuses every Job that is matched here, also those of other users. So only this namespace is matched.
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: weft-system}}
    resourceRules:
      - {apiGroups: [batch], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [jobs]}
  matchConditions:
    - name: controller
      expression: request.userInfo.username == 'system:serviceaccount:weft-system:weft'
  # dyn() allows loops over the fields of an object. So fields that a later version of Kubernetes adds are compared too.
  variables:
    - {name: job, expression: dyn(object.spec.template)}
    - {name: template, expression: dyn(params.spec.jobTemplate.spec.template)}
    # Both lists of containers, as pairs of a container and its template.
    - name: containers
      expression: >-
        ['initContainers', 'containers'].map(list, variables.job.spec[?list].orValue([]).map(container,
          [container] + variables.template.spec[?list].orValue([]).filter(it, it.name == container.name)))
    # The API server adds these labels to every Job's pods.
    - {name: generated, expression: "['controller-uid', 'job-name', 'batch.kubernetes.io/controller-uid', 'batch.kubernetes.io/job-name']"}
  validations:
    - message: the pod differs from the template, CronJob weft-setup
      reason: Forbidden
      expression: >-
        [variables.job, variables.template].all(either, either.spec.all(field, field in ['nodeName', 'initContainers', 'containers']
          || variables.job.spec[?field] == variables.template.spec[?field]))
    - message: the pod's labels or annotations differ from the template, CronJob weft-setup
      reason: Forbidden
      expression: >-
        [variables.job, variables.template].all(either, either.metadata.?labels.orValue({}).all(label, label in variables.generated
          || variables.job.metadata.labels[?label] == variables.template.metadata.?labels[?label]))
        && variables.job.metadata.?annotations == variables.template.metadata.?annotations
        && !object.spec.?manualSelector.orValue(false)
    - message: a Job may run only one pod
      reason: Forbidden
      expression: object.spec.?parallelism.orValue(1) <= 1 && object.spec.?completions.orValue(1) <= 1
    - message: the containers are not those of the template, CronJob weft-setup
      reason: Forbidden
      expression: >-
        ['initContainers', 'containers'].all(list,
          variables.job.spec[?list].orValue([]).map(it, it.name) == variables.template.spec[?list].orValue([]).map(it, it.name))
    - message: a container differs from the template, CronJob weft-setup
      reason: Forbidden
      expression: >-
        variables.containers.all(list, list.all(pair, pair.size() == 2
          && pair.all(either, either.all(field, field == 'env' || pair[0][?field] == pair[1][?field]))))
    # The controller fills in the variables that have no value in the template. A shell reads them, so they contain nothing that it interprets.
    - message: an environment variable differs from the template, CronJob weft-setup
      reason: Forbidden
      expression: >-
        variables.containers.all(list, list.all(pair, pair.size() == 2
          && pair[0].?env.orValue([]).map(it, it.name) == pair[1].?env.orValue([]).map(it, it.name)
          && pair[0].?env.orValue([]).all(variable, variable in pair[1].env
            || {'name': variable.name} in pair[1].env && variable.all(field, field in ['name', 'value'])
              && variable.value.matches('^[0-9A-Za-z.,:/_\\[\\]-]*$'))))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weft-setup
spec:
  policyName: weft-setup
  # "Deny" would leave a cluster without a network after a reinstallation: API servers that have seen the policy being deleted may no longer find the
  # CronJob until they restart. The controller cannot delete the CronJob, so it cannot cause this.
  paramRef: {name: weft-setup, namespace: weft-system, parameterNotFoundAction: Allow}
  validationActions: [Deny]
---
# The controller writes annotations and conditions through the status of objects. The API server would accept any change of labels there too.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weft
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [nodes/status, pods/status, services/status]}
      - apiGroups: [certificates.k8s.io]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [certificatesigningrequests/approval, certificatesigningrequests/status]
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [secrets]}
  matchConditions:
    - name: controller
      expression: request.userInfo.username == 'system:serviceaccount:weft-system:weft'
  variables:
    - {name: after, expression: dyn(object)}
    - {name: before, expression: "request.operation == 'CREATE' ? dyn(object) : dyn(oldObject)"}
    # Annotations and fields of the status, each as a pair: after and before the request.
    - {name: annotations, expression: "[variables.after, variables.before].map(it, it.metadata.?annotations.orValue({}))"}
    - {name: status, expression: "[variables.after, variables.before].map(it, it.?status.orValue({}))"}
  validations:
    - message: weft may not change labels, finalizers or owners
      reason: Forbidden
      expression: >-
        ['labels', 'finalizers', 'ownerReferences'].all(field, variables.after.metadata[?field] == variables.before.metadata[?field])
    - message: weft may change only annotations that begin with weft.dev/, and the network-status of a Pod
      reason: Forbidden
      expression: >-
        variables.annotations.all(either, either.all(key, key.startsWith('weft.dev/')
          || request.resource.resource == 'pods' && key == 'k8s.v1.cni.cncf.io/network-status'
          || variables.annotations[0][?key] == variables.annotations[1][?key]))
    - message: weft may not change the status of a Pod
      reason: Forbidden
      expression: request.resource.resource != 'pods' || variables.status[0] == variables.status[1]
    - message: weft may change only the condition NetworkUnavailable of a Node
      reason: Forbidden
      expression: >-
        request.resource.resource != 'nodes'
        || variables.status.all(either, either.all(field, field == 'conditions' || variables.status[0][?field] == variables.status[1][?field]))
          && variables.status[0].?conditions.orValue([]).filter(it, it.type != 'NetworkUnavailable')
            == variables.status[1].?conditions.orValue([]).filter(it, it.type != 'NetworkUnavailable')
    - message: weft may create only the Secret weft-authorities
      reason: Forbidden
      expression: request.operation != 'CREATE' || variables.after.metadata.name == 'weft-authorities'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weft
spec:
  policyName: weft
  validationActions: [Deny]
---
# Other ConfigMaps of the namespace have scripts that run on every node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: weft-configmaps
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [configmaps]}
  matchConditions:
    - name: controller
      expression: request.userInfo.username == 'system:serviceaccount:weft-system:weft'
  validations:
    - message: weft may write only the ConfigMaps weft, weft-controllers, weft-http-rules and weft-record-REPLICA
      reason: Forbidden
      expression: >-
        request.name.startsWith('weft-record-')
        || request.name in ['weft-controllers', 'weft-http-rules'] && request.operation != 'DELETE'
        || request.name == 'weft' && request.operation == 'UPDATE'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: weft-configmaps
spec:
  policyName: weft-configmaps
  validationActions: [Deny]
