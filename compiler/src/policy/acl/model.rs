//! A parsed ACL, in the form from which its flows are written.
//!
//! The match of an ACL is split into *terms*, and the ACL matches a packet if any term does. A
//! term names the ports that it applies to, and has further conditions. These are *clauses*, and
//! each clause has *alternatives*. A packet must meet one alternative of every clause:
//!
//! ```text
//!   outport == @web  &&  ip4.src == $office  &&  tcp.dst == {80, 443}
//!   the ports            a clause with one       a clause with two
//!                        alternative, a set      alternatives
//! ```
//!
//! Open vSwitch evaluates such a term as a *conjunctive match* (ovs-fields(7)). It needs one flow
//! for each port, address and alternative, instead of one for each combination of them.
//!
//! A packet passes the ACLs of its sender in the switch's *ingress* pipeline, and those of its
//! receiver in the *egress* pipeline. Kubernetes uses these two words the other way round. Within a
//! stage of a pipeline, a term is evaluated in one [`Step`], such as that of its tier.
//!
//! Must not: contain the members of a port group or address set. A new member then changes no ACL.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::{Action, Expr, Field, Masked, Symbol};
use weft_schema::internal::domain_name::Pattern;
use weft_schema::internal::http::Direction;

use crate::pipeline::stage::Stage;
use crate::policy::acl::step::{Step, Tier};

/// One row of the table `ACL`, parsed.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Acl {
    pub(crate) name: String,
    /// The switches and port groups whose column `acls` lists it.
    pub(crate) owners: Vec<PortSet>,
    pub(crate) tier: Tier,
    /// True if northd made it from a Kubernetes policy, and false if a user wrote the row.
    pub(crate) is_of_policy: bool,
    /// True if that policy is one of Cilium's. Unlike a NetworkPolicy, it applies to packets to the
    /// port's own host.
    pub(crate) is_of_cilium: bool,
    /// True if its match compares the [class](weft_schema::internal::cilium::Class) of the peer.
    pub(crate) compares_class: bool,
    /// True for `allow-related`, and for all ACLs of policies. Its ports drop invalid packets.
    pub(crate) is_stateful: bool,
    /// True if its flows may recognize a sender by its [identity](crate::policy::identity) instead
    /// of its address.
    pub(crate) trusts_identities: bool,
    /// The OpenFlow priority of its flows, which is not that of the row.
    pub(crate) priority: u16,
    /// `None` if its new connections are not sampled.
    pub(crate) sampling: Option<Sampling>,
    /// Empty unless logical flows are needed, for a trace or a test.
    pub(crate) logical_forms: Vec<LogicalForm>,
    pub(crate) terms: Vec<Term>,
    /// The domain name that it allows. The last clause of each term is then that of the name.
    pub(crate) domain: Option<Box<Domain>>,
    /// The DNS queries that it is limited to.
    pub(crate) queries: Option<Box<Queries>>,
    /// The ticket with which it sends connections to the proxy of a direction.
    pub(crate) ticket: Option<(Direction, u32)>,
    /// Its flows go to the nodes that have a port of these groups, or of `switches`.
    pub(crate) groups: Vec<Uuid>,
    pub(crate) switches: Vec<Uuid>,
}

impl Acl {
    /// Returns how the flows of `term` recognize the members of `set` in the field `symbol`. An
    /// identity only stands for the source address of a port group's member, and only at the
    /// receiving port.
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

/// The networks by which peers get their [classes](weft_schema::internal::cilium::Class).
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct PeerNetworks {
    /// The switch with the ports of the hosts. `None` without hosts.
    pub(crate) switch: Option<Uuid>,
    pub(crate) pods: Vec<IpNet>,
    /// The networks of that switch.
    pub(crate) hosts: Vec<IpNet>,
}

/// The samples of an ACL's new connections.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Sampling {
    /// `Sample.metadata`, which no other row of that table has.
    pub(crate) point: u32,
    /// An action `sample` for each collector.
    pub(crate) actions: Vec<openflow_rs::Action>,
}

/// The [domain name](crate::policy::domain_name) of an ACL.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Domain {
    pub(crate) pattern: Pattern,
    /// The virtual addresses whose DNS answers count.
    pub(crate) servers: Vec<IpAddr>,
}

/// The names that an ACL allows in [DNS queries](crate::policy::domain_name::query).
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Queries {
    pub(crate) patterns: Vec<Pattern>,
    pub(crate) ticket: u32,
}

/// The way in which flows recognize the members of a set.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Recognition {
    Address,
    /// By one flow for all members with the same identity where that is safe, and by address
    /// otherwise.
    Identity,
}

/// The condition `is_chassis_resident("PORT")`: the port's name, and whether the term applies on
/// the node of that port (`true`) or on all other nodes. `None` if the match has no such condition.
pub(crate) type Residence = Option<(Arc<str>, bool)>;

/// The match and the actions of an ACL in one stage, as a trace shows them. Switches get the flows
/// of the [`Term`]s instead.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct LogicalForm {
    pub(crate) stage: Stage,
    pub(crate) step: Step,
    pub(crate) residence: Residence,
    pub(crate) matches: Expr,
    /// The actions for a packet that matches.
    pub(crate) verdict: Vec<Action>,
}

/// One of the conditions that an ACL's match joins with "or", in one step of one stage.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Term {
    /// Derived from the ACL's UUID. The ID of the conjunctive match is allocated under it.
    pub(crate) uuid: Uuid,
    pub(crate) stage: Stage,
    pub(crate) step: Step,
    /// The actions for a packet that matches.
    pub(crate) verdict: Vec<Action>,
    pub(crate) residence: Residence,
    /// The term applies to the ports that are in all of these sets: as senders in the ingress
    /// pipeline, and as receivers in the egress pipeline. If this is empty, it applies to all ports
    /// of the owners' switches.
    pub(crate) ports: Vec<PortSet>,
    /// The name of the port that must have sent the packet, if a term at the receiver also compares
    /// `inport`.
    pub(crate) sender: Option<Arc<str>>,
    pub(crate) conditions: Conditions,
}

/// The conditions of a term other than its ports.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Conditions {
    /// The fields must have these values. Each port gets one ordinary flow.
    Plain(Vec<(Field, Masked)>),
    /// One alternative of each clause must hold. This becomes a conjunctive match.
    Clauses(Vec<Vec<Alternative>>),
}

impl Conditions {
    /// Returns the conditions as they are evaluated in `step`. They only differ in the stateless
    /// step.
    ///
    /// Either all fragments of a datagram must skip connection tracking, or none. Only the first
    /// fragment has TCP or UDP ports, so a condition on ports would separate it from the others. In
    /// the stateless step, such a condition therefore matches no fragment at all.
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

/// Adds "is not a fragment" to conditions that later fragments cannot meet. In the order of
/// `Field`, the fields of transport headers start at `Icmp4Type`.
fn exclude_first_fragments(fields: &mut Vec<(Field, Masked)>) {
    let value = |field| fields.iter().find(|it| it.0 == field).map(|it| it.1.value);
    // Later fragments of IPv6 do not show their protocol either.
    let needs_first = fields.iter().any(|(field, _)| *field >= Field::Icmp4Type)
        || value(Field::EthType) == Some(IPV6) && value(Field::IpProto).is_some();
    if needs_first && value(Field::IpFrag).is_none() {
        fields.push((Field::IpFrag, Masked { value: 0, mask: 1 }));
    }
}

/// One way to meet a clause. Both parts must hold.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Alternative {
    /// The fields must have these values.
    pub(crate) fields: Vec<(Field, Masked)>,
    /// This address field must be in this set.
    pub(crate) set: Option<(Symbol, AddressSet)>,
}

/// Switch ports that an ACL applies to, or that own it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum PortSet {
    /// The port with this name.
    Port(Arc<str>),
    /// The ports of a group.
    Group(Uuid),
    /// The ports of a switch.
    Switch(Uuid),
}

/// A set of addresses that a match names with `$`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum AddressSet {
    /// A row of `Address_Set`.
    Named(Uuid),
    /// The addresses of the ports in a group: `$GROUP_ip4` or `$GROUP_ip6`.
    Group {
        /// The group.
        group: Uuid,
        /// The family.
        is_ipv4: bool,
    },
}

impl AddressSet {
    /// Returns the part of a set that an address belongs to. A set is hashed into 256 parts, and
    /// each part is compiled alone. So a new member recompiles only the members of its part.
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
