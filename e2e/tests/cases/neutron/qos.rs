//! A QoS policy of a port, with a mark and a limit for each direction.

use anyhow::{Result, ensure};
use serde_json::json;
use weft_fabric::tap::Direction;

use super::{
    machine::Machine,
    server::{Neutron, path},
};
use crate::cases::{
    lab::{Lab, Watch},
    rules::{SENT, send_datagrams},
};

/// Both machines are in one network and in the default security group.
pub(super) async fn policy(
    lab: &Lab,
    neutron: &Neutron,
    own: &Machine,
    other: &Machine,
) -> Result<()> {
    let policy = neutron
        .create("qos/policies", json!({"name": "slow"}))
        .await?;
    let rules = |kind| format!("{}/{kind}_rules", path("qos/policies", &policy));
    neutron
        .create(&rules("dscp_marking"), json!({"dscp_mark": 26}))
        .await?;
    for direction in ["egress", "ingress"] {
        // The burst holds two datagrams and some pings.
        let rule = json!({"max_kbps": 2, "max_burst_kbps": 23, "direction": direction});
        neutron.create(&rules("bandwidth_limit"), rule).await?;
    }
    let (limited, all) = (1..=SENT / 2, SENT..=SENT);
    for (id, counts, dscp) in [(policy["id"].clone(), limited, 26), (json!(null), all, 0)] {
        neutron
            .update("ports", &own.port, json!({"qos_policy_id": id}))
            .await?;
        lab.flows_are_as_computed().await?;
        for (from, to, dscp) in [(own, other, dscp), (other, own, 0)] {
            let watch = Watch::pods(&[&to.pod])?;
            let is_sent = send_datagrams(&from.pod, (to.pod.attached().mac, to.address, 9)).await?;
            let frames = watch
                .after(&[(&from.pod, &to.pod)], Direction::In, is_sent)
                .await?;
            let marks = Vec::from_iter(frames[0].iter().map(|frame| frame[15] >> 2));
            let is_expected = counts.contains(&marks.len()) && marks.iter().all(|it| *it == dscp);
            ensure!(
                is_expected,
                "to {} with the policy {id}: {marks:?}",
                to.pod.name()
            );
        }
    }
    neutron.delete("qos/policies", &policy).await
}
