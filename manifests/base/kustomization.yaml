apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - namespace.yaml
  - configuration.yaml
  - access.yaml
  - admission.yaml
  - authorities.yaml
  - dns-access.yaml
  - controller.yaml
  - openvswitch.yaml
  - health.yaml
  - proxy.yaml
  - setup.yaml
configMapGenerator:
  # The name must never change. Helm would delete the previous ConfigMap, which running pods of Open vSwitch mount again after a reboot.
  - name: weft-underlay-6gk8h557d9
    files: [underlay.sh]
    options: {disableNameSuffixHash: true}
  - name: weft-proxy
    files: [proxy.sh]
    options: {disableNameSuffixHash: true}
# The namespace of everything that names none. "namespace: weft-system" would also move what belongs to another namespace.
transformers:
  - |-
    apiVersion: builtin
    kind: NamespaceTransformer
    metadata: {name: namespace, namespace: weft-system}
    unsetOnly: true
labels:
  - pairs: {app.kubernetes.io/name: weft}
images:
  - name: weft
    newName: ghcr.io/weft-net/weft
    newTag: v0.1.0
  - name: weft-openvswitch
    newName: ghcr.io/weft-net/openvswitch
    newTag: v0.1.0
  - name: weft-setup
    newName: ghcr.io/weft-net/setup
    newTag: v0.1.0
