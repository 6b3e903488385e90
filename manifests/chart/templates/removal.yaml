{{ if .Values.removal -}}
{{ if .Release.IsUpgrade -}}
{{ fail "removal=true is only for helm template: see docs/guide/installation.md#removal" }}
{{ end -}}
{{ $values := include "weft.values" . | fromYaml -}}
# Generated from manifests/base by make manifests.
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-uninstall
  namespace: weft-system
spec:
  selector:
    matchLabels:
      app.kubernetes.io/component: uninstall
  template:
    metadata:
      labels:
        app.kubernetes.io/component: uninstall
    spec:
      automountServiceAccountToken: false
      containers:
      - command:
        - sleep
        - infinity
        image: {{ .Values.images.setup | quote }}
        name: done
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
          runAsNonRoot: true
          runAsUser: 65532
      dnsPolicy: Default
      hostNetwork: true
      initContainers:
      - args:
        - |
          weft-cni uninstall --host-root=/host ${CNI_BIN_DIR:+--plugin-dir="$CNI_BIN_DIR"} ${CNI_CONF_DIR:+--network-dir="$CNI_CONF_DIR"}
          ovs-vsctl --timeout=60 --if-exists del-br br-int -- del-manager -- del-ssl
          rm -rf /etc/openvswitch/weft /var/log/weft-cni.log /var/log/weft-cni.log.1
          ids='system-id ovn-encap-ip ovn-encap-type ovn-bridge-datapath-type weft-underlay-mtu weft-term weft-format weft-mode'
          ids="$ids weft-connections weft-own-addresses weft-problem-datapath weft-encryption weft-problem-encryption"
          ovs-vsctl --timeout=60 --no-wait remove open_vswitch . external_ids $ids
          # Setup replaced the system ID of a node's own Open vSwitch. This restores it.
          own=/etc/openvswitch/system-id.conf
          [ ! -s $own ] || ovs-vsctl --timeout=60 --no-wait set open_vswitch . external_ids:system-id="$(cat $own)"
          [ -e /etc/openvswitch/.made-for-weft ] || exit 0
          database=$(readlink -f /etc/openvswitch/conf.db)
          rm -f /etc/openvswitch/.made-for-weft "$database" "$(dirname "$database")/.$(basename "$database").~lock~"
        command:
        - /bin/sh
        - -ec
        env:
        - name: CNI_BIN_DIR
          valueFrom:
            configMapKeyRef:
              key: cniBinDir
              name: weft
              optional: true
        - name: CNI_CONF_DIR
          valueFrom:
            configMapKeyRef:
              key: cniConfDir
              name: weft
              optional: true
        image: {{ .Values.images.setup | quote }}
        name: uninstall
        securityContext:
          privileged: true
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /run/openvswitch
          name: run
        - mountPath: /etc/openvswitch
          name: database
        - mountPath: /var/lib/openvswitch
          name: state
        - mountPath: /run/weft
          name: settings
        - mountPath: /host
          name: host
        - mountPath: /var/log
          name: logs
      nodeSelector:
        kubernetes.io/os: linux
      securityContext:
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 0
      tolerations:
      - operator: Exists
      volumes:
      - hostPath:
          path: {{ $values.hostPaths.openvswitchRun | default "/run/openvswitch" | quote }}
          type: DirectoryOrCreate
        name: run
      - hostPath:
          path: {{ $values.hostPaths.openvswitchDatabase | default "/etc/openvswitch" | quote }}
          type: DirectoryOrCreate
        name: database
      - hostPath:
          path: {{ $values.hostPaths.openvswitchState | default "/var/lib/openvswitch" | quote }}
          type: DirectoryOrCreate
        name: state
      - hostPath:
          path: /run/weft
          type: DirectoryOrCreate
        name: settings
      - hostPath:
          path: /
          type: Directory
        name: host
      - hostPath:
          path: /var/log
          type: DirectoryOrCreate
        name: logs
---
apiVersion: batch/v1
kind: Job
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-clean-up
  namespace: weft-system
spec:
  template:
    metadata:
      labels:
        app.kubernetes.io/component: clean-up
    spec:
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - preference:
              matchExpressions:
              - key: node-role.kubernetes.io/control-plane
                operator: Exists
            weight: 100
      containers:
      - command:
        - /weft
        - clean-up
        - --host-ip=$(HOST_IP)
        - --api-servers-from=/api-servers/urls
        env:
        - name: HOST_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: WEFT_API_SERVER
          valueFrom:
            configMapKeyRef:
              key: apiServer
              name: weft
              optional: true
        image: {{ .Values.images.weft | quote }}
        name: clean-up
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /api-servers
          name: api-servers
          readOnly: true
      dnsPolicy: Default
      hostNetwork: true
      initContainers:
      - command:
        - /weft
        - find-api-server
        - --root=/node
        - /api-servers/urls
        image: {{ .Values.images.weft | quote }}
        name: find-api-server
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
          runAsNonRoot: false
          runAsUser: 0
          seLinuxOptions:
            type: spc_t
        volumeMounts:
        - mountPath: /node/etc
          name: node-etc
          readOnly: true
          recursiveReadOnly: IfPossible
        - mountPath: /node/var/lib
          name: node-var-lib
          readOnly: true
          recursiveReadOnly: IfPossible
        - mountPath: /api-servers
          name: api-servers
      nodeSelector:
        kubernetes.io/os: linux
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: weft
      tolerations:
      - operator: Exists
      volumes:
      - emptyDir:
          medium: Memory
          sizeLimit: 1Mi
        name: api-servers
      - hostPath:
          path: /etc
        name: node-etc
      - hostPath:
          path: /var/lib
        name: node-var-lib
{{ end -}}
