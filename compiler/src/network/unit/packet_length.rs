//! Enforces MTUs. The sender of a packet that is too long gets an ICMP error with the limit, so
//! that path MTU discovery works. Open vSwitch cannot fragment packets.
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
//! `options:gateway_mtu_bypass` is a match for packets that are not checked.
//!
//! A switch port with an interface that can send packets that are too long for a tunnel:
//!
//! ```text
//!   ls_in_check_port_sec   inport == P && !reg9[0]   reg9[0] = 1; reg9[1] = check_pkt_larger(MTU and Ethernet); next(this same stage)
//!                          inport == P && reg9[1]    the errors, with the packet's destination as source; the packet continues
//! ```
//!
//! This check applies to all packets of the port, because it comes before the stage that chooses
//! their path. So a sender may learn a smaller MTU than its path needs. The packet itself is not
//! dropped.
//!
//! `ofproto/trace` with a packet's bytes really executes the outputs that follow `check_pkt_larger`
//! (see `prune_output_actions` in Open vSwitch). To keep a trace from sending packets, a switch
//! checks a copy, and creates the error in the table `too_long`. A router has to drop the long
//! packet, so its output must follow the check, as in OVN.

use std::sync::Arc;

use openflow_rs::Match;
use uuid::Uuid;
use weft_expr::{Action, Expr, Part, Predicate, Symbol, inport, outport, parse_match, reply};

use super::draft::{Draft, physical_flow};
use crate::cells::cell::{self, Reader};
use crate::network::model::RouterPort;
use crate::network::topology::router_port_diagnostic;
use crate::output::logical_flow::{Datapath, LogicalFlow, Scope};
use crate::output::lowering::subfield;
use crate::output::physical::families;
use crate::pipeline::stage::Stage;
use crate::pipeline::{priority, table};

/// Adds the checks for packets that enter or leave by a router port with an MTU.
pub(crate) fn compile(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (port, router_port): (Uuid, &RouterPort),
    mtu: u16,
) {
    let bypass = bypass(reader, port);
    let router = Datapath::router(router_port.router);
    let scope = Scope::domain(router_port.router);
    let mut add = draft.flows(router, &scope);
    let (incoming, outgoing) = (
        inport(router_port.name.clone()),
        outport(router_port.name.clone()),
    );
    let on = || vec![Action::next()];
    let routed = Stage::LrInIpRoutingEcmp;
    add(routed, priority::LIMITED_PORT, outgoing.clone(), on());
    let check = Action::check_larger(is_larger(), mtu.saturating_add(ETHERNET));
    for (checking, telling, priority, through) in [
        (
            Stage::LrInAdmission,
            Stage::LrInIpInput,
            priority::TOO_LONG_IN,
            incoming,
        ),
        (
            Stage::LrInChkPktLen,
            Stage::LrInLargerPkts,
            priority::TOO_LONG_OUT,
            outgoing,
        ),
    ] {
        let look = vec![check.clone(), Action::next()];
        add(checking, priority::LENGTH, through.clone(), look);
        if let Some(bypass) = &bypass {
            // The bit may still be set from the check at the ingress port.
            let pass = vec![is_larger().set(0u8), Action::next()];
            let exempt = through.clone() & bypass.clone();
            add(checking, priority::LENGTH_BYPASS, exempt, pass);
        }
        let errors = reply::router_too_long(mtu, Stage::LrInIpRouting.number());
        for (family, error) in [Predicate::Ip4, Predicate::Ip6].into_iter().zip(errors) {
            let matches = through.clone() & is_larger().is(1) & family;
            add(telling, priority, matches, vec![error]);
        }
        if telling == Stage::LrInLargerPkts {
            add(telling, priority::DEFAULT, through, on());
        }
    }
}

/// Returns the action that follows the choice of an egress port with this MTU. It continues with
/// the stages that check the length, or skips them if there is no MTU.
pub(crate) fn check_or_skip(mtu: Option<u16>) -> Action {
    match mtu {
        Some(_) => Action::next(),
        None => Stage::LrInArpResolve.enter(),
    }
}

/// Adds the check for packets that a switch port sends. `here` is the port's node, and `from_port`
/// matches its packets in OpenFlow.
pub(super) fn of_sender(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (datapath, port, here): (Datapath, &Arc<str>, &Scope),
    from_port: &Match,
    mtu: u16,
) {
    let stage = Stage::LsInCheckPortSec;
    let again = || stage.enter();
    let look = vec![
        is_measured().set(1u8),
        Action::check_larger(is_larger(), mtu.saturating_add(ETHERNET)),
        again(),
    ];
    // Multicast packets must not cause an error, and ports on this node can still receive them.
    let answerable = inport(Arc::clone(port)) & Predicate::Ip & Symbol::EthMcast.is(0);
    let unseen = answerable & is_measured().is(0);
    draft.flows(datapath, here)(stage, priority::SENDER_LENGTH, unseen, look);
    let long = inport(Arc::clone(port)) & is_larger().is(1) & Symbol::EthMcast.is(0);
    let families = [Predicate::Ip4, Predicate::Ip6].into_iter().zip(families());
    let bit = subfield(is_larger());
    for ((family, ip), error) in families.zip(reply::sender_too_long(mtu)) {
        let copies = ip.masked(bit.field, bit.mask(), bit.mask());
        let copies = copies.iter().chain(from_port.iter()).copied().collect();
        let answer = draft.actions(reader, stage, std::slice::from_ref(&error));
        let flow = physical_flow(table::TOO_LONG, priority::LONG_SENT, copies, answer);
        draft.physical(here, flow);
        draft.describe(LogicalFlow {
            datapath,
            stage,
            priority: priority::SENDER_TOO_LONG,
            matches: long.clone() & family,
            actions: vec![error, is_larger().set(0u8), again()],
            scope: here.clone(),
            owner: None,
        });
    }
}

/// The register bit that is set once a sender's packet has been measured.
pub(crate) fn is_measured() -> Part {
    Symbol::Reg9.bit(0)
}

/// The register bit that is set if the packet exceeds the MTU.
pub(crate) fn is_larger() -> Part {
    Symbol::Reg9.bit(1)
}

/// Parses `options:gateway_mtu_bypass`. Returns `None` if it is missing, or invalid and reported.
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

/// OVN's option with a match for packets that are exempt from the MTU.
const BYPASS: &str = "gateway_mtu_bypass";
/// Length of the Ethernet header, which the switch counts and an MTU does not.
pub(crate) const ETHERNET: u16 = 14;
