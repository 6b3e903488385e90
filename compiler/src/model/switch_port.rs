//! Ports of logical switches.
//!
//! Must not: know on which node a port is.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::Mac;

use super::address::Security;

/// A port of a switch: an interface or a physical network, with the addresses that it owns.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct SwitchPort {
    pub(crate) name: Arc<str>,
    pub(crate) switch: Uuid,
    pub(crate) nest: Option<Nest>,
    pub(crate) localnet: Option<Localnet>,
    pub(crate) addresses: Vec<(Mac, Vec<IpAddr>)>,
    pub(crate) takes_unknown: bool,
    /// Empty if port security is off.
    pub(crate) security: Vec<Security>,
    /// True for the port of a node's host.
    pub(crate) is_host: bool,
    /// How this host is probed. `None` if it is not.
    pub(crate) probes: Option<Arc<ProbeOptions>>,
    /// The only networks that it communicates with. `None` means no limit.
    pub(crate) peers: Option<Vec<IpNet>>,
    /// Those of `peers` that it only answers.
    pub(crate) askers: Vec<IpNet>,
}

impl SwitchPort {
    /// Every IP address it has.
    pub(crate) fn ips(&self) -> impl Iterator<Item = (Mac, IpAddr)> + '_ {
        self.addresses
            .iter()
            .flat_map(|(mac, ips)| ips.iter().map(move |ip| (*mac, *ip)))
    }

    /// Returns true if it can send from any IP address.
    pub(crate) fn is_unguarded(&self) -> bool {
        self.security.is_empty() || self.security.iter().any(|entry| entry.networks.is_empty())
    }
}

/// How a host is probed: the option [`HOST_PROBES`](weft_schema::keys::HOST_PROBES).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ProbeOptions {
    /// First and last node port.
    pub(crate) ports: (u16, u16),
    /// Source addresses of the probes.
    pub(crate) sources: Vec<IpAddr>,
}

impl ProbeOptions {
    /// Returns `None` if the text has another format.
    pub(crate) fn parse(text: &str) -> Option<ProbeOptions> {
        let mut words = text.split_whitespace();
        let (first, last) = words.next()?.split_once('-')?;
        let ports: (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
        let sources = words.map(str::parse).collect::<Result<_, _>>().ok()?;
        (ports.0 <= ports.1).then_some(ProbeOptions { ports, sources })
    }
}

/// A port of a switch, parsed from its row.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ParsedSwitchPort {
    pub(crate) kind: PortKind,
    /// True if an element of `addresses` is a MAC and nothing else.
    pub(crate) has_bare_mac: bool,
    /// The port as it is if no other one disputes its addresses.
    pub(crate) claimed: Arc<SwitchPort>,
}

/// Kind of a switch port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PortKind {
    /// An interface on some node.
    Interface,
    /// The switch's side of a router port.
    Router,
    /// A physical network, on every node that has it.
    Localnet,
}

/// Place of a nested port: on another port's interface, in a VLAN of its own.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Nest {
    /// The other port's name.
    pub(crate) parent: Arc<str>,
    /// 1 to 4095.
    pub(crate) tag: u16,
}

/// Encapsulation of a localnet port's frames on its physical network.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Localnet {
    /// The VLAN, 1 to 4095. `None` for frames without a tag.
    pub(crate) vlan: Option<u16>,
    /// Ethernet type of the tag.
    pub(crate) ethertype: u16,
}
