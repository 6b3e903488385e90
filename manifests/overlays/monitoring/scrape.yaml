apiVersion: v1
kind: Service
metadata:
  name: weft-metrics
  namespace: weft-system
  labels: {app.kubernetes.io/name: weft, app.kubernetes.io/component: metrics}
spec:
  clusterIP: None
  # A replica that is not ready reports why.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/component: controller}
  ports:
    - {name: metrics, port: 9476, targetPort: metrics}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: weft
  namespace: weft-system
  labels: {app.kubernetes.io/name: weft}
spec:
  selector:
    matchLabels: {app.kubernetes.io/component: metrics}
  endpoints:
    # The label "node" names the observed node, not that of the replica.
    - {port: metrics, interval: 30s, honorLabels: true}
