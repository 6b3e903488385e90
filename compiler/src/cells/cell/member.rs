//! The types that relations can contain.
//!
//! A *relation* is a set that cells put members into, such as the nodes with a port of a switch.
//! The engine stores the members of all relations as one enum, [`Member`]. [`Entry`] converts
//! between that enum and the type that a relation declares.
//!
//! Must not: store more in a member than identifies it, because there are very many.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::Mac;

use crate::network::node::NodeName;
use crate::policy::acl::model::{PortSet, Recognition};
use crate::policy::identity::model::Sender;

/// A type that members of relations have.
pub(crate) trait Entry: Clone + Into<Member> + 'static {
    /// The member, if it is of this type.
    fn of(member: &Member) -> Option<&Self>;
}

/// A network, and the router port that it is connected to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct ConnectedNetwork {
    /// In `cell::ConnectedOf`, with the port's own address. In `cell::Subnets`, without it.
    pub(crate) network: IpNet,
    pub(crate) port: Uuid,
}

/// Two datapaths that are joined by a router port.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Joined(pub(crate) Uuid, pub(crate) Uuid);

/// A port that claims something which only one port can have. Router ports take precedence over
/// switch ports.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Claim {
    RouterPort(Uuid),
    SwitchPort(Uuid),
}

impl Claim {
    /// The port.
    pub(crate) const fn port(self) -> Uuid {
        match self {
            Claim::RouterPort(port) | Claim::SwitchPort(port) => port,
        }
    }
}

/// Something that only one port can have.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Claimed {
    /// A MAC on a switch.
    Mac(Uuid, Mac),
    /// An IP address on a switch.
    Address(Uuid, IpAddr),
    /// A VLAN tag on the interface of the port with this name.
    Tag(Arc<str>, u16),
}

/// A claim of a switch port that another port has won.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Loss {
    pub(crate) claimed: Claimed,
    pub(crate) holder: Claim,
}

/// Something that lists load balancers. It is unrelated to the holder of an address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Holder {
    /// The set of load balancers that a switch lists.
    Set(Uuid),
    Router(Uuid),
}

/// Why a switch can be in no *plain domain*: connected switches and routers in which the
/// destination address alone determines a packet's node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Obstacle {
    /// A port may have hosts with addresses that it does not list.
    UnknownAddresses,
    /// A port connects a physical network.
    PhysicalNetwork,
    /// A QoS rule or a forwarding group has to see the packets that a router sends into it.
    Rule,
    /// A router port has a route table. The router's errors must take its routes too, but a tunnel
    /// of the plain path does not carry the ingress port.
    RouteTable,
}

macro_rules! stored {
    ($type:ty) => { $type };
    ($type:ty, $box:ident) => { $box<$type> };
}

macro_rules! members {
    ($($name:ident($type:ty) $(in $box:ident)?,)+) => {
        /// A member of a relation.
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub(crate) enum Member {
            $($name(stored!($type $(, $box)?)),)+
        }

        $(
            impl From<$type> for Member {
                fn from(member: $type) -> Member {
                    Member::$name(member.into())
                }
            }

            impl Entry for $type {
                fn of(member: &Member) -> Option<&$type> {
                    match member {
                        Member::$name(member) => Some(member),
                        _ => None,
                    }
                }
            }
        )+
    };
}

// Large members are in a box, so that the others take three words.
members! {
    Row(Uuid),
    Node(NodeName),
    Network(IpNet),
    Address(IpAddr),
    Connected(ConnectedNetwork) in Box,
    Joined(Joined) in Box,
    Claim(Claim),
    Loss(Loss) in Box,
    Holder(Holder),
    Obstacle(Obstacle),
    PortSet(PortSet),
    Sender(Sender) in Box,
    Recognition(Recognition),
    Interval(Duration),
}

impl Member {
    /// Members of a lower rank take precedence over those of a higher one, even if they are newer.
    pub(super) const fn rank(&self) -> u8 {
        match self {
            Member::Claim(Claim::SwitchPort(_)) => 1,
            _ => 0,
        }
    }
}
