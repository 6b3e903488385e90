apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../uninstall
images:
  - {name: ghcr.io/weft-net/weft, newName: weft, newTag: local}
  - {name: ghcr.io/weft-net/setup, newName: weft-setup, newTag: local}
