//! Groups dropped packets by their headers, and finds their ports and addresses.
//!
//! Must not: keep a payload, or believe a source address that port security has not checked.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use openflow_rs::{Field, PacketIn2};
use weft_compiler::acl_log::describe;
use weft_compiler::internal::{Ethernet, Stage};
use weft_compiler::pipeline::register;
use weft_inspect::exam::{End, Sample};
use weft_inspect::snapshot::DropReason;

use crate::counters::MISSES;

/// Returns the most frequent kinds of packets.
pub(super) fn group<'a>(node: &str, packets: impl Iterator<Item = &'a PacketIn2>) -> Vec<Sample> {
    let mut kinds = BTreeMap::new();
    for sample in packets.map(|packet| read(node, packet)) {
        let kind = (
            sample.reason,
            sample.from.ofport,
            sample.to.ofport,
            (sample.from.address, sample.to.address),
            // Each new connection has another source port.
            sample.probe.as_ref().unwrap_or(&sample.packet).clone(),
        );
        kinds.entry(kind).or_insert(sample).count += 1;
    }
    let mut samples = Vec::from_iter(kinds.into_values());
    samples.sort_by_key(|it| Reverse(it.count));
    samples.truncate(KINDS_MAX);
    samples
}

fn read(node: &str, packet: &PacketIn2) -> Sample {
    let miss = MISSES.iter().find(|it| it.0.get() == packet.table);
    let reason = miss.map_or(DropReason::Policy, |it| it.1);
    let ip = Ethernet::parse(&packet.packet).and_then(|frame| frame.ip());
    let ip = ip.as_ref();
    let port = |field| u16::try_from(packet.metadata.exact_value(field)?).ok();
    let is_checked = matches!(reason, DropReason::Policy | DropReason::UnknownDestination);
    let is_egress = packet.table == Stage::LsOutStateful.table().get();
    Sample {
        node: node.to_owned(),
        reason,
        count: 0,
        packet: describe(&packet.packet),
        probe: ip.and_then(|ip| match ip.protocol_name() {
            name @ ("tcp" | "udp") => Some(format!("{name}:{}", ip.ports()?.1)),
            _ => None,
        }),
        from: End {
            ofport: port(Field::InPort),
            address: ip.map(|ip| ip.source).filter(|_| is_checked),
            name: None,
        },
        to: End {
            ofport: port(Field::Reg(register::OFPORT)).filter(|_| is_egress),
            address: ip.map(|ip| ip.destination),
            name: None,
        },
    }
}

/// Number of kinds for each node.
const KINDS_MAX: usize = 20;
