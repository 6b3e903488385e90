//! The flows that belong to an ACL itself, and not to one of its ports or address sets.
//!
//! An ACL matches a packet if any of its *terms* does. A term with an address set or a list of
//! values is a *conjunctive match* (ovs-fields(7)): each condition is a *clause* with flows of its
//! own. For the term `outport == @db && ip4.src == $web && tcp.dst == 5432`, this file writes two
//! flows:
//!
//! ```text
//!   tcp, tcp_dst=5432   conjunction(ID, 3/3)    a clause that names no set
//!   conj_id=ID          the ACL's actions       the verdict, if all clauses match
//! ```
//!
//! `port.rs` writes clause 1, and `set.rs` the clauses with sets. A term without clauses has no
//! flows here, because each port has a complete flow for it.
//!
//! The file also describes the ACL as logical flows, which only traces use.
//!
//! Must not: depend on the members of the ACL's groups and sets.

use std::sync::Arc;

use openflow_rs::{Action as OfAction, Field};
use uuid::Uuid;
use weft_expr::{Action, Symbol};

use super::{sample, scope, to};
use crate::cells::cell::{self, Reader};
use crate::network::topology::residence::node_of;
use crate::network::unit::draft::{Draft, physical_flow};
use crate::output::logical_flow::{Datapath, LogicalFlow, Owner, Scope};
use crate::output::lowering::condition;
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKind, priority};
use crate::policy::acl::model::{Acl, Conditions, PortSet};
use crate::policy::acl::row::switches_of;
use crate::policy::acl::step::Step;

/// Narrows a scope by `is_chassis_resident`: to the node of the named port, or to all other nodes.
/// Returns `None` if the port must be resident and is on no node.
fn limited(
    reader: &mut Reader<'_>,
    scope: &Scope,
    residence: Option<&(Arc<str>, bool)>,
) -> Option<Scope> {
    let Some((port, is_resident)) = residence else {
        return Some(scope.clone());
    };
    match (node_of(reader, port), scope, *is_resident) {
        (None, _, is_resident) => (!is_resident).then(|| scope.clone()),
        (Some(node), _, true) => Some(Scope::At(node)),
        (Some(node), Scope::On { nodes, .. }, false) => Some(Scope::all_but(nodes.clone(), node)),
        (Some(_), _, false) => Some(scope.clone()),
    }
}

/// Adds the flows of the ACL with this UUID.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
    let Some(acl) = reader.read(cell::Acl(uuid)).cloned() else {
        return;
    };
    draft.own("ACL", uuid, &acl.name);
    let scope = scope(&acl);
    describe(reader, draft, uuid, &acl);
    sample::compile(draft, &scope, &acl);
    for term in &acl.terms {
        let Conditions::Clauses(clauses) = &term.conditions else {
            continue;
        };
        let Some(id) = reader.read(cell::TermNumber(term.uuid)).copied() else {
            continue;
        };
        let is_met = openflow_rs::Match::new().exact(Field::ConjId, id);
        let add = |draft: &mut Draft, matches, actions| {
            let flow = physical_flow(term.stage.table(), acl.priority, matches, actions);
            draft.physical(&scope, flow);
        };
        let verdict = sample::verdict(reader, draft, &acl, term);
        add(draft, is_met, verdict);
        // Clause 1 is the port, so the term's own clauses are numbered from 2.
        let n = u8::try_from(clauses.len() + 1).unwrap_or(u8::MAX);
        for (clause, alternatives) in (2u8..).zip(clauses) {
            for alternative in alternatives.iter().filter(|it| it.set.is_none()) {
                let part = OfAction::Conjunction { id, clause, n };
                add(draft, condition(&alternative.fields), vec![part]);
            }
        }
    }
}

/// Adds the flows for `options:log-related`, which log the replies and ICMP errors of connections
/// that the ACL has allowed. These packets are not evaluated, so the flows recognize the connection
/// by the ACL's `label`. Without a label nothing is logged.
fn log_related(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid, acl: &Acl) {
    let is_log = |action: &&Action| matches!(action, Action::Log { .. });
    let mut verdicts = acl.terms.iter().flat_map(|term| &term.verdict);
    let Some(log) = verdicts.find(is_log) else {
        return;
    };
    let row = reader.read(cell::AclRow(uuid)).filter(|row| {
        row.options.is_true("log-related")
            && matches!(row.action.as_str(), "allow" | "allow-related")
    });
    let Some(label @ 1..) = row.and_then(|row| u32::try_from(row.label).ok()) else {
        return;
    };
    let reply = Symbol::CtEst.is(1) & Symbol::CtRpl.is(1);
    let matches = Step::Connection.matches()
        & (reply | Symbol::CtRel.is(1))
        & Symbol::CtInv.is(0)
        & Symbol::CtBlocked.is(0)
        & Symbol::CtAclLabel.is(label);
    let scope = scope(acl);
    let mut add = draft.flows(Datapath::Every(DatapathKind::Switch), &scope);
    for (stage, on) in [
        (Stage::LsInAclAfterLb, Stage::LsInQos),
        (Stage::LsOutAcl, Stage::LsOutQos),
    ] {
        let mut terms = acl.terms.iter();
        // Replies pass the pipeline opposite to that of the ACL.
        if terms.any(|term| term.stage.pipeline() != stage.pipeline()) {
            let actions = std::iter::once(log.clone()).chain(to(on)).collect();
            add(stage, priority::LOG_RELATED, matches.clone(), actions);
        }
    }
}

/// Adds the logical flows of an ACL. Except for those of `log-related`, they are only shown in
/// traces, and are not lowered to OpenFlow.
pub(crate) fn describe(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid, acl: &Acl) {
    log_related(reader, draft, uuid, acl);
    let scope = scope(acl);
    let is_limited_to_group = |owner: &PortSet| {
        let mut terms = acl.terms.iter();
        matches!(owner, PortSet::Group(_)) && terms.all(|term| term.ports.contains(owner))
    };
    // If every term is limited to the ports of an owning group, the match alone selects the
    // packets, and one flow serves all switches.
    let datapaths = match acl.owners.iter().any(is_limited_to_group) {
        true => vec![Datapath::Every(DatapathKind::Switch)],
        false => {
            let switches = switches_of(reader, &acl.owners).into_iter();
            switches.map(Datapath::switch).collect()
        }
    };
    for form in &acl.logical_forms {
        let Some(scope) = limited(reader, &scope, form.residence.as_ref()) else {
            continue;
        };
        for datapath in &datapaths {
            draft.describe(LogicalFlow {
                datapath: *datapath,
                stage: form.stage,
                priority: acl.priority,
                matches: form.step.matches() & form.matches.clone(),
                actions: form.verdict.clone(),
                scope: scope.clone(),
                owner: Some(Owner { table: "ACL", uuid }),
            });
        }
    }
}
