//! The rows that Neutron writes for its tenants.
//!
//! A tenant has a switch with DHCP, a security group, and a router with a gateway port and `snat`.
//! All gateway ports are on one provider network. Each has one of the first nodes as its chassis,
//! because dummy datapaths carry no BFD between them.
//!
//! Must not: use a column that only weft or only OVN understands.

use std::collections::BTreeMap;

use uuid::Uuid;
use weft_ovsdb::Operation;
use weft_schema::nb::{
    Acl, DhcpOptions, GatewayChassis, LogicalRouter, LogicalRouterPort, LogicalRouterStaticRoute,
    LogicalSwitch, LogicalSwitchPort, Nat, PortGroup,
};
use weft_schema::{RowId, Table, keys};

use crate::network::{self, Address, OPEN_PORT};

/// The port of a machine. The switch of its address is its tenant.
#[derive(Clone, Copy)]
pub(super) struct Machine {
    pub pod: usize,
    pub address: Address,
    /// Number of its node, from 0.
    pub node: usize,
}

/// Returns the operations that fill an empty database. `machines` are ordered by tenant.
pub(super) fn rows(machines: &[Machine], nodes: usize) -> Vec<Operation> {
    let uplink = LogicalSwitchPort {
        uuid: id::<LogicalSwitchPort>("uplink"),
        name: "uplink".to_owned(),
        kind: "localnet".to_owned(),
        addresses: ["unknown".to_owned()].into(),
        options: map([("network_name", PHYSICAL_NETWORK)]),
        ..LogicalSwitchPort::default()
    };
    let mut provider = LogicalSwitch {
        uuid: id::<LogicalSwitch>("provider"),
        name: "provider".to_owned(),
        ports: vec![uplink.uuid],
        ..LogicalSwitch::default()
    };
    let mut operations = vec![uplink.insert()];
    let tenants = machines.chunk_by(|one, next| one.address.switch == next.address.switch);
    for (tenant, members) in tenants.enumerate() {
        let (inner, side) = network::link(tenant);
        let switch = LogicalSwitch {
            uuid: network::switch_uuid(tenant),
            name: format!("ls{tenant}"),
            ports: [ports(members), vec![side.uuid]].concat(),
            ..LogicalSwitch::default()
        };
        operations.extend(members.iter().map(|it| port(*it).insert()));
        operations.extend([side.insert(), switch.insert(), dhcp(tenant).insert()]);
        let chassis = tenant % nodes.min(GATEWAYS) + 1;
        provider
            .ports
            .push(add_router(tenant, inner, chassis, &mut operations));
        let name = security_group(tenant);
        let rules = [
            ("from-lport", "ip4".to_owned()),
            ("to-lport", "icmp4".to_owned()),
            (
                "to-lport",
                format!("ip4.src == ${name}_ip4 && tcp.dst == {OPEN_PORT}"),
            ),
        ];
        let members = ports(members);
        operations.extend(group(&name, members, (1002, "allow-related"), &rules));
    }
    let rules = ["from-lport", "to-lport"].map(|direction| (direction, "ip".to_owned()));
    let all = ports(machines);
    operations.extend(group(DROP_GROUP, all, (1001, "drop"), &rules));
    operations.push(provider.insert());
    operations
}

/// Returns the port of a machine, which is bound to its node.
pub(super) fn port(Machine { pod, address, node }: Machine) -> LogicalSwitchPort {
    let node = format!("n{}", node + 1);
    LogicalSwitchPort {
        dhcpv4_options: Some(id::<DhcpOptions>(&address.switch.to_string())),
        options: map([(keys::REQUESTED_CHASSIS, &node)]),
        ..network::pod_port(pod, address)
    }
}

/// Returns the names of the port groups that each port of a tenant is in.
pub(super) fn groups(tenant: usize) -> Vec<String> {
    vec![security_group(tenant), DROP_GROUP.to_owned()]
}

/// Adds a tenant's router. Returns the port that the provider network needs for it.
fn add_router(
    tenant: usize,
    inner: LogicalRouterPort,
    chassis: usize,
    operations: &mut Vec<Operation>,
) -> Uuid {
    let (name, address) = (format!("gw{tenant}"), format!("172.16.1.{tenant}"));
    let chassis = GatewayChassis {
        uuid: id::<GatewayChassis>(&name),
        name: name.clone(),
        chassis_name: format!("n{chassis}"),
        priority: 1,
        ..GatewayChassis::default()
    };
    let outer = LogicalRouterPort {
        uuid: id::<LogicalRouterPort>(&name),
        name: name.clone(),
        mac: format!("0a:56:00:00:00:{tenant:02x}"),
        networks: [format!("{address}/16")].into(),
        gateway_chassis: vec![chassis.uuid],
        ..LogicalRouterPort::default()
    };
    let mut side = network::router_side(format!("provider-{name}"), &name);
    side.options.extend(map([("nat-addresses", "router")]));
    let nat = Nat {
        uuid: id::<Nat>(&name),
        kind: "snat".to_owned(),
        external_ip: address,
        logical_ip: format!("10.0.{tenant}.0/24"),
        ..Nat::default()
    };
    let route = LogicalRouterStaticRoute {
        uuid: id::<LogicalRouterStaticRoute>(&name),
        ip_prefix: "0.0.0.0/0".to_owned(),
        nexthop: "172.16.0.1".to_owned(),
        ..LogicalRouterStaticRoute::default()
    };
    let router = LogicalRouter {
        uuid: id::<LogicalRouter>(&name),
        name: format!("lr{tenant}"),
        ports: vec![inner.uuid, outer.uuid],
        nat: vec![nat.uuid],
        static_routes: vec![route.uuid],
        options: map([
            ("always_learn_from_arp_request", "false"),
            ("dynamic_neigh_routers", "true"),
        ]),
        ..LogicalRouter::default()
    };
    operations.extend([inner.insert(), outer.insert(), side.insert()]);
    operations.extend([chassis.insert(), nat.insert(), route.insert()]);
    operations.push(router.insert());
    side.uuid
}

fn dhcp(tenant: usize) -> DhcpOptions {
    let gateway = format!("10.0.{tenant}.1");
    DhcpOptions {
        uuid: id::<DhcpOptions>(&tenant.to_string()),
        cidr: format!("10.0.{tenant}.0/24"),
        options: map([
            ("server_id", &gateway),
            ("server_mac", &format!("0a:55:00:00:00:{tenant:02x}")),
            ("router", &gateway),
            ("lease_time", "43200"),
            ("mtu", "1442"),
        ]),
        ..DhcpOptions::default()
    }
}

/// Returns the operations for a port group, with an ACL for each direction and condition.
fn group(
    name: &str,
    ports: Vec<Uuid>,
    (priority, action): (i64, &str),
    rules: &[(&str, String)],
) -> Vec<Operation> {
    let acls = Vec::from_iter(rules.iter().map(|(direction, condition)| {
        let field = match *direction {
            "to-lport" => "outport",
            _ => "inport",
        };
        let match_expression = format!("{field} == @{name} && {condition}");
        Acl {
            uuid: id::<Acl>(&match_expression),
            priority,
            direction: (*direction).to_owned(),
            match_expression,
            action: action.to_owned(),
            ..Acl::default()
        }
    }));
    let group = PortGroup {
        uuid: id::<PortGroup>(name),
        name: name.to_owned(),
        ports,
        acls: acls.iter().map(|acl| acl.uuid).collect(),
        ..PortGroup::default()
    };
    let acls = acls.iter().map(Acl::insert);
    acls.chain([group.insert()]).collect()
}

fn security_group(tenant: usize) -> String {
    format!("pg{tenant}")
}

fn ports(machines: &[Machine]) -> Vec<Uuid> {
    machines
        .iter()
        .map(|it| network::port_uuid(it.pod))
        .collect()
}

fn id<T: Table>(name: &str) -> Uuid {
    RowId::<T>::derived(name).uuid()
}

fn map<const N: usize>(pairs: [(&str, &str); N]) -> BTreeMap<String, String> {
    pairs.map(|(key, value)| (key.into(), value.into())).into()
}

/// Number of nodes that have the provider network.
pub(super) const GATEWAYS: usize = 3;
pub(super) const PHYSICAL_NETWORK: &str = "physnet1";
/// Neutron's group for all ports with port security.
const DROP_GROUP: &str = "neutron_pg_drop";
