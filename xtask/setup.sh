#!/bin/sh
# Installs missing programs for the named jobs, then runs a command with Rust on its PATH:
#
#     xtask/setup.sh build fabric test -- cargo test
#
# With --packages first, it installs nothing, and prints the packages of the jobs for a system that has none.
#
# build: Rust and a linker.                lint: rustfmt and clippy.
# fabric: Open vSwitch, iproute2, ping.    test: the programs that tests compare weft with.
# images: the tools that build images.     kind: the same, and the tools for a cluster.
# vm: qemu, and tools to build a kernel.   fuzz: a C++ compiler.
# browser: a headless Chromium.            machines: the tools for a cluster of virtual machines.
# neutron: OpenStack's Neutron, in a virtual environment of Python below target.
# conformance: Kubernetes' own tests, built with Go.
# flannel: Flannel's daemon and CNI plugin, built with Go.
# ovn: the daemons that measurements compare weft with.
# apiserver: etcd and kube-apiserver.      debian: the tools that install a newer Debian into a folder.
# servers: the HTTP programs that the proxy is tested and measured with.
#
# It runs on Debian and Ubuntu (apt), as root or with sudo. It needs no input, skips installed programs and starts no
# daemon. This is the only logic outside Rust, because Rust may not be installed yet.
set -eu
cd "$(dirname "$0")/.."

say() { printf 'setup: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }

# /usr/sbin holds ovs-vswitchd and is not on every user's PATH.
PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin:${CARGO_HOME:-$HOME/.cargo}/bin"
export PATH

packages=
only_prints=
[ "${1:-}" != --packages ] || { only_prints=yes; shift; }
# want PROGRAM PACKAGE...: adds the packages to the list if the program, or the file with this path, is missing.
want() {
    case $only_prints:$1 in
    :/*) [ -e "$1" ] && return ;;
    :*) command -v "$1" >/dev/null 2>&1 && return ;;
    esac
    shift
    packages="$packages $*"
}

# The oldest Rust that builds the workspace. Cargo.toml has the version.
rust_needed=$(sed -n 's/^rust-version = "\([0-9]*\.[0-9]*\).*"$/\1/p' Cargo.toml)

cargo_is_new_enough() {
    found=$(cargo --version 2>/dev/null | sed -n 's/^cargo \([0-9]*\.[0-9]*\).*/\1/p')
    is_at_least "$rust_needed" "$found"
}

# is_at_least NEEDED FOUND
is_at_least() {
    [ -n "$2" ] && [ "$(printf '%s\n%s\n' "$1" "$2" | sort -V | head -n 1)" = "$1" ]
}

need_go() {
    is_at_least 1.27 "$(go env GOVERSION 2>/dev/null | sed 's/^go//')" ||
        die "this needs Go 1.27 or newer in the PATH, see https://go.dev/dl"
}

install_packages() {
    [ -n "$packages" ] || return 0
    command -v apt-get >/dev/null 2>&1 ||
        die "missing:$packages (Debian's names). This is neither Debian nor Ubuntu: install them with your package manager and run this again"
    as_root=
    if [ "$(id -u)" -ne 0 ]; then
        command -v sudo >/dev/null 2>&1 || die "installing$packages needs root: run this as root, or install sudo"
        as_root=sudo
    fi
    say "installing$packages"
    # Debian's openvswitch-switch starts its daemons on installation. weft's fabrics run their own, so policy-rc.d forbids
    # every start while apt runs (invoke-rc.d(8)). An existing policy-rc.d is kept.
    # shellcheck disable=SC2086 # packages is a list
    $as_root env DEBIAN_FRONTEND=noninteractive NEEDRESTART_MODE=a sh -euc '
        policy=/usr/sbin/policy-rc.d
        if [ ! -e $policy ]; then
            trap "rm -f $policy" EXIT
            trap "exit 130" INT TERM
            printf "#!/bin/sh\nexit 101\n" >$policy
            chmod 755 $policy
        fi
        apt-get -q update >&2 || echo "setup: some package lists could not be refreshed; using the present ones" >&2
        apt-get -q -y -o Dpkg::Options::=--force-confold -o DPkg::Lock::Timeout=300 \
            --no-install-recommends install "$@" >&2
    ' sh $packages || die "apt-get could not install$packages; see its message above"
}

install_rust() {
    cargo_is_new_enough && return
    why="there is no cargo"
    [ -z "$found" ] || why="cargo $found is older than $rust_needed"
    # The stable toolchain may be installed without being the default.
    RUSTUP_TOOLCHAIN=stable
    export RUSTUP_TOOLCHAIN
    cargo_is_new_enough && return
    if command -v rustup >/dev/null 2>&1; then
        say "$why: installing the stable toolchain with the rustup on PATH"
        rustup toolchain install stable --profile minimal >&2
    else
        say "$why: installing Rust with rustup into ${CARGO_HOME:-$HOME/.cargo}"
        curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y --profile minimal --default-toolchain stable --no-modify-path >&2
    fi
    # It must come before an older cargo on PATH.
    PATH="${CARGO_HOME:-$HOME/.cargo}/bin:$PATH"
    export PATH
    cargo_is_new_enough && return
    die "still no cargo of version $rust_needed or newer${found:+ (found $found, $(command -v cargo))}; see the messages of rustup or curl above"
}

install_components() {
    { cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1 && return
    command -v rustup >/dev/null 2>&1 || die "cargo fmt or cargo clippy is missing: install rustfmt and clippy from the same source as cargo"
    say "adding rustfmt and clippy"
    rustup component add rustfmt clippy >&2
}

# Debian has no package of Helm.
install_helm() {
    folder=$PWD/target/tools/helm
    PATH="$PATH:$folder/bin"
    command -v helm >/dev/null 2>&1 && return
    say "installing helm into $folder"
    if command -v micromamba >/dev/null 2>&1; then
        micromamba create -q -y -p "$folder" -c conda-forge kubernetes-helm >&2 && return
    fi
    if command -v go >/dev/null 2>&1; then
        GOBIN=$folder/bin go install helm.sh/helm/v4/cmd/helm@v4.3.3 >&2 && return
    fi
    die "helm is missing: install it, see https://helm.sh"
}

# Debian has no package of kube-apiserver.
install_api_server() {
    folder=$PWD/target/tools/apiserver
    PATH="$PATH:$folder/bin"
    command -v etcd >/dev/null 2>&1 && command -v kube-apiserver >/dev/null 2>&1 && return
    if command -v micromamba >/dev/null 2>&1; then
        say "installing etcd and kube-apiserver into $folder"
        micromamba create -q -y -p "$folder" -c conda-forge etcd kubernetes-server >&2 && return
    fi
    die "etcd or kube-apiserver is missing: put both on PATH (https://etcd.io, https://kubernetes.io/releases/download), or measure without them: SCALE=\"--nodes 125,250,500,1000,5000\" make bench-scale"
}

# `go install` refuses Kubernetes' module, because it replaces others.
install_conformance() {
    version=v1.35.4
    folder=${XDG_CACHE_HOME:-$HOME/.cache}/weft/conformance-$version
    PATH="$PATH:$folder"
    need_go
    command -v e2e.test >/dev/null 2>&1 && command -v ginkgo >/dev/null 2>&1 && return
    say "building e2e.test and ginkgo into $folder"
    mkdir -p "$folder"
    (
        cd "$folder"
        export CGO_ENABLED=0 GOFLAGS='-mod=mod -buildvcs=false -trimpath'
        rm -f go.mod
        own=$(go list -m -f '{{.GoMod}}' k8s.io/kubernetes@$version)
        # Kubernetes takes its libraries from folders that its module lacks.
        { echo 'module conformance'; grep '^go' "$own"; echo "require k8s.io/kubernetes $version"
          sed -n "s|^\s*\(k8s.io/[a-z0-9-]*\) => ./staging.*|replace \1 => \1 v0${version#v1}|p" "$own"; } >go.mod
        go test -c -vet=off -ldflags "-s -w -X k8s.io/component-base/version.gitVersion=$version" -o e2e.test k8s.io/kubernetes/test/e2e
        go build -o ginkgo github.com/onsi/ginkgo/v2/ginkgo
    ) >&2
}

# Debian has no package of Flannel. Its CNI plugin is the last one that the CNI project has released.
install_flannel() {
    folder=${XDG_CACHE_HOME:-$HOME/.cache}/weft/flannel-v0.28.10
    PATH="$PATH:$folder"
    [ ! -x "$folder/flanneld" ] || return 0
    need_go
    say "building Flannel into $folder"
    module=github.com/flannel-io/flannel@${folder##*-}
    mkdir -p "$folder"
    GOBIN=$folder CGO_ENABLED=0 go install github.com/containernetworking/plugins/plugins/meta/flannel@v0.9.1 >&2
    (
        cd "$folder" && go mod download "$module" && rm -rf module
        cp -r --no-preserve=mode "$(go list -m -f '{{.Dir}}' "$module")" module && cd module
        # The tests need no backend for a cloud, which would need that cloud's library.
        sed -i '/backend\/tencentvpc"/d' main.go
        go build -buildvcs=false -o ../flanneld .
    ) >&2
}

# Debian's Neutron is years old. The copy of the requirements marks a complete installation.
install_neutron() {
    WEFT_NEUTRON=$PWD/target/tools/neutron
    export WEFT_NEUTRON
    requirements=e2e/tests/neutron/requirements.txt
    cmp -s $requirements "$WEFT_NEUTRON/requirements.txt" && return
    say "installing Neutron from PyPI into $WEFT_NEUTRON"
    is_at_least 3.15 "$(python3 --version 2>/dev/null | sed 's/^Python //')" ||
        die "this needs Python 3.15 or newer in the PATH, see https://www.python.org/downloads"
    python3 -m venv --clear "$WEFT_NEUTRON" >&2 && "$WEFT_NEUTRON/bin/pip" install -q -r $requirements >&2 ||
        die "pip could not install Neutron; see the messages above"
    cp $requirements "$WEFT_NEUTRON"
}

jobs=
while [ $# -gt 0 ]; do
    case $1 in
    --) shift; break ;;
    build | lint | fabric | test | browser | images | kind | vm | machines | fuzz | neutron | conformance | flannel | ovn | apiserver | servers | debian) jobs="$jobs $1 " ;;
    *) die "unknown job '$1'; use build, lint, fabric, test, browser, images, kind, vm, machines, fuzz, neutron, conformance, flannel, ovn, apiserver, servers or debian, then -- and a command" ;;
    esac
    shift
done
case $jobs in *" build "* | *" lint "*)
    want cc gcc libc6-dev
    cargo_is_new_enough || command -v rustup >/dev/null 2>&1 || want curl curl ca-certificates
    ;;
esac
case $jobs in *" fabric "*)
    want ovs-vswitchd openvswitch-switch
    want ip iproute2
    want ping iputils-ping
    want ovn-nbctl ovn-common
    ;;
esac
case $jobs in *" test "*)
    want ovn-northd ovn-central
    want ovn-controller ovn-host
    want tcpdump tcpdump
    want nfcapd nfdump
    want zsh zsh
    want fish fish
    want promtool prometheus
    want nft nftables
    want /usr/lib/cni/tuning containernetworking-plugins
    want busybox busybox-static
    want bird bird2
    want /usr/lib/frr/bgpd frr
    want dnsmasq dnsmasq-base
    want dhclient isc-dhcp-client
    want /lib/systemd/systemd-networkd systemd
    want swanctl strongswan-swanctl
    want /usr/lib/ipsec/plugins/libstrongswan-addrblock.so strongswan-charon libstrongswan-standard-plugins libcharon-extra-plugins
    want openssl openssl
    want mount mount
    want ps procps
    ;;
esac
case $jobs in *" browser "*)
    if ! command -v google-chrome >/dev/null 2>&1 && ! command -v chromium >/dev/null 2>&1; then
        case $(sed -n 's/^ID=//p' /etc/os-release) in
        debian) want chromium-headless-shell chromium-headless-shell ;;
        *) want chromium chromium-browser ;;
        esac
    fi
    ;;
esac
case $jobs in *" neutron "*)
    python3 -c 'import ensurepip' 2>/dev/null || packages="$packages python3-venv"
    want haproxy haproxy
    want curl curl
    ;;
esac
case $jobs in *" ovn "*)
    want ovn-northd ovn-central
    want ovn-controller ovn-host
    ;;
esac
case $jobs in *" fuzz "*)
    want c++ g++
    ;;
esac
case $jobs in *" servers "*)
    want nginx nginx
    need_go
    is_at_least 26 "$(node --version 2>/dev/null | sed 's/^v//')" ||
        die "this needs Node.js 26 or newer in the PATH, see https://nodejs.org"
    want haproxy haproxy
    want h2load nghttp2-client
    ;;
esac
case $jobs in *" kind "*)
    for program in docker kind kubectl; do
        command -v $program >/dev/null 2>&1 || die "$program is missing: install docker, kind and kubectl, see https://kind.sigs.k8s.io"
    done
    install_helm
    want bird bird2
    want ovn-sbctl ovn-common
    ;;
esac
case $jobs in *" images "* | *" kind "*)
    command -v docker >/dev/null 2>&1 || die "docker is missing: install it, see https://docs.docker.com/engine/install"
    # The image has no C library, so busybox must be static.
    [ -x /bin/busybox ] && ! ldd /bin/busybox >/dev/null 2>&1 || packages="$packages busybox-static"
    want /usr/lib/cni/portmap containernetworking-plugins
    want strip binutils
    ;;
esac
case $jobs in *" debian "* | *" images "* | *" kind "*)
    want mmdebstrap mmdebstrap
    want /usr/share/keyrings/debian-archive-keyring.gpg debian-archive-keyring
    ;;
esac
case $jobs in *" vm "*)
    want qemu-system-x86_64 qemu-system-x86
    want flex flex
    want bison bison
    want bc bc
    want ip iproute2
    want /usr/share/keyrings/debian-archive-keyring.gpg debian-archive-keyring
    want depmod kmod
    want xz xz-utils
    want zstd zstd
    want setpriv util-linux
    ;;
esac
case $jobs in *" machines "*)
    want bird bird2
    want dnsmasq dnsmasq-base
    want ip iproute2
    want nft nftables
    want mke2fs e2fsprogs
    want ssh openssh-client
    ;;
esac
[ -z "$only_prints" ] || { echo "${packages# }"; exit; }
case $jobs in *" apiserver "*) install_api_server ;; esac
install_packages
case $jobs in *" neutron "*) install_neutron ;; esac
case $jobs in *" conformance "*) install_conformance ;; esac
case $jobs in *" flannel "*) install_flannel ;; esac
case $jobs in *" build "* | *" lint "*) install_rust ;; esac
case $jobs in *" lint "*) install_components ;; esac

[ $# -eq 0 ] || exec "$@"
