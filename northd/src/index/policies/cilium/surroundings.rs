//! The other objects that a policy can name, and the record of those that it has asked for.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use weft_schema::internal::cilium::Class;

use super::cidr_group::CidrGroup;
use crate::index::objects::id::ServiceId;
use crate::index::policies::spec::{Classes, Peer};
use crate::index::services::Services;
use crate::index::topology::hosts::Hosts;
use crate::index::workloads::labels::{LabelSelector, PodSelector};

/// The cluster, as one policy reads it.
pub(super) struct Surroundings<'a> {
    pub(super) cluster_name: &'a str,
    /// False beside another pod network, which has no way to the proxy for HTTP rules.
    pub(super) has_proxy: bool,
    pub(super) groups: &'a BTreeMap<Arc<str>, CidrGroup>,
    pub(super) services: &'a Services,
    pub(super) api_server: &'a [Peer],
    /// All that the methods were asked for, whether it exists or not.
    pub(super) watches: BTreeSet<Watch>,
}

/// Objects that a policy depends on. `None` stands for any name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Watch {
    Group(Option<Arc<str>>),
    /// Namespace and name.
    Service(Option<Arc<str>>, Option<Arc<str>>),
    ApiServer,
}

impl<'a> Surroundings<'a> {
    pub(super) fn api_server(&mut self) -> &'a [Peer] {
        self.watches.insert(Watch::ApiServer);
        self.api_server
    }

    pub(super) fn group(&mut self, name: &str) -> Option<&'a CidrGroup> {
        self.watches.insert(Watch::Group(Some(name.into())));
        self.groups.get(name)
    }

    pub(super) fn all_groups(&mut self) -> &'a BTreeMap<Arc<str>, CidrGroup> {
        self.watches.insert(Watch::Group(None));
        self.groups
    }

    /// Returns the peers behind the Services with this namespace, name and labels: the pods of each
    /// one's selector, or else those of its endpoints that are outside the cluster.
    pub(super) fn behind_services(
        &mut self,
        (namespace, name): (Option<&str>, Option<&str>),
        labels: &LabelSelector,
    ) -> impl Iterator<Item = Peer> {
        let watch = Watch::Service(namespace.map(Arc::from), name.map(Arc::from));
        self.watches.insert(watch);
        let services = self.services;
        let behind = move |id: &ServiceId| match services.pod_selector(id) {
            Some(pods) => {
                let pods = PodSelector::within(&id.namespace, LabelSelector::all_of(&pods));
                vec![Peer::Pods(pods)]
            }
            None => {
                let addresses = services.listed_endpoints(id).into_iter();
                let outside =
                    |it: IpAddr| Peer::Block(it.into(), Vec::new()).of_class(Class::World);
                addresses.map(outside).collect()
            }
        };
        let named = services.named(namespace, name);
        named
            .filter(|it| labels.matches(it.1))
            .flat_map(move |it| behind(it.0))
    }
}

/// Returns the peers for the API server's endpoints. One on a node stands for all addresses of that
/// node, because it calls webhooks from its address on the join network.
pub(super) fn api_server(endpoints: &BTreeSet<IpAddr>, hosts: &Hosts) -> Vec<Peer> {
    let single = |address: IpAddr| Peer::Block(address.into(), Vec::new());
    let mut peers = BTreeSet::new();
    for endpoint in endpoints {
        let Some((name, node)) = hosts
            .nodes()
            .iter()
            .find(|it| it.1.listed.contains(endpoint))
        else {
            peers.insert(single(*endpoint));
            continue;
        };
        let addresses = node.listed.iter().copied().chain(hosts.addresses_of(name));
        peers.extend(addresses.map(|it| Peer::Within(Classes::Cluster, single(it).into())));
    }
    peers.into_iter().collect()
}
