//! The generation of a node's ACLs: a hash of all its flows in the stages that evaluate policies.
//!
//! A tracked connection stores the generation under which the ACLs last evaluated it. If the node's
//! generation differs, the connection is evaluated again (`acl/flow/reply.rs`). The hash covers the
//! flows of ACLs, ports and address sets, which are compiled separately. So it is computed here,
//! from the node's final flows.
//!
//! Invariant: equal flows have the same generation, so a restart changes none.
//! Must not: read all flows of a node after a change.

use std::hash::BuildHasher;
use std::sync::Arc;

use openflow_rs::{Action, Field, Flow, Match};
use rustc_hash::FxBuildHasher;

use super::CompiledFlow;
use crate::output::physical::set_flag;
use crate::pipeline::register::{generation, mode};
use crate::pipeline::stage::Stage;
use crate::pipeline::{priority, table};

/// See the [module](self).
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) struct Generation {
    /// Sum of the hashes of all flows that count. 0 if there are none.
    sum: u64,
}

impl Generation {
    /// Counts the flows `new` in place of `old`.
    pub(super) fn replace(&mut self, old: &[Arc<CompiledFlow>], new: &[Arc<CompiledFlow>]) {
        self.sum = self.sum.wrapping_sub(hash(old)).wrapping_add(hash(new));
    }

    /// Returns the flows of [`table::GENERATION`]. Both load the generation into a register, and
    /// the first also marks a connection that has stored the same one. A node without ACLs has
    /// none.
    pub(super) fn flows(self) -> Vec<Arc<CompiledFlow>> {
        if self.sum == 0 {
            return Vec::new();
        }
        let number = (self.sum ^ self.sum >> 32) & u64::from(generation::MASK);
        let number = number | u64::from(generation::PRESENT);
        let load = Action::set(Field::Reg(generation::REGISTER), number);
        let is_current = set_flag(Field::Reg(0), mode::CURRENT);
        let current = Match::new().masked(Field::CtMark, number, generation::MASK);
        let flows = [
            (priority::ENTRY, current, vec![is_current, load.clone()]),
            (priority::DEFAULT, Match::new(), vec![load]),
        ];
        let flows = flows.map(|(priority, matches, actions)| Flow {
            table: table::GENERATION.get(),
            priority,
            cookie: 0,
            matches,
            actions,
        });
        let flows = flows.into_iter().flat_map(CompiledFlow::new);
        flows.map(Arc::new).collect()
    }
}

/// Returns whether a flow is part of its node's generation.
pub(super) fn counts(flow: &CompiledFlow) -> bool {
    let tables = [Stage::LsInAclAfterLb, Stage::LsOutAcl].map(|stage| stage.table().get());
    tables.contains(&flow.key().table())
}

fn hash(flows: &[Arc<CompiledFlow>]) -> u64 {
    let counted = flows.iter().filter(|flow| counts(flow));
    let hashes = counted.map(|flow| FxBuildHasher.hash_one(&flow.packed));
    hashes.fold(0, u64::wrapping_add)
}
