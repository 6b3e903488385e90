//! Three nodes with a physical network and all [`MACHINES`], under weft or under OVN.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use weft_cni::netns::Netns;
use weft_fabric::{fabric::Fabric, node::Node};

use super::cloud::{
    Cloud, MACHINES, OWN, PORTS, PUBLIC, Probe, SECOND, addresses, addresses_of, mac, prefixes, tag,
};
use crate::cases::inspect::eventually;
use crate::cases::lab::{sh, weft};
use crate::cases::localnet::add_bridge;
use crate::cases::machine::Machine;
use crate::cases::ovn;
use crate::cases::programs::{NODES, write_nodes};
use crate::cases::witness::{Witness, ask};

/// The name of the server, and the source address that it has seen.
pub(super) type Reply = (String, IpAddr);

/// See the [module](self). Its processes end with the sandbox.
pub(super) struct Site<'a> {
    /// The directory of the first one has the databases.
    nodes: &'a [Arc<Node>],
    machines: Vec<Netns>,
    _witnesses: Vec<Witness>,
}

impl<'a> Site<'a> {
    pub(super) async fn of_weft(fabric: &'a Fabric) -> Result<Site<'a>> {
        let site = Site::build(fabric, "weft", &fabric.nodes()[..3]).await?;
        let mut file = "nodes:\n".to_owned();
        for (number, node) in site.nodes.iter().enumerate() {
            file += &format!(
                "- {{name: hv{number}, ovsdb: 'unix:{}'}}\n",
                node.ovsdb().display()
            );
        }
        write_nodes(&file)?;
        let nb = ovn::remote(&site.nodes[0], "nb");
        weft(&["--log=error", "nb", &format!("--listen=p{nb}")]).spawn()?;
        weft(&["--log=error", "controller", "--nb", &nb, "--nodes", NODES]).spawn()?;
        eventually(async || site.nodes[0].run("ovn-nbctl", &["--db", &nb, "init"]).await).await?;
        Ok(site)
    }

    pub(super) async fn of_ovn(fabric: &'a Fabric) -> Result<Site<'a>> {
        let site = Site::build(fabric, "ovn", &fabric.nodes()[3..]).await?;
        let central = &site.nodes[0];
        ovn::start_central(central).await?;
        for (number, node) in site.nodes.iter().enumerate() {
            let own = format!(
                "external_ids:ovn-chassis-mac-mappings=\"physnet1:0a:00:00:00:00:1{number}\""
            );
            node.vsctl(&["set", "Open_vSwitch", ".", &own]).await?;
            ovn::start_controller(node, central).await?;
            ovn::sbctl(central, &format!("wait-until Chassis hv{number}")).await?;
        }
        Ok(site)
    }

    /// Runs transactions, and waits until the nodes have their flows.
    pub(super) async fn write(&self, transactions: &[String]) -> Result<()> {
        for commands in transactions.iter().filter(|it| !it.trim().is_empty()) {
            ovn::nbctl(&self.nodes[0], commands).await?;
        }
        Ok(())
    }

    /// Returns the MACs that OVN's routers have learned.
    pub(super) async fn neighbours(&self) -> Result<String> {
        ovn::sbctl(
            &self.nodes[0],
            "--format=table --columns=logical_port,ip,mac list MAC_Binding",
        )
        .await
    }

    /// Removes those MACs. OVN keeps one even if its address moves, so Neutron deletes it then.
    pub(super) async fn forget_neighbours(&self) -> Result<()> {
        ovn::sbctl(&self.nodes[0], "--all destroy MAC_Binding")
            .await
            .map(drop)
    }

    /// Makes the bridges of OVN's physical network forget their MACs. A distributed router of OVN
    /// never sends from its own MAC, so it cannot correct what they have learned of an earlier one.
    pub(super) async fn forget_places(&self) -> Result<()> {
        for node in self.nodes {
            node.appctl("fdb/flush", &["br-eth1"]).await?;
        }
        let flush = "-n underlay link set ovn type bridge fdb_flush";
        let words = Vec::from_iter(flush.split(' '));
        self.nodes[0].run("ip", &words).await.map(drop)
    }

    /// Makes OVN's daemons compute all flows again, and waits until the nodes have them.
    pub(super) async fn recompute(&self) -> Result<()> {
        ovn::appctl(&self.nodes[0], "ovn-northd", "inc-engine/recompute").await?;
        for node in self.nodes {
            ovn::appctl(node, "ovn-controller", "inc-engine/recompute").await?;
        }
        self.forget_neighbours().await?;
        ovn::nbctl(&self.nodes[0], "sync").await
    }

    /// Gives the machines on external networks routes to the addresses that routers do not
    /// translate. All machines forget their neighbours, also the failed ones.
    pub(super) fn route(&self, cloud: &Cloud) -> Result<()> {
        for ((outside, _), netns) in MACHINES.iter().zip(&self.machines) {
            let mut batch = "neighbour flush all\n".to_owned();
            for (n, network) in (0..).zip(&cloud.networks).filter(|_| *outside >= PUBLIC) {
                let number = network.router.unwrap_or_default();
                let router = &cloud.routers[usize::from(number)];
                for (to, hop) in prefixes(n, 0).iter().zip(addresses(*outside, 1 + number)) {
                    batch += &match hop.is_ipv4() && router.has_snat {
                        true => format!("route replace unreachable {to}\n"),
                        false => format!("route replace {to} via {hop}\n"),
                    };
                }
            }
            sh(netns, &format!("exec ip -batch - <<END\n{batch}END"))?;
        }
        Ok(())
    }

    pub(super) async fn ask(&self, probe: Probe, limit: Duration) -> Option<Reply> {
        let reply = ask(
            &self.machines[usize::from(probe.from)],
            probe.over,
            probe.at,
        );
        tokio::time::timeout(limit, reply).await.ok()?
    }

    async fn build(fabric: &Fabric, name: &str, nodes: &'a [Arc<Node>]) -> Result<Site<'a>> {
        let names = Vec::from_iter(nodes.iter().map(|it| it.name()));
        fabric.add_segment(name, &names).await?;
        for (number, node) in nodes.iter().enumerate() {
            add_bridge(node, "br-eth1").await?;
            let id = format!("external_ids:system-id=hv{number}");
            let mapping = "external_ids:ovn-bridge-mappings=physnet1:br-eth1";
            node.vsctl(&[
                "--may-exist",
                "add-br",
                "br-int",
                "--",
                "set-fail-mode",
                "br-int",
                "secure",
            ])
            .await?;
            node.vsctl(&["set", "Open_vSwitch", ".", &id, mapping])
                .await?;
        }
        let (mut machines, mut witnesses) = (Vec::new(), Vec::new());
        for m in 0..MACHINES.len() as u8 {
            let netns = plug(nodes, m).await?;
            let all = [OWN, SECOND].map(|it| addresses_of(m, it));
            for port in PORTS {
                let name = format!("m{m}:{port}");
                witnesses.push(Witness::start_at(&netns, &name, port, all.as_flattened())?);
            }
            machines.push(netns);
        }
        Ok(Site {
            nodes,
            machines,
            _witnesses: witnesses,
        })
    }
}

/// Creates a machine. Its packets fit into tunnels, because the two systems report other limits.
async fn plug(nodes: &[Arc<Node>], m: u8) -> Result<Netns> {
    let ((n, place), name) = (MACHINES[usize::from(m)], format!("m{m}"));
    let (node, [four, six]) = (
        &nodes[usize::from(place.unwrap_or(2))],
        prefixes(n, OWN + m),
    );
    let Machine { netns, .. } =
        Machine::plug(node, &name, &mac(n, OWN + m), &[&four, &six]).await?;
    let [four, six] = addresses_of(m, SECOND);
    let mut script = format!(
        "ip link set eth0 mtu 1400; ip link set lo up; ip address add {four} dev eth0
        ip address add {six} dev eth0 nodad preferred_lft 0\n"
    );
    if n < PUBLIC {
        script.extend(addresses(n, 1).map(|it| format!("ip route add default via {it}\n")));
    }
    sh(&netns, &script)?;
    if place.is_none() {
        let tag = format!("tag={}", tag(n).unwrap_or(0));
        node.vsctl(&["del-port", &name]).await?;
        node.vsctl(&["add-port", "br-eth1", &name, &tag]).await?;
    }
    Ok(netns)
}
