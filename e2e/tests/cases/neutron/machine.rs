//! A machine on a port of Neutron: a pod that gets its address from a real DHCP client.
//!
//! The case takes the part of Nova. It names the port's host, and plugs the interface in.

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use weft_e2e::internal::Dhclient;
use weft_fabric::{
    patience::scaled,
    pod::{INTERFACE, Pod, PodSpec},
    probe::ask,
    responder::{ContainerPort, Transport},
};

use super::server::Neutron;
use crate::cases::{
    inspect::eventually,
    lab::{Lab, PATIENCE},
};

/// See the [module](self). It answers at the TCP ports 80 and 81.
pub(super) struct Machine {
    pub(super) port: Value,
    pub(super) pod: Pod,
    /// Its IPv4 address.
    pub(super) address: IpAddr,
}

impl Machine {
    /// Creates a port with these fields, and starts a machine on it. The port's `name` is that of
    /// the machine.
    pub(super) async fn create(
        lab: &Lab,
        neutron: &Neutron,
        node: &str,
        mut fields: Value,
    ) -> Result<Machine> {
        fields["device_owner"] = json!("compute:nova");
        let port = neutron.create("ports", fields).await?;
        Machine::start(lab, neutron, node, &port).await
    }

    /// Binds a port to a node, and waits until the port is active and the machine has its lease.
    pub(super) async fn start(
        lab: &Lab,
        neutron: &Neutron,
        node: &str,
        port: &Value,
    ) -> Result<Machine> {
        let host = json!({"binding:host_id": node});
        neutron.update("ports", port, host).await?;
        let port = neutron.read("ports", port).await?;
        let is_bound = port["binding:vif_type"] == "ovs" && port["status"] == "DOWN";
        ensure!(is_bound, "{port}");
        let text =
            |value: &Value| Ok::<_, anyhow::Error>(value.as_str().context("no text")?.to_owned());
        let transport = Transport::Tcp;
        let spec = PodSpec {
            name: text(&port["name"])?,
            port: text(&port["id"])?,
            uid: text(&port["id"])?,
            container_ports: [80, 81]
                .map(|port| ContainerPort { transport, port })
                .into(),
        };
        let node = lab.fabric.node(node).context("no such node")?;
        let pod = Pod::start(node, spec, scaled(PATIENCE)).await?;
        await_status(neutron, &port, "ACTIVE").await?;
        let machine = Machine {
            address: address(&port["fixed_ips"][0]["ip_address"])?,
            port,
            pod,
        };
        // The plugin has configured the interface from the controller's answer.
        machine.ip("-4 address flush")?;
        let lease = Dhclient::start(&machine.pod, &[], "")?
            .wait(&["reason=BOUND"])
            .await?;
        let expected = [
            ("new_ip_address", machine.address.to_string()),
            ("new_interface_mtu", machine.pod.attached().mtu.to_string()),
        ];
        let is_leased = |(key, value): &(&str, String)| lease.get(*key) == Some(value);
        ensure!(
            expected.iter().all(is_leased),
            "{lease:?}, not {expected:?}"
        );
        let router = lease.get("new_routers").context("no router")?;
        machine.ip(&format!("route replace default via {router}"))?;
        Ok(machine)
    }

    /// Removes the interface, and waits until Neutron has noticed that. Returns the port.
    pub(super) async fn stop(self, neutron: &Neutron) -> Result<Value> {
        self.pod.stop().await?;
        await_status(neutron, &self.port, "DOWN").await?;
        Ok(self.port)
    }

    /// Stops the machine, and deletes its port.
    pub(super) async fn remove(self, neutron: &Neutron) -> Result<()> {
        neutron.delete_unplugged(&self.stop(neutron).await?).await
    }

    /// Waits until the machine with this name answers at an address and a TCP port.
    pub(super) async fn reaches(&self, address: IpAddr, port: u16, name: &str) -> Result<()> {
        eventually(async || {
            let found = ask(&self.pod, (address, port).into(), Transport::Tcp).await;
            let (own, is_reached) = (self.pod.name(), found.as_deref() == Some(name));
            ensure!(
                is_reached,
                "{own} reaches {found:?} at {address}, not {name}"
            );
            Ok(())
        })
        .await
    }

    /// Runs `ip` for the machine's interface.
    pub(super) fn ip(&self, words: &str) -> Result<()> {
        let mut ip = std::process::Command::new("ip");
        ip.args(words.split(' ')).args(["dev", INTERFACE]);
        let status = self.pod.netns().run(|| ip.status())??;
        ensure!(status.success(), "ip {words}: {status}");
        Ok(())
    }
}

/// Parses an address in a reply of Neutron.
pub(super) fn address(text: &Value) -> Result<IpAddr> {
    Ok(serde_json::from_value(text.clone())?)
}

pub(super) async fn await_status(neutron: &Neutron, port: &Value, status: &str) -> Result<()> {
    eventually(async || {
        let port = neutron.read("ports", port).await?;
        ensure!(port["status"] == status, "not {status}: {port}");
        Ok(())
    })
    .await
}
