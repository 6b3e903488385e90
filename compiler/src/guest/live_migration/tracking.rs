//! The flows by which the target node of a virtual machine's migration learns the connections of a
//! port with ACLs.
//!
//! Connection tracking does not move with the machine. If the first packet on the target is a
//! reply, as in a download, the ACLs deny it, and the machine has no reason to send anything. So
//! the source sends the target a copy of each packet of an established connection, after the ACLs
//! have allowed it. The target only passes the copy through its connection tracking. It needs both
//! directions, because tracking follows the windows of TCP.
//!
//! These flows have no logical form: they change no verdict.
//!
//! Must not: deliver or forward a copy, or commit a reply, which would reverse the connection.

use openflow_rs::{Action as OfAction, Ct, Field, Match, Zone};

use crate::cells::cell::Reader;
use crate::network::model::Place;
use crate::network::unit::draft::{Draft, physical_flow, tunnel_address};
use crate::output::logical_flow::Scope;
use crate::output::lowering::resubmit;
use crate::output::physical::{forget_ingress_port, set_flag, set_tunnel};
use crate::pipeline::ct_state::{ESTABLISHED, REPLY, TRACKED};
use crate::pipeline::register::{COPIED, FLAGS, INPORT, NATTED, OUTPORT};
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKey, PortKey, priority, table};
use crate::punts::packet::{IP4, IP6};
use crate::tunnel::vxlan;

/// Adds the flows of both nodes, if the port migrates from `source`.
pub(crate) fn compile(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (datapath, port): (DatapathKey, PortKey),
    source: &Place,
) {
    // With VXLAN, the target would take the copy for the packet itself.
    let Some(target) = source.target.as_ref().filter(|_| !vxlan::is_used(reader)) else {
        return;
    };
    let Some(address) = tunnel_address(reader, &target.node) else {
        return;
    };
    let (at_source, at_target) = (
        Scope::At(source.node.clone()),
        Scope::At(target.node.clone()),
    );
    let of_port = |register| {
        let switch = Match::new().exact(Field::Metadata, datapath.get());
        switch.exact(Field::Reg(register), port.get())
    };
    // A copy has one of two reserved keys as its egress port, which gives the target its direction.
    for (key, direction) in [(PortKey::REQUESTS, 0), (PortKey::REPLIES, REPLY)] {
        let copy = OfAction::Clone(vec![
            // A received packet may have come from the tunnel.
            forget_ingress_port(),
            OfAction::set(Field::Reg(INPORT), port.get()),
            OfAction::set(Field::Reg(OUTPORT), key.get()),
            set_tunnel(address),
            resubmit(table::COPY),
        ]);
        let mark = set_flag(Field::Reg(FLAGS), COPIED);
        let known = TRACKED | ESTABLISHED;
        let (sent, received) = (Stage::LsInArpRsp, Stage::LsOutCheckPortSec);
        for (stage, register, priority) in [
            (sent, INPORT, priority::COPY_SENT),
            (received, OUTPORT, priority::COPY_RECEIVED),
        ] {
            // The target could not repeat the translation of a load balancer.
            let matches = of_port(register)
                .masked(Field::Reg(FLAGS), 0u8, COPIED)
                .masked(Field::CtState, known | direction, known | REPLY)
                .masked(Field::CtMark, 0u8, NATTED);
            let actions = vec![copy.clone(), mark.clone(), resubmit(stage.table())];
            let flow = physical_flow(stage.table(), priority, matches, actions);
            draft.physical(&at_source, flow);
        }
        for family in [IP4, IP6] {
            let track = OfAction::Ct(Ct {
                commit: key == PortKey::REQUESTS,
                zone: Zone::Number(target.ofport.get()),
                ..Ct::default()
            });
            let copies = of_port(INPORT)
                .exact(Field::Reg(OUTPORT), key.get())
                .exact(Field::EthType, family);
            let flow = physical_flow(table::TUNNEL_IN, priority::TRACK_COPY, copies, vec![track]);
            draft.physical(&at_target, flow);
        }
    }
}
