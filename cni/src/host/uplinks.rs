//! Passes ARP and neighbour discovery for the networks of load balancers between the node's
//! interfaces and its switch, which answers for the addresses that the node holds, which are those
//! that it currently announces (`docs/design/edge.md`).
//!
//! ```text
//! table netdev weft
//!   ingress of an interface   requests about these networks          a copy to weft0
//!                             claims of other machines in them       the same
//!   ingress of weft0          answers with that interface's MAC      out of the interface
//!                             searches for duplicates, likewise      the same
//! ```
//!
//! The *uplink* of a network is the interface with a subnet around it. Without one, it is the
//! interface of the node's own address, for routers that take the network to be on that link. The
//! controller reads the uplinks and their MACs from the local OVSDB.
//!
//! An interface receives solicitations only for multicast groups that it has joined, and the host
//! has none of these addresses. So an uplink of IPv6 receives all multicast.
//!
//! The table also tags the UDP probes by which the controller tests the host, and `inet weft`
//! translates only tagged ones. So the controller notices if this table is gone.
//!
//! Must not: depend on an address of a Service, or on which node holds it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use ipnet::IpNet;
use weft_schema::service::PROBES;

use super::overlaps::Underlay;
use super::{INTERFACE, firewall, settings};
use crate::Error;
use crate::link::{Mac, open_links};

/// The networks of each uplink. Connected ones come first, because a routed network may contain
/// them.
#[derive(Debug, Default)]
pub(super) struct Uplinks(BTreeMap<Uplink, Vec<IpNet>>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Uplink {
    /// True if no subnet of the interface contains the networks.
    is_routed: bool,
    interface: String,
    mac: Mac,
}

impl Uplinks {
    /// Finds the uplinks of these networks. Leaves out interfaces that are not Ethernet.
    pub(super) async fn find(underlay: &Underlay, networks: &[IpNet]) -> Result<Uplinks, Error> {
        let (links, mut uplinks) = (open_links()?, Uplinks::default());
        let all = links.list().await?;
        for network in networks {
            let connected = underlay.interface_around(*network);
            let name = connected.or_else(|| underlay.interface_of_tunnel());
            let link = all.iter().find(|link| Some(link.name.as_str()) == name);
            let link = link.filter(|link| firewall::is_quotable(&link.name));
            if let Some((link, mac)) = link.and_then(|link| Some((link, link.mac?)))
                && mac != Mac([0; 6])
            {
                let uplink = Uplink {
                    is_routed: connected.is_none(),
                    interface: link.name.clone(),
                    mac,
                };
                uplinks.0.entry(uplink).or_default().push(*network);
            }
        }
        Ok(uplinks)
    }

    /// Returns whether an interface is the uplink of a network.
    pub(super) fn contains(&self, interface: &str) -> bool {
        self.0.keys().any(|it| it.interface == interface)
    }

    /// Returns the value for `external_ids:weft-uplinks`. `None` without uplinks.
    pub(super) fn record(&self) -> Option<String> {
        let entries = self.0.iter().flat_map(|(uplink, networks)| {
            let kind = if uplink.is_routed {
                "routed"
            } else {
                "connected"
            };
            let entry = move |network| format!("{network} {} {kind}", uplink.mac);
            networks.iter().map(entry)
        });
        Some(Vec::from_iter(entries).join(",")).filter(|text| !text.is_empty())
    }

    /// Replaces the table, and lets the uplinks of IPv6 receive all multicast. `weft0` must exist.
    /// Without uplinks, reverts both.
    pub(super) async fn apply(&self, record: &Path) -> Result<(), Error> {
        let rules = format!(
            "table netdev weft\ndelete table netdev weft\n{}",
            self.table()
        );
        let applied = firewall::nft("creation of the table for ARP", &rules).await;
        // A kernel without this family of tables has nothing to delete.
        if !self.0.is_empty() {
            applied?;
        }
        let has_ipv6 = |networks: &[IpNet]| networks.iter().any(|it| it.addr().is_ipv6());
        let wanted = self.0.iter().filter(|(_, networks)| has_ipv6(networks));
        let wanted: BTreeSet<&str> = wanted.map(|(it, _)| it.interface.as_str()).collect();
        let links = open_links()?;
        for interface in settings::listening_to_all(record)? {
            if !wanted.contains(interface.as_str()) {
                links.set_all_multicast(&interface, false).await?;
                settings::note_listening(record, &interface, false)?;
            }
        }
        for interface in wanted {
            if links.set_all_multicast(interface, true).await? {
                settings::note_listening(record, interface, true)?;
            }
        }
        Ok(())
    }

    fn table(&self) -> String {
        let (mut requests, mut answers) = (BTreeMap::<&str, String>::new(), String::new());
        for (Uplink { interface, mac, .. }, networks) in &self.0 {
            let networks = IpNet::aggregate(networks);
            let (ipv4, ipv6): (Vec<_>, Vec<_>) =
                networks.iter().partition(|it| it.addr().is_ipv4());
            // A `request` asks for an address, and a `claim` states that its sender has one. Both
            // go to the switch. The switch's `answer` goes out, and so does its own search for
            // duplicates.
            let mut add = |request: String, claim: String, answer: String| {
                for frames in [&request, &claim] {
                    *requests.entry(interface).or_default() +=
                        &format!("        {frames} dup to \"{INTERFACE}\" accept\n");
                }
                for frames in [answer, request] {
                    answers +=
                        &format!("        ether saddr {mac} {frames} fwd to \"{interface}\"\n");
                }
            };
            if !ipv4.is_empty() {
                let all = set(&ipv4, ToString::to_string);
                add(
                    format!("arp operation request arp daddr ip {all}"),
                    format!("arp saddr ip {all}"),
                    format!("arp saddr ip {all}"),
                );
            }
            if !ipv6.is_empty() {
                // Before version 1.0.9, nft has no name for the target of a solicitation.
                let (targets, all) = (set(&ipv6, range), set(&ipv6, ToString::to_string));
                add(
                    format!("icmpv6 type nd-neighbor-solicit @th,64,128 {targets}"),
                    format!("icmpv6 type nd-neighbor-advert @th,64,128 {targets}"),
                    format!("ip6 saddr {all} icmpv6 type nd-neighbor-advert"),
                );
            }
        }
        if requests.is_empty() {
            return String::new();
        }
        answers += &format!("        udp sport {PROBES} meta priority set {PASSED}\n");
        let chains = requests
            .into_iter()
            .chain([(INTERFACE, answers)])
            .zip(0u32..);
        let chains = chains.map(|((interface, rules), number)| {
            let hook = format!("type filter hook ingress device \"{interface}\" priority filter");
            format!(
                "    chain ingress_{number} {{\n        {hook}; policy accept;\n{rules}    }}\n"
            )
        });
        format!(
            "table netdev weft {{\n{}}}
insert rule inet {} node_ports iifname \"{INTERFACE}\" udp sport {PROBES} meta priority != {PASSED} return\n",
            String::from_iter(chains),
            firewall::TABLE
        )
    }
}

fn set(networks: &[&IpNet], text: fn(&IpNet) -> String) -> String {
    let elements = Vec::from_iter(networks.iter().map(|network| text(network)));
    format!("{{ {} }}", elements.join(", "))
}

/// Returns the addresses of an IPv6 network as a range of numbers.
fn range(network: &IpNet) -> String {
    let IpNet::V6(network) = network else {
        return String::new();
    };
    let (first, last) = (network.network(), network.broadcast());
    format!("{:#x}-{:#x}", first.to_bits(), last.to_bits())
}

/// The tag of probes, a class of traffic control. Other programs may overwrite a mark.
const PASSED: &str = "77:65";
