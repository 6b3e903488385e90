//! The rows that make the pods of an EgressIP (an *object*) leave the cluster with its addresses.
//!
//! A port group has the pods, a router policy reroutes their packets to the addresses, and a `NAT`
//! row for each address replaces their source. `edge/holders.rs` writes the rows of the nodes that
//! may have an address (docs/design/edge.md).

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use uuid::Uuid;
use weft_schema::RowId;
use weft_schema::internal::GroupRow;
use weft_schema::internal::holder::{EGRESS_IP, HOST_ADDRESSES, TUNNEL_ADDRESSES};
use weft_schema::nb::{LogicalRouterPolicy, Nat};

use crate::index::cluster::Cluster;
use crate::index::row::{Row, everything, owned, owned_texts};
use crate::index::settings::display_list;

/// Returns the group with the ports of the pods that an object applies to.
pub(super) fn group(object: &str, ports: &BTreeSet<Uuid>) -> Row {
    let row = GroupRow {
        uuid: group_id(object),
        name: group_name(object).into(),
        ports: ports.iter().copied().collect(),
        acls: Vec::new(),
        external_ids: owned_texts([(EGRESS_IP, object.into())]),
    };
    row.into()
}

pub(super) fn group_id(object: &str) -> Uuid {
    RowId::<GroupRow>::derived(&format!("_egress {object}")).uuid()
}

/// Returns a policy for each family in which an object has addresses.
pub(super) fn reroutes(object: &str, addresses: &[IpAddr]) -> Vec<Row> {
    let of_family = |is_ipv4| {
        let (ip, group) = (family(is_ipv4), group_name(object));
        let hops = addresses.iter().filter(|it| it.is_ipv4() == is_ipv4);
        let row = LogicalRouterPolicy {
            uuid: RowId::<LogicalRouterPolicy>::derived(&format!("{group} {ip}")).uuid(),
            priority: REROUTE,
            match_expression: format!("{ip}.src == ${group}_{ip}"),
            action: "reroute".to_owned(),
            nexthops: hops.map(IpAddr::to_string).collect(),
            external_ids: owned([(EGRESS_IP, object)]),
            ..LogicalRouterPolicy::default()
        };
        (!row.nexthops.is_empty()).then(|| row.into())
    };
    [true, false].into_iter().filter_map(of_family).collect()
}

/// Returns the translation to an address. It applies to every packet that a policy sends there.
pub(super) fn translation(object: &str, address: IpAddr) -> Row {
    let row = Nat {
        uuid: RowId::<Nat>::derived(&format!("_egress {address}")).uuid(),
        kind: "snat".to_owned(),
        external_ip: address.to_string(),
        logical_ip: everything(address.is_ipv4()),
        external_ids: owned([(EGRESS_IP, object)]),
        ..Nat::default()
    };
    row.into()
}

/// Returns the policies that let packets keep their route if they stay on the node or in the
/// cluster. A DNS cache on each node has a link-local address, or one of the Services' network.
pub(super) fn exceptions(is_ipv4: bool, cluster: &Cluster<'_>) -> Vec<Row> {
    let addresses = cluster.hosts.nodes().values().flat_map(|it| &it.listed);
    let inside = [
        &ON_NODES,
        cluster.migration.old_cidrs(),
        &cluster.settings.service_cidrs,
        &cluster.settings.reserved_cidrs,
        &cluster.settings.features.egress_exceptions,
    ];
    let networks = addresses.copied().map(IpNet::from).chain(inside.concat());
    let networks = networks.filter(|it| it.addr().is_ipv4() == is_ipv4);
    let networks = IpNet::aggregate(&networks.collect());
    let lists = networks.chunks(NETWORKS_MAX).map(display_list);
    // Without an API server, the nodes file has the tunnel addresses, and northd gets only names.
    let from_files = cluster.settings.derives_endpoints;
    let lists = lists.chain(from_files.then(|| format!("${TUNNEL_ADDRESSES}")));
    let lists = lists.chain([format!("${HOST_ADDRESSES}")]);
    let ip = family(is_ipv4);
    let policy = |(list, number): (String, i64)| {
        let row = LogicalRouterPolicy {
            uuid: RowId::<LogicalRouterPolicy>::derived(&format!("_nodes {ip} {number}")).uuid(),
            // Two lists may have the same address, and each needs a flow of its own.
            priority: EXCEPTION.saturating_add(number),
            match_expression: format!("{ip}.dst == {{{list}}}"),
            action: "allow".to_owned(),
            external_ids: owned([]),
            ..LogicalRouterPolicy::default()
        };
        Row::from(row)
    };
    lists.zip(0..).map(policy).collect()
}

/// The name of an object may have characters that a match does not allow.
fn group_name(object: &str) -> String {
    format!("egress_{}", group_id(object).simple())
}

const fn family(is_ipv4: bool) -> &'static str {
    if is_ipv4 { "ip4" } else { "ip6" }
}

/// Link-local addresses, and those that AWS uses in their place. Pods reach no link-local IPv6
/// address through their router.
const ON_NODES: [IpNet; 2] = [
    IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(169, 254, 0, 0)), 16),
    IpNet::new_assert(
        IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0)),
        32,
    ),
];
/// Priorities of the policies.
const REROUTE: i64 = 100;
const EXCEPTION: i64 = 101;
/// Most networks in one match. The compiler limits a match's text and its flows.
const NETWORKS_MAX: usize = 4096;
