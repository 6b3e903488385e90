//! Reads the traffic from other nodes: the counters of the flows that accept their tunnels.
//!
//! Must not: read the flows of all nodes, or make a page wait long for a switch that hangs.

use std::net::IpAddr;
use std::time::Duration;

use openflow_rs::{Field, FlowRequest, Match, MultipartReply, MultipartRequest};
use weft_compiler::pipeline::table;
use weft_inspect::exam::TunnelTraffic;

use super::Switch;

impl Switch {
    pub(super) async fn read_traffic(
        &mut self,
        senders: &[(String, IpAddr)],
    ) -> Result<(), String> {
        let requests = senders.iter().map(|(_, address)| {
            let (field, value) = source(*address);
            MultipartRequest::Flows(FlowRequest {
                table: table::CLASSIFY.get(),
                matches: Match::new().exact(field, value),
                ..FlowRequest::all()
            })
        });
        let replies = tokio::time::timeout(PATIENCE, self.read(requests.collect())).await;
        let replies =
            replies.map_err(|_| format!("its switch has not answered within {PATIENCE:?}"))??;
        let flows = Vec::from_iter(replies.iter().flat_map(|reply| match reply {
            MultipartReply::Flows(flows) => &flows[..],
            _ => &[],
        }));
        let traffic = senders.iter().filter_map(|(name, address)| {
            let (field, value) = source(*address);
            let stats = &flows
                .iter()
                .find(|it| it.flow.matches.exact_value(field) == Some(value))?
                .stats;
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

fn source(address: IpAddr) -> (Field, u128) {
    match address {
        IpAddr::V4(address) => (Field::TunSrc, address.to_bits().into()),
        IpAddr::V6(address) => (Field::TunIpv6Src, address.to_bits()),
    }
}

const PATIENCE: Duration = Duration::from_millis(500);
