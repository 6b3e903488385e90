//! Lists the translations of routers that clients have written, and finds those without effect.
//!
//! Must not: count a router or a port as a problem because a user has disabled it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use uuid::Uuid;
use weft_compiler::{Diagnostic, NodeName};
use weft_schema::internal::is_gateway;
use weft_schema::keys;
use weft_schema::nb::{LogicalRouter, LogicalRouterPort};

use super::Directory;
use super::gateways::networks_of;
use crate::gateways::{Front, Routers};

impl Directory {
    /// Returns the facts for `weft status`. `holders` has the node of each router with candidates.
    pub(crate) fn router_facts(
        &self,
        holders: &BTreeMap<Uuid, NodeName>,
        diagnostics: &BTreeSet<Diagnostic>,
        is_reachable: impl Fn(&NodeName) -> bool,
    ) -> Routers {
        // With a message about these columns, the holder still translates.
        let grave = diagnostics
            .iter()
            .filter(|it| !["external_mac", "logical_port"].contains(&it.column));
        let reported = BTreeSet::from_iter(grave.map(|it| it.uuid));
        let sides = self.ports.values().filter(|it| it.enabled == Some(false));
        let closed = BTreeSet::from_iter(sides.filter_map(|it| it.options.get(keys::ROUTER_PORT)));
        let (plugged, mut all) = (self.plugged_by_router_port(), Routers::default());
        for router in self
            .routers
            .values()
            .filter(|it| !it.external_ids.contains_key(keys::OWNER))
        {
            let ports = router
                .ports
                .iter()
                .filter_map(|it| self.router_ports.get(it));
            let (off, on): (Vec<_>, Vec<_>) =
                ports.partition(|it| it.enabled == Some(false) || closed.contains(&it.name));
            let is_on = router.enabled != Some(false);
            all.disabled
                .extend((!is_on).then(|| format!("router {}", router.name)));
            all.disabled
                .extend(off.iter().map(|it| format!("port {}", it.name)));
            let pinned = router
                .options
                .get("chassis")
                .and_then(|it| self.node_named(it));
            if pinned.as_ref().is_some_and(|it| !is_reachable(it)) {
                all.unreachable.insert(router.name.clone());
            }
            let node = pinned.as_ref().or(holders.get(&router.uuid));
            let lacks = |port: &str| {
                plugged
                    .get(port)
                    .zip(node)
                    .is_some_and(|(nodes, it)| !nodes.contains(it))
            };
            let gateways = Vec::from_iter(on.iter().filter(|it| is_gateway(it)));
            // With VXLAN, a router has no holder. The compiler reports a port without any node.
            let is_lost = |it: &LogicalRouterPort| {
                lacks(&it.name) || node.is_none() && reported.contains(&it.uuid)
            };
            let is_cut_off = !gateways.is_empty() && gateways.iter().all(|it| is_lost(it));
            if is_on && is_cut_off && !(router.nat.is_empty() && router.load_balancer.is_empty()) {
                all.cut_off.insert(router.name.clone());
            }
            let translates = is_on && !is_cut_off && (pinned.is_some() || !gateways.is_empty());
            let unused = off
                .iter()
                .chain(on.iter().filter(|it| is_gateway(it) && is_lost(it)));
            let unused = Vec::from_iter(unused.flat_map(|it| networks_of(it)));
            self.add_fronts(router, &mut all, |row, ends| {
                let is_unused = |end| unused.iter().any(|it| it.contains(&end));
                translates
                    && !reported.contains(&row)
                    && !ends.into_iter().filter_map(address_in).any(is_unused)
            });
        }
        all
    }

    /// `works` gets a row with its outside and its inside address.
    fn add_fronts(
        &self,
        router: &LogicalRouter,
        all: &mut Routers,
        works: impl Fn(Uuid, [&str; 2]) -> bool,
    ) {
        let front = |row, address: &str, inside: &str| {
            works(row, [address, inside]).then(|| Front {
                address: address.to_owned(),
                inside: inside.to_owned(),
                router: router.name.clone(),
            })
        };
        for nat in self.nats_of(router) {
            let front = front(nat.uuid, &nat.external_ip, &nat.logical_ip);
            if nat.kind == "snat" {
                all.shared.extend(front);
            } else if front.is_none() {
                all.unconfirmed.extend(address_in(&nat.external_ip));
            }
        }
        for row in router
            .load_balancer
            .iter()
            .filter_map(|it| self.balancers.get(it))
        {
            let served = row.vips.iter().filter(|it| !it.1.is_empty());
            all.balanced
                .extend(served.filter_map(|it| front(row.uuid, it.0, it.1)));
        }
    }
}

/// Parses one address, which may have a port or the length of a prefix.
fn address_in(text: &str) -> Option<IpAddr> {
    let with_port = text.parse::<SocketAddr>().map(|it| it.ip());
    with_port.or(text.split('/').next()?.parse()).ok()
}
