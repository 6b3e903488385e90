//! An incremental engine: values that are computed from other values, and computed again only when
//! one of those has changed.
//!
//! ```text
//!   inputs ──▶ computed cells ──members──▶ relations ──▶ computed cells ──▶ …
//!   (level 0)  read lower levels           sets, counted
//! ```
//!
//! A *cell* is a value under a key. A [`Program`] defines which keys exist and how each is
//! computed. There are three [kinds](Kind):
//!
//! - An *input* is set from outside.
//! - A *computed* cell reads other cells through a [`Reader`], which records each read as a
//!   dependency. If the new value equals the old one, the cells that read it are not computed again
//!   (early cut-off).
//! - A *relation* is a set of members. Computed cells and inputs emit members into it. The engine
//!   counts how often each member was emitted, so a relation is never recomputed as a whole.
//!
//! A *run* brings all cells up to date after inputs have changed. Every key has a level, and a cell
//! reads lower levels only. The engine works level by level. So it computes each cell at most once
//! in a run, when all values that the cell may read are final. The exception are the cells that
//! lose a conflict, see [`Program::arbiter`].
//!
//! Apart from its value, a computation can *emit* three things. Each holds until the cell is
//! dropped, or is computed again and no longer emits it:
//!
//! - A *member* of a relation at a higher level.
//! - A *demand* for a cell at a higher level, which is then computed although no cell reads it.
//! - A *contribution* to state that the program keeps outside the cells, such as a request for a
//!   unique number. The program responds with [consequences](Consequence), such as setting an input
//!   to that number.
//!
//! A computed cell is dropped as soon as nothing reads or demands it. An input also stays while it
//! has a value, and a relation while it has members. A program may choose another [`Upkeep`].
//!
//! Invariant: a dropped cell emits nothing.
//!
//! Must not: know any key, or import anything of the program that it runs.

mod absent;
mod cell_set;
mod cells;
mod column;
mod edges;
mod index;
mod pool;
mod reader;
mod subjects;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::Hash;

use rustc_hash::FxHashMap;
use weft_schema::internal::SmallMap;

use absent::Absent;
use cells::{Cells, State};
use edges::{Edges, Payloads};
use index::{Index, KeyHash};

pub(crate) use column::{Column, Typed};
pub(crate) use reader::Reader;

/// Identifies a cell for as long as it exists.
pub(crate) type CellId = u32;

/// A program for the engine.
pub(crate) trait Program: Debug + Sized + 'static {
    /// Name of a cell.
    type Key: Clone + Ord + Hash + Debug;
    /// Something that the cells of several levels are about. See [`Program::subject`].
    type Subject: Copy + Eq + Hash;
    /// Value of an input or a computed cell. Clones and comparisons have to be cheap: anything
    /// large is behind an `Arc`.
    type Value: Clone + PartialEq + Debug;
    /// Member of a relation.
    type Member: Clone + Ord + Hash + Debug + 'static;
    /// A cell's contribution to the program's own state, see [`Program::contribute`].
    type Contribution: Clone + Ord + Hash + Debug;
    /// Report of a problem.
    type Diagnostic: Clone + Ord + Debug;

    /// Number of levels.
    const LEVELS: usize;

    /// The level of a key, below [`Program::LEVELS`].
    fn level(key: &Self::Key) -> usize;

    /// The kind of the cell under a key.
    fn kind(key: &Self::Key) -> Kind;

    /// The subject of a key that consists of nothing else. All keys of its level must have one.
    fn subject(key: &Self::Key) -> Option<Self::Subject>;

    /// When the cell under a key exists. The same for all keys of one level and kind.
    fn upkeep(key: &Self::Key) -> Upkeep;

    /// The computed cell that is demanded while a relation has several members. It may emit members
    /// into lower levels, which are then computed again. These must not change the relation.
    fn arbiter(relation: &Self::Key) -> Option<Self::Key>;

    /// Returns an empty column for cells like the one under a key. All keys of one level and kind
    /// must have the same type.
    fn column(key: &Self::Key) -> Column<Self>;

    /// Computes a cell. `None` means that there is nothing under the key. The result must depend on
    /// the key and on what was read, and on nothing else.
    fn compute(reader: &mut Reader<'_, Self>, key: &Self::Key) -> Option<Self::Value>;

    /// Adds a contribution to the program's own state, or removes it. Returns the consequences for
    /// other cells, which the engine applies in order.
    fn contribute(
        &mut self,
        contribution: &Self::Contribution,
        is_added: bool,
    ) -> Vec<Consequence<Self>>;

    /// Called when the value of a computed cell has changed. `None` stands for no value.
    fn replaced(
        &mut self,
        cell: (CellId, &Self::Key),
        old: Option<&Self::Value>,
        new: Option<&Self::Value>,
    );
}

/// How a cell gets its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// It is set from outside, or as a [`Consequence`].
    Input,
    /// [`Program::compute`] returns it.
    Computed,
    /// It is a set, which other cells emit members into.
    Relation,
}

/// What keeps a cell, apart from demands, the value of an input and the members of a relation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Upkeep {
    /// Its readers.
    Read,
    /// Like `Read`, but a read does not create it. For a relation or an input that is empty for
    /// most keys.
    Sparse,
    /// Nothing else. For a computed cell that demands all its readers, and so ends before them.
    Demanded,
}

/// Something that a cell emits. It holds as long as the cell has the value with which it was
/// emitted.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Emission<Key, Member, Contribution> {
    /// A member of the relation under a key.
    Member(Key, Member),
    /// A demand for a computed cell: the engine keeps it up to date, even if no cell reads it.
    Demand(Key),
    /// A contribution to the program's own state.
    Contribution(Contribution),
}

/// The emissions of a program.
pub(crate) type EmissionOf<P> =
    Emission<<P as Program>::Key, <P as Program>::Member, <P as Program>::Contribution>;

/// An emission that names its target by ID, which is much smaller than a key.
/// The ID stays valid, because the emission keeps the target from being dropped.
type Emitted<P> = Emission<CellId, <P as Program>::Member, Box<<P as Program>::Contribution>>;

/// A consequence of a contribution.
#[derive(Debug)]
pub(crate) enum Consequence<P: Program> {
    /// An input has this value now.
    Set(P::Key, Option<P::Value>),
    /// This is emitted.
    Add(EmissionOf<P>),
    /// This is no longer emitted.
    Remove(EmissionOf<P>),
}

/// Record of one member of a relation.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Tally {
    /// How often it was emitted.
    count: u32,
    /// Number of the run since which it has been a member.
    pub(crate) since: u32,
}

/// The cells of a program, and the queues of those that may have to be computed again.
#[derive(Debug)]
pub(crate) struct Engine<P: Program> {
    program: P,
    cells: Cells<P>,
    index: Index,
    absent: Absent,
    payloads: Payloads<P>,
    /// By level: the cells that may have to change.
    queues: Vec<Vec<CellId>>,
    /// The cells that the running computations have read. One that another has started lists its
    /// reads after those of the other. Cells that did not exist are [`Absent`].
    reading: Vec<CellId>,
    /// No queue below this level has a cell.
    lowest: usize,
    /// The highest level at which an arbiter was ever demanded.
    level_of_arbiters: usize,
    /// The members that this run has added or removed, by relation, each with its [`Tally::since`]
    /// before the run. `None` if it was no member then.
    touched_members: FxHashMap<CellId, SmallMap<P::Member, Option<u32>>>,
    /// Number of the current run.
    now: u32,
    diagnostics: BTreeMap<P::Diagnostic, usize>,
    /// The diagnostics of the few cells that have any.
    diagnosed: FxHashMap<CellId, Vec<P::Diagnostic>>,
    /// Diagnostics that were added or removed since [`Engine::take_diagnostics`], and whether they
    /// existed before.
    touched_diagnostics: BTreeMap<P::Diagnostic, bool>,
    computed: usize,
}

impl<P: Program> Engine<P> {
    /// An engine without cells.
    pub(crate) fn new(program: P) -> Engine<P> {
        Engine {
            program,
            cells: Cells::new(),
            reading: Vec::new(),
            index: Index::default(),
            absent: Absent::default(),
            payloads: Payloads::new(),
            queues: vec![Vec::new(); P::LEVELS],
            lowest: 0,
            level_of_arbiters: 0,
            touched_members: FxHashMap::default(),
            now: 0,
            diagnostics: BTreeMap::new(),
            diagnosed: FxHashMap::default(),
            touched_diagnostics: BTreeMap::new(),
            computed: 0,
        }
    }

    /// The program, with its own state.
    pub(crate) fn program(&self) -> &P {
        &self.program
    }

    /// The program, to take the results that it has collected.
    pub(crate) fn program_mut(&mut self) -> &mut P {
        &mut self.program
    }

    /// Sets an input. `difference` gets the old and the new value, and returns the emissions that
    /// are new, and those that have ended.
    pub(crate) fn set_input(
        &mut self,
        key: P::Key,
        value: Option<P::Value>,
        difference: impl FnOnce(
            Option<&P::Value>,
            Option<&P::Value>,
        ) -> (Vec<EmissionOf<P>>, Vec<EmissionOf<P>>),
    ) {
        let id = self.intern(key);
        let old = self.cells.replace(id, value.clone());
        if old == value {
            self.cells.replace(id, old);
            return self.drop_if_dead(id);
        }
        let (added, removed) = difference(old.as_ref(), value.as_ref());
        self.wake_readers(id);
        added.into_iter().for_each(|it| self.emit(it, true));
        removed.into_iter().for_each(|it| self.emit(it, false));
        self.drop_if_dead(id);
    }

    /// Demands a cell for as long as the engine lives.
    pub(crate) fn demand(&mut self, key: P::Key) {
        self.emit(Emission::Demand(key), true);
    }

    /// Brings every cell up to date.
    pub(crate) fn run(&mut self) {
        while let Some(queue) = self.queues.get_mut(self.lowest) {
            match queue.pop() {
                Some(id) => self.refresh_from(id, self.lowest),
                None => self.lowest += 1,
            }
        }
        self.lowest = 0;
        self.cells.end_run();

        // The first run is far larger than all others.
        self.touched_members.shrink_to(SPARE);
        self.reading.shrink_to(SPARE);
        self.queues.iter_mut().for_each(|it| it.shrink_to(SPARE));
        self.now = self.now.saturating_add(1);
    }

    /// The value of a cell, as of the last run.
    pub(crate) fn value<C: Typed<P>>(&self, cell: &C) -> Option<&C::Value> {
        let id = self.index.find(&self.cells, &cell.clone().into_key())?;
        self.cells.value::<C>(id)
    }

    /// The members of a relation, as of the last run.
    pub(crate) fn members(&self, key: &P::Key) -> &SmallMap<P::Member, Tally> {
        let id = self.index.find(&self.cells, key);
        id.map_or(SmallMap::NONE, |id| self.cells.members(id))
    }

    /// The values of all cells of one type, in no particular order.
    pub(crate) fn values<C: Typed<P>>(&self) -> impl Iterator<Item = &C::Value> {
        self.cells.values::<C>()
    }

    /// Like [`Engine::values`], with their keys. Leaves out the cells that are about a subject.
    pub(crate) fn entries<C: Typed<P>>(&self) -> impl Iterator<Item = (&C, &C::Value)> {
        self.cells.entries()
    }

    /// The keys of all cells, in no particular order.
    pub(crate) fn keys(&self) -> impl Iterator<Item = P::Key> {
        self.cells.ids().map(|id| self.cells.key(id))
    }

    /// The key of an existing cell.
    pub(crate) fn key(&self, id: CellId) -> P::Key {
        self.cells.key(id)
    }

    /// Returns whether a cell has a value.
    pub(crate) fn has_value(&self, key: &P::Key) -> bool {
        let id = self.index.find(&self.cells, key);
        id.is_some_and(|id| self.cells.has_value(id))
    }

    /// Calls `read` after a run, with the reader that the cell under `key` would get. This lets a
    /// caller derive details that the cell does not store. The cell keeps its value, its
    /// dependencies and its emissions. Returns `None` if there is no such cell.
    pub(crate) fn reread<T>(
        &mut self,
        key: &P::Key,
        read: impl FnOnce(&mut Reader<'_, P>) -> T,
    ) -> Option<T> {
        let id = self.index.find(&self.cells, key)?;
        let mut reader = Reader::new(self, id, key, None);
        let result = read(&mut reader);
        let (first_read, ..) = reader.finish();
        let reads = self.reading.split_off(first_read);
        let further = Vec::from_iter(only_in(&reads, self.cells.reads(id)).copied());
        self.stop_reading(id, &further);
        Some(result)
    }

    /// Every diagnostic, sorted.
    pub(crate) fn diagnostics(&self) -> impl Iterator<Item = &P::Diagnostic> {
        self.diagnostics.keys()
    }

    /// The diagnostics that are new, and those that are resolved, since this was last called.
    pub(crate) fn take_diagnostics(&mut self) -> (Vec<P::Diagnostic>, Vec<P::Diagnostic>) {
        let (mut added, mut removed) = (Vec::new(), Vec::new());
        for (diagnostic, was) in std::mem::take(&mut self.touched_diagnostics) {
            match (was, self.diagnostics.contains_key(&diagnostic)) {
                (false, true) => added.push(diagnostic),
                (true, false) => removed.push(diagnostic),
                _ => {}
            }
        }
        (added, removed)
    }

    /// Number of computations since this was last called.
    pub(crate) fn take_computed(&mut self) -> usize {
        std::mem::take(&mut self.computed)
    }

    /// Refreshes a cell of a level. Up to the level of arbiters, also refreshes the rest of the
    /// queue. Otherwise a cell would be computed again for each conflict that it loses.
    fn refresh_from(&mut self, first: CellId, level: usize) {
        self.refresh(first);
        while level <= self.level_of_arbiters
            && let Some(next) = self.queues[level].pop()
        {
            self.refresh(next);
        }
    }

    fn refresh(&mut self, id: CellId) {
        if self.cells.state(id) != State::Queued {
            return;
        }
        self.cells.set_state(id, State::Current);
        match self.cells.kind(id) {
            Kind::Relation => self.settle(id),
            Kind::Computed => self.compute(id),
            Kind::Input => {}
        }
    }

    /// Queues the readers of a relation if its members differ from those before the run.
    fn settle(&mut self, id: CellId) {
        let before = self.touched_members.remove(&id).unwrap_or_default();
        let members = self.cells.members(id);
        let is_changed = before
            .iter()
            .any(|(member, was)| members.contains(member) != was.is_some());
        if is_changed {
            self.wake_readers(id);
        }
        self.drop_if_dead(id);
    }

    fn compute(&mut self, id: CellId) {
        self.cells.set_state(id, State::Current);
        self.cells.focus(id);
        let key = self.cells.key(id);
        let old = self.cells.replace(id, None);
        self.computed += 1;
        let mut reader = Reader::new(self, id, &key, old.as_ref());
        let value = P::compute(&mut reader, &key);
        let (first_read, emitted, mut diagnostics) = reader.finish();
        diagnostics.sort();
        diagnostics.dedup();
        let before = self.cells.reads(id);
        let unread = Vec::from_iter(only_in(before, &self.reading[first_read..]).copied());
        self.replace_diagnostics(id, diagnostics);
        let mut emitted = self.resolve_all(emitted);
        // Contributions sort last. So none can drop a target before its member or demand has
        // arrived.
        emitted.sort();
        emitted.dedup();
        let edges = self.cells.edges_mut(id).expect(IS_COMPUTED);
        let before = edges.replace(&self.reading[first_read..], &emitted, &mut self.payloads);
        self.reading.truncate(first_read);
        let removed = Vec::from_iter(only_in(&before, &emitted).cloned());
        let added = match before.is_empty() {
            true => emitted,
            false => only_in(&emitted, &before).cloned().collect(),
        };
        if value == old {
            self.cells.replace(id, old);
        } else {
            self.program
                .replaced((id, &key), old.as_ref(), value.as_ref());
            self.cells.replace(id, value);
            self.wake_readers(id);
        }
        self.emit_all(added, removed);
        // Last, because a cell that only this one has read may be all that demands it.
        self.stop_reading(id, &unread);
    }

    /// Unregisters a cell from those that it no longer reads. [`Reader`] has registered it.
    fn stop_reading(&mut self, reader: CellId, reads: &[CellId]) {
        for read in reads {
            if self.absent.remove(*read, reader) {
                continue;
            }
            self.cells.readers_mut(*read).remove(reader);
            self.drop_if_dead(*read);
        }
    }

    fn replace_diagnostics(&mut self, id: CellId, new: Vec<P::Diagnostic>) {
        let old = match new.is_empty() {
            true => self.diagnosed.remove(&id),
            false => self.diagnosed.insert(id, new.clone()),
        };
        for diagnostic in new {
            self.touch_diagnostic(&diagnostic);
            *self.diagnostics.entry(diagnostic).or_default() += 1;
        }
        for diagnostic in old.into_iter().flatten() {
            self.touch_diagnostic(&diagnostic);
            if let Some(count) = self.diagnostics.get_mut(&diagnostic) {
                *count -= 1;
                if *count == 0 {
                    self.diagnostics.remove(&diagnostic);
                }
            }
        }
    }

    fn touch_diagnostic(&mut self, diagnostic: &P::Diagnostic) {
        if !self.touched_diagnostics.contains_key(diagnostic) {
            let was = self.diagnostics.contains_key(diagnostic);
            self.touched_diagnostics.insert(diagnostic.clone(), was);
        }
    }

    /// Applies emissions that are new or have ended. New ones are first: otherwise a cell might be
    /// dropped that a new one demands again.
    fn emit_all(&mut self, added: Vec<Emitted<P>>, removed: Vec<Emitted<P>>) {
        added.into_iter().for_each(|it| self.apply(it, true));
        removed.into_iter().for_each(|it| self.apply(it, false));
    }

    fn emit(&mut self, emission: EmissionOf<P>, is_added: bool) {
        let emitted = self.resolve(emission);
        self.apply(emitted, is_added);
    }

    /// Like [`Engine::resolve`] for each. Searches once for a relation that gets a run of members.
    fn resolve_all(&mut self, emissions: Vec<EmissionOf<P>>) -> Vec<Emitted<P>> {
        let mut all = Vec::with_capacity(emissions.len());
        let (mut emissions, mut known) = (emissions.into_iter().peekable(), None);
        while let Some(emission) = emissions.next() {
            let is_repeated = matches!(
                (&emission, emissions.peek()),
                (Emission::Member(key, _), Some(Emission::Member(next, _))) if key == next
            );
            let emitted = match (emission, known) {
                (Emission::Member(_, member), Some(id)) => Emission::Member(id, member),
                (emission, _) => self.resolve(emission),
            };
            known = match emitted {
                Emission::Member(id, _) if is_repeated => Some(id),
                _ => None,
            };
            all.push(emitted);
        }
        all
    }

    /// Finds or creates the target of an emission.
    fn resolve(&mut self, emission: EmissionOf<P>) -> Emitted<P> {
        match emission {
            Emission::Member(key, member) => Emission::Member(self.intern(key), member),
            Emission::Demand(key) => Emission::Demand(self.intern(key)),
            Emission::Contribution(it) => Emission::Contribution(Box::new(it)),
        }
    }

    fn apply(&mut self, emitted: Emitted<P>, is_added: bool) {
        match emitted {
            Emission::Member(id, member) => {
                let had_several = self.cells.members(id).len() > 1;
                self.emit_member(id, member, is_added);
                if had_several != (self.cells.members(id).len() > 1)
                    && let Some(arbiter) = P::arbiter(&self.cells.key(id))
                {
                    self.level_of_arbiters = self.level_of_arbiters.max(P::level(&arbiter));
                    self.emit(Emission::Demand(arbiter), !had_several);
                }
            }
            Emission::Demand(id) => self.emit_demand(id, is_added),
            Emission::Contribution(contribution) => {
                for consequence in self.program.contribute(&contribution, is_added) {
                    match consequence {
                        Consequence::Set(key, value) => self.set(key, value),
                        Consequence::Add(emission) => self.emit(emission, true),
                        Consequence::Remove(emission) => self.emit(emission, false),
                    }
                }
            }
        }
    }

    fn emit_member(&mut self, id: CellId, member: P::Member, is_added: bool) {
        let now = self.now;
        let is_unread = self.cells.state(id) != State::Queued && self.cells.readers(id).is_empty();
        let members = self.cells.members_mut(id);
        let members = members.expect("members are emitted into relations only");
        // Most relations are filled before any cell reads them. Then no reader has to be queued,
        // and the change is not recorded.
        if is_added && is_unread {
            let (count, since) = (0, now);
            members.get_or_insert(member, Tally { count, since }).count += 1;
            return;
        }
        let touched = self.touched_members.entry(id).or_default();
        let was = members.get(&member).map(|tally| tally.since);
        // A member that is removed and added again within one run keeps its age. The program may
        // prefer the oldest member.
        let since = touched.get_or_insert(member.clone(), was).unwrap_or(now);
        let tally = members.get_or_insert(member.clone(), Tally { count: 0, since });
        tally.count = match is_added {
            true => tally.count + 1,
            false => tally.count.saturating_sub(1),
        };
        if tally.count == 0 {
            members.remove(&member);
        }
        self.queue(id);
    }

    fn emit_demand(&mut self, id: CellId, is_added: bool) {
        let edges = self.edges(id);
        if is_added {
            edges.demand += 1;
        } else {
            edges.demand = edges.demand.saturating_sub(1);
            self.drop_if_dead(id);
        }
    }

    /// Sets an input that emits nothing.
    fn set(&mut self, key: P::Key, value: Option<P::Value>) {
        if value.is_none() && self.index.find(&self.cells, &key).is_none() {
            return;
        }
        let id = self.intern(key);
        self.cells.replace(id, value);
        self.wake_readers(id);
        self.drop_if_dead(id);
    }

    fn wake_readers(&mut self, id: CellId) {
        if self.cells.readers(id).is_empty() {
            return;
        }
        let readers = std::mem::take(self.cells.readers_mut(id));
        readers.iter().for_each(|reader| self.queue(reader));
        *self.cells.readers_mut(id) = readers;
    }

    fn queue(&mut self, id: CellId) {
        if self.cells.state(id) == State::Current {
            self.cells.set_state(id, State::Queued);
            let level = self.cells.level(id);
            self.queues[level].push(id);
            self.lowest = self.lowest.min(level);
        }
    }

    /// Returns the cell under a key. If there is none, creates it, and queues it if it is computed.
    fn intern(&mut self, key: P::Key) -> CellId {
        if let Some(id) = self.index.find(&self.cells, &key) {
            return id;
        }
        if P::upkeep(&key) == Upkeep::Sparse {
            let readers = Vec::from_iter(self.absent.readers(KeyHash::of(&key)));
            readers.into_iter().for_each(|reader| self.queue(reader));
        }
        let id = self.index.insert(&mut self.cells, key);
        if self.cells.kind(id) == Kind::Computed {
            self.queue(id);
        }
        id
    }

    /// Returns the cell under a key for a reader at a higher level. Computes it first if it is
    /// queued.
    fn current(&mut self, key: P::Key) -> CellId {
        let id = self.intern(key);
        if self.cells.kind(id) == Kind::Computed && self.cells.state(id) == State::Queued {
            self.compute(id);
        }
        id
    }

    /// Drops a cell that nothing reads or demands, unless it is an input with a value or a relation
    /// with members.
    fn drop_if_dead(&mut self, id: CellId) {
        let is_read = !self.cells.readers(id).is_empty();
        let is_kept = is_read && self.cells.upkeep(id) != Upkeep::Demanded;
        if is_kept || self.cells.state(id) == State::Free {
            return;
        }
        let is_needed = match self.cells.kind(id) {
            Kind::Relation => {
                !self.cells.members(id).is_empty() || self.touched_members.contains_key(&id)
            }
            // An input is kept, because its value comes from outside. A computed value can be
            // computed again.
            Kind::Input => self.cells.has_value(id),
            Kind::Computed => self.edges(id).demand > 0,
        };
        if !is_needed {
            self.drop_cell(id);
        }
    }

    fn drop_cell(&mut self, id: CellId) {
        let (key, value) = (self.cells.key(id), self.cells.replace(id, None));
        let edges = self.cells.edges_mut(id).map(std::mem::take);
        let mut edges = edges.unwrap_or_default();
        if let Some(members) = self.cells.members_mut(id) {
            *members = SmallMap::default();
        }
        self.index.remove(&mut self.cells, &key, id);
        if value.is_some() {
            self.program.replaced((id, &key), value.as_ref(), None);
        }
        self.replace_diagnostics(id, Vec::new());
        self.stop_reading(id, edges.reads());
        let emitted = edges.replace(&[], &[], &mut self.payloads);
        self.emit_all(Vec::new(), emitted);
    }

    fn edges(&mut self, id: CellId) -> &mut Edges {
        self.cells.edges_mut(id).expect(IS_COMPUTED)
    }
}

/// Returns the items of one sorted list that another sorted list lacks.
pub(crate) fn only_in<'a, T: Ord>(one: &'a [T], other: &[T]) -> impl Iterator<Item = &'a T> {
    let mut other = other.iter().peekable();
    one.iter().filter(move |item| {
        while other.next_if(|it| it < item).is_some() {}
        other.next_if_eq(item).is_none()
    })
}

const IS_COMPUTED: &str = "only computed cells read, emit and are demanded";
/// The numbers of cells are lower. Higher ones stand for [`Absent`] cells.
const CELLS_MAX: CellId = 1 << 31;
/// Entries that each queue keeps room for between runs.
const SPARE: usize = 256;

#[cfg(test)]
mod tests;
