//! Flows, groups, meters and counters of a node's integration bridge, read with Open vSwitch's own
//! tools.
//!
//! Must not: read them with weft's code, which is under test.

use std::collections::BTreeSet;

use anyhow::Context;
use weft_compiler::internal::{MARKER_TABLE, Pattern};
use weft_compiler::pipeline::table;

use crate::node::Node;

/// Packets through a node's tunnel port since its creation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TunnelCounters {
    /// Received.
    pub rx_packets: u64,
    /// Sent.
    pub tx_packets: u64,
}

impl TunnelCounters {
    /// Returns the difference to an earlier reading.
    #[must_use]
    pub fn since(self, earlier: TunnelCounters) -> TunnelCounters {
        TunnelCounters {
            rx_packets: self.rx_packets.saturating_sub(earlier.rx_packets),
            tx_packets: self.tx_packets.saturating_sub(earlier.tx_packets),
        }
    }
}

/// Reads the counters of the Geneve port. They are zero if there is none.
///
/// # Errors
/// If the switch does not answer.
pub async fn tunnel_counters(node: &Node) -> anyhow::Result<TunnelCounters> {
    let ports = node
        .vsctl(&[
            "--bare",
            "--columns=ofport",
            "find",
            "Interface",
            "type=geneve",
        ])
        .await?;
    let Some(port) = ports.split_whitespace().next() else {
        return Ok(TunnelCounters::default());
    };
    // Packets of cached datapath flows are added to the counters only when the flows are
    // revalidated.
    node.appctl("revalidator/wait", &[]).await?;
    let text = node.ofctl(&["dump-ports", "%", port]).await?;
    parse_counters(&text).with_context(|| format!("node {}: no counters in {text:?}", node.name()))
}

fn parse_counters(text: &str) -> Option<TunnelCounters> {
    let packets = |direction: &str| {
        let (_, rest) = text.split_once(&format!("{direction} pkts="))?;
        rest.split(',').next()?.trim().parse().ok()
    };
    Some(TunnelCounters {
        rx_packets: packets("rx")?,
        tx_packets: packets("tx")?,
    })
}

/// Returns the flows of the integration bridge as `ovs-ofctl` prints them, without counters. Flows
/// that the switch has learnt itself are left out, and so are its markers, and the entries of its
/// record of connections.
///
/// # Errors
/// If the switch does not answer.
pub async fn flows(node: &Node) -> anyhow::Result<BTreeSet<String>> {
    let mut flows = lines(&node.ofctl(&["--no-stats", "dump-flows", "%"]).await?)?;
    let learnt = (0..=u8::MAX).filter(|number| table::is_learnt(*number));
    let learnt = Vec::from_iter(learnt.map(|table| format!("table={table},")));
    let is_learnt = |flow: &String| learnt.iter().any(|table| flow.contains(table));
    flows.retain(|flow| !is_learnt(flow) || flow.contains("learn("));
    let markers = format!("table={MARKER_TABLE},");
    flows.retain(|flow| !flow.contains(&markers));
    let tables = Pattern::TABLES.map(|table| format!("table={table},"));
    flows.retain(|flow| !tables.iter().any(|it| flow.contains(it)) || flow.contains("priority=0 "));
    Ok(flows)
}

/// Returns the groups of the integration bridge as `ovs-ofctl` prints them. The buckets of select
/// groups are sorted, because their order has no meaning.
///
/// # Errors
/// If the switch does not answer.
pub async fn groups(node: &Node) -> anyhow::Result<BTreeSet<String>> {
    let groups = lines(&node.ofctl(&["dump-groups", "%"]).await?)?;
    Ok(groups.iter().map(|group| in_order(group)).collect())
}

/// Returns the meters of the integration bridge as `ovs-ofctl` prints them, one line for each.
///
/// # Errors
/// If the switch does not answer.
pub async fn meters(node: &Node) -> anyhow::Result<BTreeSet<String>> {
    let text = node.ofctl(&["dump-meters", "%"]).await?;
    // A meter is printed as `meter=1 pktps burst bands=`, then a line for each band.
    Ok(text
        .split("meter=")
        .skip(1)
        .map(|meter| meter.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect())
}

/// Returns the numbers of flows added and removed between two dumps. A changed flow counts in both.
#[must_use]
pub fn changed(before: &BTreeSet<String>, after: &BTreeSet<String>) -> (usize, usize) {
    (
        after.difference(before).count(),
        before.difference(after).count(),
    )
}

fn in_order(group: &str) -> String {
    let mut parts: Vec<&str> = group.split(",bucket=").collect();
    if group.contains("type=select")
        && let Some((_, buckets)) = parts.split_first_mut()
    {
        buckets.sort_unstable();
    }
    parts.join(",bucket=")
}

fn lines(text: &str) -> anyhow::Result<BTreeSet<String>> {
    // The first line names the reply.
    Ok(text
        .lines()
        .filter(|line| !line.contains("reply"))
        .map(|line| line.trim().to_owned())
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_parsed_from_the_output_of_ovs_ofctl() {
        // ovs-ofctl -O OpenFlow15 dump-ports br-int 1
        let text = "OFPST_PORT reply (OF1.5) (xid=0x2): 1 ports\n  port  1: rx pkts=12, bytes=1176, drop=?, errs=?, frame=?, over=?, crc=?\n           tx pkts=7, bytes=686, drop=?, errs=?, coll=?\n           duration=4.231s\n";
        assert_eq!(
            parse_counters(text),
            Some(TunnelCounters {
                rx_packets: 12,
                tx_packets: 7
            })
        );
        assert_eq!(parse_counters("nothing"), None);
    }

    #[test]
    fn a_changed_flow_counts_as_one_added_and_one_removed() {
        let set = |flows: &[&str]| flows.iter().map(|&flow| flow.to_owned()).collect();
        assert_eq!(changed(&set(&["a", "b"]), &set(&["a", "c", "d"])), (2, 1));
    }
}
