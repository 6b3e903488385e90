//! Pools that change, share their subnet with other machines, or are reached by only some nodes.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ipnet::IpNet;
use tokio::time::timeout;
use weft_cni::link::Mac;
use weft_cni::netns::Netns;
use weft_cni::offload::disable_transmit_checksums;
use weft_fabric::internal::{Client, POOLS, set_up_host};
use weft_fabric::patience::scaled;
use weft_fabric::{host::OUTSIDE, pod::Pod, tap::Tap};

use super::host::await_lines;
use super::inspect::{answer_with, answers, eventually};
use super::lab::{self, Lab, PATIENCE, sh, underlay};
use super::packet::{ARP, BROADCAST, IPV6, arp, ethernet, icmpv6, multicast_mac};
use super::programs::Setting;
use super::witness::{Over, Witness, ask, is_seen};

pub(super) async fn a_pool_takes_only_the_addresses_of_services_and_defends_them() -> Result<()> {
    let held = underlay(225);
    with_service(2, (POOLS, held), async |lab, pod| {
        let node = lab.fabric.nodes()[0].netns();
        sh(node, "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")?;
        // Each address of the node in the subnet has its own rules.
        let uplink = format!(
            "$(ip -o address show to {} | cut -d' ' -f2)",
            underlay(1)[0]
        );
        let second = underlay(101)[0];
        sh(node, &format!("ip address add {second}/24 dev {uplink}"))?;
        for node in lab.fabric.nodes() {
            set_up_host(node, POOLS).await?;
        }
        let inside = lab.fabric.add_host("inside", 230).await?;
        inside.run(|| disable_transmit_checksums("eth0"))??;
        let _witnesses = [
            Witness::start(&inside, "inside", PORT)?,
            Witness::start(node, "n1", PORT)?,
        ];
        for over in [Over::Tcp, Over::Udp] {
            is_seen(node, over, (underlay(230), PORT), underlay(1))
                .await
                .context("from the node")?;
            is_seen(pod.netns(), over, (underlay(230), PORT), underlay(1))
                .await
                .context("from a pod")?;
            is_seen(&inside, over, (underlay(1), PORT), underlay(230))
                .await
                .context("to the node")?;
        }
        reaches(node, held).await?;
        reaches(&inside, held).await?;

        // A packet that another node's switch has returned must not pass for a client's.
        sh(&inside, "echo 190 >/proc/sys/net/ipv4/ip_default_ttl")?;
        let seen = ask(&inside, Over::Udp, (held[0], PORT).into()).await;
        ensure!(seen.is_none(), "{seen:?}");

        claims_are_contested(&inside, held).await?;
        answers(
            "status",
            0,
            &["! Address 172.30.0.225", "02:00:00:00:00:09"],
        )
        .await?;
        sh(
            &inside,
            "cd /proc/sys/net/ipv6/conf/eth0; echo 1 >accept_dad; echo 3 >dad_transmits",
        )?;
        for (address, state) in [(held[1], "dadfailed"), (underlay(226)[1], "-tentative")] {
            sh(&inside, &format!("ip address add {address}/64 dev eth0"))?;
            let has_it = format!("ip address show {state} | grep {address}/");
            eventually(async || sh(&inside, &has_it)).await?;
        }
        Ok(())
    })
    .await
}

/// The machine sends nothing from these addresses, and only replies to requests.
pub(super) async fn a_silent_machine_with_the_address_of_a_service_is_reported() -> Result<()> {
    let [ipv4, ipv6] = underlay(225);
    lab::run_as(Setting::WithHosts, 1, "", async |lab| {
        let printer = lab.fabric.add_host("printer", 230).await?;
        for command in [
            "ip link set eth0 address 02:00:00:00:00:09".to_owned(),
            format!("ip address add {ipv4}/32 dev eth0"),
            format!("ip address add {ipv6}/128 dev eth0 nodad preferred_lft 0"),
        ] {
            sh(&printer, &command)?;
        }
        set_up_host(&lab.fabric.nodes()[0], POOLS).await?;
        let pools = format!("--load-balancer-pool={POOLS}");
        // A controller without the pools would warn about the Service.
        lab.kill_weft()?;
        lab.programs.set_controller_options(&[&pools]);
        lab.write(
            "web",
            Some(&WEB.replace("ADDRESSES", &format!("{ipv4},{ipv6}"))),
        )?;
        lab.restart_weft()?;
        let [_pod] = lab.pods(["default/web"]).await?;
        let [four, six] = [ipv4, ipv6].map(|it| format!("! Address {it}"));
        let status = answer_with(&["status"], 0, &[&four, &six, "02:00:00:00:00:09"]).await?;
        let both = format!("! Another machine may get the clients of {ipv4}");
        let doctor = answer_with(&["doctor"], 0, &[&both, &ipv6.to_string()]).await?;
        for text in [status, doctor] {
            ensure!(!text.contains("announces"), "{text}");
        }
        let trace = format!("trace 172.30.0.231 {ipv4}:{PORT}");
        answers(&trace, 3, &["Not known", "another machine has"]).await?;
        lab.write("web", None)?;
        lab.fabric.nodes()[0].uninstall_host(scaled(PATIENCE)).await
    })
    .await
}

/// Announces addresses from a machine, more often than their holder does so by itself.
async fn claims_are_contested(machine: &Netns, addresses: [IpAddr; 2]) -> Result<()> {
    let (tap, own) = (Tap::open(machine, "eth0")?, Mac([2, 0, 0, 0, 0, 9]));
    let all_nodes: Ipv6Addr = "ff02::1".parse()?;
    let contests = async {
        for (address, operation) in addresses.repeat(4).into_iter().zip([1, 1, 2, 2].repeat(2)) {
            let claim = match address {
                IpAddr::V4(it) => ethernet(own, BROADCAST, ARP, &arp(operation, own, it, own, it)),
                IpAddr::V6(it) => {
                    let body = [&[0x20, 0, 0, 0][..], &it.octets(), &[2, 1], &own.0].concat();
                    let packet = icmpv6(address, all_nodes.into(), 255, 136, &body);
                    ethernet(own, multicast_mac(all_nodes), IPV6, &packet)
                }
            };
            // The machine stands for a client that has believed the claim.
            let entry = format!("{address} dev eth0");
            sh(
                machine,
                &format!("ip neighbour replace {entry} lladdr {own} nud stale"),
            )?;
            tap.send(&claim).await?;
            let is_corrected = format!("ip neighbour show {entry} | grep lladdr | grep -v {own}");
            eventually(async || sh(machine, &is_corrected)).await?;
        }
        anyhow::Ok(())
    };
    timeout(scaled(PATIENCE), contests)
        .await
        .context("no defence")?
}

/// One pool is behind a router, and one on a second interface, which goes down and up.
pub(super) async fn machines_inside_a_pool_are_reached_by_the_current_routes_of_the_node()
-> Result<()> {
    let parse = |ipv4: &str, ipv6: &str| anyhow::Ok([ipv4.parse::<IpAddr>()?, ipv6.parse()?]);
    let held = parse("198.18.0.1", "2001:db8:7::1")?;
    let machines = [
        parse("198.18.0.9", "2001:db8:7::9")?,
        parse("198.51.100.20", "2001:db8:1::22")?,
    ];
    let own = parse("198.51.100.1", "2001:db8:1::1")?;
    let pools = "198.18.0.0/28,2001:db8:7::/124,198.51.100.16/28,2001:db8:1::20/124";
    with_service(1, (pools, held), async |lab, pod| {
        let router = lab.fabric.add_outside_host("router", pod.node()).await?;
        let node = pod.node().netns();
        set_up_host(pod.node(), pools).await?;
        reaches(node, held).await?;
        let flap = format!(
            "cd /proc/sys/net; echo 1 >ipv4/conf/all/rp_filter; echo 1 >ipv6/conf/all/keep_addr_on_down
            ip link set {OUTSIDE} down; ip link set {OUTSIDE} up"
        );
        sh(node, &flap)?;
        for (((far, near), own), held) in machines[0].into_iter().zip(machines[1]).zip(own).zip(held) {
            sh(node, &format!("ip route add default via {near}"))?;
            sh(&router, &format!("ip address add {far} dev lo"))?;
            sh(&router, &format!("ip address add {near} dev eth0"))?;
            let route = format!("ip route add {held} via {own} src {far}");
            eventually(async || sh(&router, &route)).await?;
        }
        let _witness = Witness::start(&router, "router", PORT)?;
        for from in [node, pod.netns()] {
            for machine in machines {
                is_seen(from, Over::Tcp, (machine, PORT), own).await?;
            }
        }
        for (far, own) in machines[0].into_iter().zip(own) {
            eventually(async || sh(&router, &format!("ping -c1 -W1 -I {far} {own}"))).await?;
        }
        let client = Client::start(&lab.fabric).await?.netns;
        for (family, sender) in underlay(Client::NUMBER).into_iter().enumerate() {
            let (machine, gateway) = (machines[1][family], underlay(1)[family]);
            sh(&client, &format!("ip route add {machine} via {gateway}"))?;
            sh(&router, &format!("ip route add {sender} via {}", own[family]))?;
        }
        reaches(&router, held).await?;
        sh(node, "echo 2 >/proc/sys/net/ipv4/conf/all/rp_filter")?;
        is_seen(&client, Over::Tcp, (machines[1], PORT), underlay(Client::NUMBER)).await.context("through the node")?;
        reaches(node, held).await
    })
    .await
}

pub(super) async fn a_node_that_loses_the_rules_or_the_interface_of_a_pool_is_reported()
-> Result<()> {
    let pools = "198.51.100.128/28,2001:db8:1::80/124";
    let new_uplink = "ip link add lan type veth peer name far; ip link set far up
        ip link set lan up; ip address add 198.51.100.1/24 dev lan";
    lab::run_as(Setting::WithHosts, 1, "", async |lab| {
        let interval = scaled(Duration::from_secs(1)).as_secs().to_string();
        lab.programs
            .set_controller_options(&["--probe-interval", &interval]);
        lab.restart_weft()?;
        lab.expect("host of n1 does not answer");
        let node = &lab.fabric.nodes()[0];
        sh(node.netns(), new_uplink)?;
        set_up_host(node, pools).await?;
        let faults = [
            ("ip rule del priority 179", "IPv4"),
            (
                "ip -6 rule del priority 179; ip -6 rule del priority 32768",
                "IPv6",
            ),
            (&format!("ip link del lan; {new_uplink}"), "IPv4"),
        ];
        for (number, (fault, family)) in (1..).zip(faults) {
            sh(node.netns(), fault)?;
            let line = await_lines(lab, "host of n1 does not answer", number).await;
            let line = line.with_context(|| fault.to_owned())?;
            ensure!(
                line.contains(family) && line.contains("a pool has lost"),
                "{fault}: {line}"
            );
            answers("status --check", 1, &["does not answer"]).await?;
            set_up_host(node, pools).await?;
            await_lines(lab, "host of n1 answers again", number).await?;
        }
        node.uninstall_host(scaled(PATIENCE)).await?;
        sh(node.netns(), "ip link del lan").map(drop)
    })
    .await
}

/// The only node with the network is none of the three candidates that northd has chosen.
pub(super) async fn an_address_goes_to_a_node_with_a_link_to_its_network() -> Result<()> {
    let held = ["198.51.100.129".parse()?, "2001:db8:1::81".parse()?];
    let pools = "198.51.100.128/28,2001:db8:1::80/124";
    with_service(4, (pools, held), async |lab, _| {
        let spare = "get HA_Chassis_Group _address:198.51.100.129 external_ids:weft-spares";
        let spare = lab.nbctl(spare).await?;
        let nodes = lab.fabric.nodes();
        let node = nodes.iter().find(|it| it.name() == spare.trim());
        let outside = lab
            .fabric
            .add_outside_host("outside", node.context("a spare")?)
            .await?;
        for node in nodes {
            set_up_host(node, pools).await?;
        }
        let fine = ["✓ The preferred node announces 198.51.100.129"];
        answers("status", 0, &fine).await?;
        reaches(&outside, held).await?;
        sh(&outside, "ip link set eth0 down")?;
        answers(
            "status --check",
            1,
            &["No node is known to announce 198.51.100.129"],
        )
        .await?;
        sh(&outside, "ip link set eth0 up")?;
        answers("status", 0, &fine).await?;
        reaches(&outside, [held[0]]).await
    })
    .await
}

pub(super) async fn services_keep_their_addresses_with_a_new_family_a_larger_pool_and_a_restart()
-> Result<()> {
    lab::run_as(Setting::WithHosts, 1, "", async |lab| {
        let restart = |lab: &mut Lab, ipv4: &str| {
            let pools = format!("--load-balancer-pool={ipv4},fd30::e0/124");
            let options = [&pools, "--nb-db=/run/weft/nb.db"];
            lab.programs.set_controller_options(&options);
            lab.restart_weft()
        };
        let service = |name: &str, families: &str| {
            format!(
                "{{apiVersion: v1, kind: Service, metadata: {{name: {name}}}, spec: {{type: LoadBalancer,
  ipFamilyPolicy: {families}, selector: {{app: web}}, ports: [{{port: {PORT}}}]}}}}"
            )
        };
        restart(lab, "172.30.0.232/29")?;
        lab.write("web", WEB.split("---").next())?;
        let [pod] = lab.pods(["default/web"]).await?;
        let _witness = Witness::start(pod.netns(), "web", PORT)?;
        set_up_host(pod.node(), POOLS).await?;
        let client = Client::start(&lab.fabric).await?.netns;
        let mut all = Vec::new();
        for name in ["c", "b", "a"] {
            lab.write(name, Some(&service(name, "SingleStack")))?;
            let [first] = assigned(lab, name).await?;
            lab.write(name, Some(&service(name, "RequireDualStack")))?;
            let both: [IpAddr; 2] = assigned(lab, name).await?;
            ensure!(both[0] == first, "{name}: {first} became {both:?}");
            all.push((name, both));
        }
        lab.kill_weft()?;
        lab.write("new", Some(&service("new", "SingleStack")))?;
        restart(lab, "172.30.0.224/28")?;
        reaches::<1>(&client, assigned(lab, "new").await?).await?;
        for (name, before) in all {
            let now = assigned(lab, name).await?;
            ensure!(now == before, "{name}: {before:?} became {now:?}");
            reaches(&client, now).await?;
        }
        lab.audit().await?;
        for name in ["a", "b", "c", "new", "web"] {
            lab.write(name, None)?;
        }
        pod.node().uninstall_host(scaled(PATIENCE)).await
    })
    .await
}

/// Waits until a Service has this many addresses of [`POOLS`], and returns them.
async fn assigned<const N: usize>(lab: &Lab, service: &str) -> Result<[IpAddr; N]> {
    let pools: Vec<IpNet> = POOLS.split(',').map(str::parse).collect::<Result<_, _>>()?;
    eventually(async || {
        let command = format!("get Load_Balancer default/{service}:tcp vips");
        let text = lab.nbctl(&command).await?;
        let all = text.split('"').flat_map(str::parse::<SocketAddr>);
        let all = all.map(|it| it.ip());
        let own = Vec::from_iter(all.filter(|it| pools.iter().any(|pool| pool.contains(it))));
        own.try_into().ok().context(text)
    })
    .await
}

/// Runs a case with a Service that has these addresses of these pools, and its pod on n1.
async fn with_service(
    nodes: u8,
    (pools, [ipv4, ipv6]): (&str, [IpAddr; 2]),
    case: impl AsyncFnOnce(&Lab, &Pod) -> Result<()>,
) -> Result<()> {
    lab::run_as(Setting::WithHosts, nodes, "", async |lab| {
        let pools = format!("--load-balancer-pool={pools}");
        lab.programs
            .set_controller_options(&[&pools, "--watch-interval=4000"]);
        lab.restart_weft()?;
        if nodes > 3 {
            lab.expect("cannot hold");
        }
        lab.write(
            "web",
            Some(&WEB.replace("ADDRESSES", &format!("{ipv4},{ipv6}"))),
        )?;
        let [pod] = lab.pods(["default/web"]).await?;
        let _witness = Witness::start(pod.netns(), "web", PORT)?;
        case(lab, &pod).await?;
        lab.audit().await?;
        lab.write("web", None)?;
        for node in lab.fabric.nodes() {
            node.uninstall_host(scaled(PATIENCE)).await?;
            let all = "ip rule; ip -6 rule; ip route show table all";
            sh(node.netns(), &format!("! ({all}) | grep -wE '17[89]|180'"))?;
            let ports = node.vsctl(&["list-ports", "br-int"]).await?;
            ensure!(!ports.contains("weft-link"), "{ports}");
        }
        Ok(())
    })
    .await
}

async fn reaches<const N: usize>(from: &Netns, addresses: [IpAddr; N]) -> Result<()> {
    for to in addresses.map(|it| SocketAddr::new(it, PORT)) {
        let (name, _) = eventually(async || ask(from, Over::Tcp, to).await.context(to)).await?;
        ensure!(name == "web", "{name} has {to}");
    }
    Ok(())
}

const WEB: &str = "apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {nodeName: n1, containers: [{name: main, image: none}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, annotations: {weft.dev/load-balancer-ip: 'ADDRESSES'}}
spec:
  type: LoadBalancer
  ipFamilyPolicy: RequireDualStack
  selector: {app: web}
  ports: [{port: 8080}]
";
const PORT: u16 = 8080;
