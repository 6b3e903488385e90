//! Finds the units with logical flows that may match a packet, without keeping the flows.
//!
//! A *unit* is a piece of the network that is compiled by itself, such as a port, and a *datapath*
//! is a logical switch or router. The index lists the unit of each flow under one [`TraceKey`]. The
//! key is a hash of the flow's datapath, of its node if it has only one, and of one equality in its
//! match, such as `ip4.dst == 10.0.0.7`. A look-up hashes the packet's value for each field and
//! mask that flows of the stage compare, as the classifier of a switch does.
//!
//! Invariant: a look-up may return too many units, and never too few.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher as _;

use rustc_hash::FxBuildHasher;
use weft_expr::{Expr, Operand, Packet, Part, PortOperand, PortSymbol, Relation};

use crate::engine::{CellId, only_in};
use crate::network::node::NodeName;
use crate::output::compilation::unit::TraceKey;
use crate::output::logical_flow::{Datapath, DatapathRef, LogicalFlow, Scope};
use crate::pipeline::stage::Stage;

/// The units that have logical flows, by the keys of these flows.
#[derive(Debug, Default)]
pub(crate) struct UnitIndex {
    /// Each unit as its cell.
    units: BTreeSet<(TraceKey, CellId)>,
    /// Entries that wait for [`UnitIndex::settle`]. Sorted, they are inserted much faster.
    added: Vec<(TraceKey, CellId)>,
    /// The fields and masks in the keys of each stage. There are few, so none is removed.
    compared: BTreeMap<Stage, BTreeSet<(Part, u128)>>,
}

/// A condition that every matching packet meets. A greater one is likely to select fewer packets.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Equality<'a> {
    None,
    Field {
        bits: u32,
        part: Part,
        mask: u128,
        value: u128,
    },
    /// `inport` or `outport`.
    Port(&'a str),
}

impl UnitIndex {
    /// Returns the keys of flows, sorted, and makes look-ups in their stages compare their fields.
    pub(crate) fn keys_of<'a>(
        &mut self,
        flows: impl IntoIterator<Item = &'a LogicalFlow>,
    ) -> Vec<TraceKey> {
        let mut keys = Vec::from_iter(flows.into_iter().map(|it| self.key_of(it)));
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    fn key_of(&mut self, flow: &LogicalFlow) -> TraceKey {
        let equality = Equality::of(&flow.matches);
        if let Equality::Field { part, mask, .. } = equality {
            self.compared
                .entry(flow.stage)
                .or_default()
                .insert((part, mask));
        }
        let node = match &flow.scope {
            Scope::At(node) => Some(node),
            _ => None,
        };
        equality.key(flow.datapath, node)
    }

    /// Replaces the keys of a unit. Both lists are sorted.
    pub(crate) fn replace(&mut self, unit: CellId, old: &[TraceKey], new: &[TraceKey]) {
        if old == new {
            return;
        }
        for key in only_in(old, new) {
            self.settle();
            self.units.remove(&(*key, unit));
        }
        self.added.extend(only_in(new, old).map(|it| (*it, unit)));
    }

    /// Makes look-ups find all keys that were added.
    pub(crate) fn settle(&mut self) {
        let mut added = std::mem::take(&mut self.added);
        added.sort_unstable();
        match added.len() > self.units.len() {
            true => self.units.append(&mut added.into_iter().collect()),
            false => self.units.extend(added),
        }
    }

    pub(super) fn look_up(
        &self,
        node: &NodeName,
        datapath: DatapathRef,
        stage: Stage,
        packet: &Packet,
    ) -> BTreeSet<CellId> {
        let fields = self.compared.get(&stage).into_iter().flatten();
        let fields = fields.map(|(part, mask)| Equality::field(*part, *mask, packet.get(*part)));
        let ports = PortSymbol::ALL
            .iter()
            .map(|it| Equality::Port(packet.port(*it)));
        let mut units = BTreeSet::new();
        for equality in fields.chain(ports).chain([Equality::None]) {
            for datapath in [Datapath::One(datapath), Datapath::Every(datapath.kind)] {
                for key in [None, Some(node)].map(|node| equality.key(datapath, node)) {
                    let filed = self.units.range((key, 0)..).take_while(|it| it.0 == key);
                    units.extend(filed.map(|it| it.1));
                }
            }
        }
        units
    }
}

impl Equality<'_> {
    fn of(matches: &Expr) -> Equality<'_> {
        match matches {
            Expr::And(members) => members
                .iter()
                .map(Equality::of)
                .max()
                .unwrap_or(Equality::None),
            Expr::Port {
                negated: false,
                operands,
                ..
            } => match &operands[..] {
                [PortOperand::Name(name)] if !name.is_empty() => Equality::Port(name),
                _ => Equality::None,
            },
            Expr::Compare {
                part,
                relation: Relation::Equal,
                operands,
            } => match &operands[..] {
                // Very many flows ask whether a field is unset, so the value 0 would select too
                // many.
                [Operand::Constant(it)] if it.value() != 0 => {
                    Equality::field(*part, it.mask().unwrap_or(part.mask()), it.value())
                }
                _ => Equality::None,
            },
            _ => Equality::None,
        }
    }

    fn field(part: Part, mask: u128, value: u128) -> Equality<'static> {
        let (bits, value) = (mask.count_ones(), value & mask);
        Equality::Field {
            bits,
            part,
            mask,
            value,
        }
    }

    fn key(self, datapath: Datapath, node: Option<&NodeName>) -> TraceKey {
        let [a, b, c, d, ..] = FxBuildHasher.hash_one((self, datapath, node)).to_le_bytes();
        TraceKey(u32::from_le_bytes([a, b, c, d]))
    }
}
