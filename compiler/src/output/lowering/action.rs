//! Translates the actions of logical flows into OpenFlow actions, one by one and in order.
//!
//! Moving to another stage becomes `resubmit`. Actions that create a packet, such as an ICMP error,
//! become a message to the controller that describes the packet.
//!
//! A packet's state is in registers (`pipeline/register.rs`), where numeric *keys* stand for
//! switches, routers and ports. `Names` looks these up. The tables outside the stages are described
//! in `pipeline/table.rs`.

use std::sync::Arc;

use openflow_rs::{
    Action as OfAction, Controller, Field as OfField, HASH_SYMMETRIC_L3L4_UDP, MULTIPATH_HRW,
    Multipath, PortNo, Subfield, Zone,
};
use weft_expr::{Action, Field, NatSide, Part, Pipeline, Replacement};

use super::field::subfield;
use super::{LowerError, kind, port_register};
use crate::output::logical_flow::{Datapath, LogicalFlow, Names};
use crate::output::physical::{forget_ingress_port, set_bits, set_tunnel};
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKind, PortKey, TUNNEL_OFPORT, TableId, meter, register, table};
use crate::policy::acl_log::AclLog;
use crate::punts::packet::kind::Kind;
use crate::punts::punt::Request;

pub(crate) fn lower(
    flow: &LogicalFlow,
    names: &mut dyn Names,
) -> Result<Vec<OfAction>, LowerError> {
    lower_list(flow, &flow.actions, names)
}

fn lower_list(
    flow: &LogicalFlow,
    actions: &[Action],
    names: &mut dyn Names,
) -> Result<Vec<OfAction>, LowerError> {
    let mut lowered = Vec::new();
    for (index, action) in actions.iter().enumerate() {
        let start = lowered.len();
        lower_one(flow, action, names, &mut lowered)?;
        // Later tables may change the packet. If this flow has more actions, they must not see
        // these changes, so wrap the jump in `clone`.
        let is_last = index.saturating_add(1) == actions.len();
        if hands_over(action) && !is_last {
            let one = lowered.split_off(start);
            lowered.push(OfAction::Clone(one));
        }
    }
    Ok(lowered)
}

/// Returns true if an action passes the packet to another table, a group or the tunnel.
const fn hands_over(action: &Action) -> bool {
    matches!(
        action,
        Action::Next { .. }
            | Action::Output
            | Action::Select { .. }
            | Action::CtLb
            | Action::CtNext
            | Action::CtLbTo { .. }
            | Action::CtNat { .. }
            | Action::Forward { .. }
            | Action::Deliver { .. }
            | Action::Locate { .. }
    )
}

fn lower_one(
    flow: &LogicalFlow,
    action: &Action,
    names: &mut dyn Names,
    lowered: &mut Vec<OfAction>,
) -> Result<(), LowerError> {
    match action {
        Action::Drop => {}
        Action::Next { pipeline, table } => {
            lowered.push(resubmit(next(flow, action, *pipeline, *table)?));
        }
        Action::Output => lowered.push(resubmit(output(flow))),
        Action::Assign { destination, value } => assign(*destination, *value, lowered),
        Action::AssignPort { destination, name } => {
            let unknown = || LowerError::UnknownPort {
                symbol: *destination,
                name: name.clone(),
            };
            let key = match name.is_empty() {
                true => 0,
                false => names.port(&flow.datapath, name).ok_or_else(unknown)?.get(),
            };
            lowered.push(OfAction::set(port_register(*destination), key));
        }
        Action::Move {
            destination,
            source,
        } => lowered.push(OfAction::copy(subfield(*source), subfield(*destination))),
        Action::MovePort {
            destination,
            source,
        } => lowered.push(OfAction::Move {
            source: Subfield::whole(port_register(*source)),
            destination: Subfield::whole(port_register(*destination)),
        }),
        Action::Exchange { left, right } => {
            let (left, right) = (subfield(*left), subfield(*right));
            lowered.extend([OfAction::Push(left), OfAction::Push(right)]);
            lowered.extend([OfAction::Pop(left), OfAction::Pop(right)]);
        }
        Action::Select {
            destination,
            choices,
        } => {
            lowered.push(OfAction::Multipath(Multipath {
                fields: HASH_SYMMETRIC_L3L4_UDP,
                // Hash with a different basis in each flow. Otherwise consecutive routers would
                // make the same choice, and leave some paths unused.
                basis: u16::try_from(flow.cookie().get() & 0xffff).unwrap_or(0),
                algorithm: MULTIPATH_HRW,
                last: choices.saturating_sub(1),
                argument: 0,
                destination: subfield(*destination),
            }));
            lowered.push(resubmit(next(flow, action, None, None)?));
        }
        Action::CheckLarger {
            destination,
            length,
        } => lowered.push(check_length(flow.stage, *destination, *length)),
        Action::Replace { with, actions } => lowered.push(punt(flow, *with, actions, names)?),
        // Has a meaning only inside a replacement, where `punt` reads it.
        Action::FragMtu { .. } => {}
        Action::CtClear => lowered.push(OfAction::CtClear),
        // Use a separate table, because the packet may also be a reply to a client that has
        // connected to the endpoint directly.
        Action::CtLb if flow.stage == Stage::LsOutPreLb => lowered.push(resubmit(table::ANSWER)),
        // Use a separate table, because the packet may be a fragment.
        Action::CtLb if flow.stage == Stage::LsInPreStateful => {
            lowered.push(resubmit(table::REQUEST))
        }
        Action::CtLb => {
            let table = next(flow, action, None, None)?;
            lowered.push(super::conntrack::track(table));
        }
        Action::CtNext => {
            let table = next(flow, action, None, None)?;
            lowered.push(super::conntrack::look_up(table));
        }
        Action::CtCommit { is_blocked, label } => {
            let zone = match flow.datapath {
                Datapath::One(router) if router.kind == DatapathKind::Router => {
                    let zone = names.zone(router, NatSide::Source);
                    Zone::Number(zone.ok_or(LowerError::NoZone)?)
                }
                _ => super::conntrack::port_zone(),
            };
            let commit = super::conntrack::keep(zone, *is_blocked, *label);
            lowered.push(match flow.stage {
                Stage::LsInStateful if !is_blocked => super::conntrack::with_free_port(commit),
                _ => OfAction::Ct(commit),
            });
        }
        Action::Log {
            name,
            severity,
            verdict,
            meter,
        } => {
            let rate = meter.as_deref().and_then(|meter| names.rate(meter));
            let report = AclLog {
                name: name.to_string(),
                severity: *severity,
                verdict: *verdict,
                pipeline: flow.stage.pipeline(),
            };
            lowered.push(OfAction::Controller(Controller {
                userdata: report.encode(),
                meter: rate.map(meter::meter_of_rate).or(Kind::AclLog.meter()),
                ..Controller::default()
            }));
        }
        Action::Affinity { .. } => lowered.push(resubmit(table::AFFINITY)),
        Action::CtLbTo { .. } => {
            let group = names.group().ok_or(LowerError::NoGroup)?;
            if let Datapath::One(datapath) = &flow.datapath
                && datapath.kind == DatapathKind::Router
            {
                // The group's buckets read the conntrack zone from this register. In a switch it
                // holds the port's zone already, so only a router has to set it.
                let zone = names.zone(*datapath, NatSide::Destination);
                let zone = zone.ok_or(LowerError::NoZone)?;
                lowered.push(OfAction::set(OfField::Reg(register::OFPORT), zone));
            }
            // With session affinity, the group selects an endpoint only for clients that have none
            // yet.
            lowered.push(match flow.actions.iter().any(is_affinity) {
                true => resubmit(table::ENDPOINT),
                false => OfAction::Group(group.get()),
            });
        }
        Action::CtNat {
            side,
            address,
            ports,
        } => {
            let table = next(flow, action, None, None)?;
            let zone = match &flow.datapath {
                Datapath::One(datapath) => names.zone(*datapath, *side),
                Datapath::Every(_) => None,
            };
            let zone = zone.ok_or(LowerError::NoZone)?;
            let nat = super::conntrack::nat(*side, (*address, *ports), zone, table);
            // This packet may be one copy of a flood. Open vSwitch does not undo a translation
            // between the buckets of a group, so all later copies would have the new address too.
            let may_be_copy = flow.stage == Stage::LsOutUnsnat && address.is_some();
            lowered.push(match may_be_copy {
                true => OfAction::Clone(vec![nat]),
                false => nat,
            });
        }
        Action::DecrementTtl => lowered.push(OfAction::DecTtl),
        Action::Forward { node } => forward(node, names, lowered)?,
        Action::Deliver { datapath, port } => {
            let port = deliver(datapath, port, names, lowered)?;
            lowered.extend([
                OfAction::set(OfField::Reg(register::OUTPORT), port.get()),
                resubmit(table::OUTPUT),
            ]);
        }
        Action::Locate { datapath, port } => {
            let _the_routers_own = deliver(datapath, port, names, lowered)?;
            lowered.extend([
                OfAction::set(OfField::Reg(register::OUTPORT), 0u8),
                resubmit(Stage::LsInLocate.table()),
            ]);
        }
    }
    Ok(())
}

/// Returns the action that checks a packet's length. A switch checks a copy: see
/// `unit/packet_length.rs`.
fn check_length(stage: Stage, destination: Part, bytes: u16) -> OfAction {
    let destination = subfield(destination);
    let check = OfAction::CheckPacketLarger { bytes, destination };
    match stage {
        Stage::LsInCheckPortSec => OfAction::Clone(vec![check, resubmit(table::TOO_LONG)]),
        _ => check,
    }
}

const fn is_affinity(action: &Action) -> bool {
    matches!(action, Action::Affinity { .. })
}

/// Returns the action that continues in this table.
pub(crate) const fn resubmit(table: TableId) -> OfAction {
    OfAction::Resubmit { table: table.get() }
}

/// Returns the table in which `output` continues. A router's packets go straight to its egress
/// pipeline, because a router port is never on another node than the router.
fn output(flow: &LogicalFlow) -> TableId {
    match (flow.stage.pipeline(), kind(&flow.datapath)) {
        (Pipeline::Ingress, DatapathKind::Switch) => table::OUTPUT,
        (Pipeline::Ingress, kind @ DatapathKind::Router) => {
            Stage::first(kind, Pipeline::Egress).map_or(table::DELIVER, Stage::table)
        }
        (Pipeline::Egress, _) => table::DELIVER,
    }
}

fn next(
    flow: &LogicalFlow,
    action: &Action,
    pipeline: Option<Pipeline>,
    table: Option<u8>,
) -> Result<TableId, LowerError> {
    let stage = match table {
        None => flow.stage.following(),
        Some(number) => {
            let pipeline = pipeline.unwrap_or(flow.stage.pipeline());
            Stage::find(kind(&flow.datapath), pipeline, number)
        }
    };
    stage.map(Stage::table).ok_or_else(|| LowerError::NoStage {
        action: action.clone(),
    })
}

fn assign(destination: Part, value: u128, lowered: &mut Vec<OfAction>) {
    let bits = subfield(destination);
    if matches!(bits.field, OfField::NdReserved | OfField::NdOptionsType) {
        set_by_stack(bits, value, lowered);
        return;
    }
    let value = value.checked_shl(bits.offset.into()).unwrap_or(0);
    lowered.push(set_bits(bits.field, value, bits.mask()));
    // Open vSwitch never sends a packet out of its input port. So the input port is cleared if the
    // packet may return there.
    let loopback = 1;
    if destination.field() == Field::Flags && value & loopback != 0 {
        lowered.push(forget_ingress_port());
    }
}

/// Sets a field through the stack.
///
/// With the kernel datapath, Open vSwitch refuses `set_field` and `move` for these two fields,
/// although it could change such packets in userspace. It accepts values from the stack
/// (`ofproto-dpif.c`, `check_actions`). The register keeps its value.
pub(crate) fn set_by_stack(bits: Subfield, value: u128, lowered: &mut Vec<OfAction>) {
    let scratch = Subfield::new(OfField::Reg(0), 0, bits.bits);
    lowered.extend([
        OfAction::Push(scratch),
        set_bits(scratch.field, value, scratch.mask()),
        OfAction::Push(scratch),
        OfAction::Pop(bits),
        OfAction::Pop(scratch),
    ]);
}

/// Returns the action that sends the packet to the controller, with a request to replace it by an
/// ICMP error or a TCP reset. `actions` then run on the new packet.
fn punt(
    flow: &LogicalFlow,
    with: Replacement,
    actions: &[Action],
    names: &mut dyn Names,
) -> Result<OfAction, LowerError> {
    let mut request = Request {
        opcode: with.into(),
        // The default type and code: host unreachable, or address unreachable in IPv6.
        message: match with {
            Replacement::Icmp6 | Replacement::Icmp6Error => (1, 3),
            _ => (3, 1),
        },
        frag_mtu: 0,
        actions: Vec::new(),
    };
    let mut rest = Vec::new();
    for action in actions {
        // Constant ICMP fields go into the request. The switch runs all other actions on the
        // created packet.
        match action {
            Action::Assign { destination, value } if is_icmp(*destination) => {
                let value = u8::try_from(*value).unwrap_or(0);
                match destination.field() {
                    Field::Icmp4Type | Field::Icmp6Type => request.message.0 = value,
                    _ => request.message.1 = value,
                }
            }
            Action::FragMtu { mtu, .. } => request.frag_mtu = *mtu,
            other => rest.push(other.clone()),
        }
    }
    request.actions = lower_list(flow, &rest, names)?;
    Ok(request.action()?)
}

fn is_icmp(part: Part) -> bool {
    let field = part.field();
    let is_one = matches!(
        field,
        Field::Icmp4Type | Field::Icmp4Code | Field::Icmp6Type | Field::Icmp6Code
    );
    is_one && part.width() == field.width()
}

/// Adds actions that send the packet through the tunnel with this datapath's key. The receiving
/// node finds the port.
fn forward(
    node: &Arc<str>,
    names: &mut dyn Names,
    lowered: &mut Vec<OfAction>,
) -> Result<(), LowerError> {
    let address = names.tunnel_address(node);
    let address = address.ok_or_else(|| LowerError::UnknownNode { node: node.clone() })?;
    lowered.push(OfAction::Move {
        source: Subfield::new(OfField::Metadata, 0, KEY_BITS),
        destination: Subfield::new(OfField::TunId, 0, KEY_BITS),
    });
    lowered.push(set_tunnel(address));
    lowered.push(resubmit(table::SENDER));
    lowered.push(OfAction::Output(PortNo::from_u16(TUNNEL_OFPORT)));
    Ok(())
}

/// Adds actions that move the packet to another datapath and clear its registers. Returns the key
/// of the port.
fn deliver(
    datapath: &Arc<str>,
    port: &Arc<str>,
    names: &mut dyn Names,
    lowered: &mut Vec<OfAction>,
) -> Result<PortKey, LowerError> {
    let unknown = || LowerError::UnknownDelivery {
        datapath: datapath.clone(),
        port: port.clone(),
    };
    let (datapath, port) = names.delivery(datapath, port).ok_or_else(unknown)?;
    let registers = [OfField::XxReg(0), OfField::XxReg(1), OfField::XReg(4)];
    lowered.extend(registers.map(|register| OfAction::set(register, 0u8)));
    lowered.extend([
        OfAction::set(OfField::Reg(register::FLAGS), 0u8),
        OfAction::set(OfField::Reg(register::INPORT), 0u8),
        // A routed packet may return to its input port.
        forget_ingress_port(),
        OfAction::set(OfField::Metadata, datapath.get()),
    ]);
    Ok(port)
}

/// Width of a datapath's key in bits.
const KEY_BITS: u16 = 24;
