//! The flows that sample the new connections of an ACL, for IPFIX collectors.
//!
//! ```text
//!   the ACL's verdict ─▶ table sample, with the number of its Sample ─▶ not established: sample(…)
//! ```
//!
//! ACLs are evaluated for established connections too, and the flow with a verdict may match only
//! `conj_id`. So a table of its own tells new connections from the others.
//!
//! Must not: change the packet or its registers.

use openflow_rs::{Action, Field, Match};

use crate::cells::cell::Reader;
use crate::network::unit::draft::{Draft, physical_flow};
use crate::output::logical_flow::Scope;
use crate::output::lowering::resubmit;
use crate::pipeline::ct_state::ESTABLISHED;
use crate::pipeline::{priority, table};
use crate::policy::acl::model::{Acl, Term};
use crate::policy::acl::step::Step;

/// Returns the actions for a packet that matches a term: the call for samples, and the verdict.
pub(super) fn verdict(
    reader: &mut Reader<'_>,
    draft: &Draft,
    acl: &Acl,
    term: &Term,
) -> Vec<Action> {
    let mut actions = draft.actions(reader, term.stage, &term.verdict);
    // An `allow-stateless` ACL is evaluated before connection tracking, and again in its tier. Only
    // the second evaluation samples.
    if let Some(sampling) = acl
        .sampling
        .as_ref()
        .filter(|_| term.step != Step::Stateless)
    {
        let call = vec![Action::set(POINT, sampling.point), resubmit(table::SAMPLE)];
        actions.insert(0, Action::Clone(call));
    }
    actions
}

/// Adds the flow that samples. ACLs that share a row of `Sample` have the same one.
pub(super) fn compile(draft: &mut Draft, scope: &Scope, acl: &Acl) {
    if let Some(sampling) = &acl.sampling {
        let matches =
            Match::new()
                .exact(POINT, sampling.point)
                .masked(Field::CtState, 0u8, ESTABLISHED);
        let actions = sampling.actions.clone();
        draft.physical(
            scope,
            physical_flow(table::SAMPLE, priority::ENTRY, matches, actions),
        );
    }
}

/// The register with `Sample.metadata`, which is unique.
const POINT: Field = Field::Reg(3);
