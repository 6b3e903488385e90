//! State that the computations of all cells share: options, the numbers that rows are assigned,
//! locations of addresses, and counters.
//!
//! A *cell* is a cached value of the incremental engine; `cell.rs` lists the cells and defines
//! their terms. Cells contribute to this state, and other cells change as a result. For example, a
//! row requests a number, and the cell with its number is set. Or a port contributes its address
//! and node, and the location prefixes of its router change, which map addresses to nodes.
//!
//! Must not: depend on the order of contributions.

use std::collections::BTreeMap;
use std::sync::Arc;

use openflow_rs::internal::Packer;
use rustc_hash::FxHashMap;
use uuid::Uuid;

use super::{Emission, Holding, Key, Value};
use crate::cells::cell;
use crate::cells::key_table::{KeyTable, first_choice};
use crate::edge::holder::model::{HolderGroup, Watch, Watches};
use crate::engine::{CellId, Consequence};
use crate::input::Options;
use crate::network::model::{Fact, LocationChange, Locations};
use crate::network::node::NodeName;
use crate::output::compilation::unit::{PlacedUnit, Unit};
use crate::output::logical_flow::NodeSet;
use crate::output::lowering::CONJUNCTIONS_MAX;
use crate::pipeline::{BALANCER_SETS, DatapathKey, GroupId, PortKey, meter, zone};
use crate::policy::mirror::model::Tunnels;
use crate::trace::index::UnitIndex;

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) options: Options,
    datapath_keys: KeyTable,
    /// By datapath.
    port_keys: FxHashMap<Uuid, KeyTable>,
    set_numbers: KeyTable,
    group_numbers: KeyTable,
    zone_numbers: KeyTable,
    gateway_zone_numbers: KeyTable,
    conjunction_numbers: KeyTable,
    term_numbers: KeyTable,
    rule_numbers: KeyTable,
    holder_numbers: KeyTable,
    gateway_numbers: KeyTable,
    /// By router.
    locations: FxHashMap<Uuid, Locations>,
    /// Finds the units (pieces of the network) that a traced packet may match.
    pub(crate) units: UnitIndex,
    /// Lets similar flows share their bytes.
    pub(crate) packer: Packer,
    /// Units that are placed differently since this was last taken.
    pub(crate) replaced: Vec<Replaced>,
    /// Layers with other nodes since this was last taken. `None` if no unit uses the layer now.
    pub(crate) layer_nodes: BTreeMap<Arc<NodeSet>, Option<Arc<[NodeName]>>>,
    /// Changed since this was last taken.
    pub(crate) holders: HolderChanges,
    /// Changed since this was last taken. `None` unless the caller follows them.
    pub(crate) assignments: Option<Assignments>,
    /// Ports whose flows for HTTP rules have changed since this was last taken.
    pub(crate) proxied: Vec<Uuid>,
    /// Number of units that were compiled since this was last taken.
    pub(crate) units_compiled: usize,
    /// Number of flows that were encoded since this was last taken.
    pub(crate) flows_encoded: usize,
}

/// A unit that is placed differently now.
#[derive(Debug)]
pub(crate) struct Replaced {
    pub(crate) unit: Unit,
    pub(crate) old: Option<PlacedUnit>,
    pub(crate) new: Option<PlacedUnit>,
}

/// Changes for the controller that are no flows. `None` stands for a removal.
#[derive(Debug, Default)]
pub struct HolderChanges {
    /// Groups of *candidates*, by their row. The first live one of these nodes holds the group's
    /// addresses (`edge/holder.rs`).
    pub groups: BTreeMap<Uuid, Option<Arc<HolderGroup>>>,
    /// The *watches* of each node: BFD ports that show which candidates are alive.
    pub watches: BTreeMap<NodeName, Option<Arc<Watches>>>,
    /// The nodes that run the session of a `BFD` row.
    pub next_hops: BTreeMap<Uuid, Option<Vec<NodeName>>>,
    /// The tunnels that nodes need for mirrors.
    pub mirrors: BTreeMap<NodeName, Option<Arc<Tunnels>>>,
}

/// Changes of the keys and nodes that the compiler assigns. `None` stands for a removal.
#[derive(Debug, Default)]
pub struct Assignments {
    /// Keys of switches and routers.
    pub datapaths: BTreeMap<Uuid, Option<u32>>,
    /// Keys of ports, by the port and the datapath that lists it.
    pub ports: BTreeMap<(Uuid, Uuid), Option<u32>>,
    /// Nodes of routers that are on one node alone, and the preferred nodes of external ports.
    pub residences: BTreeMap<Uuid, Option<NodeName>>,
}

/// A contribution of a cell to the [`Context`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Contribution {
    /// A datapath needs a key.
    Datapath(Uuid),
    /// A port of a datapath needs a key.
    Port(Uuid, Uuid),
    /// A set of load balancers needs a number.
    Set(Uuid),
    /// A group of buckets needs a number.
    Group(Uuid),
    /// A router needs conntrack zones.
    Zone(Uuid),
    /// A router with a gateway port needs them.
    GatewayZone(Uuid),
    /// A conjunctive match needs a number.
    Conjunction(Uuid),
    /// A term of an access control rule needs a number.
    Term(Uuid),
    /// A row with a meter, a policy of a router or a chain of policies needs a number.
    Rule(Uuid),
    /// A group of candidates needs a number.
    HolderGroup(Uuid),
    /// A gateway, which is a node that others watch, needs a number.
    Gateway(Uuid),
    /// A fact about the addresses of a router's domain.
    Fact(Uuid, Fact),
}

impl Context {
    pub(crate) fn new(options: Options) -> Context {
        Context {
            options,
            datapath_keys: KeyTable::new(DatapathKey::COUNT),
            port_keys: FxHashMap::default(),
            set_numbers: KeyTable::new(BALANCER_SETS),
            group_numbers: KeyTable::new(GroupId::BALANCERS),
            zone_numbers: KeyTable::new(zone::TRANSLATING_ROUTERS),
            gateway_zone_numbers: KeyTable::new(zone::GATEWAY_ROUTERS),
            conjunction_numbers: KeyTable::new(CONJUNCTIONS_MAX),
            term_numbers: KeyTable::new(CONJUNCTIONS_MAX),
            rule_numbers: KeyTable::new(meter::BANDWIDTHS),
            holder_numbers: KeyTable::new(GroupId::HOLDERS),
            gateway_numbers: KeyTable::new(Watch::COUNT.into()),
            holders: HolderChanges::default(),
            assignments: None,
            proxied: Vec::new(),
            locations: FxHashMap::default(),
            units: UnitIndex::default(),
            packer: Packer::default(),
            replaced: Vec::new(),
            layer_nodes: BTreeMap::new(),
            units_compiled: 0,
            flows_encoded: 0,
        }
    }

    /// Adds a contribution or removes it. Returns the changes of other cells.
    pub(crate) fn change(
        &mut self,
        contribution: &Contribution,
        is_added: bool,
    ) -> Vec<Consequence<Context>> {
        let number = |table: &mut KeyTable, row| table.change(row, is_added);
        match contribution {
            Contribution::Datapath(datapath) => {
                let numbers = number(&mut self.datapath_keys, *datapath);
                if let Some(assignments) = &mut self.assignments {
                    assignments.datapaths.extend(&numbers);
                }
                assign(numbers, cell::DatapathNumber)
            }
            Contribution::Port(datapath, port) => {
                let new = || KeyTable::new(u32::from(PortKey::COUNT));
                let table = self.port_keys.entry(*datapath).or_insert_with(new);
                let numbers = number(table, *port);
                if table.is_empty() {
                    self.port_keys.remove(datapath);
                }
                if let Some(assignments) = &mut self.assignments {
                    let keys = numbers.iter().map(|(port, key)| ((*port, *datapath), *key));
                    assignments.ports.extend(keys);
                }
                let moved = numbers.into_iter().map(|(row, key)| {
                    let is_listed = is_added || row != *port;
                    let is_moved = is_listed && key != Some(first_port_number(row));
                    let cell = cell::MovedPortNumber(*datapath, row).into();
                    let key = is_moved.then(|| cell::MovedPortNumber::hold(key.unwrap_or(0)));
                    Consequence::Set(cell, key)
                });
                moved.collect()
            }
            Contribution::Set(set) => assign(number(&mut self.set_numbers, *set), cell::SetNumber),
            Contribution::Group(group) => {
                assign(number(&mut self.group_numbers, *group), cell::GroupNumber)
            }
            Contribution::Zone(router) => {
                assign(number(&mut self.zone_numbers, *router), cell::ZoneNumber)
            }
            Contribution::GatewayZone(router) => assign(
                number(&mut self.gateway_zone_numbers, *router),
                cell::GatewayZoneNumber,
            ),
            Contribution::Conjunction(conjunction) => assign(
                number(&mut self.conjunction_numbers, *conjunction),
                cell::ConjunctionNumber,
            ),
            Contribution::Term(term) => {
                assign(number(&mut self.term_numbers, *term), cell::TermNumber)
            }
            Contribution::Rule(rule) => {
                assign(number(&mut self.rule_numbers, *rule), cell::RuleNumber)
            }
            Contribution::HolderGroup(group) => {
                assign(number(&mut self.holder_numbers, *group), cell::HolderNumber)
            }
            Contribution::Gateway(gateway) => assign(
                number(&mut self.gateway_numbers, *gateway),
                cell::GatewayNumber,
            ),
            Contribution::Fact(router, fact) => {
                let locations = self.locations.entry(*router).or_default();
                let changes = locations.change(fact, is_added);
                if locations.is_empty() {
                    self.locations.remove(router);
                }
                let changes = changes.into_iter();
                changes
                    .flat_map(|change| relocate(*router, change))
                    .collect()
            }
        }
    }

    /// Records the changes of cells that the compiler or its caller has to act on.
    pub(crate) fn replace(
        &mut self,
        (id, key): (CellId, &Key),
        old: Option<&Value>,
        new: Option<&Value>,
    ) {
        if let (Key::Residence(router), Some(assignments)) = (key, &mut self.assignments) {
            let node = new.and_then(cell::Residence::held).cloned();
            assignments.residences.insert(*router, node);
        }
        if let (Key::ExternalNodes(port), Some(assignments)) = (key, &mut self.assignments) {
            let nodes = new.and_then(cell::ExternalNodes::held);
            assignments
                .residences
                .insert(*port, nodes.and_then(|it| it.first().cloned()));
        }
        if let Key::CompiledUnit(unit) = key {
            let both = [old, new].map(|it| it.and_then(cell::CompiledUnit::held));
            let [old, new] = both.map(|it| it.map_or(&[][..], |it| &it.trace_keys));
            self.units.replace(id, old, new);
            self.place(unit, both.map(|it| it.and_then(PlacedUnit::of)));
        }
        if let (Key::CompiledUnit(Unit::Proxied(port)), Some(_)) = (key, new) {
            self.proxied.push(*port);
        }
        if let Key::NodesOfLayer(set) = key {
            let nodes = new.and_then(cell::NodesOfLayer::held).cloned();
            self.layer_nodes.insert(Arc::clone(set), nodes);
        }
        if let Key::HolderGroup(group) = key {
            let new = new.and_then(cell::HolderGroup::held).cloned();
            self.holders.groups.insert(*group, new);
        }
        if let Key::NextHopSession(row) = key {
            let new = new.and_then(cell::NextHopSession::held);
            let nodes = new.map(|it| it.nodes.clone());
            self.holders.next_hops.insert(*row, nodes);
        }
        if let Key::Watches(node) = key {
            let new = new.and_then(cell::Watches::held).cloned();
            self.holders.watches.insert(node.clone(), new);
        }
        if let Key::MirrorTunnels(node) = key {
            let new = new.and_then(cell::MirrorTunnels::held).cloned();
            self.holders.mirrors.insert(node.clone(), new);
        }
        if let Key::PlacedUnit(unit) = key {
            let both = [old, new].map(|it| it.and_then(cell::PlacedUnit::held).cloned());
            self.place(unit, both.map(|it| it.map(PlacedUnit::Resolved)));
        }
    }

    fn place(&mut self, unit: &Unit, [old, new]: [Option<PlacedUnit>; 2]) {
        // If a unit needs no placement any more, that ends right after its new version has begun.
        // Applied in this order, the end would remove the flows that both versions have.
        if let (Some(PlacedUnit::Resolved(_)), None) = (&old, &new)
            && let Some(last) = self.replaced.last_mut()
            && matches!(last.new, Some(PlacedUnit::AsCompiled(_)))
            && last.unit == *unit
        {
            last.old = old;
        } else if old.is_some() || new.is_some() {
            let unit = unit.clone();
            self.replaced.push(Replaced { unit, old, new });
        }
    }
}

/// Returns the key of a listed port, unless it has a [`cell::MovedPortNumber`].
pub(crate) fn first_port_number(port: Uuid) -> u32 {
    first_choice(port, u32::from(PortKey::COUNT))
}

/// Sets the numbers of rows.
fn assign<C: Holding<Value = u32>>(
    numbers: BTreeMap<Uuid, Option<u32>>,
    cell: impl Fn(Uuid) -> C,
) -> Vec<Consequence<Context>> {
    numbers
        .into_iter()
        .map(|(row, number)| Consequence::Set(cell(row).into(), number.map(C::hold)))
        .collect()
}

/// Applies a changed location to the relations of a router.
fn relocate(router: Uuid, change: LocationChange) -> Vec<Consequence<Context>> {
    match change {
        LocationChange::Prefix(prefix, node, is_added) => {
            let unit = Unit::Location(router, node.clone());
            let member = Emission::member(cell::LocationPrefixes(router, node), prefix);
            let demand = Emission::demand(cell::CompiledUnit(unit));
            match is_added {
                true => vec![Consequence::Add(member), Consequence::Add(demand)],
                false => vec![Consequence::Remove(demand), Consequence::Remove(member)],
            }
        }
        LocationChange::Double(address, is_added) => {
            let member = Emission::member(cell::DuplicateAddresses(router), address);
            vec![match is_added {
                true => Consequence::Add(member),
                false => Consequence::Remove(member),
            }]
        }
    }
}
