//! Nodes and their bound interfaces, as the controller reports them.

use std::cmp::Ordering;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

/// Name of a node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct NodeName(Arc<str>);

impl NodeName {
    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the name without copying its text.
    #[must_use]
    pub fn shared(&self) -> Arc<str> {
        Arc::clone(&self.0)
    }
}

impl Ord for NodeName {
    fn cmp(&self, other: &NodeName) -> Ordering {
        // Two versions of a list of nodes mostly have the same copies of their names.
        match Arc::ptr_eq(&self.0, &other.0) {
            true => Ordering::Equal,
            false => self.0.cmp(&other.0),
        }
    }
}

impl PartialOrd for NodeName {
    fn partial_cmp(&self, other: &NodeName) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T: Into<Arc<str>>> From<T> for NodeName {
    fn from(name: T) -> NodeName {
        NodeName(name.into())
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// OpenFlow port number of an interface on its node's bridge: 1 to 65,279.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Ofport(u16);

impl Ofport {
    /// Returns the port, or `None` if no interface can have this number.
    #[must_use]
    pub const fn new(number: u16) -> Option<Ofport> {
        match number {
            1..=65_279 => Some(Ofport(number)),
            _ => None,
        }
    }

    /// Returns the number.
    #[must_use]
    pub const fn get(self) -> u16 {
        self.0
    }
}

impl fmt::Display for Ofport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// A node with a configured bridge.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Node {
    /// The node's address for tunnels: destination of the packets that other nodes send, and source
    /// of its own.
    pub encap_ip: IpAddr,
    /// OpenFlow port of the tunnel, as the node reports it. Flows do not use this value: they
    /// always name [`TUNNEL_OFPORT`](crate::pipeline::TUNNEL_OFPORT), which the controller requests
    /// on every node.
    pub tunnel_ofport: Ofport,
}

/// The interface on a node that a logical switch port is bound to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Binding {
    /// The node.
    pub node: NodeName,
    /// The interface's OpenFlow port there.
    pub ofport: Ofport,
    /// Maximum length in bytes of IP packets from this port. It is set if the interface's MTU
    /// allows packets that are too long for a tunnel, and `None` otherwise.
    pub enforced_mtu: Option<u16>,
}
