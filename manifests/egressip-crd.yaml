# The kind EgressIP, for clusters that do not have it from OVN-Kubernetes (docs/guide/egress.md).
# It is no part of an installation, because removing it deletes all such objects. weft checks their
# fields, and reports faults as Events.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: egressips.k8s.ovn.org
spec:
  group: k8s.ovn.org
  scope: Cluster
  names: {kind: EgressIP, plural: egressips}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Addresses, type: string, jsonPath: .spec.egressIPs}
        - {name: Holder, type: string, jsonPath: ".status.items[*].node"}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [egressIPs, namespaceSelector]
              x-kubernetes-preserve-unknown-fields: true
              properties:
                egressIPs: {type: array, items: {type: string}}
                namespaceSelector: {type: object, x-kubernetes-preserve-unknown-fields: true}
            status: {type: object, x-kubernetes-preserve-unknown-fields: true}
