//! ACLs for *hairpin* packets: a pod connects to a Service, and is itself the chosen endpoint.
//!
//! Such packets normally skip the ACLs. But the policies of administrators (ClusterNetworkPolicy)
//! apply to them as if they were between two pods. The stage `ls_in_hairpin` replaces their source
//! address, after which no ACL would recognize the pod. So the packet first takes a detour through
//! the ACLs of both directions, with the bit [`mode::HAIRPIN`] set:
//!
//! ```text
//!   ls_in_hairpin ─▶ ls_out_acl ─▶ ls_in_acl_after_lb ─▶ ls_in_stateful ─▶ ls_in_hairpin again
//!                    as receiver   as sender             commit, or drop
//! ```
//!
//! A NetworkPolicy never denies the connection, nor does one of Cilium's. If one selects the pod,
//! its tier allows the connection, so baseline policies are not evaluated.
//!
//! A *tier* is a group of ACLs, and a *step* is the state of a packet in a stage with ACLs
//! (`acl/step.rs`). The tiers run in this order: administrators, NetworkPolicies, baseline.
//!
//! Must not: add the detour for a port that no administrator's policy applies to.

use std::sync::Arc;

use weft_expr::{Action, Expr, Predicate, Symbol, inport, outport};

use super::{AddFlow, begin, to};
use crate::network::model::SwitchPort;
use crate::output::expression::{ct_commit, destined_to, sent_from};
use crate::pipeline::priority;
use crate::pipeline::register::{balancing, mode};
use crate::pipeline::stage::Stage;
use crate::policy::acl::model::{Acl, Term};
use crate::policy::acl::step::{Step, Tier};

/// Adds the flows that lead a hairpin packet from each stage of the detour to the next. All ports
/// of a node share them.
pub(super) fn compile_common(add: &mut impl AddFlow) {
    let mut add = |stage, priority, which: Expr, actions| {
        add(stage, priority, which & is_hairpin(1), actions)
    };
    let admin_tier = |stage| Step::Tier(Tier::ADMIN).enter(stage);
    let (stage, begun) = (Stage::LsOutAcl, Step::Connection.matches());
    add(stage, priority::HAIRPIN_TIERS, begun, admin_tier(stage));
    let (stage, denied) = (Stage::LsOutStateful, Step::Denied.matches());
    let drop = to(Stage::LsInStateful);
    add(stage, priority::HAIRPIN_DENIED, denied, drop);
    let as_sender = admin_tier(Stage::LsInAclAfterLb);
    add(stage, priority::HAIRPIN_ALLOWED, Expr::True, as_sender);
    let (stage, resume) = (Stage::LsInArpRsp, to(Stage::LsInHairpin));
    add(stage, priority::HAIRPIN_RESUME, Expr::True, resume);
}

/// Adds the flows of one port. They start the detour, send replies through connection tracking, and
/// allow the connection in the tier of NetworkPolicies. `terms` are those that apply to the port,
/// and `modes` has the bits of [`mode`] that all its packets get.
pub(super) fn compile_port(
    add: &mut impl AddFlow,
    port: &SwitchPort,
    terms: &[(Arc<Acl>, Term)],
    modes: u32,
) {
    let mut acls = terms.iter().map(|(acl, _)| acl);
    if !acls.any(|acl| acl.is_of_policy && acl.tier.is_of_administrators() && !acl.is_of_cilium) {
        return;
    }
    let from = || inport(Arc::clone(&port.name));
    let begin = || begin(modes | mode::HAIRPIN);
    for (_, ip) in port.ips() {
        let to_itself = sent_from(ip) & destined_to(ip);
        let is_new = balancing::is_balanced().is(1) & is_hairpin(0);
        let actions = [vec![Action::turn_back()], begin(), to(Stage::LsOutAcl)].concat();
        let (stage, matches) = (Stage::LsInHairpin, from() & is_new & to_itself);
        add(stage, priority::HAIRPIN_TO_ACLS, matches, actions);
    }
    let reply = from() & outport(Arc::clone(&port.name)) & Symbol::CtRpl.is(1);
    let actions = [begin(), vec![Action::next()]].concat();
    add(Stage::LsOutPoliced, priority::HAIRPIN_REPLY, reply, actions);
    let namespaced = Step::Tier(Tier::NAMESPACED);
    for stage in [Stage::LsInAclAfterLb, Stage::LsOutAcl] {
        let mut own = terms.iter().filter(|(_, term)| term.stage == stage);
        if own.any(|(acl, term)| term.step == namespaced || acl.is_of_cilium) {
            let matches = from() & namespaced.matches() & is_hairpin(1);
            let allow = vec![Action::next()];
            add(stage, priority::HAIRPIN_SELECTED, matches, allow);
        }
    }
}

/// Adds the flow that commits a hairpin connection with its new source. The port's replies go to
/// that address, and its ACLs before load balancing would not recognize them otherwise.
pub(super) fn commit_returned(add: &mut impl AddFlow, port: &SwitchPort) {
    let returned = inport(Arc::clone(&port.name)) & outport(Arc::clone(&port.name));
    // The search for replies has tracked all packets but a SYN.
    let is_syn = Symbol::TcpFlags.bit(1).is(1) & Symbol::TcpFlags.bit(4).is(0);
    let is_first = is_syn | Symbol::CtNew.is(1) & Predicate::Ip;
    let actions = vec![ct_commit(), Stage::LsOutQos.enter()];
    add(
        Stage::LsOutPoliced,
        priority::HAIRPIN_COMMIT,
        returned & is_first,
        actions,
    );
}

/// Matches packets that are on the detour or have completed it (1), or all others (0).
fn is_hairpin(value: u8) -> Expr {
    mode::bit(mode::HAIRPIN).is(value)
}
