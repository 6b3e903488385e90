//! The intended differences from OVN, which docs/reference/neutron.md lists.
//!
//! Must not: excuse a reply from the wrong server, or to a request that a security group denies.

use std::net::IpAddr;

use ipnet::IpNet;

use super::cloud::{
    BALANCED, Cloud, FLOATING, FORWARDED, METAL, NODE_OF_METAL, OWN, PORTS, PUBLIC, Probe, Remote,
    SECOND, addresses_of, network_of, prefixes,
};
use super::site::Reply;
use crate::cases::witness::Over;

/// Returns the name of the difference that explains these replies.
pub(super) fn reason(
    cloud: &Cloud,
    probe: Probe,
    weft: Option<&Reply>,
    ovn: Option<&Reply>,
) -> Option<&'static str> {
    let Probe { from, to, kind, .. } = probe;
    if !cloud.has(to, kind) && kind != SECOND
        || weft.is_some_and(|it| !is_allowed(cloud, probe, it))
    {
        return None;
    }
    let [near, far] = [from, to].map(|it| cloud.router_of(it));
    let is_inside = near.is_some() && near.map(|it| it.0) == far.map(|it| it.0);
    let has_snat = far.is_some_and(|it| it.1.has_snat);
    let is_balanced = kind >= FORWARDED;
    let is_on_balanced_vlan = |machine| {
        let network = network_of(machine);
        let has_balancer = |it| cloud.has(it, FORWARDED) || cloud.has(it, BALANCED);
        network < PUBLIC
            && cloud.is_physical(network)
            && (0..9).any(|it| has_balancer(it) && cloud.is_near(it, network))
    };
    let holder = cloud
        .router_of(METAL)
        .filter(|it| it.1.gateways > 0)
        .map(|it| it.1.nodes[0]);
    let is_apart = !cloud.is_distributed && holder.is_some_and(|it| it != NODE_OF_METAL);
    let is_balanced_at_sender = network_of(from) < PUBLIC && cloud.is_near(to, network_of(from));
    let member = addresses_of(to, OWN)[usize::from(probe.at.is_ipv6())];
    let may_send_to_member = allows(cloud, (from, false), probe.over, (member, PORTS[0]));
    let only_weft = ovn.is_none();
    [
        (
            // OVN evaluates the sender's rules again for each packet, after the translation.
            "TCP to a balancer with a denied member",
            only_weft
                && probe.over == Over::Tcp
                && is_balanced
                && is_balanced_at_sender
                && !may_send_to_member,
        ),
        (
            "TCP on a balanced VLAN",
            only_weft && probe.over == Over::Tcp && [from, to].into_iter().any(is_on_balanced_vlan),
        ),
        (
            "a floating address without SNAT",
            only_weft && kind == FLOATING && is_inside && !has_snat,
        ),
        (
            "the address behind a floating one",
            only_weft && kind == OWN && !is_inside && probe.at.is_ipv4() && cloud.has(to, FLOATING),
        ),
        (
            "a member's own request",
            is_balanced && from == to && only_weft,
        ),
        (
            "a balancer for bare metal",
            is_balanced && from == METAL && (only_weft || network_of(to) == network_of(METAL)),
        ),
        (
            "bare metal apart from its router",
            only_weft && is_apart && [from, to].contains(&METAL),
        ),
        (
            "a member with a floating address",
            only_weft
                && is_balanced
                && !is_inside
                && cloud.is_distributed
                && cloud.has(to, FLOATING),
        ),
    ]
    .into_iter()
    .find_map(|(name, applies)| applies.then_some(name))
}

/// Returns whether the reply is from the right server, and both groups allow its request. A
/// member's own request needs no ingress rule.
fn is_allowed(cloud: &Cloud, probe: Probe, (server, source): &Reply) -> bool {
    let port = if probe.kind >= FORWARDED {
        PORTS[0]
    } else {
        probe.at.port()
    };
    *server == format!("m{}:{port}", probe.to)
        && allows(
            cloud,
            (probe.from, false),
            probe.over,
            (probe.at.ip(), probe.at.port()),
        )
        && (allows(cloud, (probe.to, true), probe.over, (*source, port))
            || probe.from == probe.to && probe.kind >= FORWARDED)
}

/// Returns whether the group of a machine allows a request. `port` is the server's.
fn allows(
    cloud: &Cloud,
    (machine, is_ingress): (u8, bool),
    over: Over,
    (peer, port): (IpAddr, u16),
) -> bool {
    let protocol = if over == Over::Tcp { "tcp" } else { "udp" };
    let group = cloud
        .ports
        .get(usize::from(machine))
        .and_then(|it| it.group);
    // No switch sees the packets of a physical machine at its port.
    let group = group.filter(|_| machine != METAL);
    group.is_none_or(|group| {
        cloud.groups[usize::from(group)].iter().any(|it| {
            let is_served = it.service == "ip"
                || it.service.starts_with(protocol)
                    && (port == 80 || !it.service.ends_with("== 80"));
            it.is_ingress == is_ingress && is_served && includes(cloud, it.remote, peer)
        })
    })
}

fn includes(cloud: &Cloud, remote: Remote, peer: IpAddr) -> bool {
    match remote {
        Remote::Any => true,
        Remote::Network(n) => prefixes(n, 0)
            .iter()
            .any(|it| it.parse().is_ok_and(|it: IpNet| it.contains(&peer))),
        Remote::Group(group) => (0..)
            .zip(&cloud.ports)
            .any(|(m, port)| port.group == Some(group) && addresses_of(m, OWN).contains(&peer)),
    }
}
