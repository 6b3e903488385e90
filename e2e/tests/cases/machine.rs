//! A network namespace that is plugged into a switch by hand, as a hypervisor does it. Unlike a
//! pod, it has the MTU 1,500.

use anyhow::Result;
use weft_cni::netns::Netns;
use weft_cni::offload::disable_transmit_checksums;
use weft_fabric::node::Node;

use super::lab::sh;

/// See the [module](self).
pub(super) struct Machine<'a> {
    pub netns: Netns,
    node: &'a Node,
    port: &'a str,
}

impl<'a> Machine<'a> {
    /// Adds an interface named after the port that it claims. `addresses` have a prefix length.
    pub(super) async fn plug(
        node: &'a Node,
        port: &'a str,
        mac: &str,
        addresses: &[&str],
    ) -> Result<Machine<'a>> {
        let name = format!("{port}-{}", node.name());
        let netns = Netns::create(format!("/run/netns/{name}"))?;
        let peer = format!("peer name eth0 address {mac} netns {name}");
        sh(
            node.netns(),
            &format!("ip link add name {port} up type veth {peer}"),
        )?;
        let add = addresses
            .iter()
            .map(|it| format!("ip address add {it} dev eth0 nodad\n"));
        sh(&netns, &(String::from_iter(add) + "ip link set eth0 up"))?;
        netns.run(|| disable_transmit_checksums("eth0"))??;
        let plug =
            format!("add-port br-int {port} -- set Interface {port} external_ids:iface-id={port}");
        node.vsctl(&Vec::from_iter(plug.split(' '))).await?;
        Ok(Machine { netns, node, port })
    }

    pub(super) async fn unplug(self) -> Result<()> {
        self.node.vsctl(&["del-port", self.port]).await?;
        self.node
            .run("ip", &["link", "delete", "dev", self.port])
            .await?;
        Ok(Netns::remove(self.netns.path())?)
    }
}
