//! The engine with a small program: a few numbers, values computed from them, and the set of the
//! odd ones.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
enum Key {
    /// An input.
    Number(u8),
    /// The number of inputs, which the program counts.
    Count,
    /// Half of a number, rounded down.
    Half(u8),
    /// Adds a number to the odd ones if it is odd, and reports it if it is negative.
    Parity(u8),
    /// The numbers that are odd.
    Odd,
    /// The sum of the halves of all odd numbers.
    Sum,
    /// The sum and the count.
    Summary,
    /// The first number. Demands its reader.
    Watched,
    /// The same number.
    Watcher,
}

/// Counts the numbers, and records what is computed.
#[derive(Default, Debug)]
struct Arithmetic {
    count: i32,
    computed: Vec<Key>,
    replaced: Vec<(Key, Option<i32>, Option<i32>)>,
}

impl Typed<Arithmetic> for Key {
    type Value = i32;

    fn from_key(key: Key) -> Option<Key> {
        Some(key)
    }

    fn about(number: u8) -> Option<Key> {
        Some(Key::Number(number))
    }

    fn into_key(self) -> Key {
        self
    }

    fn is(&self, key: &Key) -> bool {
        self == key
    }

    fn wrap(value: i32) -> i32 {
        value
    }

    fn unwrap(value: i32) -> Option<i32> {
        Some(value)
    }
}

impl Program for Arithmetic {
    type Key = Key;
    type Subject = u8;
    type Value = i32;
    type Member = u8;
    type Contribution = u8;
    type Diagnostic = String;

    const LEVELS: usize = 5;

    fn level(key: &Key) -> usize {
        match key {
            Key::Number(_) => 0,
            Key::Count | Key::Half(_) | Key::Parity(_) => 1,
            Key::Odd => 2,
            Key::Sum | Key::Watched => 3,
            Key::Summary | Key::Watcher => 4,
        }
    }

    fn kind(key: &Key) -> Kind {
        match key {
            Key::Number(_) | Key::Count => Kind::Input,
            Key::Odd => Kind::Relation,
            _ => Kind::Computed,
        }
    }

    fn subject(key: &Key) -> Option<u8> {
        match key {
            Key::Number(number) => Some(*number),
            _ => None,
        }
    }

    fn upkeep(key: &Key) -> Upkeep {
        match key {
            Key::Odd => Upkeep::Sparse,
            Key::Watched => Upkeep::Demanded,
            _ => Upkeep::Read,
        }
    }

    fn arbiter(_: &Key) -> Option<Key> {
        None
    }

    fn column(_: &Key) -> Column<Self> {
        Column::of::<Key>()
    }

    fn compute(reader: &mut Reader<'_, Self>, key: &Key) -> Option<i32> {
        reader.program_mut().computed.push(*key);
        match *key {
            Key::Half(number) => Some(reader.value(Key::Number(number))?.div_euclid(2)),
            Key::Parity(number) => {
                let value = *reader.value(Key::Number(number))?;
                if value.rem_euclid(2) == 1 {
                    reader.emit(Emission::Member(Key::Odd, number));
                }
                if value < 0 {
                    reader.diagnose(format!("{value} is negative"));
                }
                None
            }
            Key::Sum => {
                let odd: Vec<u8> = reader.relation(Key::Odd).keys().copied().collect();
                let halves = odd
                    .into_iter()
                    .filter_map(|number| reader.value(Key::Half(number)).copied());
                Some(halves.sum())
            }
            Key::Summary => {
                let sum = *reader.value(Key::Sum)?;
                let count = reader.value(Key::Count).copied().unwrap_or(0);
                Some(sum * 1000 + count)
            }
            Key::Watched => {
                reader.emit(Emission::Demand(Key::Watcher));
                reader.value(Key::Number(0)).copied()
            }
            Key::Watcher => reader.value(Key::Watched).copied(),
            Key::Number(_) | Key::Count | Key::Odd => unreachable!("{key:?} is not computed"),
        }
    }

    fn contribute(&mut self, _number: &u8, is_added: bool) -> Vec<Consequence<Self>> {
        self.count += if is_added { 1 } else { -1 };
        vec![Consequence::Set(
            Key::Count,
            Some(self.count).filter(|count| *count > 0),
        )]
    }

    fn replaced(&mut self, (_, key): (CellId, &Key), old: Option<&i32>, new: Option<&i32>) {
        self.replaced.push((*key, old.copied(), new.copied()));
    }
}

fn engine() -> Engine<Arithmetic> {
    Engine::new(Arithmetic::default())
}

/// Sets a number or removes it. While it exists, it is counted, and its parity is demanded.
fn set(engine: &mut Engine<Arithmetic>, number: u8, value: Option<i32>) {
    let emissions = vec![
        Emission::Contribution(number),
        Emission::Demand(Key::Parity(number)),
    ];
    engine.set_input(Key::Number(number), value, |old, new| match (old, new) {
        (None, Some(_)) => (emissions, Vec::new()),
        (Some(_), None) => (Vec::new(), emissions),
        _ => (Vec::new(), Vec::new()),
    });
}

/// Runs the engine. Returns what was computed, sorted.
fn run(engine: &mut Engine<Arithmetic>) -> Vec<Key> {
    engine.run();
    let mut computed = std::mem::take(&mut engine.program_mut().computed);
    assert_eq!(engine.take_computed(), computed.len());
    computed.sort();
    computed
}

#[test]
fn a_change_computes_each_dependent_cell_once() {
    let mut engine = engine();
    engine.demand(Key::Summary);
    (0..4).for_each(|number| set(&mut engine, number, Some(number.into())));
    let all = [
        Key::Half(1),
        Key::Half(3),
        Key::Parity(0),
        Key::Parity(1),
        Key::Parity(2),
        Key::Parity(3),
        Key::Sum,
        Key::Summary,
    ];
    assert_eq!(run(&mut engine), all);
    assert_eq!(engine.value(&Key::Summary), Some(&1004));
    assert_eq!(run(&mut engine), []);
    set(&mut engine, 3, Some(9));
    let changed = [Key::Half(3), Key::Parity(3), Key::Sum, Key::Summary];
    assert_eq!(run(&mut engine), changed);
    assert_eq!(engine.value(&Key::Summary), Some(&4004));
}

#[test]
fn an_unchanged_value_causes_no_further_computation() {
    let mut engine = engine();
    engine.demand(Key::Half(0));
    engine.demand(Key::Summary);
    set(&mut engine, 0, Some(4));
    set(&mut engine, 1, Some(7));
    run(&mut engine);
    set(&mut engine, 0, Some(4));
    assert_eq!(run(&mut engine), []);
    // 5 / 2 = 4 / 2, but 5 is odd.
    set(&mut engine, 0, Some(5));
    let changed = [Key::Half(0), Key::Parity(0), Key::Sum, Key::Summary];
    assert_eq!(run(&mut engine), changed);
    // The input changes twice and has its old value in the end, so no cell that reads its half or
    // the odd numbers is computed.
    engine.program_mut().replaced.clear();
    set(&mut engine, 1, Some(9));
    set(&mut engine, 1, Some(7));
    assert_eq!(run(&mut engine), [Key::Half(1), Key::Parity(1)]);
    assert_eq!(engine.program().replaced, []);
}

#[test]
fn a_cell_is_dropped_with_its_last_reader_and_its_emissions_end() {
    let mut engine = engine();
    engine.demand(Key::Sum);
    set(&mut engine, 1, Some(7));
    run(&mut engine);
    assert_eq!(engine.value(&Key::Half(1)), Some(&3));
    assert_eq!(engine.members(&Key::Odd).len(), 1);
    set(&mut engine, 1, None);
    run(&mut engine);
    assert_eq!(engine.value(&Key::Half(1)), None);
    assert!(engine.members(&Key::Odd).is_empty());
    let keys = Vec::from_iter(engine.keys().filter(|key| engine.has_value(key)));
    assert_eq!(keys, [Key::Sum]);
    let dropped = (Key::Half(1), Some(3), None);
    assert!(engine.program().replaced.contains(&dropped));
}

#[test]
fn the_read_of_an_empty_sparse_relation_takes_no_cell_and_sees_its_first_member() {
    let mut engine = engine();
    engine.demand(Key::Sum);
    run(&mut engine);
    assert_eq!(engine.index.find(&engine.cells, &Key::Odd), None);
    assert_eq!(engine.absent.len(), 1);
    set(&mut engine, 0, Some(7));
    run(&mut engine);
    assert_eq!(engine.value(&Key::Sum), Some(&3));
    assert_eq!(engine.absent.len(), 0);
}

#[test]
fn a_cell_that_demands_its_reader_ends_with_its_own_demand() {
    let mut engine = engine();
    let demand = || vec![Emission::Demand(Key::Watched)];
    engine.set_input(Key::Number(0), Some(5), |_, _| (demand(), Vec::new()));
    run(&mut engine);
    assert_eq!(engine.value(&Key::Watcher), Some(&5));
    engine.set_input(Key::Number(0), None, |_, _| (Vec::new(), demand()));
    assert_eq!(run(&mut engine), []);
    for key in [Key::Number(0), Key::Watched, Key::Watcher] {
        assert_eq!(engine.index.find(&engine.cells, &key), None, "{key:?}");
    }
}

#[test]
fn diagnostics_are_reported_when_they_are_new_and_when_they_are_resolved() {
    let mut engine = engine();
    let minus = || "-2 is negative".to_owned();
    set(&mut engine, 0, Some(-2));
    set(&mut engine, 1, Some(-2));
    run(&mut engine);
    assert_eq!(engine.take_diagnostics(), (vec![minus()], vec![]));
    set(&mut engine, 0, Some(2));
    run(&mut engine);
    assert_eq!(engine.take_diagnostics(), (vec![], vec![]));
    assert_eq!(engine.diagnostics().collect::<Vec<_>>(), [&minus()]);
    set(&mut engine, 1, None);
    run(&mut engine);
    assert_eq!(engine.take_diagnostics(), (vec![], vec![minus()]));
}

#[test]
fn a_member_keeps_its_age_if_it_is_added_again_in_the_same_run() {
    let mut engine = engine();
    engine.demand(Key::Sum);
    let since = |engine: &Engine<Arithmetic>| {
        let members = engine.members(&Key::Odd);
        members.get(&0).map(|tally| tally.since)
    };
    run(&mut engine);
    set(&mut engine, 0, Some(1));
    run(&mut engine);
    assert_eq!(since(&engine), Some(1));
    set(&mut engine, 0, None);
    set(&mut engine, 0, Some(3));
    run(&mut engine);
    assert_eq!(since(&engine), Some(1));
    set(&mut engine, 0, None);
    run(&mut engine);
    set(&mut engine, 0, Some(3));
    run(&mut engine);
    assert_eq!(since(&engine), Some(4));
}

proptest! {
    #[test]
    fn a_run_after_changes_equals_a_run_from_scratch(
        runs in prop::collection::vec(prop::collection::vec((0..6u8, prop::option::of(-3..9i32)), 0..5), 0..12),
    ) {
        let (mut changed, mut numbers) = (engine(), BTreeMap::new());
        changed.demand(Key::Summary);
        run(&mut changed);
        for steps in runs {
            for (number, value) in steps {
                set(&mut changed, number, value);
                numbers.insert(number, value);
            }
            let computed = run(&mut changed);
            let mut once = computed.clone();
            once.dedup();
            prop_assert_eq!(computed, once);
        }
        let mut fresh = engine();
        fresh.demand(Key::Summary);
        numbers.into_iter().for_each(|(number, value)| set(&mut fresh, number, value));
        run(&mut fresh);
        let values = |engine: &Engine<Arithmetic>| {
            let keys = engine.keys();
            keys.filter_map(|key| Some((key, *engine.value(&key)?))).collect::<BTreeMap<_, _>>()
        };
        prop_assert_eq!(values(&changed), values(&fresh));
        let odd = |engine: &Engine<Arithmetic>| {
            engine.members(&Key::Odd).keys().copied().collect::<Vec<_>>()
        };
        prop_assert_eq!(odd(&changed), odd(&fresh));
        prop_assert!(changed.diagnostics().eq(fresh.diagnostics()));
    }
}

#[test]
fn the_numbers_of_dropped_cells_are_used_again_and_keep_nothing() {
    let mut engine = engine();
    engine.demand(Key::Summary);
    let mut sizes = Vec::new();
    for value in [1, 2, 3, 4, 5] {
        (0..=u8::MAX).for_each(|number| set(&mut engine, number, Some(value)));
        engine.run();
        let sum = value % 2 * (value / 2) * 256;
        assert_eq!(engine.value(&Key::Summary), Some(&(sum * 1000 + 256)));
        (0..=u8::MAX).for_each(|number| set(&mut engine, number, None));
        engine.run();
        assert_eq!(engine.values::<Key>().count(), 2);
        sizes.push(format!("{:?}", engine.cells));
    }
    assert_eq!(sizes.first(), sizes.last());
}
