//! The effective flows depend on the contributions alone, in any order.

use openflow_rs::{Action, Field, Flow, Match};
use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::output::compilation::unit::Unit;

/// Returns the unit of a flow in tests, where the cell with each number is that of a port.
pub(super) fn unit_of(flow: &CompiledFlow) -> Unit {
    Unit::Port(Uuid::from_u128(flow.origin().unwrap().into()))
}

fn flow(port: u8, actions: Vec<Action>) -> Arc<CompiledFlow> {
    let matches = Match::new().exact(Field::InPort, port);
    let (table, priority, cookie) = (8, 50, 7);
    let flow = Flow {
        table,
        priority,
        cookie,
        matches,
        actions,
    };
    Arc::new(CompiledFlow::new(flow).unwrap())
}

fn conjunctive(port: u8, id: u8, clause: u8) -> Arc<CompiledFlow> {
    let id = u32::from(id);
    flow(port, vec![Action::Conjunction { id, clause, n: 2 }])
}

fn ordinary(port: u8, table: u8) -> Arc<CompiledFlow> {
    flow(port, vec![Action::Resubmit { table }])
}

impl NodeState {
    fn put_as(&mut self, unit: u8, flow: &CompiledFlow) {
        let flow = CompiledFlow::of(flow.packed.clone(), Some(unit.into()));
        self.put(&Arc::new(flow), &unit_of);
    }

    fn remove_as(&mut self, unit: u8, flow: &CompiledFlow) {
        let flow = CompiledFlow::of(flow.packed.clone(), Some(unit.into()));
        self.remove(&flow, &unit_of);
    }

    fn take_delta(&mut self) -> NodeDelta {
        let change = self.take_change(&NodeName::from("n1"), &Layers::default(), &unit_of);
        change.expanded()
    }
}

fn effective(state: &NodeState) -> Vec<String> {
    let mut flows: Vec<String> = state.flows().map(|flow| flow.flow().to_string()).collect();
    flows.sort();
    flows
}

#[test]
fn parts_of_conjunctive_matches_with_the_same_key_are_combined() {
    let mut state = NodeState::default();
    let (one, other) = (conjunctive(1, 9, 1), conjunctive(1, 4, 2));
    state.put_as(1, &one);
    state.put_as(2, &other);
    state.put_as(1, &conjunctive(1, 5, 1));
    let actions = |state: &NodeState| state.flow(one.key()).map(|flow| flow.flow().actions);
    let part = |id, clause| Action::Conjunction { id, clause, n: 2 };
    assert_eq!(
        actions(&state),
        Some(vec![part(4, 2), part(5, 1), part(9, 1)])
    );
    state.take_delta();
    state.remove_as(2, &other);
    assert_eq!(actions(&state), Some(vec![part(5, 1), part(9, 1)]));
    assert_eq!(state.take_delta().flows.len(), 1);
    state.remove_as(1, &one);
    state.remove_as(1, &conjunctive(1, 5, 1));
    assert_eq!(state.flow_count(), 0);
}

#[test]
fn very_many_parts_of_conjunctive_matches_are_divided_and_none_is_lost() {
    let parts = |ids: std::ops::Range<u32>| {
        let part = |id| Action::Conjunction {
            id,
            clause: 1,
            n: 2,
        };
        ids.map(part).collect::<Vec<Action>>()
    };
    let mut state = NodeState::default();
    for number in 0..10u8 {
        let begin = u32::from(number) * 2_000;
        state.put_as(number, &flow(1, parts(begin..begin + 2_000)));
    }
    let all = |state: &NodeState| {
        let flows = state.flows().flat_map(|flow| flow.flow().actions);
        let mut all: Vec<Action> = flows.collect();
        all.sort_by_key(|part| format!("{part:?}"));
        all
    };
    let mut wanted = parts(0..20_000);
    wanted.sort_by_key(|part| format!("{part:?}"));
    assert_eq!(all(&state), wanted);
    let sent = state.take_delta().flows.len();
    assert_eq!(sent, state.flow_count());
    assert!(sent > 5, "{sent} flows");
    for found in state.flows() {
        assert_eq!(state.flow(found.key()), Some(found));
        assert!(state.contribution(found.key()).is_some());
    }
    // One part more changes one of the flows.
    let more = flow(1, parts(20_000..20_001));
    state.put_as(11, &more);
    assert_eq!(state.take_delta().flows.len(), 1);
    state.remove_as(11, &more);
    assert_eq!(state.take_delta().flows.len(), 1);
    for number in 0..10u8 {
        let begin = u32::from(number) * 2_000;
        state.remove_as(number, &flow(1, parts(begin..begin + 2_000)));
    }
    assert_eq!(state.take_delta().flows.len(), sent);
    assert_eq!(state.flow_count(), 0);
}

#[test]
fn an_ordinary_flow_hides_parts_of_conjunctive_matches_until_it_is_removed() {
    let mut state = NodeState::default();
    let (part, whole) = (conjunctive(1, 9, 1), ordinary(1, 64));
    state.put_as(1, &part);
    state.put_as(2, &whole);
    assert_eq!(state.flow(whole.key()), Some(&whole));
    state.remove_as(2, &whole);
    assert_eq!(state.flow(whole.key()), Some(&part));
}

proptest! {
    #[test]
    fn effective_flows_depend_on_the_contributions_and_not_on_history(
        steps in prop::collection::vec((0u8..3, 0u8..2, 0u8..6, any::<bool>()), 0..60),
    ) {
        let made = |port: u8, what: u8| match what {
            0..=3 => conjunctive(port, what / 2, what % 2 + 1),
            what => ordinary(port, what),
        };
        let mut state = NodeState::default();
        let mut wanted = std::collections::BTreeSet::new();
        for (number, port, what, is_added) in steps {
            if is_added {
                wanted.insert((number, port, what));
                state.put_as(number, &made(port, what));
            } else {
                wanted.remove(&(number, port, what));
                state.remove_as(number, &made(port, what));
            }
        }
        let mut fresh = NodeState::default();
        for (number, port, what) in wanted {
            fresh.put_as(number, &made(port, what));
        }
        prop_assert_eq!(effective(&state), effective(&fresh));
    }
}
