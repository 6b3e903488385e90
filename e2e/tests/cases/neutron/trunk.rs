//! A trunk: a machine reaches a second network through a VLAN on its interface.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use weft_cni::link::Mac;
use weft_fabric::patience::scaled;

use super::{
    machine::{Machine, address, await_status},
    server::{Neutron, path},
};
use crate::cases::{
    lab::{Lab, PATIENCE, token},
    packet::{IPV4, contains, ethernet, udp},
};

/// Gives the port of a running machine a subport, and removes it again.
pub(super) async fn subport(lab: &Lab, neutron: &Neutron, parent: &Machine) -> Result<()> {
    let red = neutron.create_network("10.87.0").await?;
    let port = |name| json!({"name": name, "network_id": red["id"]});
    let peer = Machine::create(lab, neutron, "n2", port("peer")).await?;
    let child = neutron.create("ports", port("child")).await?;
    let listed =
        json!([{"port_id": child["id"], "segmentation_type": "vlan", "segmentation_id": 7}]);
    let trunk = json!({"port_id": parent.port["id"], "sub_ports": listed});
    let trunk = neutron.create("trunks", trunk).await?;
    await_status(neutron, &child, "ACTIVE").await?;
    lab.flows_are_as_computed().await?;

    let mac: Mac = child["mac_address"].as_str().context("no MAC")?.parse()?;
    let own = (mac, address(&child["fixed_ips"][0]["ip_address"])?);
    let other = (peer.pod.attached().mac, peer.address);
    let (near, far) = (parent.pod.tap()?, peer.pod.tap()?);
    let (token, wrong) = (token(), b"wrong VLAN");
    for (vlan, payload) in [(8, &wrong[..]), (7, &token)] {
        let mut frame = ethernet(own.0, other.0, IPV4, &udp(own.1, other.1, 64, 9, payload));
        frame.splice(12..12, [0x81, 0, 0, vlan]);
        near.send(&frame).await?;
    }
    let is_either = |frame: &[u8]| contains(frame, &token) || contains(frame, wrong);
    let first = far.receive(scaled(PATIENCE), is_either).await;
    ensure!(
        contains(&first.context("no frame left the VLAN")?, &token),
        "VLAN 8 is open"
    );
    let back = udp(other.1, own.1, 64, 10, b"to the subport");
    far.send(&ethernet(other.0, own.0, IPV4, &back)).await?;
    let back = near
        .receive(scaled(PATIENCE), |it| contains(it, b"to the subport"))
        .await;
    back.context("no frame reached the subport")?;

    let removal = format!("{}/remove_subports", path("trunks", &trunk));
    neutron
        .request("PUT", &removal, Some(json!({"sub_ports": listed})))
        .await?;
    await_status(neutron, &child, "DOWN").await?;
    neutron.delete("trunks", &trunk).await?;
    neutron.delete("ports", &child).await?;
    peer.remove(neutron).await
}
