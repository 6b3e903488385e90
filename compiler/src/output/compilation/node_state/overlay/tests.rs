//! A node with layers has the same flows as one that gets each of them by itself.

use std::collections::BTreeMap;

use openflow_rs::internal::PackedFlow;
use openflow_rs::{Action, Field, Flow, Match};
use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::output::compilation::FlowChange;
use crate::output::compilation::node_state::tests::unit_of;
use crate::output::compilation::unit::{SharedPart, Unit};
use crate::output::logical_flow::NodeSet;

/// A unit's only flow.
#[derive(Clone, Copy, Debug)]
struct Placed {
    key: u8,
    action: u8,
    /// `None` for a flow of the node alone.
    layer: Option<u8>,
    is_excepted: bool,
}

impl Placed {
    fn flow(self, unit: u8) -> Arc<CompiledFlow> {
        let flow = Flow {
            table: 8,
            priority: 50,
            cookie: 0,
            matches: Match::new().exact(Field::InPort, self.key),
            actions: vec![Action::Resubmit { table: self.action }],
        };
        let packed = PackedFlow::alone(flow).unwrap();
        Arc::new(CompiledFlow::of(packed, Some(unit.into())))
    }

    fn shared(self, unit: u8) -> Option<SharedPart> {
        Some(SharedPart {
            layer: set(self.layer?),
            except: self.is_excepted.then(node),
            flows: [self.flow(unit)].into(),
            groups: [].into(),
        })
    }
}

fn node() -> NodeName {
    NodeName::from("n1")
}

fn set(layer: u8) -> Arc<NodeSet> {
    Arc::new(NodeSet::Domain(Uuid::from_u128(layer.into())))
}

fn unit(number: u8) -> Unit {
    Unit::Port(Uuid::from_u128(number.into()))
}

fn by_key(state: &NodeState) -> BTreeMap<EncodedKey, Arc<CompiledFlow>> {
    let flows = state.flows().map(|it| (it.key().clone(), Arc::clone(it)));
    flows.collect()
}

/// Changed units, and the layers that the node is in afterwards.
type Round = (Vec<(u8, Option<Placed>)>, Option<[bool; 3]>);

fn round() -> impl Strategy<Value = Round> {
    let layer = prop::option::weighted(0.7, 0..3u8);
    let placed = (1..5u8, 9..11u8, layer, prop::bool::weighted(0.25));
    let placed = placed.prop_map(|(key, action, layer, is_excepted)| Placed {
        key,
        action,
        layer,
        is_excepted,
    });
    let changes = prop::collection::vec((0..9u8, prop::option::of(placed)), 0..6);
    (changes, prop::option::weighted(0.3, any::<[bool; 3]>()))
}

proptest! {
    #[test]
    fn layers_give_a_node_the_flows_that_placing_each_would(
        rounds in prop::collection::vec(round(), 1..14),
    ) {
        let (mut state, mut layers) = (NodeState::default(), Layers::default());
        let (mut units, mut is_member) = (BTreeMap::<u8, Placed>::new(), [true; 3]);
        let mut switch = BTreeMap::new();
        for (changes, membership) in rounds {
            for (number, new) in changes {
                let old = units.remove(&number);
                units.extend(new.map(|new| (number, new)));
                let [before, after] = [old, new].map(|it| it?.shared(number));
                layers.replace(&unit(number), before.as_slice(), after.as_slice());
                let [old, new] = [old, new].map(|it| it.filter(|it| it.layer.is_none()));
                old.inspect(|old| state.remove(&old.flow(number), &unit_of));
                new.inspect(|new| state.put(&new.flow(number), &unit_of));
            }
            is_member = membership.unwrap_or(is_member);
            for (layer, is_member) in (0..).zip(is_member) {
                let nodes = is_member.then(node).into_iter().collect();
                state.set_layer(layers.set_nodes(&set(layer), Some(nodes)).layer, is_member);
            }
            layers.publish().for_each(drop);
            for change in state.take_change(&node(), &layers, &unit_of).expanded().flows {
                match change {
                    FlowChange::Put(flow) => {
                        prop_assert_ne!(switch.insert(flow.key().clone(), flow.clone()), Some(flow));
                    }
                    FlowChange::Remove(key) => prop_assert!(switch.remove(&key).is_some()),
                }
            }
            layers.forget_dirty();
            let mut expected = NodeState::default();
            for (number, placed) in &units {
                let applies = |layer: u8| is_member[usize::from(layer)] && !placed.is_excepted;
                if placed.layer.is_none_or(applies) {
                    expected.put(&placed.flow(*number), &unit_of);
                }
            }
            prop_assert_eq!(&by_key(&state), &by_key(&expected));
            prop_assert_eq!(&switch, &by_key(&expected));
            prop_assert_eq!(state.flow_count(), switch.len(), "a key is visible twice");
        }
    }
}
