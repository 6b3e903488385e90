//! The ends of connections: classes of pods, nodes, ranges of addresses outside the cluster, and
//! the domain names of rules.
//!
//! A *world* is the network before (0) or after (1) the change. Arrays of two values have one for
//! each world, or for IPv4 and IPv6 if they hold addresses. A *class* is a set of pods of one
//! workload that no rule can distinguish. One pod stands for it, and a second one, its *twin*,
//! receives the connections within the class (`sample.rs`). A *front* is a port of a Service
//! (`services.rs`).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use rustc_hash::FxHashMap;
use weft_schema::internal::domain_name::Pattern;
use weft_schema::keys;
use weft_schema::service::host_port;

use crate::addresses::Ranges;
use crate::cluster::Cluster;
use crate::rules::Rules;
use crate::sample::{Class, Sample};
use crate::services::{self, Front};
use crate::world::{Interface, World, by_family};

/// All ends, and the worlds that they are in. Other files name an end by its position in `all`.
#[derive(Debug)]
pub(crate) struct Ends {
    pub(crate) all: Vec<End>,
    pub(crate) classes: Vec<Class>,
    /// For the end of each class that stands for others, the ends of these.
    pub(crate) copies: FxHashMap<usize, Vec<usize>>,
    pub(crate) fronts: Vec<Front>,
    pub(crate) ranges: Ranges,
    pub(crate) rules: Rules,
    pub(crate) worlds: [World; 2],
    /// The ends of the nodes, by the addresses of their machines.
    pub(crate) hosts: FxHashMap<IpAddr, usize>,
    /// True beside another pod network, where a host sends from the address of its machine.
    pub(crate) is_beside: bool,
    /// For each world, the pods by namespace and address. Tenants may have the same addresses.
    by_address: [FxHashMap<(Arc<str>, IpAddr), usize>; 2],
}

#[derive(Debug)]
pub(crate) struct End {
    pub(crate) kind: Kind,
    /// `None` in a world in which it has no port.
    pub(crate) states: [Option<State>; 2],
    /// True for a pod with a difference between the worlds that a trace can see.
    pub(crate) is_changed: bool,
}

#[derive(Debug)]
pub(crate) enum Kind {
    /// The position of a class, and the end of its twin.
    Pods(usize, Option<usize>),
    Twin,
    /// A node's host, with the addresses of its machine.
    Node(Arc<str>, [Option<IpAddr>; 2]),
    /// The number of a range.
    Outside(usize),
    /// Any outside address that a sender has resolved this name to. It only receives.
    Domain(Pattern),
    /// An outside address of a recorded connection, with the names that its sender has resolved to
    /// it.
    Resolved,
}

#[derive(Clone, Debug)]
pub(crate) struct State {
    /// The interface with the default route.
    pub(crate) main: Interface,
    /// The first interface of a tenant's pod, which has two. It is *restricted* to a few peers,
    /// such as the kubelet and the cluster's DNS.
    pub(crate) first: Option<Interface>,
}

impl Ends {
    pub(crate) fn new(cluster: &Cluster, sample: Sample, ranges: Ranges) -> Ends {
        let mut rules = Rules::default();
        let worlds = sample.rows.map(|rows| World::new(rows, &mut rules));
        let mut ends = Ends {
            all: Vec::new(),
            classes: Vec::new(),
            copies: FxHashMap::default(),
            fronts: services::fronts(worlds.each_ref().map(|it| &*it.rows), cluster),
            ranges,
            rules,
            worlds,
            hosts: FxHashMap::default(),
            is_beside: cluster.features.is_policy_only,
            by_address: Default::default(),
        };
        let mut of_classes: Vec<usize> = Vec::new();
        for (number, class) in sample.classes.iter().enumerate() {
            let twin = class.has_twin.then(|| ends.add_pod(Kind::Twin, class, 1));
            let kind = Kind::Pods(number, twin);
            of_classes.push(match class.model {
                Some(model) => ends.add_copy(kind, of_classes[model]),
                None => ends.add_pod(kind, class, 0),
            });
        }
        ends.classes = sample.classes;
        let mut machines = BTreeMap::from_iter(cluster.nodes());
        for node in sample.nodes {
            let states = ends.take(&host_port(&node));
            let all = machines.remove(&*node).unwrap_or_default();
            let end = ends.add(Kind::Node(node, by_family(all.clone())), states);
            ends.hosts.extend(all.into_iter().map(|it| (it, end)));
        }
        let router = ends.rules.texts.number(&cluster.config.router);
        let networks = &cluster.config.cluster_cidrs;
        let has_family = |it: &IpAddr| networks.iter().any(|n| n.addr().is_ipv4() == it.is_ipv4());
        for range in 0..ends.ranges.len() {
            if let Some(address) = ends.ranges.outside_in(range).filter(has_family) {
                let main = Interface {
                    router,
                    addresses: by_family([address]),
                    ..Interface::default()
                };
                let state = Some(State { main, first: None });
                ends.add(Kind::Outside(range), [state.clone(), state]);
            }
        }
        ends
    }

    /// Returns the pod of a namespace that has an address.
    pub(crate) fn pod_with(&self, world: usize, key: &(Arc<str>, IpAddr)) -> Option<usize> {
        self.by_address[world].get(key).copied()
    }

    /// Returns the pods behind a front in a world, each with its port.
    pub(crate) fn behind(&self, front: &Front, world: usize) -> impl Iterator<Item = (usize, u16)> {
        let namespace = Arc::from(front.id.service.split('/').next().unwrap_or_default());
        front.endpoints(world).filter_map(move |it| {
            Some((
                self.pod_with(world, &(Arc::clone(&namespace), it.ip()))?,
                it.port(),
            ))
        })
    }

    /// Returns the ends of one kind, by position.
    pub(crate) fn those(&self, is_wanted: impl Fn(&End) -> bool) -> Vec<usize> {
        Vec::from_iter((0..self.all.len()).filter(|it| is_wanted(&self.all[*it])))
    }

    /// Returns whether one end is a pod, and the other one the host of its node.
    pub(crate) fn are_local(&self, one: usize, other: usize) -> bool {
        let (one, other) = (&self.all[one], &self.all[other]);
        one.is_node() != other.is_node() && one.node() == other.node()
    }

    fn add_copy(&mut self, kind: Kind, model: usize) -> usize {
        let end = self.add(kind, self.all[model].states.clone());
        self.copies.entry(model).or_default().push(end);
        end
    }

    fn add_pod(&mut self, kind: Kind, class: &Class, number: usize) -> usize {
        let namespace = &class.workload.namespace;
        let states = self.take(&keys::pod_port(namespace, &class.pods[number]));
        for (pods, state) in self.by_address.iter_mut().zip(&states) {
            let addresses = state.iter().flat_map(|it| it.main.addresses).flatten();
            pods.extend(addresses.map(|it| ((Arc::clone(namespace), it), self.all.len())));
        }
        self.add(kind, states)
    }

    pub(crate) fn add(&mut self, kind: Kind, states: [Option<State>; 2]) -> usize {
        let is_changed = match &states {
            _ if !matches!(kind, Kind::Pods(..) | Kind::Twin) => false,
            [Some(before), Some(after)] => {
                self.differ(&before.main, &after.main)
                    || match (&before.first, &after.first) {
                        (Some(before), Some(after)) => self.differ(before, after),
                        (before, after) => before.is_some() != after.is_some(),
                    }
            }
            [before, after] => before.is_some() != after.is_some(),
        };
        self.all.push(End {
            kind,
            states,
            is_changed,
        });
        self.all.len() - 1
    }

    /// A group of only one world does not count. The ACLs that name it are new or gone, so the pods
    /// at their other end are changed.
    fn differ(&self, before: &Interface, after: &Interface) -> bool {
        let lasts = |group: &&u32| self.worlds.iter().all(|it| it.groups.contains(*group));
        let facts = |it: &Interface| (it.router, it.addresses, it.egress);
        facts(before) != facts(after)
            || before.rules != after.rules
            || !before
                .groups
                .iter()
                .filter(lasts)
                .eq(after.groups.iter().filter(lasts))
    }

    /// Takes the interfaces of a port out of both worlds. If the port is restricted, the pod's main
    /// interface is the first entry of its list of secondary ones: `net1=PORT …`.
    fn take(&mut self, port: &str) -> [Option<State>; 2] {
        self.worlds.each_mut().map(|world| {
            let first = world.take(port)?;
            let others = first.port.as_ref().filter(|_| first.is_restricted);
            let others = others.and_then(|it| it.external_ids.get(keys::SECONDARY));
            let next = others.and_then(|list| list.split([' ', '=']).nth(1));
            let (main, first) = match next.and_then(|it| world.take(it)) {
                Some(main) => (main, Some(first)),
                None => (first, None),
            };
            Some(State { main, first })
        })
    }
}

impl End {
    pub(crate) fn is_pods(&self) -> bool {
        matches!(self.kind, Kind::Pods(..)) && self.states.iter().any(Option::is_some)
    }

    pub(crate) fn is_node(&self) -> bool {
        matches!(self.kind, Kind::Node(..))
    }

    pub(crate) fn is_outside(&self) -> bool {
        matches!(self.kind, Kind::Outside(_))
    }

    pub(crate) fn is_domain(&self) -> bool {
        matches!(self.kind, Kind::Domain(_))
    }

    /// Returns the number of its node; 0 outside the cluster.
    pub(crate) fn node(&self) -> u32 {
        let mut states = self.states.iter().flatten();
        states.next().map_or(0, |it| it.main.node)
    }
}

impl State {
    /// Returns the interface for packets to and from the ports on a router.
    pub(crate) fn towards(&self, router: u32) -> &Interface {
        let first = self.first.as_ref().filter(|it| it.router == router);
        first.unwrap_or(&self.main)
    }
}
