//! Policy routing of packets that carry a mark.
//!
//! A rule selects a routing table with one route. The route's gateway has a permanent neighbour
//! entry. Route and neighbour disappear with the interface. The rule stays, and has no effect then.
//!
//! Must not: affect forwarded packets, or packets without the mark.

use std::{io, net::IpAddr};

use rtnetlink::NeighbourMessageBuilder;
use rtnetlink::packet_route::{
    AddressFamily,
    route::RouteProtocol,
    rule::{RuleAction, RuleAttribute, RuleMessage},
};

use super::{Links, Mac, Reach, default_route, dump};
use crate::{
    Error,
    error::{io_error, link_error, link_failed},
};

/// A packet mark, and the routing table of packets that carry it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marked {
    /// The mark. All of its bits are compared.
    pub mark: u32,
    /// Number of the routing table, which no other program may use.
    pub table: u8,
    /// Priority of the rule. Rules with lower numbers come first.
    pub priority: u32,
}

impl Links {
    /// Routes marked packets of the node itself to a gateway with this Ethernet address, through an
    /// interface that is up.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn route_marked(
        &self,
        marked: Marked,
        name: &str,
        (gateway, mac): (IpAddr, Mac),
    ) -> Result<(), Error> {
        let index = self.index(name).await?;
        let failed = |error| link_error(format!("route through {gateway}"), name, error);
        let neighbour = NeighbourMessageBuilder::new()
            .ifindex(index)
            .destination(gateway)
            .link_layer_address(&mac.0);
        let neighbour = self.handle.neighbour().replace(neighbour.build());
        neighbour.execute().await.map_err(failed)?;
        let mut route = default_route(index, gateway, Reach::OnLink);
        route.header.table = marked.table;
        let route = self.handle.route().replace(route);
        route.execute().await.map_err(failed)?;
        let added = self.add_rule(marked.rule(gateway.is_ipv4())).await;
        added.map_err(|error| failed_rule(marked, error))
    }

    /// Adds a rule, unless it exists.
    pub(super) async fn add_rule(&self, rule: RuleMessage) -> io::Result<()> {
        let request = self.handle.rule().add(rule);
        match request.execute().await.map_err(io_error) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            added => added,
        }
    }

    /// Removes a rule, if it exists.
    pub(super) async fn remove_rule(&self, rule: RuleMessage) -> io::Result<()> {
        let removed = self.handle.rule().del(rule).execute().await;
        match removed.map_err(io_error) {
            Err(error) if !is_missing(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the rules of an address family, in the order of their evaluation.
    pub(super) async fn rules(&self, is_ipv4: bool) -> io::Result<Vec<RuleMessage>> {
        dump::whole(|| {
            self.handle
                .rule()
                .dump()
                .match_family(family(is_ipv4))
                .execute()
        })
        .await
    }

    /// Removes the rules of [`Links::route_marked`].
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn remove_marked_rules(&self, marked: Marked) -> Result<(), Error> {
        for is_ipv4 in [true, false] {
            let removed = self.remove_rule(marked.rule(is_ipv4)).await;
            removed.map_err(|error| failed_rule(marked, error))?;
        }
        Ok(())
    }
}

impl Marked {
    /// Returns the rule for packets that the node itself sends.
    fn rule(self, is_ipv4: bool) -> RuleMessage {
        let mut rule = self.rule_for_all(is_ipv4);
        let own = RuleAttribute::IifName("lo".to_owned());
        rule.attributes.push(own);
        rule
    }

    pub(super) fn rule_for_all(self, is_ipv4: bool) -> RuleMessage {
        let mut rule = rule_to(self.table, self.priority, is_ipv4);
        rule.attributes.push(RuleAttribute::FwMark(self.mark));
        rule.attributes.push(RuleAttribute::FwMask(u32::MAX));
        rule
    }
}

/// Returns a rule that selects a table for all packets of a family.
pub(super) fn rule_to(table: u8, priority: u32, is_ipv4: bool) -> RuleMessage {
    let mut rule = RuleMessage::default();
    rule.header.family = family(is_ipv4);
    rule.header.table = table;
    rule.header.action = RuleAction::ToTable;
    rule.attributes = vec![
        RuleAttribute::Priority(priority),
        // Network managers delete rules that belong neither to them nor to the kernel.
        RuleAttribute::Protocol(RouteProtocol::Kernel),
    ];
    rule
}

fn family(is_ipv4: bool) -> AddressFamily {
    match is_ipv4 {
        true => AddressFamily::Inet,
        false => AddressFamily::Inet6,
    }
}

/// Returns whether there is no such rule, or the kernel does not support its address family.
pub(super) fn is_missing(error: &io::Error) -> bool {
    use nix::libc::{EAFNOSUPPORT, ENOENT, EOPNOTSUPP};
    [ENOENT, EAFNOSUPPORT, EOPNOTSUPP]
        .into_iter()
        .any(|code| error.raw_os_error() == Some(code))
}

pub(super) fn failed_rule(marked: Marked, source: io::Error) -> Error {
    link_failed(format!("rule for mark {:#x}", marked.mark), "lo", source)
}
