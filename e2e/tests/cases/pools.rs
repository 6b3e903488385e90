//! Pools that change, share their subnet with other machines, or are reached by only some nodes.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context as _, Result, ensure};
use ipnet::IpNet;
use weft_cni::netns::Netns;
use weft_cni::offload::disable_transmit_checksums;
use weft_fabric::internal::{Client, POOLS, set_up_host};
use weft_fabric::patience::scaled;
use weft_fabric::pod::Pod;

use super::inspect::{answers, eventually};
use super::lab::{self, Lab, PATIENCE, sh, underlay};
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
        sh(&inside, "echo 37 >/proc/sys/net/ipv4/ip_default_ttl")?;
        let seen = ask(&inside, Over::Udp, (held[0], PORT).into()).await;
        ensure!(seen.is_none(), "{seen:?}");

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
            sh(node.netns(), &format!("! ({all}) | grep -w 179"))?;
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
