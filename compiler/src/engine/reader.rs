//! Access to the values of lower levels, which records each value that a computation reads.
//!
//! A *cell* is a cached value under a key, and a *relation* is a cell with a set of members. A cell
//! reads only lower *levels*, and emits members and demands only into higher ones. So the engine
//! (`engine.rs`) can compute each cell once, level by level, when a value that it has read changes.
//!
//! Must not: return a value without recording the read.

use super::{CellId, CellSet, Emission, EmissionOf, Engine, Members, Program, Tally};

/// Access to other cells for one computation of one cell.
pub(crate) struct Reader<'a, P: Program> {
    engine: &'a mut Engine<P>,
    /// The cell that is computed.
    id: CellId,
    level: usize,
    old: Option<&'a P::Value>,
    reads: CellSet,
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
            engine,
            id,
            level: P::level(key),
            old,
            reads: CellSet::default(),
            emitted: Vec::new(),
            diagnostics: Vec::new(),
        }
    }

    pub(super) fn finish(self) -> (CellSet, Vec<EmissionOf<P>>, Vec<P::Diagnostic>) {
        (self.reads, self.emitted, self.diagnostics)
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

    /// The value under a key.
    pub(crate) fn value(&mut self, key: P::Key) -> Option<&P::Value> {
        let id = self.look_up(key);
        self.engine.cell(id).content.value()
    }

    /// The members of a relation.
    pub(crate) fn relation(&mut self, key: P::Key) -> &Members<P::Member, Tally> {
        let id = self.look_up(key);
        self.engine.members_of(id)
    }

    fn look_up(&mut self, key: P::Key) -> CellId {
        assert!(
            P::level(&key) < self.level,
            "a cell of level {} reads {key:?}, which is not below it",
            self.level
        );
        let id = self.engine.current(key);
        if self.reads.insert(id) {
            // Recorded at once, so that the cell is not dropped while it is in use.
            self.engine.cell_mut(id).readers.insert(self.id);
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
