//! A router with a gateway port, between pods and a physical network.
//!
//! ```text
//!  n1: holder            ─┐
//!  n2: standby, and b    ─┼─ segment ─ host0 (the kernel's, on n3)
//!  n3: a and c; tunnel only
//! ```

use std::net::{IpAddr, Ipv6Addr};

use anyhow::{Context as _, Result, ensure};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::time::timeout;
use weft_cni::netns::Netns;
use weft_e2e::internal::Dhclient;
use weft_fabric::fabric::SEGMENT_INTERFACE;
use weft_fabric::internal::{await_alive, set_silent};
use weft_fabric::patience::scaled;

use super::egress::exchange;
use super::errors::output_of;
use super::inspect::{answer_with, answers, eventually};
use super::lab::{self, Lab, PATIENCE, sh};
use super::localnet::{LINK_DOWN, Segment, nothing_is_connected};
use super::model::{joined, pod, quoted, without};
use super::southbound;
use super::witness::{Over, Witness, ask, is_seen};

const PORT: u16 = 8080;
const FLOATING_MAC: &str = "0a:00:00:00:02:0f";

fn rows() -> String {
    let mut text = String::from("ls-add inner\nls-add other\nls-add outer\nlr-add gw\n");
    text += &joined(
        "gw",
        "inner",
        "0a:00:00:00:02:01",
        "10.83.0.1/24 fd83::1/64",
    );
    text += &joined("gw", "other", "0a:00:00:00:02:03", "10.84.0.1/24");
    text += &joined(
        "gw",
        "outer",
        "0a:00:00:00:02:02",
        "10.81.0.1/24 fd81::1/64",
    );
    text += &pod("inner", "a", "n3", "0a:00:00:00:83:02 10.83.0.2 fd83::2");
    text += &pod("inner", "b", "n2", "0a:00:00:00:83:03 10.83.0.3 fd83::3");
    text += &pod("other", "c", "n3", "0a:00:00:00:84:02 10.84.0.2");
    let interval = lab::watch_interval();
    text + &format!(
        "lsp-add outer ln\nlsp-set-type ln localnet\nlsp-set-addresses ln unknown\n\
         lsp-set-options ln network_name=physnet1\n\
         lr-nat-add gw snat 10.81.0.1 10.83.0.0/24\nlr-nat-add gw snat fd81::1 fd83::/64\n\
         lr-nat-add gw snat 10.81.0.1 10.84.0.0/24\n\
         lr-nat-add gw dnat 10.81.0.12 10.83.0.2\n\
         lr-nat-add gw dnat_and_snat 10.81.0.11 10.83.0.3 hand_b {FLOATING_MAC}\n\
         lr-nat-add gw dnat_and_snat fd81::11 fd83::3 hand_b {FLOATING_MAC}\n\
         set Logical_Router_Port gw-outer external_ids:weft-watch-interval={interval}\n\
         lrp-set-gateway-chassis gw-outer n1 20\nlrp-set-gateway-chassis gw-outer n2 10\n"
    )
}

pub(super) fn ips<const N: usize>(texts: [&str; N]) -> [IpAddr; N] {
    texts.map(|it| it.parse().expect("an address"))
}

pub(super) async fn a_gateway_port_fails_over_with_and_without_a_controller() -> Result<()> {
    lab::run(3, "", async |lab| {
        lab.programs
            .add_controller_option("--nb-db=/run/weft/nb.db");
        southbound::serve(lab)?;
        let segment = Segment::build(lab).await?;
        lab.nbctl(&rows()).await?;
        let [a, b, c] = &lab.pods(["hand/a", "hand/b", "hand/c"]).await?;
        let nodes = lab.fabric.nodes().to_vec();
        let (outside, hosts) = (nodes[2].netns(), ips(["10.81.0.50", "fd81::50"]));
        let mut witnesses = vec![Witness::start_at(outside, "host", PORT, &hosts)?];
        for pod in [a, b, c] {
            witnesses.push(Witness::start(pod.netns(), pod.name(), PORT)?);
        }
        let (shared, floating) = (
            ips(["10.81.0.1", "fd81::1"]),
            ips(["10.81.0.11", "fd81::11"]),
        );
        let (to_a, host) = ((ips(["10.81.0.12"]), PORT), [hosts[0]]);
        all_watches_are_up(lab).await?;
        is_seen(a.netns(), Over::Tcp, (hosts, PORT), shared).await?;
        is_seen(b.netns(), Over::Tcp, (hosts, PORT), floating).await?;
        is_seen(a.netns(), Over::Tcp, (floating, PORT), shared).await?;
        is_seen(outside, Over::Tcp, to_a, host).await?;
        let neighbours = nodes[2].run("ip", &["neigh", "show", "10.81.0.11"]).await?;
        ensure!(neighbours.contains(FLOATING_MAC), "{neighbours}");
        let held = ["The preferred node announces 10.81.0.1 (router gw) on n1"];
        answers("status", 0, &held).await?;
        answers("status", 0, &["Routers translate 10.81.0.11 to 10.83.0.3"]).await?;
        answers("pod 10.81.0.11", 0, &["hand/b", "10.81.0.11 (floating)"]).await?;
        let out = [
            "Leaves weft's network by ln on n1",
            "is 10.81.0.50",
            "source 10.81.0.1",
        ];
        answers("trace 10.83.0.2 10.81.0.50:80", 0, &out).await?;
        let out = ["by ln on n2", "source 10.81.0.11"];
        answers("trace 10.83.0.3 10.81.0.50:80", 0, &out).await?;
        let inwards = [
            "Delivered to hand/b on n2",
            "ln on n2",
            "destination 10.83.0.3",
        ];
        answers("trace 10.81.0.50 10.81.0.11:80", 0, &inwards).await?;
        let mut connections = connect(a.netns(), outside, hosts).await?;

        // Only the host sends, so only an announcement can move the MAC in the segment.
        set_dead(lab, "n1", true).await?;
        southbound::shows("n1, n2 cr-gw-outer, n2 hand_b, n3 hand_a, n3 hand_c").await?;
        is_seen(outside, Over::Tcp, to_a, host).await?;
        exchange(&mut connections)
            .await
            .context("after a failover")?;
        answers(
            "status",
            0,
            &["A standby announces 10.81.0.1 (router gw) on n2"],
        )
        .await?;
        answers("trace 10.83.0.2 10.81.0.11:8080", 0, &["tunnel to n2"]).await?;
        let inwards = ["Delivered to hand/a on n3", "ln on n2"];
        answers("trace 198.51.100.7 10.81.0.12:80", 0, &inwards).await?;
        set_dead(lab, "n1", false).await?;
        all_watches_are_up(lab).await?;
        is_seen(outside, Over::Tcp, to_a, host).await?;
        lab.audit().await?;

        lab.kill_weft()?;
        set_dead(lab, "n1", true).await?;
        exchange(&mut connections)
            .await
            .context("without a controller")?;
        drop(connections);
        // The floating address needs no other node, and the inside switches need no gateway.
        set_silent(&lab.fabric, "n2", true)?;
        await_alive(&nodes[2], 0).await?;
        is_seen(outside, Over::Tcp, (floating, PORT), hosts).await?;
        is_seen(
            a.netns(),
            Over::Tcp,
            (ips(["10.84.0.2"]), PORT),
            ips(["10.83.0.2"]),
        )
        .await?;
        set_silent(&lab.fabric, "n2", false)?;
        set_dead(lab, "n1", false).await?;
        lab.restart_weft()?;
        lab.flows_are_as_computed().await?;
        without(lab, &["inner", "other", "outer"], &["gw"]).await?;
        nothing_is_connected(&segment).await
    })
    .await
}

/// A busy switch misses its own BFD packets, while its datapath still returns those of others.
pub(super) async fn a_holder_takes_its_mac_back_after_a_false_alarm_of_its_standby() -> Result<()> {
    lab::run(3, "", async |lab| {
        let segment = Segment::build(lab).await?;
        lab.nbctl(&rows()).await?;
        lab.pods(["hand/a", "hand/b", "hand/c"]).await?;
        all_watches_are_up(lab).await?;
        let standby = lab.fabric.nodes()[1].clone();
        // The ARP request of the router's address for itself.
        let is_announcement = |frame: &[u8]| {
            let own = Some(&[10, 81, 0, 1][..]);
            frame.get(28..32) == own && frame.get(38..42) == own
        };
        // The standby's series outlasts the holder's first one. Otherwise there is one a minute.
        for (state, hearer, count) in [("false", 0, 6), ("normal", 1, 3)] {
            let wire = segment.wire(hearer)?;
            standby.appctl("bfd/set-forwarding", &[state]).await?;
            for number in 0..count {
                let heard = wire.receive(PATIENCE, is_announcement).await;
                heard.with_context(|| format!("announcement {number} after {state}"))?;
            }
        }
        without(lab, &["inner", "other", "outer"], &["gw"]).await?;
        nothing_is_connected(&segment).await
    })
    .await
}

/// The holder's tunnel works all the time, so no watch fails.
pub(super) async fn a_router_leaves_a_node_whose_physical_network_has_no_link() -> Result<()> {
    lab::run(3, "", async |lab| {
        lab.expect(LINK_DOWN);
        let segment = Segment::build(lab).await?;
        lab.nbctl(&rows()).await?;
        let [a, b, _] = &lab.pods(["hand/a", "hand/b", "hand/c"]).await?;
        let nodes = lab.fabric.nodes().to_vec();
        let _witnesses = [
            Witness::start(a.netns(), "a", PORT)?,
            Witness::start(b.netns(), "b", PORT)?,
        ];
        let (to_a, host) = ((ips(["10.81.0.12"]), PORT), ips(["10.81.0.50"]));
        let set_link = async |node: usize, state| {
            let words = ["link", "set", SEGMENT_INTERFACE, state];
            nodes[node].run("ip", &words).await
        };
        let (outwards, translated) = ("trace 10.83.0.2 10.81.0.50:80", "Routers translate");
        all_watches_are_up(lab).await?;
        is_seen(nodes[2].netns(), Over::Tcp, to_a, host).await?;

        set_link(0, "down").await?;
        let moved = ["has no link on n1", "(router gw) on n2", translated];
        answers("status", 0, &moved).await?;
        answers(outwards, 0, &["by ln on n2"]).await?;
        is_seen(nodes[2].netns(), Over::Tcp, to_a, host).await?;

        set_link(1, "down").await?;
        let cut_off = ["No node translates for router gw", "no link on n1, n2"];
        let status = answer_with(&["status"], 0, &cut_off).await?;
        ensure!(!status.contains("announces"), "{status}");
        let doctor = answer_with(&["doctor"], 1, &cut_off[..1]).await?;
        ensure!(!doctor.contains("announces"), "{doctor}");
        answers(outwards, 1, &["the physical network of ln has no link"]).await?;

        set_link(0, "up").await?;
        // Meanwhile the holder translates the floating address of the pod on n2.
        let to_b = (ips(["10.81.0.11"]), PORT);
        is_seen(nodes[2].netns(), Over::Tcp, to_b, host).await?;
        set_link(1, "up").await?;
        is_seen(nodes[2].netns(), Over::Tcp, to_b, host).await?;
        answers("status", 0, &["No problems", "(router gw) on n1"]).await?;
        is_seen(nodes[2].netns(), Over::Tcp, to_a, host).await?;
        // n3 lacks the network.
        lab.nbctl("lrp-set-gateway-chassis gw-outer n3 30").await?;
        answers("status", 0, &["if n3 has the router", "(router gw) on n1"]).await?;
        is_seen(nodes[2].netns(), Over::Tcp, to_a, host).await?;
        // It gets an inside network, which the others lack.
        let mappings = "external_ids:ovn-bridge-mappings=inside:br-in";
        let datapath = nodes[2]
            .vsctl(&["get", "Bridge", "br-int", "datapath_type"])
            .await?;
        let add = format!(
            "add-br br-in -- set Bridge br-in datapath_type={} -- set Open_vSwitch . {mappings}",
            datapath.trim()
        );
        nodes[2].vsctl(&Vec::from_iter(add.split(' '))).await?;
        nodes[2].run("ip", &["link", "set", "br-in", "up"]).await?;
        let inside = "lsp-add other in\nlsp-set-type in localnet\nlsp-set-addresses in unknown
            lsp-set-options in network_name=inside";
        lab.nbctl(inside).await?;
        let plugged = ["wait-until", "Interface", "patch-br-int-to-in", "ofport>0"];
        nodes[2].vsctl(&plugged).await?;
        answers("status", 0, &["if n1 has the router", "(router gw) on n1"]).await?;
        is_seen(nodes[2].netns(), Over::Tcp, to_a, host).await?;
        lab.nbctl("lsp-del in\nlrp-del-gateway-chassis gw-outer n3")
            .await?;
        lab.audit().await?;

        lab.nbctl("lr-route-add gw 0.0.0.0/0 10.81.0.50\nlr-nat-add gw dnat 10.81.0.13 10.77.0.5")
            .await?;
        answers(
            "status",
            0,
            &["No route leads from 10.81.0.13 to 10.77.0.5"],
        )
        .await?;
        lab.nbctl("lr-route-add gw 10.77.0.0/16 10.84.0.2").await?;
        answers("status", 0, &[translated, "10.81.0.13 to 10.77.0.5"]).await?;
        lab.nbctl("lsp-set-enabled ln disabled").await?;
        let status = answer_with(&["status"], 0, &["Users have disabled port ln"]).await?;
        ensure!(!status.contains(translated), "{status}");
        ensure!(!status.contains("announces"), "{status}");
        lab.nbctl("lsp-del ln").await?;
        answers("status", 0, &["Nothing is outside router gw"]).await?;
        without(lab, &["inner", "other", "outer"], &["gw"]).await?;
        nothing_is_connected(&segment).await
    })
    .await
}

/// Both routers are on one node, so their requests for each other never return from the network.
pub(super) async fn routers_on_one_physical_network_reach_each_others_addresses() -> Result<()> {
    lab::run(3, "", async |lab| {
        let segment = Segment::build(lab).await?;
        let mut text = String::from(
            "ls-add outer\nlsp-add outer ln\nlsp-set-type ln localnet\n\
             lsp-set-addresses ln unknown\nlsp-set-options ln network_name=physnet1\n",
        );
        for (number, name) in [(1, "a"), (2, "b")] {
            let (switch, router) = (format!("s{number}"), format!("r{number}"));
            text += &format!("ls-add {switch}\nlr-add {router}\n");
            text += &joined(&router, &switch, "0a:00:00:00:02:00", "10.83.0.1/24");
            let (mac, own) = (
                format!("0a:00:00:00:02:0{number}"),
                format!("10.81.0.{number}/24"),
            );
            text += &joined(&router, "outer", &mac, &own);
            text += &pod(&switch, name, "n3", "0a:00:00:00:83:02 10.83.0.2");
            text += &format!(
                "lr-nat-add {router} dnat_and_snat 10.81.0.1{number} 10.83.0.2\n\
                 set Logical_Router {router} options:dynamic_neigh_routers=true\n\
                 lrp-set-gateway-chassis {router}-outer n1\n"
            );
        }
        lab.nbctl(&text).await?;
        let [a, b] = &lab.pods(["hand/a", "hand/b"]).await?;
        let _witness = Witness::start(b.netns(), "b", PORT)?;
        let (to, source) = ((ips(["10.81.0.12"]), PORT), ips(["10.81.0.11"]));
        is_seen(a.netns(), Over::Tcp, to, source).await?;
        answers(
            "trace hand_a 10.81.0.12:80",
            0,
            &["Delivered to hand/b", "router r2"],
        )
        .await?;
        answers(
            "trace 10.81.0.50 10.81.0.2",
            0,
            &["Answered by the logical network"],
        )
        .await?;
        answers("trace 10.81.0.50 10.81.0.2:80", 1, &["no NAT row"]).await?;
        // Requests for other hosts, also in a VLAN without a switch, are no drops.
        let host = &lab.fabric.nodes()[2];
        let ping = "ping -w2 10.81.0.77 & ping -w2 10.82.0.77; wait";
        let mut sample = Command::from(lab::weft(&["drops", "n1", "--sample", "--seconds=2"]));
        let words = ["-c", ping];
        let (_, sample) = tokio::join!(host.run("sh", &words), sample.output());
        let sample = String::from_utf8(sample?.stdout)?;
        ensure!(!sample.is_empty() && !sample.contains(".77"), "{sample}");
        let pinged = output_of(a, "ping", "-c1 -w30 10.81.0.2").await?;
        ensure!(pinged.contains("bytes from 10.81.0.2"), "{pinged}");
        lab.nbctl("lrp-set-gateway-chassis r2-outer n2 9\nlrp-del-gateway-chassis r2-outer n1")
            .await?;
        lab.flows_are_as_computed().await?;
        is_seen(a.netns(), Over::Tcp, to, source).await?;
        lab.nbctl("lrp-set-gateway-chassis r2-outer n3 1").await?;
        eventually(async || {
            let status = Command::from(lab::weft(&["status"])).output().await?.stdout;
            let status = String::from_utf8(status)?;
            ensure!(
                status.contains("r2-outer") && status.contains("ovn-bridge-mappings"),
                "{status}"
            );
            Ok(())
        })
        .await?;
        without(lab, &["s1", "s2", "outer"], &["r1", "r2"]).await?;
        nothing_is_connected(&segment).await
    })
    .await
}

pub(super) async fn a_route_applies_only_while_bird_answers_its_bfd() -> Result<()> {
    watched_route(["10.81.0.1", "10.81.0.50"]).await
}

pub(super) async fn bfd_over_ipv6_keeps_its_route_across_a_restart() -> Result<()> {
    watched_route(["fd81::1", "fd81::50"]).await
}

pub(super) async fn bfd_watches_a_next_hop_at_its_link_local_address() -> Result<()> {
    watched_route(["fe80::800:ff:fe00:202", "fe80::50"]).await
}

/// Makes a default route depend on a session between these addresses of the router and the host.
async fn watched_route([own, peer]: [&str; 2]) -> Result<()> {
    lab::run(3, "", async |lab| {
        lab.programs
            .add_controller_option("--nb-db=/run/weft/nb.db");
        lab.restart_weft()?;
        let segment = Segment::build(lab).await?;
        let host = lab.fabric.nodes()[2].clone();
        host.run("ip", &["address", "add", "203.0.113.9", "dev", "host0"])
            .await?;
        sh(host.netns(), "ip address add fe80::50/64 dev host0 nodad")?;
        let far = ips(["203.0.113.9"]);
        let _witness = Witness::start_at(host.netns(), "far", PORT, &far)?;
        let watched = &format!(
            "--id=@bfd create BFD logical_port=gw-outer dst_ip=\"{peer}\"\n\
             --id=@route create Logical_Router_Static_Route ip_prefix=0.0.0.0/0 \
             nexthop=10.81.0.50 bfd=@bfd\nadd Logical_Router gw static_routes @route"
        );
        lab.nbctl(&(rows() + watched)).await?;
        let [a, ..] = &lab.pods(["hand/a", "hand/b", "hand/c"]).await?;
        all_watches_are_up(lab).await?;
        has_status(lab, "down").await?;
        answers(
            "status",
            0,
            &[&format!("BFD is down with {peer} (port gw-outer)")],
        )
        .await?;
        let withdrawn = ["has no route", &format!("BFD is down with {peer}")];
        answers("trace 10.83.0.2 203.0.113.9", 1, &withdrawn).await?;

        let configuration = format!(
            "router id 10.81.0.50; protocol device {{}} protocol bfd {{ \
             interface \"host0\" {{ interval 1 s; }}; neighbor {own} dev \"host0\" local {peer}; }}"
        );
        std::fs::write("/run/weft/bird.conf", configuration)?;
        let mut bird = Command::new("/usr/sbin/bird");
        bird.args([
            "-f",
            "-c",
            "/run/weft/bird.conf",
            "-s",
            "/run/weft/bird.sock",
        ]);
        let runtime = tokio::runtime::Handle::current();
        let mut bird = host.netns().run(|| {
            let _entered = runtime.enter();
            bird.kill_on_drop(true).spawn()
        })??;
        has_status(lab, "up").await?;
        host.run("ping", &["-c1", "-w20", "-Ihost0", own]).await?;
        let hop = ["The next hop of router gw is 10.81.0.50"];
        answers("trace 10.83.0.2 203.0.113.9", 0, &hop).await?;
        is_seen(a.netns(), Over::Tcp, (far, PORT), ips(["10.81.0.1"])).await?;
        lab.kill_weft()?;
        if peer.contains(':') {
            await_alive(&lab.fabric.nodes()[0], 1).await?;
        }
        lab.restart_weft()?;
        await_alive(&lab.fabric.nodes()[0], 2).await?;
        lab.audit().await?;
        let history = std::fs::read_to_string("/run/weft/nb.db")?;
        let (_, later) = history.split_once(r#""status":"up""#).context("never up")?;
        ensure!(!later.contains(r#""status":"down""#), "{later}");

        bird.kill().await?;
        has_status(lab, "down").await?;
        lab.flows_are_as_computed().await?;
        let seen = ask(a.netns(), Over::Tcp, (far[0], PORT).into()).await;
        ensure!(seen.is_none(), "without the route: {seen:?}");
        lab.nbctl("lr-route-del gw\n--all destroy BFD").await?;
        without(lab, &["inner", "other", "outer"], &["gw"]).await?;
        nothing_is_connected(&segment).await
    })
    .await
}

pub(super) async fn a_machine_on_the_physical_network_gets_its_lease_from_either_node() -> Result<()>
{
    lab::run(3, "", async |lab| {
        let segment = Segment::build(lab).await?;
        let mac = segment.host("host7").await?.mac;
        let addresses = quoted(&format!("{mac} 10.82.0.60"));
        lab.nbctl(&format!(
            "ls-add metal\nlsp-add metal ln\nlsp-set-type ln localnet\n\
             lsp-set-addresses ln unknown\nlsp-set-options ln network_name=physnet1\n\
             set Logical_Switch_Port ln tag_request=7\n\
             lsp-add metal server\nlsp-set-type server external\n\
             lsp-set-addresses server {addresses}\n\
             --id=@n1 create HA_Chassis chassis_name=n1 priority=2\n\
             --id=@n2 create HA_Chassis chassis_name=n2 priority=1\n\
             --id=@group create HA_Chassis_Group name=metal ha_chassis=@n1,@n2\n\
             --id=@dhcp create DHCP_Options cidr=10.82.0.0/24 options:server_id=10.82.0.1 \
             options:lease_time=600 options:server_mac={FLOATING_MAC}\n\
             set Logical_Switch_Port server ha_chassis_group=@group dhcpv4_options=@dhcp"
        ))
        .await?;
        let host = lab.fabric.nodes()[2].clone();
        for dead in ["n1", "n2"] {
            lab.flows_are_as_computed().await?;
            set_dead(lab, dead, true).await?;
            let mut client = Dhclient::start_on((host.netns(), "host7"), &[], "")?;
            let bound = ["reason=BOUND", "new_ip_address=10.82.0.60"];
            client.wait(&bound).await.context(dead)?;
            set_dead(lab, dead, false).await?;
        }
        lab.nbctl("ls-del metal\nha-chassis-group-del metal\n--all destroy DHCP_Options")
            .await?;
        nothing_is_connected(&segment).await
    })
    .await
}

/// Neither candidate has a pod of the switch that lists the load balancer.
pub(super) async fn the_holder_of_a_router_without_a_gateway_port_balances_for_physical_machines()
-> Result<()> {
    lab::run(3, "", async |lab| {
        let segment = Segment::build(lab).await?;
        let interval = lab::watch_interval();
        let rows = [
            "ls-add inner\nls-add outer\nlr-add r\n",
            &joined("r", "inner", "0a:00:00:00:02:01", "10.83.0.1/24 fd83::1/64"),
            &joined("r", "outer", "0a:00:00:00:02:02", "10.81.0.1/24 fd81::1/64"),
            &pod("inner", "a", "n3", "0a:00:00:00:83:02 10.83.0.2 fd83::2"),
            &format!(
                "lsp-add outer ln\nlsp-set-type ln localnet\nlsp-set-addresses ln unknown\n\
                 lsp-set-options ln network_name=physnet1\n\
                 set Logical_Router_Port r-outer external_ids:weft-watch-interval={interval}\n\
                 lb-add web 10.83.0.80:80 10.83.0.2:{PORT}\n\
                 lb-add web [fd83::80]:80 [fd83::2]:{PORT}\nls-lb-add outer web\n"
            ),
        ];
        lab.nbctl(&rows.concat()).await?;
        let [a] = &lab.pods(["hand/a"]).await?;
        let _witness = Witness::start(a.netns(), "a", PORT)?;
        let host = lab.fabric.nodes()[2].clone();
        let routes = "ip route add 10.83.0.0/24 via 10.81.0.1; ip route add fd83::/64 via fd81::1";
        sh(host.netns(), routes)?;
        let (to, own) = (["10.83.0.80", "fd83::80"], ["10.81.0.50", "fd81::50"]);
        for dead in ["n1", "n2"] {
            all_watches_are_up(lab).await?;
            set_dead(lab, dead, true).await?;
            let seen = is_seen(host.netns(), Over::Tcp, (ips(to), 80), ips(own));
            seen.await.with_context(|| format!("without {dead}"))?;
            set_dead(lab, dead, false).await?;
        }
        lab.nbctl("lb-del web").await?;
        without(lab, &["inner", "outer"], &["r"]).await?;
        nothing_is_connected(&segment).await
    })
    .await
}

async fn has_status(lab: &Lab, wanted: &str) -> Result<()> {
    eventually(async || {
        let status = lab
            .nbctl_with(&["--bare"], "--columns=status list BFD")
            .await?;
        ensure!(status.trim() == wanted, "{status:?} is not {wanted}");
        Ok(())
    })
    .await
}

/// Cuts a node off the underlay and the segment, or connects it again. Its links stay up, so the
/// segment keeps the MACs that it has learned there.
pub(super) async fn set_dead(lab: &Lab, name: &str, is_dead: bool) -> Result<()> {
    let node = lab.fabric.node(name).context("no such node")?;
    let words: &[&str] = match is_dead {
        true => &["add-flow", "br-eth1", "priority=9,actions=drop"],
        false => &["--strict", "del-flows", "br-eth1", "priority=9"],
    };
    node.run("ovs-ofctl", words).await?;
    set_silent(&lab.fabric, name, is_dead)
}

pub(super) async fn all_watches_are_up(lab: &Lab) -> Result<()> {
    for (node, others) in lab.fabric.nodes().iter().zip([1, 1, 2]) {
        await_alive(node, others).await?;
    }
    Ok(())
}

/// Returns both ends of a connection to each address of the server.
async fn connect(client: &Netns, server: &Netns, to: [IpAddr; 2]) -> Result<Vec<[TcpStream; 2]>> {
    let listener = server.run(|| std::net::TcpListener::bind((Ipv6Addr::UNSPECIFIED, 7)))??;
    listener.set_nonblocking(true)?;
    let (listener, mut connections) = (TcpListener::from_std(listener)?, Vec::new());
    for address in to {
        let socket = client.run(|| match address {
            IpAddr::V4(_) => tokio::net::TcpSocket::new_v4(),
            IpAddr::V6(_) => tokio::net::TcpSocket::new_v6(),
        })??;
        let near = timeout(scaled(PATIENCE), socket.connect((address, 7).into())).await??;
        connections.push([near, listener.accept().await?.0]);
    }
    Ok(connections)
}
