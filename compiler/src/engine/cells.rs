//! The engine's cells (its cached values), by number.
//!
//! Cells are stored in *blocks* of up to [`BLOCK`], and all cells of a block have the same level
//! and kind. So a block stores only what such cells need: keys and values of their own type
//! (`column.rs`), members only for relations, and dependencies only for computed cells.
//!
//! Invariant: a number that became free is not used again before [`Cells::end_run`].

use std::fmt;

use weft_schema::internal::SmallMap;

use super::cell_set::CellSet;
use super::column::{Column, Typed};
use super::edges::Edges;
use super::subjects::{Number, Subjects};
use super::{CELLS_MAX, CellId, Kind, Program, Tally, Upkeep};

/// See the [module](self).
pub(super) struct Cells<P: Program> {
    blocks: Vec<Block<P>>,
    subjects: Subjects<P::Subject>,
    /// By level and kind.
    vacancies: Vec<[Vacancies; 3]>,
    /// Numbers that became free in this run. Queues may still name them.
    freed: Vec<CellId>,
}

struct Block<P: Program> {
    level: usize,
    kind: Kind,
    upkeep: Upkeep,
    states: Vec<State>,
    /// Ends with the last cell that has had a reader. Most units never have one.
    readers: Vec<CellSet>,
    column: Column<P>,
    /// Empty unless the cells are about subjects.
    subjects: Vec<Number>,
    /// Empty unless the cells are relations.
    members: Vec<SmallMap<P::Member, Tally>>,
    /// Empty unless the cells are computed.
    edges: Vec<Edges>,
}

/// Whether a cell exists, and whether a run has to visit it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Current,
    Queued,
    /// The cell was dropped. A key without a subject stays until another cell gets the number.
    Free,
}

/// The places for new cells of one level and kind.
#[derive(Clone, Default)]
struct Vacancies {
    free: Vec<CellId>,
    /// The latest block, which may be full.
    block: Option<usize>,
}

impl<P: Program> Cells<P> {
    pub(super) fn new() -> Cells<P> {
        Cells {
            blocks: Vec::new(),
            subjects: Subjects::new(P::LEVELS),
            vacancies: vec![Default::default(); P::LEVELS],
            freed: Vec::new(),
        }
    }

    /// Adds a cell without a value, and returns its number.
    pub(super) fn insert(&mut self, key: P::Key) -> CellId {
        let (level, kind) = (P::level(&key), P::kind(&key));
        let vacancies = &mut self.vacancies[level][kind as usize];
        let id = vacancies.free.pop().unwrap_or_else(|| {
            let has_room = |block: &usize| self.blocks[*block].states.len() < BLOCK;
            let number = vacancies.block.filter(has_room).unwrap_or_else(|| {
                self.blocks.push(Block::new(&key));
                self.blocks.len() - 1
            });
            vacancies.block = Some(number);
            let id = CellId::try_from(number * BLOCK + self.blocks[number].grow());
            (id.ok().filter(|it| *it < CELLS_MAX)).expect("fewer than 2^31 cells fit in memory")
        });
        let subject = P::subject(&key).map(|it| self.subjects.insert(it, level, id));
        let (block, at) = self.place_mut(id);
        block.states[at] = State::Current;
        if let Some(readers) = block.readers.get_mut(at) {
            *readers = CellSet::NONE;
        }
        match (subject, block.subjects.get_mut(at)) {
            (Some(subject), Some(free)) => *free = subject,
            (Some(subject), None) => block.subjects.push(subject),
            (None, _) => block.column.set_key(at, key),
        }
        id
    }

    /// Frees the number of a cell. The caller has taken its value, members and edges.
    pub(super) fn remove(&mut self, id: CellId) {
        if let Some(subject) = self.subject(id) {
            self.subjects.remove(subject, self.level(id));
        }
        self.set_state(id, State::Free);
        self.freed.push(id);
    }

    /// Lets new cells have the numbers that became free.
    pub(super) fn end_run(&mut self) {
        for id in std::mem::take(&mut self.freed) {
            let (level, kind) = (self.level(id), self.kind(id));
            self.vacancies[level][kind as usize].free.push(id);
        }
    }

    /// Returns all cells, in the order in which they are stored.
    pub(super) fn ids(&self) -> impl Iterator<Item = CellId> {
        let blocks = (0..).step_by(BLOCK).zip(&self.blocks);
        let states = blocks.flat_map(|(first, block)| (first..).zip(&block.states));
        states.filter_map(|(id, state)| (*state != State::Free).then_some(id))
    }

    /// Returns the cell of a level that is about a subject.
    pub(super) fn about(&self, subject: P::Subject, level: usize) -> Option<CellId> {
        self.subjects.find(subject, level)
    }

    /// Returns the number of the subject that a cell is about.
    pub(super) fn subject(&self, id: CellId) -> Option<Number> {
        let (block, at) = self.place(id);
        block.subjects.get(at).copied()
    }

    /// Prepares for look-ups of the other cells about this cell's subject.
    pub(super) fn focus(&mut self, id: CellId) {
        if let Some(subject) = self.subject(id) {
            self.subjects.expect(subject);
        }
    }

    pub(super) fn level(&self, id: CellId) -> usize {
        self.place(id).0.level
    }

    pub(super) fn kind(&self, id: CellId) -> Kind {
        self.place(id).0.kind
    }

    pub(super) fn upkeep(&self, id: CellId) -> Upkeep {
        self.place(id).0.upkeep
    }

    pub(super) fn state(&self, id: CellId) -> State {
        let (block, at) = self.place(id);
        block.states[at]
    }

    pub(super) fn set_state(&mut self, id: CellId, state: State) {
        let (block, at) = self.place_mut(id);
        block.states[at] = state;
    }

    pub(super) fn readers(&self, id: CellId) -> &CellSet {
        let (block, at) = self.place(id);
        block.readers.get(at).unwrap_or(&CellSet::NONE)
    }

    pub(super) fn readers_mut(&mut self, id: CellId) -> &mut CellSet {
        let (block, at) = self.place_mut(id);
        // Single pushes keep the capacity a power of two.
        while block.readers.len() <= at {
            block.readers.push(CellSet::NONE);
        }
        &mut block.readers[at]
    }

    pub(super) fn key(&self, id: CellId) -> P::Key {
        let (block, at) = self.place(id);
        let subject = block.subjects.get(at).map(|it| self.subjects.get(*it));
        block.column.key(at, subject)
    }

    pub(super) fn has_key(&self, id: CellId, key: &P::Key) -> bool {
        let (block, at) = self.place(id);
        block.column.has_key(at, key)
    }

    pub(super) fn has_value(&self, id: CellId) -> bool {
        let (block, at) = self.place(id);
        block.column.has_value(at)
    }

    /// Returns the value of a cell of the type `C`.
    pub(super) fn value<C: Typed<P>>(&self, id: CellId) -> Option<&C::Value> {
        let (block, at) = self.place(id);
        block.column.entries::<C>().1.get(at)?.as_ref()
    }

    /// Returns the values of all cells of the type `C`.
    pub(super) fn values<C: Typed<P>>(&self) -> impl Iterator<Item = &C::Value> {
        let blocks = self.blocks.iter();
        blocks.flat_map(|it| it.column.entries::<C>().1).flatten()
    }

    /// Returns the cells of the type `C` that have a value, and are about no subject.
    pub(super) fn entries<C: Typed<P>>(&self) -> impl Iterator<Item = (&C, &C::Value)> {
        let columns = self.blocks.iter().map(|it| it.column.entries::<C>());
        let entries = columns.flat_map(|(keys, values)| keys.iter().zip(values));
        entries.filter_map(|(key, value)| Some((key, value.as_ref()?)))
    }

    /// Sets the value of a cell, and returns the one before.
    pub(super) fn replace(&mut self, id: CellId, value: Option<P::Value>) -> Option<P::Value> {
        let (block, at) = self.place_mut(id);
        block.column.replace(at, value)
    }

    /// Returns the members of a relation. Other cells have none.
    pub(super) fn members(&self, id: CellId) -> &SmallMap<P::Member, Tally> {
        let (block, at) = self.place(id);
        block.members.get(at).unwrap_or(SmallMap::NONE)
    }

    /// `None` unless the cell is a relation.
    pub(super) fn members_mut(&mut self, id: CellId) -> Option<&mut SmallMap<P::Member, Tally>> {
        let (block, at) = self.place_mut(id);
        block.members.get_mut(at)
    }

    /// Returns the cells that a cell has read, sorted. Only a computed cell has any.
    pub(super) fn reads(&self, id: CellId) -> &[CellId] {
        let (block, at) = self.place(id);
        block.edges.get(at).map_or(&[], Edges::reads)
    }

    /// `None` unless the cell is computed.
    pub(super) fn edges_mut(&mut self, id: CellId) -> Option<&mut Edges> {
        let (block, at) = self.place_mut(id);
        block.edges.get_mut(at)
    }

    fn place(&self, id: CellId) -> (&Block<P>, usize) {
        (&self.blocks[id as usize / BLOCK], id as usize % BLOCK)
    }

    fn place_mut(&mut self, id: CellId) -> (&mut Block<P>, usize) {
        (&mut self.blocks[id as usize / BLOCK], id as usize % BLOCK)
    }
}

impl<P: Program> Block<P> {
    /// Creates an empty block for cells like the one with this key.
    fn new(key: &P::Key) -> Block<P> {
        Block {
            level: P::level(key),
            kind: P::kind(key),
            upkeep: P::upkeep(key),
            states: Vec::new(),
            readers: Vec::new(),
            column: P::column(key),
            subjects: Vec::new(),
            members: Vec::new(),
            edges: Vec::new(),
        }
    }

    /// Makes room for one more cell, except for its key. Returns its position.
    fn grow(&mut self) -> usize {
        self.column.grow();
        match self.kind {
            Kind::Input => {}
            Kind::Computed => self.edges.push(Edges::default()),
            Kind::Relation => self.members.push(SmallMap::default()),
        }
        self.states.push(State::Free);
        self.states.len() - 1
    }
}

impl<P: Program> fmt::Debug for Cells<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cells({} blocks)", self.blocks.len())
    }
}

/// Most cells of a block. A single vector of a hundred thousand cells would be copied when it
/// grows, and reserve space for as many again.
const BLOCK: usize = 256;
