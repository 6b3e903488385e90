//! The northbound rows of one *world*, the network before or after the change. For each port, an
//! `Interface` has the facts that decide about its connections.

use std::net::IpAddr;
use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};
use uuid::Uuid;
use weft_northd::internal::Row;
use weft_schema::internal::PortRow;
use weft_schema::internal::cilium::Class;
use weft_schema::internal::domain_name::Pattern;
use weft_schema::internal::holder::EGRESS_IP;
use weft_schema::internal::staged::is_staged;
use weft_schema::keys;

use crate::rules::Rules;

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) rows: Vec<Row>,
    /// Numbers of the names of all port groups.
    pub(crate) groups: FxHashSet<u32>,
    /// By name of the port.
    interfaces: FxHashMap<String, Interface>,
}

/// A port, or an address outside the cluster. Numbers are those of [`Rules::texts`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Interface {
    /// `None` outside the cluster.
    pub(crate) port: Option<Arc<PortRow>>,
    pub(crate) node: u32,
    pub(crate) router: u32,
    /// Its IPv4 and its IPv6 address.
    pub(crate) addresses: [Option<IpAddr>; 2],
    /// The groups that have it, in ascending order.
    pub(crate) groups: Vec<u32>,
    /// The rules for the packets that it sends and for those that it receives, as positions in
    /// `Rules::all`. They are ordered by *shape*: all of an ACL except its peers.
    pub(crate) rules: [Vec<usize>; 2],
    /// The domain names that a sender has resolved to it. `groups` has their numbers.
    pub(crate) domains: Vec<Pattern>,
    /// The number of a text that describes the routing of its EgressIP; 0 without one.
    pub(crate) egress: u32,
    /// True for the first interface of a tenant's pod, which reaches only a few peers, such as the
    /// kubelet and the cluster's DNS.
    pub(crate) is_restricted: bool,
}

impl World {
    pub(crate) fn new(rows: Vec<Row>, rules: &mut Rules) -> World {
        let (mut ports, mut acls) = (FxHashMap::default(), FxHashMap::default());
        let mut egress = FxHashMap::<&str, String>::default();
        for row in &rows {
            match row {
                Row::LogicalSwitchPort(port) if port.kind.is_empty() => {
                    ports.insert(port.uuid, Interface::of(port, rules));
                }
                Row::Acl(acl) if !is_staged(acl) => drop(acls.insert(acl.uuid, rules.add(acl))),
                Row::LogicalRouterPolicy(policy) => {
                    if let Some(object) = policy.external_ids.get(EGRESS_IP) {
                        let text = format!("{} {:?}", policy.action, policy.nexthops);
                        egress.entry(object).or_default().push_str(&text);
                    }
                }
                _ => {}
            }
        }
        set_routers(&rows, &mut ports, rules);
        let mut groups = FxHashSet::default();
        for row in &rows {
            let Row::PortGroup(group) = row else { continue };
            let number = rules.texts.number(&group.name);
            groups.insert(number);
            let addresses = group.external_ids.get(EGRESS_IP);
            let addresses = addresses.and_then(|it| egress.get(it));
            let addresses = addresses.map_or(0, |it| rules.texts.number(it));
            for port in &group.ports {
                let Some(interface) = ports.get_mut(port) else {
                    continue;
                };
                interface.groups.push(number);
                interface.egress = interface.egress.max(addresses);
                for rule in group.acls.iter().filter_map(|it| acls.get(it)) {
                    interface.rules[usize::from(!rules.all[*rule].is_egress())].push(*rule);
                }
            }
        }
        let interfaces = ports.into_values().map(|mut interface| {
            interface.groups.sort_unstable();
            for list in &mut interface.rules {
                list.sort_unstable_by_key(|it| (rules.all[*it].shape, *it));
            }
            (interface.name().to_owned(), interface)
        });
        World {
            interfaces: interfaces.collect(),
            groups,
            rows,
        }
    }

    /// Removes and returns the interface of the port with this name.
    pub(crate) fn take(&mut self, port: &str) -> Option<Interface> {
        self.interfaces.remove(port)
    }
}

fn set_routers(rows: &[Row], interfaces: &mut FxHashMap<Uuid, Interface>, rules: &mut Rules) {
    let (mut peers, mut named) = (FxHashMap::default(), FxHashMap::default());
    let mut routers = FxHashMap::default();
    for row in rows {
        match row {
            Row::LogicalSwitchPort(port) => {
                let peer = port.options.get(keys::ROUTER_PORT);
                peers.extend(peer.map(|peer| (port.uuid, peer)));
            }
            Row::LogicalRouterPort(port) => named.extend([(port.name.as_str(), port.uuid)]),
            Row::LogicalRouter(router) => {
                let number = rules.texts.number(&router.name);
                routers.extend(router.ports.iter().map(|it| (*it, number)));
            }
            _ => {}
        }
    }
    for row in rows {
        let Row::LogicalSwitch(switch) = row else {
            continue;
        };
        let router_of = |port| routers.get(named.get(peers.get(port)?)?);
        let router = switch.ports.iter().find_map(router_of).copied();
        for port in &switch.ports {
            if let Some(interface) = interfaces.get_mut(port) {
                interface.router = router.unwrap_or(0);
            }
        }
    }
}

impl Interface {
    fn of(port: &Arc<PortRow>, rules: &mut Rules) -> Interface {
        let words = port.addresses.iter().flat_map(|it| it.split(' ').skip(1));
        let node = port.options.get(keys::REQUESTED_CHASSIS);
        Interface {
            port: Some(Arc::clone(port)),
            node: node.map_or(0, |it| rules.texts.number(it)),
            addresses: by_family(words.filter_map(|it| it.parse().ok())),
            is_restricted: port.options.contains_key(keys::PEERS),
            ..Interface::default()
        }
    }

    /// Returns its class for the rules of another interface.
    pub(crate) fn class_for(&self, other: &Interface) -> Class {
        match &self.port {
            None => Class::World,
            Some(port) if !port.options.contains_key(keys::HOST) => Class::Pod,
            Some(_) if self.node == other.node => Class::Host,
            Some(_) => Class::Node,
        }
    }

    /// Returns the name of its port.
    pub(crate) fn name(&self) -> &str {
        self.port.as_ref().map_or("", |it| &it.name)
    }

    pub(crate) fn node_name(&self) -> Option<&str> {
        self.port.as_ref()?.options.get(keys::REQUESTED_CHASSIS)
    }
}

/// Returns the first IPv4 and the first IPv6 address.
pub(crate) fn by_family(addresses: impl IntoIterator<Item = IpAddr>) -> [Option<IpAddr>; 2] {
    let mut first = [None; 2];
    for address in addresses {
        first[family_of(address)].get_or_insert(address);
    }
    first
}

/// Returns 0 for IPv4, and 1 for IPv6.
pub(crate) fn family_of(address: IpAddr) -> usize {
    address.is_ipv6().into()
}
