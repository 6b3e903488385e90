//! Numbers that identify datapaths, ports, groups and flows in packets and switches.
//!
//! A *datapath* is a logical switch or router. A *holder* is the first live node among those that
//! may serve an address or a router, and an OpenFlow group chooses it (`edge/holder.rs`).

use std::fmt;

/// Key of a logical datapath: 24 bits, never 0 (ovn-architecture(7), Tunnel Encapsulations).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct DatapathKey(u32);

impl DatapathKey {
    /// Number of keys.
    pub const COUNT: u32 = 0xff_ffff;

    /// Returns `None` if `key` is out of range.
    #[must_use]
    pub const fn new(key: u32) -> Option<DatapathKey> {
        match key {
            1..=Self::COUNT => Some(DatapathKey(key)),
            _ => None,
        }
    }

    /// Returns the number.
    #[must_use]
    pub const fn get(self) -> u32 {
        self.0
    }
}

/// Key of a logical port or multicast group, unique in its datapath: 1 to 0x7fff for ports, 0x8000
/// and up for groups.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PortKey(u16);

/// Lowest key of a multicast group.
pub const FIRST_MULTICAST_KEY: u16 = 0x8000;

impl PortKey {
    /// Maximum number of ports in a datapath.
    pub const COUNT: u16 = 0x7fff;
    /// Key of the group [`FLOOD`](super::FLOOD).
    pub const FLOOD: PortKey = PortKey(FIRST_MULTICAST_KEY);
    /// Key of the group [`ELSEWHERE`](super::ELSEWHERE).
    pub const ELSEWHERE: PortKey = PortKey(FIRST_MULTICAST_KEY + 1);
    /// Key of the group [`UNKNOWN`](super::UNKNOWN).
    pub const UNKNOWN: PortKey = PortKey(FIRST_MULTICAST_KEY + 2);
    /// Key of the group that carries copies of ARP and ND messages to the nodes of a switch's
    /// routers, which learn the MACs of neighbours from them.
    pub(crate) const LEARNERS: PortKey = PortKey(FIRST_MULTICAST_KEY + 3);
    /// Key of the copies by which the target of a migration tracks the packets of clients
    /// (`guest/live_migration/tracking.rs`).
    pub(crate) const REQUESTS: PortKey = PortKey(FIRST_MULTICAST_KEY + 0x20);
    /// The same for the packets of servers.
    pub(crate) const REPLIES: PortKey = PortKey(FIRST_MULTICAST_KEY + 0x21);
    /// Key of [`HOLDER`](super::HOLDER).
    pub(crate) const HOLDER: PortKey = PortKey(FIRST_MULTICAST_KEY + 0x10);
    /// Like [`PortKey::HOLDER`], for a packet that is dropped unless this node is the holder.
    pub(crate) const IF_HOLDER: PortKey = PortKey(FIRST_MULTICAST_KEY + 0x11);
    /// Key of [`OTHER_NETWORK`](super::OTHER_NETWORK).
    pub(crate) const OTHER: PortKey = PortKey(FIRST_MULTICAST_KEY + 0x12);

    /// Returns the key of a port. `None` if `key` is 0 or belongs to a multicast group.
    #[must_use]
    pub const fn port(key: u16) -> Option<PortKey> {
        match key {
            1..=Self::COUNT => Some(PortKey(key)),
            _ => None,
        }
    }

    /// Returns the number.
    #[must_use]
    pub const fn get(self) -> u16 {
        self.0
    }
}

/// Number of an OpenFlow group.
///
/// A multicast group has a number below 2^27: the key of its switch times 8, plus 0 to 4 for the
/// kind of group. Groups of load balancers have the numbers from 2^27 on, and groups that choose a
/// holder follow them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct GroupId(u32);

impl GroupId {
    /// The group that sends an encrypted packet into the tunnel. No switch has the key 0.
    pub(crate) const ENCRYPT: GroupId = GroupId(1);

    /// The group that selects a replica of a direction's proxy.
    pub(crate) const fn proxy(direction: weft_schema::internal::http::Direction) -> GroupId {
        GroupId(2 + direction as u32)
    }

    /// The group that sends to every port of a switch on this node.
    #[must_use]
    pub const fn local(datapath: DatapathKey) -> GroupId {
        GroupId(datapath.get() << 3)
    }

    /// The group that sends to every other node that holds a port of a switch.
    #[must_use]
    pub const fn remote(datapath: DatapathKey) -> GroupId {
        GroupId((datapath.get() << 3) | 1)
    }

    /// Like [`local`](GroupId::local), for the ports that accept packets to unknown MACs.
    #[must_use]
    pub const fn local_unknown(datapath: DatapathKey) -> GroupId {
        GroupId((datapath.get() << 3) | 2)
    }

    /// Like [`remote`](GroupId::remote), for the nodes that hold such ports.
    #[must_use]
    pub const fn remote_unknown(datapath: DatapathKey) -> GroupId {
        GroupId((datapath.get() << 3) | 3)
    }

    /// The group that sends to the other nodes on which a router of the switch learns neighbours.
    pub(crate) const fn learners(datapath: DatapathKey) -> GroupId {
        GroupId((datapath.get() << 3) | 4)
    }

    /// Maximum number of groups of load balancers.
    pub const BALANCERS: u32 = 0xf000_0000;

    /// The group of a load balancer with this number, from 1 to [`BALANCERS`](GroupId::BALANCERS).
    /// `None` if the number is out of range.
    #[must_use]
    pub const fn balancer(number: u32) -> Option<GroupId> {
        match number {
            1..=Self::BALANCERS => Some(GroupId(number.saturating_add(FIRST_BALANCER_GROUP - 1))),
            _ => None,
        }
    }

    /// Maximum number of groups that choose a holder.
    pub(crate) const HOLDERS: u32 = 0x0700_0000;

    /// The group that chooses a holder, for a number from 1 to [`HOLDERS`](GroupId::HOLDERS).
    pub(crate) const fn holder(number: u32) -> GroupId {
        GroupId(number.saturating_add(FIRST_BALANCER_GROUP + Self::BALANCERS))
    }

    /// Returns the number.
    #[must_use]
    pub const fn get(self) -> u32 {
        self.0
    }
}

/// Lowest number of a load balancer's group.
pub const FIRST_BALANCER_GROUP: u32 = 1 << 27;

/// Cookie of an OpenFlow flow: a hash of its logical flow. All flows that one logical flow is
/// lowered to have the same cookie. 0 in physical tables, which have no logical flows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Cookie(u32);

impl Cookie {
    /// Returns the hash (FNV-1a) of the text of these parts. It is the same in every version of
    /// weft.
    #[must_use]
    pub fn of(parts: &[&dyn fmt::Display]) -> Cookie {
        /// State of the hash. Text is hashed while it is formatted, so that no string is allocated.
        struct Hash(u64);

        impl fmt::Write for Hash {
            fn write_str(&mut self, text: &str) -> fmt::Result {
                for byte in text.bytes() {
                    self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
                }
                Ok(())
            }
        }

        let mut hash = Hash(0xcbf2_9ce4_8422_2325);
        for part in parts {
            // `write_str` above always succeeds.
            let _written = fmt::Write::write_fmt(&mut hash, format_args!("{part}\0"));
        }
        let hash = hash.0;
        let folded = (hash ^ (hash >> 32)) & 0xffff_ffff;
        // 0 is reserved for flows of physical tables.
        Cookie(u32::try_from(folded).unwrap_or(u32::MAX).max(1))
    }

    /// Returns the number.
    #[must_use]
    pub const fn get(self) -> u32 {
        self.0
    }
}

impl fmt::Display for Cookie {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{:08x}", self.0)
    }
}

impl fmt::Display for DatapathKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Display for PortKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
