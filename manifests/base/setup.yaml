# Template of the setup Jobs. It is suspended and never runs by itself. The controller creates a Job from it for each node that joins or boots, when a
# certificate is due for renewal, and when this template changes.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: weft-setup
  # An upgrade from the first release leaves the template out by this label, until the controllers are new.
  labels: {app.kubernetes.io/component: setup}
spec:
  suspend: true
  schedule: "0 0 1 1 *"
  jobTemplate:
    spec:
      # The kubelet retries with growing pauses for as long as the node exists.
      backoffLimit: 1000000
      template:
        metadata:
          labels: {app.kubernetes.io/component: setup}
        spec:
          restartPolicy: OnFailure
          # The next setup of a node starts only when this pod has ended.
          terminationGracePeriodSeconds: 1
          serviceAccountName: weft-setup
          # Only the container that requests the certificate gets a token. It is valid for ten minutes, and only while the pod exists.
          automountServiceAccountToken: false
          priorityClassName: system-node-critical
          hostNetwork: true
          dnsPolicy: Default
          tolerations: [{operator: Exists}]
          securityContext: {seccompProfile: {type: RuntimeDefault}}
          initContainers:
            # Creates the node's private key, which never leaves the node.
            - name: certificate
              image: weft
              terminationMessagePolicy: FallbackToLogsOnError
              args: [pki, request, /certificates, $(NODE)]
              env:
                - name: NODE
                  valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
                # Filled in by the controller, because the kubernetes Service does not work on this node yet.
                - {name: API_SERVERS, value: ""}
              securityContext:
                runAsNonRoot: true
                runAsUser: 65532
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: certificates, mountPath: /certificates}
                - {name: token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
          containers:
            - name: setup
              image: weft-setup
              # If this container fails, an Event on the Node quotes its last output.
              terminationMessagePolicy: FallbackToLogsOnError
              command: [/bin/sh, -ec]
              args:
                # Open vSwitch does not notice when a file's content changes, so every certificate gets a new file name. The controller connects as soon
                # as ovsdb-server listens. So one transaction writes the listener and everything that the controller reads.
                - |
                  cd /etc/openvswitch && mkdir -p -m 700 weft
                  name=$(sha256sum /certificates/cert.pem | cut -c 1-16)
                  umask 077
                  for file in /certificates/key.pem /certificates/cert.pem /controllers/controllers-ca.pem; do
                    cp $file weft/$name-$(basename $file)
                  done
                  case $HOST_IP in *:*) listen="[$HOST_IP]" ;; *) listen=$HOST_IP ;; esac
                  # The DaemonSet openvswitch has recorded the datapath that it chose, and it stays. The host's own Open vSwitch has recorded none.
                  current=$(ovs-vsctl --retry --timeout=300 --if-exists get open_vswitch . external_ids:ovn-bridge-datapath-type)
                  # Some distributions run Open vSwitch as its own user, which owns the socket.
                  chown -R --reference=/run/openvswitch/db.sock weft
                  datapath=${DATAPATH#auto} mode=${MODE#full}
                  [ -z "$current" ] || datapath=
                  ovs-vsctl --retry --timeout=300 \
                    set-ssl $PWD/weft/$name-key.pem $PWD/weft/$name-cert.pem $PWD/weft/$name-controllers-ca.pem \
                    -- --inactivity-probe=60000 set-manager "pssl:6640:$listen" \
                    -- set open_vswitch . external_ids:system-id=$NODE external_ids:ovn-encap-type=geneve \
                      "external_ids:ovn-encap-ip=\"$HOST_IP\"" ${datapath:+external_ids:ovn-bridge-datapath-type=$datapath} \
                      ${mode:+external_ids:weft-mode=$mode}
                  # A new CA affects only handshakes. So if one has left, all connections end. A crashed program may have left a socket behind.
                  reconnect() {
                    for socket in /run/openvswitch/$1*.ctl; do ! ovs-appctl --timeout=60 -t $socket $2/reconnect || return 0; done
                    return 1
                  }
                  if grep -qvxFf weft/$name-controllers-ca.pem weft/*-controllers-ca.pem; then
                    reconnect ovs-vswitchd bridge
                    reconnect ovsdb-server ovsdb-server
                  fi
                  find weft -type f ! -name "$name-*" -delete
                  exec weft-cni setup --node=$NODE --encap-ip=$HOST_IP ${datapath:+--datapath-type=$datapath} ${MTU:+--mtu=$MTU} \
                    ${NODE_PORTS:+--node-ports=$NODE_PORTS} ${EXTERNAL_CIDRS:+--external-cidr=$EXTERNAL_CIDRS} \
                    --host-root=/host ${FIREWALL:+--firewall=$FIREWALL} ${ENCAPSULATION:+--encapsulation=$ENCAPSULATION} \
                    ${ENCRYPTION:+--encryption=$ENCRYPTION} ${BFD:+--bfd} ${BLOCKED_FOR_PODS:+--blocked-for-pods=$BLOCKED_FOR_PODS} \
                    --plugin --stock-plugins=/usr/lib/cni --plugin-ovsdb="$OVS_RUN/db.sock" ${mode:+--mode=$mode} \
                    ${CNI_BIN_DIR:+--plugin-dir=$CNI_BIN_DIR} ${CNI_CONF_DIR:+--network-dir=$CNI_CONF_DIR} \
                    ${MIGRATE_FROM:+--migrate-from=$MIGRATE_FROM} ${KEEP_OLD_NETWORK:+--keep-old-network} \
                    --timeout=300 --cluster-cidr=$CLUSTER_CIDRS --service-cidr=$SERVICE_CIDRS --join-cidr=$JOIN_CIDRS
              env:
                - name: HOST_IP
                  valueFrom: {fieldRef: {fieldPath: status.hostIP}}
                - name: NODE
                  valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
                # The path of the volume "run" on the node.
                - {name: OVS_RUN, value: /run/openvswitch}
                # Filled in by the controller from the ConfigMap weft.
                - {name: MODE, value: ""}
                - {name: CLUSTER_CIDRS, value: ""}
                - {name: SERVICE_CIDRS, value: ""}
                - {name: JOIN_CIDRS, value: ""}
                - {name: DATAPATH, value: ""}
                - {name: MTU, value: ""}
                - {name: NODE_PORTS, value: ""}
                - {name: EXTERNAL_CIDRS, value: ""}
                - {name: CNI_BIN_DIR, value: ""}
                - {name: CNI_CONF_DIR, value: ""}
                - {name: FIREWALL, value: ""}
                - {name: ENCAPSULATION, value: ""}
                - {name: ENCRYPTION, value: ""}
                - {name: BLOCKED_FOR_PODS, value: ""}
                - {name: MIGRATE_FROM, value: ""}
                # Filled in if a BGPPeer has a BFDProfile.
                - {name: BFD, value: ""}
                # Filled in during a migration, if the node lacks the label weft.dev/network=weft.
                - {name: KEEP_OLD_NETWORK, value: ""}
              # Setup writes kernel settings below /proc/sys, which only privileged containers may change.
              securityContext: {privileged: true, readOnlyRootFilesystem: true}
              volumeMounts:
                - {name: run, mountPath: /run/openvswitch}
                - {name: database, mountPath: /etc/openvswitch}
                - {name: certificates, mountPath: /certificates, readOnly: true}
                - {name: controllers, mountPath: /controllers, readOnly: true}
                - {name: settings, mountPath: /run/weft}
                - {name: host, mountPath: /host}
          volumes:
            - name: run
              hostPath: {path: /run/openvswitch, type: DirectoryOrCreate}
            - name: database
              hostPath: {path: /etc/openvswitch, type: DirectoryOrCreate}
            - name: settings
              hostPath: {path: /run/weft, type: DirectoryOrCreate}
            # The directories of the container runtime differ between nodes, and a firewall is changed with the node's own command.
            - name: host
              hostPath: {path: /, type: Directory}
            - name: certificates
              emptyDir: {medium: Memory, sizeLimit: 1Mi}
            # The CA certificates that the node trusts. The controller writes them.
            - name: controllers
              configMap: {name: weft-controllers}
            - name: token
              projected:
                sources:
                  - serviceAccountToken: {path: token, expirationSeconds: 600}
                  - configMap:
                      name: kube-root-ca.crt
                      items: [{key: ca.crt, path: ca.crt}]
                  - downwardAPI:
                      items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
