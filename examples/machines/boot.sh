#!/bin/sh
# Boots a small guest on a node of the demo, with one interface on a logical switch port. The guest
# asks DHCP for its address, and then runs COMMAND, or else a shell. README.md shows the steps.
#
# usage: boot.sh NODE PORT MAC [COMMAND]
#   RUN           the demo's /run, as seen from outside
#   WEFT_KERNEL   a folder with boot/vmlinuz-RELEASE and lib/modules/RELEASE; by default /
set -eu
[ $# -ge 3 ] || { echo "usage: $0 NODE PORT MAC [COMMAND]" >&2; exit 2; }
node=$1 port=$2 mac=$3 command=${4:-sh} kernels=${WEFT_KERNEL:-}
: "${RUN:?set it to /proc/PID/root/run of the demo}"

image=$(printf '%s\n' "$kernels"/boot/vmlinuz-* | sort -V | tail -n 1)
driver=$(find "$kernels/lib/modules/${image##*/vmlinuz-}" -name 'e1000.ko*' 2>/dev/null || true)
[ -n "$driver" ] || { echo "no kernel with the module e1000 in $kernels/; set WEFT_KERNEL" >&2; exit 1; }

tap=vm$$
on_node() { nsenter --net="$RUN/netns/$node" "$@"; }
vsctl() { ovs-vsctl --db="unix:$RUN/weft/$node/db.sock" --timeout=30 "$@"; }
work=$(mktemp -d)
trap 'vsctl --if-exists del-port "$tap"; on_node ip link del "$tap"; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

# The guest's files: a static busybox, the driver of its network card, and two scripts.
mkdir -p "$work/root/bin" "$work/root/proc"
cp "$(command -v busybox)" "$work/root/bin"
case $driver in
*.xz) xz -dc "$driver" ;;
*.zst) zstd -dc "$driver" ;;
*) cat "$driver" ;;
esac >"$work/root/e1000.ko"
printf '%s\n' "$command" >"$work/root/command"
cat >"$work/root/lease" <<'END'
#!/bin/sh
[ "$1" = bound ] || exit 0
ip link set eth0 mtu "${mtu:-1400}"
ip address add "$ip/$mask" dev eth0
ip route add default via "$router"
END
cat >"$work/root/init" <<'END'
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc proc /proc
insmod /e1000.ko
ip link set eth0 up
udhcpc -q -n -t 20 -T 1 -s /lease && sh /command
poweroff -f
END
chmod +x "$work/root/init" "$work/root/lease"
(cd "$work/root" && find . | busybox cpio -o -H newc) >"$work/initramfs" 2>/dev/null

# A hypervisor does the same: it adds a tap device to br-int, and names the port in iface-id.
on_node ip tuntap add "$tap" mode tap
on_node ip link set "$tap" up
vsctl add-port br-int "$tap" -- set Interface "$tap" external_ids:iface-id="$port"
vsctl wait-until Interface "$tap" external_ids:ovn-installed=true

# The processor is emulated, so the guest also boots where KVM does not work.
on_node qemu-system-x86_64 -accel tcg -m 192 -nodefaults -display none -serial stdio -no-reboot \
    -kernel "$image" -initrd "$work/initramfs" -append 'console=ttyS0 quiet panic=-1' \
    -netdev "tap,id=net,ifname=$tap,script=no,downscript=no" -device "e1000,netdev=net,mac=$mac,romfile="
