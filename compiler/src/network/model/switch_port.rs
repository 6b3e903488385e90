//! The parsed form of logical switch ports.

use std::borrow::Cow;
use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::Mac;

use super::activation::Activation;
use super::address::Security;

/// A switch port for an interface or a physical network, with its MACs and IP addresses.
///
/// It dereferences to the settings that few ports have. That halves the size of a pod's port.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct SwitchPort {
    pub(crate) kind: PortKind,
    pub(crate) name: Arc<str>,
    pub(crate) switch: Uuid,
    pub(crate) addresses: Box<[(Mac, Vec<IpAddr>)]>,
    /// True if `addresses` has `unknown`: the port receives frames to MACs that no port has.
    pub(crate) takes_unknown: bool,
    /// True if port security allows exactly its only MAC with its IP addresses, as for a pod.
    pub(crate) is_held_to_own: bool,
    /// True for the port that connects a node's own network stack, its *host*, to the cluster.
    pub(crate) is_host: bool,
    /// True if another pod network carries the port's packets (`unit/covered.rs`).
    pub(crate) is_covered: bool,
    /// `None` if it has none of them.
    pub(crate) rare: Option<Box<RareSettings>>,
}

/// The settings of a [`SwitchPort`] that few ports have.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct RareSettings {
    /// Empty if port security is off, or the port [is held](SwitchPort::is_held_to_own) to its own
    /// addresses.
    pub(crate) other_security: Vec<Security>,
    pub(crate) nest: Option<Nest>,
    pub(crate) localnet: Option<Localnet>,
    /// How the controller probes this host. `None` if it does not.
    pub(crate) probes: Option<Arc<ProbeOptions>>,
    /// The only networks that the port may exchange packets with (`options:weft-peers`). `None`
    /// means no limit.
    pub(crate) peers: Option<Vec<IpNet>>,
    /// The networks among `peers` to which the port may only send replies (`options:weft-askers`).
    pub(crate) askers: Vec<IpNet>,
    /// The packets that open the port on the node that its virtual machine migrates to. `None`
    /// unless it requests two nodes.
    pub(crate) activation: Option<Activation>,
}

impl RareSettings {
    const NONE: &RareSettings = &RareSettings {
        other_security: Vec::new(),
        nest: None,
        localnet: None,
        probes: None,
        peers: None,
        askers: Vec::new(),
        activation: None,
    };

    /// Returns the value for [`SwitchPort::rare`].
    pub(crate) fn boxed(self) -> Option<Box<RareSettings>> {
        (self != *RareSettings::NONE).then(|| Box::new(self))
    }
}

impl Deref for SwitchPort {
    type Target = RareSettings;

    fn deref(&self) -> &RareSettings {
        self.rare.as_deref().unwrap_or(RareSettings::NONE)
    }
}

impl SwitchPort {
    /// Returns each IP address of the port, with its MAC.
    pub(crate) fn ips(&self) -> impl Iterator<Item = (Mac, IpAddr)> + '_ {
        self.addresses
            .iter()
            .flat_map(|(mac, ips)| ips.iter().map(move |ip| (*mac, *ip)))
    }

    /// Returns the entries of port security. Empty if it is off.
    pub(crate) fn security(&self) -> Cow<'_, [Security]> {
        match self.is_held_to_own {
            true => self.own_security().into_iter().collect(),
            false => Cow::Borrowed(&self.other_security),
        }
    }

    pub(crate) fn has_security(&self) -> bool {
        self.is_held_to_own || !self.other_security.is_empty()
    }

    /// Sets port security. `addresses` must not change afterwards, except by [`Self::keep_only`].
    pub(crate) fn set_security(&mut self, mut entries: Vec<Security>) {
        self.is_held_to_own = self.own_security().is_some_and(|own| entries == [own]);
        if self.is_held_to_own {
            entries.clear();
        }
        if entries != self.other_security {
            let rare = RareSettings {
                other_security: entries,
                ..RareSettings::clone(self)
            };
            self.rare = rare.boxed();
        }
    }

    /// Replaces the addresses. Port security still allows what it has allowed.
    pub(crate) fn keep_only(&mut self, addresses: Vec<(Mac, Vec<IpAddr>)>) {
        let security = self.security().into_owned();
        self.addresses = addresses.into();
        self.set_security(security);
    }

    /// Returns the entry that allows exactly the port's addresses, if it has one MAC and any IP
    /// address.
    fn own_security(&self) -> Option<Security> {
        let [(mac, ips)] = &*self.addresses else {
            return None;
        };
        (!ips.is_empty()).then(|| Security {
            mac: *mac,
            networks: ips.iter().copied().map(IpNet::from).collect(),
            ..Security::default()
        })
    }

    /// Returns true if the port has `unknown`, or port security allows more than its own addresses.
    pub(crate) fn has_unlisted_addresses(&self) -> bool {
        let is_listed = |network: &IpNet| self.ips().any(|(_, ip)| IpNet::from(ip) == *network);
        let mut allowed = self.other_security.iter().flat_map(|entry| &entry.networks);
        self.takes_unknown || !allowed.all(is_listed)
    }

    /// Returns true for the port of a machine that may have further addresses than it lists.
    pub(crate) fn may_have_others(&self) -> bool {
        !self.is_host && (self.is_unguarded() || self.has_unlisted_addresses())
    }

    /// Returns true if port security lets the port send from any IP address.
    pub(crate) fn is_unguarded(&self) -> bool {
        !self.has_security() || self.other_security.iter().any(|it| it.networks.is_empty())
    }
}

/// How the controller checks that a host still forwards node ports (`punts/host_probe.rs`): the
/// option [`HOST_PROBES`](weft_schema::keys::HOST_PROBES).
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

/// Kind of a switch port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PortKind {
    /// An interface on some node.
    Interface,
    /// A port of type `localport`, which has an interface on each of many nodes.
    Localport,
    /// A port of type `virtual`, whose address moves between other ports.
    Virtual,
    /// A port of type `external`, for a machine on a physical network.
    External,
    /// A port of type `router`, which joins the switch to a router port.
    Router,
    /// A port of type `localnet`, which joins the switch to a physical network.
    Localnet,
}

impl PortKind {
    /// Returns true for the kinds that are never bound to one interface, and ignore `unknown`.
    pub(crate) fn is_placeless(self) -> bool {
        matches!(
            self,
            PortKind::Localport | PortKind::Virtual | PortKind::External
        )
    }
}

/// The attachment of a nested port, which shares the interface of a parent port. A VLAN tag
/// separates its frames from those of the parent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Nest {
    /// Name of the parent port.
    pub(crate) parent: Arc<str>,
    /// The VLAN ID, 1 to 4095.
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

/// The option that limits the rate at which a port sends.
pub(crate) const QOS_MAX_RATE: &str = "qos_max_rate";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::model::address::parse_security;

    #[test]
    fn port_security_is_what_was_set_even_after_the_port_has_lost_an_address() {
        let mac = Mac([0x0a, 0x58, 10, 0, 0, 3]);
        for (text, is_held_to_own) in [
            ("0a:58:0a:00:00:03 10.0.0.3", true),
            ("0a:58:0a:00:00:03 10.0.0.3/24", false),
            ("0a:58:0a:00:00:03 10.0.0.3 10.0.0.4", false),
            ("0a:58:0a:00:00:04 10.0.0.3", false),
            ("0a:58:0a:00:00:03", false),
        ] {
            let mut port = SwitchPort {
                kind: PortKind::Interface,
                name: "web".into(),
                switch: Uuid::nil(),
                addresses: [(mac, vec![[10, 0, 0, 3].into()])].into(),
                is_covered: false,
                takes_unknown: false,
                is_held_to_own: false,
                is_host: false,
                rare: None,
            };
            let entries = parse_security(text).expect("valid");
            port.set_security(entries.clone());
            assert_eq!(port.rare.is_none(), is_held_to_own, "{text}");
            assert_eq!(port.security(), entries, "{text}");
            port.keep_only(vec![(mac, Vec::new())]);
            assert_eq!(port.security(), entries, "{text}");
            assert!(port.has_security() && !port.is_held_to_own, "{text}");
        }
    }
}
