//! Evaluation of expressions on a packet, and the actions that only change the packet.
//!
//! The [`Packet`] here is a record of field values, not bytes. The interpreter in `weft-compiler`
//! converts Ethernet frames.
//!
//! Invariant: a value never exceeds the width of its field.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use crate::action::Action;
use crate::conjunct::Reference;
use crate::expr::{Constant, Expr, Operand, PortOperand, Relation};
use crate::normal::NormalizeError;
use crate::symbol::{Field, Part, PortSymbol, Predicate, Symbol};

/// The members of address sets and port groups.
pub trait Sets {
    /// Returns the addresses of `$name` that are `width` bits wide (32, 48 or 128), or `None` if
    /// the set does not exist.
    fn address_set(&self, name: &str, width: u8) -> Option<Vec<Constant>>;
    /// Returns the ports of `@name`, or `None` if the group does not exist.
    fn port_group(&self, name: &str) -> Option<Vec<Arc<str>>>;
    /// Returns true if a normal form keeps this set by its name, as a [`Reference`], and does not
    /// list the members.
    fn is_kept(&self, _reference: &Reference) -> bool {
        false
    }
}

/// An empty collection of sets, for expressions that use none.
#[derive(Clone, Copy, Debug)]
pub struct NoSets;

impl Sets for NoSets {
    fn address_set(&self, _name: &str, _width: u8) -> Option<Vec<Constant>> {
        None
    }

    fn port_group(&self, _name: &str) -> Option<Vec<Arc<str>>> {
        None
    }
}

/// The values of all fields of a packet. An unset field is 0, and an unset port is the empty name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Packet {
    /// Values other than 0. Zeros are left out so that equal packets compare as equal.
    fields: BTreeMap<Field, u128>,
    inport: Arc<str>,
    outport: Arc<str>,
    length: u16,
}

impl Packet {
    /// Creates a packet with all fields set to 0.
    #[must_use]
    pub fn new() -> Packet {
        Packet::default()
    }

    /// Returns the value of a field.
    #[must_use]
    pub fn field(&self, field: Field) -> u128 {
        self.fields.get(&field).copied().unwrap_or(0)
    }

    /// Sets a field. Bits beyond its width are dropped.
    pub fn set_field(&mut self, field: Field, value: u128) {
        match value & field.mask() {
            0 => self.fields.remove(&field),
            value => self.fields.insert(field, value),
        };
    }

    /// Returns the value of a symbol or of a part of it.
    #[must_use]
    pub fn get(&self, part: impl Into<Part>) -> u128 {
        let part = part.into();
        (self.field(part.field()) >> part.field_offset()) & part.mask()
    }

    /// Sets a symbol or a part of it. Bits beyond its width are dropped.
    pub fn set(&mut self, part: impl Into<Part>, value: impl Into<Constant>) {
        let (part, value) = (part.into(), value.into().value());
        let mask = part.mask() << part.field_offset();
        let value = (value & part.mask()) << part.field_offset();
        self.set_field(part.field(), self.field(part.field()) & !mask | value);
    }

    /// Returns the name in `inport` or `outport`. Empty means none.
    #[must_use]
    pub fn port(&self, symbol: PortSymbol) -> &Arc<str> {
        match symbol {
            PortSymbol::Inport => &self.inport,
            PortSymbol::Outport => &self.outport,
        }
    }

    /// Sets `inport` or `outport`. The empty name means none.
    pub fn set_port(&mut self, symbol: PortSymbol, name: impl Into<Arc<str>>) {
        match symbol {
            PortSymbol::Inport => self.inport = name.into(),
            PortSymbol::Outport => self.outport = name.into(),
        }
    }

    /// Returns the length of the Ethernet frame in bytes, without VLAN tag. 0 stands for a short
    /// packet of unknown length.
    #[must_use]
    pub const fn length(&self) -> u16 {
        self.length
    }

    /// Sets the length of the Ethernet frame, in bytes without VLAN tag.
    pub const fn set_length(&mut self, length: u16) {
        self.length = length;
    }

    /// Returns every field that is not 0, with its value.
    pub fn fields(&self) -> impl Iterator<Item = (Field, u128)> + '_ {
        self.fields.iter().map(|(field, value)| (*field, *value))
    }

    /// Runs an action that only changes the packet. For any other action it returns
    /// [`Applied::Elsewhere`].
    pub fn apply(&mut self, action: &Action) -> Applied {
        match action {
            Action::Assign { destination, value } => self.set(*destination, *value),
            Action::AssignPort { destination, name } => self.set_port(*destination, name.clone()),
            Action::Move {
                destination,
                source,
            } => self.set(*destination, self.get(*source)),
            Action::MovePort {
                destination,
                source,
            } => {
                let name = self.port(*source).clone();
                self.set_port(*destination, name);
            }
            Action::Exchange { left, right } => {
                let (old_left, old_right) = (self.get(*left), self.get(*right));
                self.set(*left, old_right);
                self.set(*right, old_left);
            }
            Action::DecrementTtl => match self.get(Symbol::IpTtl).checked_sub(1) {
                None | Some(0) => return Applied::Expired,
                Some(left) => self.set(Symbol::IpTtl, left),
            },
            Action::CheckLarger {
                destination,
                length,
            } => self.set(*destination, u8::from(self.length > *length)),
            // These change the payload, which is not a field, or how a later action works, or
            // nothing.
            Action::FragMtu { .. } | Action::Affinity { .. } | Action::Log { .. } => {}
            Action::CtClear => {
                self.set_field(Field::CtState, 0);
                self.set_field(Field::CtMark, 0);
            }
            Action::Next { .. }
            | Action::Output
            | Action::Drop
            | Action::Select { .. }
            | Action::Replace { .. }
            | Action::CtLb
            | Action::CtNext
            | Action::CtCommit { .. }
            | Action::CtLbTo { .. }
            | Action::CtNat { .. }
            | Action::Forward { .. }
            | Action::Deliver { .. }
            | Action::Locate { .. } => {
                return Applied::Elsewhere;
            }
        }
        Applied::Done
    }
}

/// The result of [`Packet::apply`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Applied {
    /// The action was run.
    Done,
    /// The TTL has expired, so the packet must be dropped.
    Expired,
    /// The action was not run, because it does more than change the packet. The caller must run it.
    Elsewhere,
}

impl Expr {
    /// Returns the same expression with each set name replaced by the members of the set.
    ///
    /// # Errors
    /// If a set does not exist.
    pub fn with_members(&self, sets: &dyn Sets) -> Result<Expr, NormalizeError> {
        let all = |members: &[Expr]| -> Result<Vec<Expr>, NormalizeError> {
            let members = members.iter().map(|member| member.with_members(sets));
            members.collect()
        };
        Ok(match self {
            Expr::True | Expr::False | Expr::Predicate(_) | Expr::Resident(_) => self.clone(),
            Expr::And(members) => Expr::all(all(members)?),
            Expr::Or(members) => Expr::any(all(members)?),
            Expr::Not(inner) => !inner.with_members(sets)?,
            Expr::Compare {
                part,
                relation,
                operands,
            } => {
                let mut members = Vec::new();
                for operand in operands {
                    match operand {
                        Operand::Constant(_) => members.push(operand.clone()),
                        Operand::AddressSet(name) => {
                            let set = sets.address_set(name, part.width());
                            let unknown = || NormalizeError::UnknownAddressSet(name.clone());
                            let set = set.ok_or_else(unknown)?;
                            members.extend(set.into_iter().map(Operand::Constant));
                        }
                    }
                }
                Expr::compare(*part, *relation, members)
            }
            Expr::Port {
                symbol,
                negated,
                operands,
            } => {
                let mut members = Vec::new();
                for operand in operands {
                    match operand {
                        PortOperand::Name(_) => members.push(operand.clone()),
                        PortOperand::Group(name) => {
                            let unknown = || NormalizeError::UnknownPortGroup(name.clone());
                            let group = sets.port_group(name).ok_or_else(unknown)?;
                            members.extend(group.into_iter().map(PortOperand::Name));
                        }
                    }
                }
                match members.is_empty() {
                    true if *negated => Expr::True,
                    true => Expr::False,
                    false => Expr::Port {
                        symbol: *symbol,
                        negated: *negated,
                        operands: members,
                    },
                }
            }
        })
    }

    /// Returns whether the packet meets the expression. A set that does not exist counts as empty.
    #[must_use]
    pub fn holds(&self, packet: &Packet, sets: &dyn Sets) -> bool {
        self.holds_negated(packet, sets, false)
    }

    /// Evaluates the expression, or its negation. Negation inverts the comparisons and keeps their
    /// prerequisites.
    fn holds_negated(&self, packet: &Packet, sets: &dyn Sets, negated: bool) -> bool {
        let holds = |member: &Expr| member.holds_negated(packet, sets, negated);
        match self {
            Expr::True => !negated,
            Expr::False | Expr::Resident(_) => negated,
            Expr::Not(inner) => inner.holds_negated(packet, sets, !negated),
            Expr::And(members) if negated => members.iter().any(holds),
            Expr::And(members) => members.iter().all(holds),
            Expr::Or(members) if negated => members.iter().all(holds),
            Expr::Or(members) => members.iter().any(holds),
            Expr::Predicate(predicate) => holds(predicate.condition()),
            Expr::Port {
                symbol,
                negated: is_not,
                operands,
            } => {
                let port = packet.port(*symbol);
                let is_any = operands.iter().any(|operand| match operand {
                    PortOperand::Name(name) => name == port,
                    PortOperand::Group(group) => sets
                        .port_group(group)
                        .is_some_and(|members| members.iter().any(|member| member == port)),
                });
                is_any != (*is_not != negated)
            }
            Expr::Compare {
                part,
                relation,
                operands,
            } => {
                let prerequisite = part.symbol().info().prerequisite;
                let relation = if negated {
                    relation.inverse()
                } else {
                    *relation
                };
                prerequisite.is_none_or(|prerequisite| prerequisite.condition().holds(packet, sets))
                    && compare(packet.get(*part), relation, operands, part.width(), sets)
            }
        }
    }
}

fn compare(
    value: u128,
    relation: Relation,
    operands: &[Operand],
    width: u8,
    sets: &dyn Sets,
) -> bool {
    let equals =
        |constant: &Constant| value & constant.mask().unwrap_or(u128::MAX) == constant.value();
    let is_any = || {
        operands.iter().any(|operand| match operand {
            Operand::Constant(constant) => equals(constant),
            Operand::AddressSet(name) => sets
                .address_set(name, width)
                .is_some_and(|set| set.iter().any(equals)),
        })
    };
    let Some(Operand::Constant(first)) = operands.first() else {
        return is_any() == (relation == Relation::Equal);
    };
    match relation {
        Relation::Equal => is_any(),
        Relation::NotEqual => !is_any(),
        Relation::Less => value < first.value(),
        Relation::AtMost => value <= first.value(),
        Relation::Greater => value > first.value(),
        Relation::AtLeast => value >= first.value(),
    }
}

impl Predicate {
    /// Returns the parsed [`expansion`](Predicate::expansion).
    #[must_use]
    pub fn condition(self) -> &'static Expr {
        static CONDITIONS: LazyLock<BTreeMap<Predicate, Expr>> = LazyLock::new(|| {
            let parsed = Predicate::ALL.iter().map(|predicate| {
                let condition = predicate
                    .expansion()
                    .parse()
                    .expect("every expansion in the table parses");
                (*predicate, condition)
            });
            parsed.collect()
        });
        CONDITIONS
            .get(&self)
            .expect("the table lists every predicate")
    }
}

impl Action {
    /// Returns the condition that a packet must meet for these actions: the prerequisites of the
    /// symbols that they read and write. A flow with these actions applies only to packets that
    /// meet both its match and this condition.
    #[must_use]
    pub fn prerequisites(actions: &[Action]) -> Expr {
        let parts = actions.iter().flat_map(|action| {
            let (one, other) = match action {
                Action::Assign { destination, .. }
                | Action::Select { destination, .. }
                | Action::CheckLarger { destination, .. } => (Some(*destination), None),
                Action::Move {
                    destination,
                    source,
                } => (Some(*destination), Some(*source)),
                Action::Exchange { left, right } => (Some(*left), Some(*right)),
                Action::DecrementTtl => (Some(Symbol::IpTtl.whole()), None),
                _ => (None, None),
            };
            one.into_iter().chain(other)
        });
        let of_packets = actions.iter().filter_map(|action| match action {
            Action::Replace { with, .. } => Some(with.prerequisite()),
            _ => None,
        });
        let mut needed: Vec<Predicate> = parts
            .filter_map(|part| part.symbol().info().prerequisite)
            .chain(of_packets)
            .collect();
        let is_tracked = |action: &Action| {
            matches!(
                action,
                Action::CtLb
                    | Action::CtNext
                    | Action::CtCommit { .. }
                    | Action::CtLbTo { .. }
                    | Action::CtNat { .. }
            )
        };
        needed.extend(actions.iter().any(is_tracked).then_some(Predicate::Ip));
        needed.sort_unstable();
        needed.dedup();
        Expr::all(needed)
    }
}
