//! Access control rules, ready to become flows.
//!
//! A rule consists of *terms*, and applies if one of them does. A term is about some ports, and has further conditions:
//!
//! ```text
//!   outport == @web && ip4.src == $office && tcp.dst == {80, 443}
//!   ports              clause                clause                 a packet meets the term if it meets every clause
//! ```
//!
//! Sets stay sets, so a new member changes no rule.
//!
//! Must not: know who is in a set.

use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::{Action, Expr, Field, Masked, Symbol};

use crate::acl::step::{Step, Tier};
use crate::pipeline::Stage;

/// An access control rule.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Acl {
    pub(crate) name: String,
    /// The switches and groups that list it.
    pub(crate) owners: Vec<PortSet>,
    pub(crate) tier: Tier,
    /// True if it is a rule of a Kubernetes policy, and not one that a user wrote.
    pub(crate) is_of_policy: bool,
    /// True if it may recognize senders by identity.
    pub(crate) trusts_identities: bool,
    /// Priority of its flows.
    pub(crate) priority: u16,
    /// The rule as logical flows, if these are kept.
    pub(crate) logical_forms: Vec<LogicalForm>,
    pub(crate) terms: Vec<Term>,
    pub(crate) groups: Vec<Uuid>,
    pub(crate) switches: Vec<Uuid>,
}

impl Acl {
    /// How a term recognizes the members of a set that it compares with a field.
    pub(crate) fn recognition(&self, term: &Term, symbol: Symbol, set: AddressSet) -> Recognition {
        let names_senders = term.stage == Stage::LsOutAcl
            && matches!(symbol, Symbol::Ip4Src | Symbol::Ip6Src)
            && matches!(set, AddressSet::Group { .. });
        match names_senders && self.trusts_identities {
            true => Recognition::Identity,
            false => Recognition::Address,
        }
    }
}

/// How flows recognize the members of a set.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Recognition {
    Address,
    /// By identity where one stands for them, and by address otherwise.
    Identity,
}

/// A port that a node has to have (`true`) or must not have. `None`: all nodes.
pub(crate) type Residence = Option<(Arc<str>, bool)>;

/// A rule in one place of the pipeline.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct LogicalForm {
    pub(crate) stage: Stage,
    /// The step in which its tier is asked.
    pub(crate) step: Step,
    pub(crate) residence: Residence,
    pub(crate) matches: Expr,
    /// What happens to packets that it applies to.
    pub(crate) verdict: Vec<Action>,
}

/// An alternative of a rule.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Term {
    pub(crate) uuid: Uuid,
    pub(crate) stage: Stage,
    /// The step of the stage in which it is asked: see [`access::STEP`](crate::pipeline::register::access::STEP).
    pub(crate) step: Step,
    /// What happens to packets that it applies to.
    pub(crate) verdict: Vec<Action>,
    pub(crate) residence: Residence,
    /// The ports that it is about have to be in all of these sets. Empty: all ports of the owners' switches.
    pub(crate) ports: Vec<PortSet>,
    /// The port that has sent the packet, if that matters.
    pub(crate) sender: Option<Arc<str>>,
    pub(crate) conditions: Conditions,
}

/// What a term asks for besides the port.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Conditions {
    /// These values of fields. One flow for each port.
    Plain(Vec<(Field, Masked)>),
    /// One alternative of each clause. A conjunctive match.
    Clauses(Vec<Vec<Alternative>>),
}

impl Conditions {
    /// The conditions in a step. Either all fragments of a datagram skip connection tracking or none, so a test that only the first one can pass
    /// excludes fragments there.
    pub(crate) fn in_step(&self, step: Step) -> Conditions {
        let mut conditions = self.clone();
        match &mut conditions {
            _ if step != Step::Stateless => {}
            Conditions::Plain(fields) => exclude_first_fragments(fields),
            Conditions::Clauses(clauses) => {
                for alternative in clauses.iter_mut().flatten() {
                    exclude_first_fragments(&mut alternative.fields);
                }
            }
        }
        conditions
    }
}

fn exclude_first_fragments(fields: &mut Vec<(Field, Masked)>) {
    let value = |field| fields.iter().find(|it| it.0 == field).map(|it| it.1.value);
    // Later fragments of IPv6 do not show their protocol either.
    let needs_first = fields.iter().any(|(field, _)| *field >= Field::Icmp4Type)
        || value(Field::EthType) == Some(IPV6) && value(Field::IpProto).is_some();
    if needs_first && value(Field::IpFrag).is_none() {
        fields.push((Field::IpFrag, Masked { value: 0, mask: 1 }));
    }
}

/// An alternative of a clause.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Alternative {
    pub(crate) fields: Vec<(Field, Masked)>,
    /// The field with this symbol has an address of the set.
    pub(crate) set: Option<(Symbol, AddressSet)>,
}

/// Switch ports that an access control rule is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum PortSet {
    /// The port with this name.
    Port(Arc<str>),
    /// The ports of a group.
    Group(Uuid),
    /// The ports of a switch.
    Switch(Uuid),
}

/// A set of addresses that rules name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum AddressSet {
    /// A row of `Address_Set`.
    Named(Uuid),
    /// The addresses of the ports in a group.
    Group {
        /// The group.
        group: Uuid,
        /// The family.
        is_ipv4: bool,
    },
}

impl AddressSet {
    /// The part of a set that holds an address. A part is compiled as a whole.
    pub(crate) fn part(address: IpNet) -> u8 {
        let octets: u8 = match address {
            IpNet::V4(address) => fold(&address.network().octets()),
            IpNet::V6(address) => fold(&address.network().octets()),
        };
        octets.wrapping_add(address.prefix_len())
    }
}

fn fold(octets: &[u8]) -> u8 {
    octets
        .iter()
        .fold(0, |all, octet| all.rotate_left(3) ^ octet)
}

/// Ethernet type of IPv4.
pub(crate) const IPV4: u128 = 0x0800;
/// Ethernet type of IPv6.
pub(crate) const IPV6: u128 = 0x86dd;
