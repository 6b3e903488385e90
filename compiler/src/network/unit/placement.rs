//! Placement: resolves the scope of each compiled flow, such as "the nodes of this switch", to
//! nodes.
//!
//! This is a separate cell from compilation, so a node that joins a scope causes no flow to be
//! lowered or encoded again. Flows for a wide set of nodes go into a *layer*, which is stored once
//! and shared by all these nodes. All other flows are grouped into *parts*, each with a list of
//! nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use uuid::Uuid;

use crate::cells::cell::{self, Engine, Entry as _, Key, Member, Reader};
use crate::engine::{Members, Tally};
use crate::network::node::NodeName;
use crate::output::compilation::CompiledFlow;
use crate::output::compilation::unit::{CompiledUnit, Part, PlacedUnit, SharedPart, Unit};
use crate::output::logical_flow::{NodeSet, Scope};
use crate::output::lowering::renumber;

/// Groups the flows of a unit by scope, and assigns each group to a layer or to a list of nodes.
pub(crate) fn place(reader: &mut Reader<'_>, unit: Unit) -> Option<Arc<PlacedUnit>> {
    let compiled = reader.read(cell::CompiledUnit(unit)).cloned()?;
    let mut scopes: Vec<(&Scope, Part)> = Vec::new();
    let number = |identity| reader.read(cell::ConjunctionNumber(identity)).copied();
    let flows = numbered(&compiled, number);
    for (scope, flow) in flows.as_deref().unwrap_or(&compiled.flows) {
        part_of(&mut scopes, scope).flows.push(Arc::clone(flow));
    }
    for (scope, group) in &compiled.groups {
        part_of(&mut scopes, scope).groups.push(Arc::clone(group));
    }
    for (scope, directive) in &compiled.directives {
        part_of(&mut scopes, scope)
            .directives
            .push(Arc::clone(directive));
    }
    let (mut parts, mut shared) = (Vec::new(), Vec::new());
    for (scope, mut part) in scopes {
        shared.extend(take_shared(reader, scope, &mut part));
        if part.flows.is_empty() && part.groups.is_empty() && part.directives.is_empty() {
            continue;
        }
        part.nodes = resolve(reader, scope).into_iter().collect();
        if !part.nodes.is_empty() {
            parts.push(part.shrunk());
        }
    }
    parts.shrink_to_fit();
    let shared = shared.into();
    Some(Arc::new(PlacedUnit { parts, shared }))
}

/// Returns the nodes of a set, sorted.
pub(crate) fn nodes_of_layer(reader: &mut Reader<'_>, set: Arc<NodeSet>) -> Arc<[NodeName]> {
    let nodes = resolve(reader, &Scope::on(Arc::unwrap_or_clone(set)));
    nodes.into_iter().collect()
}

/// Moves the flows and groups that can go into a layer out of `part`. `None` if there are none.
fn take_shared(reader: &mut Reader<'_>, scope: &Scope, part: &mut Part) -> Option<SharedPart> {
    let (layer, except) = match scope {
        Scope::At(_) => return None,
        Scope::Everywhere => (NodeSet::Known, None),
        Scope::On { nodes, except } => (layer_of(reader, nodes)?, except.clone()),
    };
    let (flows, groups) = (&mut part.flows, &mut part.groups);
    let flows: Box<[_]> = flows.extract_if(.., |it| it.is_shareable()).collect();
    let groups = groups.extract_if(.., |it| except.is_none() && it.is_shareable());
    let groups: Box<[_]> = groups.collect();
    if flows.is_empty() && groups.is_empty() {
        return None;
    }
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

fn part_of<'a, 'b>(scopes: &'b mut Vec<(&'a Scope, Part)>, scope: &'a Scope) -> &'b mut Part {
    let known = scopes.iter().position(|(known, _)| *known == scope);
    let at = known.unwrap_or_else(|| {
        scopes.push((scope, Part::default()));
        scopes.len() - 1
    });
    &mut scopes[at].1
}

/// Gives the conjunctive matches of a unit their final IDs. Lowering uses a provisional ID, which
/// differs from the assigned one after a collision. Returns `None` if no flow has to change.
fn numbered(
    unit: &CompiledUnit,
    mut number: impl FnMut(Uuid) -> Option<u32>,
) -> Option<Vec<(Arc<Scope>, Arc<CompiledFlow>)>> {
    let mut flows = None;
    for (index, conjunction) in &unit.conjunctions {
        let (from, Some(to)) = (conjunction.number, number(conjunction.identity)) else {
            continue;
        };
        if from == to {
            continue;
        }
        let flows = flows.get_or_insert_with(|| unit.flows.clone());
        if let Some((_, flow)) = flows.get_mut(*index) {
            let mut other = flow.flow();
            renumber(&mut other, from, to);
            if let Ok(other) = CompiledFlow::new(other) {
                *flow = Arc::new(other);
            }
        }
    }
    flows
}

/// Returns the known nodes of a scope, and records the dependency on them.
fn resolve(reader: &mut Reader<'_>, scope: &Scope) -> BTreeSet<NodeName> {
    if let Scope::At(node) = scope {
        let is_known = reader.read(cell::Node(node.clone())).is_some();
        return is_known.then(|| node.clone()).into_iter().collect();
    }
    let component = |datapath| reader.read(cell::Component(datapath)).copied();
    let relations = relations(scope, component);
    let mut nodes = BTreeSet::new();
    for relation in relations {
        // The members are sorted, so building a set and merging it is cheaper than inserting each.
        nodes.append(&mut nodes_in(reader.relation(relation)).collect());
    }
    without_exception(nodes, scope)
}

/// The nodes of a scope, as of the last run of the engine.
pub(crate) fn nodes_of(scope: &Scope, engine: &Engine) -> BTreeSet<NodeName> {
    if let Scope::At(node) = scope {
        return BTreeSet::from([node.clone()]);
    }
    let component = |datapath| engine.get(cell::Component(datapath)).copied();
    let relations = relations(scope, component).into_iter();
    let nodes = relations.flat_map(|relation| nodes_in(engine.members(&relation)));
    without_exception(nodes.collect(), scope)
}

/// Returns whether a scope contains a node, as of the last run of the engine.
pub(crate) fn is_on(scope: &Scope, node: &NodeName, engine: &Engine) -> bool {
    match scope {
        Scope::At(only) => only == node,
        Scope::On { except, .. } if except.as_ref() == Some(node) => false,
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

fn nodes_in(relation: &Members<Member, Tally>) -> impl Iterator<Item = NodeName> {
    let nodes = relation.keys().filter_map(NodeName::of);
    nodes.cloned()
}

fn without_exception(mut nodes: BTreeSet<NodeName>, scope: &Scope) -> BTreeSet<NodeName> {
    if let Scope::On {
        except: Some(except),
        ..
    } = scope
    {
        nodes.remove(except);
    }
    nodes
}

/// Most nodes of a subnet without a layer. A node may have machines of hundreds of small networks,
/// and each layer adds to the cost of every change on it.
const UNSHARED_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use openflow_rs::{Action, Field, Flow, Match};

    use super::*;
    use crate::cells::key_table::KeyTable;
    use crate::output::lowering::Conjunction;

    fn compiled(matches: Match, actions: Vec<Action>) -> (Arc<Scope>, Arc<CompiledFlow>) {
        let (table, priority, cookie) = (8, 1, 0);
        let flow = Flow {
            table,
            priority,
            cookie,
            matches,
            actions,
        };
        (
            Arc::new(Scope::Everywhere),
            Arc::new(CompiledFlow::new(flow).unwrap()),
        )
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
        let unit = CompiledUnit {
            flows: vec![
                compiled(Match::new().exact(Field::InPort, 1u8), part(1)),
                compiled(Match::new().exact(Field::InPort, 2u8), Vec::new()),
                compiled(Match::new().exact(Field::ConjId, number), Vec::new()),
            ],
            conjunctions: [0, 2]
                .map(|index| {
                    (
                        index,
                        Conjunction {
                            identity: identities[1],
                            number,
                        },
                    )
                })
                .to_vec(),
            ..CompiledUnit::default()
        };
        let flows = numbered(&unit, |identity| numbers[&identity]).unwrap();
        let texts: Vec<String> = flows
            .iter()
            .map(|(_, flow)| flow.flow().to_string())
            .collect();
        assert!(
            texts[0].ends_with("in_port=1 actions=conjunction(2,1/2)"),
            "{texts:?}"
        );
        assert!(Arc::ptr_eq(&flows[1].1, &unit.flows[1].1));
        assert!(texts[2].contains("conj_id=2 "), "{texts:?}");
        assert!(numbered(&unit, |_| Some(number)).is_none(), "nothing to do");
    }
}
