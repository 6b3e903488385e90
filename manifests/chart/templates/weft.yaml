{{ if not .Values.removal -}}
{{ $values := include "weft.values" . | fromYaml -}}
# Generated from manifests/base by make manifests.
---
apiVersion: v1
kind: Namespace
metadata:
  labels:
    app.kubernetes.io/name: weft
    pod-security.kubernetes.io/enforce: restricted
  name: weft-authorities
---
apiVersion: v1
kind: Namespace
metadata:
  labels:
    app.kubernetes.io/name: weft
    pod-security.kubernetes.io/enforce: privileged
  name: weft-system
---
apiVersion: v1
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
  namespace: weft-system
---
apiVersion: v1
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-proxy-egress
  namespace: weft-system
---
apiVersion: v1
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-proxy-ingress
  namespace: weft-system
---
apiVersion: v1
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-setup
  namespace: weft-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
  namespace: kube-system
rules:
- apiGroups:
  - ""
  resourceNames:
  - kubeadm-config
  resources:
  - configmaps
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-dns
  namespace: kube-system
rules:
- apiGroups:
  - ""
  resources:
  - pods/eviction
  verbs:
  - create
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
  namespace: weft-authorities
rules:
- apiGroups:
  - ""
  resourceNames:
  - weft-authorities
  resources:
  - secrets
  verbs:
  - get
  - update
- apiGroups:
  - ""
  resources:
  - secrets
  verbs:
  - create
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
  namespace: weft-system
rules:
- apiGroups:
  - ""
  resourceNames:
  - weft-authorities
  resources:
  - secrets
  verbs:
  - get
  - update
  - delete
- apiGroups:
  - ""
  resourceNames:
  - weft
  resources:
  - configmaps
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - ""
  resources:
  - configmaps
  verbs:
  - get
  - list
  - create
  - patch
  - delete
- apiGroups:
  - apps
  resourceNames:
  - weft-proxy-ingress
  - weft-proxy-egress
  resources:
  - deployments/scale
  verbs:
  - get
  - patch
- apiGroups:
  - batch
  resources:
  - jobs
  verbs:
  - list
  - watch
  - create
  - delete
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - get
  - list
  - create
  - update
  - delete
- apiGroups:
  - batch
  resources:
  - cronjobs
  verbs:
  - get
  - list
  - watch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-proxy
  namespace: weft-system
rules:
- apiGroups:
  - ""
  resourceNames:
  - weft-http-rules
  resources:
  - configmaps
  verbs:
  - get
  - list
  - watch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
rules:
- apiGroups:
  - ""
  resources:
  - namespaces
  - nodes
  - pods
  - services
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - discovery.k8s.io
  resources:
  - endpointslices
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - networking.k8s.io
  resources:
  - networkpolicies
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - policy.networking.k8s.io
  resources:
  - clusternetworkpolicies
  - adminnetworkpolicies
  - baselineadminnetworkpolicies
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - k8s.cni.cncf.io
  resources:
  - network-attachment-definitions
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - metallb.io
  resources:
  - ipaddresspools
  - l2advertisements
  - bgpadvertisements
  - bfdprofiles
  - communities
  - bgppeers
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - k8s.ovn.org
  resources:
  - egressips
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - cilium.io
  resources:
  - ciliumnetworkpolicies
  - ciliumclusterwidenetworkpolicies
  - ciliumcidrgroups
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - kubevirt.io
  resources:
  - virtualmachineinstances
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - crd.projectcalico.org
  resources:
  - networkpolicies
  - globalnetworkpolicies
  - stagednetworkpolicies
  - stagedglobalnetworkpolicies
  - stagedkubernetesnetworkpolicies
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - projectcalico.org
  resources:
  - networkpolicies
  - globalnetworkpolicies
  - stagednetworkpolicies
  - stagedglobalnetworkpolicies
  - stagedkubernetesnetworkpolicies
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - k8s.ovn.org
  resources:
  - egressfirewalls
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
- apiGroups:
  - ""
  resources:
  - nodes/status
  - pods/status
  - services/status
  verbs:
  - patch
- apiGroups:
  - k8s.ovn.org
  resources:
  - egressips/status
  verbs:
  - patch
- apiGroups:
  - networking.k8s.io
  resources:
  - servicecidrs
  verbs:
  - list
- apiGroups:
  - certificates.k8s.io
  resources:
  - certificatesigningrequests
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - certificates.k8s.io
  resources:
  - certificatesigningrequests/approval
  - certificatesigningrequests/status
  verbs:
  - patch
- apiGroups:
  - certificates.k8s.io
  resourceNames:
  - weft.dev/node
  resources:
  - signers
  verbs:
  - approve
  - sign
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-setup
rules:
- apiGroups:
  - certificates.k8s.io
  resources:
  - certificatesigningrequests
  verbs:
  - create
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
  namespace: kube-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: weft
subjects:
- kind: ServiceAccount
  name: weft
  namespace: weft-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-dns
  namespace: kube-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: weft-dns
subjects:
- kind: ServiceAccount
  name: weft
  namespace: weft-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
  namespace: weft-authorities
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: weft
subjects:
- kind: ServiceAccount
  name: weft
  namespace: weft-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
  namespace: weft-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: weft
subjects:
- kind: ServiceAccount
  name: weft
  namespace: weft-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-proxy
  namespace: weft-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: weft-proxy
subjects:
- kind: ServiceAccount
  name: weft-proxy-ingress
  namespace: weft-system
- kind: ServiceAccount
  name: weft-proxy-egress
  namespace: weft-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft
subjects:
- kind: ServiceAccount
  name: weft
  namespace: weft-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-setup
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-setup
subjects:
- kind: ServiceAccount
  name: weft-setup
  namespace: weft-system
---
apiVersion: v1
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
  namespace: weft-system
{{- with $values.config }}
data:
  {{- range $key, $value := . }}
  {{ $key | quote }}: {{ include "weft.setting" $value | quote }}
  {{- end }}
{{- end }}
---
apiVersion: v1
data:
  proxy.sh: |
    # Prepares the network namespace of a pod for `weft proxy`. It can run again, and needs ip, nft and a writable /proc/sys.
    # ENCAPSULATION is weft's setting of that name. MTU overrides the MTU of the tunnels.
    #
    # The first leg is the client's connection to the proxy. The second leg is the proxy's connection to the server. The pod's own addresses
    # appear in neither, so MAC addresses tell them apart:
    #
    #   leg      source of arriving packets   packet mark   destination of leaving packets
    #   first    0e:77 and the ticket         the ticket    0e:78:00:00:00:01
    #   second   0e:78:00:00:00:02            2             0e:78:00:00:00:02
    #
    # A packet from 0e:79:00:00:00:00 belongs to a first leg with a changed ticket, and gets a reset.
    set -eu
    ticket=0x80000000/0x80000000

    setting() { echo "$2" >"/proc/sys/net/$1"; }

    addresses() { # addresses FAMILY: prints the pod's own addresses
        ip "$1" -o address show dev eth0 scope global | while read -r _ _ _ address _; do echo "${address%/*}"; done
    }

    rule() { # rule FAMILY PRIORITY SELECTOR...: adds a routing rule, unless it exists
        family=$1
        shift
        error=$(LC_ALL=C ip "$family" rule add priority "$@" 2>&1) || case $error in
        *"File exists"*) ;;
        *) echo "ip $family rule add priority $*: $error" >&2; exit 1 ;;
        esac
    }

    routes() { # routes FAMILY GATEWAY: the gateways are GATEWAY followed by the number of the leg
        ip "$1" route replace local default dev lo table 100
        for leg in 1 2; do
            ip "$1" neighbour replace "$2$leg" lladdr "0e:78:00:00:00:0$leg" dev eth0 nud permanent
            ip "$1" route replace default via "$2$leg" dev eth0 onlink table "10$leg" ${MTU:+mtu "$MTU"}
        done
        rule "$1" 100 iif eth0 fwmark $ticket lookup 100
        rule "$1" 101 iif eth0 fwmark 2 lookup 100
        rule "$1" 110 fwmark $ticket lookup 101
        rule "$1" 111 fwmark 2 lookup 102
        for address in $(addresses "$1"); do
            rule "$1" 120 from "$address" lookup main
        done
    }

    # Prints rules that copy the ticket into the mark. "meta mark set @ll,64,32" would leave the order of its bytes to the processor and to nft.
    copy_ticket() {
        bit=0
        while [ $bit -lt 31 ]; do
            echo "@ll,$((88 - bit / 8 * 8)),8 & $((1 << bit % 8)) != 0 meta mark set meta mark | $((1 << bit))"
            bit=$((bit + 1))
        done
    }

    if [ -z "$(addresses -4)$(addresses -6)" ]; then
        echo "eth0 has no address; run this script in the network namespace of the proxy's pod" >&2
        exit 1
    fi
    ip link set lo up

    # Without encapsulation a pod has the MTU of the nodes, but the proxy's packets use tunnels. These take up to 82 bytes.
    if [ "${ENCAPSULATION:-}" = none ] && [ -z "${MTU:-}" ]; then
        own=$(ip -o link show dev eth0 | sed 's/.* mtu //; s/ .*//')
        MTU=$((own > 1362 ? own - 82 : 1280))
    fi

    # An accepted socket takes the mark of its SYN, and the proxy reads the ticket from there.
    setting ipv4/tcp_fwmark_accept 1
    setting ipv4/tcp_syncookies 0
    # The client determines the port of a second leg. It may be a low one, or one that has just been closed.
    setting ipv4/ip_unprivileged_port_start 0
    setting ipv4/tcp_max_tw_buckets 0

    # A second leg is recognised by its foreign source, because before Linux 5.17 the proxy would need NET_ADMIN to mark its socket.
    if [ -n "$(addresses -4)" ]; then
        setting ipv4/fwmark_reflect 1
        setting ipv4/conf/all/rp_filter 0
        setting ipv4/conf/eth0/rp_filter 0
        # The pod's own gateway is 169.254.77.1, and must keep its MAC.
        routes -4 169.254.77.8
        rule -4 121 from 0.0.0.0/32 lookup main
        rule -4 130 iif lo lookup 102
    fi
    if [ -n "$(addresses -6)" ]; then
        setting ipv6/fwmark_reflect 1
        routes -6 fe80::77:
        rule -6 121 from fe80::/10 lookup main
        # Unlike "from all", the two halves do not match a socket that has no source yet.
        rule -6 130 iif lo from ::/1 lookup 102
        rule -6 131 iif lo from 8000::/1 lookup 102
    fi

    # tproxy matches if the packet has a socket, or if the port has a listener. The proxy listens on 8098, and nothing listens on 8097.
    nft -f - <<END
    table inet weft_proxy
    delete table inet weft_proxy
    table inet weft_proxy {
        chain arrive {
            type filter hook prerouting priority mangle
            iifname != "eth0" accept
            ether saddr & ff:ff:80:00:00:00 == 0e:77:80:00:00:00 meta mark set 0x80000000 goto first
            ether saddr 0e:78:00:00:00:02 meta mark set 2 goto second
            ether saddr 0e:79:00:00:00:00 meta mark set 0x80000000 goto refuse
        }
        chain ticket {
    $(copy_ticket)
        }
        chain first {
            tcp flags syn jump ticket
            meta l4proto tcp tproxy ip to 127.0.0.1:8098 accept
            meta l4proto tcp tproxy ip6 to [::1]:8098 accept
            goto errors
        }
        chain second {
            meta l4proto tcp tproxy ip to 127.0.0.1:8097 accept
            meta l4proto tcp tproxy ip6 to [::1]:8097 accept
            goto errors
        }
        chain errors {
            icmp type { destination-unreachable, time-exceeded, parameter-problem } accept
            icmpv6 type { destination-unreachable, packet-too-big, time-exceeded, parameter-problem } accept
            goto refuse
        }
        chain refuse {
            meta l4proto tcp reject with tcp reset
            drop
        }
        chain forward {
            type filter hook forward priority filter; policy drop
        }
    }
    END
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-proxy
  namespace: weft-system
---
apiVersion: v1
data:
  underlay.sh: |
    # Runs ovs-vswitchd with the userspace datapath, and moves the node's addresses to one of its bridges. In userspace, tunnel packets can leave the node only
    # through such a bridge. When ovs-vswitchd ends, the addresses move back to the node's interface.

    start() {
        ovs-vswitchd unix:/run/openvswitch/db.sock --unixctl=/run/openvswitch/ovs-vswitchd.ctl --verbose=bridge:console:warn --disable-system &
        daemon=$!
        trap 'kill $daemon' TERM INT
    }

    ovs-vsctl --no-wait set open_vswitch . external_ids:ovn-bridge-datapath-type=netdev
    # A node that is set up keeps its mode, because the controller refuses a change of that setting.
    if ovs-vsctl --verbose=off get open_vswitch . external_ids:ovn-encap-ip >/dev/null 2>&1; then
        MODE=$(ovs-vsctl --if-exists get open_vswitch . external_ids:weft-mode | tr -d '"')
    fi
    # This mode has no tunnels, so the addresses stay.
    if [ "$MODE" = policy-only ]; then
        start
        trap 'wait; ip link delete ovs-netdev 2>/dev/null || true' EXIT
        # The datapath guesses the TCP windows of the connections that it finds open, and can then drop all their packets. It exists once br-int does.
        until ovs-appctl -t /run/openvswitch/ovs-vswitchd.ctl dpctl/ct-disable-tcp-seq-chk >/dev/null 2>&1; do
            kill -0 $daemon
            sleep 0.5
        done
        wait $daemon
        exit
    fi

    # The addresses are saved in a file. If this script is killed, the interface has none, and the next run reads them from there.
    state=/run/openvswitch/underlay
    if [ ! -e $state ]; then
        device=$(ip -o address show to "$HOST_IP" | awk '{ print $2; exit }')
        [ -n "$device" ]
        {
            echo "device=$device"
            echo "address=$(ip -4 -o address show dev $device scope global | awk '{ print $4; exit }')"
            echo "gateway=$(ip -4 route show default dev $device | awk '$2 == "via" { print $3; exit }')"
            echo "address6=$(ip -6 -o address show dev $device scope global | awk '{ print $4; exit }')"
            echo "gateway6=$(ip -6 route show default dev $device | awk '$2 == "via" { print $3; exit }')"
            echo "mac=$(cat /sys/class/net/$device/address)"
        } >$state.next
        mv $state.next $state
    fi
    . $state

    routes() { # routes FAMILY FROM TO GATEWAY: moves the routes through gateways, such as those of another pod network
        [ -z "$4" ] || ip $1 route replace default via "$4" dev "$3" onlink
        ip $1 route show dev "$2" 2>/dev/null | awk '$1 != "default" && $2 == "via" { print $1, $3 }' | while read -r network via; do
            ip $1 route replace "$network" via "$via" dev "$3" onlink || true
        done
    }

    move() { # move FROM TO: moves the node's addresses and routes
        ip link set "$2" up
        # IPv4 routes go with their interface's address, so they move before it is removed.
        [ -z "$address" ] || ip address replace "$address" dev "$2"
        routes -4 "$1" "$2" "$gateway"
        # Container engines turn IPv6 off for new interfaces of nodes in an IPv4 cluster. The bridge then gets only IPv4.
        no_ipv6=$(cat /proc/sys/net/ipv6/conf/$2/disable_ipv6)
        [ "$no_ipv6" != 0 ] || [ -z "$address6" ] || ip -6 address replace "$address6" dev "$2" nodad
        ip address flush dev "$1" scope global 2>/dev/null || true
        # The kernel refuses an IPv6 gateway that it still reaches through another interface.
        [ "$no_ipv6" != 0 ] || routes -6 "$1" "$2" "$gateway6"
    }

    # --no-wait, because ovs-vswitchd does not run yet.
    ovs-vsctl --no-wait --may-exist add-br br-phy \
        -- set bridge br-phy datapath_type=netdev fail_mode=standalone other_config:hwaddr="$mac" \
        -- --may-exist add-port br-phy "$device"
    start

    restore() { # gives the node its network back, however this script ends
        status=$?
        kill $daemon 2>/dev/null || true
        wait $daemon || true
        nft delete table inet weft-underlay 2>/dev/null || true
        move br-phy "$device"
        # Open vSwitch leaves these devices behind.
        for left in br-phy ovs-netdev; do ip link delete $left 2>/dev/null || true; done
        exit $status
    }
    trap restore EXIT

    until ip link show br-phy >/dev/null 2>&1; do
        kill -0 $daemon
        sleep 0.1
    done
    # With checksum offload, a veth passes frames on without valid checksums, and the userspace datapath does not add them.
    for end in "$device" br-phy; do ethtool -K $end tx off >/dev/null || true; done
    move "$device" br-phy
    # Open vSwitch only reads copies of the interface's frames. Without this rule the node receives a packet twice: there, and through the bridge.
    nft "add table inet weft-underlay
    flush table inet weft-underlay
    add chain inet weft-underlay copies { type filter hook prerouting priority -450; }
    add rule inet weft-underlay copies iifname \"$device\" drop"
    wait $daemon
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-underlay-6gk8h557d9
  namespace: weft-system
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
  namespace: weft-system
spec:
  minReadySeconds: 10
  replicas: {{ toJson .Values.controller.replicas }}
  selector:
    matchLabels:
      app.kubernetes.io/component: controller
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: weft
      labels:
        app.kubernetes.io/component: controller
        weft.dev/authorities-namespace: weft-authorities
    spec:
      affinity: {{ toJson .Values.controller.affinity }}
      containers:
      - args:
        - run
        - --kubernetes
        - --host-ip=$(HOST_IP)
        - --api-servers-from=/api-servers/urls
        - --status-socket=/run/weft/status.sock
        command:
        - /weft
        env:
        - name: HOST_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: WEFT_API_SERVER
          valueFrom:
            configMapKeyRef:
              key: apiServer
              name: weft
              optional: true
        image: {{ .Values.images.weft | quote }}
        livenessProbe:
          exec:
            command:
            - /weft
            - status
            - --json
          failureThreshold: 6
          periodSeconds: 20
          timeoutSeconds: 10
        name: weft
        readinessProbe:
          exec:
            command:
            - /weft
            - status
            - --ready
          timeoutSeconds: 5
        resources: {{ toJson .Values.controller.resources }}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          exec:
            command:
            - /weft
            - status
            - --json
          failureThreshold: 1000000
          periodSeconds: 5
          timeoutSeconds: 5
        volumeMounts:
        - mountPath: /run/weft
          name: run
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
      priorityClassName: system-cluster-critical
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: weft
      tolerations: {{ toJson .Values.controller.tolerations }}
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: controller
        matchLabelKeys:
        - pod-template-hash
        maxSkew: 3
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - emptyDir:
          medium: Memory
          sizeLimit: 16Mi
        name: run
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
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-proxy-egress
  namespace: weft-system
spec:
  minReadySeconds: 2
  selector:
    matchLabels:
      app.kubernetes.io/component: proxy-egress
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: proxy
      labels:
        app.kubernetes.io/component: proxy-egress
    spec:
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - preference:
              matchExpressions:
              - key: weft.dev/network
                operator: In
                values:
                - weft
            weight: 100
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: proxy-egress
              topologyKey: kubernetes.io/hostname
            weight: 100
      containers:
      - args:
        - proxy
        - --direction
        - egress
        - --kubernetes
        command:
        - /weft
        env:
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        image: {{ .Values.images.weft | quote }}
        lifecycle:
          preStop:
            sleep:
              seconds: 10
        name: proxy
        readinessProbe:
          periodSeconds: 2
          tcpSocket:
            port: 8099
          timeoutSeconds: 2
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 50m
            memory: 32Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            add:
            - NET_RAW
            drop:
            - ALL
          readOnlyRootFilesystem: true
          runAsUser: 0
      initContainers:
      - command:
        - /bin/sh
        - /proxy/proxy.sh
        env:
        - name: ENCAPSULATION
          valueFrom:
            configMapKeyRef:
              key: encapsulation
              name: weft
              optional: true
        image: {{ .Values.images.setup | quote }}
        name: prepare
        resources:
          limits:
            memory: 128Mi
          requests:
            cpu: 50m
            memory: 32Mi
        securityContext:
          privileged: true
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /proxy
          name: script
          readOnly: true
      nodeSelector:
        kubernetes.io/os: linux
      priorityClassName: system-cluster-critical
      securityContext:
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: weft-proxy-egress
      terminationGracePeriodSeconds: 55
      tolerations:
      - key: CriticalAddonsOnly
        operator: Exists
      - effect: NoExecute
        key: node.kubernetes.io/not-ready
        tolerationSeconds: 60
      - effect: NoExecute
        key: node.kubernetes.io/unreachable
        tolerationSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: proxy-egress
        matchLabelKeys:
        - pod-template-hash
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - configMap:
          name: weft-proxy
        name: script
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-proxy-ingress
  namespace: weft-system
spec:
  minReadySeconds: 2
  selector:
    matchLabels:
      app.kubernetes.io/component: proxy-ingress
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: proxy
      labels:
        app.kubernetes.io/component: proxy-ingress
    spec:
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - preference:
              matchExpressions:
              - key: weft.dev/network
                operator: In
                values:
                - weft
            weight: 100
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: proxy-ingress
              topologyKey: kubernetes.io/hostname
            weight: 100
      containers:
      - args:
        - proxy
        - --direction
        - ingress
        - --kubernetes
        command:
        - /weft
        env:
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        image: {{ .Values.images.weft | quote }}
        lifecycle:
          preStop:
            sleep:
              seconds: 10
        name: proxy
        readinessProbe:
          periodSeconds: 2
          tcpSocket:
            port: 8099
          timeoutSeconds: 2
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 50m
            memory: 32Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            add:
            - NET_RAW
            drop:
            - ALL
          readOnlyRootFilesystem: true
          runAsUser: 0
      initContainers:
      - command:
        - /bin/sh
        - /proxy/proxy.sh
        env:
        - name: ENCAPSULATION
          valueFrom:
            configMapKeyRef:
              key: encapsulation
              name: weft
              optional: true
        image: {{ .Values.images.setup | quote }}
        name: prepare
        resources:
          limits:
            memory: 128Mi
          requests:
            cpu: 50m
            memory: 32Mi
        securityContext:
          privileged: true
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /proxy
          name: script
          readOnly: true
      nodeSelector:
        kubernetes.io/os: linux
      priorityClassName: system-cluster-critical
      securityContext:
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: weft-proxy-ingress
      terminationGracePeriodSeconds: 55
      tolerations:
      - key: CriticalAddonsOnly
        operator: Exists
      - effect: NoExecute
        key: node.kubernetes.io/not-ready
        tolerationSeconds: 60
      - effect: NoExecute
        key: node.kubernetes.io/unreachable
        tolerationSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: proxy-ingress
        matchLabelKeys:
        - pod-template-hash
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - configMap:
          name: weft-proxy
        name: script
---
apiVersion: batch/v1
kind: CronJob
metadata:
  labels:
    app.kubernetes.io/component: setup
    app.kubernetes.io/name: weft
  name: weft-setup
  namespace: weft-system
spec:
  jobTemplate:
    spec:
      backoffLimit: 1000000
      template:
        metadata:
          labels:
            app.kubernetes.io/component: setup
        spec:
          automountServiceAccountToken: false
          containers:
          - args:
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
            command:
            - /bin/sh
            - -ec
            env:
            - name: HOST_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.hostIP
            - name: NODE
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: OVS_RUN
              value: {{ $values.hostPaths.openvswitchRun | default "/run/openvswitch" | quote }}
            - name: MODE
              value: ""
            - name: CLUSTER_CIDRS
              value: ""
            - name: SERVICE_CIDRS
              value: ""
            - name: JOIN_CIDRS
              value: ""
            - name: DATAPATH
              value: ""
            - name: MTU
              value: ""
            - name: NODE_PORTS
              value: ""
            - name: EXTERNAL_CIDRS
              value: ""
            - name: CNI_BIN_DIR
              value: ""
            - name: CNI_CONF_DIR
              value: ""
            - name: FIREWALL
              value: ""
            - name: ENCAPSULATION
              value: ""
            - name: ENCRYPTION
              value: ""
            - name: BLOCKED_FOR_PODS
              value: ""
            - name: MIGRATE_FROM
              value: ""
            - name: BFD
              value: ""
            - name: KEEP_OLD_NETWORK
              value: ""
            image: {{ .Values.images.setup | quote }}
            name: setup
            securityContext:
              privileged: true
              readOnlyRootFilesystem: true
            terminationMessagePolicy: FallbackToLogsOnError
            volumeMounts:
            - mountPath: /run/openvswitch
              name: run
            - mountPath: /etc/openvswitch
              name: database
            - mountPath: /certificates
              name: certificates
              readOnly: true
            - mountPath: /controllers
              name: controllers
              readOnly: true
            - mountPath: /run/weft
              name: settings
            - mountPath: /host
              name: host
          dnsPolicy: Default
          hostNetwork: true
          initContainers:
          - args:
            - pki
            - request
            - /certificates
            - $(NODE)
            env:
            - name: NODE
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: API_SERVERS
              value: ""
            image: {{ .Values.images.weft | quote }}
            name: certificate
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop:
                - ALL
              readOnlyRootFilesystem: true
              runAsNonRoot: true
              runAsUser: 65532
            terminationMessagePolicy: FallbackToLogsOnError
            volumeMounts:
            - mountPath: /certificates
              name: certificates
            - mountPath: /var/run/secrets/kubernetes.io/serviceaccount
              name: token
              readOnly: true
          priorityClassName: system-node-critical
          restartPolicy: OnFailure
          securityContext:
            seccompProfile:
              type: RuntimeDefault
          serviceAccountName: weft-setup
          terminationGracePeriodSeconds: 1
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
              path: /run/weft
              type: DirectoryOrCreate
            name: settings
          - hostPath:
              path: /
              type: Directory
            name: host
          - emptyDir:
              medium: Memory
              sizeLimit: 1Mi
            name: certificates
          - configMap:
              name: weft-controllers
            name: controllers
          - name: token
            projected:
              sources:
              - serviceAccountToken:
                  expirationSeconds: 600
                  path: token
              - configMap:
                  items:
                  - key: ca.crt
                    path: ca.crt
                  name: kube-root-ca.crt
              - downwardAPI:
                  items:
                  - fieldRef:
                      fieldPath: metadata.namespace
                    path: namespace
  schedule: 0 0 1 1 *
  suspend: true
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
  namespace: weft-system
spec:
  minAvailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: controller
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-proxy-egress
  namespace: weft-system
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: proxy-egress
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-proxy-ingress
  namespace: weft-system
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: proxy-ingress
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
  namespace: weft-system
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username == 'system:serviceaccount:weft-system:weft'
    name: controller
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ""
      apiVersions:
      - v1
      operations:
      - UPDATE
      resources:
      - nodes/status
      - pods/status
      - services/status
    - apiGroups:
      - certificates.k8s.io
      apiVersions:
      - v1
      operations:
      - UPDATE
      resources:
      - certificatesigningrequests/approval
      - certificatesigningrequests/status
    - apiGroups:
      - ""
      apiVersions:
      - v1
      operations:
      - CREATE
      resources:
      - secrets
  validations:
  - expression: '[''labels'', ''finalizers'', ''ownerReferences''].all(field, variables.after.metadata[?field]
      == variables.before.metadata[?field])'
    message: weft may not change labels, finalizers or owners
    reason: Forbidden
  - expression: |-
      variables.annotations.all(either, either.all(key, key.startsWith('weft.dev/')

        || request.resource.resource == 'pods' && key == 'k8s.v1.cni.cncf.io/network-status'
        || variables.annotations[0][?key] == variables.annotations[1][?key]))
    message: weft may change only annotations that begin with weft.dev/, and the network-status
      of a Pod
    reason: Forbidden
  - expression: request.resource.resource != 'pods' || variables.status[0] == variables.status[1]
    message: weft may not change the status of a Pod
    reason: Forbidden
  - expression: |-
      request.resource.resource != 'nodes' || variables.status.all(either, either.all(field, field == 'conditions' || variables.status[0][?field] == variables.status[1][?field]))

        && variables.status[0].?conditions.orValue([]).filter(it, it.type != 'NetworkUnavailable')
          == variables.status[1].?conditions.orValue([]).filter(it, it.type != 'NetworkUnavailable')
    message: weft may change only the condition NetworkUnavailable of a Node
    reason: Forbidden
  - expression: request.operation != 'CREATE' || variables.after.metadata.name ==
      'weft-authorities'
    message: weft may create only the Secret weft-authorities
    reason: Forbidden
  variables:
  - expression: dyn(object)
    name: after
  - expression: 'request.operation == ''CREATE'' ? dyn(object) : dyn(oldObject)'
    name: before
  - expression: '[variables.after, variables.before].map(it, it.metadata.?annotations.orValue({}))'
    name: annotations
  - expression: '[variables.after, variables.before].map(it, it.?status.orValue({}))'
    name: status
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-configmaps
  namespace: weft-system
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username == 'system:serviceaccount:weft-system:weft'
    name: controller
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ""
      apiVersions:
      - v1
      operations:
      - CREATE
      - UPDATE
      - DELETE
      resources:
      - configmaps
  validations:
  - expression: request.name.startsWith('weft-record-') || request.name in ['weft-controllers',
      'weft-http-rules'] && request.operation != 'DELETE' || request.name == 'weft'
      && request.operation == 'UPDATE'
    message: weft may write only the ConfigMaps weft, weft-controllers, weft-http-rules
      and weft-record-REPLICA
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-setup
  namespace: weft-system
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username == 'system:serviceaccount:weft-system:weft'
    name: controller
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: weft-system
    resourceRules:
    - apiGroups:
      - batch
      apiVersions:
      - v1
      operations:
      - CREATE
      - UPDATE
      resources:
      - jobs
  paramKind:
    apiVersion: batch/v1
    kind: CronJob
  validations:
  - expression: |-
      [variables.job, variables.template].all(either, either.spec.all(field, field in ['nodeName', 'initContainers', 'containers']

        || variables.job.spec[?field] == variables.template.spec[?field]))
    message: the pod differs from the template, CronJob weft-setup
    reason: Forbidden
  - expression: |-
      [variables.job, variables.template].all(either, either.metadata.?labels.orValue({}).all(label, label in variables.generated

        || variables.job.metadata.labels[?label] == variables.template.metadata.?labels[?label]))
      && variables.job.metadata.?annotations == variables.template.metadata.?annotations && !object.spec.?manualSelector.orValue(false)
    message: the pod's labels or annotations differ from the template, CronJob weft-setup
    reason: Forbidden
  - expression: object.spec.?parallelism.orValue(1) <= 1 && object.spec.?completions.orValue(1)
      <= 1
    message: a Job may run only one pod
    reason: Forbidden
  - expression: |-
      ['initContainers', 'containers'].all(list,

        variables.job.spec[?list].orValue([]).map(it, it.name) == variables.template.spec[?list].orValue([]).map(it, it.name))
    message: the containers are not those of the template, CronJob weft-setup
    reason: Forbidden
  - expression: |-
      variables.containers.all(list, list.all(pair, pair.size() == 2

        && pair.all(either, either.all(field, field == 'env' || pair[0][?field] == pair[1][?field]))))
    message: a container differs from the template, CronJob weft-setup
    reason: Forbidden
  - expression: |-
      variables.containers.all(list, list.all(pair, pair.size() == 2

        && pair[0].?env.orValue([]).map(it, it.name) == pair[1].?env.orValue([]).map(it, it.name)
        && pair[0].?env.orValue([]).all(variable, variable in pair[1].env
          || {'name': variable.name} in pair[1].env && variable.all(field, field in ['name', 'value'])
            && variable.value.matches('^[0-9A-Za-z.,:/_\\[\\]-]*$'))))
    message: an environment variable differs from the template, CronJob weft-setup
    reason: Forbidden
  variables:
  - expression: dyn(object.spec.template)
    name: job
  - expression: dyn(params.spec.jobTemplate.spec.template)
    name: template
  - expression: |-
      ['initContainers', 'containers'].map(list, variables.job.spec[?list].orValue([]).map(container,

        [container] + variables.template.spec[?list].orValue([]).filter(it, it.name == container.name)))
    name: containers
  - expression: '[''controller-uid'', ''job-name'', ''batch.kubernetes.io/controller-uid'',
      ''batch.kubernetes.io/job-name'']'
    name: generated
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft
  namespace: weft-system
spec:
  policyName: weft
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-configmaps
  namespace: weft-system
spec:
  policyName: weft-configmaps
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-setup
  namespace: weft-system
spec:
  paramRef:
    name: weft-setup
    namespace: weft-system
    parameterNotFoundAction: Allow
  policyName: weft-setup
  validationActions:
  - Deny
{{ if not (eq (dig "mode" "" $values.config) "policy-only") -}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: health
  namespace: weft-system
spec:
  selector:
    matchLabels:
      app.kubernetes.io/component: health
  template:
    metadata:
      annotations:
        weft.dev/health-checks: "true"
      labels:
        app.kubernetes.io/component: health
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - |
          # During a migration kube-proxy has the port, 2810 in hexadecimal.
          while grep -qs ':2810 0*:0000 0A ' /proc/net/tcp /proc/net/tcp6; do sleep 10; done
          # The number of options -l is the length of the queue of connections.
          queue=$(printf %128s | tr ' ' l)
          # busybox ignores SIGCHLD only after its first child has started, which may leave a zombie.
          exec env --ignore-signal=CHLD busybox nc "-$queue" -p 10256 -e /usr/local/bin/weft-cni health
        command:
        - /bin/sh
        - -ec
        image: {{ .Values.images.setup | quote }}
        name: health
        resources:
          limits:
            memory: 256Mi
          requests:
            cpu: 1m
            memory: 2Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
          runAsNonRoot: true
          runAsUser: 65532
        startupProbe:
          exec:
            command:
            - /usr/local/bin/weft-cni
            - health
            - --check
          failureThreshold: 1000000
          periodSeconds: 2
          timeoutSeconds: 10
      dnsPolicy: Default
      hostNetwork: true
      initContainers:
      - command:
        - weft-cni
        - restore
        - --host-root=/host
        image: {{ .Values.images.setup | quote }}
        name: restore
        securityContext:
          privileged: true
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /run/openvswitch
          name: run
        - mountPath: /run/weft
          name: settings
        - mountPath: /host
          name: host
      nodeSelector:
        kubernetes.io/os: linux
      priorityClassName: system-node-critical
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
          path: /run/weft
          type: DirectoryOrCreate
        name: settings
      - hostPath:
          path: /
          type: Directory
        name: host
{{ end -}}
{{ if dig "install" true $values.openvswitch -}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: openvswitch
  namespace: weft-system
spec:
  selector:
    matchLabels:
      app.kubernetes.io/component: openvswitch
  template:
    metadata:
      labels:
        app.kubernetes.io/component: openvswitch
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - |
          db=/etc/openvswitch/conf.db schema=/usr/share/openvswitch/vswitch.ovsschema
          # The marker file lets weft's uninstall delete a database that was created here, and no other.
          [ -e $db ] || { ovsdb-tool create $db $schema; : >/etc/openvswitch/.made-for-weft; }
          [ "$(ovsdb-tool needs-conversion $db $schema)" = no ] || ovsdb-tool convert $db $schema
          exec ovsdb-server $db --unixctl=/run/openvswitch/ovsdb-server.ctl \
            --remote=punix:/run/openvswitch/db.sock --remote=db:Open_vSwitch,Open_vSwitch,manager_options \
            --private-key=db:Open_vSwitch,SSL,private_key --certificate=db:Open_vSwitch,SSL,certificate \
            --ca-cert=db:Open_vSwitch,SSL,ca_cert
        command:
        - /bin/sh
        - -ec
        image: {{ .Values.images.openvswitch | quote }}
        name: ovsdb-server
        resources:
          requests:
            cpu: 10m
            memory: 16Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            add:
            - DAC_OVERRIDE
            drop:
            - ALL
          readOnlyRootFilesystem: true
          seLinuxOptions:
            type: spc_t
        volumeMounts:
        - mountPath: /run/openvswitch
          name: run
        - mountPath: /etc/openvswitch
          name: database
        - mountPath: /var/lib/openvswitch
          name: state
        - mountPath: /tmp
          name: temporary
      - args:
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
        command:
        - /bin/sh
        - -ec
        env:
        - name: HOST_IP
          valueFrom:
            fieldRef:
              fieldPath: status.hostIP
        - name: DATAPATH
          valueFrom:
            configMapKeyRef:
              key: datapath
              name: weft
              optional: true
        - name: MODE
          valueFrom:
            configMapKeyRef:
              key: mode
              name: weft
              optional: true
        image: {{ .Values.images.openvswitch | quote }}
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
          failureThreshold: 1000000
          periodSeconds: 30
          timeoutSeconds: 25
        name: ovs-vswitchd
        resources:
          requests:
            cpu: 100m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            add:
            - DAC_OVERRIDE
            - NET_ADMIN
            - NET_RAW
            drop:
            - ALL
          readOnlyRootFilesystem: true
          seLinuxOptions:
            type: spc_t
        volumeMounts:
        - mountPath: /run/openvswitch
          name: run
        - mountPath: /etc/openvswitch
          name: database
        - mountPath: /dev/net
          name: devices
        - mountPath: /underlay
          name: underlay
      dnsPolicy: Default
      hostNetwork: true
      nodeSelector:
        kubernetes.io/os: linux
      priorityClassName: system-node-critical
      securityContext:
        seccompProfile:
          type: RuntimeDefault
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
      - emptyDir:
          medium: Memory
          sizeLimit: 1Mi
        name: temporary
      - hostPath:
          path: /dev/net
          type: DirectoryOrCreate
        name: devices
      - configMap:
          name: weft-underlay-6gk8h557d9
        name: underlay
  updateStrategy:
    type: OnDelete
{{ end -}}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-leases
  namespace: weft-system
spec:
  distinguisherMethod:
    type: ByUser
  matchingPrecedence: 250
  priorityLevelConfiguration:
    name: leader-election
  rules:
  - resourceRules:
    - apiGroups:
      - coordination.k8s.io
      namespaces:
      - weft-system
      resources:
      - leases
      verbs:
      - get
      - list
      - create
      - update
      - delete
    subjects:
    - kind: ServiceAccount
      serviceAccount:
        name: weft
        namespace: weft-system
{{ if hasKey $values.config "encryption" -}}
---
apiVersion: v1
data:
  run.sh: |
    #!/bin/sh
    # Runs stock strongSwan on a node for as long as its Open vSwitch database has a step of encryption (docs/design/encryption.md).
    #
    # The node's key and certificate are those of ovs-vsctl set-ssl. NODES_CA is the file with the nodes' CA, by default nodes-ca.pem beside the certificate.
    #
    # Invariant: the interface weft-guard exists only while the kernel blocks marked packets that it cannot encrypt. Flows send no encrypted packet without it.
    here=$(dirname "$0") state=/run/weft-encryption
    export STRONGSWAN_CONF="$here/strongswan.conf" SWANCTL_DIR=$state PATH="$PATH:/usr/sbin:/sbin"
    charon= loaded= reported=unknown waiting=
    umask 077

    vsctl() { ovs-vsctl --no-wait --verbose=off --timeout=60 "$@"; }

    pause() { # pause COMMAND...: runs a command that a signal interrupts
        "$@" 2>/dev/null &
        waiting=$!
        wait $waiting
    }

    report() { # report [PROBLEM]: sets the problem that weft status shows for this node
        [ "$1" != "$reported" ] || return 0
        if [ -n "$1" ]; then
            echo "$1" >&2
            vsctl set open_vswitch . "external_ids:weft-problem-encryption=\"encryption: $1\""
        else
            vsctl remove open_vswitch . external_ids weft-problem-encryption
        fi && reported=$1
    }

    policy() { # policy VERB NETWORK [WORDS...]: the policy for marked packets of one family
        verb=$1 all=$2
        shift 2
        ip xfrm policy "$verb" dir out src "$all" dst "$all" proto udp dport 6081 mark 0x800 mask 0x800 "$@"
    }

    # It has the lowest priority, so strongSwan's policies come first. Without the port, strongSwan would take it for its own, and remove it.
    block() {
        for network in 0.0.0.0/0 ::/0; do
            policy get $network >/dev/null 2>&1 || policy update $network priority 2000000000 action block ||
                { [ $network = ::/0 ] && [ ! -e /proc/net/if_inet6 ]; } || return 1
        done
    }

    start() { # Starts charon, unless it runs. The kernel keeps the keys of one that has crashed.
        [ -z "$charon" ] || ! kill -0 $charon 2>/dev/null || return 0
        [ ! -e $state/charon.vici ] || rm -f $state/charon.vici /run/charon.pid
        /usr/lib/ipsec/charon &
        charon=$! loaded=
        until [ -S $state/charon.vici ]; do
            kill -0 $charon 2>/dev/null || return 1
            sleep 0.1
        done
    }

    stop() {
        ip link delete weft-guard 2>/dev/null
        [ -z "$charon" ] || { kill $charon 2>/dev/null; wait $charon; }
        charon=
        rm -rf $state
    }

    load() { # load KEY CERTIFICATE CA: gives charon these files, if they have changed
        problem="cannot read the key and certificate of ovs-vsctl set-ssl, or the nodes' CA in $3"
        [ -r "$1" ] && [ -r "$2" ] && [ -r "$3" ] && sum=$(cat "$2" "$3" | cksum) || return 1
        [ "$sum" != "$loaded" ] || return 0
        problem='its certificate has no tunnel address; its set-up brings a new one, or use weft pki node --encap-ip'
        # The identifier of the extension (RFC 3779).
        sed '/^-/d' "$2" | base64 -d | od -An -v -tx1 | tr -d ' \n' | grep -q 06082b06010505070107 || return 1
        problem='strongSwan refuses its key or certificate; see its log'
        rm -f $state/x509ca/*
        # swanctl reads one certificate of a file, and there are two while the CA is being replaced.
        cp "$1" $state/private/node.pem && cp "$2" $state/x509/node.pem && cp "$here/swanctl.conf" $state &&
            awk -v to=$state/x509ca/ '/BEGIN/ { number++ } { print >(to number ".pem") }' "$3" &&
            swanctl --load-all --clear --noprompt >&2 || return 1
        # Rekeying checks no certificate. So if a CA has left, all associations end, and the next packets start new ones.
        cat $state/x509ca/* >$state/trusted.new
        if grep -qsvxFf $state/trusted.new $state/trusted; then
            swanctl --flush-certs >&2
            for connection in weft weft6; do swanctl --terminate --ike $connection --force >/dev/null 2>&1; done
        fi
        mv $state/trusted.new $state/trusted && loaded=$sum
    }

    serve() { # serve KEY CERTIFICATE: sets problem if it fails
        # swanctl logs each of its folders that is missing.
        [ -d $state ] || (mkdir $state && cd $state && mkdir private x509 x509ca x509ocsp x509aa x509ac x509crl pubkey rsa ecdsa bliss pkcs8 pkcs12)
        problem='its kernel refuses IPsec policies; it needs the modules xfrm_user and esp4'
        block || { ip link delete weft-guard 2>/dev/null; return 1; }
        problem='charon does not start; it needs the packages of strongSwan, and UDP ports 500 and 4500 for itself'
        start && load "$1" "$2" "${NODES_CA:-$(dirname "$2")/nodes-ca.pem}" || return 1
        problem='cannot create the interface weft-guard; the kernel needs the module dummy'
        ip link set weft-guard up 2>/dev/null || ip link add weft-guard up type dummy
    }

    # The policy stays, because the flows may still mark packets.
    trap 'kill $waiting 2>/dev/null; stop; report; exit' TERM INT
    while :; do
        if ! step=$(vsctl --if-exists get open_vswitch . external_ids:weft-encryption); then
            pause sleep 5
        elif [ -z "$step" ]; then
            stop
            for network in 0.0.0.0/0 ::/0; do policy delete $network 2>/dev/null; done
            report
            pause ovs-vsctl --no-wait --verbose=off --timeout=600 wait-until open_vswitch . 'external_ids:weft-encryption!=plain' || pause sleep 1
        else
            files=$(vsctl --format=csv --data=bare --no-headings --columns=private_key,certificate list ssl)
            if serve "${files%,*}" "${files#*,}"; then report; else report "$problem"; fi
            pause sleep 5
        fi
    done
  strongswan.conf: |
    # The same on all nodes. charon does not start without a plugin that ends in "!".
    charon {
        load = random nonce openssl pem pkcs1 pkcs8 x509 pubkey kdf addrblock! kernel-netlink! socket-default! vici!
        threads = 8
        install_routes = no
        # A silent peer is given up after 1 + 1.4 + 2 + 2.7 s. The default is 165 s.
        retransmit_timeout = 1
        retransmit_base = 1.4
        retransmit_tries = 3
        plugins {
            # Only the node's certificate names addresses, so the CA needs none.
            addrblock {
                depth = 0
            }
            # A failed negotiation blocks the next one for this many seconds. In a pod /proc/sys is read-only, and the kernel's 30 s stay.
            kernel-netlink {
                xfrm_acq_expires = 8
            }
            vici {
                socket = unix:///run/weft-encryption/charon.vici
            }
        }
        filelog {
            stderr {
                default = 1
                enc = 0
                net = 0
                time_format = %b %e %T
            }
        }
    }
    swanctl {
        load = pem pkcs1 pkcs8 x509 openssl
        socket = unix:///run/weft-encryption/charon.vici
    }
  swanctl.conf: |
    # The same on all nodes. Flows select what is encrypted, with bit 11 of the packet mark, and see what was.
    connections {
        weft {
            version = 2
            mobike = no
            proposals = aes128gcm16-prfsha256-ecp256
            dpd_delay = 10s
            # These attempts last 28 s. The kernel asks for a new negotiation only after 30 s.
            keyingtries = 4
            local {
                auth = pubkey
                certs = node.pem
            }
            remote {
                auth = pubkey
                # Only certificates with a tunnel address have this subject. Any other would be accepted at every address.
                id = "CN=*, OU=tunnel"
            }
            children {
                tunnel {
                    mode = transport
                    start_action = trap
                    # Without a fixed number, two nodes that begin at once drop each other's packets.
                    reqid = 1
                    esp_proposals = aes128gcm16-ecp256-esn
                    replay_window = 1024
                    local_ts = dynamic[udp]
                    remote_ts = dynamic[udp]
                    mark_out = 0x800/0x800
                    mark_in = 0x800/0x800
                    set_mark_in = 0x800/0x800
                }
            }
        }
        # A trap for any peer covers one family, which is IPv4 by default.
        weft6 : connections.weft {
            local_addrs = ::
            remote_addrs = ::
        }
    }
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-encryption
  namespace: weft-system
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: encryption
  namespace: weft-system
spec:
  selector:
    matchLabels:
      app.kubernetes.io/component: encryption
  template:
    metadata:
      labels:
        app.kubernetes.io/component: encryption
    spec:
      automountServiceAccountToken: false
      containers:
      - command:
        - /bin/sh
        - /etc/weft-encryption/run.sh
        env:
        - name: NODES_CA
          value: /authorities/nodes-ca.pem
        image: {{ .Values.images.openvswitch | quote }}
        name: strongswan
        resources:
          requests:
            cpu: 10m
            memory: 16Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            add:
            - DAC_OVERRIDE
            - NET_ADMIN
            - NET_BIND_SERVICE
            drop:
            - ALL
          readOnlyRootFilesystem: true
          seLinuxOptions:
            type: spc_t
        volumeMounts:
        - mountPath: /run
          name: own
        - mountPath: /run/openvswitch
          name: run
        - mountPath: /etc/openvswitch
          name: database
          readOnly: true
        - mountPath: /etc/weft-encryption
          name: files
          readOnly: true
        - mountPath: /authorities
          name: authorities
          readOnly: true
      dnsPolicy: Default
      hostNetwork: true
      nodeSelector:
        kubernetes.io/os: linux
      priorityClassName: system-node-critical
      securityContext:
        seccompProfile:
          type: RuntimeDefault
      tolerations:
      - operator: Exists
      volumes:
      - emptyDir:
          medium: Memory
          sizeLimit: 1Mi
        name: own
      - hostPath:
          path: {{ $values.hostPaths.openvswitchRun | default "/run/openvswitch" | quote }}
          type: DirectoryOrCreate
        name: run
      - hostPath:
          path: {{ $values.hostPaths.openvswitchDatabase | default "/etc/openvswitch" | quote }}
          type: DirectoryOrCreate
        name: database
      - configMap:
          name: weft-encryption
        name: files
      - configMap:
          name: weft-controllers
        name: authorities
  updateStrategy:
    type: OnDelete
{{ end -}}
{{ if (eq (dig "mode" "" $values.config) "policy-only") -}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-taint
rules:
- apiGroups:
  - ""
  resources:
  - nodes
  verbs:
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-taint
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: weft-taint
subjects:
- kind: ServiceAccount
  name: weft
  namespace: weft-system
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-reported
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username != 'system:serviceaccount:weft-system:weft'
    name: others
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ""
      apiVersions:
      - v1
      operations:
      - UPDATE
      resources:
      - pods
      - pods/status
    - apiGroups:
      - ""
      apiVersions:
      - v1
      operations:
      - CREATE
      resources:
      - bindings
      - pods/binding
  validations:
  - expression: variables.after == variables.before || variables.after == '' && request.?subResource.orValue('')
      == 'status'
    message: only weft may write the annotation weft.dev/reported
    reason: Forbidden
  variables:
  - expression: dyn(object).metadata.?annotations[?'weft.dev/reported'].orValue('')
    name: after
  - expression: 'request.operation == ''UPDATE'' ? dyn(oldObject).metadata.?annotations[?''weft.dev/reported''].orValue('''')
      : '''''
    name: before
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-taint
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username == 'system:serviceaccount:weft-system:weft'
    name: controller
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ""
      apiVersions:
      - v1
      operations:
      - UPDATE
      resources:
      - nodes
  validations:
  - expression: '[''labels'', ''annotations'', ''finalizers'', ''ownerReferences''].all(field,
      variables.after.metadata[?field] == variables.before.metadata[?field]) && variables.spec.all(either,
      either.all(field, field == ''taints'' || variables.spec[0][?field] == variables.spec[1][?field]))
      && variables.spec[0].?taints.orValue([]) == variables.spec[1].?taints.orValue([]).filter(it,
      it.key != ''weft.dev/not-set-up'')'
    message: weft may only remove the taint weft.dev/not-set-up from a Node
    reason: Forbidden
  variables:
  - expression: dyn(object)
    name: after
  - expression: dyn(oldObject)
    name: before
  - expression: '[variables.after, variables.before].map(it, it.?spec.orValue({}))'
    name: spec
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-reported
spec:
  policyName: weft-reported
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: weft
  name: weft-taint
spec:
  policyName: weft-taint
  validationActions:
  - Deny
{{ end -}}
{{ range (include "weft.profile" . | fromYaml).objects -}}
---
{{ toYaml . }}
{{ end -}}
{{ end -}}
