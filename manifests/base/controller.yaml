apiVersion: apps/v1
kind: Deployment
metadata:
  name: weft
spec:
  # The replicas share the nodes, and one of them is the leader (Lease weft).
  replicas: 2
  # A new replica that fails soon after its start does not replace a working one.
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/component: controller}
  template:
    metadata:
      labels:
        app.kubernetes.io/component: controller
        # Earlier versions have no such label. While pods without it run, the CAs stay where these read them (operator/src/trust/storage.rs).
        weft.dev/authorities-namespace: weft-authorities
      annotations: {kubectl.kubernetes.io/default-container: weft}
    spec:
      serviceAccountName: weft
      priorityClassName: system-cluster-critical
      # The pod network does not work before weft runs.
      hostNetwork: true
      dnsPolicy: Default
      # Nodes become ready only when weft runs. "unschedulable" is for a drained node that is the only control plane node: the replacement of the last
      # replica must start there before the old one may end. "unreachable" moves a replica away from a lost node after a minute.
      tolerations:
        - {key: node-role.kubernetes.io/control-plane, operator: Exists}
        - {key: node-role.kubernetes.io/master, operator: Exists}
        - {key: node-role.kubernetes.io/etcd, operator: Exists}
        - {key: CriticalAddonsOnly, operator: Exists}
        - {key: node.kubernetes.io/not-ready}
        - {key: node.kubernetes.io/network-unavailable}
        - {key: node.kubernetes.io/unschedulable}
        - {key: node.cloudprovider.kubernetes.io/uninitialized, operator: Exists}
        - {key: weft.dev/not-set-up, operator: Exists}
        - {key: node.kubernetes.io/unreachable, effect: NoExecute, tolerationSeconds: 60}
      nodeSelector: {kubernetes.io/os: linux}
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              preference:
                # With any value: some distributions write "true".
                matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
      # Spreads the replicas, with less weight than the affinity above. A podAntiAffinity would outweigh it, and put a replica with the keys of all
      # nodes on a worker although the cluster has a control plane node.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 3
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/component: controller}
          matchLabelKeys: [pod-template-hash]
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # Passes on one fact of the kubelet's kubeconfig: the URL of the API server. No other container sees the node's files.
        - name: find-api-server
          image: weft
          command: [/weft, find-api-server, --root=/node, /api-servers/urls]
          securityContext:
            # Only root may read the file.
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seLinuxOptions: {type: spc_t}
          volumeMounts:
            - {name: node-etc, mountPath: /node/etc, readOnly: true, recursiveReadOnly: IfPossible}
            - {name: node-var-lib, mountPath: /node/var/lib, readOnly: true, recursiveReadOnly: IfPossible}
            - {name: api-servers, mountPath: /api-servers}
      containers:
        - name: weft
          image: weft
          command: [/weft]
          args:
            - run
            - --kubernetes
            # Where to look for the API server, because the kubernetes Service does not work before weft runs.
            - --host-ip=$(HOST_IP)
            - --api-servers-from=/api-servers/urls
            - --status-socket=/run/weft/status.sock
          env:
            # The node's address. If the node has none yet, this is empty, while status.hostIP would keep the container from starting.
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: WEFT_API_SERVER
              valueFrom: {configMapKeyRef: {name: weft, key: apiServer, optional: true}}
          # The limit is for a fault or a hostile node: docs/performance has the number of pods that it suffices for. Without it, the node itself would run out of memory.
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 5Gi}
          # The controller answers as soon as it has its configuration. It may wait for the API server without a limit.
          startupProbe:
            exec: {command: [/weft, status, --json]}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 1000000
          livenessProbe:
            exec: {command: [/weft, status, --json]}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            exec: {command: [/weft, status, --ready]}
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: run, mountPath: /run/weft}
            - {name: api-servers, mountPath: /api-servers, readOnly: true}
      volumes:
        # In memory, because the private key in it gives control over every node.
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        - name: api-servers
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        # Folders that every node has. A container runtime would create a narrower one that is missing, or fail.
        - name: node-etc
          hostPath: {path: /etc}
        - name: node-var-lib
          hostPath: {path: /var/lib}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weft
spec:
  minAvailable: 1
  selector:
    matchLabels: {app.kubernetes.io/component: controller}
---
# The replicas' Leases get the priority of those of Kubernetes' own controllers. Otherwise an API server under load would queue them behind the requests of
# all other pods.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: weft-leases
spec:
  priorityLevelConfiguration: {name: leader-election}
  matchingPrecedence: 250
  distinguisherMethod: {type: ByUser}
  rules:
    - subjects: [{kind: ServiceAccount, serviceAccount: {name: weft, namespace: weft-system}}]
      resourceRules:
        - apiGroups: [coordination.k8s.io]
          resources: [leases]
          namespaces: [weft-system]
          verbs: [get, list, create, update, delete]
