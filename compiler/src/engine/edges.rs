//! The dependencies and effects of a computed cell, as of its last computation.
//!
//! ```text
//!   read… │ (target, payload)…
//! ```
//!
//! Each emission is a pair of numbers. Its *payload* is the number of its member or contribution in
//! a [`Pool`], because most cells of a port emit the same few: the port itself, and its node.
//!
//! Must not: take more than one allocation. A pod has about a hundred reads and emissions.

use super::pool::Pool;
use super::{CellId, Emission, Emitted, Program};

/// See the [module](self).
#[derive(Default)]
pub(super) struct Edges {
    /// The cells that it has read, and then its emissions. Both parts are sorted.
    links: Box<[u32]>,
    /// Length of the first part.
    reads: u32,
    /// Number of demands for this cell.
    pub(super) demand: u32,
}

/// The members and contributions that computed cells emit.
#[derive(Debug)]
pub(super) struct Payloads<P: Program> {
    members: Pool<P::Member>,
    contributions: Pool<P::Contribution>,
}

impl Edges {
    /// Returns the cells that it has read, sorted.
    pub(super) fn reads(&self) -> &[CellId] {
        &self.links[..self.reads as usize]
    }

    /// Replaces the reads and the emissions, and returns the emissions before. All are sorted.
    pub(super) fn replace<P: Program>(
        &mut self,
        reads: &[CellId],
        emitted: &[Emitted<P>],
        payloads: &mut Payloads<P>,
    ) -> Vec<Emitted<P>> {
        let mut links = Vec::with_capacity(reads.len() + 2 * emitted.len());
        links.extend_from_slice(reads);
        links.extend(emitted.iter().flat_map(|it| payloads.add(it)));
        let (before, _) = self.links[self.reads as usize..].as_chunks();
        let before = before.iter().map(|it| payloads.release(*it)).collect();
        self.reads = u32::try_from(reads.len()).expect("each read has a number");
        self.links = links.into();
        before
    }
}

impl<P: Program> Payloads<P> {
    pub(super) fn new() -> Payloads<P> {
        Payloads {
            members: Pool::default(),
            contributions: Pool::default(),
        }
    }

    fn add(&mut self, emitted: &Emitted<P>) -> [u32; 2] {
        match emitted {
            Emission::Member(target, member) => [*target, self.members.add(member)],
            Emission::Demand(target) => [*target, NONE],
            Emission::Contribution(it) => [NONE, self.contributions.add(it)],
        }
    }

    /// Reverts [`Payloads::add`].
    fn release(&mut self, pair: [u32; 2]) -> Emitted<P> {
        match pair {
            [NONE, it] => Emission::Contribution(Box::new(self.contributions.release(it))),
            [target, NONE] => Emission::Demand(target),
            [target, member] => Emission::Member(target, self.members.release(member)),
        }
    }
}

/// The target of a contribution, and the payload of a demand.
const NONE: u32 = u32::MAX;
