//! The flows for a node as a tunnel endpoint.
//!
//! Every other node gets one flow that accepts tunnel packets from this node's address. A tunnel
//! packet from an unknown address matches no flow, and is dropped. The node itself gets one flow
//! that drops the copy of a flood which is addressed to itself.
//!
//! Must not: add a flow for each pair of node and datapath. The packet carries the datapath's key.

use openflow_rs::{Action as OfAction, Field, Match, Subfield};

use super::draft::{Draft, physical_flow, tunnel_address};
use crate::cells::cell::Reader;
use crate::network::node::NodeName;
use crate::output::logical_flow::{NodeSet, Scope};
use crate::output::lowering::resubmit;
use crate::output::physical::{address_bits, to_tunnel_address, tunnel_fields};
use crate::pipeline::{OPTION_FIELD, TUNNEL_OFPORT, priority, register, table};
use crate::tunnel::encryption;

/// Unless `is_accepted`, other nodes get no flow for this one.
pub(super) fn compile(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    node: &NodeName,
    is_accepted: bool,
) {
    let Some(address) = tunnel_address(reader, node) else {
        return;
    };
    let to_itself = to_tunnel_address(Match::new(), address);
    let skip = physical_flow(table::COPY, priority::ENTRY, to_itself, Vec::new());
    draft.physical(&Scope::At(node.clone()), skip);
    if !is_accepted {
        return;
    }
    let from_tunnel = Match::new().exact(Field::InPort, TUNNEL_OFPORT);
    let [source, _] = tunnel_fields(address);
    let matches = from_tunnel.exact(source, address_bits(address));
    let option = Field::TunMetadata(OPTION_FIELD);
    let bits = |field, offset, bits| Subfield::new(field, offset, bits);
    let (inport, outport) = (Field::Reg(register::INPORT), Field::Reg(register::OUTPORT));
    let actions = vec![
        OfAction::copy(bits(Field::TunId, 0, 24), bits(Field::Metadata, 0, 24)),
        OfAction::copy(bits(option, 16, 15), bits(inport, 0, 15)),
        OfAction::copy(bits(option, 0, 16), bits(outport, 0, 16)),
        resubmit(table::TUNNEL_IN),
    ];
    let scope = Scope::all_but(NodeSet::Known, node.clone());
    let accept = physical_flow(table::CLASSIFY, priority::INGRESS_PORT, matches, actions);
    for flow in encryption::admissions(reader, accept) {
        draft.physical(&scope, flow);
    }
}

/// Writes what all nodes need for encryption. Nothing, if tunnels are plain.
pub(super) fn compile_common(reader: &mut Reader<'_>, draft: &mut Draft) {
    if let Some(group) = encryption::group(reader) {
        draft.group(&Scope::Everywhere, group);
    }
    if let Some(flow) = encryption::refusal(reader) {
        draft.physical(&Scope::Everywhere, flow);
    }
}
