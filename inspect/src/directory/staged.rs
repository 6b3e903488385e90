//! The *staged* policies, which weft does not enforce, and a small network in which they are.
//!
//! The controller's compiler ignores their ACLs. So a trace of what they would deny needs another
//! compiler. That gets only the rows which the packets of a few ports can meet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::internal::staged::enforced;
use weft_schema::internal::{AclRow, GroupRow};
use weft_schema::internal::{PortRow, RowUpdate};
use weft_schema::service::host_port;
use weft_schema::{keys, nb};

use super::{Directory, Rows, policy_of, replace};

/// The ACLs of the staged policies.
#[derive(Debug, Default)]
pub(crate) struct Staged {
    /// As they would be if they were enforced.
    acls: Rows<AclRow>,
    /// Their number in each namespace. That of cluster-wide policies is empty.
    namespaces: BTreeMap<String, usize>,
}

impl Staged {
    /// Takes a change of any ACL. Returns the same as [`replace`].
    pub(super) fn apply(
        &mut self,
        uuid: Uuid,
        row: Option<&AclRow>,
    ) -> Option<(Arc<AclRow>, &'static str)> {
        let namespace = |it: &AclRow| {
            it.external_ids
                .get(keys::NAMESPACE)
                .unwrap_or_default()
                .to_owned()
        };
        if let Some(old) = self.acls.get(&uuid).map(|it| namespace(it))
            && let Some(number @ 2..) = self.namespaces.remove(&old)
        {
            self.namespaces.insert(old, number - 1);
        }
        let new = row.and_then(enforced).map(Arc::new);
        if let Some(new) = &new {
            *self.namespaces.entry(namespace(new)).or_default() += 1;
        }
        replace(&mut self.acls, uuid, new.as_ref())
    }

    /// Returns whether a staged policy may select the pods of a namespace.
    pub(crate) fn concerns(&self, namespace: &str) -> bool {
        !namespace.is_empty()
            && ["", namespace]
                .iter()
                .any(|it| self.namespaces.contains_key(*it))
    }

    /// Returns names such as `NetworkPolicy shop/db`.
    pub(crate) fn policies(&self) -> BTreeSet<String> {
        self.acls.values().map(|it| policy_of(it)).collect()
    }
}

impl Directory {
    /// Returns the rows of a network with only these ports and their hosts, in which the staged
    /// policies are enforced. It lacks Services, and ACLs that belong to no policy.
    pub(crate) fn with_staged<'a>(
        &'a self,
        ends: impl Iterator<Item = &'a PortRow>,
    ) -> Vec<RowUpdate> {
        let mut ports = BTreeSet::new();
        let mut nodes = BTreeSet::new();
        for port in ends {
            ports.insert(port.uuid);
            nodes.extend(port.options.get(keys::REQUESTED_CHASSIS));
        }
        ports.extend(
            nodes
                .iter()
                .filter_map(|it| Some(self.port(&host_port(it))?.uuid)),
        );
        let mut rows = self.policies_of(&ports);
        let mut joined = BTreeSet::new();
        for switch in self.switches.values() {
            let mut own = among(&ports, &switch.ports);
            if own.is_empty() {
                continue;
            }
            for port in self.ports_of(switch) {
                if let Some(peer) = port.options.get(keys::ROUTER_PORT) {
                    own.push(port.uuid);
                    joined.insert(peer);
                }
            }
            own.sort_unstable();
            let port = |it: &Uuid| RowUpdate::LogicalSwitchPort(*it, self.ports.get(it).cloned());
            rows.extend(own.iter().map(port));
            let reduced = nb::LogicalSwitch {
                uuid: switch.uuid,
                name: switch.name.clone(),
                ports: own,
                other_config: switch.other_config.clone(),
                external_ids: switch.external_ids.clone(),
                ..nb::LogicalSwitch::default()
            };
            rows.push(RowUpdate::LogicalSwitch(switch.uuid, Some(reduced.into())));
        }
        self.add_routers(&joined, &nodes, &mut rows);
        rows
    }

    /// Adds the router ports with these names, their routers, and the routes for some nodes.
    fn add_routers(
        &self,
        names: &BTreeSet<&str>,
        nodes: &BTreeSet<&str>,
        rows: &mut Vec<RowUpdate>,
    ) {
        let mut ports = BTreeSet::new();
        for port in self
            .router_ports
            .values()
            .filter(|it| names.contains(it.name.as_str()))
        {
            ports.insert(port.uuid);
            rows.push(RowUpdate::LogicalRouterPort(
                port.uuid,
                Some(Arc::clone(port)),
            ));
        }
        for router in self.routers.values() {
            let own = among(&ports, &router.ports);
            if own.is_empty() {
                continue;
            }
            let routes = router
                .static_routes
                .iter()
                .filter_map(|it| self.routes.get(it));
            let routes = routes.filter(|it| {
                it.options
                    .get(keys::NODE)
                    .is_none_or(|it| nodes.contains(it.as_str()))
            });
            rows.extend(
                routes
                    .clone()
                    .map(|it| RowUpdate::LogicalRouterStaticRoute(it.uuid, Some(Arc::clone(it)))),
            );
            let reduced = nb::LogicalRouter {
                uuid: router.uuid,
                name: router.name.clone(),
                ports: own,
                static_routes: routes.map(|it| it.uuid).collect(),
                options: router.options.clone(),
                external_ids: router.external_ids.clone(),
                ..nb::LogicalRouter::default()
            };
            rows.push(RowUpdate::LogicalRouter(router.uuid, Some(reduced.into())));
        }
    }

    /// Returns the ACLs of the policies that select some ports, and all groups that these name.
    fn policies_of(&self, ports: &BTreeSet<Uuid>) -> Vec<RowUpdate> {
        let (mut rows, mut named, mut others) = (Vec::new(), BTreeSet::new(), Vec::new());
        let reduced = |group: &GroupRow, ports, acls| {
            let row = GroupRow {
                uuid: group.uuid,
                name: group.name.clone(),
                external_ids: group.external_ids.clone(),
                ports,
                acls,
            };
            RowUpdate::PortGroup(group.uuid, Some(row.into()))
        };
        for group in self.groups.values() {
            let own = among(ports, &group.ports);
            if own.is_empty() {
                others.push(group);
                continue;
            }
            let acls = group
                .acls
                .iter()
                .filter_map(|it| self.staged.acls.get(it).or(self.acls.get(it)));
            let acls = acls.filter(|it| it.external_ids.contains_key(keys::POLICY));
            for acl in acls.clone() {
                // The address sets of a group are named `GROUP_ip4` and `GROUP_ip6`.
                let sets = acl.match_expression.split('$').skip(1);
                named.extend(sets.filter_map(|it| Some(it.split_once("_ip")?.0)));
                rows.push(RowUpdate::Acl(acl.uuid, Some(Arc::clone(acl))));
            }
            rows.push(reduced(group, own, acls.map(|it| it.uuid).collect()));
        }
        let empty = others
            .into_iter()
            .filter(|it| named.contains(it.name.as_str()));
        rows.extend(empty.map(|it| reduced(it, Vec::new(), Vec::new())));
        rows
    }
}

/// Returns those of some rows that a sorted list has, in ascending order.
fn among(wanted: &BTreeSet<Uuid>, list: &[Uuid]) -> Vec<Uuid> {
    match wanted.len() < list.len() {
        true => Vec::from_iter(
            wanted
                .iter()
                .copied()
                .filter(|it| list.binary_search(it).is_ok()),
        ),
        false => Vec::from_iter(list.iter().copied().filter(|it| wanted.contains(it))),
    }
}
