//! The flows by which ACLs recognize the members of an address set.
//!
//! A condition such as `ip4.src == $web` is one clause of a conjunctive match. Each member of the
//! set gets a flow, with one `conjunction` action for each ACL that uses the set in the same way:
//!
//! ```text
//!   ip, nw_src=10.128.0.7   conjunction(ID of one ACL, 2/3), conjunction(ID of another, 2/2)
//! ```
//!
//! Senders with the same [identity](crate::policy::identity) may share one flow, which matches the
//! identity instead of an address. A set is hashed into 256 parts, each of which is compiled alone.
//!
//! Must not: read an ACL that does not name the set.

use std::collections::BTreeMap;

use ipnet::IpNet;
use openflow_rs::{Action as OfAction, Match};
use uuid::Uuid;
use weft_expr::{Field, Masked, Symbol};

use super::{add_parts, scope};
use crate::cells::cell::{self, Reader};
use crate::network::unit::draft::Draft;
use crate::output::logical_flow::Scope;
use crate::output::lowering::condition;
use crate::output::physical::address_bits;
use crate::pipeline::stage::Stage;
use crate::policy::acl::model::{AddressSet, Conditions, Recognition};
use crate::policy::acl::row::family;
use crate::policy::acl::step::Step;
use crate::policy::identity::flow::sent_by;
use crate::policy::identity::model::Identity;

/// One way in which ACLs use a set. ACLs with an equal `Use` share the flow of each member.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Use {
    scope: Scope,
    stage: Stage,
    priority: u16,
    /// The field with the address.
    symbol: Symbol,
    /// Other field tests in the same alternative of the clause.
    fields: Vec<(Field, Masked)>,
    recognition: Recognition,
}

/// Adds the flows for the members in one part of a set.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, set: AddressSet, part: u8) {
    let acls = reader.members(cell::AclsNaming(set));
    if acls.is_empty() {
        return;
    }
    for (at, parts) in uses(reader, set, acls) {
        let members: Vec<(IpNet, Option<Identity>)> = if at.recognition == Recognition::Identity {
            let senders = reader.each(cell::SendersIn(set, part));
            senders.map(|it| (it.source, it.identity)).collect()
        } else {
            let addresses = reader.each(cell::AddressesIn(set, part));
            addresses.map(|it| (*it, None)).collect()
        };
        for (address, identity) in members {
            if address.addr().is_ipv4() != (at.symbol.width() == 32) {
                continue;
            }
            let mut matches = matches(at.symbol, address, &at.fields);
            if let Some(identity) = identity {
                matches = sent_by(matches, identity);
            }
            add_parts(draft, &at.scope, (at.stage, at.priority), &matches, &parts);
        }
    }
}

/// Returns the uses of a set in these ACLs, each with the `conjunction` actions of its flows.
fn uses(reader: &mut Reader<'_>, set: AddressSet, acls: Vec<Uuid>) -> BTreeMap<Use, Vec<OfAction>> {
    let mut uses: BTreeMap<Use, Vec<OfAction>> = BTreeMap::new();
    for acl in acls {
        let Some(acl) = reader.read(cell::Acl(acl)).cloned() else {
            continue;
        };
        for term in &acl.terms {
            let Conditions::Clauses(clauses) = &term.conditions else {
                continue;
            };
            let Some(id) = reader.read(cell::TermNumber(term.uuid)).copied() else {
                continue;
            };
            // Clause 1 is the port, so the term's own clauses are numbered from 2.
            let n = u8::try_from(clauses.len() + 1).unwrap_or(u8::MAX);
            for (clause, alternatives) in (2u8..).zip(clauses) {
                for alternative in alternatives {
                    let Some((symbol, named)) = alternative.set else {
                        continue;
                    };
                    if named == set {
                        let at = Use {
                            scope: scope(&acl),
                            stage: term.stage,
                            priority: acl.priority,
                            symbol,
                            fields: alternative.fields.clone(),
                            recognition: acl.recognition(term, symbol, set),
                        };
                        let part = OfAction::Conjunction { id, clause, n };
                        uses.entry(at).or_default().push(part);
                    }
                }
            }
        }
    }
    uses
}

/// Returns the match for one member: the field `symbol` is in the network `address`, and the other
/// `fields` hold.
fn matches(symbol: Symbol, address: IpNet, fields: &[(Field, Masked)]) -> Match {
    let (value, width) = (address_bits(address.network()), address.max_prefix_len());
    let host = u32::from(width.saturating_sub(address.prefix_len()));
    let all = Field::mask(symbol.info().field);
    let mask = all & u128::MAX.checked_shl(host).unwrap_or(0);
    let mut all = vec![family(symbol)];
    all.extend_from_slice(fields);
    if mask != 0 {
        all.push((symbol.info().field, Masked { value, mask }));
        return condition(&all);
    }
    // The member is a /0, so no address is tested. If an ACL has such a set as source and as
    // destination, both clauses would have the same flow, which Open vSwitch does not support. To
    // keep them apart, each tests another bit of the step's register that is always 0.
    let is_source = matches!(symbol, Symbol::Ip4Src | Symbol::Ip6Src);
    let always = if is_source { 1u32 << 30 } else { 1 << 31 };
    condition(&all).masked(Step::FIELD, 0u32, always)
}
