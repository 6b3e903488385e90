//! Lets packets take a *detour*: the routes of another table, before the node's own routes apply.
//!
//! ```text
//!   178: from all iif weft0 goto 180     packets that return from the detour
//!   178: from NODE iif lo goto 180       the node's replies, and its reverse path filter
//!   179: from all lookup TABLE
//!   180: from all nop
//! 32768: from all lookup TABLE           packets for which the node has no route of its own
//! ```
//!
//! No route of the node is copied, so its interfaces and routes may change at any time.
//!
//! Must not: affect packets to networks that the table lacks.

use std::{io, net::IpAddr};

use ipnet::IpNet;
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};

use super::{
    Links,
    marked::{is_missing, rule_to},
};
use crate::error::{Error, io_error, link_failed};

/// The packets that take a detour. The default selects none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Detour {
    /// Their destinations, which the table has routes for.
    pub(crate) networks: Vec<IpNet>,
    /// Parts of these networks that keep the node's own routes.
    pub(crate) except: Vec<IpNet>,
    /// Addresses of the node. Packets from them keep the node's own routes too.
    pub(crate) own: Vec<IpAddr>,
}

impl Links {
    /// Replaces the rules. The routes of `table` lead to the interface `through`.
    pub(crate) async fn set_detour(
        &self,
        table: u8,
        through: &str,
        detour: &Detour,
    ) -> Result<(), Error> {
        for is_ipv4 in [true, false] {
            let wanted = detour.rules(table, through, is_ipv4);
            let replaced = self.replace_rules(table, is_ipv4, &wanted).await;
            let action = format!("rules for routing table {table}");
            replaced.map_err(|source| link_failed(action, through, source))?;
        }
        Ok(())
    }

    async fn replace_rules(
        &self,
        table: u8,
        is_ipv4: bool,
        wanted: &[RuleMessage],
    ) -> io::Result<()> {
        for rule in wanted {
            self.add_rule(rule.clone()).await?;
        }
        let rules = match self.rules(is_ipv4).await {
            Err(error) if is_missing(&error) => return Ok(()),
            rules => rules?,
        };
        // Only stale rules of the detour are removed. A listed rule may have more attributes than
        // it was added with, so `is_like` ignores those.
        let own = [&fixed(table, is_ipv4)[..], &[skip(is_ipv4)]].concat();
        for rule in rules {
            let is_like = |other: &RuleMessage| {
                let (theirs, ours) = (&other.header, &rule.header);
                (theirs.family, theirs.action, theirs.table)
                    == (ours.family, ours.action, ours.table)
                    && other
                        .attributes
                        .iter()
                        .all(|it| rule.attributes.contains(it))
            };
            if own.iter().any(is_like) && !wanted.iter().any(is_like) {
                let removed = self.handle.rule().del(rule).execute();
                removed.await.map_err(io_error)?;
            }
        }
        Ok(())
    }
}

impl Detour {
    /// Returns the rules of a family, the exceptions first.
    fn rules(&self, table: u8, through: &str, is_ipv4: bool) -> Vec<RuleMessage> {
        let fits = |network: &IpNet| network.addr().is_ipv4() == is_ipv4;
        if !self.networks.iter().any(fits) {
            return Vec::new();
        }
        let skip_if = |attribute| {
            let mut rule = skip(is_ipv4);
            rule.attributes.push(attribute);
            rule
        };
        let mut rules = vec![skip_if(RuleAttribute::IifName(through.into()))];
        for own in self.own.iter().copied().map(IpNet::from).filter(fits) {
            let mut rule = skip_if(RuleAttribute::Source(own.addr()));
            rule.header.src_len = own.prefix_len();
            rule.attributes.push(RuleAttribute::IifName("lo".into()));
            rules.push(rule);
        }
        for part in self.except.iter().copied().filter(fits) {
            let mut rule = skip_if(RuleAttribute::Destination(part.addr()));
            rule.header.dst_len = part.prefix_len();
            rules.push(rule);
        }
        rules.extend(fixed(table, is_ipv4));
        rules
    }
}

/// Returns the rules that are no exceptions.
fn fixed(table: u8, is_ipv4: bool) -> [RuleMessage; 3] {
    let mut target = rule_to(0, AFTER_DETOUR, is_ipv4);
    target.header.action = RuleAction::Nop;
    let [first, last] = [DETOUR, AFTER_ALL].map(|it| rule_to(table, it, is_ipv4));
    [target, first, last]
}

/// Returns a rule by which all packets skip the detour.
fn skip(is_ipv4: bool) -> RuleMessage {
    let mut rule = rule_to(0, EXCEPTIONS, is_ipv4);
    rule.header.action = RuleAction::Goto;
    rule.attributes.push(RuleAttribute::Goto(AFTER_DETOUR));
    rule
}

/// Priorities of the rules. The kernel's own rules end at 32,767.
const EXCEPTIONS: u32 = 178;
const DETOUR: u32 = 179;
const AFTER_DETOUR: u32 = 180;
const AFTER_ALL: u32 = 32_768;
