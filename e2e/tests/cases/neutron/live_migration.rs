//! A live migration. The case takes the part of Nova.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use weft_fabric::internal::Guest;
use weft_fabric::patience::scaled;
use weft_fabric::pod::{Pod, PodSpec};

use super::{
    machine::Machine,
    server::{Neutron, path},
};
use crate::cases::inspect::eventually;
use crate::cases::lab::{Lab, PATIENCE};
use crate::cases::live_migration::Download;
use crate::cases::southbound::{prints, sbctl};

/// Moves a machine from n2 to n3 while it downloads from `server`, which is in the default group.
pub(super) async fn migrate(lab: &Lab, neutron: &Neutron, server: &Machine) -> Result<()> {
    // The new group lets nothing in, so the download passes only as a known connection.
    let group = json!({"name": "movers"});
    let group = neutron.create("security-groups", group).await?;
    let rule = json!({
        "security_group_id": server.port["security_groups"][0], "direction": "ingress",
        "remote_group_id": group["id"],
    });
    let rule = neutron.create("security-group-rules", rule).await?;
    let port = json!({
        "name": "mover", "network_id": server.port["network_id"], "security_groups": [group["id"]],
    });
    let Machine { port, pod, .. } = Machine::create(lab, neutron, "n2", port).await?;
    let id = pod.port().to_owned();
    let guest = Guest::boot(Arc::new(pod))?;
    lab.flows_are_as_computed().await?;
    let mut download = Download::open(guest.pod(), &server.pod).await?;

    let bindings = format!("{}/bindings", path("ports", &port));
    let binding = json!({"binding": {"host": "n3"}});
    neutron.request("POST", &bindings, Some(binding)).await?;
    let profile = json!({"binding:profile": {"migrating_to": "n3"}});
    neutron.update("ports", &port, profile).await?;
    let spec = PodSpec {
        name: "mover".to_owned(),
        port: id.clone(),
        uid: id.clone(),
        container_ports: Vec::new(),
    };
    let n3 = lab.fabric.node("n3").context("no such node")?;
    let target = Pod::start(n3, spec, scaled(PATIENCE)).await?;
    guest.prepare(&target)?;
    let chassis = sbctl("--bare --columns=_uuid find Chassis hostname=n3").await?;
    let additional = format!("get Port_Binding {id} additional_chassis");
    prints(&additional, &format!("[{chassis}]")).await?;
    let strategy = format!("get Port_Binding {id} options:activation-strategy");
    prints(&strategy, "rarp").await?;
    lab.flows_are_as_computed().await?;
    download.transfer().await.context("before the move")?;

    guest.migrate("n2", "n3")?;
    guest.announce("n3").await?;
    download.transfer().await.context("after the move")?;

    guest.pod().stop().await?;
    let activate = format!("{bindings}/n3/activate");
    neutron.request("PUT", &activate, None).await?;
    let columns = format!("get Port_Binding {id} chassis requested_chassis additional_chassis");
    prints(&columns, &format!("{chassis}\n{chassis}\n[]")).await?;
    eventually(async || {
        let port = neutron.read("ports", &port).await?;
        ensure!(port["status"] == "ACTIVE", "{port}");
        Ok(())
    })
    .await?;
    download.transfer().await.context("at the end")?;
    target.stop().await?;
    neutron.delete_unplugged(&port).await?;
    neutron.delete("security-group-rules", &rule).await
}
