//! Finds the units with logical flows that may match a packet, without keeping the flows.
//!
//! Each flow is filed under one *clue*: a hash of its datapath, its only node, and one equality in its match. A look-up computes the
//! clues of a packet for each field and mask that its stage compares, as the classifier of a switch does.
//!
//! Invariant: a look-up may return too many units, and never too few.
//! Must not: know the kinds of units.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher as _;
use std::sync::Arc;

use rustc_hash::FxBuildHasher;
use weft_expr::{Expr, Operand, Packet, Part, PortOperand, PortSymbol, Relation};

use crate::compilation::unit::Unit;
use crate::logical_flow::{Datapath, DatapathRef, LogicalFlow, Scope};
use crate::node::NodeName;
use crate::pipeline::Stage;

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct UnitIndex {
    /// `None` only starts a range.
    units: BTreeSet<(Clue, Option<Arc<Unit>>)>,
    /// Fields and masks. There are few, so none is removed.
    compared: BTreeMap<Stage, BTreeSet<(Part, u128)>>,
}

/// See the [module](self).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Clue(u64);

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
    /// Returns the clue of a flow, and makes look-ups in its stage compare its field.
    pub(crate) fn clue_of(&mut self, flow: &LogicalFlow) -> Clue {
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
        equality.clue(flow.datapath, node)
    }

    /// Replaces the clues of a unit. Both lists are sorted.
    pub(crate) fn replace(&mut self, unit: &Unit, old: &[Clue], new: &[Clue]) {
        if old == new {
            return;
        }
        let unit = Some(Arc::new(unit.clone()));
        for clue in old.iter().filter(|it| new.binary_search(it).is_err()) {
            self.units.remove(&(*clue, unit.clone()));
        }
        for clue in new.iter().filter(|it| old.binary_search(it).is_err()) {
            self.units.insert((*clue, unit.clone()));
        }
    }

    pub(super) fn look_up(
        &self,
        node: &NodeName,
        datapath: DatapathRef,
        stage: Stage,
        packet: &Packet,
    ) -> BTreeSet<Unit> {
        let fields = self.compared.get(&stage).into_iter().flatten();
        let fields = fields.map(|(part, mask)| Equality::field(*part, *mask, packet.get(*part)));
        let ports = PortSymbol::ALL
            .iter()
            .map(|it| Equality::Port(packet.port(*it)));
        let mut units = BTreeSet::new();
        for equality in fields.chain(ports).chain([Equality::None]) {
            for datapath in [Datapath::One(datapath), Datapath::Every(datapath.kind)] {
                for clue in [None, Some(node)].map(|node| equality.clue(datapath, node)) {
                    let filed = self
                        .units
                        .range((clue, None)..)
                        .take_while(|it| it.0 == clue);
                    units.extend(filed.filter_map(|it| it.1.as_deref().cloned()));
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
                // Very many flows ask whether a field is unset.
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

    fn clue(self, datapath: Datapath, node: Option<&NodeName>) -> Clue {
        Clue(FxBuildHasher.hash_one((self, datapath, node)))
    }
}
