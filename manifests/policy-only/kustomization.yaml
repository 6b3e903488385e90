# What the setting "mode: policy-only" needs, in addition to ../base (docs/guide/policy-only.md).
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - reports.yaml
  - taint.yaml
labels:
  - pairs: {app.kubernetes.io/name: weft}
