//! Packets of a port to itself through a load balancer, under the policies of administrators.
//!
//! ClusterNetworkPolicy applies to such a connection as if it were between two pods. Both
//! directions are evaluated while the packet still has the port's own address as source:
//!
//! ```text
//!   ls_in_hairpin ─▶ ls_out_acl ─▶ ls_in_acl_after_lb ─▶ ls_in_stateful ─▶ ls_in_hairpin again
//! ```
//!
//! A NetworkPolicy never denies the connection. If one selects the pod, it allows the connection,
//! so baseline policies are not evaluated.
//!
//! Must not: add flows for a port that no administrator's policy applies to.

use std::sync::Arc;

use weft_expr::{Action, Expr, Symbol, inport, outport};
use weft_schema::tier::{ADMIN, BASELINE, NAMESPACED};

use super::{begin, is_in_tier, to};
use crate::acl::model::{Acl, Term};
use crate::acl::row::next_tier;
use crate::model::SwitchPort;
use crate::pipeline::Stage;
use crate::pipeline::register::access::{CONNECTION, DENIED, STEP};
use crate::pipeline::register::{balancing, mode};
use crate::unit::location::{destined_to, sent_from};

/// Adds the flows that lead from stage to stage. All ports of a node share them.
pub(super) fn compile_common(add: &mut impl FnMut(Stage, u16, Expr, Vec<Action>)) {
    let first_tier = |stage| next_tier(stage, ADMIN - 1);
    let stage = Stage::LsOutAcl;
    add(
        stage,
        4,
        STEP.is(CONNECTION) & is_hairpin(1),
        first_tier(stage),
    );
    let stage = Stage::LsOutStateful;
    let denied = STEP.is(DENIED) & is_hairpin(1);
    add(stage, 220, denied, to(Stage::LsInStateful));
    add(stage, 210, is_hairpin(1), first_tier(Stage::LsInAclAfterLb));
    add(
        Stage::LsInArpRsp,
        200,
        is_hairpin(1),
        to(Stage::LsInHairpin),
    );
}

/// Adds the flows of a port. `modes`: the bits of [`mode`] that all its packets have.
pub(super) fn compile_port(
    add: &mut impl FnMut(Stage, u16, Expr, Vec<Action>),
    port: &SwitchPort,
    parts: &[(Arc<Acl>, Term)],
    modes: u32,
) {
    let mut acls = parts.iter().map(|(acl, _)| acl);
    if !acls.any(|acl| acl.is_of_policy && [ADMIN, BASELINE].contains(&acl.tier)) {
        return;
    }
    let from = || inport(Arc::clone(&port.name));
    let begin = || begin(modes | mode::HAIRPIN);
    for (_, ip) in port.ips() {
        let to_itself = sent_from(ip.into()) & destined_to(ip.into());
        let is_new = balancing::is_balanced().is(1) & is_hairpin(0);
        let actions = [vec![Action::turn_back()], begin(), to(Stage::LsOutAcl)].concat();
        add(
            Stage::LsInHairpin,
            110,
            from() & is_new & to_itself,
            actions,
        );
    }
    let reply = from() & outport(Arc::clone(&port.name)) & Symbol::CtRpl.is(1);
    let actions = [begin(), vec![Action::next()]].concat();
    add(Stage::LsOutPoliced, 115, reply, actions);
    for stage in [Stage::LsInAclAfterLb, Stage::LsOutAcl] {
        let mut terms = parts.iter().map(|(_, term)| term);
        if terms.any(|term| term.stage == stage && term.step == NAMESPACED + 1) {
            let matches = from() & is_in_tier(NAMESPACED) & is_hairpin(1);
            add(stage, u16::MAX, matches, vec![Action::next()]);
        }
    }
}

fn is_hairpin(value: u8) -> Expr {
    mode::bit(mode::HAIRPIN).is(value)
}
