//! A router between two networks, its external gateway, floating addresses and port forwarding.
//!
//! ```text
//!  n1: a ─ blue ──┐
//!                 ├─ router (on n1 or n2) ─ public ─ segment ─ host0 (the kernel's, on n3)
//!  n3: c ─ green ─┘
//! ```

use std::net::{IpAddr, SocketAddr, TcpListener};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use weft_fabric::{internal::await_alive, probe::ask, responder::Transport};

use super::{
    machine::{Machine, address},
    server::{Neutron, path},
};
use crate::cases::{
    gateways::set_dead, inspect::eventually, lab::Lab, localnet::Segment, nat::connect_from_host,
    policies::settle, southbound::sbctl,
};

/// Connects n1 and n2 to the physical network, and offers them as gateways.
pub(super) async fn prepare_gateways(lab: &Lab) -> Result<()> {
    Segment::build(lab).await?;
    let option = "external_ids:ovn-cms-options=enable-chassis-as-gw";
    for node in &lab.fabric.nodes()[..2] {
        node.vsctl(&["set", "Open_vSwitch", ".", option]).await?;
    }
    Ok(())
}

pub(super) async fn router(lab: &mut Lab, neutron: &Neutron, a: &Machine) -> Result<()> {
    // Neutron writes a switch's port to a router before the router's port.
    lab.expect("the port is joined to no router");
    let green = neutron.create_network("10.84.0").await?;
    let port = json!({"name": "c", "network_id": green["id"]});
    let c = Machine::create(lab, neutron, "n3", port).await?;
    let router = neutron.create("routers", json!({})).await?;
    for machine in [a, &c] {
        let subnet = json!({"subnet_id": machine.port["fixed_ips"][0]["subnet_id"]});
        let path = format!("{}/add_router_interface", path("routers", &router));
        neutron.request("PUT", &path, Some(subnet)).await?;
    }
    a.reaches(c.address, 80, "c").await?;

    let public = public_network(neutron).await?;
    let gateway = json!({"external_gateway_info": {"network_id": public["id"]}});
    neutron.update("routers", &router, gateway).await?;
    let router = neutron.read("routers", &router).await?;
    let shared = address(&router["external_gateway_info"]["external_fixed_ips"][0]["ip_address"])?;
    leaves_as(lab, a, shared).await?;
    leaves_as(lab, &c, shared).await?;
    a.reaches(c.address, 80, "c").await?;
    let holder = host_of_gateway_port(neutron, &["n1", "n2"]).await?;
    for node in &lab.fabric.nodes()[..2] {
        await_alive(node, 1).await?;
    }
    set_dead(lab, holder, true).await?;
    leaves_as(lab, &c, shared).await.context("failover")?;
    host_of_gateway_port(neutron, &[if holder == "n1" { "n2" } else { "n1" }]).await?;
    set_dead(lab, holder, false).await?;
    host_of_gateway_port(neutron, &[holder]).await?;
    restart_moves_no_router(lab, neutron, &public)
        .await
        .context("restart")?;

    let rule = json!({
        "security_group_id": c.port["security_groups"][0], "direction": "ingress",
        "protocol": "tcp", "remote_ip_prefix": HOST,
    });
    neutron.create("security-group-rules", rule).await?;
    let floating = json!({"floating_network_id": public["id"], "port_id": c.port["id"]});
    let floating = neutron.create("floatingips", floating).await?;
    let own = address(&floating["floating_ip_address"])?;
    is_reached(lab, (own, 80), "c").await?;
    leaves_as(lab, &c, own).await?;
    neutron.delete("floatingips", &floating).await?;
    leaves_as(lab, &c, shared).await?;

    // The node of a has the physical network, so it translates with the MAC of the address.
    let floating = json!({"floating_network_id": public["id"], "port_id": a.port["id"]});
    let floating = neutron.create("floatingips", floating).await?;
    let own = address(&floating["floating_ip_address"])?;
    leaves_as(lab, a, own).await?;
    let mac = lab.nbctl_with(
        &["--bare"],
        "--columns=external_mac find NAT type=dnat_and_snat",
    );
    let (mac, host) = (mac.await?, &lab.fabric.nodes()[2]);
    let seen = host.run("ip", &["neigh", "show", &own.to_string()]).await?;
    ensure!(
        mac.contains(':') && seen.contains(mac.trim()),
        "{seen} lacks {mac:?}"
    );
    neutron.delete("floatingips", &floating).await?;

    let floating = json!({"floating_network_id": public["id"]});
    let floating = neutron.create("floatingips", floating).await?;
    let forwardings = format!("{}/port_forwardings", path("floatingips", &floating));
    let forwarding = json!({
        "protocol": "tcp", "external_port": 8081, "internal_port": 81,
        "internal_port_id": a.port["id"], "internal_ip_address": a.address,
    });
    neutron.create(&forwardings, forwarding).await?;
    is_reached(lab, (address(&floating["floating_ip_address"])?, 8081), "a").await?;
    c.remove(neutron).await
}

/// Restarts the controller while two routers have gateways. Neutron creates a network meanwhile.
async fn restart_moves_no_router(lab: &mut Lab, neutron: &Neutron, public: &Value) -> Result<()> {
    let second = json!({"external_gateway_info": {"network_id": public["id"]}});
    let second = neutron.create("routers", second).await?;
    eventually(async || {
        let mut ports = neutron.list("ports").await?;
        ports.retain(|it| it["device_id"] == second["id"] && it["status"] == "ACTIVE");
        let port = ports.first().context("the second gateway is down")?;
        let revision = format!(
            "--bare --columns=external_ids find Port_Binding logical_port={}",
            port["id"].as_str().context("no ID")?
        );
        let shown = sbctl(&revision).await?;
        ensure!(
            shown.contains(&format!("revision_number={}", port["revision_number"])),
            "Neutron still updates {port}"
        );
        Ok(())
    })
    .await?;
    settle(lab).await?;
    let priorities = "--columns=_uuid,chassis_name,priority list HA_Chassis";
    let before = lab.nbctl(priorities).await?;
    ensure!(before.matches("priority").count() >= 4, "{before}");
    lab.kill_weft()?;
    let meanwhile = neutron
        .create("networks", json!({"name": "meanwhile"}))
        .await?;
    lab.restart_weft()?;
    eventually(async || sbctl("show").await).await?;
    // Neutron handles the rows of its new connection before it notices this mark.
    let mark = "external_ids:ovn-cms-options=availability-zones=restarted";
    lab.fabric.nodes()[2]
        .vsctl(&["set", "Open_vSwitch", ".", mark])
        .await?;
    eventually(async || {
        let agents = json!(neutron.list("agents").await?).to_string();
        ensure!(agents.contains("restarted"), "{agents}");
        Ok(())
    })
    .await?;
    super::agents_are_alive(neutron, &["n1", "n1", "n2", "n3"]).await?;
    let after = lab.nbctl(priorities).await?;
    ensure!(before == after, "{before}\nhas become\n{after}");
    let name = meanwhile["id"].as_str().context("no ID")?;
    let shown = sbctl("list Datapath_Binding").await?;
    ensure!(shown.contains(name), "{shown}");
    Ok(())
}

async fn public_network(neutron: &Neutron) -> Result<Value> {
    let network = json!({
        "router:external": true,
        "provider:network_type": "flat", "provider:physical_network": "physnet1",
    });
    let network = neutron.create("networks", network).await?;
    let subnet = json!({
        "network_id": network["id"], "ip_version": 4, "cidr": "10.81.0.0/24",
        "gateway_ip": HOST, "enable_dhcp": false,
    });
    neutron.create("subnets", subnet).await?;
    Ok(network)
}

/// Waits until Neutron has learned from the southbound view that one of these nodes is the holder.
async fn host_of_gateway_port(neutron: &Neutron, nodes: &[&'static str]) -> Result<&'static str> {
    let mut holder = None;
    eventually(async || {
        let ports = neutron.list("ports").await?;
        let is_gateway = |port: &&Value| port["device_owner"] == "network:router_gateway";
        let port = ports.iter().find(is_gateway).context("no gateway port")?;
        holder = nodes.iter().find(|it| port["binding:host_id"] == **it);
        ensure!(holder.is_some() && port["status"] == "ACTIVE", "{port}");
        Ok(())
    })
    .await?;
    holder.copied().context("no holder")
}

/// Waits until the host sees connections of a machine from this address.
async fn leaves_as(lab: &Lab, machine: &Machine, expected: IpAddr) -> Result<()> {
    let host = lab.fabric.node("n3").context("no such node")?;
    eventually(async || {
        let listener = host.netns().run(|| TcpListener::bind((HOST, 0)))??;
        listener.set_nonblocking(true)?;
        // The listener does not answer, so this ends after its timeout.
        ask(&machine.pod, listener.local_addr()?, Transport::Tcp).await;
        let (_, seen) = listener.accept().context("the host has no connection")?;
        ensure!(seen.ip() == expected, "from {seen}, not {expected}");
        Ok(())
    })
    .await
}

/// Waits until the host reaches the machine with this name.
async fn is_reached(lab: &Lab, target: (IpAddr, u16), name: &str) -> Result<()> {
    let reached = eventually(async || {
        let found = connect_from_host(lab, target).await??;
        ensure!(found == name, "{found} answers");
        Ok(())
    });
    let context = format!("{name} at {}", SocketAddr::from(target));
    reached.await.context(context)
}

/// The address of the host on the physical network.
const HOST: &str = "10.81.0.50";
