//! Feeds northbound rows into the engine.
//!
//! Each row becomes an input *cell*: a value under a key in the incremental engine (`engine.rs`).
//! The engine computes only the cells that something needs, so a row also has *emissions*, which
//! exist for as long as the row has its content:
//!
//! - It puts members into relations. These serve as indexes, such as "switch ports by name" or "the
//!   switches that list this port".
//! - It demands the cells that parse the row and compile its flows.
//! - It requests numbers, such as the tunnel key of a datapath.
//!
//! Rows are not validated here. The demanded cells do that.
//!
//! A `CompiledUnit` is the cell with the flows of one piece of the network, such as a port. Each
//! `Contribution` here requests a number.

use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::internal::holder::addresses_in;
use weft_schema::internal::http::Direction;
use weft_schema::internal::{PASSTHRU, RowUpdate, SERVICE_NETWORKS, direct, vxlan};
use weft_schema::{keys, nb};

use super::residence::chassis;
use super::{router_port, switch_port, unserved};
use crate::cells::cell::{self, Contribution, Emission, Holder, Holding, Key, Reader, Value};
use crate::engine::only_in;
use crate::network::model::address;
use crate::output::compilation::unit::Unit;
use crate::policy::acl::model::{AddressSet, PortSet};
use crate::service::balancer::model::set_of_row;

/// Converts a change of the northbound database to the key and new value of an input cell.
pub(crate) fn change_of(change: RowUpdate) -> (Key, Option<Value>) {
    match change {
        RowUpdate::LogicalSwitch(uuid, row) => input(cell::SwitchRow(uuid), row),
        RowUpdate::LogicalSwitchPort(uuid, row) => input(cell::SwitchPortRow(uuid), row),
        RowUpdate::LogicalRouter(uuid, row) => input(cell::RouterRow(uuid), row),
        RowUpdate::LogicalRouterPort(uuid, row) => input(cell::RouterPortRow(uuid), row),
        RowUpdate::LogicalRouterStaticRoute(uuid, row) => input(cell::RouteRow(uuid), row),
        RowUpdate::LoadBalancer(uuid, row) => input(cell::BalancerRow(uuid), row),
        RowUpdate::LoadBalancerGroup(uuid, row) => input(cell::BalancerGroupRow(uuid), row),
        RowUpdate::LoadBalancerHealthCheck(uuid, row) => input(cell::HealthCheckRow(uuid), row),
        RowUpdate::GatewayChassis(uuid, row) => input(cell::GatewayChassisRow(uuid), row),
        RowUpdate::HaChassis(uuid, row) => input(cell::HaChassisRow(uuid), row),
        RowUpdate::HaChassisGroup(uuid, row) => input(cell::HaChassisGroupRow(uuid), row),
        RowUpdate::Nat(uuid, row) => input(cell::NatRow(uuid), row),
        RowUpdate::StaticMacBinding(uuid, row) => input(cell::MacBindingRow(uuid), row),
        RowUpdate::AddressSet(uuid, row) => input(cell::AddressSetRow(uuid), row),
        RowUpdate::Acl(uuid, row) => input(cell::AclRow(uuid), row),
        RowUpdate::PortGroup(uuid, row) => input(cell::PortGroupRow(uuid), row),
        RowUpdate::Meter(uuid, row) => input(cell::MeterRow(uuid), row),
        RowUpdate::MeterBand(uuid, row) => input(cell::MeterBandRow(uuid), row),
        RowUpdate::Bfd(uuid, row) => input(cell::BfdRow(uuid), row),
        RowUpdate::DhcpOptions(uuid, row) => input(cell::DhcpOptionsRow(uuid), row),
        RowUpdate::Dns(uuid, row) => input(cell::DnsRow(uuid), row),
        RowUpdate::ForwardingGroup(uuid, row) => input(cell::ForwardingGroupRow(uuid), row),
        RowUpdate::LogicalRouterPolicy(uuid, row) => input(cell::RouterPolicyRow(uuid), row),
        RowUpdate::Mirror(uuid, row) => input(cell::MirrorRow(uuid), row),
        RowUpdate::MirrorRule(uuid, row) => input(cell::MirrorRuleRow(uuid), row),
        RowUpdate::Qos(uuid, row) => input(cell::QosRow(uuid), row),
        RowUpdate::Sample(uuid, row) => input(cell::SampleRow(uuid), row),
        RowUpdate::SampleCollector(uuid, row) => input(cell::SampleCollectorRow(uuid), row),
        RowUpdate::SamplingApp(uuid, row) => input(cell::SamplingAppRow(uuid), row),
        // Only this option is taken, so that the row's frequently changing counters recompute
        // nothing.
        RowUpdate::NbGlobal(_, row) => {
            let is_set = row.is_some_and(|row| keys::is_true(&row.options, DEFAULT_DROP));
            input(cell::DefaultDrop, is_set.then_some(true))
        }
    }
}

fn input<C: Holding>(cell: C, row: Option<C::Value>) -> (Key, Option<Value>) {
    (cell.into(), row.map(C::hold))
}

/// Returns the emissions to add and those to remove when a row changes from `old` to `new`.
pub(crate) fn difference(
    old: Option<&Value>,
    new: Option<&Value>,
) -> (Vec<Emission>, Vec<Emission>) {
    // A list can have thousands of entries, of which few change. So compare the entries first, and
    // build emissions only for the difference. The database has sorted most lists.
    let [old_entries, new_entries] = [old, new].map(|row| {
        let mut entries = listed(row);
        entries.sort();
        entries.dedup();
        entries
    });
    let (before, after) = (emissions(old), emissions(new));
    let without = |all: &[Emission], others: &[Emission]| -> Vec<Emission> {
        all.iter()
            .filter(|emission| !others.contains(emission))
            .cloned()
            .collect()
    };
    let (mut added, mut removed) = match before.is_empty() {
        true => (after, before),
        false => (without(&after, &before), without(&before, &after)),
    };
    added.extend(only_in(&new_entries, &old_entries).flat_map(|it| it.emissions()));
    removed.extend(only_in(&old_entries, &new_entries).flat_map(|it| it.emissions()));
    (added, removed)
}

/// One entry of a list in a row, such as a port of a switch. The first field is the owner of the
/// list, and the second is the entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Listed {
    SwitchPort(Uuid, Uuid),
    /// The same, if the switch has DNS records.
    DnsClient(Uuid, Uuid),
    /// The same, if the switch carries frames with a VLAN tag.
    TaggedPort(Uuid, Uuid),
    RouterPort(Uuid, Uuid),
    Route(Uuid, Uuid),
    Nat(Uuid, Uuid),
    Policy(Uuid, Uuid),
    Balancer(Holder, Uuid),
    BalancerGroup(Holder, Uuid),
    /// A group, and a load balancer in it.
    BalancerOfGroup(Uuid, Uuid),
    PortOfGroup(Uuid, Uuid),
    AclOfGroup(Uuid, Uuid),
    AclOfSwitch(Uuid, Uuid),
    Qos(Uuid, Uuid),
    ForwardingGroup(Uuid, Uuid),
    /// A set of addresses, and one of them.
    Address(Uuid, IpNet),
}

impl Listed {
    fn emissions(self) -> Vec<Emission> {
        match self {
            Listed::SwitchPort(switch, port) => vec![
                Emission::member(cell::SwitchesOf(port), switch),
                Emission::Contribution(Contribution::Port(switch, port)),
            ],
            Listed::DnsClient(_, port) => {
                vec![demand_flows(Unit::DnsQueries(port))]
            }
            Listed::TaggedPort(switch, port) => {
                let units = [Unit::TaggedSwitch(switch), Unit::TaggedPort(port)];
                Vec::from(units.map(demand_flows))
            }
            Listed::RouterPort(router, port) => vec![
                Emission::member(cell::RoutersOf(port), router),
                Emission::Contribution(Contribution::Port(router, port)),
            ],
            Listed::Balancer(holder, balancer) => {
                vec![Emission::member(cell::HoldersOf(balancer), holder)]
            }
            Listed::BalancerGroup(holder, group) => {
                vec![Emission::member(cell::HoldersOfGroup(group), holder)]
            }
            Listed::BalancerOfGroup(group, balancer) => {
                vec![Emission::member(cell::GroupsOf(balancer), group)]
            }
            Listed::PortOfGroup(group, port) => vec![
                Emission::member(cell::GroupsOfPort(port), group),
                Emission::demand(cell::Enrolled(port)),
            ],
            Listed::AclOfGroup(group, acl) => {
                vec![Emission::member(
                    cell::OwnersOfAcl(acl),
                    PortSet::Group(group),
                )]
            }
            Listed::AclOfSwitch(switch, acl) => {
                vec![Emission::member(
                    cell::OwnersOfAcl(acl),
                    PortSet::Switch(switch),
                )]
            }
            Listed::Qos(switch, rule) => vec![
                Emission::member(cell::SwitchesOfQos(rule), switch),
                Emission::demand(cell::QosRule(rule)),
                demand_flows(Unit::Qos(rule)),
            ],
            Listed::ForwardingGroup(switch, group) => vec![
                Emission::member(cell::SwitchesOfForwarding(group), switch),
                Emission::member(cell::Obstacles(switch), cell::Obstacle::Rule),
                Emission::demand(cell::ForwardingClaims(group)),
                demand_flows(Unit::ForwardingGroup(group)),
            ],
            Listed::Address(set, address) => {
                let set = AddressSet::Named(set);
                let part = AddressSet::part(address);
                vec![
                    Emission::member(cell::AddressesIn(set, part), address),
                    demand_flows(Unit::AddressSet(set, part)),
                ]
            }
            Listed::Nat(router, nat) => vec![Emission::member(cell::RoutersOfNat(nat), router)],
            Listed::Policy(router, policy) => vec![
                Emission::member(cell::RoutersOfPolicy(policy), router),
                Emission::demand(cell::RouterPolicy(policy)),
                demand_flows(Unit::RouterPolicy(policy)),
            ],
            Listed::Route(router, route) => {
                vec![Emission::member(cell::RoutersOfRoute(route), router)]
            }
        }
    }
}

/// Returns the emission that makes the engine compile a unit and place its flows.
fn demand_flows(unit: Unit) -> Emission {
    Emission::demand(cell::CompiledUnit(unit))
}

/// Returns the entries of all lists in a row.
fn listed(row: Option<&Value>) -> Vec<Listed> {
    let Some(row) = row else {
        return Vec::new();
    };
    match row {
        Value::SwitchRow(row) => {
            let port = |port: &Uuid| Listed::SwitchPort(row.uuid, *port);
            let acl = |acl: &Uuid| Listed::AclOfSwitch(row.uuid, *acl);
            let acls = row.acls.iter().map(acl);
            let mut all: Vec<Listed> = row.ports.iter().map(port).chain(acls).collect();
            if !row.dns_records.is_empty() {
                all.extend(row.ports.iter().map(|it| Listed::DnsClient(row.uuid, *it)));
            }
            if keys::is_true(&row.other_config, PASSTHRU) {
                all.extend(row.ports.iter().map(|it| Listed::TaggedPort(row.uuid, *it)));
            }
            all.extend(row.qos_rules.iter().map(|it| Listed::Qos(row.uuid, *it)));
            let groups = row.forwarding_groups.iter();
            all.extend(groups.map(|it| Listed::ForwardingGroup(row.uuid, *it)));
            if let Some(set) = set_of_row(row) {
                let (balancers, groups) = (&row.load_balancer, &row.load_balancer_group);
                all.extend(held(Holder::Set(set), balancers, groups));
            }
            all
        }
        Value::RouterRow(row) => {
            let port = |port: &Uuid| Listed::RouterPort(row.uuid, *port);
            let route = |route: &Uuid| Listed::Route(row.uuid, *route);
            let ports = row.ports.iter().map(port);
            let nat = |nat: &Uuid| Listed::Nat(row.uuid, *nat);
            let routes = row.static_routes.iter().map(route);
            let mut all: Vec<Listed> = ports.chain(routes).chain(row.nat.iter().map(nat)).collect();
            all.extend(row.policies.iter().map(|it| Listed::Policy(row.uuid, *it)));
            let (balancers, groups) = (&row.load_balancer, &row.load_balancer_group);
            all.extend(held(Holder::Router(row.uuid), balancers, groups));
            all
        }
        Value::PortGroupRow(row) => {
            let port = |port: &Uuid| Listed::PortOfGroup(row.uuid, *port);
            let acl = |acl: &Uuid| Listed::AclOfGroup(row.uuid, *acl);
            let acls = row.acls.iter().map(acl);
            row.ports.iter().map(port).chain(acls).collect()
        }
        Value::AddressSetRow(row) => {
            let addresses = row.addresses.iter();
            let addresses = addresses.filter_map(|text| address::parse_prefix(text));
            let address = |address| Listed::Address(row.uuid, address);
            addresses.map(address).collect()
        }
        Value::BalancerGroupRow(row) => {
            let balancer = |balancer: &Uuid| Listed::BalancerOfGroup(row.uuid, *balancer);
            row.load_balancer.iter().map(balancer).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns an entry for each load balancer and each group of them that a switch or router lists.
fn held(holder: Holder, balancers: &[Uuid], groups: &[Uuid]) -> impl Iterator<Item = Listed> {
    let balancer = move |balancer: &Uuid| Listed::Balancer(holder, *balancer);
    let group = move |group: &Uuid| Listed::BalancerGroup(holder, *group);
    balancers
        .iter()
        .map(balancer)
        .chain(groups.iter().map(group))
}

/// Returns the emissions of a row, except those for the entries of its lists.
fn emissions(row: Option<&Value>) -> Vec<Emission> {
    let Some(row) = row else {
        return Vec::new();
    };
    match row {
        Value::SwitchRow(row) => {
            let mut all = vec![Emission::Contribution(Contribution::Datapath(row.uuid))];
            if (row.other_config).contains_key(weft_schema::internal::cover::POD_NETWORKS) {
                all.push(Emission::member(cell::PodNetworkSwitches, row.uuid));
            }
            if !row.dns_records.is_empty() {
                all.push(demand_flows(Unit::DnsRecords(row.uuid)));
            }
            if let Some(set) = set_of_row(row) {
                all.push(Emission::demand(cell::BalancerSet(set)));
                all.push(Emission::demand(cell::BalancedNodes(row.uuid)));
                let units = [Unit::BalancerSet(set), Unit::BalancedSwitch(row.uuid)];
                all.extend(units.map(demand_flows));
            }
            all
        }
        Value::BalancerRow(row) => {
            let mut all = vec![
                Emission::demand(cell::Balancer(row.uuid)),
                demand_flows(Unit::Balancer(row.uuid)),
            ];
            if row.options.contains_key(SERVICE_NETWORKS) {
                all.push(Emission::member(cell::NetworkRows, row.uuid));
            }
            all
        }
        Value::RouterRow(row) => {
            let mut all = vec![Emission::Contribution(Contribution::Datapath(row.uuid))];
            all.push(Emission::demand(cell::ResidentNode(row.uuid)));
            all.push(Emission::demand(cell::PlacedCandidates(row.uuid)));
            let is_balanced = !row.load_balancer.is_empty() || !row.load_balancer_group.is_empty();
            // The router requests its zone, not each NAT row. Requests are not counted, so the
            // removal of one row would release the zone that others still need.
            let translates = (!row.nat.is_empty() || is_balanced) && chassis(row).is_some();
            all.extend(translates.then_some(Emission::Contribution(Contribution::Zone(row.uuid))));
            all.extend(is_balanced.then_some(Emission::Contribution(Contribution::Set(row.uuid))));
            all.extend(is_balanced.then(|| demand_flows(Unit::BalancedRouter(row.uuid))));
            all
        }
        Value::SwitchPortRow(row) => {
            let mut all = vec![
                Emission::member(cell::SwitchPortsNamed(row.name.shared()), row.uuid),
                Emission::demand(cell::SwitchPort(row.uuid)),
            ];
            if row.kind != "router" {
                all.push(Emission::demand(cell::Place(row.uuid)));
                // A pod's port has no flows until it is bound, and then `Enrolled` demands them.
                // Other ports have ARP and ND replies even while they are unbound.
                if !row.external_ids.contains_key(keys::OWNER) {
                    all.push(demand_flows(Unit::Port(row.uuid)));
                }
            }
            let may_ask = ["", "external"].contains(&row.kind.as_str());
            let has_dhcp = row.dhcpv4_options.or(row.dhcpv6_options).is_some();
            if may_ask && has_dhcp {
                all.push(demand_flows(Unit::Dhcp(row.uuid)));
            }
            if row.kind == "external" && (has_dhcp || row.ha_chassis_group.is_some()) {
                all.push(Emission::demand(cell::ExternalNodes(row.uuid)));
            }
            if !row.mirror_rules.is_empty() {
                all.push(Emission::demand(cell::MirrorsOf(row.uuid)));
                all.push(demand_flows(Unit::Mirrored(row.uuid)));
            }
            if row
                .options
                .contains_key(crate::network::model::QOS_MAX_RATE)
            {
                all.push(Emission::Contribution(Contribution::Rule(row.uuid)));
                all.push(demand_flows(Unit::PortRate(row.uuid)));
            }
            if weft_schema::internal::cover::is_beside(row) {
                all.push(demand_flows(Unit::Covered));
            }
            if row.external_ids.contains_key(keys::IDENTITY) {
                all.push(Emission::demand(cell::Enrolled(row.uuid)));
            }
            match row.kind.as_str() {
                "localnet" => all.extend([
                    Emission::demand(cell::Plugs(row.uuid)),
                    demand_flows(Unit::Localnet(row.uuid)),
                ]),
                "localport" => all.push(Emission::demand(cell::Localport(row.uuid))),
                kind if switch_port::is_unserved(kind) => {
                    all.push(Emission::demand(cell::UnservedType(Arc::from(kind))));
                }
                _ => {}
            }
            let is_host = row.options.is_true(keys::HOST);
            let zone = row.external_ids.get(keys::ZONE).filter(|_| is_host);
            if let (Some(zone), Some(node)) = (zone, row.external_ids.get(keys::NODE)) {
                let key = cell::NodesInZone(Arc::from(zone));
                let node = crate::network::node::NodeName::from(node);
                all.push(Emission::member(key, node));
            }
            if let ("router", Some(peer)) = (row.kind.as_str(), row.options.get(keys::ROUTER_PORT))
            {
                all.push(Emission::member(
                    cell::SwitchSides(Arc::from(peer)),
                    row.uuid,
                ));
            }
            all
        }
        Value::RouterPortRow(row) => {
            let mut all = vec![
                Emission::member(
                    cell::RouterPortsNamed(Arc::from(row.name.as_str())),
                    row.uuid,
                ),
                Emission::demand(cell::ParsedRouterPort(row.uuid)),
                Emission::demand(cell::Connected(row.uuid)),
                demand_flows(Unit::RouterPort(row.uuid)),
            ];
            if !row.ipv6_ra_configs.is_empty() {
                all.push(Emission::demand(cell::Advertisement(row.uuid)));
            }
            if keys::is_true(&row.options, vxlan::OPTION) {
                all.push(Emission::member(cell::VxlanPorts, row.uuid));
            }
            if row
                .options
                .contains_key(weft_schema::internal::cilium::POD_NETWORKS)
            {
                all.push(Emission::member(cell::PodNetworkPorts, row.uuid));
            }
            if row.options.contains_key(direct::NETWORKS) {
                all.push(Emission::member(cell::DirectPorts, row.uuid));
                all.push(Emission::demand(cell::DirectRouter));
            }
            for network in router_port::addresses(row).networks {
                let network = network.trunc();
                all.push(Emission::demand(cell::SubnetPlacement(row.uuid, network)));
                all.push(demand_flows(Unit::Gateway(row.uuid, network)));
            }
            all
        }
        Value::NatRow(row) => vec![
            Emission::demand(cell::Nat(row.uuid)),
            demand_flows(Unit::Nat(row.uuid)),
        ],
        Value::AddressSetRow(row) => {
            let key = cell::AddressSetsNamed(Arc::from(row.name.as_str()));
            vec![
                Emission::member(key, row.uuid),
                Emission::demand(cell::CheckedSet(row.uuid)),
            ]
        }
        Value::PortGroupRow(row) => {
            let key = cell::PortGroupsNamed(Arc::from(row.name.as_str()));
            let proxy = (Direction::ALL.into_iter()).find(|it| it.replicas() == row.name.as_str());
            let flows = proxy.map(|it| demand_flows(Unit::Proxy(it)));
            Vec::from_iter([Emission::member(key, row.uuid)].into_iter().chain(flows))
        }
        Value::MeterRow(row) => {
            let key = cell::MetersNamed(Arc::from(row.name.as_str()));
            vec![Emission::member(key, row.uuid)]
        }
        Value::BfdRow(row) => vec![Emission::demand(cell::NextHopSession(row.uuid))],
        Value::SamplingAppRow(row) => vec![Emission::member(cell::SamplingApps, row.uuid)],
        Value::AclRow(row) => vec![Emission::demand(cell::Acl(row.uuid))],
        Value::MacBindingRow(row) => {
            let port = cell::MacBindingsOf(Arc::from(row.logical_port.as_str()));
            vec![
                Emission::member(port, row.uuid),
                demand_flows(Unit::MacBinding(row.uuid)),
            ]
        }
        Value::RouteRow(row) => vec![
            Emission::demand(cell::Route(row.uuid)),
            Emission::demand(cell::StaticPrefix(row.uuid)),
            demand_flows(Unit::Route(row.uuid)),
        ],
        Value::HaChassisGroupRow(row) if addresses_in(&row.external_ids).is_some() => vec![
            Emission::demand(cell::ParsedHolderGroup(row.uuid)),
            Emission::demand(cell::HolderGroup(row.uuid)),
        ],
        Value::UnservedSettings(unserved) => unserved::emissions(unserved),
        _ => Vec::new(),
    }
}

/// The name of a switch or router.
pub(crate) fn datapath_name(reader: &mut Reader<'_>, datapath: Uuid) -> Option<Arc<str>> {
    if let Some(switch) = reader.read(cell::SwitchRow(datapath)) {
        return Some(Arc::from(switch.name.as_str()));
    }
    let router = reader.read(cell::RouterRow(datapath))?;
    Some(Arc::from(router.name.as_str()))
}

/// Option of `NB_Global`: drops packets that match no ACL, on switches that have ACLs.
const DEFAULT_DROP: &str = "default_acl_drop";

/// Returns true if a switch carries frames with a VLAN tag.
pub(crate) fn passes_tags(reader: &mut Reader<'_>, switch: Uuid) -> bool {
    let row = reader.read(cell::SwitchRow(switch));
    row.is_some_and(|row| keys::is_true(&row.other_config, PASSTHRU))
}

/// Returns true if a router exists and is enabled.
pub(crate) fn router_is_on(reader: &mut Reader<'_>, router: Uuid) -> bool {
    let row = reader.read(cell::RouterRow(router));
    row.is_some_and(|row| row.enabled != Some(false))
}

/// Returns true if ARP and ND requests are answered only for ports that are bound to a node. This
/// is the case with `options:ignore_lsp_down=false`, which is not the default.
pub(crate) fn answers_bound_only(row: &nb::NbGlobal) -> bool {
    let value = row.options.get("ignore_lsp_down");
    value.is_some_and(|value| value.eq_ignore_ascii_case("false"))
}
