//! The flows of an ACL itself: its verdict, and the clauses that name no set.
//!
//! Must not: depend on the members of its groups and sets.

use std::sync::Arc;

use openflow_rs::{Action as OfAction, Field};
use uuid::Uuid;
use weft_expr::{Action, Symbol};
use weft_schema::keys;

use super::{scope, to};
use crate::acl::model::{Acl, Conditions, PortSet};
use crate::acl::row::switches_of;
use crate::acl::step::Step;
use crate::cell::{self, Reader};
use crate::logical_flow::{Datapath, DatapathRef, LogicalFlow, Owner, Scope};
use crate::lowering::condition;
use crate::pipeline::{DatapathKind, Stage, priority};
use crate::topology::residence::node_of;
use crate::unit::draft::{Draft, physical_flow};

/// The part of a scope whose nodes have a port, or have it not. `None` if there is no such node.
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
        (Some(node), Scope::On { nodes, .. }, false) => Some(Scope::On {
            nodes: nodes.clone(),
            except: Some(node),
        }),
        (Some(_), _, false) => Some(scope.clone()),
    }
}

pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
    let Some(acl) = reader.read(cell::Acl(uuid)).cloned() else {
        return;
    };
    draft.own("ACL", uuid, &acl.name);
    let scope = scope(&acl);
    describe(reader, draft, uuid, &acl);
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
        let verdict = draft.actions(reader, term.stage, &term.verdict);
        add(draft, is_met, verdict);
        let n = u8::try_from(clauses.len() + 1).unwrap_or(u8::MAX);
        for (clause, alternatives) in (2u8..).zip(clauses) {
            for alternative in alternatives.iter().filter(|it| it.set.is_none()) {
                let part = OfAction::Conjunction { id, clause, n };
                add(draft, condition(&alternative.fields), vec![part]);
            }
        }
    }
}

/// Logs replys and errors of the connections that a rule with `log-related` has allowed. Their label identifies the rule.
fn log_related(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid, acl: &Acl) {
    let is_log = |action: &&Action| matches!(action, Action::Log { .. });
    let mut verdicts = acl.terms.iter().flat_map(|term| &term.verdict);
    let Some(log) = verdicts.find(is_log) else {
        return;
    };
    let row = reader.read(cell::AclRow(uuid)).filter(|row| {
        keys::is_true(&row.options, "log-related")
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
        (Stage::LsInAclAfterLb, Stage::LsInArpRsp),
        (Stage::LsOutAcl, Stage::LsOutCheckPortSec),
    ] {
        let mut terms = acl.terms.iter();
        if terms.any(|term| term.stage.pipeline() != stage.pipeline()) {
            let actions = std::iter::once(log.clone()).chain(to(on)).collect();
            add(stage, priority::LOG_RELATED, matches.clone(), actions);
        }
    }
}

/// Adds the logical flows of a rule.
pub(crate) fn describe(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid, acl: &Acl) {
    log_related(reader, draft, uuid, acl);
    let scope = scope(acl);
    let is_limited_to_group = |owner: &PortSet| {
        let mut terms = acl.terms.iter();
        matches!(owner, PortSet::Group(_)) && terms.all(|term| term.ports.contains(owner))
    };
    let datapaths = match acl.owners.iter().any(is_limited_to_group) {
        true => vec![Datapath::Every(DatapathKind::Switch)],
        false => {
            let switches = switches_of(reader, &acl.owners).into_iter();
            let switches = switches.map(|uuid| Datapath::One(DatapathRef::switch(uuid)));
            switches.collect()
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
