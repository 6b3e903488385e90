//! The layout of the OpenFlow registers, which carry a packet's state from table to table. Where
//! OVN has a register for the same purpose, weft uses the same one.
//!
//! A *key* is the number of a logical switch, router or port. An *identity* is a number that pods
//! with the same labels share. The *record* counts connections (`policy/record.rs`). A *generation*
//! is a hash of a node's ACL flows, so a connection with an old one has to be evaluated again.

/// A range of bits in an OpenFlow field that has one meaning in every table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RegisterField {
    /// Name in `docs/design/pipeline.md`.
    pub name: &'static str,
    /// The field: `metadata`, or `reg` and a number.
    pub field: &'static str,
    /// Lowest bit.
    pub low: u8,
    /// Number of bits.
    pub width: u8,
    /// The value that it holds.
    pub meaning: &'static str,
}

/// Register with the number of a client's endpoint, for session affinity.
pub const ENDPOINT: u8 = 2;
/// Register of [`balancing::SET`].
pub const BALANCER_SET: u8 = 3;
/// Register with the key of a switch while a router's neighbour is looked up there. 0 once the MAC
/// is found.
pub const NEIGHBOURS: u8 = 4;
/// Value of [`NEIGHBOURS`] in place of 0, if the neighbour has confirmed its MAC lately.
pub(crate) const CONFIRMED: u32 = 1 << 31;
/// Value of [`NEIGHBOURS`] in place of 0, once a request has asked the neighbour again.
pub(crate) const ASKED_AGAIN: u32 = 1 << 30;
/// Register with the same key as [`NEIGHBOURS`], which no learned flow changes.
pub(crate) const NEIGHBOURS_SWITCH: u8 = 5;
/// Register with a packet's route table: the key of the first port with that table. 0 is the main
/// one.
pub const ROUTE_TABLE: weft_expr::Symbol = weft_expr::Symbol::Reg7;
/// Register of `flags`.
pub const FLAGS: u8 = 10;
/// Bit of `flags`: the packet may leave by its ingress port.
pub const LOOPBACK: u32 = 1;
/// Lowest of six bits of `flags`, one for each stage for which fragments have been reassembled.
pub const REASSEMBLED: u32 = 1 << 16;
/// Bit of `flags`: the target of a migration has got a copy of the packet.
pub(crate) const COPIED: u32 = 1 << 23;
/// Bit of `flags`: another node sent the packet to a port or group, or the packet came from a
/// physical network or a localport.
pub const FROM_OUTSIDE: u32 = 1 << 25;
/// Bits of `flags`: the point at which the record of connections has last counted the packet.
pub(crate) const POINT: u32 = 3 << 26;
/// Bit of `flags`: a stage with ACLs has found that the packet begins a connection.
pub(crate) const OPENS: u32 = 1 << 28;
/// Bit of `flags`: the record has found the packet in the middle of a connection.
pub(crate) const ONGOING: u32 = 1 << 22;
/// Bit of `flags`: the record has a note of the packet's connection.
pub(crate) const NOTED: u32 = 1 << 31;
/// Bit of the register of `outport`, above the key: the port is on another node, and the tunnel's
/// destination is set to that node.
pub const FAR: u32 = 1 << 16;
/// Bit of `ct_mark`: the endpoint has ended this connection to a load balancer.
pub const ENDED: u32 = 1 << 16;
/// Bit of `ct_mark`: a load balancer translates the connection. It is OVN's `ct_mark.natted`.
pub const NATTED: u32 = 1 << 1;
/// Bit of `ct_mark`: an ACL has denied the connection after it began. It is OVN's
/// `ct_mark.blocked`.
pub const BLOCKED: u32 = 1;
/// Register of a DNS query's [ticket](weft_schema::internal::cilium::ticket).
pub(crate) const TICKET: u8 = 9;
/// Register of [`access::STEP`].
pub const STEP: u8 = 8;
/// Register of [`Symbol::OriginHost`](weft_expr::Symbol::OriginHost), and of the higher 16 bits of
/// the sender's identity.
pub const ORIGIN: u8 = 11;
/// Bit of [`ORIGIN`]: the host of this node has sent the packet.
pub(crate) const OF_HOST: u32 = 1 << 31;
/// Bit of [`ORIGIN`]: the packet went to a virtual address on this node.
pub(crate) const BALANCED: u32 = 1 << 30;
/// Bit of [`ORIGIN`]: the packet has entered this node by a switch with a physical network.
pub(crate) const PHYSICAL: u32 = 1 << 29;
/// Register with the lower 32 bits of the sender's identity.
pub const SENDER: u8 = 12;
/// Bit of `flags`: the packet comes from a port of this node with an identity, and has passed no
/// router.
pub const OWN_MAC: u32 = 1 << 30;
/// Bit of `flags`: a capture has copied the packet.
pub const TAPPED: u32 = 1 << 29;
/// Register with the OpenFlow port of the logical port that is being processed. The number is also
/// that port's conntrack zone.
pub const OFPORT: u8 = 13;
/// Bit of [`OFPORT`], above the number: the port is closed on the target of a migration.
pub(crate) const CLOSED: u32 = 1 << 16;
/// Register of `inport`.
pub const INPORT: u8 = 14;
/// Register of `outport`.
pub const OUTPORT: u8 = 15;

/// Extended register (`xreg2`) with the upper half of a reply's IPv6 source, before translation.
pub(crate) const NETWORK: u8 = 2;

/// Bits of `reg0` that select a packet's way through the stages with ACLs.
pub(crate) mod mode {
    use weft_expr::{Action, Part, Symbol};

    /// The port's connections store the [generation](super::generation) of the ACLs.
    pub(crate) const STORES: u32 = 1 << 6;
    /// The packet's connection leads from its port to the same port.
    pub(crate) const HAIRPIN: u32 = 1 << 7;
    /// The generation of the connection has been compared.
    pub(crate) const COMPARED: u32 = 1 << 8;
    /// The connection has the current generation.
    pub(crate) const CURRENT: u32 = 1 << 9;
    /// The packet is a reply with the fields of the client's packets.
    pub(crate) const REVERSED: u32 = 1 << 10;
    /// The reversed reply is at the client's port, and not at the server's.
    pub(crate) const AT_CLIENT: u32 = 1 << 11;
    /// An ACL has given the packet a ticket for the proxy. [`set`] does not change this bit.
    pub(crate) const PROXIED: u32 = 1 << 15;
    /// A rule may allow the packet, depending on its DNS name. [`set`] does not change this bit.
    pub(crate) const FILTERED: u32 = 1 << 19;
    /// The controller may hold the packet if ACLs deny it. [`set`] does not change this bit.
    pub(crate) const MAY_WAIT: u32 = 1 << 20;
    /// The packet is a DNS answer of which the controller has a copy. Nor does [`set`] change this.
    pub(crate) const COPIED: u32 = 1 << 21;

    /// Returns one of these bits as a part of its register.
    pub(crate) fn bit(mode: u32) -> Part {
        Symbol::Reg0.bit(u8::try_from(mode.trailing_zeros()).unwrap_or(0))
    }

    /// Sets these bits, and clears the others.
    pub(crate) fn set(modes: u32) -> Action {
        Symbol::Reg0.bits(6, 11).set(modes >> 6)
    }
}

/// Registers and bits of `flags` for the detour through the proxy (`policy/acl/flow/detour.rs`).
pub(crate) mod detour {
    use weft_expr::{Action, Symbol};

    /// Register with the ticket of a packet that has the mode [`PROXIED`](super::mode::PROXIED).
    pub(crate) const TICKET: u8 = 7;
    /// Register with the number of the replica that has sent a [`SECOND_LEG`].
    pub(crate) const REPLICA: u8 = 6;
    /// The proxy has sent the packet for a client, whose ACLs have to allow it again.
    pub(crate) const SECOND_LEG: u32 = 1 << 12;
    /// Lowest of three bits, one for each look-up that has found that the packet stays on its way.
    pub(crate) const PASSED: u32 = 1 << 13;

    /// Returns the action that writes [`TICKET`].
    pub(crate) fn set(ticket: u32) -> Action {
        Symbol::Reg7.set(ticket)
    }
}

/// The generation of ACLs that a connection's verdict is from, in the free bits of `ct_mark`.
pub(crate) mod generation {
    /// Register with the current generation, in the same bits.
    pub(crate) const REGISTER: u8 = 2;
    /// Lowest bit and width of each part. [`ENDED`](super::ENDED) lies between them.
    pub(crate) const PARTS: [(u16, u16); 2] = [(3, 13), (17, 15)];
    /// All bits of the parts.
    pub(crate) const MASK: u32 = 0xfffe_fff8;
    /// The bit that every generation has. Connections without it have stored nothing.
    pub(crate) const PRESENT: u32 = 1 << 31;
}

/// Registers of access control.
pub mod access {
    use weft_expr::{Part, Symbol};

    /// Set in egress if load balancing has sent the packet through connection tracking.
    /// `ls_out_track` then does not track it again.
    #[must_use]
    pub fn is_tracked() -> Part {
        Symbol::Reg0.bit(3)
    }

    /// The decision that a stage with ACLs makes next: [`CONNECTION`], [`UNTRACKED`], a tier plus
    /// 1, or a tier plus [`SENT`]. After such a stage it may be [`DENIED`].
    pub const STEP: Symbol = Symbol::Reg8;
    /// The step that looks at the state of the packet's connection.
    pub const CONNECTION: u8 = 0;
    /// The step that evaluates `allow-stateless` ACLs, before connection tracking.
    pub const UNTRACKED: u8 = 5;
    /// The step for tier 0 of the `to-lport` ACLs that apply to the sender. The sender's node
    /// evaluates them before the sender's own ACLs.
    pub const SENT: u8 = 6;
    /// An ACL has denied the packet.
    pub const DENIED: u8 = 15;

    /// Set if no `allow-stateless` ACL before load balancing has matched the packet.
    /// `ls_in_pre_acl` then sends it through connection tracking.
    #[must_use]
    pub fn needs_tracking() -> Part {
        Symbol::Reg0.bit(4)
    }

    /// Set if an `allow-stateless` ACL before load balancing has allowed the packet.
    /// `ls_in_policed` then skips connection tracking.
    #[must_use]
    pub fn is_untracked() -> Part {
        Symbol::Reg0.bit(5)
    }

    /// The label of the ACL that has allowed the packet.
    pub const LABEL: Symbol = Symbol::Reg3;
    /// The same for an ACL before load balancing. It needs a register of its own, because load
    /// balancing overwrites that of [`LABEL`].
    pub const EARLY_LABEL: Symbol = Symbol::Reg9;
}

/// Registers of load balancing.
pub mod balancing {
    use weft_expr::{Part, Symbol};

    /// The packet went to a virtual address.
    #[must_use]
    pub fn is_balanced() -> Part {
        Symbol::Reg0.bit(0)
    }

    /// Set for a new connection from a switch that lists the row with the networks of Services.
    /// Flows that all these switches share match it instead of [`SET`].
    pub(crate) fn is_shared() -> Part {
        Symbol::Reg0.bit(12)
    }

    /// The packet may be the reply to a hairpin that connection tracking has translated.
    pub(crate) fn may_be_reply() -> Part {
        Symbol::Reg0.bit(13)
    }

    /// In egress: the packet has an address of its receiver as source.
    pub(crate) fn has_returned() -> Part {
        Symbol::Reg0.bit(14)
    }

    /// Hairpin address: replaces the IPv4 source of a packet if its sender is also the selected
    /// endpoint.
    pub const HAIRPIN4: Symbol = Symbol::Reg1;
    /// The same for IPv6.
    pub const HAIRPIN6: Symbol = Symbol::XxReg1;
    /// In a router: the packet went to a virtual address.
    #[must_use]
    pub fn is_routed_balanced() -> Part {
        Symbol::Reg9.bit(2)
    }

    /// In a router: the packet went to a virtual address, and its load balancer has `skip_snat`, so
    /// its source is not replaced.
    #[must_use]
    pub fn keeps_source() -> Part {
        Symbol::Reg9.bit(3)
    }

    /// In a router with a gateway port: the packet came from an inside host and went to the outside
    /// address of another inside host.
    #[must_use]
    pub fn turns_back() -> Part {
        Symbol::Reg9.bit(4)
    }

    /// In a router: connection tracking knows the packet as an answer, so its source is not
    /// translated.
    #[must_use]
    pub fn is_answer() -> Part {
        Symbol::Reg9.bit(5)
    }

    /// In a router: the destination was translated without connection tracking.
    #[must_use]
    pub fn is_stateless() -> Part {
        Symbol::Reg9.bit(6)
    }

    /// Number of the datapath's set of load balancers. 0 if it has none.
    pub const SET: Symbol = Symbol::Reg3;
}

/// All ranges with one meaning. No two of them overlap.
pub const ALL: &[RegisterField] = &[
    RegisterField {
        name: "datapath",
        field: "metadata",
        low: 0,
        width: 24,
        meaning: "key of the logical datapath, never 0; the tunnel's VNI",
    },
    RegisterField {
        name: "reg0 … reg9",
        field: "reg0",
        low: 0,
        width: 32,
        meaning: "the logical registers with the same names; see below",
    },
    RegisterField {
        name: "flags.loopback",
        field: "reg10",
        low: 0,
        width: 1,
        meaning: "the packet may leave by its ingress port; in_port is cleared at the same time, because a switch sends no packet out of its input port",
    },
    RegisterField {
        name: "flags.detour",
        field: "reg10",
        low: 12,
        width: 4,
        meaning: "the packet is a second leg from the proxy; then a bit for each look-up among the legs that it has passed",
    },
    RegisterField {
        name: "flags.reassembled",
        field: "reg10",
        low: 16,
        width: 6,
        meaning: "a bit for each stage that has sent the packet through table fragments",
    },
    RegisterField {
        name: "flags.ongoing",
        field: "reg10",
        low: 22,
        width: 1,
        meaning: "the record has found the packet in the middle of a connection",
    },
    RegisterField {
        name: "flags.copied",
        field: "reg10",
        low: 23,
        width: 1,
        meaning: "the target of a migration has got a copy of the packet for its connection tracking",
    },
    RegisterField {
        name: "flags.nd_reply",
        field: "reg10",
        low: 24,
        width: 1,
        meaning: "the packet is an unfinished answer to a neighbour solicitation, and a second flow completes it",
    },
    RegisterField {
        name: "flags.from_outside",
        field: "reg10",
        low: 25,
        width: 1,
        meaning: "another node sent the packet to a port or group, or the packet came from a physical network or a localport; it may reach only ports of this node, no router and no localnet port",
    },
    RegisterField {
        name: "flags.point",
        field: "reg10",
        low: 26,
        width: 2,
        meaning: "where the record of connections counts the packet: 0 delivered, 1 load-balanced, 2 denied at the sender, 3 denied at the receiver",
    },
    RegisterField {
        name: "flags.opens",
        field: "reg10",
        low: 28,
        width: 1,
        meaning: "a stage with ACLs has found that the packet begins a connection",
    },
    RegisterField {
        name: "flags.tapped",
        field: "reg10",
        low: 29,
        width: 1,
        meaning: "weft capture has copied the packet, which passes table classify again",
    },
    RegisterField {
        name: "flags.own_mac",
        field: "reg10",
        low: 30,
        width: 1,
        meaning: "the packet comes from a port of this node with an identity, and has passed no router; so its source MAC follows from its IP address",
    },
    RegisterField {
        name: "flags.noted",
        field: "reg10",
        low: 31,
        width: 1,
        meaning: "the record has a note of the connection",
    },
    RegisterField {
        name: "identity, high",
        field: "reg11",
        low: 0,
        width: 16,
        meaning: "higher bits of the identity of the port that has sent the packet; 0 if it has none",
    },
    RegisterField {
        name: "origin.physical",
        field: "reg11",
        low: 29,
        width: 1,
        meaning: "the packet has entered this node by a switch with a physical network, so it may be too long for a tunnel",
    },
    RegisterField {
        name: "origin.balanced",
        field: "reg11",
        low: 30,
        width: 1,
        meaning: "the packet went to a virtual address, so no policy reroutes it; set only on nodes with a port that has an egress address",
    },
    RegisterField {
        name: "origin.host",
        field: "reg11",
        low: 31,
        width: 1,
        meaning: "the host of this node has sent the packet; no ACL applies. The bit stays with the packet in all datapaths of the node",
    },
    RegisterField {
        name: "identity, low",
        field: "reg12",
        low: 0,
        width: 32,
        meaning: "lower bits of the same identity",
    },
    RegisterField {
        name: "ofport",
        field: "reg13",
        low: 0,
        width: 16,
        meaning: "number of the ingress port's OpenFlow port (in ingress) or of the egress port's (in egress), which is also the port's conntrack zone; a router's load balancers store the router's zone here",
    },
    RegisterField {
        name: "ofport.closed",
        field: "reg13",
        low: 16,
        width: 1,
        meaning: "the port is on the target of a migration, and the machine has not announced itself there",
    },
    RegisterField {
        name: "inport",
        field: "reg14",
        low: 0,
        width: 15,
        meaning: "key of the ingress port; 0 if there is none",
    },
    RegisterField {
        name: "outport",
        field: "reg15",
        low: 0,
        width: 16,
        meaning: "key of the egress port or multicast group; 0 if there is none",
    },
    RegisterField {
        name: "outport.far",
        field: "reg15",
        low: 16,
        width: 1,
        meaning: "the egress port is on another node, and the tunnel's destination is set to that node; every write of outport clears the bit",
    },
];

/// The meaning of a logical register in some stages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RegisterUse {
    /// The register, or a part of it, as a match writes it.
    pub register: &'static str,
    /// Kind of datapath, and its stages in which the register has this meaning. Without a stage:
    /// all.
    pub place: &'static str,
    /// The value that it holds there.
    pub meaning: &'static str,
}

macro_rules! uses {
    ($($register:literal $place:literal $meaning:literal;)*) => {
        /// Uses of the logical registers. A register may hold different values in different places.
        pub const USES: &[RegisterUse] = &[
            $(RegisterUse { register: $register, place: $place, meaning: $meaning },)*
        ];
    };
}

uses! {
    "reg0[0]"      "switch, ls_in_pre_stateful to ls_in_hairpin"  "the packet went to a virtual address";
    "reg0[1]"      "switch, ls_in_lb"                             "table affinity has been searched for an ended connection";
    "reg0[2]"      "switch, ls_in_lb"                             "the packet belongs to an ended connection";
    "reg0[3]"      "switch, ls_out_pre_lb to ls_out_track"        "load balancing has sent the packet through connection tracking";
    "reg0[12]"     "switch, ls_in_lb"                             "a new connection from a switch that lists the row with the networks of Services";
    "reg0[13]"     "switch, ls_in_pre_lb to ls_in_pre_stateful"   "the packet may be the reply to a tracked hairpin";
    "reg0[14]"     "switch, ls_out_unsnat"                        "the source is an address of the egress port";
    "reg1"         "switch, ls_in_pre_stateful to ls_in_hairpin"  "hairpin address, IPv4";
    "xxreg1"       "switch, ls_in_pre_stateful to ls_in_hairpin"  "hairpin address, IPv6";
    "reg2"         "switch, ls_in_lb"                             "number of the client's endpoint, for session affinity";
    "reg3"         "switch, ls_in_pre_lb to ls_in_hairpin"        "number of the switch's set of load balancers; 0 if it has none";
    "xxreg1"       "switch, ls_in_own and ls_in_port_lkup"        "the address that is looked up";
    "xreg4"        "switch, ls_in_own and ls_in_port_lkup"        "the MAC that is looked up (bits 0 to 47), and above it the kind of look-up and the stage that needs the result";
    "reg0[4]"      "switch, ls_in_pre_acl and ls_in_acl"          "no `allow-stateless` ACL has matched, so the packet has to be tracked";
    "reg0[5]"      "switch, ls_in_acl to ls_in_policed"           "an ACL has allowed the packet without connection tracking";
    "reg0[6]"      "switch, stages with ACLs"                     "the port's connections store the generation of the ACLs that were evaluated for them";
    "reg0[7]"      "switch, ls_in_hairpin and stages with ACLs"   "the packet's connection leads from its port to the same port";
    "reg0[8..9]"   "switch, stages with ACLs"                     "the generation of the connection has been compared, and is the current one";
    "reg0[10..11]" "switch, stages with ACLs"                     "the packet is a reply with the fields of the client's packets, and is at the client's port";
    "reg0[15]"     "switch, from the ACLs to the next QoS stage"  "the packet takes the detour through the proxy";
    "reg7"         "switch, from the ACLs to the next QoS stage"  "the ticket of such a packet";
    "reg6"         "switch, ls_in_policed to ls_in_qos"           "the replica of the proxy that has sent a second leg";
    "reg0[19]"     "switch, ls_in_acl_after_lb to ls_in_stateful" "a rule may allow the packet, depending on the name in its DNS query";
    "reg0[20]"     "switch, ls_in_policed to ls_in_stateful"      "the sender has domain names, and the controller has not held the packet yet";
    "reg0[21]"     "switch, ls_out_policed"                       "the controller has a copy of this DNS answer";
    "reg0[22..25]" "switch, stages with ACLs"                     "one bit for the class of the peer: a pod, the own host, another node, the world";
    "reg0[31]"     "switch, ls_in_dns_lookup"                     "a controller replies to DNS queries";
    "reg0[16..18]" "switch, ls_out_mirror"                        "number of the port's mirrors that have been evaluated";
    "reg0[28..30]" "switch, ls_in_mirror"                         "the same";
    "reg1[0..15]"  "switch, ls_in_l2_lkup"                        "number of the selected port of a forwarding group";
    "reg0[26]"     "switch, ls_in_check_port_sec"                 "the packet has passed the meter of its port";
    "reg0[27]"     "switch, ls_out_check_port_sec"                "the packet has passed the meter of a localnet port";
    "reg2"         "switch, stages with ACLs"                     "current generation of the node's ACLs";
    "xreg2"        "switch, ls_out_unsnat to ls_out_acl"          "upper half of the IPv6 source, before translation";
    "reg3"         "switch, ls_in_policed to ls_in_stateful"      "label of the ACL that has allowed the packet; also in ls_out_policed to ls_out_stateful";
    "reg8"         "switch, stages with ACLs"                     "the step. 0: check the connection; 1 to 4: evaluate tier 0 to 3; 5: evaluate `allow-stateless` ACLs; 6 to 9: evaluate the tiers of `to-lport` ACLs at the sender; 10: find the class of the peer; 11: a baseline policy has passed the packet on; 15: the packet is denied";
    "reg9"         "switch, ls_in_pre_acl to ls_in_policed"       "label of the ACL that has allowed the packet before load balancing";
    "reg9"         "switch, ls_in_acl_after_lb"                   "a rule that allows the name in a DNS query, from the controller";
    "reg9[0]"      "switch, ls_in_check_port_sec"                 "the packet's length has been checked";
    "reg9[1]"      "switch, ls_in_check_port_sec"                 "the packet is longer than tunnels carry";
    "reg0"         "router"                                       "next hop, IPv4";
    "xxreg0"       "router"                                       "next hop, IPv6";
    "reg2"         "router, lr_in_dnat"                           "number of the client's endpoint, for session affinity";
    "reg3"         "router, lr_in_dnat"                           "number of the router's set of load balancers";
    "reg4"         "router, lr_in_arp_resolve"                    "key of the switch on which a neighbour is looked up; 0 once the MAC is found, or bit 31 if it is also confirmed";
    "reg5"         "router, lr_in_arp_resolve"                    "the same key, also after the MAC is found";
    "reg9[18]"     "router, lr_in_arp_resolve"                    "the packet has waited in the controller for its neighbour";
    "reg5"         "router, lr_in_ip_routing_ecmp"                "number of the policy that has selected a next hop in `reg8[16..31]`";
    "reg6"         "router, lr_in_policy"                         "number of the chain of policies that is evaluated; 0 if there is none";
    "reg7"         "router, lr_in_ip_routing to lr_in_ip_routing_ecmp" "route table; 0 is the main one";
    "reg8[0..15]"  "router, lr_in_ip_routing_ecmp"                "group of routes for the same prefix; 0 if the packet's route belongs to no group";
    "reg8[16..31]" "router, lr_in_ip_routing_ecmp"                "number of the selected route in the group; 0xffff is the route that only this node has";
    "reg9[0]"      "router, lr_in_ip_routing"                     "the packet does not leave on the direct path, and takes its route";
    "reg9[1]"      "router"                                       "the packet is too long for the port";
    "reg9[2]"      "router"                                       "the packet went to a virtual address";
    "reg9[3]"      "router"                                       "the packet went to a virtual address and keeps its source (skip_snat)";
    "reg9[4]"      "router"                                       "the packet came from an inside host and went to the outside address of another";
    "reg9[5]"      "router"                                       "connection tracking knows the packet as an answer, so its source is not translated";
    "reg9[6]"      "router"                                       "the destination was translated without connection tracking";
    "reg9[7]"      "router, lr_in_policy"                         "the main chain of the router's policies has been evaluated";
    "reg9[8]"      "router, lr_in_ip_routing"                     "the destination's node has a direct path; `xxreg0` holds its tunnel address";
    "reg9[9..15]"  "router with a gateway port"                   "with `reg9[4]`: the position of the gateway port that has this outside address";
    "reg9[16]"     "router with a gateway port"                   "the packet is on the node that may translate it: the holder, or that of its floating address";
    "reg9[24..31]" "router with a gateway port"                   "the TTL with which the packet has entered the router";
}
