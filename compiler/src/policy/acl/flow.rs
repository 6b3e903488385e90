//! The flows of ACLs. This file has those that do not depend on any one ACL, port or set.
//!
//! A port is *policed* if at least one ACL applies to it. Its packets pass these stages, and the
//! packets of all other ports skip them:
//!
//! | job | sent, before load balancing | sent, after it | received |
//! | --- | --- | --- | --- |
//! | select policed ports | `ls_in_pre_acl` | `ls_in_policed` | `ls_out_policed` |
//! | track the connection | `ls_in_pre_acl` | `ls_in_track` | `ls_out_track` |
//! | evaluate ACLs | `ls_in_acl` | `ls_in_acl_after_lb` | `ls_out_acl` |
//! | commit the connection, or drop | | `ls_in_stateful` | `ls_out_stateful` |
//!
//! Both directions are tracked even if only one has ACLs, because replies must be recognized.
//!
//! A packet passes a stage that evaluates ACLs several times, once for each [`Step`]. The first
//! step checks the state of its connection. Each later step evaluates one *tier*: the ACLs with the
//! same number in the column `tier`, from 0 to 3. The first tier that allows or denies decides.
//!
//! An ACL such as `outport == @db && ip4.src == $web && tcp.dst == 5432` is a *conjunctive match*
//! (ovs-fields(7)): each condition is a *clause* with flows of its own, and one more flow has the
//! verdict for packets that meet all clauses. These flows belong to different *units*, the pieces
//! that are compiled separately. So a new member of `@db` or `$web` does not recompile the ACL:
//!
//! | flows | file | unit |
//! | --- | --- | --- |
//! | clause 1: a port, as sender or receiver | `port.rs` | `Unit::PolicedPort` |
//! | clauses with an address set | `set.rs` | `Unit::AddressSet` |
//! | all other clauses, and the verdict | `rule.rs` | `Unit::Acl` |
//!
//! The addresses of a domain name are a clause too, which the node's session writes (`domain.rs`).
//!
//! Invariants, without which Open vSwitch misses matches: the flow with the verdict matches only
//! `conj_id`, it is on every node that has a clause, and no flow serves two clauses of one match.
//!
//! Must not: list the members of a set in the flows of an ACL's own unit.

pub(crate) mod detour;
mod domain;
mod hairpin;
mod peer;
mod port;
mod query;
mod reply;
mod rule;
mod sample;
mod set;

use openflow_rs::{Action as OfAction, Field, Match};
use weft_expr::{Action, Expr, Predicate, Symbol};

use crate::cells::cell::{self, Reader};
use crate::network::unit::defaults::shared;
use crate::network::unit::draft::{Draft, physical_flow};
use crate::network::unit::fragments::Reassembly;
use crate::output::compilation::MAX_PARTS;
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::output::physical::families;
use crate::pipeline::ct_state::TRACKED;
use crate::pipeline::register::access::{LABEL, is_tracked, is_untracked, needs_tracking};
use crate::pipeline::register::mode;
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKind, priority};
use crate::policy::acl::model::Acl;
use crate::policy::acl::step::{Step, Tier};

pub(crate) use port::{compile as compile_port, mark_host};
pub(crate) use rule::{compile as compile_acl, describe as describe_acl};
pub(crate) use set::compile as compile_set;

/// Adds the flows that all switches share. Every node gets those that skip the stages of ACLs. Only
/// nodes with a policed port get the others.
pub(crate) fn compile_common(reader: &mut Reader<'_>, draft: &mut Draft) {
    let drops_by_default = reader.is(cell::DefaultDrop);
    let skip = [
        (Stage::LsInPreAcl, Stage::LsInPreLb),
        (Stage::LsInPoliced, Stage::LsInQos),
        (Stage::LsOutPoliced, Stage::LsOutQos),
    ];
    for (stage, past) in skip {
        shared(draft, stage).otherwise(to(past));
    }
    let datapath = Datapath::Every(DatapathKind::Switch);
    let scope = Scope::on(NodeSet::Policed);
    reassemble(draft, &scope);
    reply::compile(draft, &scope);
    let mut add = draft.flows(datapath, &scope);
    let (own_host, past) = (Symbol::OriginHost.is(1), to(Stage::LsOutQos));
    add(Stage::LsOutPoliced, priority::FROM_HOST, own_host, past);
    track(&mut add, Stage::LsInTrack, Predicate::CtTrk.into());
    track(&mut add, Stage::LsOutTrack, is_tracked().is(1));
    let stages = [
        (Stage::LsInAcl, Stage::LsInPreLb),
        (Stage::LsInAclAfterLb, Stage::LsInQos),
        (Stage::LsOutAcl, Stage::LsOutQos),
    ];
    for (stage, past) in stages {
        check_connections(&mut add, stage, past);
        end_tiers(&mut add, stage, drops_by_default);
    }
    end_stateless_step(&mut add);
    hairpin::compile_common(&mut add);
    peer::compile_common(reader, &mut add);
    commit_connections(&mut add, Stage::LsInStateful);
    commit_connections(&mut add, Stage::LsOutStateful);
}

/// Adds the flows that send IP packets through connection tracking. `is_tracked` matches packets
/// that load balancing has tracked already.
fn track(add: &mut impl AddFlow, stage: Stage, is_tracked: Expr) {
    let mut pass = |priority, matches| add(stage, priority, matches, vec![Action::next()]);
    pass(priority::UNTRACKABLE, Symbol::EthMcast.is(1));
    pass(priority::UNTRACKABLE, neighbours());
    pass(priority::TRACKED_BEFORE, is_tracked & Predicate::Ip);
    pass(priority::DEFAULT, Expr::True);
    add(
        stage,
        priority::TRACK,
        Predicate::Ip.into(),
        vec![Action::CtLb],
    );
}

/// Adds the flows that make the first fragment, which has the ports, decide for its whole datagram.
/// They match tracked fragments, which only the userspace datapath has: the kernel's connection
/// tracking reassembles them.
fn reassemble(draft: &mut Draft, scope: &Scope) {
    for whole in [
        Reassembly::AclBeforeLb,
        Reassembly::AclAfterLb,
        Reassembly::AclOfReceiver,
    ] {
        whole.compile(draft, scope);
        for ip in families() {
            let pending = Step::Connection.limit(whole.pending(ip));
            let matches = pending.masked(Field::CtState, TRACKED, TRACKED);
            let table = whole.stage().table();
            let flow = physical_flow(table, priority::ACL_FRAGMENT, matches, whole.actions());
            draft.physical(scope, flow);
        }
    }
}

/// Adds the flows of [`Step::Connection`]. Replies and related ICMP errors of allowed connections
/// skip the ACLs, and continue in the stage `past`. All other valid packets start the tiers, also
/// those of established connections, so that a changed ACL applies at once.
fn check_connections(add: &mut impl AddFlow, stage: Stage, past: Stage) {
    let mut add = |priority, which: Expr, actions| {
        add(stage, priority, Step::Connection.matches() & which, actions);
    };
    let reply = || Symbol::CtEst.is(1) & Symbol::CtRpl.is(1);
    let is_allowed = || Symbol::CtBlocked.is(0);
    let drop = || vec![Action::Drop];
    add(priority::CT_INVALID, Symbol::CtInv.is(1), drop());
    add(
        priority::CT_BLOCKED,
        reply() & Symbol::CtBlocked.is(1),
        drop(),
    );
    add(priority::CT_REPLY, reply() & is_allowed(), to(past));
    let icmp_error = Symbol::CtRel.is(1);
    add(priority::CT_REPLY, icmp_error & is_allowed(), to(past));
    add(priority::ACL_NEIGHBOURS, neighbours(), to(past));
    if stage == Stage::LsOutAcl {
        // The host may always reach the ports of its node. Its packets only get here if the port's
        // replies to it must be recognized. Without `mode::STORES`, the connection is never
        // evaluated again after a change of ACLs.
        let pass = vec![mode::set(0), Action::next()];
        add(priority::HOST_PASSES, Symbol::OriginHost.is(1), pass);
    }
    let first = Step::FIRST_TIER.enter(stage);
    add(priority::FIRST_TIER, Expr::True, first);
}

/// Adds the flows for packets that match no ACL of a tier. They continue with the next tier. After
/// the last one they are allowed, unless `drops_by_default` (`default_acl_drop` in `NB_Global`) is
/// set.
fn end_tiers(add: &mut impl AddFlow, stage: Stage, drops_by_default: bool) {
    let has_sender_tiers = stage == Stage::LsInAclAfterLb;
    let sender_tiers = Tier::all().filter(|_| has_sender_tiers);
    for step in Tier::all()
        .map(Step::Tier)
        .chain(sender_tiers.map(Step::SenderTier))
    {
        let actions = match step.next_tier() {
            Some(next) => next.enter(stage),
            // Before load balancing nothing is dropped by default: a later ACL may allow it.
            None if drops_by_default && stage != Stage::LsInAcl => {
                vec![Step::Denied.set(), Action::next()]
            }
            None => vec![Action::next()],
        };
        add(stage, priority::DEFAULT, step.matches(), actions);
    }
}

/// Adds the flows that follow [`Step::Stateless`]. Ports with an `allow-stateless` ACL pass this
/// step before connection tracking. If no such ACL matches, the packet goes back to the stage that
/// tracks it, and then enters the ACLs again.
fn end_stateless_step(add: &mut impl AddFlow) {
    let mut unmatched =
        |stage, actions| add(stage, priority::DEFAULT, Step::Stateless.matches(), actions);
    let track = |stage| Step::Connection.enter(stage);
    unmatched(Stage::LsInAclAfterLb, track(Stage::LsInTrack));
    unmatched(Stage::LsOutAcl, track(Stage::LsOutTrack));
    // Before load balancing, ls_in_pre_acl tracks connections.
    let stage = Stage::LsInPreAcl;
    unmatched(Stage::LsInAcl, vec![needs_tracking().set(1), stage.enter()]);
    let returned = needs_tracking().is(1) & Predicate::Ip;
    let track = vec![Step::Connection.set(), Action::CtNext];
    add(stage, priority::EARLY_TRACK_AGAIN, returned, track);
    // A packet that was allowed there without tracking stays untracked after load balancing.
    let (stage, allowed) = (Stage::LsInPoliced, is_untracked().is(1));
    let mut evaluate = vec![LABEL.set(0)];
    evaluate.extend(Step::FIRST_TIER.enter(Stage::LsInAclAfterLb));
    add(stage, priority::STATELESS_EARLY, allowed, evaluate);
}

/// Adds the flows that act on the verdict. An allowed connection is committed, so that its replies
/// pass. A denied packet is dropped. If its connection was established, that is marked as blocked,
/// so that replies are dropped too until an ACL allows it again.
fn commit_connections(add: &mut impl AddFlow, stage: Stage) {
    let denied = || Step::Denied.matches();
    let commit = |is_blocked, label| Action::CtCommit { is_blocked, label };
    let allow = |label| vec![commit(false, label), Action::next()];
    let mut add = |priority, matches, actions| add(stage, priority, matches, actions);
    let established = Symbol::CtEst.is(1) & Symbol::CtBlocked.is(0);
    let block = vec![commit(true, None)];
    add(priority::BLOCK, denied() & established, block);
    add(priority::DENIED, denied(), vec![Action::Drop]);
    let next = || vec![Action::next()];
    add(priority::UNKNOWN_REPLY, unknown_reply(), next());
    let allowed_again = Symbol::CtEst.is(1) & Symbol::CtBlocked.is(1);
    for which in [Symbol::CtNew.is(1), allowed_again] {
        add(priority::COMMIT, which.clone() & LABEL.is(0), allow(None));
        add(priority::COMMIT_LABEL, which, allow(Some(LABEL.whole())));
    }
    add(priority::DEFAULT, Expr::True, next());
}

/// Matches TCP packets that look new to connection tracking, but come from the server of a
/// connection that began before the port was policed. If such a packet were committed, the client's
/// packets would count as replies and skip the ACLs. The packet has no SYN, and goes from a port
/// below 32768 to one of the higher ports that clients use.
fn unknown_reply() -> Expr {
    let without_syn = Symbol::TcpFlags.bit(1).is(0);
    Symbol::CtNew.is(1) & without_syn & Symbol::TcpSrc.bit(15).is(0) & Symbol::TcpDst.bit(15).is(1)
}

/// Matches neighbour discovery and multicast listener messages, without which IPv6 does not work.
/// No ACL applies to them, as in OVN.
fn neighbours() -> Expr {
    let messages = [
        Predicate::Nd,
        Predicate::NdRs,
        Predicate::NdRa,
        Predicate::MldV1,
        Predicate::MldV2,
    ];
    Expr::any(messages)
}

/// Returns actions that reset the registers for a stage with ACLs. `modes` has bits of [`mode`].
fn begin(modes: u32) -> Vec<Action> {
    vec![LABEL.set(0), mode::set(modes), Step::Connection.set()]
}

fn to(stage: Stage) -> Vec<Action> {
    vec![stage.enter()]
}

/// Returns the nodes that need the flows of an ACL.
pub(crate) fn scope(acl: &Acl) -> Scope {
    let (groups, switches) = (acl.groups.clone(), acl.switches.clone());
    Scope::on(NodeSet::Grouped { groups, switches })
}

/// Adds a flow with `conjunction` actions (`parts`), one for each conjunctive match that has a
/// clause with this match. A flow has a maximum size, so a long list becomes several flows here.
/// The flows of all units with the same match are combined later, for each node.
fn add_parts(
    draft: &mut Draft,
    scope: &Scope,
    (stage, priority): (Stage, u16),
    matches: &Match,
    parts: &[OfAction],
) {
    for parts in parts.chunks(MAX_PARTS) {
        let flow = physical_flow(stage.table(), priority, matches.clone(), parts.to_vec());
        draft.physical(scope, flow);
    }
}

/// A function that adds a logical flow: stage, priority, match and actions.
trait AddFlow: FnMut(Stage, u16, Expr, Vec<Action>) {}

impl<F: FnMut(Stage, u16, Expr, Vec<Action>)> AddFlow for F {}
