//! Typed access to cells, for the function that computes one of them: the *current cell*.
//!
//! `reader.read(cell::SwitchPort(port))` returns the value of another cell, which the engine caches
//! (`engine.rs`). A *relation* is a set that cells put members into. The engine records the read,
//! and computes the current cell again when that value changes. The effects of `put`, `demand` and
//! `contribute` last until the current cell is dropped, or is computed again without that call.
//!
//! Must not: return anything that the engine has not recorded as read.

use uuid::Uuid;

use super::{Context, Contribution, Emission, Entry as _, Holding, Key, Member, Relation};
use crate::engine::{self, Tally};
use crate::input::Options;

/// Access to other cells for one computation.
pub(crate) type Reader<'a> = engine::Reader<'a, Context>;

impl<'a> Reader<'a> {
    /// How to compile.
    pub(crate) fn options(&self) -> Options {
        self.program().options
    }

    /// The value of a cell.
    pub(crate) fn read<C: Holding>(&mut self, cell: C) -> Option<&C::Value> {
        self.value(cell)
    }

    /// Returns true if a cell holds `true`.
    pub(crate) fn is(&mut self, cell: impl Holding<Value = bool>) -> bool {
        self.read(cell).copied().unwrap_or(false)
    }

    /// The previous value of the cell that is computed, so that unchanged parts can be shared.
    pub(crate) fn before<C: Holding>(&self) -> Option<&'a C::Value> {
        self.old().and_then(C::held)
    }

    /// The members of a relation, sorted.
    pub(crate) fn members<R: Relation>(&mut self, relation: R) -> Vec<R::Member> {
        self.each(relation).cloned().collect()
    }

    /// The members of a relation, sorted, without a copy. Nothing else can be read until the
    /// iterator is dropped.
    pub(crate) fn each<R: Relation>(&mut self, relation: R) -> impl Iterator<Item = &R::Member> {
        let members = self.relation(relation.into()).keys();
        members.filter_map(R::Member::of)
    }

    /// Returns true if a relation has a member.
    pub(crate) fn contains<R: Relation>(&mut self, relation: R, member: R::Member) -> bool {
        self.relation(relation.into()).contains(&member.into())
    }

    /// Number of members of a relation.
    pub(crate) fn count<R: Relation>(&mut self, relation: R) -> usize {
        self.relation(relation.into()).len()
    }

    /// Returns true if a relation has no members.
    pub(crate) fn is_empty<R: Relation>(&mut self, relation: R) -> bool {
        self.relation(relation.into()).is_empty()
    }

    /// The member of a relation that takes precedence over the others: the lowest. With
    /// [`Options::is_first_come`] it is the oldest of those with the lowest rank. Ranks only put
    /// the claims of router ports before those of switch ports.
    pub(crate) fn first<R: Relation>(&mut self, relation: R) -> Option<R::Member> {
        let is_first_come = self.options().is_first_come;
        let members = self.relation(relation.into());
        let first = match is_first_come && members.len() > 1 {
            false => members.first(),
            true => {
                let precedence = |(member, tally): &(&Member, &Tally)| (member.rank(), tally.since);
                let first = members.iter().min_by_key(precedence);
                first.map(|(member, _)| member)
            }
        };
        first.and_then(R::Member::of).cloned()
    }

    /// The rows in a relation, in the order in which they take precedence.
    pub(crate) fn by_precedence(&mut self, relation: impl Relation<Member = Uuid>) -> Vec<Uuid> {
        let is_first_come = self.options().is_first_come;
        let members = self.relation(relation.into()).iter();
        let mut rows: Vec<(u32, Uuid)> = members
            .filter_map(|(member, tally)| Some((tally.since, *Uuid::of(member)?)))
            .collect();
        if is_first_come {
            rows.sort_unstable();
        }
        rows.into_iter().map(|(_, row)| row).collect()
    }

    /// Puts a member into a relation.
    pub(crate) fn put<R: Relation>(&mut self, relation: R, member: R::Member) {
        self.emit(Emission::member(relation, member));
    }

    /// Like `put`, for the arbiter of a relation. See [`engine::Program::arbiter`].
    pub(crate) fn put_back<R: Relation>(&mut self, relation: R, member: R::Member) {
        self.emit_back(relation.into(), member.into());
    }

    /// Makes the engine compute another cell and keep it up to date, even if no cell reads it.
    pub(crate) fn demand(&mut self, cell: impl Into<Key>) {
        self.emit(Emission::demand(cell));
    }

    /// Adds a request or a fact to the [context](Context), such as the request for a number.
    pub(crate) fn contribute(&mut self, contribution: Contribution) {
        self.emit(Emission::Contribution(contribution));
    }

    /// Counts a unit that is compiled.
    pub(crate) fn count_unit(&mut self) {
        self.program_mut().units_compiled += 1;
    }

    /// Counts flows that are encoded.
    pub(crate) fn count_encoded(&mut self, flows: usize) {
        self.program_mut().flows_encoded += flows;
    }
}
