//! Security groups and allowed address pairs.

use anyhow::{Result, ensure};
use serde_json::json;
use weft_cni::link::Mac;
use weft_fabric::{pod::Pod, probe::ask, responder::Transport};

use super::{machine::Machine, server::Neutron};
use crate::cases::lab::{Lab, Watch, token};
use crate::cases::packet::{ARP, arp, ethernet};

/// `client` is in the default group.
pub(super) async fn groups(lab: &Lab, neutron: &Neutron, client: &Machine) -> Result<()> {
    let group = json!({"name": "web"});
    let group = neutron.create("security-groups", group).await?;
    let port = json!({
        "name": "web", "network_id": client.port["network_id"], "security_groups": [group["id"]],
    });
    let web = Machine::create(lab, neutron, "n2", port).await?;
    let open_ports = async || {
        lab.flows_are_as_computed().await?;
        let mut open = Vec::new();
        for port in [80, 81] {
            let answer = ask(&client.pod, (web.address, port).into(), Transport::Tcp).await;
            open.extend(answer.map(|_| port));
        }
        anyhow::Ok(open)
    };
    ensure!(open_ports().await?.is_empty(), "a new group is open");
    let rule = json!({
        "security_group_id": group["id"], "direction": "ingress", "protocol": "tcp",
        "port_range_min": 80, "port_range_max": 80,
        "remote_group_id": client.port["security_groups"][0],
    });
    let rule = neutron.create("security-group-rules", rule).await?;
    client.reaches(web.address, 80, "web").await?;
    ensure!(!open_ports().await?.contains(&81), "the rule opens port 81");
    neutron.delete("security-group-rules", &rule).await?;
    ensure!(open_ports().await?.is_empty(), "the rule still applies");
    web.remove(neutron).await
}

/// Both machines are in 10.83.0.0/24.
pub(super) async fn address_pairs(neutron: &Neutron, client: &Machine, of: &Machine) -> Result<()> {
    let further: std::net::IpAddr = "10.83.0.250".parse()?;
    of.ip(&format!("address add {further}/24"))?;
    let answer = ask(&client.pod, (further, 80).into(), Transport::Tcp).await;
    ensure!(answer.is_none(), "{further} is in use without a pair");
    let pairs = json!({"allowed_address_pairs": [{"ip_address": further}]});
    neutron.update("ports", &of.port, pairs).await?;
    client.reaches(further, 80, of.pod.name()).await
}

/// Gives a machine the pair of a VRRP router. Its ARP replies name the virtual MAC, in frames from
/// its own.
pub(super) async fn vrrp(lab: &Lab, neutron: &Neutron, client: &Pod, of: &Machine) -> Result<()> {
    let pair = json!({"ip_address": "10.83.0.251", "mac_address": "00:00:5e:00:01:05"});
    let pairs = json!({"allowed_address_pairs": [pair]});
    neutron.update("ports", &of.port, pairs).await?;
    lab.flows_are_as_computed().await?;
    let (own, other) = (of.pod.attached().mac, client.attached().mac);
    for (number, expected) in [(5, true), (6, false)] {
        let (mac, address) = (Mac([0, 0, 0x5e, 0, 1, number]), [10, 83, 0, 251]);
        let (watch, token) = (Watch::pods(&[client])?, token());
        let reply = arp(2, mac, address.into(), other, [10, 83, 0, 252].into());
        let frame = ethernet(own, other, ARP, &[&reply[..], &token].concat());
        of.pod.tap()?.send(&frame).await?;
        let arrived = watch.count_received(&[(&of.pod, client)], &token).await?;
        ensure!((arrived == [1]) == expected, "{mac}: {arrived:?}");
    }
    Ok(())
}
