//! Everything that the rows contain about one pod.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashSet;
use weft_schema::internal::PortRow;
use weft_schema::internal::live_migration::requested_node;
use weft_schema::nb::LogicalSwitch;
use weft_schema::{keys, service};

use super::{Directory, balancer_name, endpoints, ips_of, name_of, policy_of, socket_of};
use crate::shared::Pod;

impl Directory {
    pub(crate) fn describe(&self, port: &PortRow) -> Pod {
        let switch = self.switch_of(port);
        let groups = self
            .groups
            .values()
            .filter(|it| it.ports.contains(&port.uuid));
        let acls = groups
            .flat_map(|it| &it.acls)
            .chain(switch.into_iter().flat_map(|it| &it.acls));
        Pod {
            name: name_of(port),
            port: port.name.to_string(),
            node: self.node_of(port),
            ofport: self.binding_of(port).map(|it| it.ofport.get()),
            addresses: ips_of(port).iter().map(ToString::to_string).collect(),
            routed_to: switch.map(|it| self.routed_to(it)).unwrap_or_default(),
            policies: acls
                .filter_map(|acl| Some(policy_of(self.acls.get(acl)?)))
                .collect(),
            serves: self.served_by(port),
            ..Pod::default()
        }
    }

    /// The node that a port is on, or else the one that it requests.
    pub(crate) fn node_of(&self, port: &PortRow) -> Option<String> {
        let bound = self.binding_of(port).map(|it| it.node.to_string());
        bound.or_else(|| requested_node(port).map(str::to_owned))
    }

    /// Returns the switches that share a router with this one, except the switch of the hosts.
    fn routed_to(&self, switch: &LogicalSwitch) -> BTreeSet<String> {
        let gateways = self.gateways(switch);
        let routers = self.routers.values();
        let routers =
            routers.filter(|router| gateways.iter().any(|it| router.ports.contains(&it.uuid)));
        let ports = routers.flat_map(|router| self.router_ports_of(router));
        let names = FxHashSet::from_iter(ports.map(|it| it.name.as_str()));
        let is_joined = |port: &PortRow| {
            port.kind == "router"
                && port
                    .options
                    .get(keys::ROUTER_PORT)
                    .is_some_and(|it| names.contains(it))
        };
        let others = self.switches.values().filter(|it| it.name != service::JOIN);
        let joined = others.filter(|other| self.ports_of(other).any(is_joined));
        joined.map(|other| other.name.clone()).collect()
    }

    /// Returns each Service and port that has the port as an endpoint, with its number of
    /// endpoints.
    fn served_by(&self, port: &PortRow) -> BTreeMap<String, usize> {
        let ips = ips_of(port);
        let is_own = |endpoint| socket_of(endpoint).is_some_and(|(ip, _)| ips.contains(&ip));
        let namespace = super::pod_of(port).map(|(namespace, _)| namespace);
        // Pods of tenants may have the same addresses, and a Service selects only in its namespace.
        let rows = self.balancers.values();
        let rows =
            rows.filter(|row| super::service_of(row).is_none_or(|it| Some(it.0) == namespace));
        let mut served = BTreeMap::new();
        for row in rows {
            for (vip, list) in row.vips.iter().filter(|it| endpoints(it.1).any(is_own)) {
                let number = socket_of(vip).and_then(|(_, number)| number);
                let number = number.map(|it| format!(":{it}")).unwrap_or_default();
                served.insert(balancer_name(row) + &number, endpoints(list).count());
            }
        }
        served
    }
}
