//! Two IPv6 subnets on a router: one with SLAAC, and one with stateful DHCPv6.

use std::net::IpAddr;

use anyhow::{Context, Result};
use serde_json::json;
use weft_e2e::internal::Dhclient;

use super::{
    machine::{Machine, address},
    server::{Neutron, path},
};
use crate::cases::{
    autoconfiguration::{restart_interface, shows},
    lab::Lab,
};

pub(super) async fn subnets(lab: &mut Lab, neutron: &Neutron) -> Result<()> {
    // Neutron writes a switch's port to a router before the router's port.
    lab.expect("the port is joined to no router");
    let router = neutron.create("routers", json!({})).await?;
    let mut machines = Vec::new();
    for (number, mode, node) in [(88, "slaac", "n1"), (89, "dhcpv6-stateful", "n3")] {
        let network = neutron.create_network(&format!("10.{number}.0")).await?;
        let subnet = json!({
            "network_id": network["id"], "ip_version": 6, "cidr": format!("fd{number}::/64"),
            "ipv6_ra_mode": mode, "ipv6_address_mode": mode,
        });
        let subnet = json!({"subnet_id": neutron.create("subnets", subnet).await?["id"]});
        let path = format!("{}/add_router_interface", path("routers", &router));
        neutron.request("PUT", &path, Some(subnet)).await?;
        let port = json!({"name": mode, "network_id": network["id"]});
        let machine = Machine::create(lab, neutron, node, port).await?;
        let own = ipv6_address(&machine)?;
        restart_interface(&machine.pod).await?;
        shows(&machine.pod, "-6 route", "default via fe80::").await?;
        if mode != "slaac" {
            let bound = ["reason=BOUND6", "new_dhcp6_name_servers=2001:db8::53"];
            Dhclient::start(&machine.pod, &["-6"], "")?
                .wait(&bound)
                .await?;
        }
        shows(
            &machine.pod,
            "-6 address show -tentative",
            &format!("{own}/"),
        )
        .await?;
        machines.push(machine);
    }
    for (from, to) in machines.iter().zip(machines.iter().rev()) {
        from.reaches(ipv6_address(to)?, 80, to.pod.name()).await?;
    }
    for machine in machines {
        machine.remove(neutron).await?;
    }
    Ok(())
}

/// Returns the IPv6 address that Neutron has given a machine's port.
fn ipv6_address(machine: &Machine) -> Result<IpAddr> {
    let all = machine.port["fixed_ips"].as_array().into_iter().flatten();
    let mut all = all.filter_map(|it| address(&it["ip_address"]).ok());
    all.find(IpAddr::is_ipv6).context("no IPv6 address")
}
