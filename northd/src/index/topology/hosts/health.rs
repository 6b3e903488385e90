//! Health checks of external load balancers: which nodes can answer them, and the row for that.
//!
//! A `Load_Balancer` row sends a check to a [count address](weft_schema::node_health), which
//! contains the answer: 169.254.78.3 means three endpoints. The node's packet filter passes the
//! check to a *responder*: a pod on the host's network with the annotation [`HEALTH_CHECKS`].
//!
//! That pod becomes ready once a check has reached it this way. Until then, checks of Services go
//! to the node's own address. So controllers, pods and hosts can be upgraded in any order.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::nb::LoadBalancer;
use weft_schema::service::{HEALTH_PORT, NODE_PORTS, Placement};
use weft_schema::{RowId, node_health};

use super::Hosts;
use crate::index::objects::annotations::HEALTH_CHECKS;
use crate::index::objects::id::PodId;
use crate::index::objects::object::Pod;
use crate::index::row::owned;
use crate::index::settings::joined;

/// A pod that answers health checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Responder {
    node: Arc<str>,
    is_ready: bool,
}

impl Hosts {
    /// Notes that a pod came or changed; `None` if it is gone.
    pub(crate) fn observe_pod(&mut self, id: &PodId, pod: Option<&Pod>) {
        let pod = pod.filter(|pod| pod.is_on_host && !pod.has_ended);
        let pod = pod.filter(|pod| {
            pod.annotations
                .get(HEALTH_CHECKS)
                .is_some_and(|it| it == "true")
        });
        let now = pod.and_then(|pod| {
            Some(Responder {
                node: pod.node.clone()?,
                is_ready: pod.is_ready,
            })
        });
        let before = match &now {
            Some(now) => self.responders.insert(id.clone(), now.clone()),
            None => self.responders.remove(id),
        };
        if before != now {
            self.changed
                .extend(before.into_iter().chain(now).map(|it| it.node));
        }
    }

    /// The nodes that understand count addresses, because they have a ready responder.
    pub(crate) fn counting_nodes(&self) -> impl Iterator<Item = &Arc<str>> {
        let ready = self.responders.values().filter(|it| it.is_ready);
        ready.map(|it| &it.node).filter(|node| self.has_node(node))
    }

    /// The load balancer for checks of a node itself (`/healthz`). `None` if no node uses it.
    ///
    /// Each node with a responder, ready or not, gets the count address for one endpoint. If it is
    /// being deleted, it gets the one for no endpoint, and the check fails.
    pub(super) fn health_row(&self) -> Option<LoadBalancer> {
        let nodes = self.responders.values().filter_map(|it| {
            let count = u8::from(!self.nodes.get(&it.node)?.is_leaving);
            Some((it.node.to_string(), node_health::addresses(count).into()))
        });
        // `vips` lists the endpoints of all nodes. These options limit each node to its own.
        let placement = Placement {
            is_local: true,
            nodes: nodes.collect(),
            ..Placement::default()
        };
        if placement.nodes.is_empty() || !self.has_switch() {
            return None;
        }
        let mut options = BTreeMap::new();
        placement.write(&mut options);
        // `NODE_PORTS` is the virtual IPv4 and IPv6 address to which each host sends the packets
        // for its node ports. The port stays the same.
        let vips = [IpAddr::from(NODE_PORTS.0), NODE_PORTS.1.into()];
        let vips =
            vips.map(|address| health_vip(SocketAddr::new(address, HEALTH_PORT), &placement));
        Some(LoadBalancer {
            uuid: row_id(),
            name: NAME.to_owned(),
            vips: vips.into(),
            protocol: Some("tcp".to_owned()),
            options,
            external_ids: owned([]),
            ..LoadBalancer::default()
        })
    }
}

/// An entry of `vips` that sends checks for `vip` to all nodes' endpoints of the same family.
pub(crate) fn health_vip(vip: SocketAddr, placement: &Placement) -> (String, String) {
    let addresses: BTreeSet<&IpAddr> = placement.nodes.values().flatten().collect();
    let addresses = addresses.iter().filter(|it| it.is_ipv4() == vip.is_ipv4());
    let endpoints = addresses.map(|it| SocketAddr::new(**it, HEALTH_PORT));
    (vip.to_string(), joined(endpoints, ","))
}

pub(super) fn row_id() -> Uuid {
    RowId::<LoadBalancer>::derived(NAME).uuid()
}

/// Name of the row. No row of a Service has it.
const NAME: &str = "_node-health";
