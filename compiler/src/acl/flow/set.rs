//! A set of addresses in ACLs: a flow for each address, whatever the number of ACLs that name the set.
//!
//! Where an [identity](crate::identity::row) stands for several senders, they share one flow.
//!
//! Must not: read an ACL that does not name the set.

use std::collections::BTreeMap;

use ipnet::IpNet;
use openflow_rs::{Action as OfAction, Match};
use uuid::Uuid;
use weft_expr::{Field, Masked, Symbol};

use super::{add_parts, scope};
use crate::acl::model::{AddressSet, Conditions, Recognition};
use crate::acl::row::family;
use crate::acl::step::Step;
use crate::cell::{self, Reader};
use crate::identity::flow::sent_by;
use crate::identity::model::Identity;
use crate::logical_flow::Scope;
use crate::lowering::condition;
use crate::pipeline::Stage;
use crate::unit::draft::Draft;

/// Where a set is used.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Use {
    scope: Scope,
    stage: Stage,
    priority: u16,
    /// The field with the address.
    symbol: Symbol,
    /// Other tests of the same clause.
    fields: Vec<(Field, Masked)>,
    recognition: Recognition,
}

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

fn matches(symbol: Symbol, address: IpNet, fields: &[(Field, Masked)]) -> Match {
    let (value, width) = match address {
        IpNet::V4(address) => (u128::from(address.network().to_bits()), 32u8),
        IpNet::V6(address) => (address.network().to_bits(), 128),
    };
    let host = u32::from(width.saturating_sub(address.prefix_len()));
    let all = Field::mask(symbol.info().field);
    let mask = all & u128::MAX.checked_shl(host).unwrap_or(0);
    let mut all = vec![family(symbol)];
    all.extend_from_slice(fields);
    if mask != 0 {
        all.push((symbol.info().field, Masked { value, mask }));
        return condition(&all);
    }
    // A set with every address. Sources and destinations must not have the same flow, because it would count for two clauses.
    let is_source = matches!(symbol, Symbol::Ip4Src | Symbol::Ip6Src);
    let always = if is_source { 1u32 << 30 } else { 1 << 31 };
    condition(&all).masked(Step::FIELD, 0u32, always)
}
