//! Access control: the flows of ACLs.
//!
//! ```text
//!   ls_in_pre_acl ─▶ ls_in_acl ─▶ load balancing ─▶ ls_in_policed ─▶ ls_in_track ─▶ ls_in_acl_after_lb ─▶ ls_in_stateful
//!                                                   ls_out_policed ─▶ ls_out_track ─▶ ls_out_acl ─▶ ls_out_stateful
//! ```
//!
//! A port that an ACL is about has a flow in the stages `policed`. Packets of all other ports skip the rest, and their datapath flows stay as they are.
//! Connections are tracked in both directions, because an answer has to be recognized by the port that has asked.
//!
//! A stage with ACLs looks at each packet several times. `reg8` counts the steps: first the state of the connection, then each tier.
//!
//! | flows | unit |
//! | --- | --- |
//! | what every switch has | [`Unit::Common`](crate::compilation::unit::Unit::Common) |
//! | the verdict of an ACL, and its clauses without sets | `Unit::Acl` |
//! | that a packet comes from a port, or goes to it | `Unit::PolicedPort` |
//! | that it has an address of a set | `Unit::AddressSet` |
//!
//! The last three meet in conjunctive matches (ovs-fields(7)). Open vSwitch loses matches if these overlap carelessly. So a flow for `conj_id` matches nothing
//! else, and is on every node that has a clause. No flow counts for two clauses of a match.
//!
//! Must not: list the members of a set in the flows of an ACL.

mod hairpin;
mod port;
mod reply;
mod rule;
mod set;

use openflow_rs::{Action as OfAction, Field, Match};
use weft_expr::{Action, Expr, Predicate, Symbol};

use crate::acl::model::Acl;
use crate::acl::step::{Step, Tier, jump};
use crate::cell::{self, Reader};
use crate::compilation::MAX_PARTS;
use crate::logical_flow::{Datapath, NodeSet, Scope};
use crate::pipeline::register::access::{LABEL, is_tracked, is_untracked, needs_tracking};
use crate::pipeline::register::mode;
use crate::pipeline::{DatapathKind, Stage, priority};
use crate::unit::defaults::shared;
use crate::unit::draft::{Draft, physical_flow};
use crate::unit::fragments::{self, Reassembly};

pub(crate) use port::{compile as compile_port, mark_host};
pub(crate) use rule::{compile as compile_acl, describe as describe_acl};
pub(crate) use set::compile as compile_set;

/// Adds the flows that every switch has: those by which packets skip the stages, and on nodes that have policed ports all others.
pub(crate) fn compile_common(reader: &mut Reader<'_>, draft: &mut Draft) {
    let drops_by_default = reader.is(cell::DefaultDrop);
    let skip = [
        (Stage::LsInPreAcl, Stage::LsInPreLb),
        (Stage::LsInPoliced, Stage::LsInArpRsp),
        (Stage::LsOutPoliced, Stage::LsOutCheckPortSec),
    ];
    for (stage, past) in skip {
        shared(draft, stage).otherwise(to(past));
    }
    let datapath = Datapath::Every(DatapathKind::Switch);
    let scope = Scope::On {
        nodes: NodeSet::Policed,
        except: None,
    };
    reassemble(draft, &scope);
    reply::compile(draft, &scope);
    let mut add = draft.flows(datapath, &scope);
    let (own_host, past) = (Symbol::OriginHost.is(1), to(Stage::LsOutCheckPortSec));
    add(Stage::LsOutPoliced, priority::FROM_HOST, own_host, past);
    track(&mut add, Stage::LsInTrack, Predicate::CtTrk.into());
    track(&mut add, Stage::LsOutTrack, is_tracked().is(1));
    let stages = [
        (Stage::LsInAcl, Stage::LsInPreLb),
        (Stage::LsInAclAfterLb, Stage::LsInArpRsp),
        (Stage::LsOutAcl, Stage::LsOutCheckPortSec),
    ];
    for (stage, past) in stages {
        check_connections(&mut add, stage, past);
        end_tiers(&mut add, stage, drops_by_default);
    }
    end_stateless_step(&mut add);
    hairpin::compile_common(&mut add);
    commit_connections(&mut add, Stage::LsInStateful);
    commit_connections(&mut add, Stage::LsOutStateful);
}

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

/// Lets ACLs judge a datagram by its first fragment, unless its connection decides. Only the userspace datapath has tracked fragments.
fn reassemble(draft: &mut Draft, scope: &Scope) {
    for whole in [
        Reassembly::AclBeforeLb,
        Reassembly::AclAfterLb,
        Reassembly::AclOfReceiver,
    ] {
        whole.compile(draft, scope);
        for ip in fragments::families() {
            let pending = Step::Connection.limit(whole.pending(ip));
            let matches = pending.masked(Field::CtState, TRACKED, TRACKED);
            let table = whole.stage().table();
            let flow = physical_flow(table, priority::ACL_FRAGMENT, matches, whole.actions());
            draft.physical(scope, flow);
        }
    }
}

/// Adds the flows that pass or drop a packet because of its connection, and those that lead from tier to tier. `on`: the stage where allowed packets of known
/// connections continue.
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
        // Packets of the host get here only if ACLs apply to the port's packets to that address, so
        // that replies have to be known. No later generation may deny the connection.
        let pass = vec![mode::set(0), Action::next()];
        add(priority::HOST_PASSES, Symbol::OriginHost.is(1), pass);
    }
    let first = Step::FIRST_TIER.enter(stage);
    add(priority::FIRST_TIER, Expr::True, first);
}

/// Adds the flows for packets that no ACL of a tier applies to.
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

/// Adds the flows for packets that `allow-stateless` applies to, and for those that were asked about it in vain.
fn end_stateless_step(add: &mut impl AddFlow) {
    let mut unmatched =
        |stage, actions| add(stage, priority::DEFAULT, Step::Stateless.matches(), actions);
    let track = |stage| Step::Connection.enter(stage);
    unmatched(Stage::LsInAclAfterLb, track(Stage::LsInTrack));
    unmatched(Stage::LsOutAcl, track(Stage::LsOutTrack));
    // Before load balancing, ls_in_pre_acl tracks connections.
    let stage = Stage::LsInPreAcl;
    unmatched(Stage::LsInAcl, vec![needs_tracking().set(1), jump(stage)]);
    let returned = needs_tracking().is(1) & Predicate::Ip;
    let track = vec![Step::Connection.set(), Action::CtNext];
    add(stage, priority::EARLY_TRACK_AGAIN, returned, track);
    // A packet that was allowed there without tracking stays untracked after load balancing.
    let (stage, allowed) = (Stage::LsInPoliced, is_untracked().is(1));
    let mut evaluate = vec![LABEL.set(0)];
    evaluate.extend(Step::FIRST_TIER.enter(Stage::LsInAclAfterLb));
    add(stage, priority::STATELESS_EARLY, allowed, evaluate);
}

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

/// TCP packets from the server of a connection that began before it was tracked. If one of them were committed, ACLs would take the client's packets for
/// answers. Only the ports distinguish the two ends: clients have one from 32768 on.
fn unknown_reply() -> Expr {
    let without_syn = Symbol::TcpFlags.bit(1).is(0);
    Symbol::CtNew.is(1) & without_syn & Symbol::TcpSrc.bit(15).is(0) & Symbol::TcpDst.bit(15).is(1)
}

/// Messages without which a port reaches nothing. No ACL applies to them, as in OVN.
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

/// Actions that prepare a packet for a stage with ACLs. `modes`: bits of [`mode`].
fn begin(modes: u32) -> Vec<Action> {
    vec![LABEL.set(0), mode::set(modes), Step::Connection.set()]
}

fn to(stage: Stage) -> Vec<Action> {
    vec![jump(stage)]
}

/// The nodes that need the flows of an ACL.
pub(crate) fn scope(acl: &Acl) -> Scope {
    let (groups, switches) = (acl.groups.clone(), acl.switches.clone());
    Scope::On {
        nodes: NodeSet::Grouped { groups, switches },
        except: None,
    }
}

/// Adds parts of conjunctive matches. A flow has a maximum size, so these may be several flows with one match; each node combines them.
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

/// The bit of `ct_state` for a tracked packet.
const TRACKED: u32 = 1 << 5;
