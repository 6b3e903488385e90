//! The features of a switch for virtual machines, each with real hosts.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::{net::UdpSocket, time::timeout};
use weft_e2e::internal::dns_query;
use weft_fabric::{
    node::Node,
    patience::scaled,
    pod::Pod,
    probe::{Family, ask},
    responder::{ContainerPort, Responder, Transport},
    tap::{Direction, Tap},
};

use super::dhcp::SENDS_ONLY;
use super::errors::output_of;
use super::inspect::{answers_to, eventually};
use super::lab::{self, Watch, token};
use super::machine::Machine;
use super::model::{joined, pod, quoted, without};
use super::packet::{ARP, BROADCAST, IPV4, arp, contains, ethernet, udp};
use super::programs::{Database, Reach, Setting};
use super::southbound;
use super::witness::{Over, Witness, is_seen};

const A: &str = "0a:58:0a:55:00:0b 10.85.0.11";
const B: &str = "fa:16:3e:00:00:0c 10.85.0.12";
const C: &str = "fa:16:3e:00:00:0d 10.85.0.13";
const LOCAL_MAC: &str = "fa:16:3e:00:00:02";
const LOCAL: &str = "10.85.0.2";
const VIRTUAL: &str = "10.85.0.99";

pub(super) async fn each_node_has_its_own_server_on_a_localport() -> Result<()> {
    let apart = Setting::Apart(Database::Weft, Reach::Sockets);
    lab::run_as(apart, 2, "", async |lab| {
        let ports = pod("lan", "a", "n1", A) + &pod("lan", "b", "n2", B);
        let addresses = quoted(&format!("{LOCAL_MAC} {LOCAL}"));
        let local = format!(
            "lsp-add lan local\nlsp-set-type local localport\nlsp-set-addresses local {addresses}"
        );
        lab.nbctl(&format!("ls-add lan\n{ports}{local}")).await?;
        let [a, b] = &lab.pods(["hand/a", "hand/b"]).await?;
        let first = Server::start(a.node()).await?;
        let second = Server::start(b.node()).await?;
        lab.flows_are_as_computed().await?;
        reaches(a, LOCAL, "server on n1").await?;
        reaches(b, LOCAL, "server on n2").await?;
        answers_to(&["trace", "hand_b", "local"], 0, &["to local on n2"]).await?;

        // The server on n1 sends to b and to all, and b sends to all.
        let taps = vec![a.tap()?, b.tap()?, first.tap()?, second.tap()?];
        let (watch, pings) = (Watch::of(taps), [(&**a, &**b)]);
        let (mac, of_b) = (LOCAL_MAC.parse()?, b.attached().mac);
        for (sender, from, to, expected) in [
            (first.tap()?, (mac, LOCAL), of_b, [0, 0, 0, 0]),
            (first.tap()?, (mac, LOCAL), BROADCAST, [1, 0, 0, 0]),
            (b.tap()?, (of_b, "10.85.0.12"), BROADCAST, [1, 0, 0, 1]),
        ] {
            let token = token();
            let packet = udp(from.1.parse()?, [255; 4].into(), 64, 9, &token);
            sender.send(&ethernet(from.0, to, IPV4, &packet)).await?;
            // These take the same ways through the switch of n1, and so cannot overtake it.
            reaches(a, LOCAL, "server on n1").await?;
            let seen = watch.after(&pings, Direction::In, |it| contains(it, &token));
            let seen = Vec::from_iter(seen.await?.iter().map(Vec::len));
            ensure!(seen == expected, "{from:?} to {to}: {seen:?}");
        }

        first.stop().await?;
        lab.restart_weft()?;
        lab.nbctl_with(&["--wait=hv"], "sync").await?;
        lab.flows_are_as_computed().await?;
        reaches(b, LOCAL, "server on n2").await?;
        second.stop().await?;
        without(lab, &["lan"], &[]).await
    })
    .await
}

pub(super) async fn a_virtual_address_follows_its_parents_also_without_a_controller() -> Result<()>
{
    let apart = Setting::Apart(Database::Weft, Reach::Sockets);
    lab::run_as(apart, 2, "", async |lab| {
        southbound::serve(lab)?;
        let is_at =
            async |it| southbound::prints("get Port_Binding vip up virtual_parent", it).await;
        let mut text = String::from("ls-add lan\nls-add far\nlr-add r\n");
        text += &joined("r", "lan", "0a:00:00:00:85:01", "10.85.0.1/24");
        text += &joined("r", "far", "0a:00:00:00:86:01", "10.86.0.1/24");
        text += &pod("far", "client", "n1", "fa:16:3e:00:00:86 10.86.0.2");
        for (name, node, own) in [("a", "n1", A), ("b", "n2", B), ("other", "n1", C)] {
            let pair = quoted(&format!("{own} {VIRTUAL}"));
            text += &pod("lan", name, node, own);
            text += &format!("lsp-set-port-security hand_{name} {pair}\n");
        }
        let addresses = quoted(&format!("fa:16:3e:00:00:99 {VIRTUAL}"));
        text += &format!(
            "lsp-add lan vip\nlsp-set-type vip virtual\nlsp-set-addresses vip {addresses}
             lsp-set-options vip virtual-ip={VIRTUAL} virtual-parents=hand_a,hand_b"
        );
        lab.nbctl(&text).await?;
        let names = ["hand/client", "hand/a", "hand/b", "hand/other"];
        let [client, a, b, other] = &lab.pods(names).await?;
        answers_to(&["trace", "hand_client", VIRTUAL], 3, &["virtual port vip"]).await?;
        let address = async |pod: &Pod, verb: &str| {
            output_of(pod, "ip", &format!("address {verb} {VIRTUAL}/32 dev eth0")).await
        };
        // The router asks, because the first parent does not announce the address.
        address(a, "add").await?;
        reaches(client, VIRTUAL, "hand/a").await?;
        is_at("true\nhand_a").await?;

        address(other, "add").await?;
        announce(other, VIRTUAL).await?;
        // This follows the announcement through the switch of n1.
        reaches(other, "10.86.0.2", "hand/client").await?;
        let found = ask(
            client,
            (VIRTUAL.parse::<IpAddr>()?, 80).into(),
            Transport::Tcp,
        )
        .await;
        ensure!(found.as_deref() != Some("hand/other"), "it is no parent");
        address(other, "delete").await?;

        lab.kill_weft()?;
        address(a, "delete").await?;
        address(b, "add").await?;
        announced(b, client, VIRTUAL).await?;
        lab.restart_weft()?;
        is_at("true\nhand_a").await?;
        super::policies::settle(lab).await?;
        announce(b, VIRTUAL).await?;
        is_at("true\nhand_b").await?;
        southbound::shows("n1 hand_client, n1 hand_a, n1 hand_other, n2 hand_b, n2 vip").await?;

        // The router forgets a parent that is removed, and translates a floating address.
        address(a, "add").await?;
        lab.nbctl(&format!(
            "set Logical_Switch_Port vip options:virtual-parents=hand_a
             set Logical_Router r options:chassis=n1
             lr-nat-add r dnat 10.86.0.99 {VIRTUAL}"
        ))
        .await?;
        is_at("false\n[]").await?;
        reaches(client, "10.86.0.99", "hand/a").await?;
        without(lab, &["lan", "far"], &["r"]).await
    })
    .await
}

pub(super) async fn a_vrrp_router_may_name_its_virtual_mac_in_frames_from_its_own() -> Result<()> {
    super::lan::run(async |lab, [a, b, _]| {
        let (own, other) = (a.attached().mac, b.attached().mac);
        let entries = [
            format!("{own} 10.91.0.2 fd91::2"),
            format!("VRRPv3 {own} 00:00:5e:00:01:04/46 10.91.0.99"),
        ];
        let entries = entries.map(|it| quoted(&it)).join(" ");
        lab.nbctl(&format!("lsp-set-port-security hand_a {entries}"))
            .await?;
        super::policies::settle(lab).await?;
        for (number, host, expected) in [(5, 99, 1), (8, 99, 0), (5, 98, 0)] {
            let (mac, address) = (
                weft_cni::link::Mac([0, 0, 0x5e, 0, 1, number]),
                [10, 91, 0, host],
            );
            for source in [own, mac] {
                let (watch, token) = (Watch::pods(&[b])?, token());
                let reply = arp(2, mac, address.into(), other, [10, 91, 0, 3].into());
                let frame = ethernet(source, other, ARP, &[&reply[..], &token].concat());
                a.tap()?.send(&frame).await?;
                let arrived = watch.count_received(&[(a, b)], &token).await?;
                ensure!(
                    arrived == [expected],
                    "{mac} {address:?} from {source}: {arrived:?}"
                );
            }
        }
        Ok(())
    })
    .await
}

pub(super) async fn dns_records_are_answered_and_other_names_need_no_controller() -> Result<()> {
    let apart = Setting::Apart(Database::Weft, Reach::Sockets);
    lab::run_as(apart, 2, "", async |lab| {
        let mut text = String::from("ls-add lan\nlr-add r\n");
        text += &joined("r", "lan", "0a:00:00:00:85:01", "10.85.0.1/24 fd85::1/64");
        text += &pod("lan", "a", "n1", &format!("{A} fd85::a55:b"));
        text += &pod("lan", "b", "n2", &format!("{B} fd85::c"));
        // The server's replies pass only as those of a tracked connection.
        text += &SENDS_ONLY.replacen("ip drop", "outport==\"hand_a\" drop", 1);
        text += "lb-add dns 10.96.0.10:53 10.85.0.12:53 udp\nls-lb-add lan dns\n";
        text += "--id=@row create DNS records:inner.test=\"10.0.0.1,10.0.0.2\"
                 add Logical_Switch lan dns_records @row";
        lab.nbctl(&text).await?;
        let [a, b] = &lab.pods(["hand/a", "hand/b"]).await?;
        // The pod's responder has port 53, and returns each query behind its own name.
        let ask = async |server: &str, name: &str, expected: &[u8]| {
            let (server, query) = (server.parse()?, dns_query(name, Family::Ipv4));
            eventually(async || {
                let reply = exchange(a, server, &query).await?;
                ensure!(contains(&reply, expected), "{name}: {reply:02x?}");
                Ok(())
            })
            .await
            .with_context(|| format!("{name} at {server}"))
        };
        let (inner, of_server) = ([0, 4, 10, 0, 0, 2], b.name().as_bytes());
        for server in ["10.85.0.12:53", "[fd85::c]:53", "10.96.0.10:53"] {
            ask(server, "inner.test", &inner).await?;
            ask(server, "outer.test", of_server).await?;
        }
        let trace = ["trace", "hand_a", "hand_b", "--probe=udp:53"];
        answers_to(&trace, 0, &["Switch lan has DNS records"]).await?;

        // A controller that ends in order loses no query. Each is sent once.
        let (server, query) = (
            "10.85.0.12:53".parse()?,
            dns_query("outer.test", Family::Ipv4),
        );
        let mut ticks = tokio::time::interval(std::time::Duration::from_millis(20));
        let has_ended = std::cell::Cell::new(false);
        let end = async {
            lab.programs
                .end(super::programs::Role::Controller)
                .await
                .map(|_| has_ended.set(true))
        };
        tokio::try_join!(end, async {
            while !has_ended.get() {
                ticks.tick().await;
                exchange(a, server, &query)
                    .await
                    .context("during the end")?;
            }
            exchange(a, server, &query).await.context("after the end")
        })?;
        lab.restart_weft()?;

        // Without connection tracking, all queries of the client share one cached flow.
        for removal in ["acl-del lan\nlb-del dns", "--all destroy DNS"] {
            ask("10.85.0.12:53", "inner.test", &inner).await?;
            lab.kill_weft()?;
            ask("10.85.0.12:53", "inner.test", of_server).await?;
            lab.restart_weft()?;
            ask("10.85.0.12:53", "inner.test", &inner).await?;
            lab.nbctl(removal).await?;
        }
        without(lab, &["lan"], &["r"]).await
    })
    .await
}

pub(super) async fn a_switch_answers_as_a_proxy_and_carries_vlan_tags() -> Result<()> {
    lab::run(2, "", async |lab| {
        let mut text = String::from("ls-add lan\nls-add far\nlr-add r\n");
        text += &joined("r", "lan", "0a:00:00:00:85:01", "10.85.0.1/24 fd85::1/64");
        text += &joined("r", "far", "0a:00:00:00:86:01", "10.86.0.1/24 fd86::1/64");
        text += &pod("lan", "a", "n1", &format!("{A} fd85::a55:b"));
        text += &pod("lan", "b", "n2", B);
        text += &pod("far", "c", "n2", "fa:16:3e:00:00:86 10.86.0.2 fd86::2");
        let proxy = quoted("\"0a:00:00:00:00:77 10.86.0.0/16 fd86::/64\"");
        text += &format!(
            "set Logical_Switch_Port lan-r options:arp_proxy={proxy}
             set Logical_Switch lan other_config:vlan-passthru=true"
        );
        lab.nbctl(&text).await?;
        let [a, b, _] = &lab.pods(["hand/a", "hand/b", "hand/c"]).await?;
        for (address, target) in [("10.86.0.2", "10.86.0.2"), ("fd86::2", "[fd86::2]")] {
            output_of(a, "ip", &format!("route add {address} dev eth0")).await?;
            reaches(a, target, "hand/c").await?;
            let known = output_of(a, "ip", &format!("neighbour show {address}")).await?;
            ensure!(known.contains("0a:00:00:00:00:77"), "{known}");
        }

        // A tap does not show the tag of a frame that it receives, so the tunnel has to.
        let (tap, token) = (b.tap()?, token());
        let uplink = Tap::open(b.node().netns(), "eth0")?;
        let packet = udp("10.85.0.11".parse()?, "10.85.0.12".parse()?, 64, 9, &token);
        let mut frame = ethernet(a.attached().mac, b.attached().mac, IPV4, &packet);
        frame.splice(12..12, [0x81, 0, 0, 7]);
        a.tap()?.send(&frame).await?;
        let received = tap.receive(scaled(lab::PATIENCE), |it| contains(it, &token));
        received.await.context("no frame with a tag")?;
        let is_it = |it: &[u8]| contains(it, &frame);
        let tunnelled = uplink.receive(scaled(lab::PATIENCE), is_it).await;
        tunnelled.context("the frame has lost its tag")?;
        without(lab, &["lan", "far"], &["r"]).await
    })
    .await
}

/// Sends a datagram from a pod, and returns the reply.
pub(super) async fn exchange(pod: &Pod, server: SocketAddr, query: &[u8]) -> Result<Vec<u8>> {
    let socket = pod.netns().run(|| std::net::UdpSocket::bind("[::]:0"))??;
    socket.set_nonblocking(true)?;
    let (socket, mut reply) = (UdpSocket::from_std(socket)?, [0; 512]);
    socket.connect(server).await?;
    socket.send(query).await?;
    let received = timeout(scaled(Duration::from_millis(500)), socket.recv(&mut reply));
    let length = received.await.context("no reply")??;
    Ok(reply[..length].to_vec())
}

/// Sends one gratuitous ARP request.
async fn announce(pod: &Pod, address: &str) -> Result<()> {
    let (mac, address) = (pod.attached().mac, address.parse()?);
    let request = arp(1, mac, address, BROADCAST, address);
    let frame = ethernet(mac, BROADCAST, ARP, &request);
    Ok(pod.tap()?.send(&frame).await?)
}

/// Lets a pod announce an address, as VRRP programs do, until a client reaches it there.
pub(super) async fn announced(pod: &Pod, client: &Pod, address: &str) -> Result<()> {
    let target = format!("{address}:80").parse()?;
    eventually(async || {
        announce(pod, address).await?;
        let found = ask(client, target, Transport::Tcp).await;
        ensure!(found.as_deref() == Some(pod.name()), "{found:?} answers");
        Ok(())
    })
    .await
}

/// Waits until the host with this name answers a pod at an address.
async fn reaches(from: &Pod, address: &str, name: &str) -> Result<()> {
    let target = format!("{address}:80").parse()?;
    eventually(async || {
        let found = ask(from, target, Transport::Tcp).await;
        ensure!(found.as_deref() == Some(name), "{found:?} at {target}");
        Ok(())
    })
    .await
}

/// A frame for an unknown MAC is flooded, also towards its sender. That copy looks like a hairpin
/// through a router, and gets another source. Both machines ask, so that it is once the first copy.
pub(super) async fn a_flooded_request_to_a_member_of_a_balancer_keeps_its_source() -> Result<()> {
    lab::run(1, "", async |lab| {
        let balancer = "lb-add web 10.85.0.80:80 10.85.0.31:80,10.85.0.32:80\nls-lb-add lan web";
        lab.nbctl(&format!("ls-add lan\n{balancer}")).await?;
        let node = &lab.fabric.nodes()[0];
        eventually(async || node.vsctl(&["br-exists", "br-int"]).await).await?;
        let mut machines = Vec::new();
        for (port, number) in [("one", 1), ("two", 2)] {
            let [own, member] = [1, 3].map(|it| format!("10.85.0.{it}{number}"));
            let listed = quoted(&format!("fa:16:3e:00:00:0{number} {own}"));
            let rows = format!("lsp-add lan {port}\nlsp-set-addresses {port} {listed} unknown");
            lab.nbctl(&rows).await?;
            let mac = format!("fa:16:3e:00:01:0{number}");
            let addresses = [&*format!("{own}/24"), &*format!("{member}/24")];
            let machine = Machine::plug(node, port, &mac, &addresses).await?;
            let witness = Witness::start(&machine.netns, port, 80)?;
            machines.push((machine, own.parse()?, member.parse()?, witness));
        }
        for (from, to) in machines.iter().zip(machines.iter().rev()) {
            is_seen(&from.0.netns, Over::Tcp, ([to.2], 80), [from.1]).await?;
        }
        for (machine, ..) in machines {
            machine.unplug().await?;
        }
        lab.nbctl("lb-del web").await?;
        without(lab, &["lan"], &[]).await
    })
    .await
}

/// A server in a network namespace of its own, with an interface for the port `local`.
struct Server<'a> {
    machine: Machine<'a>,
    _responder: Responder,
}

impl<'a> Server<'a> {
    async fn start(node: &'a Node) -> Result<Server<'a>> {
        let machine = Machine::plug(node, "local", LOCAL_MAC, &[&format!("{LOCAL}/24")]).await?;
        let (transport, port) = (Transport::Tcp, 80);
        let ports = [ContainerPort { transport, port }];
        let name = format!("server on {}", node.name());
        Ok(Server {
            _responder: Responder::start(&machine.netns, &name, &ports)?,
            machine,
        })
    }

    fn tap(&self) -> Result<Tap> {
        Tap::open(&self.machine.netns, "eth0").context("the server's interface")
    }

    async fn stop(self) -> Result<()> {
        self.machine.unplug().await
    }
}
