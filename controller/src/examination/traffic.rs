//! Reads the traffic from other nodes: the counters of the flows that accept their tunnels.
//!
//! Must not: read the flows of all nodes, or make a page wait long for a switch that hangs.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use openflow_rs::{Field, FlowDesc, Match};
use weft_inspect::exam::TunnelTraffic;

use super::Switch;

impl Switch {
    pub(super) async fn read_traffic(
        &mut self,
        senders: &[(String, IpAddr)],
    ) -> Result<(), String> {
        let matches = senders
            .iter()
            .map(|(_, address)| sent_from(*address))
            .collect();
        let flows = tokio::time::timeout(PATIENCE, self.classifying(matches)).await;
        let flows =
            flows.map_err(|_| format!("its switch has not answered within {PATIENCE:?}"))??;
        let traffic = senders.iter().filter_map(|(name, address)| {
            // While encryption is switched on or off, a sender has two flows.
            let its = flows.iter().filter(|it| sender_of(it) == Some(*address));
            let stats = &its.min_by_key(|it| it.stats.idle.map(|it| it.0))?.stats;
            Some(TunnelTraffic {
                from: name.clone(),
                to: self.node.clone(),
                bytes: stats.bytes.filter(|it| *it > 0)?,
                idle_ms: u64::from(stats.idle?.0) * 1_000,
            })
        });
        self.facts.traffic = traffic.collect();
        Ok(())
    }
}

/// Returns the tunnel address of the node whose packets a flow accepts.
pub(super) fn sender_of(flow: &FlowDesc) -> Option<IpAddr> {
    let value = |field| flow.flow.matches.exact_value(field);
    match value(Field::TunSrc) {
        Some(bits) => Some(Ipv4Addr::from_bits(bits.try_into().ok()?).into()),
        None => Some(Ipv6Addr::from_bits(value(Field::TunIpv6Src)?).into()),
    }
}

fn sent_from(address: IpAddr) -> Match {
    match address {
        IpAddr::V4(address) => Match::new().exact(Field::TunSrc, address.to_bits()),
        IpAddr::V6(address) => Match::new().exact(Field::TunIpv6Src, address.to_bits()),
    }
}

const PATIENCE: Duration = Duration::from_millis(500);
