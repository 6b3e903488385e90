# Answers the health checks of external load balancers on kube-proxy's port, 10256. busybox listens, and starts weft-cni for each connection. The
# answers come from the node's flows, so the pod has no credentials (docs/reference/services.md).
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: health
spec:
  selector:
    matchLabels: {app.kubernetes.io/component: health}
  template:
    metadata:
      labels: {app.kubernetes.io/component: health}
      annotations: {weft.dev/health-checks: "true"}
    spec:
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      hostNetwork: true
      dnsPolicy: Default
      terminationGracePeriodSeconds: 0
      tolerations: [{operator: Exists}]
      nodeSelector: {kubernetes.io/os: linux}
      securityContext: {seccompProfile: {type: RuntimeDefault}}
      initContainers:
        # After a boot, repeats the node's last set-up. A new Job needs the admission webhooks, which may need this node's network.
        - name: restore
          image: weft-setup
          terminationMessagePolicy: FallbackToLogsOnError
          command: [weft-cni, restore, --host-root=/host]
          securityContext: {privileged: true, readOnlyRootFilesystem: true}
          volumeMounts:
            - {name: run, mountPath: /run/openvswitch}
            - {name: settings, mountPath: /run/weft}
            - {name: host, mountPath: /host}
      containers:
        - name: health
          image: weft-setup
          command: [/bin/sh, -ec]
          args:
            - |
              # During a migration kube-proxy has the port, 2810 in hexadecimal.
              while grep -qs ':2810 0*:0000 0A ' /proc/net/tcp /proc/net/tcp6; do sleep 10; done
              # The number of options -l is the length of the queue of connections.
              queue=$(printf %128s | tr ' ' l)
              # busybox ignores SIGCHLD only after its first child has started, which may leave a zombie.
              exec env --ignore-signal=CHLD busybox nc "-$queue" -p 10256 -e /usr/local/bin/weft-cni health
          # The node's set-up may come later, so there is no limit.
          startupProbe:
            exec: {command: [/usr/local/bin/weft-cni, health, --check]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 1000000
          resources:
            requests: {cpu: 1m, memory: 2Mi}
            # Each connection is a process of about 1 MiB. A flood must not take the memory of the node.
            limits: {memory: 256Mi}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      volumes:
        - name: run
          hostPath: {path: /run/openvswitch, type: DirectoryOrCreate}
        - name: settings
          hostPath: {path: /run/weft, type: DirectoryOrCreate}
        - name: host
          hostPath: {path: /, type: Directory}
