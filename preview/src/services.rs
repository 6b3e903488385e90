//! The ways into Services, read from the load balancer rows of both *worlds*: before and after the
//! change.
//!
//! A *front* is one port of a Service for one kind of clients. Its virtual address may differ
//! between the worlds.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use weft_inspect::internal::connections::Transport;
use weft_northd::index::Config;
use weft_northd::internal::Row;
use weft_schema::internal::SOURCE_RANGES;
use weft_schema::internal::held::LoadBalancer;
use weft_schema::keys;
use weft_schema::service::NODE_PORTS;

use crate::cluster::Cluster;
use crate::world::family_of;

/// The name of a front.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FrontId {
    /// `shop/db`.
    pub(crate) service: String,
    pub(crate) way: Way,
    pub(crate) protocol: Transport,
    pub(crate) port: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Way {
    ClusterAddress,
    ExternalAddress,
    NodePort,
}

#[derive(Debug)]
pub(crate) struct Front {
    pub(crate) id: FrontId,
    /// True for the Service of the cluster's DNS.
    pub(crate) is_dns: bool,
    /// By world and family.
    pub(crate) vips: [[Option<Vip>; 2]; 2],
}

/// A virtual address.
#[derive(Debug)]
pub(crate) struct Vip {
    pub(crate) address: IpAddr,
    pub(crate) endpoints: BTreeSet<SocketAddr>,
    /// The options that decide about clients, or about the source that endpoints see.
    options: [Option<String>; 2],
}

/// Returns all fronts, ordered by name.
pub(crate) fn fronts(worlds: [&[Row]; 2], cluster: &Cluster) -> Vec<Front> {
    let mut fronts = BTreeMap::<FrontId, [[Option<Vip>; 2]; 2]>::new();
    for (world, rows) in worlds.into_iter().enumerate() {
        for row in rows {
            let Row::LoadBalancer(row) = row else {
                continue;
            };
            // A row `@health` serves the health checks of an external load balancer, not clients.
            let Some(service) = service_of(row).filter(|_| !row.name.ends_with("@health")) else {
                continue;
            };
            for (socket, endpoints) in row.vips.iter() {
                let Ok(socket) = socket.parse::<SocketAddr>() else {
                    continue;
                };
                let way = way_of(socket.ip(), &cluster.config);
                // Pods have rows of their own for external addresses.
                if way != Way::ClusterAddress && row.name.ends_with("@pods") {
                    continue;
                }
                let id = FrontId {
                    service: service.clone(),
                    way,
                    protocol: match row.protocol.as_deref() {
                        Some("udp") => Transport::Udp,
                        Some("sctp") => Transport::Sctp,
                        _ => Transport::Tcp,
                    },
                    port: socket.port(),
                };
                fronts.entry(id).or_default()[world][family_of(socket.ip())] = Some(Vip {
                    address: socket.ip(),
                    endpoints: endpoints
                        .split(',')
                        .filter_map(|it| it.parse().ok())
                        .collect(),
                    options: [SOURCE_RANGES, "skip_snat"]
                        .map(|it| row.options.get(it).map(str::to_owned)),
                });
            }
        }
    }
    let (namespace, name) = &cluster.features.dns_service;
    let front = |(id, vips): (FrontId, _)| Front {
        is_dns: id.service.split_once('/') == Some((namespace, name)),
        id,
        vips,
    };
    fronts.into_iter().map(front).collect()
}

/// Returns `shop/db`. `None` for a row of no Service.
pub(crate) fn service_of(row: &LoadBalancer) -> Option<String> {
    let id = |key| row.external_ids.get(key);
    Some(format!("{}/{}", id(keys::NAMESPACE)?, id(keys::SERVICE)?))
}

fn way_of(address: IpAddr, config: &Config) -> Way {
    let mut external = config
        .load_balancer_pool
        .iter()
        .chain(&config.external_cidrs);
    // The reserved networks are those of cluster addresses. Some of them are also listed as
    // external.
    let is_reserved = config.reserved_cidrs.iter().any(|it| it.contains(&address));
    if address == NODE_PORTS.0 || address == NODE_PORTS.1 {
        Way::NodePort
    } else if !is_reserved && external.any(|it| it.contains(&address)) {
        Way::ExternalAddress
    } else {
        Way::ClusterAddress
    }
}

impl Front {
    /// Returns its endpoints of both families in a world.
    pub(crate) fn endpoints(&self, world: usize) -> impl Iterator<Item = &SocketAddr> {
        self.vips[world]
            .iter()
            .flatten()
            .flat_map(|it| &it.endpoints)
    }

    /// Returns whether it is a node port with the endpoints of another port of its Service.
    pub(crate) fn is_node_port_of(&self, other: &Front) -> bool {
        (self.id.way, other.id.way) == (Way::NodePort, Way::ClusterAddress)
            && (&self.id.service, self.id.protocol) == (&other.id.service, other.id.protocol)
            && self
                .endpoints(1)
                .any(|own| other.endpoints(1).any(|it| it == own))
    }

    /// Returns whether it has endpoints before the change, and others after it.
    pub(crate) fn gains_endpoints(&self) -> bool {
        let [before, after] = &self.vips;
        let mut pairs = before
            .iter()
            .zip(after)
            .filter_map(|it| it.0.as_ref().zip(it.1.as_ref()));
        pairs
            .any(|(old, new)| !old.endpoints.is_empty() && !new.endpoints.is_subset(&old.endpoints))
    }

    /// Returns whether its endpoints or clients differ between the worlds.
    pub(crate) fn is_changed(&self) -> bool {
        let [before, after] = self.vips.each_ref().map(|vips| {
            let vips = vips.each_ref().map(Option::as_ref);
            vips.map(|vip| vip.map(|it| (&it.endpoints, &it.options)))
        });
        before != after
    }
}

/// Writes `svc/shop/db`, with the way for clients outside the cluster.
impl fmt::Display for FrontId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "svc/{}", self.service)?;
        f.write_str(match self.way {
            Way::ClusterAddress => "",
            Way::ExternalAddress => " (external address)",
            Way::NodePort => " (node port)",
        })
    }
}
