//! A virtual port, and the DNS names of ports.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use serde_json::json;
use weft_e2e::internal::dns_query;
use weft_fabric::probe::Family;

use super::{machine::Machine, server::Neutron};
use crate::cases::{
    inspect::eventually,
    lab::Lab,
    packet::contains,
    switches::{announced, exchange},
};

/// An address moves between two machines, and a client follows it through a router.
pub(super) async fn virtual_port(lab: &mut Lab, neutron: &Neutron) -> Result<()> {
    // Neutron writes a switch's port to a router before the router's port.
    lab.expect("the port is joined to no router");
    let near = neutron.create_network("10.87.0").await?;
    let far = neutron.create_network("10.88.0").await?;
    let port = json!({"network_id": far["id"], "fixed_ips": [{"ip_address": VIRTUAL}]});
    let port = neutron.create("ports", port).await?;
    let pairs = json!([{"ip_address": VIRTUAL}]);
    let parent =
        |name| json!({"name": name, "network_id": far["id"], "allowed_address_pairs": pairs});
    let first = Machine::create(lab, neutron, "n1", parent("first")).await?;
    let second = Machine::create(lab, neutron, "n2", parent("second")).await?;
    let client = json!({"name": "client", "network_id": near["id"]});
    let client = Machine::create(lab, neutron, "n3", client).await?;
    let router = neutron.create("routers", json!({})).await?;
    for machine in [&first, &client] {
        let subnet = json!({"subnet_id": machine.port["fixed_ips"][0]["subnet_id"]});
        let path = super::server::path("routers", &router) + "/add_router_interface";
        neutron.request("PUT", &path, Some(subnet)).await?;
    }
    let id = port["id"].as_str().unwrap_or_default();
    let kind = lab.nbctl(&format!("lsp-get-type {id}")).await?;
    ensure!(kind.trim() == "virtual", "the port has the type {kind}");
    for parent in [&first, &second] {
        parent.ip(&format!("address add {VIRTUAL}/32"))?;
        announced(&parent.pod, &client.pod, VIRTUAL).await?;
        eventually(async || {
            let port = neutron.read("ports", &port).await?;
            ensure!(
                port["binding:vif_details"]["parent_hostname"] == parent.port["binding:host_id"],
                "{port}"
            );
            Ok(())
        })
        .await?;
        parent.ip(&format!("address delete {VIRTUAL}/32"))?;
    }
    for machine in [first, second, client] {
        machine.remove(neutron).await?;
    }
    Ok(())
}

/// A machine resolves the name of another one, at a server that knows no names.
pub(super) async fn names(neutron: &Neutron, client: &Machine, of: &Machine) -> Result<()> {
    // Neutron writes no record for a port without a device.
    let name = json!({"dns_name": "db", "device_id": "db"});
    neutron.update("ports", &of.port, name).await?;
    let IpAddr::V4(address) = of.address else {
        anyhow::bail!("{} is not IPv4", of.address);
    };
    let query = dns_query("db.cloud.test", Family::Ipv4);
    eventually(async || {
        let reply = exchange(&client.pod, (of.address, 53).into(), &query).await?;
        ensure!(contains(&reply, &address.octets()), "{reply:02x?}");
        Ok(())
    })
    .await
}

const VIRTUAL: &str = "10.88.0.200";
