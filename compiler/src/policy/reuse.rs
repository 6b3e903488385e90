//! Detects that an IP address has passed from one port to another, and flushes the tracked
//! connections of its previous owner.
//!
//! ACLs let the replies of an allowed connection pass without evaluating them. Suppose that pod A
//! has connected to pod B, B ends, and pod C gets B's address. C could now reach A by posing as the
//! reply direction of the old connection. The compiler does not know which ports had such
//! connections, so all nodes with ACLs in the domain (the connected switches and routers) flush the
//! address.
//!
//! Each flush makes Open vSwitch search all its connections. So it is done when the address is used
//! again, and not whenever a port is removed. The new port's row exists before its interface does.
//! Only a port that has had HTTP rules is flushed at its removal too (`reuse/legs.rs`).
//!
//! The record of connections (`policy/record.rs`) deletes its entries with such an address. Entries
//! also match the sender's identity, a number for its labels (`policy/identity.rs`). So nodes
//! without ACLs get the address only if the new port has no identity. The node that a port leaves
//! gets its addresses at once. Otherwise short-lived pods would use up the entries of the host's
//! port, which counts their connections to the outside.
//!
//! Covered ports share the addresses of the other pod network, and the kernel's table with the
//! host. Its entries may be flushed only for a pod that has not started, so not for one whose
//! address is known from its status.
//!
//! Must not: influence a flow. This module depends on history, and flows do not.

mod legs;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::net::IpAddr;

use openflow_rs::CtFlush;
use rustc_hash::{FxBuildHasher, FxHashMap};
use uuid::Uuid;
use weft_schema::internal::cover;
use weft_schema::keys;

use self::legs::Legs;
use crate::cells::cell::{self, Engine};
use crate::network::node::NodeName;

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Reuse {
    /// The ports with changed rows, each with its state at the last compilation. At a start, these
    /// are all ports, and none has a state.
    changed: BTreeMap<Uuid, Option<Box<Holder>>>,
    /// The previous owner of each free address, by `Holder::network` and address.
    released: FxHashMap<(Uuid, IpAddr), u64>,
    /// Flushes that the last compilation has found.
    flushes: ByNode<CtFlush>,
    /// The reused and the leaving addresses of the last compilation, by the nodes whose record must
    /// drop them.
    addresses: ByNode<IpAddr>,
    /// The addresses of the ports that have left their nodes since the last compilation.
    leaving: ByNode<IpAddr>,
    legs: Legs,
}

/// A port with its addresses.
#[derive(Debug, PartialEq, Eq)]
struct Holder {
    switch: Uuid,
    /// The switch's router, or the switch if it has none. Addresses are unique within it. Nil for a
    /// covered port.
    network: Uuid,
    /// True if the host may be tracking connections of this pod already.
    may_run: bool,
    /// Hash of the port's name and its pod's UID, so that a new pod with the same name differs.
    owner: u64,
    addresses: Vec<IpAddr>,
}

type ByNode<T> = BTreeMap<NodeName, Vec<T>>;

impl Reuse {
    /// Remembers a port before its row changes.
    pub(crate) fn observe(&mut self, engine: &Engine, port: Uuid) {
        let before = self.changed.entry(port);
        before.or_insert_with(|| Holder::of(engine, port).map(Box::new));
    }

    /// Remembers a port before it loses its row or its interface.
    pub(crate) fn leave(&mut self, engine: &Engine, port: Uuid) {
        if let Some(place) = engine.get(cell::Place(port))
            && let Some(port) = engine.get(cell::SwitchPort(port))
        {
            let addresses = self.leaving.entry(place.node.clone()).or_default();
            addresses.extend(port.ips().map(|(_, ip)| ip));
        }
    }

    /// Compares the observed ports with their new state, and computes the flushes. Call this after
    /// the engine has run. It has compiled the flows for the HTTP rules of the `proxied` ports.
    pub(crate) fn compare(&mut self, engine: &Engine, proxied: Vec<Uuid>) {
        self.legs.add(engine, proxied);
        self.flushes.clear();
        self.addresses = std::mem::take(&mut self.leaving);
        let (mut arrived, mut left) = (Vec::new(), FxHashMap::default());
        let changed = std::mem::take(&mut self.changed);
        // As at a start, when all ports are new.
        if self.released.is_empty() && changed.values().all(Option::is_none) {
            return;
        }
        for (port, before) in changed {
            let (before, now) = (before.map(|it| *it), Holder::of(engine, port));
            if let (Some(holder), None) = (&before, &now) {
                let flushes = self.legs.remove(port, &holder.addresses);
                left.extend(flushes.map(|it| (holder.owner, it)));
            }
            if before != now {
                before.into_iter().for_each(|it| self.release(it));
                arrived.extend(now.map(|holder| (port, holder)));
            }
        }
        for (port, holder) in arrived {
            // A pod that has only got another row keeps its connections.
            left.remove(&holder.owner);
            for address in &holder.addresses {
                let last = self.released.remove(&(holder.network, *address));
                match last.is_some_and(|last| last != holder.owner) && !holder.may_run {
                    true if holder.network.is_nil() => self.flush_covered(engine, *address),
                    true => self.flush(engine, (port, holder.switch), *address),
                    false => {}
                }
            }
        }
        for (node, flushes) in left.into_values() {
            self.flushes.entry(node).or_default().extend(flushes);
        }
    }

    /// Returns the flushes and the reused addresses that the last comparison has found.
    pub(crate) fn take(&mut self) -> (ByNode<CtFlush>, ByNode<IpAddr>) {
        (
            std::mem::take(&mut self.flushes),
            std::mem::take(&mut self.addresses),
        )
    }

    fn release(&mut self, holder: Holder) {
        if self.released.len() >= RELEASED_MAX {
            self.released.clear();
        }
        for address in holder.addresses {
            self.released
                .insert((holder.network, address), holder.owner);
        }
    }

    fn flush(&mut self, engine: &Engine, (port, switch): (Uuid, Uuid), address: IpAddr) {
        let Some(domain) = engine.get(cell::Component(switch)).copied() else {
            return;
        };
        let is_anonymous =
            (engine.get(cell::Enrolled(port))).is_none_or(|it| it.identified.is_none());
        for node in engine.all(cell::NodesOfDomain(domain)) {
            let zones = zones(engine, node, domain);
            if is_anonymous || !zones.is_empty() {
                self.addresses
                    .entry(node.clone())
                    .or_default()
                    .push(address);
            }
            for zone in zones {
                self.flush_zone(node, zone, address);
            }
        }
    }

    fn flush_covered(&mut self, engine: &Engine, address: IpAddr) {
        for node in engine.all(cell::Nodes) {
            let addresses = self.addresses.entry(node.clone()).or_default();
            addresses.push(address);
        }
        for node in engine.all(cell::PolicedNodes) {
            self.flush_zone(node, None, address);
        }
    }

    fn flush_zone(&mut self, node: &NodeName, zone: Option<u16>, address: IpAddr) {
        // Flush the address as the source in either direction. Matching the reply direction also
        // finds connections that a load balancer has translated to the address.
        let flushes = self.flushes.entry(node.clone()).or_default();
        flushes.extend([from_source(zone, address), replies_from(zone, address)]);
    }
}

impl Holder {
    fn of(engine: &Engine, uuid: Uuid) -> Option<Holder> {
        let row = engine.get(cell::SwitchPortRow(uuid))?;
        let port = engine.get(cell::SwitchPort(uuid))?;
        let routers = engine.all(cell::RouterPortsOn(port.switch));
        let routers = routers.filter_map(|it| Some(engine.get(cell::RouterPort(*it))?.router));
        Some(Holder {
            switch: port.switch,
            network: match port.is_covered {
                true => Uuid::nil(),
                false => routers.min().unwrap_or(port.switch),
            },
            may_run: port.is_covered && cover::is_unreported(row),
            owner: FxBuildHasher.hash_one((&row.name, row.options.get(keys::IFACE_ID_VER))),
            addresses: port.ips().map(|(_, ip)| ip).collect(),
        })
    }
}

/// Selects the connections that an address has opened.
fn from_source(zone: Option<u16>, address: IpAddr) -> CtFlush {
    let mut flush = CtFlush::default();
    (flush.zone, flush.original.source) = (zone, Some(address));
    flush
}

/// Selects the connections on which an address replies.
fn replies_from(zone: Option<u16>, address: IpAddr) -> CtFlush {
    let mut flush = CtFlush::default();
    (flush.zone, flush.reply.source) = (zone, Some(address));
    flush
}

/// Returns the conntrack zones to flush on a node: those of its ports with ACLs in `domain`.
///
/// A single `None` stands for all zones, and needs only one search. It is not used if the address
/// could also belong to a port of another domain, as the address of a tenant can.
fn zones(engine: &Engine, node: &NodeName, domain: Uuid) -> BTreeSet<Option<u16>> {
    let is_in_domain = |port: &&Uuid| {
        let port = engine.get(cell::SwitchPort(**port));
        port.and_then(|port| engine.get(cell::Component(port.switch))) == Some(&domain)
    };
    let policed = || engine.all(cell::PolicedAt(node.clone()));
    let is_alone = match engine.all(cell::HostsAt(node.clone())).next() {
        Some(host) => is_in_domain(&host),
        None => policed().all(|port| is_in_domain(&port)),
    };
    let ports = policed().filter(is_in_domain);
    let mut zones = ports.filter_map(|port| {
        let mut places = engine.get(cell::Place(*port))?.with_target();
        Some(places.find(|it| it.node == *node)?.ofport.get())
    });
    match is_alone {
        true => zones.next().map(|_| None).into_iter().collect(),
        false => zones.map(Some).collect(),
    }
}

/// Maximum number of released addresses that are remembered. The default pod networks have half
/// as many.
const RELEASED_MAX: usize = 1 << 20;
