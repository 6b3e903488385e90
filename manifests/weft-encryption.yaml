# Generated from manifests/encryption by make manifests.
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
        image: ghcr.io/weft-net/openvswitch:v0.1.0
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
          path: /run/openvswitch
          type: DirectoryOrCreate
        name: run
      - hostPath:
          path: /etc/openvswitch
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
