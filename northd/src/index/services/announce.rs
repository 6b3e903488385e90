//! Decides which nodes are eligible to announce a load balancer address.
//!
//! Each Service states a [`Wish`] for each of its addresses that weft announces. Several Services
//! may share an address, and one node announces it for all of them. `holders.rs` of the index
//! chooses a few *candidates* among the eligible nodes. ARP and BGP have separate wishes. A
//! Service's *claim* is its rank among those that want the address (`claim.rs`).
//!
//! A node is eligible if it is usable, the pool's advertisements select it, and it has no label
//! that excludes it. With `externalTrafficPolicy: Local`, it also needs an endpoint of each such
//! Service. If no node would remain, the Service with the weaker claim is reported and does not
//! count. So a Service without endpoints cannot take the address away from the others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use weft_schema::keys;

use super::claim::Rank;
use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::edge::bgp::Selected;
use crate::index::edge::holders::{Announced, Audience, Holders};
use crate::index::edge::pools::Announcers;
use crate::index::objects::id::{ServiceId, Way};
use crate::index::problems::{Problems, Subject};
use crate::index::topology::hosts::Hosts;

/// The wishes of all Services.
#[derive(Debug, Default)]
pub(crate) struct Announcements {
    /// The wishes for each address, the strongest claim first. No list is empty.
    wishes: BTreeMap<Announced, Vec<Wish>>,
    /// The addresses for which each Service has a wish.
    addresses: BTreeMap<ServiceId, Vec<Announced>>,
    /// Addresses that need their eligible nodes recomputed.
    dirty: BTreeSet<Announced>,
    /// Addresses with wishes that are a node's own. They are not announced, because two machines
    /// would reply to ARP. The Service and the Node have a problem that says so.
    of_nodes: BTreeSet<Announced>,
    /// The entries that may have changed since [`Announcements::take_selected`].
    selected: Selected,
}

/// The wish of one Service that an address is announced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wish {
    pub(super) address: IpAddr,
    /// The Service's claim to the address. It ends with the Service's name.
    pub(super) rank: Rank,
    /// The nodes that the advertisements of the address's pool select.
    pub(super) announcers: Announcers,
    /// The nodes with an endpoint, if the traffic policy is `Local`. Otherwise `None`.
    pub(super) local: Option<BTreeSet<Arc<str>>>,
}

impl Announcements {
    /// Replaces the wishes of a Service.
    pub(super) fn replace(&mut self, service: &ServiceId, new: Vec<Wish>) {
        for address in self.addresses.remove(service).unwrap_or_default() {
            let wishes = self.wishes.entry(address).or_default();
            let count = wishes.len();
            wishes.retain(|wish| wish.service() != service || new.contains(wish));
            if wishes.len() < count {
                self.dirty.insert(address);
            }
            if wishes.is_empty() {
                self.wishes.remove(&address);
            }
        }
        for wish in new {
            let addresses = self.addresses.entry(service.clone()).or_default();
            addresses.push(wish.announced());
            let wishes = self.wishes.entry(wish.announced()).or_default();
            if let Err(place) = wishes.binary_search_by(|it| it.rank.cmp(&wish.rank)) {
                self.dirty.insert(wish.announced());
                wishes.insert(place, wish);
            }
        }
    }

    /// Returns the rules with `serviceSelectors` of each address for which they may have changed.
    pub(in crate::index) fn take_selected(&mut self) -> Selected {
        std::mem::take(&mut self.selected)
    }

    /// Passes the eligible nodes to `holders`, for each address with changed wishes or that one of
    /// these changed nodes affects.
    pub(crate) fn translate(
        &mut self,
        nodes: &BTreeSet<Arc<str>>,
        hosts: &Hosts,
        holders: &mut Holders,
        problems: &mut Problems,
    ) {
        let mut dirty = std::mem::take(&mut self.dirty);
        if !nodes.is_empty() && !self.wishes.is_empty() {
            let changed = nodes.iter().filter_map(|node| hosts.nodes().get(node));
            let own = changed.flat_map(|node| &node.addresses);
            let own = own.flat_map(|it| [(*it, Way::Layer2), (*it, Way::Bgp)]);
            dirty.extend(own.filter(|it| self.wishes.contains_key(it)));
            dirty.extend(&self.of_nodes);
            for (address, wishes) in &self.wishes {
                let affects =
                    |node: &Arc<str>| wishes.iter().any(|it| it.depends_on(node, hosts, holders));
                if !dirty.contains(address) && nodes.iter().any(affects) {
                    dirty.insert(*address);
                }
            }
        }
        for address in dirty {
            let mut wishes = self.wishes.get(&address).map_or(&[][..], Vec::as_slice);
            self.of_nodes.remove(&address);
            if !wishes.is_empty() && hosts.node_with(address.0).is_some() {
                self.of_nodes.insert(address);
                wishes = &[];
            }
            if address.1 == Way::Bgp {
                let rules = wishes.iter().flat_map(|it| it.announcers.rules());
                let rules = rules.filter(|it| it.selects_services());
                let rules = rules.map(|it| it.object.clone()).collect();
                self.selected.insert(address.0, rules);
            }
            let (eligible, found) = eligible(wishes, hosts);
            // A Service may lack local endpoints by intent. If all do, the address gets no group of
            // candidates, instead of an empty one.
            let is_idle = |it: &Wish| it.local.as_ref().is_some_and(BTreeSet::is_empty);
            let first = wishes.first().filter(|_| !wishes.iter().all(is_idle));
            match first.map(Wish::service) {
                Some(first) => {
                    let ids = [
                        (keys::NAMESPACE, &*first.namespace),
                        (keys::SERVICE, &*first.name),
                    ];
                    let audiences = |node: &str| {
                        Vec::from_iter(wishes.iter().flat_map(|it| it.audiences(node, hosts)))
                    };
                    holders.set(address, eligible, audiences, &ids);
                }
                None => holders.remove(address),
            }
            problems.set(Subject::Announcement(address.0, address.1), found);
        }
    }
}

impl Wish {
    fn service(&self) -> &ServiceId {
        &self.rank.2
    }

    fn announced(&self) -> Announced {
        match self.announcers {
            Announcers::Layer2(_) => (self.address, Way::Layer2),
            Announcers::Bgp(_) => (self.address, Way::Bgp),
        }
    }

    /// Returns the address for a message, and the remedy if no node may announce it.
    fn words(&self) -> (String, String) {
        let check = |objects| format!("check the label {EXCLUDED}, and nodeSelectors of {objects}");
        let (way, remedy) = match &self.announcers {
            Announcers::Layer2(_) => ("", check("the L2Advertisement")),
            Announcers::Bgp(rules) if rules.is_empty() => (
                " (BGP)",
                "create a BGPAdvertisement that names no pool".to_owned(),
            ),
            Announcers::Bgp(_) => (
                " (BGP)",
                check("BGPAdvertisement and BGPPeer, and the addresses of the Nodes"),
            ),
        };
        (format!("{}{way}", self.address), remedy)
    }

    /// Returns whether a node may announce the address, apart from its endpoints.
    fn allows(&self, node: &str, hosts: &Hosts) -> bool {
        hosts.usable_node(node).is_some_and(|node| {
            // A next hop needs an address of the route's family.
            let is_of_family = |it: &IpAddr| it.is_ipv4() == self.address.is_ipv4();
            !node.labels.contains_key(EXCLUDED)
                && self.announcers.allow(&node.labels)
                && (self.announced().1 == Way::Layer2 || node.addresses.iter().any(is_of_family))
        })
    }

    /// Returns the pairs of a BGPAdvertisement and a session that accept only some nodes as next
    /// hops, among them this one.
    fn audiences(&self, node: &str, hosts: &Hosts) -> Vec<Audience<'_>> {
        let rules = self.announcers.rules().iter();
        let all = rules.filter_map(|it| Some(it.audiences(&hosts.nodes().get(node)?.labels)));
        all.flatten().collect()
    }

    /// Returns whether a change of this node can change the candidates or the problems.
    fn depends_on(&self, node: &str, hosts: &Hosts, holders: &Holders) -> bool {
        match &self.local {
            Some(local) => local.contains(node),
            None => {
                let changed = (node, self.allows(node, hosts));
                holders.depends_on(self.announced(), changed, &self.audiences(node, hosts))
            }
        }
    }

    fn problem(&self, field: &str, message: String) -> Diagnostic {
        let service = ObjectRef::service(&self.service().namespace, &self.service().name);
        Diagnostic::new(service, field, message)
    }
}

/// Returns the eligible nodes for the wishes of one address, and the problems of its Services.
fn eligible<'a>(wishes: &'a [Wish], hosts: &'a Hosts) -> (Vec<&'a Arc<str>>, Vec<Diagnostic>) {
    let mut problems = Vec::new();
    // The nodes that remain, and the last Service that has narrowed them down.
    let mut narrowed: Option<(Vec<&Arc<str>>, &ServiceId)> = None;
    for wish in wishes {
        let Some(local) = &wish.local else { continue };
        let (address, remedy) = wish.words();
        let mut own = Vec::from_iter(local.iter().filter(|it| wish.allows(it, hosts)));
        let mut message = match local.is_empty() {
            true => format!(
                "Local: no node has an endpoint, so {address} is not announced for this Service"
            ),
            false => format!("Local: no node with an endpoint may announce {address}; {remedy}"),
        };
        if let Some((remaining, other)) = narrowed.as_ref().filter(|_| !own.is_empty()) {
            own.retain(|node| remaining.binary_search(node).is_ok());
            message = format!(
                "Local: Service {other} has {address} too, and no node has endpoints of both; run them on the same nodes, or use Cluster"
            );
        }
        match own.is_empty() {
            true => problems.push(wish.problem("spec.externalTrafficPolicy", message)),
            false => narrowed = Some((own, wish.service())),
        }
    }
    if let Some((nodes, _)) = narrowed {
        return (nodes, problems);
    }
    let others = wishes.iter().filter(|wish| wish.local.is_none());
    let is_allowed = |node: &&Arc<str>| others.clone().any(|it| it.allows(node, hosts));
    let nodes = Vec::from_iter(hosts.nodes().keys().filter(is_allowed));
    if nodes.is_empty() {
        let message = |wish: &Wish| {
            let (address, remedy) = wish.words();
            format!("no node may announce {address}; {remedy}")
        };
        problems.extend(others.map(|wish| wish.problem("spec.type", message(wish))));
    }
    (nodes, problems)
}

/// Label of nodes that load balancers must not use. Its value does not matter.
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
