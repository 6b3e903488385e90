# For a cluster that keeps its pod network and kube-proxy (docs/guide/policy-only.md).
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
  - ../../policy-only
patches:
  - patch: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: weft, namespace: weft-system}
      data: {mode: policy-only}
  # kube-proxy answers the health checks.
  - patch: |
      apiVersion: apps/v1
      kind: DaemonSet
      metadata: {name: health, namespace: weft-system}
      $patch: delete
