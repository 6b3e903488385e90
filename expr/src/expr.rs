//! Match expressions, and the functions that build them in Rust code.
//!
//! Invariants, which the parser and all constructors here keep:
//!
//! - [`Expr::And`] and [`Expr::Or`] have at least two members. None of these is a constant or of
//!   the same variant.
//! - [`Expr::Not`] contains neither a constant nor another `Not`.
//! - No list of operands is empty.
//!
//! So each expression has exactly one text, and parsing this text returns the same expression. Code
//! outside this crate uses the constructors instead of the variants.
//!
//! A comparison implies the prerequisites of its symbol: `tcp.dst == 80` holds for no UDP packet,
//! and neither does `!(tcp.dst == 80)`. As in OVN, negation inverts the comparison and keeps the
//! prerequisites.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::{BitAnd, BitOr, Not};
use std::sync::Arc;

use crate::address::Mac;
use crate::symbol::{Part, PortSymbol, Predicate, Symbol, prefix_mask};

/// A condition on a packet.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Expr {
    /// `1`: matches every packet.
    True,
    /// `0`: matches no packet.
    False,
    /// Holds if all members hold. Built with [`Expr::all`] or `&`.
    And(Vec<Expr>),
    /// Holds if any member holds. Built with [`Expr::any`] or `|`.
    Or(Vec<Expr>),
    /// The negation of an expression. Built with `!`.
    Not(Box<Expr>),
    /// A comparison of a field with constants. `==` holds if any operand is equal, and `!=` if none
    /// is.
    Compare {
        /// The bits that are compared.
        part: Part,
        /// The relational operator.
        relation: Relation,
        /// The right side. Only `==` and `!=` allow several operands or an address set.
        operands: Vec<Operand>,
    },
    /// A comparison of `inport` or `outport` with port names.
    Port {
        /// The port that is compared.
        symbol: PortSymbol,
        /// `true` for `!=`, `false` for `==`.
        negated: bool,
        /// The right side.
        operands: Vec<PortOperand>,
    },
    /// A named condition, such as `ip4`.
    Predicate(Predicate),
    /// `is_chassis_resident("name")`: the port is on the node that handles the packet. False until
    /// [`Expr::with_residence`] replaces it.
    Resident(Arc<str>),
}

/// A relational operator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Relation {
    /// `==`
    Equal,
    /// `!=`
    NotEqual,
    /// `<`
    Less,
    /// `<=`
    AtMost,
    /// `>`
    Greater,
    /// `>=`
    AtLeast,
}

impl Relation {
    /// Returns the relation that holds exactly when this one does not.
    #[must_use]
    pub const fn inverse(self) -> Relation {
        match self {
            Relation::Equal => Relation::NotEqual,
            Relation::NotEqual => Relation::Equal,
            Relation::Less => Relation::AtLeast,
            Relation::AtMost => Relation::Greater,
            Relation::Greater => Relation::AtMost,
            Relation::AtLeast => Relation::Less,
        }
    }

    /// Returns the relation for exchanged sides: `5 < x` is `x > 5`.
    #[must_use]
    pub const fn mirrored(self) -> Relation {
        match self {
            Relation::Less => Relation::Greater,
            Relation::AtMost => Relation::AtLeast,
            Relation::Greater => Relation::Less,
            Relation::AtLeast => Relation::AtMost,
            Relation::Equal | Relation::NotEqual => self,
        }
    }

    /// Returns the operator as written.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Relation::Equal => "==",
            Relation::NotEqual => "!=",
            Relation::Less => "<",
            Relation::AtMost => "<=",
            Relation::Greater => ">",
            Relation::AtLeast => ">=",
        }
    }
}

/// An integer with an optional mask. A field equals it if both agree in every bit of the mask.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Constant {
    /// The value. Bits outside the mask are 0.
    value: u128,
    /// The bits that are compared. `None` means all.
    mask: Option<u128>,
}

impl Constant {
    /// Creates an exact value.
    #[must_use]
    pub const fn new(value: u128) -> Constant {
        Constant { value, mask: None }
    }

    /// Creates a value of which only the bits in `mask` are compared.
    #[must_use]
    pub const fn masked(value: u128, mask: u128) -> Constant {
        Constant {
            value: value & mask,
            mask: Some(mask),
        }
    }

    /// Creates an IPv4 or IPv6 prefix. A length above the width of the address means the whole
    /// address.
    #[must_use]
    pub fn prefix(address: impl Into<IpAddr>, length: u8) -> Constant {
        let (bits, width) = match address.into() {
            IpAddr::V4(address) => (u128::from(address.to_bits()), 32u8),
            IpAddr::V6(address) => (address.to_bits(), 128),
        };
        match length >= width {
            true => Constant::new(bits),
            false => Constant::masked(bits, prefix_mask(length, width)),
        }
    }

    /// Returns the value. Bits outside the mask are 0.
    #[must_use]
    pub const fn value(self) -> u128 {
        self.value
    }

    /// Returns the mask, or `None` if all bits are compared.
    #[must_use]
    pub const fn mask(self) -> Option<u128> {
        self.mask
    }
}

/// The right side of a comparison with a field.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Operand {
    /// An integer.
    Constant(Constant),
    /// `$name`: the addresses of a set.
    AddressSet(Arc<str>),
}

/// The right side of a comparison with `inport` or `outport`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum PortOperand {
    /// `"name"`.
    Name(Arc<str>),
    /// `@name`: the ports of a group.
    Group(Arc<str>),
}

macro_rules! constant_from {
    ($($integer:ty),*) => {$(
        impl From<$integer> for Constant {
            fn from(value: $integer) -> Constant {
                Constant::new(u128::from(value))
            }
        }
    )*};
}
constant_from!(u8, u16, u32, u64, u128);

// Without this, `Symbol::TcpDst.is(80)` would not compile: the type of a literal without suffix
// defaults to i32.
impl From<i32> for Constant {
    /// # Panics
    /// If the number is negative, because fields of packets never are.
    fn from(value: i32) -> Constant {
        Constant::new(u128::try_from(value).expect("a constant must not be negative"))
    }
}

impl From<bool> for Constant {
    fn from(value: bool) -> Constant {
        Constant::new(u128::from(value))
    }
}

impl From<Ipv4Addr> for Constant {
    fn from(address: Ipv4Addr) -> Constant {
        Constant::new(u128::from(address.to_bits()))
    }
}

impl From<Ipv6Addr> for Constant {
    fn from(address: Ipv6Addr) -> Constant {
        Constant::new(address.to_bits())
    }
}

impl From<IpAddr> for Constant {
    fn from(address: IpAddr) -> Constant {
        match address {
            IpAddr::V4(address) => address.into(),
            IpAddr::V6(address) => address.into(),
        }
    }
}

impl From<Mac> for Constant {
    fn from(address: Mac) -> Constant {
        Constant::new(u128::from(address.to_bits()))
    }
}

impl From<[u8; 6]> for Constant {
    fn from(address: [u8; 6]) -> Constant {
        Mac(address).into()
    }
}

impl<T: Into<Constant>> From<T> for Operand {
    fn from(constant: T) -> Operand {
        Operand::Constant(constant.into())
    }
}

impl Expr {
    /// Returns an expression that holds if all members hold. Without members it is true.
    #[must_use]
    pub fn all(members: impl IntoIterator<Item = impl Into<Expr>>) -> Expr {
        let mut flat = Vec::new();
        for member in members {
            match member.into() {
                Expr::True => {}
                Expr::False => return Expr::False,
                Expr::And(inner) => flat.extend(inner),
                other => flat.push(other),
            }
        }
        match flat.len() {
            0 => Expr::True,
            1 => flat.pop().unwrap_or(Expr::True),
            _ => Expr::And(flat),
        }
    }

    /// Returns an expression that holds if any member holds. Without members it is false.
    #[must_use]
    pub fn any(members: impl IntoIterator<Item = impl Into<Expr>>) -> Expr {
        let mut flat = Vec::new();
        for member in members {
            match member.into() {
                Expr::False => {}
                Expr::True => return Expr::True,
                Expr::Or(inner) => flat.extend(inner),
                other => flat.push(other),
            }
        }
        match flat.len() {
            0 => Expr::False,
            1 => flat.pop().unwrap_or(Expr::False),
            _ => Expr::Or(flat),
        }
    }

    /// Returns a comparison. A mask that covers the whole part is dropped. Without operands, `!=`
    /// is always true and any other relation is always false.
    #[must_use]
    pub fn compare(part: impl Into<Part>, relation: Relation, operands: Vec<Operand>) -> Expr {
        let part = part.into();
        if operands.is_empty() {
            return if relation == Relation::NotEqual {
                Expr::True
            } else {
                Expr::False
            };
        }
        let operands = operands
            .into_iter()
            .map(|operand| match operand {
                Operand::Constant(Constant {
                    value,
                    mask: Some(mask),
                }) if mask == part.mask() => Operand::Constant(Constant::new(value)),
                other => other,
            })
            .collect();
        Expr::Compare {
            part,
            relation,
            operands,
        }
    }
}

impl Expr {
    /// Returns whether the expression compares `inport` or `outport`.
    #[must_use]
    pub fn compares(&self, port: PortSymbol) -> bool {
        match self {
            Expr::Port { symbol, .. } => *symbol == port,
            Expr::And(members) | Expr::Or(members) => {
                members.iter().any(|member| member.compares(port))
            }
            Expr::Not(inner) => inner.compares(port),
            _ => false,
        }
    }
}

impl From<Predicate> for Expr {
    fn from(predicate: Predicate) -> Expr {
        Expr::Predicate(predicate)
    }
}

impl<T: Into<Expr>> BitAnd<T> for Expr {
    type Output = Expr;

    fn bitand(self, other: T) -> Expr {
        Expr::all([self, other.into()])
    }
}

impl<T: Into<Expr>> BitOr<T> for Expr {
    type Output = Expr;

    fn bitor(self, other: T) -> Expr {
        Expr::any([self, other.into()])
    }
}

impl Not for Expr {
    type Output = Expr;

    fn not(self) -> Expr {
        match self {
            Expr::True => Expr::False,
            Expr::False => Expr::True,
            Expr::Not(inner) => *inner,
            other => Expr::Not(Box::new(other)),
        }
    }
}

impl<T: Into<Expr>> BitAnd<T> for Predicate {
    type Output = Expr;

    fn bitand(self, other: T) -> Expr {
        Expr::from(self) & other
    }
}

impl<T: Into<Expr>> BitOr<T> for Predicate {
    type Output = Expr;

    fn bitor(self, other: T) -> Expr {
        Expr::from(self) | other
    }
}

impl Not for Predicate {
    type Output = Expr;

    fn not(self) -> Expr {
        !Expr::from(self)
    }
}

/// `inport == "name"`.
#[must_use]
pub fn inport(name: impl Into<Arc<str>>) -> Expr {
    PortSymbol::Inport.is(name)
}

/// `outport == "name"`.
#[must_use]
pub fn outport(name: impl Into<Arc<str>>) -> Expr {
    PortSymbol::Outport.is(name)
}

impl PortSymbol {
    /// `symbol == "name"`.
    #[must_use]
    pub fn is(self, name: impl Into<Arc<str>>) -> Expr {
        Expr::Port {
            symbol: self,
            negated: false,
            operands: vec![PortOperand::Name(name.into())],
        }
    }

    /// `symbol == {"a", "b"}`. Without names it is false.
    #[must_use]
    pub fn one_of(self, names: impl IntoIterator<Item = impl Into<Arc<str>>>) -> Expr {
        let operands: Vec<_> = names
            .into_iter()
            .map(|name| PortOperand::Name(name.into()))
            .collect();
        match operands.is_empty() {
            true => Expr::False,
            false => Expr::Port {
                symbol: self,
                negated: false,
                operands,
            },
        }
    }

    /// `symbol == @group`.
    #[must_use]
    pub fn in_group(self, group: impl Into<Arc<str>>) -> Expr {
        Expr::Port {
            symbol: self,
            negated: false,
            operands: vec![PortOperand::Group(group.into())],
        }
    }
}

macro_rules! comparisons {
    ($type:ty) => {
        impl $type {
            /// `self == value`. If the constant has a mask, such as a [`Constant::prefix`], only
            /// those bits are compared.
            #[must_use]
            pub fn is(self, value: impl Into<Constant>) -> Expr {
                Expr::compare(self, Relation::Equal, vec![Operand::from(value)])
            }

            /// `self != value`. Only for ordinal symbols.
            #[must_use]
            pub fn is_not(self, value: impl Into<Constant>) -> Expr {
                Expr::compare(self, Relation::NotEqual, vec![Operand::from(value)])
            }

            /// `self == address/length`.
            #[must_use]
            pub fn in_prefix(self, address: impl Into<IpAddr>, length: u8) -> Expr {
                self.is(Constant::prefix(address, length))
            }

            /// `self == {…}`. Without values it is false.
            #[must_use]
            pub fn one_of(self, values: impl IntoIterator<Item = impl Into<Constant>>) -> Expr {
                let operands = values.into_iter().map(Operand::from).collect();
                Expr::compare(self, Relation::Equal, operands)
            }

            /// `self == $name`.
            #[must_use]
            pub fn in_address_set(self, name: impl Into<Arc<str>>) -> Expr {
                Expr::compare(
                    self,
                    Relation::Equal,
                    vec![Operand::AddressSet(name.into())],
                )
            }

            /// `self <= value`. Only for ordinal symbols.
            #[must_use]
            pub fn at_most(self, value: impl Into<Constant>) -> Expr {
                Expr::compare(self, Relation::AtMost, vec![Operand::from(value)])
            }

            /// `self >= value`. Only for ordinal symbols.
            #[must_use]
            pub fn at_least(self, value: impl Into<Constant>) -> Expr {
                Expr::compare(self, Relation::AtLeast, vec![Operand::from(value)])
            }
        }
    };
}
comparisons!(Symbol);
comparisons!(Part);
