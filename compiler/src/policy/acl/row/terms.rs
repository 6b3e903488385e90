//! Splits the match of an ACL into terms, each of which needs few flows however large its sets are.
//!
//! `weft_expr` first brings the match into a normal form: an "or" of *conjuncts* and *products*. A
//! conjunct is an "and" of field tests and references to sets. A product is a common conjunct and
//! several *clauses*, each of which is an "or" of conjuncts. Each of these becomes a term:
//!
//! ```text
//!   outport == @db && ip4.src == $web && tcp.dst == {80, 443}
//!
//!   ports: @db     clause: ip4.src in $web     clause: tcp.dst == 80, or tcp.dst == 443
//! ```
//!
//! A term with clauses becomes a conjunctive match of Open vSwitch, in which each clause has flows
//! of its own. Two cases do not fit into one such match:
//!
//! - An alternative of a clause names a port, or more than one set. Each alternative of that clause
//!   then becomes a term of its own.
//! - Two clauses test the same field. Address sets are then replaced by their members, so that the
//!   normal form can merge the tests.
//!
//! Members also replace a set that the match excludes (`!=`), a set in a field that is no IP
//! address, and a group of senders in an ACL at the receiver.
//!
//! Must not: read the members of a set in any other case. The ACL would then be compiled again for
//! each new member.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use weft_expr::{
    Conjunct, Constant, Expr, Field, Masked, NormalForm, PortSymbol, Predicate, Reference, Sets,
    Symbol, factor_both,
};

use crate::cells::cell::{self, Reader};
use crate::network::topology::named_sets::constant;
use crate::policy::acl::model::{AddressSet, Alternative, Conditions, IPV4, IPV6, PortSet};

/// A [`Term`](crate::policy::acl::model::Term) that has no stage, step and actions yet.
#[derive(Debug)]
pub(super) struct NewTerm {
    /// The term applies to the ports that are in all of these sets.
    pub(super) ports: Vec<PortSet>,
    /// The port that must have sent the packet, if the term applies to the receiving port.
    pub(super) sender: Option<Arc<str>>,
    pub(super) conditions: Conditions,
}

/// Returns the terms of a match, or a message for the user. `own` is the field with the port that
/// the ACL applies to: `inport` at the sender, and `outport` at the receiver.
pub(super) fn terms(
    reader: &mut Reader<'_>,
    matches: &Expr,
    own: PortSymbol,
) -> Result<Vec<NewTerm>, String> {
    let mut terms = Vec::new();
    for alternative in matches.alternatives() {
        let kept = of_alternative(reader, alternative, own, true);
        let listed = match kept {
            // Two clauses would test the same field. With members in place of sets, the normal form
            // can merge these tests.
            Err(TermError::Overlap) => of_alternative(reader, alternative, own, false),
            other => other,
        };
        terms.extend(listed.map_err(|error| match error {
            TermError::Overlap => "the match compares one field with too many sets".to_owned(),
            TermError::Other(message) => message,
        })?);
        if terms.len() > MAX_TERMS {
            return Err(too_many_terms());
        }
    }
    Ok(terms)
}

fn too_many_terms() -> String {
    format!("the match has more than {MAX_TERMS} alternatives; use port groups and address sets")
}

/// The reason why a match cannot become terms.
enum TermError {
    /// Two clauses test the same field.
    Overlap,
    /// A message for the user.
    Other(String),
}

/// Returns the terms of one top-level alternative of a match. If `keeps_sets` is false, address
/// sets are replaced by their members.
fn of_alternative(
    reader: &mut Reader<'_>,
    matches: &Expr,
    own: PortSymbol,
    keeps_sets: bool,
) -> Result<Vec<NewTerm>, TermError> {
    let sets = AclSets {
        reader: RefCell::new(reader),
        own,
        keeps_sets,
    };
    let factor = |family: &Expr| {
        factor_both(matches, family, &sets).map_err(|error| TermError::Other(error.to_string()))
    };
    let is_ip_only = needs_ip_address(matches);
    let mut form = match is_ip_only {
        true => NormalForm::default(),
        false => factor(&Expr::True)?,
    };
    // A product that mixes IPv4 and IPv6 is much larger than one product for each family. So the IP
    // packets are taken out of the normal form, and factored again by family.
    if is_ip_only || !form.products.is_empty() || form.conjuncts.iter().any(names_addresses) {
        let is_ip = |conjunct: &Conjunct| {
            let kind = conjunct.field(Field::EthType);
            kind.is_some_and(|kind| [IPV4, IPV6].contains(&kind.value))
        };
        form.conjuncts.retain(|conjunct| !is_ip(conjunct));
        form.products.retain(|product| {
            let mut clauses = product.dimensions.iter();
            !is_ip(&product.common) && !clauses.any(|clause| clause.iter().all(is_ip))
        });
        for family in [Predicate::Ip4, Predicate::Ip6] {
            let of_family = factor(&family.into())?;
            form.conjuncts.extend(of_family.conjuncts);
            form.products.extend(of_family.products);
        }
    }
    let mut open = open_terms(form);
    let mut terms = Vec::new();
    while let Some((common, mut clauses)) = open.pop() {
        // If an alternative names a port or two sets, its clause is multiplied out: each
        // alternative of that clause becomes a term of its own.
        let needs_own_term = |member: &Conjunct| {
            member.ports().count() > common.ports().count()
                || beyond(member, &common).any(|it| matches!(it, Reference::Ports(..)))
                || beyond(member, &common).count() > 1
        };
        if let Some(at) = clauses
            .iter()
            .position(|clause| clause.iter().any(needs_own_term))
        {
            for member in clauses.swap_remove(at) {
                open.extend(common.and(&member).map(|common| (common, clauses.clone())));
            }
            if open.len().saturating_add(terms.len()) > MAX_TERMS {
                return Err(TermError::Other(too_many_terms()));
            }
            continue;
        }
        match (term(reader, &common, &clauses, own), &clauses[..]) {
            // A single clause only saves flows, so it can be multiplied out as a last resort.
            (Err(TermError::Overlap), [only]) if !keeps_sets => {
                open.extend(
                    only.iter()
                        .filter_map(|it| Some((common.and(it)?, Vec::new()))),
                );
            }
            (term, _) => terms.push(term?),
        }
    }
    // The position of a term determines its UUID, so the order must be reproducible.
    terms.sort_by_cached_key(|term| format!("{term:?}"));
    Ok(terms)
}

/// Returns true if each alternative of a match compares an IP address.
fn needs_ip_address(matches: &Expr) -> bool {
    match matches {
        Expr::And(members) => members.iter().any(needs_ip_address),
        Expr::Or(members) => members.iter().all(needs_ip_address),
        Expr::Compare { part, .. } => is_ip_address(part.symbol()),
        _ => false,
    }
}

const fn is_ip_address(symbol: Symbol) -> bool {
    matches!(
        symbol,
        Symbol::Ip4Src | Symbol::Ip4Dst | Symbol::Ip6Src | Symbol::Ip6Dst
    )
}

/// Lists the candidates for terms, each as its common conjunct and its clauses.
fn open_terms(form: NormalForm) -> Vec<(Conjunct, Vec<Vec<Conjunct>>)> {
    let conjuncts = form.conjuncts.into_iter();
    let products = form.products.into_iter();
    conjuncts
        .map(|conjunct| (conjunct, Vec::new()))
        .chain(products.map(|product| (product.common, product.dimensions)))
        .collect()
}

fn names_addresses(conjunct: &Conjunct) -> bool {
    let mut references = conjunct.references();
    references.any(|reference| matches!(reference, Reference::Addresses(..)))
}

/// Returns the sets that an alternative of a clause names in addition to those of `common`.
fn beyond<'a>(member: &'a Conjunct, common: &'a Conjunct) -> impl Iterator<Item = &'a Reference> {
    let is_common = |reference: &&Reference| common.references().any(|known| known == *reference);
    member
        .references()
        .filter(move |reference| !is_common(reference))
}

/// Builds one term from the conditions that are `common` to all its packets, and its clauses.
fn term(
    reader: &mut Reader<'_>,
    common: &Conjunct,
    clauses: &[Vec<Conjunct>],
    own: PortSymbol,
) -> Result<NewTerm, TermError> {
    let (mut ports, mut sender) = (Vec::new(), None);
    for (symbol, name) in common.ports() {
        match symbol {
            own_port if own_port == own => ports.push(PortSet::Port(Arc::clone(name))),
            PortSymbol::Inport => sender = Some(Arc::clone(name)),
            PortSymbol::Outport => {
                let message =
                    "outport is known only in to-lport ACLs; compare inport, or addresses";
                return Err(TermError::Other(message.to_owned()));
            }
        }
    }
    let mut read: Vec<Vec<Alternative>> = Vec::new();
    for reference in common.references() {
        match reference {
            Reference::Ports(_, name) => {
                let group = reader.first(cell::PortGroupsNamed(Arc::clone(name)));
                ports.extend(group.map(PortSet::Group));
            }
            Reference::Addresses(symbol, name) => read.push(vec![Alternative {
                fields: Vec::new(),
                set: find_set(reader, name).map(|set| (*symbol, set)),
            }]),
        }
    }
    for clause in clauses {
        let is_own = |(field, masked): &(Field, Masked)| common.field(*field) != Some(*masked);
        let fields = clause.iter().flat_map(Conjunct::fields).filter(is_own);
        let own: BTreeSet<Field> = fields.map(|(field, _)| field).collect();
        let alternatives = clause.iter().map(|member| Alternative {
            fields: own_fields(member, &own),
            set: beyond(member, common).find_map(|reference| match reference {
                Reference::Addresses(symbol, name) => Some((*symbol, find_set(reader, name)?)),
                Reference::Ports(..) => None,
            }),
        });
        read.push(alternatives.collect());
    }
    let common: Vec<(Field, Masked)> = common.fields().collect();
    let term = |conditions| NewTerm {
        ports,
        sender,
        conditions,
    };
    if read.is_empty() {
        return Ok(term(Conditions::Plain(common)));
    }
    // The common field tests become one more clause, unless the other clauses already imply them.
    let is_implied = |field: &(Field, Masked)| {
        let implies = |alternative: &Alternative| {
            let mut tested = alternative.fields.iter();
            tested.any(|tested| is_narrower(tested, field))
                || alternative
                    .set
                    .is_some_and(|(symbol, _)| *field == family(symbol))
        };
        read.iter().any(|clause| clause.iter().all(implies))
    };
    if !common.iter().all(is_implied) {
        // If a clause narrows a common network or range, the common test is left out. Otherwise two
        // clauses would test that field.
        let is_divided = |it: &(Field, Masked)| it.1.mask != it.0.mask() && is_implied(it);
        let fields = common.iter().copied().filter(|it| !is_divided(it));
        let (fields, set) = (fields.collect(), None);
        read.push(vec![Alternative { fields, set }]);
    }
    match overlaps(&read) {
        true => Err(TermError::Overlap),
        false => Ok(term(Conditions::Clauses(read))),
    }
}

/// Returns true if every packet that passes the first test also passes the second.
fn is_narrower((field, one): &(Field, Masked), (other_field, other): &(Field, Masked)) -> bool {
    field == other_field
        && one.mask & other.mask == other.mask
        && one.value & other.mask == other.value
}

/// Returns the tests that one alternative of a clause keeps: those of the clause's `own` fields,
/// and their prerequisites in OpenFlow. For example, a flow can only test `tcp.dst` together with
/// the IP protocol and the Ethernet type.
fn own_fields(member: &Conjunct, own: &BTreeSet<Field>) -> Vec<(Field, Masked)> {
    let own: Vec<Field> = member
        .fields()
        .map(|(field, _)| field)
        .filter(|field| own.contains(field))
        .collect();
    let needs_protocol = own.iter().any(|field| *field >= Field::Icmp4Type);
    let needs_family = needs_protocol || own.iter().any(|field| *field >= Field::IpProto);
    let is_needed = |field: Field| match field {
        Field::EthType => needs_family,
        Field::IpProto => needs_protocol,
        // These are the prerequisites of the fields of neighbour discovery.
        Field::IpTtl | Field::Icmp6Type | Field::Icmp6Code => own
            .iter()
            .any(|own| (Field::NdTarget..=Field::NdOptionsType).contains(own)),
        _ => false,
    };
    let fields = member.fields();
    fields
        .filter(|(field, _)| own.contains(field) || is_needed(*field))
        .collect()
}

/// Returns true if two clauses test the same field. The Ethernet type and the IP protocol do not
/// count, because they are prerequisites of other tests.
fn overlaps(clauses: &[Vec<Alternative>]) -> bool {
    let tested = |clause: &Vec<Alternative>| -> BTreeSet<Field> {
        let fields = clause.iter().flat_map(|it| &it.fields).map(|it| it.0);
        let sets = clause.iter().filter_map(|it| it.set);
        let fields = fields.chain(sets.map(|(symbol, _)| symbol.info().field));
        fields
            .filter(|field| !matches!(field, Field::EthType | Field::IpProto))
            .collect()
    };
    let mut all = BTreeSet::new();
    clauses.iter().any(|clause| {
        let tested = tested(clause);
        let overlaps = tested.iter().any(|field| all.contains(field));
        all.extend(tested);
        overlaps
    })
}

/// Returns the test of the Ethernet type that an address field requires.
pub(crate) fn family(symbol: Symbol) -> (Field, Masked) {
    let value = match symbol.width() {
        32 => IPV4,
        _ => IPV6,
    };
    let mask = Field::EthType.mask();
    (Field::EthType, Masked { value, mask })
}

/// Finds the set that `$name` stands for: a row of `Address_Set`, or else the addresses of a port
/// group.
fn find_set(reader: &mut Reader<'_>, name: &str) -> Option<AddressSet> {
    if let Some(set) = reader.first(cell::AddressSetsNamed(Arc::from(name))) {
        return Some(AddressSet::Named(set));
    }
    let (name, is_ipv4) = match name.strip_suffix("_ip4") {
        Some(name) => (name, true),
        None => (name.strip_suffix("_ip6")?, false),
    };
    let group = reader.first(cell::PortGroupsNamed(Arc::from(name)))?;
    Some(AddressSet::Group { group, is_ipv4 })
}

/// Returns the members of all address sets and port groups, for `Expr::with_members`.
pub(crate) fn listed_sets(reader: &mut Reader<'_>) -> impl Sets {
    AclSets {
        reader: RefCell::new(reader),
        own: PortSymbol::Inport,
        keeps_sets: false,
    }
}

/// Resolves the names of sets for `weft_expr`. It decides which sets stay references (`is_kept`),
/// and lists the members of all others.
struct AclSets<'a, 'e> {
    reader: RefCell<&'a mut Reader<'e>>,
    own: PortSymbol,
    /// False if address sets have to be replaced by their members.
    keeps_sets: bool,
}

impl Sets for AclSets<'_, '_> {
    fn address_set(&self, name: &str, width: u8) -> Option<Vec<Constant>> {
        let mut reader = self.reader.borrow_mut();
        match find_set(&mut reader, name)? {
            AddressSet::Named(set) => {
                let row = reader.read(cell::AddressSetRow(set))?;
                let addresses = row.addresses.iter();
                Some(addresses.filter_map(|text| constant(text, width)).collect())
            }
            AddressSet::Group { group, is_ipv4 } => {
                let ports = reader.read(cell::PortGroupRow(group))?.ports.clone();
                let mut addresses: Vec<IpAddr> = Vec::new();
                for port in ports {
                    let port = reader.read(cell::SwitchPort(port));
                    let ips = port.into_iter().flat_map(|port| port.ips());
                    addresses.extend(ips.map(|(_, ip)| ip).filter(|ip| ip.is_ipv4() == is_ipv4));
                }
                let of_width = if is_ipv4 { 32 } else { 128 };
                let addresses = addresses.into_iter().filter(|_| width == of_width);
                Some(addresses.map(Constant::from).collect())
            }
        }
    }

    fn port_group(&self, name: &str) -> Option<Vec<Arc<str>>> {
        let mut reader = self.reader.borrow_mut();
        let group = reader.first(cell::PortGroupsNamed(Arc::from(name)))?;
        // Only groups that `is_kept` refused get here, such as one in `inport` at the receiver.
        let ports = reader.read(cell::PortGroupRow(group))?.ports.clone();
        let mut name = |port| {
            Some(Arc::from(
                reader.read(cell::SwitchPortRow(port))?.name.as_str(),
            ))
        };
        Some(ports.into_iter().filter_map(&mut name).collect())
    }

    fn is_kept(&self, reference: &Reference) -> bool {
        let mut reader = self.reader.borrow_mut();
        match reference {
            // An unknown group is not kept. The look-up of its members then fails, which reports
            // it.
            Reference::Ports(symbol, name) => {
                let name = Arc::clone(name);
                *symbol == self.own && reader.first(cell::PortGroupsNamed(name)).is_some()
            }
            Reference::Addresses(symbol, name) => {
                self.keeps_sets && is_ip_address(*symbol) && find_set(&mut reader, name).is_some()
            }
        }
    }
}

/// Maximum number of terms of one ACL. With more, the ACL fails closed.
const MAX_TERMS: usize = 1_024;
