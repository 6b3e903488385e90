# A pod becomes ready when its node is clean, and then only waits to be deleted.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: weft-uninstall
spec:
  selector:
    matchLabels: {app.kubernetes.io/component: uninstall}
  template:
    metadata:
      labels: {app.kubernetes.io/component: uninstall}
    spec:
      automountServiceAccountToken: false
      hostNetwork: true
      dnsPolicy: Default
      tolerations: [{operator: Exists}]
      nodeSelector: {kubernetes.io/os: linux}
      securityContext: {seccompProfile: {type: RuntimeDefault}}
      terminationGracePeriodSeconds: 0
      initContainers:
        - name: uninstall
          image: weft-setup
          command: [/bin/sh, -ec]
          args:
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
          env:
            - name: CNI_BIN_DIR
              valueFrom: {configMapKeyRef: {name: weft, key: cniBinDir, optional: true}}
            - name: CNI_CONF_DIR
              valueFrom: {configMapKeyRef: {name: weft, key: cniConfDir, optional: true}}
          # Restores kernel settings below /proc/sys, which only privileged containers may change.
          securityContext: {privileged: true, readOnlyRootFilesystem: true}
          volumeMounts:
            - {name: run, mountPath: /run/openvswitch}
            - {name: database, mountPath: /etc/openvswitch}
            - {name: state, mountPath: /var/lib/openvswitch}
            - {name: settings, mountPath: /run/weft}
            - {name: host, mountPath: /host}
            - {name: logs, mountPath: /var/log}
      containers:
        - name: done
          image: weft-setup
          command: [sleep, infinity]
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      volumes:
        - name: run
          hostPath: {path: /run/openvswitch, type: DirectoryOrCreate}
        - name: database
          hostPath: {path: /etc/openvswitch, type: DirectoryOrCreate}
        # Debian's package has the database here. /etc/openvswitch/conf.db is a link to it.
        - name: state
          hostPath: {path: /var/lib/openvswitch, type: DirectoryOrCreate}
        - name: settings
          hostPath: {path: /run/weft, type: DirectoryOrCreate}
        - name: host
          hostPath: {path: /, type: Directory}
        - name: logs
          hostPath: {path: /var/log, type: DirectoryOrCreate}
