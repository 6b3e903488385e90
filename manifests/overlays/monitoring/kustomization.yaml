# weft with metrics, alerts and a dashboard. Needs the Prometheus Operator; see docs/reference/metrics.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
  - scrape.yaml
  - alerts.yaml
configMapGenerator:
  - name: weft-dashboard
    namespace: weft-system
    files: [weft.json=dashboard.json]
    options:
      disableNameSuffixHash: true
      labels: {grafana_dashboard: "1"}
patches:
  # The port is one of the node. So each replica needs a node of its own, and an old one must end before its replacement starts.
  - target: {kind: Deployment, name: weft}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: "--metrics-listen=$(HOST_IP):9476"}
      - {op: add, path: /spec/template/spec/containers/0/ports, value: [{name: metrics, containerPort: 9476}]}
      - {op: add, path: /spec/strategy, value: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}}
