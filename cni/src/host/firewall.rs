//! The host's nftables table: it translates node ports, masquerades packets that leave the cluster,
//! and drops forged tunnel packets.
//!
//! ```text
//! prerouting   from a port of Open vSwitch (weft*, not weft0)      drop: a copy, since the userspace datapath has the packet
//!              not from weft0, to a local address in a network     mark the packet, which routes it to weft0: a program such as kube-vip
//!              of load balancers (also in output)                  has given the node a Service's address
//!              from weft0 to a count address                       redirect to this node: a health check of a load balancer
//!              to a socket of a program on the node                accept
//!              to a local address, node-port range except the      DNAT to 169.254.77.2, port kept
//!              ports of the node's own programs
//! output       the same, but not to 127.0.0.0/8 or ::1             the same
//!              from weft0 to a local address, from outside         mark the connection: a Service has kept the client's address. Mark the packet
//!                                                                  too, for reverse path filters
//! output       in such a connection                                mark the packet, which routes it back to weft0
//! input        UDP 6081 from weft0                                 drop: a pod sends to this node's tunnel port
//! forward      UDP 6081                                            drop: it could leave with this node's address
//!              with VXLAN: UDP 4789, also in input                 the same
//!              without encapsulation: to weft0, from another       drop: policies would take it for a pod's packet
//!              interface and an address of a pod
//!              without encapsulation: a TCP handshake from weft0   limit the segment size, because pods have a larger MTU than weft0
//!              to weft0, from the address of mesh probes           drop: policies would take it for the host's own packet
//!              from weft0 to weft0, to a network of Services       drop: the switch would balance it as the host's own packet
//! postrouting  to weft0, a TCP handshake                           limit the segment size to what fits through weft0
//!              to weft0, from cluster and join addresses,          masquerade: a pod uses a node port, or the host port of a pod, and
//!              if the host has changed the destination             the answer must return through this host. The source port tells switches that
//!                                                                  the packet is not the host's own, so that policies apply to it
//!              to weft0, from this node's other addresses          masquerade: programs on the node use the address of weft0. Packets that
//!                                                                  have it already are left to other tables, such as that of a service mesh
//!              to any other interface, from cluster, join and      masquerade
//!              masquerade addresses to none of them
//! ```
//!
//! *Programs of the node.* The kernel finds the socket that would receive a packet from outside, so
//! a program may start at any time. For packets from the node itself, see [`programs`]. Kernels
//! before 5.11 cannot find sockets. They have only a list with the ports of programs that ran
//! during the set-up.
//!
//! *Host ports of pods.* The translation comes after that of the CNI plugin `portmap`. With equal
//! priorities, the newer chain would run first.
//!
//! *Forged tunnel packets.* A switch accepts tunnel packets only from the addresses of nodes. So
//! the host must prevent that other senders use its own address. A forwarded packet could get this
//! address from a masquerade rule, so the host forwards no packet to the tunnel port. It also drops
//! packets from pods to its own tunnel port. Programs in the node's own network namespace are
//! trusted like the node: their packets cannot be distinguished from the kernel's tunnel packets,
//! which have the same socket owner as the packet inside them.
//!
//! The table is replaced as a whole, in one transaction. Existing connections keep their
//! translation.
//!
//! Other tables may still drop what this one accepts: container engines and firewalls often forward
//! only known traffic. So if iptables has a `FORWARD` chain, rules at its beginning accept packets
//! from and to weft0.
//!
//! `weft0` is the host's interface to the switch. *Cluster* addresses are those of pods, and *join*
//! addresses are those of the hosts' `weft0`. A *count address* encodes the answer to a health
//! check (`schema/src/node_health.rs`). *Mesh probes* are the kubelet's probes, with the source
//! address that Istio's ambient mode gives them.
//!
//! Must not: depend on a Service, a pod or a node; change more of another table than these rules.

mod blocked;
pub(super) mod migration;
mod neighbours;
mod programs;
mod replies;
mod strays;

use std::{io, net::IpAddr, ops::RangeInclusive, process::Stdio, time::Duration};

use ipnet::IpNet;
use tokio::{io::AsyncWriteExt, process::Command, time::timeout};
use weft_schema::internal::{
    settings::{Blocked, Encapsulation},
    vxlan,
};
use weft_schema::{host_ports::Ports, node_health, service};

use super::INTERFACE;
use crate::{Error, link::Detour};

/// Parameters of the table.
pub(super) struct Rules<'a> {
    /// Networks of the addresses of pods and hosts.
    pub own: &'a [IpNet],
    /// Range of node ports.
    pub node_ports: &'a RangeInclusive<u16>,
    /// Ports of the node's own programs in this range.
    pub kept: &'a Ports,
    /// Mark of answers that must return through weft0, for connections and packets. The whole value
    /// is compared, because other programs may set single bits.
    pub answers: u32,
    /// Networks of load balancers.
    pub pools: &'a Detour,
    /// Mark of packets to addresses in these networks that the node has itself.
    pub diverted: u32,
    /// The interfaces at which packets of other load balancers arrive, and the mark of these.
    pub strays: (&'a [&'a str], u32),
    /// The way in which packets between pods cross nodes.
    pub encapsulation: Encapsulation,
    /// Networks of the addresses of pods.
    pub pods: &'a [IpNet],
    /// Networks of the addresses of all Services.
    pub services: &'a [IpNet],
    /// Networks of the addresses of hosts.
    pub join: &'a [IpNet],
    /// Destinations that pods must not reach.
    pub blocked: &'a [Blocked],
    /// The pod network that weft is replacing.
    pub old: Option<&'a migration::OldNetwork>,
}

/// Creates or replaces the table.
pub(super) async fn apply(rules: &Rules<'_>) -> Result<(), Error> {
    let beside = |old| migration::text(old, rules.own, rules.services);
    let beside = rules.old.map(beside).unwrap_or_default() + &against_returns(rules.services);
    let beside =
        beside + &neighbours::text(rules.pools, rules.diverted) + &blocked::text(rules.blocked);
    let beside = beside + &strays::text(rules.strays.0, rules.strays.1);
    let beside = match rules.encapsulation {
        Encapsulation::Geneve => beside,
        Encapsulation::Vxlan => beside + &against_forged_vxlan(),
        Encapsulation::None => beside + &beside_direct_path(rules.pods),
    };
    let table = |sockets| deletion() + &text(rules, sockets) + &diversion(rules) + &beside;
    let what = "creation of the packet filter table";
    // An older kernel refuses the rules that find sockets. The table then has only the list of
    // ports.
    let create = async |more: String| match nft(what, &(table(Sockets::Found) + &more)).await {
        Ok(()) => Ok(()),
        Err(_) => nft(what, &(table(Sockets::Listed) + &more)).await,
    };
    if let Err(error) = create(health_checks()).await {
        create(String::new()).await?;
        tracing::warn!(%error, "health checks of load balancers need the kernel module nft_redir");
    }
    if let Err(error) = nft(what, &programs::text(rules.node_ports)).await {
        tracing::warn!(%error, "this node will not reach its own programs that start later on a node port; that needs Linux 5.11 and the modules nft_dup_ipv4 and nft_dup_ipv6");
    }
    if let Err(error) = nft(what, &replies::text(rules.join, &rules.pools.networks)).await {
        tracing::warn!(%error, "UDP servers of this node must bind to an address to reply to its pods; otherwise they need Linux 5.11");
    }
    for family in FAMILIES {
        let there = rules_of_weft0(family).await?;
        if there.is_some_and(|rules| rules.is_empty()) {
            let ways = ["iifname", "oifname"];
            let rule = |way| {
                format!(
                    "insert rule {family} filter FORWARD {way} \"{INTERFACE}\" counter accept\n"
                )
            };
            let text: String = ways.into_iter().map(rule).collect();
            nft("creation of the rules in FORWARD", &text).await?;
        }
    }
    Ok(())
}

/// Returns the commands that mark packets to Services with an address that the node has itself.
fn diversion(rules: &Rules<'_>) -> String {
    let mark = format!("{:#010x}", rules.diverted);
    let mut text = String::new();
    // The address may be the node's own public one, so SSH and Kubernetes keep their ports.
    let served = |protocol: &str| {
        let kept = weft_schema::host_ports::within(&(1..=u16::MAX)).into_iter();
        let kept = kept.filter(|(of, _)| *of == protocol);
        let kept: Vec<String> = kept.map(|(_, port)| port.to_string()).collect();
        format!("{protocol} dport != {{ {} }}", kept.join(", "))
    };
    for network in &rules.pools.networks {
        let family = family_of(network.addr());
        let local = format!("{family} daddr {network} fib daddr type local ct direction original");
        // Pings and neighbour discovery stay with the node. ICMP errors follow their connection.
        let kinds = ["meta l4proto sctp", "ct state related"].map(str::to_owned);
        for packets in ["tcp", "udp"].map(served).into_iter().chain(kinds) {
            let rule = format!("{local} {packets} meta mark set {mark}\n");
            text += &format!("add rule inet {TABLE} clients iifname != \"{INTERFACE}\" {rule}");
            text += &format!("add rule inet {TABLE} answers {rule}");
        }
    }
    if !text.is_empty() {
        for chain in ["node_ports", "own_node_ports"] {
            text += &format!("insert rule inet {TABLE} {chain} meta mark {mark} return\n");
        }
    }
    text
}

/// Returns the commands that keep packets for Services from returning to the switch.
///
/// A switch passes such a packet to the host if it has no Service with that address and port. If it
/// has one when the packet returns, the endpoint would get the packet from the host's address, and
/// the policies for the pod would not apply.
fn against_returns(services: &[IpNet]) -> String {
    let mut text =
        format!("add chain inet {TABLE} returns {{ type filter hook forward priority filter; }}\n");
    for (family, set) in sets(services) {
        text += &format!(
            "add rule inet {TABLE} returns iifname \"{INTERFACE}\" oifname \"{INTERFACE}\" {family} daddr {set} drop\n"
        );
    }
    text
}

/// Returns the commands that protect the port of VXLAN like that of Geneve.
fn against_forged_vxlan() -> String {
    let drop = format!("udp dport {} drop", vxlan::PORT);
    format!(
        "add rule inet {TABLE} tunnel_from_pod iifname \"{INTERFACE}\" {drop}
add rule inet {TABLE} tunnel_forwarded {drop}\n"
    )
}

/// Returns the commands that a node needs if packets between these networks take no tunnel.
fn beside_direct_path(pods: &[IpNet]) -> String {
    let rule = format!("add rule inet {TABLE} direct iifname");
    let mut text = format!(
        "add chain inet {TABLE} direct {{ type filter hook forward priority filter; }}
{rule} \"{INTERFACE}\" tcp flags syn tcp option maxseg size set rt mtu\n"
    );
    for (family, set) in sets(pods) {
        text += &format!(
            "{rule} != \"{INTERFACE}\" oifname \"{INTERFACE}\" {family} saddr {set} drop\n"
        );
    }
    text
}

/// Returns whether a rule can have the name of an interface between quotes.
pub(super) fn is_quotable(name: &str) -> bool {
    !name.contains(['"', '\\'])
}

/// Returns the name of an address's family in nftables.
pub(super) fn family_of(address: IpAddr) -> &'static str {
    if address.is_ipv4() { "ip" } else { "ip6" }
}

/// Returns the set of those networks that are of a family. `None` if there are none.
fn set_of(family: &str, networks: &[IpNet]) -> Option<String> {
    let networks = IpNet::aggregate(&networks.to_vec());
    let own = networks.iter().filter(|it| family_of(it.addr()) == family);
    let own = Vec::from_iter(own.map(ToString::to_string));
    (!own.is_empty()).then(|| format!("{{ {} }}", own.join(", ")))
}

/// Returns each family that has one of these networks, with the set of its networks.
pub(super) fn sets(networks: &[IpNet]) -> impl Iterator<Item = (&'static str, String)> {
    let with_set = move |family: &'static str| Some((family, set_of(family, networks)?));
    FAMILIES.into_iter().filter_map(with_set)
}

/// Returns the commands that deliver connections to count addresses to this node.
fn health_checks() -> String {
    let [first, last] = [0, u8::MAX].map(node_health::addresses);
    let port = service::HEALTH_PORT;
    let rule = |((family, first), last)| {
        format!(
            "insert rule inet {TABLE} node_ports iifname \"{INTERFACE}\" {family} daddr {first}-{last} tcp dport {port} redirect\n"
        )
    };
    FAMILIES
        .into_iter()
        .zip(first)
        .zip(last)
        .map(rule)
        .collect()
}

/// Removes the table, if it exists.
pub(super) async fn remove() -> Result<(), Error> {
    nft("removal of the packet filter table", &deletion()).await?;
    for family in FAMILIES {
        for handle in rules_of_weft0(family).await?.into_iter().flatten() {
            let text = format!("delete rule {family} filter FORWARD handle {handle}\n");
            nft("removal of the rules in FORWARD", &text).await?;
        }
    }
    Ok(())
}

/// Returns the commands that delete weft's tables. Each is declared first, because deleting a
/// missing table is an error.
fn deletion() -> String {
    let families = ["inet"].into_iter().chain(FAMILIES);
    let tables = families.map(|family| (family, TABLE));
    let delete = |(family, name)| format!("table {family} {name}\ndelete table {family} {name}\n");
    let tables = tables.chain([("inet", migration::TABLE)]);
    tables.map(delete).collect()
}

/// Returns the handles of the rules about weft0 in the iptables chain `FORWARD`. `None` if there is
/// no such chain.
async fn rules_of_weft0(family: &str) -> Result<Option<Vec<u64>>, Error> {
    let words = ["--handle", "list", "chain", family, "filter", "FORWARD"];
    let output = program().args(words).stdin(Stdio::null()).output().await;
    let output = output.map_err(missing("listing of the rules in FORWARD"))?;
    if !output.status.success() {
        return Ok(None);
    }
    let text = String::from_utf8_lossy(&output.stdout);
    let name = format!("\"{INTERFACE}\"");
    let own = text.lines().filter(|line| line.contains(&name));
    let handle = |line: &str| line.rsplit_once("# handle ")?.1.trim().parse().ok();
    Ok(Some(own.filter_map(handle).collect()))
}

/// How the table recognises packets to programs of the node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sockets {
    /// The kernel finds the socket.
    Found,
    /// By a list of ports alone.
    Listed,
}

fn text(rules: &Rules<'_>, sockets: Sockets) -> String {
    let ports = format!("{}-{}", rules.node_ports.start(), rules.node_ports.end());
    let mut to_node_ports = String::new();
    for protocol in ["tcp", "udp"] {
        let kept = rules.kept.iter().filter(|(of, _)| *of == protocol);
        let kept: Vec<String> = kept.map(|(_, port)| port.to_string()).collect();
        if !kept.is_empty() {
            to_node_ports += &format!(
                "        {protocol} dport {{ {} }} return\n",
                kept.join(", ")
            );
        }
    }
    let mut from_this_node = to_node_ports.clone();
    if sockets == Sockets::Found {
        to_node_ports.insert_str(0, "        socket wildcard { 0, 1 } accept\n");
    }
    let (mut from_here, mut masquerade) = (String::new(), String::new());
    let mut from_clients = String::new();
    let answers = format!("{:#010x}", rules.answers);
    let families = [
        (
            "ip",
            "ipv4",
            "127.0.0.0/8",
            IpAddr::V4(service::NODE_PORTS.0),
            IpAddr::V4(service::MASQUERADE.0),
        ),
        (
            "ip6",
            "ipv6",
            "::1",
            IpAddr::V6(service::NODE_PORTS.1),
            IpAddr::V6(service::MASQUERADE.1),
        ),
    ];
    for (family, name, loopback, node_ports, host) in families {
        let local = format!(
            "meta nfproto {name} fib daddr type local meta l4proto {{ tcp, udp, sctp }} th dport {ports} dnat {family} to {node_ports}"
        );
        to_node_ports += &format!("        {local}\n");
        from_this_node += &format!("        {family} daddr != {loopback} {local}\n");
        let own: Vec<String> = rules
            .own
            .iter()
            .filter(|network| network.addr().is_ipv4() == host.is_ipv4())
            .map(ToString::to_string)
            .collect();
        if !own.is_empty() {
            let own = own.join(", ");
            let forwarded = format!(
                "        oifname \"{INTERFACE}\" {family} saddr {{ {own} }} ct status dnat"
            );
            let ports = format!("{}-65535", service::FORWARDED);
            from_here += &format!("{forwarded} udp sport {} masquerade\n", service::PROBES);
            from_here +=
                &format!("{forwarded} meta l4proto {{ tcp, udp, sctp }} masquerade to :{ports}\n");
            from_here += &format!("{forwarded} masquerade\n");
            from_here +=
                &format!("        oifname \"{INTERFACE}\" {family} saddr {{ {own} }} return\n");
        }
        let sources = [own.clone(), vec![host.to_string()]].concat().join(", ");
        let elsewhere = match own.is_empty() {
            true => String::new(),
            false => format!("{family} daddr != {{ {} }} ", own.join(", ")),
        };
        masquerade += &format!("        {family} saddr {{ {sources} }} {elsewhere}masquerade\n");
        from_clients += &format!(
            "        iifname \"{INTERFACE}\" ct direction original fib daddr type local {family} saddr != {{ {sources} }} ct mark set {answers} meta mark set {answers}\n"
        );
    }
    let [probes4, probes6] = weft_schema::internal::MESH_PROBES;
    format!(
        r#"table inet {TABLE} {{
    chain copies {{
        type filter hook prerouting priority raw; policy accept;
        iifname "weft*" iifname != "{INTERFACE}" drop
    }}
    chain node_ports {{
        type nat hook prerouting priority {TRANSLATION}; policy accept;
{to_node_ports}    }}
    chain own_node_ports {{
        type nat hook output priority {TRANSLATION}; policy accept;
{from_this_node}    }}
    chain clients {{
        type filter hook prerouting priority mangle; policy accept;
        iifname "{INTERFACE}" meta mark {answers} meta mark set 0
{from_clients}    }}
    chain answers {{
        type route hook output priority mangle; policy accept;
        ct mark {answers} meta mark set {answers}
    }}
    chain segments {{
        type filter hook postrouting priority mangle; policy accept;
        oifname "{INTERFACE}" tcp flags syn tcp option maxseg size set rt mtu
    }}
    chain tunnel_from_pod {{
        type filter hook input priority filter; policy accept;
        iifname "{INTERFACE}" udp dport {TUNNEL_PORT} drop
    }}
    chain tunnel_forwarded {{
        type filter hook forward priority filter; policy accept;
        udp dport {TUNNEL_PORT} drop
    }}
    chain false_probes {{
        type filter hook forward priority filter; policy accept;
        oifname "{INTERFACE}" ip saddr {probes4} drop
        oifname "{INTERFACE}" ip6 saddr {probes6} drop
    }}
    chain way_out {{
        type nat hook postrouting priority srcnat; policy accept;
{from_here}        oifname "{INTERFACE}" fib saddr type local masquerade
        oifname "{INTERFACE}" return
{masquerade}    }}
}}
"#
    )
}

/// Runs `nft -f` in the calling thread's network namespace. It applies all rules or none.
pub(super) async fn nft(what: &'static str, text: &str) -> Result<(), Error> {
    let failed = |message: String| Error::Firewall { what, message };
    let child = program()
        .args(["-f", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn();
    let mut child = child.map_err(missing(what))?;
    let mut stdin = child.stdin.take();
    let run = async {
        if let Some(stdin) = &mut stdin {
            stdin.write_all(text.as_bytes()).await?;
        }
        drop(stdin);
        child.wait_with_output().await
    };
    let output = timeout(TIMEOUT, run)
        .await
        .map_err(|_| failed(format!("nft has not ended after {TIMEOUT:?}")))?
        .map_err(|error| failed(format!("nft: {error}")))?;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let errors: Vec<&str> = errors.lines().map(str::trim).collect();
    Err(failed(format!("nft: {}", errors.join(" "))))
}

/// Returns the command `nft`. Its usual directories are added to the search path, since a user's
/// may lack them.
fn program() -> Command {
    let path = std::env::var("PATH").unwrap_or_default();
    let mut nft = Command::new("nft");
    nft.env("PATH", format!("{path}:/usr/local/sbin:/usr/sbin:/sbin"));
    nft.kill_on_drop(true);
    nft
}

fn missing(what: &'static str) -> impl FnOnce(io::Error) -> Error {
    move |error| {
        let message = match error.kind() {
            io::ErrorKind::NotFound => {
                "the program nft is missing; install it with: apt-get install nftables".to_owned()
            }
            _ => format!("nft: {error}"),
        };
        Error::Firewall { what, message }
    }
}

/// Names of the address families in nftables.
const FAMILIES: [&str; 2] = ["ip", "ip6"];
pub(super) const TABLE: &str = "weft";
/// Priority of the translation of node ports: after `dstnat`, which is -100.
const TRANSLATION: i32 = -98;
/// Port of Geneve (RFC 8926 §3.3).
const TUNNEL_PORT: u16 = 6081;
const TIMEOUT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    fn rules_for(own: &[&str]) -> String {
        rules_with(own, &Ports::new())
    }

    fn rules_with(own: &[&str], kept: &Ports) -> String {
        let own: Vec<IpNet> = own.iter().map(|network| network.parse().unwrap()).collect();
        let rules = Rules {
            own: &own,
            node_ports: &(30000..=32767),
            kept,
            answers: 0x77,
            pools: &Detour::default(),
            diverted: 0x78,
            strays: (&[], 0x79),
            encapsulation: Encapsulation::Geneve,
            pods: &[],
            services: &[],
            join: &[],
            blocked: &[],
            old: None,
        };
        text(&rules, Sockets::Listed)
    }

    #[test]
    fn ports_of_the_nodes_own_programs_are_not_translated() {
        let kept = Ports::from([("tcp", 30022), ("tcp", 31000), ("udp", 30053)]);
        let text = rules_with(&["10.128.0.0/14"], &kept);
        for chain in ["node_ports", "own_node_ports"] {
            let (_, chain) = text.split_once(&format!("chain {chain} {{")).unwrap();
            let (before, _) = chain.split_once("dnat").unwrap();
            assert!(
                before.contains("tcp dport { 30022, 31000 } return"),
                "{text}"
            );
            assert!(before.contains("udp dport { 30053 } return"), "{text}");
        }
        assert!(!rules_for(&["10.128.0.0/14"]).contains("dport {"));
    }

    #[test]
    fn packets_that_leave_the_cluster_are_masqueraded_in_each_family() {
        let text = rules_for(&["10.128.0.0/14", "fd00::/64", "100.64.0.0/16"]);
        for line in [
            "ip saddr { 10.128.0.0/14, 100.64.0.0/16, 169.254.77.3 } ip daddr != { 10.128.0.0/14, 100.64.0.0/16 } masquerade",
            "ip6 saddr { fd00::/64, fd69:77::3 } ip6 daddr != { fd00::/64 } masquerade",
            "ip saddr != { 10.128.0.0/14, 100.64.0.0/16, 169.254.77.3 } ct mark set 0x00000077",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
    }

    #[test]
    fn a_family_without_networks_has_no_empty_set() {
        let text = rules_for(&["10.128.0.0/14"]);
        assert!(
            text.contains("ip6 saddr { fd69:77::3 } masquerade"),
            "{text}"
        );
        assert!(!text.contains("{  }"), "{text}");
    }
}
