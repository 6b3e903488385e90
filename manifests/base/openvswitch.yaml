# Unmodified Open vSwitch from the distribution's package.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: openvswitch
spec:
  # A new ovs-vswitchd starts without flows and interrupts traffic, so an administrator chooses the time for each node.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/component: openvswitch}
  template:
    metadata:
      labels: {app.kubernetes.io/component: openvswitch}
    spec:
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      hostNetwork: true
      dnsPolicy: Default
      tolerations: [{operator: Exists}]
      nodeSelector: {kubernetes.io/os: linux}
      securityContext: {seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: ovsdb-server
          image: weft-openvswitch
          command: [/bin/sh, -ec]
          args:
            - |
              db=/etc/openvswitch/conf.db schema=/usr/share/openvswitch/vswitch.ovsschema
              # The marker file lets weft's uninstall delete a database that was created here, and no other.
              [ -e $db ] || { ovsdb-tool create $db $schema; : >/etc/openvswitch/.made-for-weft; }
              [ "$(ovsdb-tool needs-conversion $db $schema)" = no ] || ovsdb-tool convert $db $schema
              exec ovsdb-server $db --unixctl=/run/openvswitch/ovsdb-server.ctl \
                --remote=punix:/run/openvswitch/db.sock --remote=db:Open_vSwitch,Open_vSwitch,manager_options \
                --private-key=db:Open_vSwitch,SSL,private_key --certificate=db:Open_vSwitch,SSL,certificate \
                --ca-cert=db:Open_vSwitch,SSL,ca_cert
          resources:
            requests: {cpu: 10m, memory: 16Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            # The files may belong to the user of a node's own Open vSwitch, which ran before.
            capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
            # With SELinux, the node's own processes must be able to use the files.
            seLinuxOptions: {type: spc_t}
          volumeMounts:
            - {name: run, mountPath: /run/openvswitch}
            - {name: database, mountPath: /etc/openvswitch}
            - {name: state, mountPath: /var/lib/openvswitch}
            # ovsdb-server does not start without a folder for temporary files.
            - {name: temporary, mountPath: /tmp}
        - name: ovs-vswitchd
          image: weft-openvswitch
          command: [/bin/sh, -ec]
          args:
            - |
              # Each port and each thread needs descriptors, and containerd 2 grants 1,024 unless a program asks for more.
              [ $(ulimit -Sn) -ge 65535 ] || ulimit -Sn 65535 2>/dev/null || ulimit -Sn $(ulimit -Hn)
              ovs-vsctl --retry --no-wait init -- remove open_vswitch . external_ids weft-problem-datapath
              # The netlink family exists whether the datapath is built in or a module. The kernel loads the module for this request.
              if [ "$DATAPATH" != netdev ] && ! genl ctrl get name ovs_datapath >/dev/null; then
                problem='its kernel has no Open vSwitch datapath'
                [ "$DATAPATH" = system ] || { DATAPATH=netdev; problem="$problem, so it forwards slowly in userspace"; }
                problem="$problem; run modprobe openvswitch and restart its Open vSwitch pod, or set datapath: netdev"
                echo "this node: $problem" >&2
                ovs-vsctl --no-wait set open_vswitch . "external_ids:weft-problem-datapath=\"$problem\""
              fi
              [ "$DATAPATH" != netdev ] || exec /bin/sh -e /underlay/underlay.sh
              ovs-vsctl --no-wait set open_vswitch . external_ids:ovn-bridge-datapath-type=system -- --if-exists del-br br-phy
              # At its default level the bridge module logs a line for every table whenever a port is added or removed.
              exec ovs-vswitchd unix:/run/openvswitch/db.sock --unixctl=/run/openvswitch/ovs-vswitchd.ctl --verbose=bridge:console:warn
          env:
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            - name: DATAPATH
              valueFrom: {configMapKeyRef: {name: weft, key: datapath, optional: true}}
            - name: MODE
              valueFrom: {configMapKeyRef: {name: weft, key: mode, optional: true}}
          # Not a check: it records the use of the kernel's table of connections for weft status and the metrics. The value is rounded to whole
          # percent, so that the database changes seldom. It also records the node's further addresses, which pods reach without their egress
          # address. A node that is not set up gets no record.
          livenessProbe:
            exec:
              command:
                - /bin/sh
                - -c
                - |
                  table=/proc/sys/net/netfilter/nf_conntrack vsctl='ovs-vsctl --timeout=10 --no-wait --verbose=off'
                  own=$(ip -o address show scope global | grep -vE '^[0-9]+: (weft0|kube-ipvs0) | temporary ' |
                    sed -E 's|.* inet6? ([^ /]+).*|\1|' | grep -vxF "$HOST_IP" | head -n 64 | xargs)
                  $vsctl get open_vswitch . external_ids:weft-underlay-mtu \
                    -- set open_vswitch . "external_ids:weft-own-addresses=\"$own\""
                  entries=$(cat ${table}_count) && limit=$(cat ${table}_max) && [ $limit -gt 0 ] || exit 0
                  percent=$((entries * 100 / limit))
                  $vsctl get open_vswitch . external_ids:weft-underlay-mtu \
                    -- set open_vswitch . "external_ids:weft-connections=\"$(((percent * limit + 99) / 100))/$limit\"" || true
            periodSeconds: 30
            timeoutSeconds: 25
            failureThreshold: 1000000
          resources:
            requests: {cpu: 100m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            # NET_RAW is for the userspace datapath, which reads the node's interface. DAC_OVERRIDE has the same reason as above.
            capabilities: {drop: [ALL], add: [DAC_OVERRIDE, NET_ADMIN, NET_RAW]}
            seLinuxOptions: {type: spc_t}
          volumeMounts:
            - {name: run, mountPath: /run/openvswitch}
            - {name: database, mountPath: /etc/openvswitch}
            # The userspace datapath opens the device /dev/net/tun in it.
            - {name: devices, mountPath: /dev/net}
            - {name: underlay, mountPath: /underlay}
      volumes:
        - name: run
          hostPath: {path: /run/openvswitch, type: DirectoryOrCreate}
        - name: database
          hostPath: {path: /etc/openvswitch, type: DirectoryOrCreate}
        # Debian's package has the database here. /etc/openvswitch/conf.db is a link to it.
        - name: state
          hostPath: {path: /var/lib/openvswitch, type: DirectoryOrCreate}
        - name: temporary
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: devices
          hostPath: {path: /dev/net, type: DirectoryOrCreate}
        - name: underlay
          configMap: {name: weft-underlay-6gk8h557d9}
