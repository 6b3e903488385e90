//! Routes packets for a pool to the subnet around it, although the main table has another route.
//!
//! ```text
//! 179: from all iif weft0 lookup 179     packets that come from the switch
//! 179: from NODE iif lo lookup 179       the node's replies, and its reverse path filter
//! ```
//!
//! Must not: affect packets to other networks. The table has only the pools.

use std::io;

use futures::TryStreamExt;
use ipnet::IpNet;
use rtnetlink::{
    IpVersion,
    packet_route::{
        route::{RouteAttribute, RouteProtocol, RouteScope},
        rule::{RuleAttribute, RuleMessage},
    },
};

use super::{
    Links,
    marked::{is_missing, rule_to},
    route::{network, to_network},
};
use crate::{Error, error::io_error};

/// A pool within a subnet of the node.
#[derive(Clone, Debug)]
pub(crate) struct Bypass {
    pub(crate) pool: IpNet,
    /// The node's address, with the prefix of the subnet.
    pub(crate) own: IpNet,
    /// The interface with that address.
    pub(crate) interface: String,
}

impl Links {
    /// Replaces the routes and rules. `from` is the interface to which the main table routes the
    /// pools.
    pub(crate) async fn set_bypasses(&self, from: &str, all: &[Bypass]) -> Result<(), Error> {
        let failed = |source| Error::Link {
            action: format!("routing table {TABLE}"),
            interface: from.to_owned(),
            source,
        };
        let mut rules = Vec::new();
        for bypass in all {
            let mut route = to_network(bypass.pool);
            (route.header.table, route.header.scope) = (TABLE, RouteScope::Link);
            // Network managers delete routes that belong neither to them nor to the kernel.
            route.header.protocol = RouteProtocol::Kernel;
            let interface = self.index(&bypass.interface).await?;
            route.attributes.push(RouteAttribute::Oif(interface));
            let added = self.handle.route().add(route).replace().execute().await;
            match added.map_err(io_error) {
                Err(error) if error.kind() == io::ErrorKind::NetworkDown => {}
                added => added.map_err(failed)?,
            }
            rules.extend(bypass.rules(from));
        }
        for route in self.routes().await? {
            let is_own =
                (route.header.table, route.header.protocol) == (TABLE, RouteProtocol::Kernel);
            if is_own && all.iter().all(|it| Some(it.pool) != network(&route)) {
                let removed = self.handle.route().del(route).execute().await;
                removed.map_err(io_error).map_err(failed)?;
            }
        }
        self.set_rules(rules).await.map_err(failed)
    }

    async fn set_rules(&self, wanted: Vec<RuleMessage>) -> io::Result<()> {
        for family in [IpVersion::V4, IpVersion::V6] {
            let rules = self.handle.rule().get(family).execute().try_collect();
            let rules: Vec<RuleMessage> = match rules.await.map_err(io_error) {
                Err(error) if is_missing(&error) => continue,
                rules => rules?,
            };
            for rule in rules {
                let is_like = |other: &RuleMessage| {
                    (other.header.family, other.header.table)
                        == (rule.header.family, rule.header.table)
                        && other
                            .attributes
                            .iter()
                            .all(|it| rule.attributes.contains(it))
                };
                let own = [true, false].map(|is_ipv4| rule_to(TABLE, PRIORITY, is_ipv4));
                if own.iter().any(is_like) && !wanted.iter().any(is_like) {
                    let removed = self.handle.rule().del(rule).execute();
                    removed.await.map_err(io_error)?;
                }
            }
        }
        for rule in wanted {
            self.add_rule(rule).await?;
        }
        Ok(())
    }
}

impl Bypass {
    fn rules(&self, from: &str) -> [RuleMessage; 2] {
        let [returned, mut own] = [from, "lo"].map(|name| {
            let mut rule = rule_to(TABLE, PRIORITY, self.own.addr().is_ipv4());
            rule.attributes.push(RuleAttribute::Iifname(name.into()));
            rule
        });
        own.header.src_len = self.own.max_prefix_len();
        own.attributes.push(RuleAttribute::Source(self.own.addr()));
        [returned, own]
    }
}

const TABLE: u8 = 179;
/// After the rules for marked packets.
const PRIORITY: u32 = 179;
