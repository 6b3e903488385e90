//! Security groups and allowed address pairs.

use anyhow::{Result, ensure};
use serde_json::json;
use weft_fabric::{probe::ask, responder::Transport};

use super::{machine::Machine, server::Neutron};
use crate::cases::lab::Lab;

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
