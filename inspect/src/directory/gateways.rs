//! Finds floating addresses, watched next hops, and the routers that they belong to.
//!
//! A *floating address* is an outside address that a `NAT` row translates to one inside address. A
//! next hop is *watched* if a `BFD` row has a session with it.

use std::collections::BTreeSet;
use std::net::IpAddr;

use weft_compiler::{Compilation, Diagnostic};
use weft_schema::internal::PortRow;
use weft_schema::internal::RowUpdate;
use weft_schema::nb::{Bfd, LogicalRouter, LogicalRouterPort, LogicalSwitch, Nat};
use weft_schema::{Table as _, keys};

use super::{Directory, ips_of};
use crate::gateways::{Floating, NextHop};

impl Directory {
    /// Notes a changed row, if it is or was a `BFD` row or a forwarding group.
    pub(super) fn apply_address(&mut self, change: &RowUpdate) {
        match change {
            RowUpdate::Bfd(uuid, row) => {
                let hop = row.as_ref().and_then(|it| {
                    Some(NextHop {
                        address: it.dst_ip.parse().ok()?,
                        port: it.logical_port.clone(),
                        is_up: it.status.as_deref() == Some("up"),
                    })
                });
                self.next_hops.remove(uuid);
                self.next_hops.extend(hop.map(|it| (*uuid, it)));
            }
            RowUpdate::ForwardingGroup(uuid, row) => {
                let row = row.as_ref();
                let both = row.and_then(|it| it.vmac.parse().ok().zip(it.vip.parse().ok()));
                self.forwarding.remove(uuid);
                self.forwarding.extend(both.map(|it| (*uuid, it)));
            }
            _ => {}
        }
    }

    /// Notes which `BFD` rows have no session.
    pub(crate) fn compiled(&mut self, compilation: &Compilation) {
        let rejects = |it: &&Diagnostic| {
            it.table == Bfd::NAME && matches!(it.column, "logical_port" | "dst_ip")
        };
        for diagnostic in compilation.diagnostics_removed.iter().filter(rejects) {
            self.invalid_hops.remove(&diagnostic.uuid);
        }
        let added = compilation.diagnostics_added.iter().filter(rejects);
        self.invalid_hops.extend(added.map(|it| it.uuid));
    }

    /// The next hops with a session, sorted. Invalid rows have none, and their own warning.
    pub(crate) fn watched_hops(&self) -> BTreeSet<&NextHop> {
        let rows = self.next_hops.iter();
        let valid = rows.filter(|it| !self.invalid_hops.contains(it.0));
        valid.map(|it| it.1).collect()
    }

    /// Returns whether a router has or translates an address.
    pub(crate) fn is_of_router(&self, address: IpAddr) -> bool {
        self.router_port_with(address).is_some()
            || self
                .nats
                .values()
                .any(|it| it.external_ip.parse() == Ok(address))
    }

    /// All floating addresses, sorted.
    pub(crate) fn floating(&self) -> Vec<Floating> {
        let routers = self.routers.values();
        let mut all = Vec::from_iter(routers.flat_map(|it| self.floating_of(it)));
        all.sort();
        all
    }

    /// The floating addresses that lead to a port.
    pub(crate) fn floating_to(&self, port: &PortRow) -> Vec<Floating> {
        let ips = ips_of(port);
        let gateways = self.switch_of(port).map(|it| self.gateways(it));
        let routers = gateways.into_iter().flatten();
        let routers = routers.filter_map(|it| self.router_of(it));
        let all = routers.flat_map(|it| self.floating_of(it));
        all.filter(|it| ips.contains(&it.inside)).collect()
    }

    /// The port that a floating address leads to. Other tenants may have its inside address too.
    pub(crate) fn port_behind(&self, address: IpAddr) -> Option<&PortRow> {
        let floating = self.floating().into_iter();
        let inside = floating
            .into_iter()
            .find(|it| it.address == address)?
            .inside;
        let ports = self.ports.values().map(AsRef::as_ref);
        let ports = ports.filter(|it| ips_of(it).contains(&inside));
        let ports = ports.filter(|port| {
            self.floating_to(port)
                .iter()
                .any(|it| it.address == address)
        });
        ports.min_by_key(|it| &it.name)
    }

    /// The router port with an address.
    pub(crate) fn router_port_with(&self, address: IpAddr) -> Option<&LogicalRouterPort> {
        let ports = self.router_ports.values().map(AsRef::as_ref);
        let ports = ports.filter(|port| networks_of(port).any(|it| it.addr() == address));
        ports.min_by_key(|it| &it.name)
    }

    pub(crate) fn router_of(&self, port: &LogicalRouterPort) -> Option<&LogicalRouter> {
        let mut routers = self.routers.values().map(AsRef::as_ref);
        routers.find(|it| it.ports.contains(&port.uuid))
    }

    pub(crate) fn switch_of(&self, port: &PortRow) -> Option<&LogicalSwitch> {
        let mut switches = self.switches.values().map(AsRef::as_ref);
        switches.find(|it| it.ports.contains(&port.uuid))
    }

    /// The switch that a router port is joined to.
    pub(crate) fn switch_at(&self, port: &LogicalRouterPort) -> Option<&LogicalSwitch> {
        let ports = self.ports.values();
        let peers = ports.filter(|it| it.options.get(keys::ROUTER_PORT) == Some(&port.name));
        self.switch_of(peers.min_by_key(|it| &it.name)?)
    }

    pub(crate) fn nats_of(&self, router: &LogicalRouter) -> impl Iterator<Item = &Nat> {
        let rows = router.nat.iter().filter_map(|it| self.nats.get(it));
        rows.map(AsRef::as_ref)
    }

    /// The next hops of the routers with this name whose sessions are down.
    pub(crate) fn down_hops_of(&self, router: &str) -> Vec<IpAddr> {
        let routers = self.routers.values().filter(|it| it.name == router);
        let ports = routers.flat_map(|it| self.router_ports_of(it));
        let ports = Vec::from_iter(ports.map(|it| &it.name));
        let hops = self.watched_hops().into_iter();
        let down = hops.filter(|it| !it.is_up && ports.contains(&&it.port));
        down.map(|it| it.address).collect()
    }

    pub(super) fn floating_of(&self, router: &LogicalRouter) -> impl Iterator<Item = Floating> {
        self.nats_of(router)
            .filter_map(|it| Floating::of(it, router))
    }
}

pub(crate) fn networks_of(port: &LogicalRouterPort) -> impl Iterator<Item = ipnet::IpNet> {
    port.networks.iter().filter_map(|it| it.parse().ok())
}
