//! The ACLs of both *worlds*, the network before and after the change, each split into its peers
//! and its shape.
//!
//! The *peers* are the ACL's condition on the other end's address. The *shape* is everything that a
//! trace sees of an ACL once its peers match: direction, tier, priority, action and ports. Packets
//! that meet the same shapes have the same verdict.

use std::net::IpAddr;
use std::sync::Arc;

use rustc_hash::FxHashMap;
use uuid::Uuid;
use weft_expr::{Constant, Expr, Operand, Relation, Symbol, parse_match};
use weft_inspect::internal::connections::Transport;
use weft_inspect::internal::{limits_requests, policy_of};
use weft_schema::internal::cilium::{self, Class};
use weft_schema::internal::domain_name::{self, Pattern};
use weft_schema::internal::held::Acl;
use weft_schema::internal::http;
use weft_schema::tier;

/// Texts, each with a number from 1. Numbers are quicker to compare.
#[derive(Debug, Default)]
pub(crate) struct Texts(FxHashMap<String, u32>);

impl Texts {
    pub(crate) fn find(&self, text: &str) -> Option<u32> {
        self.0.get(text).copied()
    }

    /// Like [`Texts::find`], and adds a text that is new.
    pub(crate) fn number(&mut self, text: &str) -> u32 {
        if let Some(number) = self.find(text) {
            return number;
        }
        let number = u32::try_from(self.0.len() + 1).unwrap_or(u32::MAX);
        self.0.insert(text.to_owned(), number);
        number
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Rules {
    pub(crate) all: Vec<Rule>,
    /// Shapes, and the names of groups, routers and nodes.
    pub(crate) texts: Texts,
    /// The position of each row's latest version.
    latest: FxHashMap<Uuid, usize>,
}

#[derive(Debug)]
pub(crate) struct Rule {
    pub(crate) row: Arc<Acl>,
    pub(crate) shape: u32,
    /// The ports at which the ACL starts or stops to match.
    pub(crate) bounds: Vec<(Transport, u16)>,
    /// The groups that it names as peers.
    pub(crate) groups: Vec<u32>,
    /// The domain name that it allows. Its peers are the members of a group with that name.
    pub(crate) domain: Option<Pattern>,
    peers: Peers,
}

/// A condition on the other end of a connection.
#[derive(Debug)]
enum Peers {
    All(Vec<Peers>),
    Any(Vec<Peers>),
    /// The number of a domain name.
    Resolved(u32),
    /// The bit of a [`Class`], and whether the peer must have it.
    Class(u8, bool),
    Listed {
        is_ipv4: bool,
        is_negated: bool,
        groups: Vec<u32>,
        networks: Vec<Constant>,
    },
}

impl Rules {
    /// Returns the position of a row in `all`. An unchanged row has the same in both worlds.
    pub(crate) fn add(&mut self, row: &Arc<Acl>) -> usize {
        if let Some(known) = self.latest.get(&row.uuid)
            && self.all[*known].row == *row
        {
            return *known;
        }
        let conditions = match parse_match(&row.match_expression).unwrap_or(Expr::False) {
            Expr::And(members) => members,
            other => vec![other],
        };
        let is_of_cilium = cilium::rule_of(row).is_some();
        let mut shape = format!(
            "{} {} {} {} {is_of_cilium}",
            row.direction, row.tier, row.priority, row.action
        );
        shape.extend(row.external_ids.get(http::RULES));
        let (mut peers, mut groups, mut bounds) = (Vec::new(), Vec::new(), Vec::new());
        for condition in conditions
            .iter()
            .filter(|it| !matches!(it, Expr::Port { .. }))
        {
            match self.peers(condition, &mut groups) {
                Some(read) => peers.push(read),
                None => {
                    shape += &format!(" ({condition})");
                    add_bounds(condition, &mut bounds);
                }
            }
        }
        let name = row.external_ids.get(domain_name::NAME);
        let domain = name.and_then(Pattern::stored);
        let group = domain.as_ref().map(|it| self.texts.number(&it.to_string()));
        peers.extend(group.map(Peers::Resolved));
        self.latest.insert(row.uuid, self.all.len());
        self.all.push(Rule {
            row: Arc::clone(row),
            shape: self.texts.number(&shape),
            bounds,
            groups,
            domain,
            peers: Peers::All(peers),
        });
        self.all.len() - 1
    }

    /// Reads a condition that compares only addresses, and adds its groups to `named`.
    fn peers(&mut self, condition: &Expr, named: &mut Vec<u32>) -> Option<Peers> {
        let mut each = |members: &[Expr]| -> Option<Vec<Peers>> {
            members.iter().map(|it| self.peers(it, named)).collect()
        };
        let (part, relation, operands) = match condition {
            Expr::And(members) => return each(members).map(Peers::All),
            Expr::Or(members) => return each(members).map(Peers::Any),
            Expr::Compare {
                part,
                relation,
                operands,
            } => (part, relation, operands),
            _ => return None,
        };
        let is_ipv4 = match part.symbol() {
            Symbol::Ip4Src | Symbol::Ip4Dst => true,
            Symbol::Ip6Src | Symbol::Ip6Dst => false,
            Symbol::Reg0 => {
                let class = CLASSES
                    .iter()
                    .find(|it| *part == Symbol::Reg0.bit(it.bit()))?;
                let is_set = *condition == Symbol::Reg0.bit(class.bit()).is(1);
                return Some(Peers::Class(class.bit(), is_set));
            }
            _ => return None,
        };
        let (mut groups, mut networks) = (Vec::new(), Vec::new());
        for operand in operands {
            match operand {
                Operand::Constant(network) => networks.push(*network),
                Operand::AddressSet(set) => {
                    // The address sets of a port group are named `GROUP_ip4` and `GROUP_ip6`.
                    let group = set.rsplit_once('_').map_or(&**set, |it| it.0);
                    groups.push(self.texts.number(group));
                }
            }
        }
        named.extend(&groups);
        Some(Peers::Listed {
            is_ipv4,
            is_negated: *relation == Relation::NotEqual,
            groups,
            networks,
        })
    }
}

fn add_bounds(condition: &Expr, bounds: &mut Vec<(Transport, u16)>) {
    let (part, operands) = match condition {
        Expr::And(members) | Expr::Or(members) => {
            return members.iter().for_each(|it| add_bounds(it, bounds));
        }
        Expr::Compare { part, operands, .. } => (part, operands),
        _ => return,
    };
    let protocol = match part.symbol() {
        Symbol::TcpDst => Transport::Tcp,
        Symbol::UdpDst => Transport::Udp,
        Symbol::SctpDst => Transport::Sctp,
        _ => return,
    };
    for operand in operands {
        if let Operand::Constant(port) = operand {
            let ports = [port.value(), port.value() + 1].map(u16::try_from);
            bounds.extend(ports.into_iter().flatten().map(|it| (protocol, it)));
        }
    }
}

impl Rule {
    /// Returns whether a peer matches. `groups` are those that have it, in ascending order.
    pub(crate) fn has_peer(&self, peer: (IpAddr, Class), groups: &[u32]) -> bool {
        self.peers.include(peer, groups)
    }

    pub(crate) fn is_egress(&self) -> bool {
        self.row.direction == "from-lport"
    }

    pub(crate) fn denies(&self) -> bool {
        self.row.action == "drop" && !self.allows()
    }

    pub(crate) fn allows(&self) -> bool {
        self.row.action.starts_with("allow") || self.is_proxied()
    }

    pub(crate) fn is_proxied(&self) -> bool {
        http::ticket_of(&self.row).is_some()
    }

    /// Returns the HTTP rules of the ACL as a text. `None` if it allows all requests or none.
    pub(crate) fn requests(&self) -> Option<&str> {
        let rules = self.row.external_ids.get(http::RULES);
        rules.filter(|_| limits_requests(&self.row))
    }

    /// Returns the names of the DNS queries that the ACL allows, if it limits them.
    pub(crate) fn queries(&self) -> Option<&str> {
        let names = self.row.external_ids.get(cilium::QUERIES);
        names.filter(|_| self.allows())
    }

    /// Returns whether it may deny the DNS queries whose names no rule allows.
    pub(crate) fn denies_other_queries(&self) -> bool {
        let is_baseline = self.row.tier == i64::from(tier::BASELINE);
        self.is_egress() && self.denies() && (is_baseline || cilium::isolates(&self.row))
    }

    /// Returns `NetworkPolicy shop/db, ingress[0]`. The rule that isolates pods has no number.
    pub(crate) fn name(&self) -> String {
        let direction = if self.is_egress() {
            "egress"
        } else {
            "ingress"
        };
        let policy = policy_of(&self.row);
        if let Some(rule) = cilium::rule_of(&self.row) {
            return format!("{policy}, {rule}");
        }
        if self.denies() && self.row.tier == i64::from(tier::NAMESPACED) {
            return format!("{policy}, {direction}");
        }
        let last = self.row.name.iter().flat_map(|it| it.split(':')).nth(2);
        let number = last
            .unwrap_or_default()
            .trim_start_matches(char::is_alphabetic);
        format!("{policy}, {direction}[{number}]")
    }
}

impl Peers {
    fn include(&self, peer: (IpAddr, Class), own: &[u32]) -> bool {
        let (address, class) = peer;
        match self {
            Peers::All(members) => members.iter().all(|it| it.include(peer, own)),
            Peers::Any(members) => members.iter().any(|it| it.include(peer, own)),
            Peers::Class(bit, is_set) => (class.bit() == *bit) == *is_set,
            Peers::Resolved(name) => own.binary_search(name).is_ok(),
            Peers::Listed { is_ipv4, .. } if *is_ipv4 != address.is_ipv4() => false,
            Peers::Listed {
                is_negated,
                groups,
                networks,
                ..
            } => {
                let bits = match address {
                    IpAddr::V4(address) => address.to_bits().into(),
                    IpAddr::V6(address) => address.to_bits(),
                };
                let has = |it: &Constant| bits & it.mask().unwrap_or(u128::MAX) == it.value();
                let is_member = groups.iter().any(|it| own.binary_search(it).is_ok());
                (is_member || networks.iter().any(has)) != *is_negated
            }
        }
    }
}

const CLASSES: [Class; 4] = [Class::Pod, Class::Host, Class::Node, Class::World];
