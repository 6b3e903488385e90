//! The cluster that both systems get, as northbound rows.
//!
//! A namespace has 40 pods, spread over the nodes. Five of them form an *application*. A Service
//! has the pods of one application as endpoints, and applies to all switches. The ACLs of a
//! namespace are like those of NetworkPolicies: the first one opens port 80, the second one drops
//! everything else, and each further one lets an application reach a port of another one.
//! With [`Layout::Tenant`], a namespace stands for a tenant, and [`tenants`] has its rows.
//!
//! Must not: depend on chance, or on the system.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::ops::Range;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use weft_ovsdb::{Condition, Datum, Mutation, Mutator, Operation};
use weft_schema::nb::{Acl, LoadBalancer, LoadBalancerGroup, PortGroup};
use weft_schema::{RowId, Table as _};

use super::tenants::{self, Machine};
use crate::controller::add_port;
use crate::network::{self, Address, OPEN_PORT};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Workload {
    pub nodes: usize,
    /// Pods at the start. Added pods have the following numbers.
    pub pods: usize,
    pub services: usize,
    pub acls: usize,
    pub switch_per: Layout,
}

/// Which pods share a logical switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Layout {
    /// Those of a namespace, as with weft
    Namespace,
    /// Those of a node, as with ovn-kubernetes
    Node,
    /// Those of a tenant, as with Neutron. `--tenants` selects it.
    #[value(skip)]
    Tenant,
}

impl Workload {
    /// Returns what distinguishes the workloads of one comparison.
    pub(super) fn title(&self) -> String {
        match self.is_plain() {
            true => "only pods".to_owned(),
            false if self.has_tenants() => format!("{} tenants of Neutron", self.namespaces()),
            false => format!("with {} Services and {} ACLs", self.services, self.acls),
        }
    }

    /// Returns what the workloads of one comparison share.
    pub(super) fn size(&self) -> String {
        let owner = match self.switch_per {
            Layout::Namespace => "namespace",
            Layout::Node => "node",
            Layout::Tenant => "tenant",
        };
        let Workload { nodes, pods, .. } = self;
        format!("{nodes} nodes, {pods} pods, a switch for each {owner}")
    }

    pub(super) fn is_plain(&self) -> bool {
        self.services == 0 && self.acls == 0 && !self.has_tenants()
    }

    pub(super) fn has_tenants(&self) -> bool {
        self.switch_per == Layout::Tenant
    }

    /// Returns another pod that is on the node of pod 0, and can reach it.
    pub(super) fn sender(&self) -> usize {
        match self.has_tenants() {
            true => 1,
            // The node's last pod, which is in another namespace if there are several.
            false => (self.pods - 1) / self.nodes * self.nodes,
        }
    }

    /// Returns the node of a pod, from 0. Consecutive pods are on consecutive nodes.
    pub(super) fn node(&self, pod: usize) -> usize {
        match pod == self.sender() {
            true => 0,
            false => pod % self.nodes,
        }
    }

    pub(super) fn address(&self, pod: usize) -> Address {
        match self.switch_per {
            Layout::Node => Address::among(self.nodes, pod),
            Layout::Namespace | Layout::Tenant => {
                let (switch, rank) = self.membership(pod);
                let host = rank + 2;
                Address { switch, host }
            }
        }
    }

    /// Returns whether ACLs drop packets to pod 0 for all ports but [`OPEN_PORT`].
    pub(super) fn is_isolated(&self) -> bool {
        self.acls > self.namespaces() || self.has_tenants()
    }

    /// Returns the operations that fill an empty database.
    pub(super) fn rows(&self) -> Vec<Operation> {
        let switches = match self.switch_per {
            Layout::Namespace => self.namespaces(),
            Layout::Node => self.nodes,
            Layout::Tenant => {
                let machines = Vec::from_iter((0..self.pods).map(|pod| self.machine(pod)));
                return tenants::rows(&machines, self.nodes);
            }
        };
        let mut operations = Vec::new();
        let mut group = LoadBalancerGroup {
            // If the UUID followed from the name, weft's northd would own the group and delete it.
            uuid: RowId::<LoadBalancerGroup>::derived("written by a user").uuid(),
            name: "services".to_owned(),
            ..LoadBalancerGroup::default()
        };
        for balancer in (0..self.services).map(|number| self.balancer(number)) {
            group.load_balancer.push(balancer.uuid);
            operations.push(balancer.insert());
        }
        let balancers = (self.services > 0).then_some(group.uuid);
        operations.extend(balancers.map(|_| group.insert()));
        let pods = (0..self.pods).map(|pod| (pod, self.address(pod)));
        operations.extend(network::rows(switches, pods, balancers));
        let mut groups: BTreeMap<String, PortGroup> = BTreeMap::new();
        for pod in 0..self.pods {
            for name in self.groups(pod) {
                let group = groups.entry(name).or_default();
                group.ports.push(network::port_uuid(pod));
            }
        }
        for (group, acl) in (0..self.acls).map(|number| self.acl(number)) {
            groups.entry(group).or_default().acls.push(acl.uuid);
            operations.push(acl.insert());
        }
        operations.extend(groups.into_iter().map(|(name, group)| {
            let uuid = RowId::<PortGroup>::derived(&name).uuid();
            PortGroup {
                uuid,
                name,
                ..group
            }
            .insert()
        }));
        operations
    }

    /// Returns the operations that add a pod to its switch and its port groups.
    pub(super) fn add_pod(&self, pod: usize) -> Vec<Operation> {
        let address = self.address(pod);
        let mut operations = match self.has_tenants() {
            true => add_port(
                network::switch_uuid(address.switch),
                &tenants::port(self.machine(pod)),
            ),
            false => network::add_pod(pod, address),
        };
        let port = Datum::scalar(network::port_uuid(pod));
        operations.extend(self.groups(pod).iter().map(|name| Operation::Mutate {
            table: PortGroup::NAME.into(),
            conditions: vec![Condition::uuid(RowId::<PortGroup>::derived(name).uuid())],
            mutations: vec![Mutation::new("ports", Mutator::Insert, port.clone())],
        }));
        operations
    }

    fn machine(&self, pod: usize) -> Machine {
        let (address, node) = (self.address(pod), self.node(pod));
        Machine { pod, address, node }
    }

    fn namespaces(&self) -> usize {
        self.pods.div_ceil(self.namespace_pods())
    }

    /// Returns the numbers of the pods that a namespace has at the start.
    fn members(&self, namespace: usize) -> Range<usize> {
        let first = namespace * self.namespace_pods();
        first..self.pods.min(first + self.namespace_pods())
    }

    fn namespace_pods(&self) -> usize {
        match self.has_tenants() {
            true => TENANT_PODS,
            false => NAMESPACE_PODS,
        }
    }

    /// Returns a pod's namespace, and its number there. Added pods join the namespaces in turn.
    fn membership(&self, pod: usize) -> (usize, usize) {
        let (namespaces, each) = (self.namespaces(), self.namespace_pods());
        match pod.checked_sub(self.pods) {
            None => (pod / each, pod % each),
            Some(added) => (added % namespaces, each + added / namespaces),
        }
    }

    /// Returns the numbers of the pods that an application has at the start. `application` wraps.
    fn application(&self, namespace: usize, application: usize) -> Range<usize> {
        let Range { start: first, end } = self.members(namespace);
        let applications = (end - first).div_ceil(APPLICATION_PODS);
        let first = first + application % applications * APPLICATION_PODS;
        first..end.min(first + APPLICATION_PODS)
    }

    fn application_group(&self, namespace: usize, application: usize) -> String {
        format!("app{}", self.application(namespace, application).start)
    }

    /// Returns the names of a pod's port groups. Without ACLs there are none.
    fn groups(&self, pod: usize) -> Vec<String> {
        let (namespace, rank) = self.membership(pod);
        if self.has_tenants() {
            return tenants::groups(namespace);
        }
        if self.acls == 0 {
            return Vec::new();
        }
        let application = self.application_group(namespace, rank / APPLICATION_PODS);
        vec![format!("ns{namespace}"), application]
    }

    fn balancer(&self, number: usize) -> LoadBalancer {
        let namespaces = self.namespaces();
        let pods = match number {
            // The check with packets has to know the receiver.
            0 => 0..1,
            _ => self.application(number % namespaces, number / namespaces),
        };
        let endpoint = |pod| format!("{}:{OPEN_PORT}", self.address(pod).ip());
        let endpoints = Vec::from_iter(pods.map(endpoint)).join(",");
        let name = format!("service{number}");
        LoadBalancer {
            uuid: RowId::<LoadBalancer>::derived(&name).uuid(),
            name,
            vips: [(format!("{}:{OPEN_PORT}", service_ip(number)), endpoints)].into(),
            protocol: Some("tcp".to_owned()),
            ..LoadBalancer::default()
        }
    }

    /// Returns an ACL, and the name of the port group that it applies to.
    fn acl(&self, number: usize) -> (String, Acl) {
        let (namespace, rank) = (number % self.namespaces(), number / self.namespaces());
        let all = format!("ns{namespace}");
        let (group, condition, priority, action) = match rank {
            0 => (
                all,
                format!("tcp.dst == {OPEN_PORT}"),
                1001,
                "allow-related",
            ),
            1 => (all, "ip4".to_owned(), 1000, "drop"),
            _ => {
                let peers = self.application_group(namespace, rank + 1);
                let condition = format!("ip4.src == ${peers}_ip4 && tcp.dst == {}", 8000 + rank);
                let group = self.application_group(namespace, rank);
                (group, condition, 1001, "allow-related")
            }
        };
        let acl = Acl {
            uuid: RowId::<Acl>::derived(&number.to_string()).uuid(),
            priority,
            direction: "to-lport".to_owned(),
            match_expression: format!("outport == @{group} && {condition}"),
            action: action.to_owned(),
            ..Acl::default()
        };
        (group, acl)
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}; {}", self.size(), self.title())
    }
}

/// Returns the address of a Service. Service 0 has only pod 0 as endpoint.
pub(super) fn service_ip(number: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 96, (number / 250) as u8, (number % 250 + 1) as u8)
}

pub(super) const TENANT_PODS: usize = 10;
const NAMESPACE_PODS: usize = 40;
const APPLICATION_PODS: usize = 5;

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeSet;

    use super::*;

    pub(crate) const FULL: Workload = Workload {
        nodes: 20,
        pods: 2_000,
        services: 1_000,
        acls: 1_000,
        switch_per: Layout::Namespace,
    };

    #[test]
    fn each_pod_has_its_own_address() {
        for switch_per in [Layout::Namespace, Layout::Node, Layout::Tenant] {
            let workload = Workload { switch_per, ..FULL };
            let addresses = (0..2_220).map(|pod| workload.address(pod).ip());
            assert_eq!(BTreeSet::from_iter(addresses).len(), 2_220);
        }
    }

    #[test]
    fn no_acl_repeats_another_one() {
        let matches = (0..FULL.acls).map(|number| FULL.acl(number).1.match_expression);
        assert_eq!(BTreeSet::from_iter(matches).len(), FULL.acls);
    }

    #[test]
    fn an_added_pod_joins_groups_that_exist_even_in_an_incomplete_namespace() {
        let workload = Workload { pods: 47, ..FULL };
        let groups =
            |pods: Range<usize>| BTreeSet::from_iter(pods.flat_map(|pod| workload.groups(pod)));
        assert_eq!(groups(47..200), groups(0..47));
    }
}
