# The proxies for HTTP rules: one for ingress and one for egress rules. Both Deployments differ only in that word.
#
# They have no "replicas". The controller sets the number: 0 without a rule of that direction, and otherwise at least 2. So applying this file again
# changes no running proxy.
#
# weft recognises these pods by their service accounts. They may send with the addresses of other pods, and no policy applies to them.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weft-proxy
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [weft-http-rules]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weft-proxy
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weft-proxy}
subjects:
  - {kind: ServiceAccount, name: weft-proxy-ingress, namespace: weft-system}
  - {kind: ServiceAccount, name: weft-proxy-egress, namespace: weft-system}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weft-proxy-ingress
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: weft-proxy-ingress
spec:
  # A new replica gets its share of connections before an old one ends.
  minReadySeconds: 2
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  selector:
    matchLabels: {app.kubernetes.io/component: proxy-ingress}
  template:
    metadata:
      labels: {app.kubernetes.io/component: proxy-ingress}
      annotations: {kubectl.kubernetes.io/default-container: proxy}
    spec:
      serviceAccountName: weft-proxy-ingress
      priorityClassName: system-cluster-critical
      # After preStop, open streams get 30 seconds.
      terminationGracePeriodSeconds: 55
      tolerations:
        - {key: CriticalAddonsOnly, operator: Exists}
        - {key: node.kubernetes.io/not-ready, effect: NoExecute, tolerationSeconds: 60}
        - {key: node.kubernetes.io/unreachable, effect: NoExecute, tolerationSeconds: 60}
      nodeSelector: {kubernetes.io/os: linux}
      affinity:
        # During a migration, a proxy works only on a node that has moved.
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              preference:
                matchExpressions: [{key: weft.dev/network, operator: In, values: [weft]}]
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/component: proxy-ingress}
      # Unlike the affinity, this compares only the pods of one version. So a rollout also ends on different nodes.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/component: proxy-ingress}
          matchLabelKeys: [pod-template-hash]
      securityContext: {seccompProfile: {type: RuntimeDefault}}
      initContainers:
        - name: prepare
          image: weft-setup
          terminationMessagePolicy: FallbackToLogsOnError
          command: [/bin/sh, /proxy/proxy.sh]
          env:
            - name: ENCAPSULATION
              valueFrom: {configMapKeyRef: {name: weft, key: encapsulation, optional: true}}
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 128Mi}
          # The script writes the pod's own kernel settings below /proc/sys, which only privileged containers may change.
          securityContext: {privileged: true, readOnlyRootFilesystem: true}
          volumeMounts:
            - {name: script, mountPath: /proxy, readOnly: true}
      containers:
        - name: proxy
          image: weft
          command: [/weft]
          args: [proxy, --direction, ingress, --kubernetes]
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          # A limit for the processor would delay requests.
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 1Gi}
          readinessProbe:
            tcpSocket: {port: 8099}
            periodSeconds: 2
            timeoutSeconds: 2
          # Switches send new connections here until a controller has updated them. That takes longer while a controller is replaced.
          lifecycle: {preStop: {sleep: {seconds: 10}}}
          securityContext:
            # Only root gets an added capability. NET_RAW allows sockets with the addresses of clients and servers.
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [NET_RAW]}
      volumes:
        - name: script
          configMap: {name: weft-proxy}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weft-proxy-ingress
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app.kubernetes.io/component: proxy-ingress}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weft-proxy-egress
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: weft-proxy-egress
spec:
  # A new replica gets its share of connections before an old one ends.
  minReadySeconds: 2
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  selector:
    matchLabels: {app.kubernetes.io/component: proxy-egress}
  template:
    metadata:
      labels: {app.kubernetes.io/component: proxy-egress}
      annotations: {kubectl.kubernetes.io/default-container: proxy}
    spec:
      serviceAccountName: weft-proxy-egress
      priorityClassName: system-cluster-critical
      # After preStop, open streams get 30 seconds.
      terminationGracePeriodSeconds: 55
      tolerations:
        - {key: CriticalAddonsOnly, operator: Exists}
        - {key: node.kubernetes.io/not-ready, effect: NoExecute, tolerationSeconds: 60}
        - {key: node.kubernetes.io/unreachable, effect: NoExecute, tolerationSeconds: 60}
      nodeSelector: {kubernetes.io/os: linux}
      affinity:
        # During a migration, a proxy works only on a node that has moved.
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              preference:
                matchExpressions: [{key: weft.dev/network, operator: In, values: [weft]}]
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/component: proxy-egress}
      # Unlike the affinity, this compares only the pods of one version. So a rollout also ends on different nodes.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/component: proxy-egress}
          matchLabelKeys: [pod-template-hash]
      securityContext: {seccompProfile: {type: RuntimeDefault}}
      initContainers:
        - name: prepare
          image: weft-setup
          terminationMessagePolicy: FallbackToLogsOnError
          command: [/bin/sh, /proxy/proxy.sh]
          env:
            - name: ENCAPSULATION
              valueFrom: {configMapKeyRef: {name: weft, key: encapsulation, optional: true}}
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 128Mi}
          # The script writes the pod's own kernel settings below /proc/sys, which only privileged containers may change.
          securityContext: {privileged: true, readOnlyRootFilesystem: true}
          volumeMounts:
            - {name: script, mountPath: /proxy, readOnly: true}
      containers:
        - name: proxy
          image: weft
          command: [/weft]
          args: [proxy, --direction, egress, --kubernetes]
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          # A limit for the processor would delay requests.
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 1Gi}
          readinessProbe:
            tcpSocket: {port: 8099}
            periodSeconds: 2
            timeoutSeconds: 2
          # Switches send new connections here until a controller has updated them. That takes longer while a controller is replaced.
          lifecycle: {preStop: {sleep: {seconds: 10}}}
          securityContext:
            # Only root gets an added capability. NET_RAW allows sockets with the addresses of clients and servers.
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [NET_RAW]}
      volumes:
        - name: script
          configMap: {name: weft-proxy}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weft-proxy-egress
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app.kubernetes.io/component: proxy-egress}
