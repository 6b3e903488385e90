//! The objects of a cluster before a change, with its pods by workload.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use k8s_openapi::api::core::v1::Node;
use serde_json::Value;
use weft_inspect::internal::connections::{Connection, Connections};
use weft_northd::ObjectRef;
use weft_northd::index::{Config, Pod, Protocol};
use weft_northd::internal::{Inventory, Resource, Workload, workload_of};
use weft_schema::internal::settings::Features;

/// See the [module](self).
#[derive(Debug)]
pub struct Cluster {
    pub(crate) config: Config,
    pub(crate) features: Features,
    pub(crate) origin: Origin,
    /// True if the address families of `config` are only the default ones.
    pub assumes_families: bool,
    /// All objects except pods and workloads.
    pub(crate) objects: BTreeMap<ObjectRef, Resource>,
    pub(crate) groups: BTreeMap<WorkloadId, Group>,
    /// See [`Inventory::cron_jobs`].
    cron_jobs: BTreeMap<(String, String), String>,
    /// See [`Inventory::opaque`].
    pub(crate) opaque: BTreeMap<ObjectRef, Value>,
    /// See [`Inventory::foreign`].
    pub(crate) foreign: BTreeMap<ObjectRef, Value>,
}

/// The source of a cluster's objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// An API server. A changed object keeps the labels that other programs have given it.
    ApiServer,
    /// Files. A changed object replaces the old one.
    Manifests,
}

/// The name of a workload. A pod without an owner is a workload of the kind `Pod`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct WorkloadId {
    pub(crate) namespace: Arc<str>,
    pub(crate) name: String,
    pub(crate) kind: String,
}

/// A workload with its pods.
#[derive(Debug, Default)]
pub(crate) struct Group {
    /// `None` if weft does not read objects of its kind.
    pub(crate) declared: Option<Workload>,
    pub(crate) pods: Vec<Pod>,
}

impl Cluster {
    /// Sorts the objects of a cluster in which northd has this configuration.
    #[must_use]
    pub fn new(inventory: Inventory, config: Config, features: Features, origin: Origin) -> Self {
        let (mut objects, mut groups) = (BTreeMap::new(), BTreeMap::<_, Group>::new());
        for object in inventory.objects {
            match object {
                Resource::Pod(pod) if pod.has_ended => {}
                Resource::Pod(pod) => {
                    let id = WorkloadId::of_pod(&pod);
                    let owner =
                        (id.kind == "Job").then(|| (id.namespace.to_string(), id.name.clone()));
                    let owner = owner.and_then(|it| inventory.cron_jobs.get(&it));
                    let id = owner.map_or(id, |it| WorkloadId::new(&pod.namespace, it, CRON_JOB));
                    let group = groups.entry(id).or_default();
                    group.pods.push(*pod);
                }
                object => drop(objects.insert(object.reference(), object)),
            }
        }
        for workload in inventory.workloads {
            let group = groups.entry(WorkloadId::of(&workload)).or_default();
            group.declared = Some(workload);
        }
        Self {
            config,
            features,
            origin,
            assumes_families: false,
            objects,
            groups,
            cron_jobs: inventory.cron_jobs,
            opaque: inventory.opaque,
            foreign: inventory.foreign,
        }
    }

    /// Removes and returns Cilium's policies.
    pub fn take_cilium_policies(&mut self) -> Vec<Resource> {
        let taken = (self.objects).extract_if(.., |_, it| it.cilium_policy().is_some());
        taken.map(|it| it.1).collect()
    }

    /// Gives a CronJob the recorded connections of its Jobs that were started by hand, with
    /// `kubectl create job --from`. The record knows the others by their names.
    pub fn adopt_jobs(&self, record: &mut Connections) {
        let ends = record
            .connections
            .iter_mut()
            .flat_map(|it| [&mut it.from, &mut it.to]);
        let of_requests = (record.requests.iter_mut()).flat_map(|it| [&mut it.from, &mut it.to]);
        for end in ends.chain(of_requests).filter(|it| it.owner == "Job") {
            if let Some(name) = self
                .cron_jobs
                .get(&(end.namespace.clone(), end.name.clone()))
            {
                (end.name, end.owner) = (name.clone(), CRON_JOB.to_owned());
            }
        }
        record.sum_requests();
    }

    /// Returns a sentence if an object's network has a family that only the real cluster may have.
    pub(crate) fn lacking_family(&self, id: &ObjectRef, network: IpNet) -> Option<String> {
        let mut own = self.config.cluster_cidrs.iter();
        let has_family = own.any(|it| it.addr().is_ipv4() == network.addr().is_ipv4());
        (self.assumes_families && !has_family).then(|| {
            format!("{id} names {network}, whose family is not compared; add --set clusterCIDRs=… with the networks of your pods.")
        })
    }

    /// Returns a sentence if an object's network may contain other pods or hosts than in the real
    /// cluster, because manifests lack their addresses.
    pub(crate) fn lacking_addresses(&self, id: &ObjectRef, network: IpNet) -> Option<String> {
        let join = self.config.hosts.iter().flat_map(|it| &it.join_cidrs);
        let mut own = self.config.cluster_cidrs.iter().chain(join);
        let whole = own.find(|it| it.contains(&network) && **it != network.trunc())?;
        (self.origin == Origin::Manifests).then(|| {
            format!("{id} names {network}, a part of {whole}. Only a cluster shows which pods or nodes are in it.")
        })
    }

    pub(crate) fn groups_in<'a>(
        &'a self,
        namespace: &'a str,
    ) -> impl Iterator<Item = (&'a WorkloadId, &'a Group)> {
        let groups = self.groups.range(WorkloadId::new(namespace, "", "")..);
        groups.take_while(move |(id, _)| *id.namespace == *namespace)
    }

    pub(crate) fn pod<'a>(&'a self, namespace: &'a str, name: &str) -> Option<&'a Pod> {
        let mut pods = self.groups_in(namespace).flat_map(|it| &it.1.pods);
        pods.find(|pod| *pod.name == *name)
    }

    /// Returns each node with the addresses of its machine.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = (&str, Vec<IpAddr>)> {
        self.objects.iter().filter_map(|(id, object)| match object {
            Resource::Node(node) => Some((id.name.as_str(), addresses_of(node))),
            _ => None,
        })
    }
}

fn addresses_of(node: &Node) -> Vec<IpAddr> {
    let all = node
        .status
        .iter()
        .flat_map(|it| it.addresses.iter().flatten());
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|it| it.type_ != "InternalIP");
    all.iter()
        .filter_map(|it| it.address.parse().ok())
        .collect()
}

impl WorkloadId {
    pub(crate) fn new(namespace: &str, name: &str, kind: &str) -> Self {
        Self {
            namespace: namespace.into(),
            name: name.to_owned(),
            kind: kind.to_owned(),
        }
    }

    pub(crate) fn of(workload: &Workload) -> Self {
        let id = &workload.reference;
        Self::new(&id.namespace, &id.name, &id.kind)
    }

    pub(crate) fn of_pod(pod: &Pod) -> Self {
        let owner = workload_of(pod).and_then(|it| it.split_once('/'));
        let (kind, name) = owner.unwrap_or(("Pod", &pod.name));
        Self::new(&pod.namespace, name, kind)
    }
}

impl fmt::Display for WorkloadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

impl Group {
    /// Returns its pods, or its template if it has none.
    pub(crate) fn examples(&self) -> impl Iterator<Item = &Pod> + Clone {
        let declared = self.declared.iter().filter(|_| self.pods.is_empty());
        self.pods.iter().chain(declared.map(|it| &it.template))
    }

    /// Returns its declared ports that have no line, and to which a switch may miss connections:
    /// `udp:51820`.
    pub(crate) fn unrecorded_ports(
        &self,
        id: &WorkloadId,
        lines: &[Connection],
    ) -> BTreeSet<String> {
        let ports = self.examples().flat_map(|it| &it.ports);
        let high = ports.filter(|it| it.number >= FIRST_UNRECORDED);
        let names = high.filter_map(|it| match it.protocol {
            Protocol::Tcp => None,
            Protocol::Udp => Some(format!("udp:{}", it.number)),
            Protocol::Sctp => Some(format!("sctp:{}", it.number)),
        });
        let own = lines
            .iter()
            .filter(|it| it.to.name == id.name && *it.to.namespace == *id.namespace);
        let has_line = |port: &String| own.clone().any(|it| it.port_text() == *port);
        names.filter(|it| !has_line(it)).collect()
    }
}

const CRON_JOB: &str = "CronJob";
/// Without connection tracking, a datagram from a lower port to one from here on looks like a
/// reply.
const FIRST_UNRECORDED: u16 = 32_768;
