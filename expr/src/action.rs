//! Actions of logical flows, and how Rust code builds them.
//!
//! The actions of a list run in order. `next` and `output` pass a copy of the packet, in its
//! current state, to another stage. The actions after them change only the flow's own copy, as in
//! OVN.
//!
//! These actions exist only in weft:
//!
//! - `forward("node");` continues in the egress pipeline of this datapath on another node. The
//!   tunnel header carries the datapath's key and no ports; the receiving node finds the port.
//! - `deliver("datapath", "port");` enters the egress pipeline of another datapath on this node,
//!   with `outport` set to a port of that datapath. Registers, flags and `inport` are cleared.
//! - `locate("switch", "port");` is `deliver` to the port of the switch that has the packet's
//!   destination address. `port` is the switch port that is joined to the router port by which the
//!   packet leaves; it identifies the switch.
//! - `lb_affinity(300);` before `ct_lb_mark(backends=…);` sends a returning client to the endpoint
//!   that it used before.
//!
//! `icmp4 { … };`, `icmp6 { … };`, `tcp_reset { … };` and `reject { … };` are OVN's. They create a
//! new packet in response to the current one ([`Replacement`]) and run the actions between the
//! braces on it. The current packet continues unchanged. Between these braces,
//! `icmp4.frag_mtu = N;` sets the MTU that the ICMP error reports.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::sync::Arc;

use crate::expr::Constant;
use crate::symbol::{Part, PortSymbol, Predicate, Symbol};

/// One of the two passes through a datapath.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Pipeline {
    /// The first pass, which decides where the packet goes.
    Ingress,
    /// The second pass, before the packet leaves by its output port.
    Egress,
}

impl Pipeline {
    /// Returns the name as written in `next(pipeline=…)`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Pipeline::Ingress => "ingress",
            Pipeline::Egress => "egress",
        }
    }
}

/// A new packet that is created in response to the current one.
///
/// Some packets must not be answered (RFC 1122 §3.2.2, RFC 1812 §4.3.2.7, RFC 4443 §2.4): ICMP
/// errors, fragments after the first, packets to a multicast or broadcast address, and packets from
/// a source that is not a single host. A TCP reset is not answered with another one (RFC 9293
/// §3.5.2). In these cases no packet is created and the actions between the braces do not run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Replacement {
    /// `icmp4`: an ICMP error that quotes the packet. Unless the actions assign another type and
    /// code, it reports destination host unreachable. It has the addresses of the original packet
    /// and a TTL of 255.
    Icmp4,
    /// `icmp4_error`: the same as `icmp4`. In OVN only this one quotes the packet; in weft both do.
    Icmp4Error,
    /// `icmp6`: an ICMPv6 error that quotes the packet. Unless the actions assign another type and
    /// code, it reports address unreachable (type 1, code 3).
    Icmp6,
    /// `icmp6_error`: the same as `icmp6`.
    Icmp6Error,
    /// `tcp_reset`: a reset of the connection. It has the original addresses, and source and
    /// destination port exchanged.
    TcpReset,
    /// `reject`: a reset for TCP, and port unreachable for other protocols. Ethernet and IP
    /// addresses are exchanged.
    Reject,
}

impl Replacement {
    /// Every kind of packet.
    pub const ALL: [Replacement; 6] = [
        Replacement::Icmp4,
        Replacement::Icmp4Error,
        Replacement::Icmp6,
        Replacement::Icmp6Error,
        Replacement::TcpReset,
        Replacement::Reject,
    ];

    /// Returns the name of the action.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Replacement::Icmp4 => "icmp4",
            Replacement::Icmp4Error => "icmp4_error",
            Replacement::Icmp6 => "icmp6",
            Replacement::Icmp6Error => "icmp6_error",
            Replacement::TcpReset => "tcp_reset",
            Replacement::Reject => "reject",
        }
    }

    /// Returns the condition that the original packet must meet.
    #[must_use]
    pub const fn prerequisite(self) -> Predicate {
        match self {
            Replacement::Icmp4 | Replacement::Icmp4Error => Predicate::Ip4,
            Replacement::Icmp6 | Replacement::Icmp6Error => Predicate::Ip6,
            Replacement::TcpReset => Predicate::Tcp,
            Replacement::Reject => Predicate::Ip,
        }
    }
}

/// One action.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Action {
    /// `next;`, `next(5);`, `next(pipeline=egress, table=5);`: continues in the following stage, or
    /// in the given one.
    Next {
        /// Pipeline of the stage. `None` is this flow's own. Set only together with `table`.
        pipeline: Option<Pipeline>,
        /// Number of the stage in its pipeline. `None` is the following stage.
        table: Option<u8>,
    },
    /// `output;`: in the ingress pipeline, continues in the egress pipeline on the node that has
    /// `outport`. In the egress pipeline, sends the packet out of `outport`.
    Output,
    /// `drop;`: drops the packet. Must be the only action of its list.
    Drop,
    /// `eth.dst = 0a:58:0a:80:00:09;`
    Assign {
        /// The bits that are written.
        destination: Part,
        /// The new value, not wider than `destination`.
        value: u128,
    },
    /// `outport = "name";`. The empty name stands for no port.
    AssignPort {
        /// The symbol that is written.
        destination: PortSymbol,
        /// Name of the port or multicast group.
        name: Arc<str>,
    },
    /// `eth.dst = eth.src;`: copies bits. Both sides have the same width.
    Move {
        /// The bits that are written.
        destination: Part,
        /// The bits that are read.
        source: Part,
    },
    /// `outport = inport;`
    MovePort {
        /// The symbol that is written.
        destination: PortSymbol,
        /// The symbol that is read.
        source: PortSymbol,
    },
    /// `ip4.src <-> ip4.dst;`: exchanges bits. Both sides have the same width.
    Exchange {
        /// The left side.
        left: Part,
        /// The right side.
        right: Part,
    },
    /// `ip.ttl--;`: decrements the TTL. If it was 0 or 1, the packet is dropped and the remaining
    /// actions do not run.
    DecrementTtl,
    /// `reg8[16..31] = select(0, 1, 2);`: writes one of these numbers, and continues in the
    /// following stage. The choice depends on a hash of addresses, protocol and ports, and all
    /// numbers are equally likely. Must be the last action of its list.
    Select {
        /// The bits that are written.
        destination: Part,
        /// Count of the numbers, which start at 0. At least 2.
        choices: u16,
    },
    /// `reg9[1] = check_pkt_larger(1414);`: writes 1 if the packet is longer than this, else 0.
    CheckLarger {
        /// The single bit that is written.
        destination: Part,
        /// Length of the Ethernet frame in bytes, without VLAN tag.
        length: u16,
    },
    /// `icmp4 { … };` and similar: runs the actions between the braces on a new packet.
    Replace {
        /// The kind of packet that is created.
        with: Replacement,
        /// The actions for the new packet. They contain no other `Replace`.
        actions: Vec<Action>,
    },
    /// `icmp4.frag_mtu = 1400;` and `icmp6.frag_mtu = 1400;`: sets the MTU that an ICMP error
    /// reports. Allowed only in [`Action::Replace`].
    FragMtu {
        /// [`Replacement::Icmp4`] or [`Replacement::Icmp6`].
        error: Replacement,
        /// MTU in bytes, including the IP header.
        mtu: u16,
    },
    /// `ct_lb_mark;`: sends the packet through connection tracking, which translates packets of
    /// known connections, and continues in the following stage. The zone is that of `inport` in the
    /// ingress pipeline, and that of `outport` in the egress pipeline.
    CtLb,
    /// `ct_next;`: sends the packet through connection tracking, which translates nothing, and
    /// continues in the following stage. The zone is the same as for `ct_lb_mark;`.
    CtNext,
    /// `ct_commit { ct_mark.blocked = 0; ct_label.label = reg3; };`: keeps the connection in the
    /// same zone, with this mark and label. A router keeps it in the zone of `ct_snat`.
    CtCommit {
        /// True if the connection has been denied.
        is_blocked: bool,
        /// The bits that the label is copied from. `None` leaves the label as it is.
        label: Option<Part>,
    },
    /// `log(name="db:in0", severity=info, verdict=drop);`: reports the packet in the controller's
    /// log. The packet continues.
    Log {
        /// Name of the rule that applies to the packet.
        name: Arc<str>,
        /// How important the report is.
        severity: Severity,
        /// What happens to the packet.
        verdict: Verdict,
        /// Name of the meter that limits the reports. `None`: the usual limit.
        meter: Option<Arc<str>>,
    },
    /// `ct_clear;`: clears the connection tracking state of the packet.
    CtClear,
    /// `ct_lb_mark(backends=10.0.0.1:80,10.0.0.2:80; hash_fields="ip_src,ip_dst"; skip_snat);`:
    /// sends a new connection to one of the endpoints, chosen by hash, and continues in the
    /// following stage. Must be the last action of its list.
    CtLbTo {
        /// The endpoints to choose from.
        backends: Arc<[Backend]>,
        /// Header fields that are hashed. Empty means addresses, protocol and ports.
        fields: Vec<HashField>,
        /// `skip_snat`: sets `ct_mark.skip_snat` for all packets of the connection.
        skips_snat: bool,
    },
    /// `lb_affinity(300);` (only in weft): the `ct_lb_mark(backends=…);` after it sends a client to
    /// the endpoint of its previous connection, if that endpoint is still listed and the timeout
    /// has not passed.
    Affinity {
        /// Time for which the endpoint is remembered after the client's last new connection, in
        /// seconds.
        timeout: NonZeroU16,
    },
    /// `ct_snat;` and `ct_dnat;`: sends the packet through connection tracking in one of the
    /// datapath's NAT zones, which translates packets of known connections, and continues in the
    /// following stage.
    ///
    /// `ct_snat(192.0.2.1);` also gives a new connection this source address; `ct_dnat` sets the
    /// destination. `ct_snat(192.0.2.1, 1024-32767);` also gives it a port of this range.
    CtNat {
        /// The NAT zone, and the address that is translated.
        side: NatSide,
        /// The translated address of a new connection. `None` translates known connections only.
        address: Option<IpAddr>,
        /// First and last translated port. A port within the range is kept. Set only together with
        /// `address`.
        ports: Option<(u16, u16)>,
    },
    /// `forward("node");` (only in weft): continues in the egress pipeline of this datapath on
    /// another node.
    Forward {
        /// Name of the node.
        node: Arc<str>,
    },
    /// `deliver("datapath", "port");` (only in weft): continues in the egress pipeline of another
    /// datapath.
    Deliver {
        /// Name of the logical switch or router.
        datapath: Arc<str>,
        /// Name of its port, which becomes `outport`.
        port: Arc<str>,
    },
    /// `locate("switch", "port");` (only in weft): delivers to the port of the switch that has the
    /// destination address.
    Locate {
        /// Name of the logical switch.
        datapath: Arc<str>,
        /// Name of the switch port that is joined to the router port by which the packet leaves.
        port: Arc<str>,
    },
}

/// The address of a connection's first packet that is translated.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum NatSide {
    /// The source address: `ct_snat`.
    Source,
    /// The destination address: `ct_dnat`.
    Destination,
}

impl NatSide {
    /// Returns the name of the action.
    #[must_use]
    pub const fn action(self) -> &'static str {
        match self {
            NatSide::Source => "ct_snat",
            NatSide::Destination => "ct_dnat",
        }
    }
}

/// An endpoint of [`Action::CtLbTo`]. Ordered by address, then port.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Backend {
    /// Address of the endpoint.
    pub address: IpAddr,
    /// Port of the endpoint. `None` keeps the packet's destination port.
    pub port: Option<u16>,
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => fmt::Display::fmt(&SocketAddr::new(self.address, port), f),
            None => fmt::Display::fmt(&self.address, f),
        }
    }
}

macro_rules! words {
    ($(#[$meta:meta])* $type:ident { $($variant:ident $name:literal,)* }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum $type {
            $(#[doc = concat!("`", $name, "`")] $variant,)*
        }

        impl $type {
            /// Every value.
            pub const ALL: &'static [$type] = &[$($type::$variant),*];

            /// Returns the word for it.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $($type::$variant => $name,)* }
            }

            /// Returns the value for a word.
            #[must_use]
            pub fn from_name(name: &str) -> Option<$type> {
                $type::ALL.iter().copied().find(|known| known.name() == name)
            }
        }
    };
}
words! {
    /// How important a report about a packet is.
    Severity {
        Alert "alert",
        Warning "warning",
        Notice "notice",
        Info "info",
        Debug "debug",
    }
}
words! {
    /// What a rule does with a packet.
    Verdict {
        Allow "allow",
        Drop "drop",
        Reject "reject",
        Pass "pass",
    }
}

macro_rules! hash_fields {
    ($($variant:ident $name:literal,)*) => {
        /// A header field that can be hashed to choose an endpoint.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum HashField {
            $(#[doc = concat!("`", $name, "`")] $variant,)*
        }

        impl HashField {
            /// Every field.
            pub const ALL: &'static [HashField] = &[$(HashField::$variant),*];

            /// Returns the name as written in `hash_fields`.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(HashField::$variant => $name,)* }
            }
        }
    };
}
hash_fields! {
    EthSrc "eth_src",
    EthDst "eth_dst",
    IpSrc "ip_src",
    IpDst "ip_dst",
    TcpSrc "tcp_src",
    TcpDst "tcp_dst",
    UdpSrc "udp_src",
    UdpDst "udp_dst",
    SctpSrc "sctp_src",
    SctpDst "sctp_dst",
}

impl Action {
    /// `next;`
    #[must_use]
    pub const fn next() -> Action {
        Action::Next {
            pipeline: None,
            table: None,
        }
    }

    /// `next(pipeline=…, table=…);`
    #[must_use]
    pub const fn next_stage(pipeline: Pipeline, table: u8) -> Action {
        Action::Next {
            pipeline: Some(pipeline),
            table: Some(table),
        }
    }

    /// `outport = "name";`
    #[must_use]
    pub fn outport(name: impl Into<Arc<str>>) -> Action {
        Action::AssignPort {
            destination: PortSymbol::Outport,
            name: name.into(),
        }
    }

    /// `inport = "name";`
    #[must_use]
    pub fn inport(name: impl Into<Arc<str>>) -> Action {
        Action::AssignPort {
            destination: PortSymbol::Inport,
            name: name.into(),
        }
    }

    /// `outport = inport;`: selects the port by which the packet came in as its output port. A
    /// packet leaves by that port only if `flags.loopback` is set too;
    /// [`reply::turn_back`](crate::reply::turn_back) returns all actions that send a packet back.
    #[must_use]
    pub const fn turn_back() -> Action {
        Action::MovePort {
            destination: PortSymbol::Outport,
            source: PortSymbol::Inport,
        }
    }

    /// `left <-> right;`
    ///
    /// # Panics
    /// If the widths differ.
    #[must_use]
    pub fn exchange(left: impl Into<Part>, right: impl Into<Part>) -> Action {
        let (left, right) = (left.into(), right.into());
        assert_eq!(
            left.width(),
            right.width(),
            "{left} and {right} must have the same width"
        );
        Action::Exchange { left, right }
    }

    /// `destination = select(0, …);`
    ///
    /// # Panics
    /// If there are fewer than two choices, or more than `destination` can hold.
    #[must_use]
    pub fn select(destination: impl Into<Part>, choices: u16) -> Action {
        let destination = destination.into();
        assert!(
            choices >= 2 && u128::from(choices.saturating_sub(1)) <= destination.mask(),
            "{destination} cannot hold {choices} choices, or there are fewer than two"
        );
        Action::Select {
            destination,
            choices,
        }
    }

    /// `destination = check_pkt_larger(length);`
    ///
    /// # Panics
    /// If `destination` has more than one bit.
    #[must_use]
    pub fn check_larger(destination: impl Into<Part>, length: u16) -> Action {
        let destination = destination.into();
        assert_eq!(destination.width(), 1, "{destination} must be a single bit");
        Action::CheckLarger {
            destination,
            length,
        }
    }

    /// `icmp4 { … };` and similar.
    #[must_use]
    pub const fn replace(with: Replacement, actions: Vec<Action>) -> Action {
        Action::Replace { with, actions }
    }

    /// `forward("node");`
    #[must_use]
    pub fn forward(node: impl Into<Arc<str>>) -> Action {
        Action::Forward { node: node.into() }
    }

    /// `deliver("datapath", "port");`
    #[must_use]
    pub fn deliver(datapath: impl Into<Arc<str>>, port: impl Into<Arc<str>>) -> Action {
        Action::Deliver {
            datapath: datapath.into(),
            port: port.into(),
        }
    }

    /// `locate("switch", "port");`
    #[must_use]
    pub fn locate(datapath: impl Into<Arc<str>>, port: impl Into<Arc<str>>) -> Action {
        Action::Locate {
            datapath: datapath.into(),
            port: port.into(),
        }
    }

    /// Returns the text of a list of actions, as in the `actions` column.
    #[must_use]
    pub fn list(actions: &[Action]) -> String {
        let texts: Vec<String> = actions.iter().map(Action::to_string).collect();
        texts.join(" ")
    }
}

macro_rules! assignments {
    ($type:ty) => {
        impl $type {
            /// `self = value;`
            ///
            /// # Panics
            /// If the value has a mask or is too wide.
            #[must_use]
            pub fn set(self, value: impl Into<Constant>) -> Action {
                let (destination, value) = (Part::from(self), value.into());
                assert!(
                    value.mask().is_none() && value.value() & !destination.mask() == 0,
                    "{value:?} must fit {destination} and have no mask"
                );
                Action::Assign {
                    destination,
                    value: value.value(),
                }
            }

            /// `self = source;`
            ///
            /// # Panics
            /// If the widths differ.
            #[must_use]
            pub fn copy_from(self, source: impl Into<Part>) -> Action {
                let (destination, source) = (Part::from(self), source.into());
                assert_eq!(
                    destination.width(),
                    source.width(),
                    "{destination} and {source} must have the same width"
                );
                Action::Move {
                    destination,
                    source,
                }
            }
        }
    };
}
assignments!(Symbol);
assignments!(Part);
