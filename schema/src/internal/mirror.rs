//! The interfaces of a node that receive the copies of `Mirror` rows.
//!
//! The controller reports such an interface to the compiler like the patch port of a localnet port.
//! Its name there starts with U+0000, which no string of a database contains.

use std::fmt;
use std::net::IpAddr;

use crate::vswitch::Interface;

/// Key of `Interface.external_ids`, as in OVN: the `sink` of the mirrors of type `local` that send
/// to this interface.
pub const LOCAL_SINK: &str = "mirror-id";
/// Start of the names of the ports that the controller creates for [`Tunnel`]s.
pub const TUNNEL_PREFIX: &str = "weft-mirror-";

/// The tunnel of a mirror. Mirrors with equal tunnels share one port, as Open vSwitch demands.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Tunnel {
    /// True for ERSPAN version 1 (type II), false for plain GRE.
    pub is_erspan: bool,
    /// Address of the receiver.
    pub remote: IpAddr,
    /// The key of GRE, or both session ID and index of ERSPAN.
    pub key: u32,
}

impl Tunnel {
    /// Returns the `type` of its interface.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match (self.is_erspan, self.remote) {
            (false, IpAddr::V4(_)) => "gre",
            (false, IpAddr::V6(_)) => "ip6gre",
            (true, IpAddr::V4(_)) => "erspan",
            (true, IpAddr::V6(_)) => "ip6erspan",
        }
    }
}

/// Writes the name of its port.
impl fmt::Display for Tunnel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, remote, key) = (self.kind(), self.remote, self.key);
        write!(f, "{TUNNEL_PREFIX}{kind}-{remote}-{key}")
    }
}

/// Returns the name under which the compiler knows an interface. `None` if it is no sink.
#[must_use]
pub fn plug_of(interface: &Interface) -> Option<String> {
    match interface.name.starts_with(TUNNEL_PREFIX) {
        true => Some(tunnel_plug(&interface.name)),
        false => Some(local_plug(interface.external_ids.get(LOCAL_SINK)?)),
    }
}

/// Returns the name under which the compiler knows the interface with this [`LOCAL_SINK`].
#[must_use]
pub fn local_plug(sink: &str) -> String {
    format!("\0local {sink}")
}

/// Returns the name under which the compiler knows the port of a tunnel, from the port's name.
#[must_use]
pub fn tunnel_plug(port: impl fmt::Display) -> String {
    format!("\0{port}")
}
