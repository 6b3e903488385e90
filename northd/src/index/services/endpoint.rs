//! The endpoints of one port of a Service, and the rules that select among them.
//!
//! The rules are those of kube-proxy, and apply to each address family separately. Ready endpoints
//! get new connections. If none is ready, terminating endpoints that still serve are the *last
//! resort*. A [`Placement`] then restricts each node to some of the usable endpoints: its own
//! ([`residence`]), or those that topology hints name ([`hints`]).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use weft_schema::service::Placement;

use super::spec::Family;
use crate::index::objects::protocol::Protocol;

/// An endpoint of one port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) is_ready: bool,
    /// True if it is terminating and still serves. It is used if no endpoint is ready.
    pub(crate) is_last_resort: bool,
    pub(crate) node: Option<Arc<str>>,
    /// Name of the pod, if an EndpointSlice has it.
    pub(crate) pod: Option<Arc<str>>,
    /// `None` without any hint.
    pub(crate) hints: Option<Arc<Hints>>,
}

/// The topology hints of an endpoint.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Hints {
    /// The zones that should use the endpoint. Empty without such a hint.
    zones: BTreeSet<Arc<str>>,
    /// The nodes that should use the endpoint. Empty without such a hint.
    nodes: BTreeSet<Arc<str>>,
}

/// Port numbers by the name and protocol of the port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PortNumbers(
    /// Sorted. Most have one entry, and a tree would reserve room for eleven.
    Box<[((String, Protocol), u16)]>,
);

impl Endpoint {
    fn for_zones(&self) -> impl Iterator<Item = &Arc<str>> {
        self.hints.iter().flat_map(|it| &it.zones)
    }

    fn for_nodes(&self) -> impl Iterator<Item = &Arc<str>> {
        self.hints.iter().flat_map(|it| &it.nodes)
    }
}

impl Hints {
    /// Returns `None` if both sets are empty.
    pub(super) fn new(zones: BTreeSet<Arc<str>>, nodes: BTreeSet<Arc<str>>) -> Option<Arc<Self>> {
        let has_any = !zones.is_empty() || !nodes.is_empty();
        has_any.then(|| Arc::new(Self { zones, nodes }))
    }
}

impl PortNumbers {
    pub(super) fn get(&self, name: &str, protocol: Protocol) -> Option<u16> {
        let wanted = (name, protocol);
        let at =
            (self.0).binary_search_by(|((name, protocol), _)| (&**name, *protocol).cmp(&wanted));
        self.0.get(at.ok()?).map(|(_, number)| *number)
    }

    /// Returns the name and protocol of each port, ascending.
    pub(super) fn names(&self) -> impl Iterator<Item = &(String, Protocol)> {
        self.0.iter().map(|(name, _)| name)
    }
}

impl From<BTreeMap<(String, Protocol), u16>> for PortNumbers {
    fn from(ports: BTreeMap<(String, Protocol), u16>) -> Self {
        let mut sorted = Vec::with_capacity(ports.len());
        sorted.extend(ports);
        Self(sorted.into())
    }
}

/// The endpoints of one port, by address and port number.
pub(crate) type Endpoints = BTreeMap<(IpAddr, u16), Endpoint>;

/// Adds an endpoint. While an endpoint moves between slices, both may have it; then a ready one
/// replaces one that is not.
pub(crate) fn add(endpoints: &mut Endpoints, at: (IpAddr, u16), endpoint: Endpoint) {
    match endpoints.get_mut(&at) {
        Some(there) if there.is_ready || !endpoint.is_ready => {
            there.is_last_resort |= endpoint.is_last_resort;
        }
        _ => {
            endpoints.insert(at, endpoint);
        }
    }
}

fn of_family(
    endpoints: &Endpoints,
    family: Family,
) -> impl Iterator<Item = (&(IpAddr, u16), &Endpoint)> + Clone {
    let all = endpoints.iter();
    all.filter(move |((address, _), _)| Family::of(*address) == family)
}

/// Returns the ready endpoints of one family, or those of the last resort if none is ready.
pub(crate) fn usable(endpoints: &Endpoints, family: Family) -> Vec<(IpAddr, u16)> {
    let all = of_family(endpoints, family);
    let has_ready = all.clone().any(|(_, it)| it.is_ready);
    let used = all.filter(|(_, it)| it.is_ready || !has_ready && it.is_last_resort);
    used.map(|(at, _)| *at).collect()
}

/// Like [`usable`], for the traffic policy `Local`. Each node applies the rule to its own
/// endpoints, so the result also has the last resort of every node without a ready endpoint.
pub(crate) fn usable_locally(endpoints: &Endpoints, family: Family) -> Vec<(IpAddr, u16)> {
    let mut used = BTreeSet::from_iter(usable(endpoints, family));
    let ready = of_family(endpoints, family).filter(|(_, it)| it.is_ready);
    let ready_on = BTreeSet::from_iter(ready.map(|(_, it)| &it.node));
    for (at, endpoint) in of_family(endpoints, family) {
        if endpoint.is_last_resort && endpoint.node.is_some() && !ready_on.contains(&endpoint.node)
        {
            used.insert(*at);
        }
    }
    used.into_iter().collect()
}

/// Returns the placement for the traffic policy `Local`. It lists the ready and last-resort
/// endpoints of these families under the nodes that they are on.
pub(crate) fn residence<'a>(
    endpoints: impl Iterator<Item = &'a Endpoints>,
    families: &BTreeSet<Family>,
) -> Placement {
    let mut placement = Placement {
        is_local: true,
        ..Placement::default()
    };
    for ((address, _), endpoint) in endpoints.flatten() {
        let is_used = endpoint.is_ready || endpoint.is_last_resort;
        if !is_used || !families.contains(&Family::of(*address)) {
            continue;
        }
        if let Some(node) = &endpoint.node {
            let list = placement.nodes.entry(node.to_string()).or_default();
            list.insert(*address);
        }
    }
    placement
}

/// Returns the placement that lists ready endpoints under the zones and nodes of their topology
/// hints. A kind of hint is ignored for a family unless every ready endpoint of the family has it.
pub(crate) fn hints<'a>(
    endpoints: impl Iterator<Item = &'a Endpoints> + Clone,
    families: &BTreeSet<Family>,
) -> Placement {
    let mut placement = Placement::default();
    for family in families {
        let all = endpoints.clone().flat_map(|it| of_family(it, *family));
        let ready = all.filter(|(_, endpoint)| endpoint.is_ready);
        let has_zones = ready
            .clone()
            .all(|(_, ready)| ready.for_zones().next().is_some());
        let has_nodes = ready
            .clone()
            .all(|(_, ready)| ready.for_nodes().next().is_some());
        for ((address, _), endpoint) in ready {
            for zone in endpoint.for_zones().filter(|_| has_zones) {
                let list = placement.zones.entry(zone.to_string()).or_default();
                list.insert(*address);
            }
            for node in endpoint.for_nodes().filter(|_| has_nodes) {
                let list = placement.nodes.entry(node.to_string()).or_default();
                list.insert(*address);
            }
        }
    }
    placement
}
