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
