# Removes what the controllers have written on Services, Nodes and Pods. It runs where they ran, with their permissions.
apiVersion: batch/v1
kind: Job
metadata:
  name: weft-clean-up
spec:
  template:
    metadata:
      labels: {app.kubernetes.io/component: clean-up}
    spec:
      serviceAccountName: weft
      restartPolicy: Never
      hostNetwork: true
      dnsPolicy: Default
      tolerations: [{operator: Exists}]
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: clean-up
          image: weft
          command: [/weft, clean-up, --host-ip=$(HOST_IP)]
          env:
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: WEFT_API_SERVER
              valueFrom: {configMapKeyRef: {name: weft, key: apiServer, optional: true}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
