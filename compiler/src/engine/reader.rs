//! Access to the values of lower levels, which records each value that a computation reads.
//!
//! A *cell* is a cached value under a key, and a *relation* is a cell with a set of members. A cell
//! reads only lower *levels*, and emits members and demands only into higher ones. So the engine
//! (`engine.rs`) can compute each cell once, level by level, when a value that it has read changes.
//!
//! Must not: return a value without recording the read.

use weft_schema::internal::SmallMap;

use super::index::KeyHash;
use super::{CellId, Emission, EmissionOf, Engine, Program, Tally, Typed, Upkeep};

/// Access to other cells for one computation of one cell.
pub(crate) struct Reader<'a, P: Program> {
    engine: &'a mut Engine<P>,
    /// The cell that is computed.
    id: CellId,
    level: usize,
    old: Option<&'a P::Value>,
    /// Position of the first read in [`Engine::reading`].
    first_read: usize,
    emitted: Vec<EmissionOf<P>>,
    diagnostics: Vec<P::Diagnostic>,
}

impl<'a, P: Program> Reader<'a, P> {
    pub(super) fn new(
        engine: &'a mut Engine<P>,
        id: CellId,
        key: &P::Key,
        old: Option<&'a P::Value>,
    ) -> Reader<'a, P> {
        Reader {
            first_read: engine.reading.len(),
            engine,
            id,
            level: P::level(key),
            old,
            emitted: Vec::new(),
            diagnostics: Vec::new(),
        }
    }

    /// Sorts the reads, and returns their position in [`Engine::reading`]. The caller removes them.
    pub(super) fn finish(self) -> (usize, Vec<EmissionOf<P>>, Vec<P::Diagnostic>) {
        let reading = &mut self.engine.reading;
        reading[self.first_read..].sort_unstable();
        let mut last = None;
        let repeated = reading.extract_if(self.first_read.., |it| last.replace(*it) == Some(*it));
        repeated.for_each(drop);
        (self.first_read, self.emitted, self.diagnostics)
    }

    /// The number of the cell that is computed.
    pub(crate) fn id(&self) -> CellId {
        self.id
    }

    /// The program. A computation may depend on those parts of its state that never change.
    pub(crate) fn program(&self) -> &P {
        &self.engine.program
    }

    /// The program, to update counters that no computation depends on.
    pub(crate) fn program_mut(&mut self) -> &mut P {
        &mut self.engine.program
    }

    /// The value that the cell had before, so that unchanged parts of it can be shared. The new
    /// value must not depend on it otherwise.
    pub(crate) fn old(&self) -> Option<&'a P::Value> {
        self.old
    }

    /// The value of a cell.
    pub(crate) fn value<C: Typed<P>>(&mut self, cell: C) -> Option<&C::Value> {
        let id = self.look_up(cell.into_key())?;
        self.engine.cells.value::<C>(id)
    }

    /// The members of a relation.
    pub(crate) fn relation(&mut self, key: P::Key) -> &SmallMap<P::Member, Tally> {
        let id = self.look_up(key);
        id.map_or(SmallMap::NONE, |id| self.engine.cells.members(id))
    }

    fn check_level(&self, key: &P::Key) {
        assert!(
            P::level(key) < self.level,
            "a cell of level {} reads {key:?}, which is not below it",
            self.level
        );
    }

    /// Records a read. Returns `None` for a sparse cell that does not exist.
    fn look_up(&mut self, key: P::Key) -> Option<CellId> {
        self.check_level(&key);
        if P::upkeep(&key) != Upkeep::Sparse {
            let id = self.engine.current(key);
            return Some(self.record(id));
        }
        let found = self.engine.index.find(&self.engine.cells, &key);
        if found.is_none() {
            let absent = self.engine.absent.insert(KeyHash::of(&key), self.id);
            self.engine.reading.push(absent);
        }
        found.map(|id| self.record(id))
    }

    /// Records the read of a cell, and returns that cell.
    fn record(&mut self, id: CellId) -> CellId {
        let Engine { cells, reading, .. } = &mut *self.engine;
        let recent = reading.len().saturating_sub(RECENT_READS);
        if reading[recent.max(self.first_read)..].contains(&id) {
            return id;
        }
        reading.push(id);
        // Recorded at once, so that the cell is not dropped while it is in use. Its list of readers
        // may be long, so this cell's own lists decide whether it is in there.
        if cells.reads(self.id).binary_search(&id).is_err() {
            let readers = cells.readers_mut(id);
            if recent <= self.first_read || !readers.contains(self.id) {
                readers.add(self.id);
            }
        }
        id
    }

    /// Emits something for as long as the cell has the value that is being computed.
    pub(crate) fn emit(&mut self, emission: EmissionOf<P>) {
        if let Emission::Member(key, _) | Emission::Demand(key) = &emission {
            assert!(
                P::level(key) > self.level,
                "a cell of level {} emits into {key:?}, which is not above it",
                self.level
            );
        }
        self.emitted.push(emission);
    }

    /// Emits a member into a relation of a lower level. Only an [arbiter](Program::arbiter) may.
    pub(crate) fn emit_back(&mut self, relation: P::Key, member: P::Member) {
        self.emitted.push(Emission::Member(relation, member));
    }

    /// Reports a problem for as long as the cell has the value that is being computed.
    pub(crate) fn diagnose(&mut self, diagnostic: P::Diagnostic) {
        self.diagnostics.push(diagnostic);
    }
}

/// Number of preceding reads that are searched for a repeated one. Others are removed at the end.
const RECENT_READS: usize = 32;
