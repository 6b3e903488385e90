//! The dependencies and effects of a computed cell, as of its last computation.
//!
//! Must not: take more than two allocations, or more than 4 bytes for a read or a demand. A pod
//! has about a hundred of these.

use super::{CellId, Emitted, Program};

/// See the [module](self).
pub(super) struct Edges<P: Program> {
    /// The cells that it has read, and then those that it demands. Both parts are sorted.
    links: Box<[CellId]>,
    /// Length of the first part.
    reads: u32,
    /// Number of demands for this cell.
    pub(super) demand: u32,
    /// Its members and contributions, sorted.
    others: Box<[Emitted<P>]>,
}

impl<P: Program> Edges<P> {
    /// Returns the cells that it has read, sorted.
    pub(super) fn reads(&self) -> &[CellId] {
        &self.links[..self.reads as usize]
    }

    /// Removes and returns all emissions, sorted.
    pub(super) fn take_emitted(&mut self) -> Vec<Emitted<P>> {
        let mut all = std::mem::take(&mut self.others).into_vec();
        let at = all.partition_point(|it| matches!(it, Emitted::<P>::Member(..)));
        let demands = self.links[self.reads as usize..].iter().copied();
        all.splice(at..at, demands.map(Emitted::<P>::Demand));
        all
    }

    /// Replaces the reads and the emissions. Both are sorted.
    pub(super) fn set(&mut self, reads: &[CellId], emitted: &[Emitted<P>]) {
        let demanded = |it: &Emitted<P>| match it {
            Emitted::<P>::Demand(id) => Some(*id),
            _ => None,
        };
        let demands = emitted.iter().filter_map(demanded).count();
        let mut links = Vec::with_capacity(reads.len() + demands);
        links.extend_from_slice(reads);
        links.extend(emitted.iter().filter_map(demanded));
        let mut others = Vec::with_capacity(emitted.len() - demands);
        others.extend(emitted.iter().filter(|it| demanded(it).is_none()).cloned());
        self.reads = u32::try_from(reads.len()).expect("each read has a number");
        (self.links, self.others) = (links.into(), others.into());
    }
}

impl<P: Program> Default for Edges<P> {
    fn default() -> Self {
        Edges {
            links: Box::default(),
            reads: 0,
            demand: 0,
            others: Box::default(),
        }
    }
}
