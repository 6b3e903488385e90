# Removes from every node what node setup has installed, and from objects what the controllers have written. docs/guide/installation.md describes when to apply it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: weft-system
resources:
  - uninstall.yaml
  - clean-up.yaml
labels:
  - pairs: {app.kubernetes.io/name: weft}
images:
  - name: weft
    newName: ghcr.io/weft-net/weft
    newTag: v0.1.0
  - name: weft-setup
    newName: ghcr.io/weft-net/setup
    newTag: v0.1.0
