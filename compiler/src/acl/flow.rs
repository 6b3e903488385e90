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
use crate::acl::row::{LAST_TIER, Side, after_sent, begin_tiers, next_tier};
use crate::cell::{self, Reader};
use crate::compilation::MAX_PARTS;
use crate::logical_flow::{Datapath, NodeSet, Scope};
use crate::pipeline::register::access::{
    CONNECTION, DENIED, LABEL, SENT, STEP, UNTRACKED, is_tracked, is_untracked, needs_tracking,
};
use crate::pipeline::register::mode;
use crate::pipeline::{DatapathKind, Stage, register};
use crate::unit::defaults::shared;
use crate::unit::draft::{Draft, physical_flow};
use crate::unit::fragments::{self, Reassembly};

pub(crate) use port::{compile as compile_port, mark_host};
pub(crate) use rule::{compile as compile_acl, describe as describe_acl};
pub(crate) use set::compile as compile_set;

/// Adds the flows that every switch has: those by which packets skip the stages, and on nodes that have policed ports all others.
pub(crate) fn compile_common(reader: &mut Reader<'_>, draft: &mut Draft) {
    let is_closed = reader.is(cell::DefaultDrop);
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
    let own_host = Symbol::OriginHost.is(1);
    let past = to(Stage::LsOutCheckPortSec);
    add(Stage::LsOutPoliced, 120, own_host, past);
    let next = || vec![Action::next()];
    for stage in [Stage::LsInTrack, Stage::LsOutTrack] {
        add(stage, 110, Symbol::EthMcast.is(1), next());
        add(stage, 110, neighbours(), next());
        let is_known = match stage {
            Stage::LsInTrack => Expr::from(Predicate::CtTrk),
            _ => is_tracked().is(1),
        };
        add(stage, 105, is_known & Predicate::Ip, next());
        add(stage, 100, Predicate::Ip.into(), vec![Action::CtLb]);
        add(stage, 0, Expr::True, next());
    }
    let stages = [
        (Stage::LsInAcl, Stage::LsInPreLb),
        (Stage::LsInAclAfterLb, Stage::LsInArpRsp),
        (Stage::LsOutAcl, Stage::LsOutCheckPortSec),
    ];
    for (stage, on) in stages {
        judge_connections(&mut add, stage, on);
        end_tiers(&mut add, stage, is_closed);
    }
    skip_tracking(&mut add);
    hairpin::compile_common(&mut add);
    keep_connections(&mut add, Stage::LsInStateful);
    keep_connections(&mut add, Stage::LsOutStateful);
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
            let matches =
                in_step(whole.pending(ip), CONNECTION).masked(Field::CtState, TRACKED, TRACKED);
            let flow = physical_flow(whole.stage().table(), 65_532, matches, whole.actions());
            draft.physical(scope, flow);
        }
    }
}

/// Adds the flows that pass or drop a packet because of its connection, and those that lead from tier to tier. `on`: the stage where allowed packets of known
/// connections continue.
fn judge_connections(add: &mut impl FnMut(Stage, u16, Expr, Vec<Action>), stage: Stage, on: Stage) {
    let mut add = |priority, which: Expr, actions| {
        add(stage, priority, STEP.is(CONNECTION) & which, actions);
    };
    let answer = || Symbol::CtEst.is(1) & Symbol::CtRpl.is(1);
    let is_open = || Symbol::CtBlocked.is(0);
    add(65_535, Symbol::CtInv.is(1), vec![Action::Drop]);
    let ended = answer() & Symbol::CtBlocked.is(1);
    add(65_534, ended, vec![Action::Drop]);
    add(65_533, answer() & is_open(), to(on));
    // ICMP errors about a connection.
    add(65_533, Symbol::CtRel.is(1) & is_open(), to(on));
    add(65_531, neighbours(), to(on));
    if stage == Stage::LsOutAcl {
        // Packets of the host get here only if ACLs apply to the port's packets to that address, so
        // that replies have to be known. No later generation may deny the connection.
        let pass = vec![mode::set(0), Action::next()];
        add(2, Symbol::OriginHost.is(1), pass);
    }
    add(1, Expr::True, begin_tiers(stage));
}

/// Adds the flows for packets that no ACL of a tier applies to.
fn end_tiers(add: &mut impl FnMut(Stage, u16, Expr, Vec<Action>), stage: Stage, is_closed: bool) {
    for tier in 0..=LAST_TIER {
        let actions = match tier {
            // Later ACLs may still allow the packet.
            LAST_TIER if is_closed && stage != Stage::LsInAcl => {
                vec![STEP.set(DENIED), Action::next()]
            }
            LAST_TIER => vec![Action::next()],
            _ => next_tier(stage, tier),
        };
        add(stage, 0, is_in_tier(tier), actions);
        if stage == Side::Sent.stage() {
            let sent = STEP.is(SENT.saturating_add(tier));
            add(stage, 0, sent, after_sent(tier));
        }
    }
}

/// Adds the flows for packets that `allow-stateless` applies to, and for those that were asked about it in vain.
fn skip_tracking(add: &mut impl FnMut(Stage, u16, Expr, Vec<Action>)) {
    let asked = || STEP.is(UNTRACKED);
    let track = |stage| {
        let track = [STEP.set(CONNECTION)].into_iter();
        track.chain(to(stage)).collect()
    };
    add(Stage::LsInAclAfterLb, 0, asked(), track(Stage::LsInTrack));
    add(Stage::LsOutAcl, 0, asked(), track(Stage::LsOutTrack));
    let again = std::iter::once(needs_tracking().set(1)).chain(to(Stage::LsInPreAcl));
    add(Stage::LsInAcl, 0, asked(), again.collect());
    let in_vain = needs_tracking().is(1) & Predicate::Ip;
    let track = vec![STEP.set(CONNECTION), Action::CtNext];
    add(Stage::LsInPreAcl, 105, in_vain, track);
    let mut judge = vec![LABEL.set(0), STEP.set(CONNECTION + 1)];
    judge.extend(to(Stage::LsInAclAfterLb));
    add(Stage::LsInPoliced, 105, is_untracked().is(1), judge);
}

fn keep_connections(add: &mut impl FnMut(Stage, u16, Expr, Vec<Action>), stage: Stage) {
    let denied = || STEP.is(DENIED);
    let commit = |is_blocked, label| Action::CtCommit { is_blocked, label };
    let allow = |label| vec![commit(false, label), Action::next()];
    let mut add = |priority, matches, actions| add(stage, priority, matches, actions);
    let established = Symbol::CtEst.is(1) & Symbol::CtBlocked.is(0);
    add(120, denied() & established, vec![commit(true, None)]);
    add(110, denied(), vec![Action::Drop]);
    add(105, unknown_answer(), vec![Action::next()]);
    let revived = || Symbol::CtEst.is(1) & Symbol::CtBlocked.is(1);
    let without_label = || LABEL.is(0);
    for which in [Symbol::CtNew.is(1), revived()] {
        add(100, which.clone() & without_label(), allow(None));
        add(90, which, allow(Some(LABEL.whole())));
    }
    add(0, Expr::True, vec![Action::next()]);
}

/// TCP packets from the server of a connection that began before it was tracked. If one of them were committed, ACLs would take the client's packets for
/// answers. Only the ports distinguish the two ends: clients have one from 32768 on.
fn unknown_answer() -> Expr {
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
    vec![LABEL.set(0), mode::set(modes), STEP.set(CONNECTION)]
}

fn to(stage: Stage) -> Vec<Action> {
    vec![Action::next_stage(stage.pipeline(), stage.number())]
}

/// A match for packets that the ACLs of a tier are asked about.
fn is_in_tier(tier: u8) -> Expr {
    STEP.is(tier.saturating_add(1))
}

/// The nodes that need the flows of an ACL.
pub(crate) fn scope(acl: &Acl) -> Scope {
    let (groups, switches) = acl.nodes.clone();
    Scope::On {
        nodes: NodeSet::Grouped { groups, switches },
        except: None,
    }
}

/// A match of a step.
fn in_step(matches: Match, step: u8) -> Match {
    matches.exact(STEP_FIELD, step)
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

/// The register of [`STEP`].
const STEP_FIELD: Field = Field::Reg(register::STEP);
/// The bit of `ct_state` for a tracked packet.
const TRACKED: u32 = 1 << 5;
