//! OpenFlow tables outside the logical pipelines.
//!
//! The logical pipelines are the stages of switches and routers (`stage.rs`). The tables here carry
//! packets between them and ports or tunnels, or serve the stages as subroutines. Other files
//! define *holder* (`edge/holder.rs`), *identity* (`policy/identity.rs`), the *record*
//! (`policy/record.rs`) and *generation* (`output/compilation/generation.rs`).

use std::fmt;

/// Number of an OpenFlow table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TableId(u8);

impl TableId {
    /// Creates the number of a table.
    #[must_use]
    pub const fn new(number: u8) -> TableId {
        TableId(number)
    }

    /// Returns the number.
    #[must_use]
    pub const fn get(self) -> u8 {
        self.0
    }
}

impl fmt::Display for TableId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// A table that belongs to no logical pipeline.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PhysicalTable {
    /// Number of the table.
    pub id: TableId,
    /// Name in `docs/design/pipeline.md`.
    pub name: &'static str,
    /// Description of the table's job.
    pub job: &'static str,
}

/// Entry of every packet.
pub const CLASSIFY: TableId = TableId(0);
/// Entry of packets from a known node's tunnel.
pub const TUNNEL_IN: TableId = TableId(1);
/// Writes the identity of the sender into a packet. Called before the packet enters the tunnel.
pub const SENDER: TableId = TableId(2);
/// Sends one copy of a flood into the tunnel, unless it is addressed to this node.
pub(crate) const COPY: TableId = TableId(3);
/// Lists the ports that machines have opened on the target of a migration. The switch itself learns
/// the flows of this table.
pub(crate) const ACTIVATED: TableId = TableId(7);
/// Sends a packet to its egress port or group, on this node or on others.
pub const OUTPUT: TableId = TableId(64);
/// Finds the endpoint of a client with session affinity, and connections that have ended. Called
/// from the stages that select endpoints. The switch itself learns the flows of this table.
pub const AFFINITY: TableId = TableId(65);
/// Follows [`AFFINITY`]: sends the packet to the client's endpoint, or selects one if the client
/// has none.
pub const ENDPOINT: TableId = TableId(66);
/// Stores a selected endpoint in [`AFFINITY`].
pub const LEARN: TableId = TableId(67);
/// Tracks possible answers of endpoints. Called from `ls_out_pre_lb`.
pub const ANSWER: TableId = TableId(68);
/// Follows [`ANSWER`], when the state of the connection is known.
pub const KNOWN: TableId = TableId(69);
/// Makes connection tracking forget an ended connection.
pub const FORGET: TableId = TableId(70);
/// Finds the MACs of neighbours that no port lists. Called from `lr_in_arp_resolve`. The switch
/// itself learns the flows of this table.
pub const NEIGHBOUR: TableId = TableId(71);
/// Follows the egress pipelines: sends the packet out of the port, or into the peer datapath.
pub const DELIVER: TableId = TableId(112);
/// Follows [`NEIGHBOUR`]: continues if the MAC is known. Otherwise the controller asks the network
/// for it.
pub const RESOLVED: TableId = TableId(113);
/// Answers a copy of a packet that is longer than tunnels carry. Called from
/// `ls_in_check_port_sec`.
pub const TOO_LONG: TableId = TableId(114);
/// Tracks packets to a virtual address. Called from `ls_in_pre_stateful`.
pub const REQUEST: TableId = TableId(115);
/// Lets the later fragments of a datagram wait for the first one. Called from stages that need
/// ports.
pub const FRAGMENTS: TableId = TableId(116);
/// Sends the controller's announcements of addresses, and the answers for a held address.
pub const ANNOUNCE: TableId = TableId(117);
/// Lets the later fragments follow the first one. Called from [`FRAGMENTS`].
pub const RELEASE: TableId = TableId(118);
/// Follows [`FRAGMENTS`]: continues in the stage that needs the whole datagram.
pub const RESUME: TableId = TableId(119);
/// Compares the generation of a connection with that of the node's ACLs.
pub(crate) const GENERATION: TableId = TableId(120);
/// Gives a reply the fields of the client's packets, so that ACLs can be evaluated for it.
pub(crate) const REVERSE: TableId = TableId(121);
/// Reverts [`REVERSE`].
pub(crate) const RESTORE: TableId = TableId(122);
/// Follows a group that has chosen the holder of an address.
pub(crate) const HOLDER: TableId = TableId(123);
/// Follows a policy that reroutes a packet to the holder of an egress address.
pub(crate) const REROUTE: TableId = TableId(124);
/// Follows the connection tracking of an egress address.
pub(crate) const TRANSLATED: TableId = TableId(125);
/// Finds the first packets of connections for the record. Called where a packet is delivered,
/// denied or load-balanced.
pub(crate) const OPENING: TableId = TableId(126);
/// Counts or reports a first packet. Called from [`OPENING`]. Sessions install its entries.
pub(crate) const SEEN: TableId = TableId(127);
/// Samples a new connection for IPFIX collectors. Called from the verdict of an ACL.
pub(crate) const SAMPLE: TableId = TableId(128);
/// Follows the recirculation of a router's reply to a ping.
pub(crate) const ECHO_ROUTED: TableId = TableId(148);
/// The same for a link-local address of a router, for which a switch replies.
pub(crate) const ECHO_SWITCHED: TableId = TableId(149);
/// Has a flow for as long as a controller replies to DNS queries. Its session renews it.
pub(crate) const ATTENDANCE: TableId = TableId(150);
/// Follows [`ATTENDANCE`]: pauses a DNS query for the controller, or passes it on.
pub(crate) const DNS_QUERY: TableId = TableId(151);
/// Counts a later packet of a connection. Called from [`OPENING`]. Sessions install its entries.
pub(crate) const ONGOING: TableId = TableId(152);
/// Lists the connections that have found no entry. The switch itself learns these flows.
pub(crate) const NOTES: TableId = TableId(153);
/// Follows [`NOTES`]: adds the connection to it.
pub(crate) const NOTE: TableId = TableId(154);
/// Follows [`NOTE`]: adds the connection's port to [`NOTES`] if that table is full.
pub(crate) const OVERFLOW: TableId = TableId(155);
/// Holds the digests of the other tables and of the groups. No packet reaches it.
pub(crate) const MARKERS: TableId = TableId(156);
/// Finds the replica of the proxy for a client's packet (`policy/acl/flow/detour.rs`).
pub(crate) const FIRST_LEG: TableId = TableId(157);
/// Follows the group that has chosen a replica: stores it with the connection.
pub(crate) const CHOSEN: TableId = TableId(158);
/// Follows the look-up of a packet that may belong to a connection of the proxy.
pub(crate) const WHICH_LEG: TableId = TableId(159);
/// Sends a packet to the node of its replica.
pub(crate) const TO_PROXY: TableId = TableId(160);
/// Sends a replica's packet to the node of the pod with the rule.
pub(crate) const TO_POD: TableId = TableId(161);
/// Lets that packet into the switch of the pod.
pub(crate) const FROM_PROXY: TableId = TableId(162);
/// Lets a packet from another pod network into the egress pipeline of a covered port.
pub(crate) const ARRIVAL: TableId = TableId(163);

/// Returns true if the flows of this table are learned or expire. The compiler does not know them,
/// so weft neither compares nor removes them.
#[must_use]
pub const fn is_learnt(number: u8) -> bool {
    matches!(
        TableId(number),
        AFFINITY | NEIGHBOUR | ATTENDANCE | ACTIVATED | NOTES
    )
}

/// All tables outside the logical pipelines.
pub const ALL: &[PhysicalTable] = &[
    PhysicalTable {
        id: CLASSIFY,
        name: "classify",
        job: "sets the datapath and the logical ports, by OpenFlow port or by the sending node of a tunnel packet; drops unknown ones",
    },
    PhysicalTable {
        id: TUNNEL_IN,
        name: "tunnel_in",
        job: "packets from other nodes: continues at their port, at the look-up of their MAC, or in the router's egress pipeline, which finds the port",
    },
    PhysicalTable {
        id: SENDER,
        name: "sender",
        job: "called before a packet enters the tunnel: replaces its source MAC with the identity of its sender, if it has one; tunnel_in reverses this. Measures frames of physical networks",
    },
    PhysicalTable {
        id: COPY,
        name: "copy",
        job: "called for each node of a flood: sends a copy into the tunnel, unless that is this node",
    },
    PhysicalTable {
        id: ACTIVATED,
        name: "activated",
        job: "called for a port on the target of a migration: opens it if the machine has announced itself there; the switch learns these flows itself",
    },
    PhysicalTable {
        id: OUTPUT,
        name: "output",
        job: "sends the packet to its egress port: a port on this node, the tunnel to another node, a group, or the peer router; drops packets to an unknown port",
    },
    PhysicalTable {
        id: AFFINITY,
        name: "affinity",
        job: "called from ls_in_lb and lr_in_dnat: finds the endpoint of a client with session affinity, and connections that have ended; the switch learns these flows itself",
    },
    PhysicalTable {
        id: ENDPOINT,
        name: "endpoint",
        job: "after table affinity: sends the packet to the client's endpoint, or selects one if the client has none",
    },
    PhysicalTable {
        id: LEARN,
        name: "learn",
        job: "called when an endpoint was selected: stores it in table affinity",
    },
    PhysicalTable {
        id: ANSWER,
        name: "answer",
        job: "called from ls_out_pre_lb: sends an endpoint's answer through connection tracking, which restores the virtual address as source",
    },
    PhysicalTable {
        id: KNOWN,
        name: "known",
        job: "after table answer: marks connections that an endpoint ends; if a new connection has the ports of an ended one, its first answer is not translated",
    },
    PhysicalTable {
        id: FORGET,
        name: "forget",
        job: "called from table known: makes connection tracking forget the ended connection",
    },
    PhysicalTable {
        id: NEIGHBOUR,
        name: "neighbour",
        job: "called from lr_in_arp_resolve: finds the MAC of a neighbour that no port lists; the switch learns these flows itself",
    },
    PhysicalTable {
        id: DELIVER,
        name: "deliver",
        job: "sends the packet into the peer datapath if its port is a router's, otherwise out of the OpenFlow port in reg13",
    },
    PhysicalTable {
        id: RESOLVED,
        name: "resolved",
        job: "after table neighbour: continues in the egress pipeline if the MAC is known; otherwise the controller asks the network for it",
    },
    PhysicalTable {
        id: TOO_LONG,
        name: "too_long",
        job: "called from ls_in_check_port_sec, sender and to_pod with a copy of the packet: answers if it is longer than tunnels carry",
    },
    PhysicalTable {
        id: REQUEST,
        name: "request",
        job: "called from ls_in_pre_stateful: sends packets to a virtual address through connection tracking",
    },
    PhysicalTable {
        id: FRAGMENTS,
        name: "fragments",
        job: "called from stages that need ports: lets the later fragments of a datagram wait for the first one; bit 31 of pkt_mark marks a copy meanwhile",
    },
    PhysicalTable {
        id: ANNOUNCE,
        name: "announce",
        job: "sends the controller's announcement of an address to a physical network, or through the host of the holder; answers for a held address take the same way",
    },
    PhysicalTable {
        id: RELEASE,
        name: "release",
        job: "called from table fragments: lets the later fragments follow the first one",
    },
    PhysicalTable {
        id: RESUME,
        name: "resume",
        job: "after table fragments: continues in the stage that needs the whole datagram",
    },
    PhysicalTable {
        id: GENERATION,
        name: "generation",
        job: "called from stages with ACLs: finds out whether the node's ACLs have changed since they were evaluated for the connection",
    },
    PhysicalTable {
        id: REVERSE,
        name: "reverse",
        job: "the first reply after such a change: gives it the fields of the client's packets, and evaluates the ACLs of the opposite pipeline",
    },
    PhysicalTable {
        id: RESTORE,
        name: "restore",
        job: "after those ACLs: gives the reply its own fields again, and continues in the stage that stores the verdict",
    },
    PhysicalTable {
        id: HOLDER,
        name: "holder",
        job: "after a group has chosen the holder of an address: delivers the packet if that is this node; otherwise sends it there, or drops it",
    },
    PhysicalTable {
        id: REROUTE,
        name: "reroute",
        job: "after lr_in_policy, for ports with an egress address: chooses its holder; replies to clients outside keep their route",
    },
    PhysicalTable {
        id: TRANSLATED,
        name: "translated",
        job: "after an egress address was set or reverted: sends the packet to the host, or the reply on through the router; drops invalid packets and unknown replies",
    },
    PhysicalTable {
        id: OPENING,
        name: "opening",
        job: "called where a packet is delivered, denied or load-balanced: finds the first packets of connections",
    },
    PhysicalTable {
        id: SEEN,
        name: "seen",
        job: "called from table opening: counts the connection in an entry, or reports it to the controller, which installs the entries",
    },
    PhysicalTable {
        id: SAMPLE,
        name: "sample",
        job: "called from an ACL with sample_new, with the number of its Sample in reg3: samples the packet unless its connection is established",
    },
    PhysicalTable {
        id: ECHO_ROUTED,
        name: "echo_routed",
        job: "takes a router's reply to a ping after its recirculation: clears the connection state of the request, and continues in lr_in_ip_routing",
    },
    PhysicalTable {
        id: ECHO_SWITCHED,
        name: "echo_switched",
        job: "the same for the link-local address of a router: continues in table output",
    },
    PhysicalTable {
        id: ATTENDANCE,
        name: "attendance",
        job: "called from ls_in_dns_lookup for a DNS query: has a flow while a controller replies to queries; that controller renews it, or else it expires",
    },
    PhysicalTable {
        id: DNS_QUERY,
        name: "dns_query",
        job: "after table attendance: pauses the query for the controller; without one, passes it on",
    },
    PhysicalTable {
        id: ONGOING,
        name: "ongoing",
        job: "like table seen, for the later packets of a client",
    },
    PhysicalTable {
        id: NOTES,
        name: "notes",
        job: "finds a connection without an entry; the switch learns these flows itself",
    },
    PhysicalTable {
        id: NOTE,
        name: "note",
        job: "adds a connection to table notes",
    },
    PhysicalTable {
        id: OVERFLOW,
        name: "overflow",
        job: "adds only its port, if that table is full",
    },
    PhysicalTable {
        id: MARKERS,
        name: "markers",
        job: "stores digests of a large switch's flows and groups; no packet reaches it",
    },
    PhysicalTable {
        id: FIRST_LEG,
        name: "first_leg",
        job: "finds the replica of the proxy for a packet with a ticket",
    },
    PhysicalTable {
        id: CHOSEN,
        name: "chosen",
        job: "stores the replica of a new connection",
    },
    PhysicalTable {
        id: WHICH_LEG,
        name: "which_leg",
        job: "sends replies and ICMP errors for the proxy to it; returns other packets to their stage",
    },
    PhysicalTable {
        id: TO_PROXY,
        name: "to_proxy",
        job: "sends a packet to the node of its replica",
    },
    PhysicalTable {
        id: TO_POD,
        name: "to_pod",
        job: "sends a replica's packet to the node of the pod with the HTTP rule",
    },
    PhysicalTable {
        id: FROM_PROXY,
        name: "from_proxy",
        job: "lets that packet into the pod's switch",
    },
    PhysicalTable {
        id: ARRIVAL,
        name: "arrival",
        job: "lets a packet from another pod network into the egress pipeline",
    },
];
