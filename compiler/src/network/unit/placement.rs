//! Placement: resolves the scope of each compiled flow, such as "the nodes of this switch", to
//! nodes.
//!
//! This is a separate cell from compilation, so a node that joins a scope causes no flow to be
//! lowered or encoded again. Flows for a wide set of nodes go into a *layer*, which is stored once
//! and shared by all these nodes. All other flows are grouped into *parts*, each with a list of
//! nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use openflow_rs::internal::PackedFlow;
use uuid::Uuid;
use weft_schema::internal::SmallMap;

use crate::cells::cell::{self, Engine, Entry as _, Key, Member, Reader};
use crate::engine::Tally;
use crate::network::node::NodeName;
use crate::output::compilation::CompiledFlow;
use crate::output::compilation::unit::{
    ConjunctiveFlow, Entries, Part, Parts, Resolved, SharedPart, Unit,
};
use crate::output::logical_flow::{ANY_SET, NodeSet, Scope};
use crate::output::lowering::renumber;

/// Assigns the entries of each scope of a unit to a layer or to a list of nodes.
pub(crate) fn place(reader: &mut Reader<'_>, unit: Unit) -> Option<Arc<Resolved>> {
    let compiled = reader.read(cell::CompiledUnit(unit)).cloned()?;
    let Parts::Scoped {
        parts: scoped,
        conjunctive,
    } = &compiled.parts
    else {
        return None;
    };
    let number = |identity| reader.read(cell::ConjunctionNumber(identity)).copied();
    let entries = numbered(scoped, conjunctive, number);
    let (mut parts, mut shared) = (Vec::with_capacity(entries.len()), Vec::new());
    for ((scope, _), mut entries) in scoped.iter().zip(entries) {
        shared.extend(take_shared(reader, scope, &mut entries));
        if entries.is_empty() {
            continue;
        }
        let nodes = resolve(reader, scope);
        if !nodes.is_empty() {
            parts.push(Part { nodes, entries });
        }
    }
    let (parts, shared) = (parts.into(), shared.into());
    Some(Arc::new(Resolved { parts, shared }))
}

/// Returns the nodes of a set, sorted.
pub(crate) fn nodes_of_layer(reader: &mut Reader<'_>, set: Arc<NodeSet>) -> Arc<[NodeName]> {
    resolve(reader, &Scope::on(Arc::unwrap_or_clone(set))).into()
}

/// Moves the flows and groups that can go into a layer out of `entries`. `None` if there are none.
fn take_shared(
    reader: &mut Reader<'_>,
    scope: &Scope,
    entries: &mut Arc<Entries>,
) -> Option<SharedPart> {
    let (layer, except) = match scope {
        Scope::At(_) => return None,
        Scope::Everywhere => (NodeSet::Known, None),
        Scope::On { nodes, except } => (layer_of(reader, nodes)?, except.clone()),
    };
    let (mut own_flows, mut own_groups) = (entries.flows.to_vec(), entries.groups.to_vec());
    let flows: Box<[_]> = own_flows.extract_if(.., |it| it.is_shareable()).collect();
    let groups = own_groups.extract_if(.., |it| except.is_none() && it.is_shareable());
    let groups: Box<[_]> = groups.collect();
    if flows.is_empty() && groups.is_empty() {
        return None;
    }
    *entries = Arc::new(Entries {
        flows: own_flows.as_slice().into(),
        groups: own_groups.as_slice().into(),
        directives: entries.directives.clone(),
    });
    let layer = Arc::new(layer);
    // Demanded and not read, so that the unit is not placed again when a node joins the layer.
    reader.demand(cell::NodesOfLayer(Arc::clone(&layer)));
    Some(SharedPart {
        layer,
        except,
        flows,
        groups,
    })
}

/// Returns the key of the layer for a set of nodes. `None` if the set has no layer, so that each
/// node stores the flows itself.
///
/// To find a flow, a node searches all its layers, so it must have few. The sets of a switch or a
/// port group have no layer, because a node can be in one such set for each of its pods.
fn layer_of(reader: &mut Reader<'_>, set: &NodeSet) -> Option<NodeSet> {
    match set {
        NodeSet::Known | NodeSet::Balanced(_) | NodeSet::Policed => Some(set.clone()),
        NodeSet::Domain(datapath) => Some(NodeSet::Domain(name_of_domain(reader, *datapath))),
        // Most subnets are the block of one node, and need no layer. A subnet that spans many
        // nodes has flows for each port on each node, which are worth sharing.
        NodeSet::Subnets(..) | NodeSet::Apart(..) => {
            let relations = relations_of(set, |_| None).into_iter();
            let nodes = relations.map(|relation| reader.relation(relation).len());
            (nodes.sum::<usize>() > UNSHARED_MAX).then(|| set.clone())
        }
        NodeSet::Switch(_)
        | NodeSet::Unguarded(_)
        | NodeSet::Localnet(_)
        | NodeSet::Grouped { .. } => None,
    }
}

/// Returns a stable name for the layer of a datapath's domain: its first router, so that a node has
/// one layer however many routers share a switch. The domain's usual name is its lowest UUID, which
/// a new switch could change.
fn name_of_domain(reader: &mut Reader<'_>, datapath: Uuid) -> Uuid {
    let component = reader.read(cell::Component(datapath)).copied();
    let router = component.and_then(|it| reader.read(cell::FirstRouter(it)).copied());
    router.unwrap_or(datapath)
}

/// Returns the entries of each part, with the final IDs of conjunctive matches. Lowering uses a
/// provisional ID, which differs from the assigned one after a collision.
fn numbered(
    parts: &[(Scope, Arc<Entries>)],
    conjunctive: &[ConjunctiveFlow],
    mut number: impl FnMut(Uuid) -> Option<u32>,
) -> Vec<Arc<Entries>> {
    let mut parts = Vec::from_iter(parts.iter().map(|(_, entries)| Arc::clone(entries)));
    for it in conjunctive {
        let from = it.conjunction.number;
        let Some(to) = number(it.conjunction.identity).filter(|to| *to != from) else {
            continue;
        };
        let flow = &mut Arc::make_mut(&mut parts[it.part]).flows[it.position];
        let mut other = flow.flow();
        renumber(&mut other, from, to);
        if let Ok(other) = PackedFlow::alone(other) {
            *flow = Arc::new(CompiledFlow::of(other, flow.origin()));
        }
    }
    parts
}

/// Returns the known nodes of a scope, sorted, and records the dependency on them.
fn resolve(reader: &mut Reader<'_>, scope: &Scope) -> Box<[NodeName]> {
    if let Scope::At(node) = scope {
        let is_known = reader.read(cell::Node(node.clone())).is_some();
        return is_known.then(|| node.clone()).as_slice().into();
    }
    let component = |datapath| reader.read(cell::Component(datapath)).copied();
    let relations = relations(scope, component);
    let (mut nodes, is_merged) = (Vec::new(), relations.len() > 1);
    for relation in relations {
        nodes.extend(nodes_in(reader.relation(relation)));
    }
    // The members of one relation are sorted.
    if is_merged {
        nodes.sort();
        nodes.dedup();
    }
    nodes.retain(|it| !is_excepted(scope, it));
    nodes.as_slice().into()
}

/// The nodes of a scope, as of the last run of the engine.
pub(crate) fn nodes_of(scope: &Scope, engine: &Engine) -> BTreeSet<NodeName> {
    if let Scope::At(node) = scope {
        return BTreeSet::from([node.clone()]);
    }
    let component = |datapath| engine.get(cell::Component(datapath)).copied();
    let relations = relations(scope, component).into_iter();
    let nodes = relations.flat_map(|relation| nodes_in(engine.members(&relation)));
    nodes.filter(|it| !is_excepted(scope, it)).collect()
}

/// Returns whether a scope contains a node, as of the last run of the engine.
pub(crate) fn is_on(scope: &Scope, node: &NodeName, engine: &Engine) -> bool {
    match scope {
        Scope::At(only) => only == node,
        _ if is_excepted(scope, node) => false,
        _ => {
            let component = |datapath| engine.get(cell::Component(datapath)).copied();
            let member = Member::from(node.clone());
            let mut relations = relations(scope, component).into_iter();
            relations.any(|relation| engine.members(&relation).contains(&member))
        }
    }
}

/// Returns the relations that together hold the nodes of a scope.
fn relations(scope: &Scope, component: impl FnOnce(Uuid) -> Option<Uuid>) -> Vec<Key> {
    match scope {
        Scope::Everywhere => relations_of(&NodeSet::Known, component),
        Scope::On { nodes, .. } => relations_of(nodes, component),
        Scope::At(_) => Vec::new(),
    }
}

fn relations_of(set: &NodeSet, component: impl FnOnce(Uuid) -> Option<Uuid>) -> Vec<Key> {
    match set {
        NodeSet::Known => vec![cell::Nodes.into()],
        NodeSet::Domain(datapath) => {
            let component = component(*datapath).unwrap_or(*datapath);
            vec![cell::NodesOfDomain(component).into()]
        }
        NodeSet::Switch(switch) => vec![cell::NodesOfSwitch(*switch).into()],
        NodeSet::Balanced(sets) if sets[..] == [ANY_SET] => vec![cell::NodesOfAnySet.into()],
        NodeSet::Balanced(sets) => sets
            .iter()
            .map(|set| cell::NodesOfSet(*set).into())
            .collect(),
        NodeSet::Unguarded(switch) => vec![cell::NodesUnguarded(*switch).into()],
        NodeSet::Apart(switch, network) => vec![cell::NodesApart(*switch, *network).into()],
        NodeSet::Policed => vec![cell::PolicedNodes.into()],
        NodeSet::Grouped { groups, switches } => {
            let of_groups = groups.iter().map(|group| cell::NodesOfGroup(*group).into());
            let switches = switches.iter();
            let of_switches = switches.map(|switch| cell::NodesOfSwitch(*switch).into());
            of_groups.chain(of_switches).collect()
        }
        NodeSet::Localnet(port) => vec![cell::NodesOfLocalnet(*port).into()],
        NodeSet::Subnets(switch, networks) => networks
            .iter()
            .map(|network| cell::NodesOfSubnet(*switch, *network).into())
            .chain([cell::NodesOfNoSubnet(*switch).into()])
            .collect(),
    }
}

fn nodes_in(relation: &SmallMap<Member, Tally>) -> impl Iterator<Item = NodeName> {
    let nodes = relation.keys().filter_map(NodeName::of);
    nodes.cloned()
}

fn is_excepted(scope: &Scope, node: &NodeName) -> bool {
    matches!(scope, Scope::On { except: Some(except), .. } if except == node)
}

/// Most nodes of a subnet without a layer. A node may have machines of hundreds of small networks,
/// and each layer adds to the cost of every change on it.
const UNSHARED_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use openflow_rs::internal::Packer;
    use openflow_rs::{Action, Field, Flow, Match};

    use super::*;
    use crate::cells::key_table::KeyTable;
    use crate::output::compilation::builder::UnitBuilder;
    use crate::output::lowering::Conjunction;

    fn flow(field: Field, value: u32, actions: Vec<Action>) -> Flow {
        Flow {
            table: 8,
            priority: 1,
            cookie: 0,
            matches: Match::new().exact(field, value),
            actions,
        }
    }

    #[test]
    fn conjunctive_matches_that_want_one_number_get_two() {
        let mut table = KeyTable::new(2);
        let identities = [1, 2, 3].map(Uuid::from_u128);
        let first = identities.map(|identity| crate::cells::key_table::first_choice(identity, 2));
        let numbers: BTreeMap<Uuid, Option<u32>> = identities[..2]
            .iter()
            .flat_map(|identity| table.change(*identity, true))
            .collect();
        assert_eq!((first[0], first[1]), (1, 1), "both want the first");
        let number = first[1];
        let part = |clause| {
            vec![Action::Conjunction {
                id: number,
                clause,
                n: 2,
            }]
        };
        let conjunction = Conjunction {
            identity: identities[1],
            number,
        };
        let (mut builder, mut packer) = (UnitBuilder::new(0, None, 0), Packer::default());
        for (flow, is_conjunctive) in [
            (flow(Field::InPort, 1, part(1)), true),
            (flow(Field::InPort, 2, Vec::new()), false),
            (flow(Field::ConjId, number, Vec::new()), true),
        ] {
            let before = builder.flow_count();
            builder.flow(&mut packer, &Scope::Everywhere, flow).unwrap();
            if is_conjunctive {
                builder.mark_conjunctive(before, conjunction);
            }
        }
        let (Parts::Scoped { parts, conjunctive }, _) = builder.finish(|_| true) else {
            panic!("the flows are for all nodes");
        };
        let before = &parts[0].1;
        let after = numbered(&parts, &conjunctive, |it| numbers[&it]);
        let texts = Vec::from_iter(after[0].flows.iter().map(|it| it.flow().to_string()));
        assert!(
            texts[0].ends_with("in_port=1 actions=conjunction(2,1/2)"),
            "{texts:?}"
        );
        assert!(Arc::ptr_eq(&after[0].flows[1], &before.flows[1]));
        assert!(texts[2].contains("conj_id=2 "), "{texts:?}");
        let unchanged = numbered(&parts, &conjunctive, |_| Some(number));
        assert!(Arc::ptr_eq(&unchanged[0], before));
    }
}
