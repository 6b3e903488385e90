//! Lists the translations of routers that clients have written, and finds those without effect.
//!
//! Clients are database clients other than northd, such as Neutron. A *front* is an outside address
//! of a `NAT` row or load balancer, and a *floating address* is one that leads to a single inside
//! address. A router translates on one node: the one that `options:chassis` *pins* it to, or else
//! its *holder*, the active one among the *candidates* of its gateway port. It is *cut off* if that
//! node lacks the physical networks of all its gateway ports, and *isolated* if these ports are
//! alone on their switches.
//!
//! Must not: count a router or a port as a problem because a user has disabled it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_compiler::{Diagnostic, NodeName};
use weft_schema::internal::PortRow;
use weft_schema::internal::held::LoadBalancer;
use weft_schema::internal::is_gateway;
use weft_schema::keys;
use weft_schema::nb::{LogicalRouter, LogicalRouterPort, LogicalRouterStaticRoute};

use super::Directory;
use super::gateways::networks_of;
use crate::gateways::{Floating, Front, Routers};

/// The switch of a router port, as far as it decides whether packets from outside arrive.
struct Outside<'a> {
    /// The nodes on which its physical network has no link.
    without_link: BTreeSet<&'a NodeName>,
    /// True if a user has disabled its localnet ports.
    is_closed: bool,
    /// True if only the router is on it.
    is_empty: bool,
}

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
        let remarked = BTreeSet::from_iter(diagnostics.iter().map(|it| it.uuid));
        let sides = self.ports.values().filter(|it| it.enabled == Some(false));
        let closed = BTreeSet::from_iter(sides.filter_map(|it| it.options.get(keys::ROUTER_PORT)));
        let (plugged, mut all) = (self.plugged_by_router_port(), Routers::default());
        let outsides = self.outsides();
        let localnets = self.ports.values().filter(|it| it.kind == "localnet");
        let localnets = localnets.filter(|it| it.enabled == Some(false));
        (all.disabled).extend(localnets.map(|it| format!("port {}", it.name)));
        for router in self
            .routers
            .values()
            .filter(|it| !it.external_ids.contains_key(keys::OWNER))
        {
            let ports = self.router_ports_of(router);
            let (off, on): (Vec<_>, Vec<_>) = ports
                .partition(|it| it.enabled == Some(false) || closed.contains(it.name.as_str()));
            let is_on = router.enabled != Some(false);
            all.disabled
                .extend((!is_on).then(|| format!("router {}", router.name)));
            all.disabled
                .extend(off.iter().map(|it| format!("port {}", it.name)));
            let pinned = self.pinned_node(router);
            if pinned.as_ref().is_some_and(|it| !is_reachable(it)) {
                all.unreachable.insert(router.name.clone());
            }
            let node = pinned.as_ref().or(holders.get(&router.uuid));
            let outside = |port: &str| outsides.get(port).map(AsRef::as_ref);
            let lacks = |port: &str| {
                node.is_some_and(|node| {
                    plugged.get(port).is_some_and(|it| !it.contains(node))
                        || outside(port).is_some_and(|it| it.without_link.contains(node))
                })
            };
            let is_closed = |port: &str| outside(port).is_some_and(|it| it.is_closed);
            let is_empty = |port: &str| outside(port).is_some_and(|it| it.is_empty);
            let gateways = Vec::from_iter(on.iter().filter(|it| is_gateway(it)));
            // With VXLAN, a router has no holder. The compiler reports a port without any node.
            let is_lost = |it: &LogicalRouterPort| {
                lacks(&it.name) || node.is_none() && reported.contains(&it.uuid)
            };
            let is_cut_off = !gateways.is_empty() && gateways.iter().all(|it| is_lost(it));
            let has_fronts = !router.nat.is_empty() || self.balancers_of(router).next().is_some();
            if is_on && is_cut_off && has_fronts {
                all.cut_off.insert(router.name.clone());
            }
            if is_on && is_cut_off && !has_fronts && node.is_some() {
                all.stranded.insert(router.name.clone());
            }
            let is_isolated = !gateways.is_empty() && gateways.iter().all(|it| is_empty(&it.name));
            if is_on && is_isolated && has_fronts {
                all.isolated.insert(router.name.clone());
            }
            let translates = is_on && !is_cut_off && (pinned.is_some() || !gateways.is_empty());
            let is_unused = |it: &LogicalRouterPort| {
                is_gateway(it) && (is_lost(it) || is_closed(&it.name) || is_empty(&it.name))
            };
            if !gateways.is_empty() && gateways.iter().all(|it| is_unused(it)) {
                all.unheard.insert(router.name.clone());
            }
            let unused = off.iter().chain(on.iter().filter(|it| is_unused(it)));
            let unused = Vec::from_iter(unused.flat_map(|it| networks_of(it)));
            // The node of a floating address needs no holder, if it has the physical network.
            let floats = |row: Uuid| {
                let nat = self.nats.get(&row).filter(|it| it.external_mac.is_some())?;
                let own = &self.by_name.binding(nat.logical_port.as_deref()?)?.node;
                let address = address_in(&nat.external_ip)?;
                let leads = |it: &LogicalRouterPort, to| networks_of(it).any(|it| it.contains(&to));
                let port = &gateways.iter().find(|it| leads(it, address))?.name;
                let inside = address_in(&nat.logical_ip)?;
                let is_linked = plugged.get(port.as_str())?.contains(own)
                    && !outside(port)?.without_link.contains(own);
                let is_open = is_on && !is_closed(port) && on.iter().any(|it| leads(it, inside));
                Some(is_linked && is_open && node.is_some() && !remarked.contains(&row))
            };
            self.add_fronts(router, &mut all, |row, ends| {
                let is_unused = |end| unused.iter().any(|it| it.contains(&end));
                let is_held = translates
                    && !reported.contains(&row)
                    && !ends.into_iter().filter_map(address_in).any(is_unused);
                is_held || floats(row) == Some(true)
            });
            let floating = self.floating_of(router).filter(|_| !gateways.is_empty());
            for floating in floating.filter(|it| !self.routes_inwards(router, it.inside)) {
                // Any other reason has its own message.
                if all.unconfirmed.insert(floating.clone()) {
                    all.unrouted.insert(floating);
                }
            }
        }
        all
    }

    /// Returns whether a router may have a way to an address. A default route through a gateway
    /// port does not count, because it leads back outside.
    fn routes_inwards(&self, router: &LogicalRouter, address: IpAddr) -> bool {
        let ports = self.router_ports_of(router);
        let is_on = |port: &LogicalRouterPort, it| networks_of(port).any(|net| net.contains(&it));
        let leads_outside = |route: &LogicalRouterStaticRoute| {
            let hop = route.nexthop.parse::<IpAddr>().ok();
            let mut gateways = ports.clone().filter(|it| is_gateway(it));
            route.ip_prefix.ends_with("/0")
                && gateways.any(|it| hop.is_some_and(|at| is_on(it, at)))
        };
        let applies = |route: &LogicalRouterStaticRoute| {
            let prefix = route.ip_prefix.parse::<IpNet>();
            route.policy.as_deref() == Some("src-ip")
                || prefix.is_ok_and(|it| it.contains(&address))
                || route.ip_prefix.parse() == Ok(address)
        };
        let routes = router.static_routes.iter();
        let mut routes = routes.filter_map(|it| self.routes.get(it));
        !router.policies.is_empty()
            || ports.clone().any(|it| is_on(it, address))
            || routes.any(|it| applies(it) && !leads_outside(it))
    }

    /// Returns what each router port has on its switch, for the switches that clients have written.
    fn outsides(&self) -> BTreeMap<&str, Rc<Outside<'_>>> {
        let mut all = BTreeMap::new();
        let switches = self.switches.values();
        for switch in switches.filter(|it| !it.external_ids.contains_key(keys::OWNER)) {
            let ports = || self.ports_of(switch);
            let localnets = || ports().filter(|it| it.kind == "localnet");
            let is_off = |it: &PortRow| it.enabled == Some(false);
            let dead = localnets().flat_map(|it| self.nodes_without_link(it));
            let outside = Rc::new(Outside {
                without_link: dead.collect(),
                is_closed: localnets().next().is_some() && localnets().all(is_off),
                is_empty: ports().filter(|it| it.kind != "localport").count() == 1,
            });
            let names = ports().filter_map(|it| it.options.get(keys::ROUTER_PORT));
            all.extend(names.map(|it| (it, Rc::clone(&outside))));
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
                all.unconfirmed.extend(Floating::of(nat, router));
            }
        }
        for row in self.balancers_of(router) {
            for (address, endpoints) in row.vips.iter() {
                let fronts = if endpoints.is_empty() {
                    &mut all.unserved
                } else {
                    &mut all.balanced
                };
                fronts.extend(front(row.uuid, address, endpoints));
            }
        }
    }

    /// Returns the load balancers that a router lists itself, and those of its groups.
    pub(crate) fn balancers_of<'a>(
        &'a self,
        router: &'a LogicalRouter,
    ) -> impl Iterator<Item = &'a LoadBalancer> {
        let groups = router.load_balancer_group.iter();
        let groups = groups.filter_map(|it| self.balancer_groups.get(it));
        let all = router.load_balancer.iter();
        let all = all.chain(groups.flat_map(|it| &it.load_balancer));
        all.filter_map(|it| self.balancers.get(it).map(AsRef::as_ref))
    }
}

/// Parses one address, which may have a port or the length of a prefix.
fn address_in(text: &str) -> Option<IpAddr> {
    let with_port = text.parse::<SocketAddr>().map(|it| it.ip());
    with_port.or(text.split('/').next()?.parse()).ok()
}

#[cfg(test)]
mod tests {
    use weft_compiler::internal::Update;
    use weft_schema::internal::RowUpdate;
    use weft_schema::nb::{Change, LoadBalancer, LoadBalancerGroup, Nat};

    use super::*;
    use crate::gateways::findings;

    /// Returns the lines of `weft status` about these rows.
    fn status(rows: Vec<Change>) -> String {
        let mut directory = Directory::default();
        for row in rows {
            directory.apply(&Update::Nb(RowUpdate::from_change(row)));
        }
        let node = NodeName::from("n1");
        directory
            .node_addresses
            .insert(node.to_string(), [192, 0, 2, 1].into());
        let facts = directory.router_facts(&BTreeMap::new(), &BTreeSet::new(), |_| true);
        format!("{:?}", findings(&facts, &directory.floating(), &[], &[]))
    }

    fn router(number: u128) -> LogicalRouter {
        LogicalRouter {
            uuid: Uuid::from_u128(number),
            name: format!("r{number}"),
            options: [("chassis".into(), "n1".into())].into(),
            ..LogicalRouter::default()
        }
    }

    #[test]
    fn a_router_lists_the_balancers_of_its_groups() {
        let balancer = LoadBalancer {
            uuid: Uuid::from_u128(10),
            vips: [("192.0.2.9:81", "10.0.0.9:80"), ("192.0.2.9:82", "")]
                .map(|it| (it.0.into(), it.1.into()))
                .into(),
            ..LoadBalancer::default()
        };
        let group = LoadBalancerGroup {
            uuid: Uuid::from_u128(11),
            load_balancer: vec![balancer.uuid],
            ..LoadBalancerGroup::default()
        };
        let router = LogicalRouter {
            load_balancer_group: vec![group.uuid],
            ..router(1)
        };
        let text = status(vec![balancer.into(), group.into(), router.into()]);
        for line in [
            "Routers forward 192.0.2.9:81 to 10.0.0.9:80.",
            "No endpoint is behind 192.0.2.9:82 (router r1).",
        ] {
            assert!(text.contains(line), "{text}");
        }
    }

    #[test]
    fn a_disabled_router_hides_no_equal_address_of_another() {
        let rows = [(1, true), (2, false)].map(|(number, is_enabled)| {
            let nat = Nat {
                uuid: Uuid::from_u128(number + 10),
                kind: "dnat_and_snat".into(),
                external_ip: "192.0.2.8".into(),
                logical_ip: format!("10.0.0.{number}"),
                ..Nat::default()
            };
            let router = LogicalRouter {
                nat: vec![nat.uuid],
                enabled: Some(is_enabled),
                ..router(number)
            };
            [nat.into(), router.into()]
        });
        let text = status(rows.concat());
        assert!(
            text.contains("Routers translate 192.0.2.8 to 10.0.0.1."),
            "{text}"
        );
    }
}
