//! Policy beside another pod network (docs/design/policy-only.md).
//!
//! A pod is *covered* if its packets pass its node's switch on their way to and from that network.
//! The other network assigns the pod's addresses, and the node *reports* them:
//!
//! ```text
//!   weft-cni ─▶ Interface.external_ids ─▶ controller ─▶ northd ─▶ annotation of the Pod ─▶ its port
//! ```
//!
//! Between the pod's interface and its port, a frame has a VLAN tag if it comes from the other
//! network or goes there. Frames from and to the pod have none.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use crate::internal::PortRow;

/// Key of `Logical_Switch_Port.options`: another network carries the port's packets. The value is
/// `true` if the node has reported the addresses, and `false` if they are from an object's status.
pub const OPTION: &str = "weft-covered";

/// Key of `Logical_Switch.other_config`: the networks of the pods, separated by spaces. The ports
/// of this switch stand for the nodes' hosts.
pub const POD_NETWORKS: &str = super::cilium::POD_NETWORKS;

/// Key of `Open_vSwitch.external_ids`. With [`POLICY_ONLY`], the node has no tunnel.
pub const MODE: &str = "weft-mode";

/// The value of [`MODE`], and of the setting `mode`.
pub const POLICY_ONLY: &str = "policy-only";

/// Key of `external_ids` of an `Interface`, and of its port without an API server: a [`Report`].
pub const REPORT: &str = "weft-report";

/// Annotation of a Pod: its UID, a space, and its [`Report`].
pub const ANNOTATION: &str = "weft.dev/reported";

/// Key of a taint that keeps pods off a new node. weft removes it when the node is set up.
pub const NOT_SET_UP: &str = "weft.dev/not-set-up";

/// VLAN of the frames from and to the other network.
pub const OF_NETWORK: u16 = 1;

/// VLAN of the frames that the node's host itself has sent.
pub const OF_HOST: u16 = 2;

/// The sender's identity for those frames. The record tells them from masqueraded ones by it.
pub const HOST_IDENTITY: u32 = 1;

/// The end of a message about a feature that this mode lacks.
pub const NEEDS_FULL_MODE: &str = "needs mode: full, in which weft is the pod network";

/// Returns whether another network carries the packets of a port.
#[must_use]
pub fn is_beside(port: &PortRow) -> bool {
    port.options.contains_key(OPTION)
}

/// Returns whether a port only gives policies the addresses of a pod or a host. No interface may
/// claim it, because its MAC address is not known.
#[must_use]
pub fn is_unreported(port: &PortRow) -> bool {
    is_beside(port) && !port.options.is_true(OPTION)
}

/// Returns whether a kernel release, such as `5.10.0-28-amd64`, is older than Linux 5.14.
#[must_use]
pub fn is_kernel_too_old(release: &str) -> bool {
    let mut numbers = release
        .split(['.', '-'])
        .map_while(|it| it.parse::<u32>().ok());
    numbers
        .next()
        .zip(numbers.next())
        .is_some_and(|it| it < (5, 14))
}

/// The configuration that the other network has given a pod.
///
/// Its text is `TIME MAC ADDRESS,… GATEWAY,…`. Without a gateway, the last word is absent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Time of the attachment by the node's clock, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The pod's Ethernet address.
    pub mac: [u8; 6],
    /// The pod's addresses, sorted. At least one.
    pub addresses: Box<[IpAddr]>,
    /// The pod's gateways, which are addresses of its host.
    pub gateways: Box<[IpAddr]>,
}

/// The text is not a [`Report`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a time, a unicast MAC, and 1 to {ADDRESSES_MAX} unicast addresses")]
pub struct NotAReport;

/// A change of the reports in a node's database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reported {
    /// The node.
    pub node: Arc<str>,
    /// Name of the logical switch port.
    pub port: Arc<str>,
    /// The UID of the pod on its node, and the report. `None` if no interface has one any more.
    pub report: Option<(Arc<str>, Arc<Report>)>,
}

impl Report {
    /// Returns the MAC as rows write it.
    #[must_use]
    pub fn mac_text(&self) -> String {
        self.mac.map(|byte| format!("{byte:02x}")).join(":")
    }
}

impl FromStr for Report {
    type Err = NotAReport;

    fn from_str(text: &str) -> Result<Report, NotAReport> {
        let mut words = text.split(' ');
        let mut read = || {
            let report = Report {
                time_ms: words.next()?.parse().ok()?,
                mac: mac(words.next()?)?,
                addresses: addresses(words.next()?)?,
                gateways: words.next().map_or(Some(Box::default()), addresses)?,
            };
            words.next().is_none().then_some(report)
        };
        read().ok_or(NotAReport)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.time_ms, self.mac_text())?;
        for list in [&self.addresses, &self.gateways] {
            for (position, address) in list.iter().enumerate() {
                write!(f, "{}{address}", if position == 0 { ' ' } else { ',' })?;
            }
        }
        Ok(())
    }
}

fn mac(text: &str) -> Option<[u8; 6]> {
    let is_byte = |it: &&str| it.len() == 2 && it.bytes().all(|it| it.is_ascii_hexdigit());
    let byte = |it| u8::from_str_radix(Some(it).filter(is_byte)?, 16).ok();
    let bytes: Vec<u8> = text.split(':').take(7).map(byte).collect::<Option<_>>()?;
    let mac @ [first, ..] = <[u8; 6]>::try_from(bytes).ok()?;
    (first & 1 == 0 && mac != [0; 6]).then_some(mac)
}

fn addresses(text: &str) -> Option<Box<[IpAddr]>> {
    let is_unicast = |it: &IpAddr| !(it.is_unspecified() || it.is_multicast() || it.is_loopback());
    let words = text.split(',').take(ADDRESSES_MAX + 1);
    let all = words.map(|it| it.parse().ok().filter(is_unicast));
    let mut all: Vec<IpAddr> = all.collect::<Option<_>>()?;
    let fits = all.len() <= ADDRESSES_MAX;
    all.sort_unstable();
    all.dedup();
    fits.then(|| all.into())
}

/// Most addresses of a pod, and most gateways. Kubernetes knows one address of each family.
const ADDRESSES_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_read_as_it_was_written() {
        for text in [
            "17 02:00:00:00:00:0a 10.244.1.2,fd00::2 10.244.1.1,fd00::1",
            "0 0e:58:0a:f4:01:02 10.244.1.2",
        ] {
            assert_eq!(text.parse::<Report>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn a_report_without_a_usable_address_is_refused() {
        let many = Vec::from_iter((1..=9).map(|it| format!("10.0.0.{it}"))).join(",");
        for text in [
            "",
            "1 02:00:00:00:00:0a",
            "1 02:00:00:00:00:0a ",
            "1 03:00:00:00:00:0a 10.0.0.1",
            "1 02:00:00:00:00:+a 10.0.0.1",
            "1 02:00:00:00:00:0a:00 10.0.0.1",
            "1 02:00:00:00:00:0a 0.0.0.0",
            "1 02:00:00:00:00:0a 10.0.0.0/8",
            "1 02:00:00:00:00:0a 10.0.0.1 10.0.0.2 more",
            &format!("1 02:00:00:00:00:0a {many}"),
        ] {
            assert_eq!(text.parse::<Report>(), Err(NotAReport), "{text}");
        }
    }
}
