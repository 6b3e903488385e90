//! Ports with a maximum packet length. Senders of longer packets get an error with the limit, and so find the path's MTU.
//!
//! A router port with `options:gateway_mtu`:
//!
//! ```text
//!   out   lr_in_ip_routing_ecmp   outport == P                  next: the stages that packets without a limit skip
//!         lr_in_chk_pkt_len       outport == P                  reg9[1] = check_pkt_larger(MTU and Ethernet)
//!         lr_in_larger_pkts       outport == P && reg9[1]       icmp4 { fragmentation needed }, icmp6 { packet too big }
//!   in    lr_in_admission         inport == P                   reg9[1] = check_pkt_larger(…)
//!         lr_in_ip_input          inport == P && reg9[1]        the same errors
//! ```
//!
//! `options:gateway_mtu_bypass` names packets that are not checked, for example TCP, because its segments fit anyway.
//!
//! A switch port with an interface that sends longer packets than tunnels carry, on its node:
//!
//! ```text
//!   ls_in_check_port_sec   inport == P && !reg9[0]   reg9[0] = 1; reg9[1] = check_pkt_larger(MTU and Ethernet); next(this same stage)
//!                          inport == P && reg9[1]    the errors, with the packet's destination as source; the packet continues
//! ```
//!
//! The limit holds for all packets of the port, because only a later stage determines their path. So senders may find a smaller MTU than necessary.
//!
//! `ofproto/trace` with a packet's bytes executes all outputs that follow `check_pkt_larger` (`prune_output_actions` in Open vSwitch). So a switch checks
//! a copy, and answers in table `too_long`. A router has to drop the packet, so there the output follows the check, as in OVN.
//!
//! Must not: fragment, because Open vSwitch does not.

use std::sync::Arc;

use openflow_rs::Match;
use uuid::Uuid;
use weft_expr::{
    Action, Expr, Part, Pipeline, Predicate, Symbol, inport, outport, parse_match, reply,
};

use super::draft::{Draft, physical_flow};
use super::fragments::families;
use crate::cell::{self, Reader};
use crate::logical_flow::{Datapath, DatapathRef, LogicalFlow, NodeSet, Scope};
use crate::lowering::subfield;
use crate::model::RouterPort;
use crate::pipeline::{Stage, table};
use crate::topology::router_port_diagnostic;

/// Adds the checks of a router port.
pub(crate) fn compile(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (port, router_port): (Uuid, &RouterPort),
    mtu: u16,
) {
    let bypass = bypass(reader, port);
    let router = Datapath::One(DatapathRef::router(router_port.router));
    let scope = Scope::On {
        nodes: NodeSet::Domain(router_port.router),
        except: None,
    };
    let mut add = draft.flows(router, &scope);
    let (incoming, outgoing) = (
        inport(router_port.name.clone()),
        outport(router_port.name.clone()),
    );
    let on = || vec![Action::next()];
    add(Stage::LrInIpRoutingEcmp, 50, outgoing.clone(), on());
    let check = Action::check_larger(is_larger(), mtu.saturating_add(ETHERNET));
    for (checking, telling, priority, through) in [
        (Stage::LrInAdmission, Stage::LrInIpInput, 95, incoming),
        (Stage::LrInChkPktLen, Stage::LrInLargerPkts, 100, outgoing),
    ] {
        let look = vec![check.clone(), Action::next()];
        add(checking, 50, through.clone(), look);
        if let Some(bypass) = &bypass {
            // A packet may have been checked on its way in.
            let pass = vec![is_larger().set(0u8), Action::next()];
            add(checking, 55, through.clone() & bypass.clone(), pass);
        }
        let errors = reply::router_too_long(mtu, Stage::LrInIpRouting.number());
        for (family, error) in [Predicate::Ip4, Predicate::Ip6].into_iter().zip(errors) {
            let matches = through.clone() & is_larger().is(1) & family;
            add(telling, priority, matches, vec![error]);
        }
        if telling == Stage::LrInLargerPkts {
            add(telling, 0, through, on());
        }
    }
}

/// Continues after the choice of a route, to the stages that check a packet's length. Without a limit the packet skips them.
pub(crate) fn check_or_skip(mtu: Option<u16>) -> Action {
    match mtu {
        Some(_) => Action::next(),
        None => Action::next_stage(Pipeline::Ingress, Stage::LrInArpResolve.number()),
    }
}

/// Adds the checks for packets of a switch port, which is given by datapath, name and scope. `from_port` matches its packets.
pub(super) fn of_sender(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (datapath, port, here): (Datapath, &Arc<str>, &Scope),
    from_port: &Match,
    mtu: u16,
) {
    let stage = Stage::LsInCheckPortSec;
    let is_seen = Symbol::Reg9.bit(0);
    let again = || Action::next_stage(stage.pipeline(), stage.number());
    let look = vec![
        is_seen.set(1u8),
        Action::check_larger(is_larger(), mtu.saturating_add(ETHERNET)),
        again(),
    ];
    // Multicast packets get no answer, and ports on this node may still receive them.
    let answerable = inport(Arc::clone(port)) & Predicate::Ip & Symbol::EthMcast.is(0);
    draft.flows(datapath, here)(stage, 110, answerable & is_seen.is(0), look);
    let long = inport(Arc::clone(port)) & is_larger().is(1) & Symbol::EthMcast.is(0);
    let families = [Predicate::Ip4, Predicate::Ip6].into_iter().zip(families());
    let bit = subfield(is_larger());
    for ((family, ip), error) in families.zip(reply::sender_too_long(mtu)) {
        let copies = ip.masked(bit.field, bit.mask(), bit.mask());
        let copies = copies.iter().chain(from_port.iter()).copied().collect();
        let answer = draft.actions(reader, stage, std::slice::from_ref(&error));
        draft.physical(here, physical_flow(table::TOO_LONG, 100, copies, answer));
        draft.describe(LogicalFlow {
            datapath,
            stage,
            priority: 120,
            matches: long.clone() & family,
            actions: vec![error, is_larger().set(0u8), again()],
            scope: here.clone(),
            owner: None,
        });
    }
}

/// The register bit for a packet that is longer than the port lets through.
fn is_larger() -> Part {
    Symbol::Reg9.bit(1)
}

/// The packets that `options:gateway_mtu_bypass` names.
fn bypass(reader: &mut Reader<'_>, port: Uuid) -> Option<Expr> {
    let row = reader.read(cell::RouterPortRow(port));
    let row = row.cloned()?;
    let text = row.options.get(BYPASS)?;
    match parse_match(text) {
        Ok(bypass) => Some(bypass),
        Err(error) => {
            let message = format!("{BYPASS} is ignored, so all packets are checked: {error}");
            reader.diagnose(router_port_diagnostic(&row, "options", message));
            None
        }
    }
}

/// Packets that may have any length: OVN's key.
const BYPASS: &str = "gateway_mtu_bypass";
/// Length of the Ethernet header, which the switch counts and an MTU does not.
const ETHERNET: u16 = 14;
