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
