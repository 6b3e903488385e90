//! Assigns addresses and node ports to Services that need one and name none.
//!
//! There are three kinds: cluster addresses from the service CIDR, load balancer addresses from
//! *pools*, and node ports. An API server allocates the first and the last
//! itself, so weft assigns those only to Services from files.
//!
//! The choice starts at a hash of the Service's name, and skips values that another Service claims.
//! A *claim* is a Service's wish for an address or port (`claim.rs`). An explicit request outranks
//! an assignment. So a Service keeps an assigned value until another Service requests it.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Arc;

use ipnet::IpNet;
use weft_schema::{host_ports, service::NODE_PORTS};

use super::claim::{Claim, Claims, Origin};
use super::sharing::Sharer;
use super::spec::{Family, NodePort, Port, Source, Spec};
use crate::index::edge::pools::Pool;
use crate::index::ipam::choice::{address_at, choose, host_bits};
use crate::index::objects::id::ServiceId;
use crate::index::objects::protocol::Protocol;
use crate::index::settings::Settings;

/// Addresses and node ports that were assigned to a Service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Assigned {
    /// Cluster addresses, at most one of each family.
    pub(super) cluster: Vec<IpAddr>,
    /// Load balancer addresses from a pool, at most one of each family.
    pub(super) pool: Vec<IpAddr>,
    /// Node ports, by the protocol and number of the Service's port.
    pub(super) node_ports: BTreeMap<(Protocol, u16), u16>,
}

/// The virtual addresses that a Service had before a restart, each with its protocol and port.
pub(crate) type FormerVips = BTreeSet<(Protocol, SocketAddr)>;

impl Assigned {
    /// Returns the assignments that a Service had before a restart, as far as it still needs them.
    pub(super) fn restored(
        service: &ServiceId,
        spec: &Spec,
        vips: &FormerVips,
        settings: &Settings,
    ) -> Self {
        let among = |fits: &dyn Fn(IpAddr) -> bool| {
            let is_named = |at| spec.external.iter().any(|it| it.at.address == at);
            let all = vips.iter().map(|(_, vip)| vip.ip());
            let all = all.filter(|it| fits(*it) && !is_named(*it));
            let of_family = |family: &Family| all.clone().find(|it| Family::of(*it) == *family);
            spec.families.iter().filter_map(of_family).collect()
        };
        let networks = &settings.service_cidrs;
        let mut assigned = Self {
            cluster: among(&|at| spec.wants_cluster && networks.iter().any(|it| it.contains(&at))),
            pool: among(&|at| spec.offered.iter().any(|it| it.contains(at))),
            node_ports: BTreeMap::new(),
        };
        // Rows do not show which port a node port belongs to. The same search finds it again, and
        // its owner finds it sooner than a port that was added meanwhile.
        let (ipv4, ipv6) = NODE_PORTS;
        let search = |assigned: &Self, port: &Port| {
            let steps = Cell::new(0_u32);
            let had = |number| {
                steps.set(steps.get().saturating_add(1));
                let at = [SocketAddr::from((ipv4, number)), (ipv6, number).into()];
                let is_named = |it: &Port| it.node_port == NodePort::This(number);
                at.iter().any(|at| vips.contains(&(port.protocol, *at)))
                    && !spec.ports.iter().any(is_named)
                    && spec.health_port != Some(number)
            };
            let number = assigned.next_node_port(&service.to_string(), port, settings, had);
            (number, steps.get())
        };
        let mut ports =
            Vec::from_iter(spec.ports.iter().filter(|it| it.node_port == NodePort::Any));
        ports.sort_by_cached_key(|port| search(&assigned, port).1);
        for port in ports {
            let (number, _) = search(&assigned, port);
            let at = (port.protocol, port.port);
            assigned.node_ports.extend(number.map(|it| (at, it)));
        }
        assigned
    }

    /// Takes each kind of assignment that it lacks from `former`, except those of other Services.
    pub(super) fn fill(&mut self, former: Self, is_free: impl Fn(Claim) -> bool) {
        if self.cluster.is_empty() {
            self.cluster = former.cluster;
            self.cluster.retain(|it| is_free(Claim::Address(*it)));
        }
        if self.pool.is_empty() {
            self.pool = former.pool;
            self.pool.retain(|it| is_free(Claim::External(*it)));
        }
        if self.node_ports.is_empty() {
            self.node_ports = former.node_ports;
            self.node_ports
                .retain(|at, it| is_free(Claim::NodePort(at.0, *it)));
        }
    }

    /// Returns the new assignments of a Service, where `self` has the previous ones. A previous
    /// value is kept if the Service still needs it and holds its claim. If no value is free, it is
    /// left out.
    pub(super) fn choose(
        &self,
        service: &ServiceId,
        spec: &Spec,
        router: &Arc<str>,
        claims: &Claims,
        settings: &Settings,
    ) -> Self {
        let name = service.to_string();
        let has = |claim: Claim| claims.holder(&claim) == Some(service);
        let is_free = |claim: Claim| claims.is_free_for(service, &claim);
        let mut assigned = Self::default();
        if spec.wants_cluster {
            let networks = &settings.service_cidrs;
            let is_kept =
                |it: &IpAddr| spec.families.contains(&Family::of(*it)) && has(Claim::Address(*it));
            assigned.cluster = self.cluster.iter().copied().filter(is_kept).collect();
            let missing = spec.families_without(&assigned.cluster);
            let is_free = |address| is_free(Claim::Address(address));
            let more = choose_addresses(&name, networks, &missing, is_free);
            assigned.cluster.extend(more);
        }
        let sharer = Sharer {
            id: service,
            spec,
            router,
            claims,
        };
        assigned.pool = self.choose_from_pools(&name, &sharer);
        for port in &spec.ports {
            if port.node_port != NodePort::Any {
                continue;
            }
            let at = (port.protocol, port.port);
            let old = self.node_ports.get(&at).copied();
            let kept = old.filter(|old| has(Claim::NodePort(port.protocol, *old)));
            let chosen = kept.or_else(|| {
                let is_free = |number| is_free(Claim::NodePort(port.protocol, number));
                assigned.next_node_port(&name, port, settings, is_free)
            });
            assigned
                .node_ports
                .extend(chosen.map(|chosen| (at, chosen)));
        }
        assigned
    }

    /// Chooses a node port that no other port of the Service and no program of the nodes has.
    fn next_node_port(
        &self,
        service: &str,
        port: &Port,
        settings: &Settings,
        is_free: impl Fn(u16) -> bool,
    ) -> Option<u16> {
        let name = format!("{service}:{}:{}", port.port, port.protocol.name());
        let is_own = |number: u16| {
            let mut own = self.node_ports.iter();
            own.any(|((protocol, _), it)| (*protocol, *it) == (port.protocol, number))
        };
        choose_node_port(&name, &settings.node_ports, |number| {
            !is_own(number)
                && !host_ports::contains(port.protocol.name(), number)
                && is_free(number)
        })
    }

    /// Returns the load balancer addresses of a Service, all from one of the pools that it is
    /// offered. It keeps the previous ones, and gets the missing families from the same pool.
    fn choose_from_pools(&self, name: &str, service: &Sharer<'_>) -> Vec<IpAddr> {
        let spec = service.spec;
        let is_kept = |it: &IpAddr| spec.pool_families.contains(&Family::of(*it));
        let kept = self.pool.iter().copied().filter(is_kept);
        let mut kept = Vec::from_iter(kept.filter(|it| service.fits(*it)));
        let mut offered = spec.offered.iter();
        let own = offered.find(|pool| kept.iter().any(|it| pool.contains(*it)));
        kept.retain(|it| own.is_some_and(|pool| pool.contains(*it)));
        let offered = own.map_or(&spec.offered[..], std::slice::from_ref);
        let more = Self::choose_new(name, service, offered, &spec.missing_from_pools(&kept));
        [kept, more.unwrap_or_default()].concat()
    }

    /// Returns the addresses of a Service with the same sharing key, or else free ones. Pools that
    /// have all the `wanted` families come first.
    fn choose_new(
        name: &str,
        service: &Sharer<'_>,
        offered: &[Arc<Pool>],
        wanted: &[Family],
    ) -> Option<Vec<IpAddr>> {
        let families = |pool: &Pool| {
            let all = wanted.iter().map(|it| *it == Family::Ipv4);
            Vec::from_iter(all.filter(|is_ipv4| pool.has_family(*is_ipv4)))
        };
        let mut pools = Vec::from_iter(offered.iter().map(|pool| (pool, families(pool))));
        pools.retain(|(_, families)| !families.is_empty());
        pools.sort_by_key(|(_, families)| Reverse(families.len()));
        let among = |addresses: Vec<IpAddr>| {
            pools.iter().find_map(|(pool, families)| {
                let fitting = addresses.iter().copied();
                let fitting = fitting.filter(|it| pool.contains(*it) && service.fits(*it));
                let of_family =
                    |is_ipv4: &bool| fitting.clone().find(|it| it.is_ipv4() == *is_ipv4);
                families.iter().map(of_family).collect::<Option<Vec<_>>>()
            })
        };
        let is_free = |it| service.claims.is_free_for(service.id, &Claim::External(it));
        service.addresses_of_peers().find_map(among).or_else(|| {
            pools
                .iter()
                .find_map(|it| it.0.choose(name, &it.1, is_free))
        })
    }

    /// Returns the networks from which the Service needs an address and has not received one.
    pub(super) fn lacking(&self, spec: &Spec, settings: &Settings) -> Vec<IpNet> {
        let mut networks = Vec::new();
        if spec.wants_cluster && self.cluster.len() < spec.families.len() {
            networks.extend(&settings.service_cidrs);
        }
        if self.pool.len() < spec.pool_families.len() {
            networks.extend(spec.offered.iter().flat_map(|pool| pool.networks()));
        }
        networks
    }
}

impl Spec {
    /// Returns the claims for everything that the Service requests or was assigned, each with its
    /// strongest origin. `router` is the logical router of the Service's namespace.
    pub(super) fn claims(&self, router: &Arc<str>, assigned: &Assigned) -> BTreeMap<Claim, Origin> {
        let mut claims = BTreeMap::new();
        let mut add = |claim, origin: Origin| {
            let known = claims.entry(claim).or_insert(origin);
            *known = origin.min(*known);
        };
        let vips = |address: IpAddr| {
            let ports = self.ports.iter();
            ports.map(move |port| Claim::Vip(router.clone(), address, port.protocol, port.port))
        };
        let cluster = self.cluster.iter().map(|it| (it.address, Origin::Cluster));
        let assigned_cluster = assigned.cluster.iter();
        let assigned_cluster = assigned_cluster.map(|it| (*it, Origin::AssignedCluster));
        for (address, origin) in cluster.chain(assigned_cluster) {
            add(Claim::Address(address), origin);
            vips(address).for_each(|vip| add(vip, origin));
        }
        let external = self.external.iter().map(|it| {
            let origin = match it.source {
                Source::Given | Source::Adopted => Origin::Given,
                Source::Kept(tenure) => Origin::Recorded(tenure),
                Source::Named | Source::ExternalIp => Origin::Requested,
            };
            (it.at.address, origin)
        });
        let given = self.given.iter().map(|it| (*it, Origin::Given));
        let assigned_pool = assigned.pool.iter().map(|it| (*it, Origin::Assigned));
        for (address, origin) in external.chain(given).chain(assigned_pool) {
            // If another Service later gets this address as its cluster address, this claim makes
            // the present Service dirty, so that it gives the address up.
            add(Claim::Address(address), origin);
            add(Claim::External(address), origin);
            vips(address).for_each(|vip| add(vip, origin));
        }
        for port in &self.ports {
            if let NodePort::This(number) = port.node_port {
                add(Claim::NodePort(port.protocol, number), Origin::Requested);
            }
        }
        if let Some(number) = self.health_port {
            add(Claim::NodePort(Protocol::Tcp, number), Origin::Requested);
        }
        if let Some(key) = &self.sharing_key {
            add(Claim::Sharing(Arc::clone(key)), Origin::Requested);
        }
        for ((protocol, _), number) in &assigned.node_ports {
            add(Claim::NodePort(*protocol, *number), Origin::Assigned);
        }
        claims
    }
}

/// Chooses one address of each family, all at the same offset in their networks. Skips the first
/// [`RESERVED`] addresses, but at most a sixteenth of the network. The result is empty if no offset
/// is free in all families.
fn choose_addresses(
    name: &str,
    networks: &[IpNet],
    families: &[Family],
    is_free: impl Fn(IpAddr) -> bool,
) -> Vec<IpAddr> {
    let of_family = |family: &Family| {
        let mut networks = networks.iter();
        networks.find(|network| Family::of(network.addr()) == *family)
    };
    let networks: Vec<&IpNet> = families.iter().filter_map(of_family).collect();
    let bits = networks.iter().map(|it| u32::from(host_bits(it)));
    let sizes = bits.map(|bits| 1_u64.checked_shl(bits).unwrap_or(u64::MAX));
    let Some(size) = sizes.min() else {
        return Vec::new();
    };
    // All but the network's own address and the last one.
    let usable = size.saturating_sub(2);
    let reserved = RESERVED.min(size.checked_div(16).unwrap_or_default());
    let first = reserved.saturating_add(1);
    let count = usable.saturating_sub(reserved);
    let at = |number: u64| {
        let offset = first.saturating_add(number);
        networks
            .iter()
            .map(move |network| address_at(network, offset))
    };
    let chosen = choose(name, count, |number| at(number).all(&is_free));
    chosen.map_or_else(Vec::new, |number| at(number).collect())
}

fn choose_node_port(
    name: &str,
    ports: &RangeInclusive<u16>,
    is_free: impl Fn(u16) -> bool,
) -> Option<u16> {
    let (first, last) = (*ports.start(), *ports.end());
    let size = u64::from(last.abs_diff(first)).saturating_add(1);
    let number = |offset: u64| first.saturating_add(u16::try_from(offset).unwrap_or_default());
    let chosen = choose(name, size, |offset| is_free(number(offset)));
    chosen.map(number)
}

/// Number of addresses at the start of the service CIDR that are never assigned. As in Kubernetes,
/// they are left for Services that request a fixed address.
const RESERVED: u64 = 256;
