//! Access to the values of lower levels, which records each value that a computation reads.
//!
//! A *cell* is a cached value under a key, and a *relation* is a cell with a set of members. A cell
//! reads only lower *levels*, and emits members and demands only into higher ones. So the engine
//! (`engine.rs`) can compute each cell once, level by level, when a value that it has read changes.
//!
//! Must not: return a value without recording the read.

use weft_schema::internal::SmallMap;

use super::index::KeyHash;
use super::{CellId, Emission, EmissionOf, Engine, Program, Reads, Tally, Typed, Upkeep};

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

    pub(super) fn finish(self) -> (Reads, Vec<EmissionOf<P>>, Vec<P::Diagnostic>) {
        let all = &mut self.engine.reading[self.first_read..];
        all.sort_unstable();
        let distinct = || all.chunk_by(CellId::eq).map(|it| it[0]);
        let mut reads = Vec::with_capacity(distinct().count());
        reads.extend(distinct());
        self.engine.reading.truncate(self.first_read);
        (reads.into(), self.emitted, self.diagnostics)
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
        let id = self.look_up(cell.to_key());
        self.engine.cells.value::<C>(id)
    }

    /// The members of a relation.
    pub(crate) fn relation(&mut self, key: P::Key) -> &SmallMap<P::Member, Tally> {
        let Engine {
            index,
            cells,
            absent,
            reading,
            ..
        } = &mut *self.engine;
        if P::upkeep(&key) == Upkeep::Sparse && index.find(cells, &key).is_none() {
            reading.push(absent.insert(KeyHash::of(&key), self.id));
            self.check_level(&key);
            return SmallMap::NONE;
        }
        let id = self.look_up(key);
        self.engine.cells.members(id)
    }

    fn check_level(&self, key: &P::Key) {
        assert!(
            P::level(key) < self.level,
            "a cell of level {} reads {key:?}, which is not below it",
            self.level
        );
    }

    fn look_up(&mut self, key: P::Key) -> CellId {
        self.check_level(&key);
        let id = self.engine.current(key);
        let reads = self.engine.reading[self.first_read..].iter();
        if !reads.rev().take(RECENT_READS).any(|it| *it == id) {
            self.engine.reading.push(id);
            // Recorded at once, so that the cell is not dropped while it is in use.
            self.engine.cells.head_mut(id).readers.insert(self.id);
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

    /// Reports a problem for as long as the cell has the value that is being computed.
    pub(crate) fn diagnose(&mut self, diagnostic: P::Diagnostic) {
        self.diagnostics.push(diagnostic);
    }
}

/// Number of preceding reads that are searched for a repeated one. Others are removed at the end.
const RECENT_READS: usize = 32;
