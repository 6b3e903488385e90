//! The proxy in a network namespace that `manifests/base/proxy.sh` has prepared.
//!
//! ```text
//!   client: br0, with the ticket's MAC ─┬─ port with the first leg's MAC ── pod: eth0
//!                                       └─ port ── server: eth0, with the second leg's MAC
//! ```
//!
//! The bridge replaces the switch. No namespace has a route out of the machine.

use std::fs::File;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::fd::AsRawFd as _;
use std::process::Command;

use nix::sched::{CloneFlags, setns, unshare};
use socket2::SockRef;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use weft_proxy::internal::{PROBE_PORT, PortMask, run};

use crate::rig::{DENIED, GET, Peer, TICKET, allowing, expect_reset, patient, within};

/// A network namespace. The test has one thread, and sockets stay where they were created.
struct Namespace(File);

impl Namespace {
    fn new() -> Self {
        unshare(CloneFlags::CLONE_NEWNET).expect("this test needs root");
        Self(File::open("/proc/thread-self/ns/net").unwrap())
    }

    fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }

    fn enter(&self) {
        setns(&self.0, CloneFlags::CLONE_NEWNET).unwrap();
    }

    fn run(&self, script: &str) {
        self.enter();
        let output = Command::new("sh").args(["-ec", script]).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
    }
}

struct Lab {
    client: Namespace,
    server: Namespace,
    pod: Namespace,
    /// The addresses of the client, the server and the pod are this text with 1, 2 and 3.
    prefix: &'static str,
}

impl Lab {
    fn new(prefix: &'static str) -> Self {
        let [client, server, pod] = [(); 3].map(|()| Namespace::new());
        client.run(&format!(
            "ip link add br0 up type bridge
            ip link add pod address 0e:78:00:00:00:01 up master br0 type veth peer name eth0 address {POD} netns {}
            ip link add server up master br0 type veth peer name eth0 address 0e:78:00:00:00:02 netns {}",
            pod.path(),
            server.path(),
        ));
        let (length, flags) = if prefix.contains(':') {
            (64, "nodad")
        } else {
            (24, "")
        };
        for (namespace, device, host) in
            [(&client, "br0", 1), (&server, "eth0", 2), (&pod, "eth0", 3)]
        {
            namespace.run(&format!(
                "ip link set {device} up; ip address add {prefix}{host}/{length} dev {device} {flags}"
            ));
        }
        server.run(&format!("ip neighbour add {prefix}1 lladdr {POD} dev eth0"));
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../manifests/base/proxy.sh");
        pod.run(&format!("sh '{script}'; MTU=1400 sh '{script}'"));
        let lab = Self {
            client,
            server,
            pod,
            prefix,
        };
        lab.set_client_mac("0e:00:00:00:00:01");
        lab
    }

    fn set_client_mac(&self, mac: &str) {
        let prefix = self.prefix;
        self.client.run(&format!(
            "ip link set br0 address {mac}; ip neighbour replace {prefix}2 lladdr {POD} dev br0"
        ));
        self.pod.enter();
    }

    fn address(&self, host: u8, port: u16) -> SocketAddr {
        SocketAddr::new(format!("{}{host}", self.prefix).parse().unwrap(), port)
    }

    /// Returns a bound socket. The thread then returns to the pod, where the proxy runs.
    fn socket(&self, namespace: &Namespace, address: SocketAddr) -> TcpSocket {
        namespace.enter();
        let socket = match address {
            SocketAddr::V4(_) => TcpSocket::new_v4().unwrap(),
            SocketAddr::V6(_) => TcpSocket::new_v6().unwrap(),
        };
        socket.set_reuseaddr(true).unwrap();
        socket.bind(address).unwrap();
        self.pod.enter();
        socket
    }

    async fn connect(&self, from_port: u16, to: SocketAddr) -> std::io::Result<TcpStream> {
        let socket = self.socket(&self.client, self.address(1, from_port));
        within(socket.connect(to)).await
    }
}

#[tokio::test]
async fn a_prepared_pod_proxies_ipv4() {
    check(&Lab::new("192.0.2."), PortMask::INGRESS, 1).await;
}

#[tokio::test]
async fn a_prepared_pod_proxies_ipv6() {
    check(&Lab::new("2001:db8::"), PortMask::EGRESS, 3).await;
}

async fn check(lab: &Lab, mask: PortMask, bits: u16) {
    let (rules, receiver) = watch::channel(None);
    tokio::spawn(run(mask, receiver, patient(), CancellationToken::new()));
    let (web, probes) = (lab.address(2, 80), lab.address(3, PROBE_PORT));
    let listener = lab.socket(&lab.server, web).listen(8).unwrap();
    let legs = async |port| {
        let client = lab.connect(port, web).await.unwrap();
        let (server, source) = within(listener.accept()).await.unwrap();
        assert_eq!(source, lab.address(1, port ^ bits));
        let (mut client, mut server) = (Peer(client), Peer(server));
        client.exchange(&mut server).await;
        (client, server)
    };

    assert!(lab.connect(0, probes).await.is_err(), "ready without rules");
    rules.send_replace(Some(allowing(TICKET, "/public")));
    within(async { while lab.connect(0, probes).await.is_err() {} }).await;
    lab.set_client_mac(WITH_TICKET);

    let (mut client, mut server) = legs(40_000).await;
    for peer in [&client, &server] {
        assert!(SockRef::from(&peer.0).tcp_mss().unwrap() <= 1360);
    }
    client.send(&GET.replace("public", "secret")).await;
    client.expect(DENIED).await;
    client.exchange(&mut server).await;
    legs(PROBE_PORT ^ bits).await;

    // A closed port, and an ICMP error for the second leg.
    lab.server.run(
        "nft 'add table inet t; add chain inet t c { type filter hook input priority 0; }
        add rule inet t c tcp dport 82 reject with icmpx admin-prohibited'",
    );
    for port in [81, 82] {
        expect_reset(lab.connect(0, lab.address(2, port)).await).await;
    }

    // The ticket changes.
    lab.set_client_mac("0e:79:00:00:00:00");
    provoke_reset(&mut client).await;
    lab.set_client_mac(WITH_TICKET);

    // The reset of the second leg is lost, so the server's next packet finds no socket.
    lab.server.run("nft add rule inet t c tcp flags rst drop");
    let (client, mut server) = legs(40_008).await;
    client.reset();
    // The proxy handles the reset before it completes this later exchange.
    legs(40_012).await;
    lab.server.run("nft flush ruleset");
    lab.pod.enter();
    provoke_reset(&mut server).await;
}

async fn provoke_reset(peer: &mut Peer) {
    match peer.0.write_all(b"GET").await {
        Ok(()) => peer.expect_reset().await,
        // A delayed acknowledgement has caused the reset already.
        Err(error) => assert_eq!(error.kind(), ErrorKind::ConnectionReset),
    }
}

const POD: &str = "0e:00:00:00:00:03";
const WITH_TICKET: &str = "0e:77:8a:37:41:c6";
