//! Decides which pools of load balancer addresses are in force.
//!
//! ```text
//!  IPAddressPool ───▶ accepted ranges ─┬▶ Pool ─▶ Services get their addresses
//!  L2Advertisement ─▶ nodes ───────────┤    └───▶ networks for the set-up of nodes
//!  BGPAdvertisement ▶ rules ───────────┘
//!  loadBalancerPools ─────────────────────▶ Pool
//! ```
//!
//! These kinds are MetalLB's. Nodes route a pool's addresses into the cluster, so a wrong pool
//! could cut them off. A range is therefore *accepted* only if it overlaps no network of the
//! cluster, no address of a node, and no earlier pool. A range that is refused is reported, and the
//! other ranges of its pool stay.
//!
//! Pools are few and change seldom, so every change computes all of them again.

pub(crate) mod metallb;
mod pool;

use std::collections::BTreeSet;
use std::sync::Arc;

use ipnet::IpNet;
use weft_schema::internal::AddressRange;

use self::metallb::{Content, WrittenPool};
use super::bgp::{RoutedPools, Rule};
use super::metallb::{Advertisement, Objects};
use crate::diagnostic::ObjectRef;
use crate::index::objects::document::Problem;
use crate::index::problems::{Problems, Subject};
use crate::index::settings::Settings;
use crate::index::topology::hosts::Hosts;

pub(crate) use self::pool::{Announcers, Applicant, Pool};

/// The objects that configure pools, and the pools that follow from them.
#[derive(Debug)]
pub(crate) struct Pools {
    settings: Arc<Settings>,
    /// Networks of the pods of another pod network, during a migration.
    old_cidrs: Vec<IpNet>,
    pub(in crate::index) objects: Objects<Content>,
    /// Nodes with an address for which a range was refused.
    obstacles: BTreeSet<Arc<str>>,
    /// The pools in force, in the order in which Services try them.
    all: Vec<Arc<Pool>>,
    /// The networks of the accepted ranges, ascending.
    networks: Vec<IpNet>,
    routed: Arc<RoutedPools>,
}

/// The ranges that were accepted so far, each with its object.
type Accepted<'a> = Vec<(AddressRange, &'a ObjectRef)>;

impl Pools {
    pub(crate) fn new(settings: Arc<Settings>, old_cidrs: Vec<IpNet>) -> Self {
        Self {
            all: Vec::from_iter(Pool::of_settings(&settings, &[]).map(Arc::new)),
            settings,
            old_cidrs,
            objects: Objects::default(),
            obstacles: BTreeSet::new(),
            networks: Vec::new(),
            routed: Arc::default(),
        }
    }

    pub(crate) fn remove(&mut self, reference: &ObjectRef, problems: &mut Problems) {
        self.objects.remove(reference);
        problems.set(Subject::Pool(reference.clone()), Vec::new());
    }

    /// Returns the pools in force, in the order in which Services try them.
    pub(crate) fn all(&self) -> Vec<Arc<Pool>> {
        self.all.clone()
    }

    /// Returns the networks of the accepted ranges. Those of the configuration are not among them.
    pub(crate) fn networks(&self) -> &[IpNet] {
        &self.networks
    }

    /// Returns the pools that BGP announces.
    pub(crate) fn routed(&self) -> &Arc<RoutedPools> {
        &self.routed
    }

    /// Makes the next translation compute the pools again, because BGPAdvertisements have changed.
    pub(crate) fn mark_dirty(&mut self) {
        self.objects.is_dirty = true;
    }

    /// Computes the pools again if objects have changed, or if one of these changed nodes has or
    /// had an address in a pool. Returns whether the pools differ now.
    pub(crate) fn translate(
        &mut self,
        nodes: &BTreeSet<Arc<str>>,
        (hosts, rules): (&Hosts, &[Arc<Rule>]),
        problems: &mut Problems,
    ) -> bool {
        let matters = |name: &Arc<str>| {
            let mut addresses = hosts
                .nodes()
                .get(name)
                .into_iter()
                .flat_map(|it| &it.listed);
            self.obstacles.contains(name)
                || addresses.any(|address| self.networks.iter().any(|it| it.contains(address)))
        };
        if !self.objects.is_dirty && !nodes.iter().any(matters) {
            return false;
        }
        self.objects.is_dirty = false;
        let mut objects = Vec::from_iter(&self.objects.all);
        // Of two pools that overlap, the older one stays. The sort is stable, so names decide next.
        objects.sort_by_key(|(_, written)| written.created);
        let (mut all, mut accepted, mut obstacles) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (reference, written) in objects {
            let mut found = written.problems.clone();
            if let Content::Pool(pool) = &written.content {
                let mut ranges = Vec::new();
                for (field, whole) in &pool.ranges {
                    let mut report = |message| found.push((field.clone(), message));
                    for range in around_a_node(*whole, hosts, &mut obstacles, &mut report) {
                        match self.conflict(&range, &accepted, hosts, &mut obstacles) {
                            Some(why) => report(format!("{range} {why}")),
                            None => {
                                ranges.push(range);
                                accepted.push((range, reference));
                            }
                        }
                    }
                }
                let announcers = self.announcers(&reference.name, pool, rules);
                if announcers.is_empty() && !ranges.is_empty() {
                    found.push((String::new(), NOT_ANNOUNCED.to_owned()));
                }
                all.extend(Pool::of_object(
                    &reference.name,
                    ranges,
                    &pool.terms,
                    announcers,
                ));
            }
            if let Content::Advertisement(advertisement) = &written.content {
                found.extend(self.unknown_pools(advertisement));
            }
            report(reference, found, problems);
        }
        for rule in rules {
            let unknown = rule.pools().into_iter();
            let unknown = unknown.flat_map(|it| self.unknown_pools(it));
            report(&rule.object, unknown.collect(), problems);
        }
        all.sort_by(|a, b| a.order().cmp(&b.order()));
        all.extend(Pool::of_settings(&self.settings, rules));
        self.routed = Arc::new(routed(&all));
        let all = Vec::from_iter(all.into_iter().map(Arc::new));
        self.networks = accepted.iter().flat_map(|it| it.0.networks()).collect();
        self.networks.sort_unstable();
        self.obstacles = obstacles;
        std::mem::replace(&mut self.all, all) != self.all
    }

    /// Returns a network of the configuration that overlaps a range, and its setting. Leaves out
    /// `externalCIDRs`.
    pub(crate) fn configured_network(&self, range: &AddressRange) -> Option<(IpNet, &'static str)> {
        let settings = &self.settings;
        let all = [
            (&settings.cluster_cidrs, "clusterCIDRs"),
            (&settings.service_cidrs, "serviceCIDRs"),
            (&settings.reserved_cidrs, "serviceCIDRs"),
            (&settings.join_cidrs, "joinCIDRs"),
            (&settings.namespace_cidrs, "namespaceCIDRs"),
            (&settings.load_balancer_pool, "loadBalancerPools"),
            (&self.old_cidrs, "migrateFrom"),
        ];
        all.into_iter().find_map(|(networks, key)| {
            let network = networks.iter().find(|it| range.overlaps(&(**it).into()))?;
            Some((*network, key))
        })
    }

    /// Returns why a range cannot be accepted, as the end of a sentence. If the reason is a node,
    /// it is added to `obstacles`.
    ///
    /// A range may overlap `externalCIDRs`, which has MetalLB's pools while MetalLB runs.
    fn conflict(
        &self,
        range: &AddressRange,
        accepted: &Accepted<'_>,
        hosts: &Hosts,
        obstacles: &mut BTreeSet<Arc<str>>,
    ) -> Option<String> {
        let refused = |what: String| Some(format!("is left out, because it {what}"));
        if let Some((network, key)) = self.configured_network(range) {
            return refused(format!(
                "overlaps {network} of {key}; choose other addresses"
            ));
        }
        if let Some((other, owner)) = accepted.iter().find(|it| range.overlaps(&it.0)) {
            return refused(format!(
                "overlaps {other} of {owner}; choose other addresses"
            ));
        }
        for (name, node) in hosts.nodes() {
            if let Some(address) = node.listed.iter().find(|it| range.contains(**it)) {
                obstacles.insert(Arc::clone(name));
                return refused(format!(
                    "contains {address} of node {name}; write ranges without that address"
                ));
            }
        }
        let ranges = accepted.iter().map(|it| &it.0).chain([range]);
        if ranges.map(|it| it.networks().len()).sum::<usize>() > NETWORKS_MAX {
            return refused(format!(
                "would give all pools more than {NETWORKS_MAX} networks; write fewer and larger ones"
            ));
        }
        None
    }

    /// Returns a problem for each name in an advertisement that no pool has.
    fn unknown_pools(&self, advertisement: &Advertisement) -> Vec<Problem> {
        let is_known = |name: &str| {
            let mut objects = self.objects.all.iter();
            objects.any(|(it, pool)| it.name == name && matches!(pool.content, Content::Pool(_)))
        };
        let unknown = advertisement.pool_names.iter().filter(|it| !is_known(it));
        let message = |name| format!("there is no IPAddressPool {name:?}; correct the name");
        let problem = |name| ("spec.ipAddressPools".to_owned(), message(name));
        unknown.map(problem).collect()
    }

    /// Returns the nodes that may announce the addresses of a pool: those of any advertisement that
    /// selects it. Empty if there is no such advertisement.
    fn announcers(&self, name: &str, pool: &WrittenPool, rules: &[Arc<Rule>]) -> Vec<Announcers> {
        let advertisements = self
            .objects
            .all
            .values()
            .filter_map(|it| match &it.content {
                Content::Advertisement(advertisement) => Some(advertisement),
                _ => None,
            });
        let selects = |it: &Advertisement| it.selects(name, &pool.labels);
        let selecting = advertisements.filter(|it| selects(it));
        let by_arp = Some(Vec::from_iter(selecting.cloned())).filter(|it| !it.is_empty());
        let by_bgp = Announcers::among(rules, selects);
        Vec::from_iter(by_arp.map(Announcers::Layer2).into_iter().chain(by_bgp))
    }
}

fn report(object: &ObjectRef, found: Vec<Problem>, problems: &mut Problems) {
    problems.set_of(Subject::Pool(object.clone()), object, found);
}

fn routed(pools: &[Pool]) -> RoutedPools {
    let mut routed = RoutedPools::new();
    for pool in pools {
        for announcers in &pool.announcers {
            if let Announcers::Bgp(rules) = announcers {
                routed.extend(pool.networks().map(|it| (it, rules.clone())));
            }
        }
    }
    routed
}

/// Returns the parts of a range around the addresses of a node, if only one node has any in it, and
/// adds that node to `obstacles`. A node writes its own addresses, so it must not be able to remove
/// a whole range. A range with several nodes is probably their subnet, and is returned whole.
fn around_a_node(
    range: AddressRange,
    hosts: &Hosts,
    obstacles: &mut BTreeSet<Arc<str>>,
    mut report: impl FnMut(String),
) -> Vec<AddressRange> {
    let nodes = hosts.nodes().iter();
    let mut inside = nodes.filter(|(_, node)| node.listed.iter().any(|it| range.contains(*it)));
    let mut parts = vec![range];
    if let (Some((name, node)), None) = (inside.next(), inside.next()) {
        obstacles.insert(Arc::clone(name));
        for address in node.listed.iter().filter(|it| range.contains(**it)) {
            parts = parts.iter().flat_map(|it| it.without(*address)).collect();
            report(format!(
                "{address} is left out, because node {name} has it; write ranges without that address"
            ));
        }
    }
    parts
}

/// Most networks of all accepted ranges. Each is a route and several filter rules on every node.
const NETWORKS_MAX: usize = 1024;
const NOT_ANNOUNCED: &str = "no L2Advertisement or BGPAdvertisement selects it, so its addresses are not announced; create one";
