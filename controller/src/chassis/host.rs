//! What a node reports about its host in the `external_ids` of `Open_vSwitch`: problems that its
//! set-up has found, its uplinks and addresses, and the use of the kernel's table of connections.
//!
//! OVSDB and OpenFlow have no figures about that table. The Open vSwitch pod writes them.
//!
//! An *uplink* is an interface by which the host reaches a network with addresses that weft serves.
//! The node's set-up lists them under `UPLINKS`, as in `192.0.2.0/24 MAC connected,vxlan`.
//! `connected` means that the interface has a subnet around that network. Other entries, such as
//! `vxlan`, describe the host itself. The text does not show whether an uplink has a link now.
//!
//! Must not: trust these values. They are limited and escaped like all problems.

use std::collections::BTreeSet;

use weft_compiler::internal::Uplinks;
use weft_inspect::internal::Fault;
use weft_schema::internal::holder::{CURRENT_ADDRESSES, LINK_OF, NO_LINK, UPLINKS};
use weft_schema::internal::{CONNECTIONS, PROBLEM_PREFIX, vxlan};

use super::Rows;

/// The uplinks of the host, which are parsed only when their text changes.
#[derive(Debug, Default)]
pub(super) struct ParsedUplinks {
    text: String,
    /// The value of [`CURRENT_ADDRESSES`]: the host's further addresses now. `text` has only those
    /// that it had at its set-up.
    addresses: String,
    /// The networks on interfaces without a link.
    cut_off: BTreeSet<String>,
    uplinks: Option<Uplinks>,
}

impl ParsedUplinks {
    /// Returns the uplinks, or `None` if the text has no valid entry. For an uplink without a link,
    /// `NO_LINK` replaces `connected`, which is how the parser learns of it.
    pub(super) fn read(&mut self, rows: &Rows) -> Option<&Uplinks> {
        let (text, cut_off) = (uplinks(rows), cut_off(rows));
        let addresses = rows.external_id(CURRENT_ADDRESSES).unwrap_or_default();
        if text != self.text || addresses != self.addresses || cut_off != self.cut_off {
            let entries = text.split(',').map(|entry| match entry.split_once(' ') {
                Some((network, _)) if cut_off.contains(network) => {
                    entry.replace("connected", NO_LINK)
                }
                _ => entry.to_owned(),
            });
            let recorded = Uplinks::parse(&Vec::from_iter(entries).join(","));
            self.uplinks = recorded.map(|it| it.with_current(addresses));
            addresses.clone_into(&mut self.addresses);
            (self.text, self.cut_off) = (text.to_owned(), cut_off);
        }
        self.uplinks.as_ref()
    }
}

/// Returns the networks of the uplinks that have no link, or have lost the node's address.
///
/// Open vSwitch reports the interface by which a tunnel leaves, and its carrier. So the set-up
/// gives each uplink, except that of the real tunnel, an unused tunnel port to the node's own
/// address there. The port's `LINK_OF` is `INTERFACE NETWORK…`. If the node loses that address,
/// the tunnel no longer leaves by `INTERFACE`.
fn cut_off(rows: &Rows) -> BTreeSet<String> {
    let of_ports = rows.interfaces.iter().filter_map(|(uuid, port)| {
        let (interface, networks) = port.external_ids.get(LINK_OF)?.split_once(' ')?;
        // Without a number, the switch has not created the port.
        port.ofport.filter(|it| *it > 0)?;
        // `rows.bfd` has the columns that `Interface` lacks, also for ports without BFD.
        let status = &rows.bfd.get(uuid)?.status;
        let has = |key, value| status.get(key).is_some_and(|it| it == value);
        let is_up =
            has("tunnel_egress_iface", interface) && has("tunnel_egress_iface_carrier", "up");
        (!is_up).then(|| networks.split(' ').map(str::to_owned))
    });
    of_ports.flatten().collect()
}

/// Returns the type of the tunnel port that the node is set up for.
pub(super) fn tunnel_kind(rows: &Rows) -> &'static str {
    match uplinks(rows).split(',').any(|entry| entry == vxlan::ENTRY) {
        true => "vxlan",
        false => "geneve",
    }
}

fn uplinks(rows: &Rows) -> &str {
    rows.external_id(UPLINKS).unwrap_or_default()
}

/// Adds the problems of the host.
pub(super) fn check(rows: &Rows, faults: &mut BTreeSet<Fault>) {
    let ids = rows.open_vswitch.values().flat_map(|row| &row.external_ids);
    faults.extend(ids.filter_map(|(key, text)| {
        Some(match key.strip_prefix(PROBLEM_PREFIX)? {
            // The node's text starts with the topic too.
            "encryption" => Fault::Encryption(text.trim_start_matches("encryption: ").to_owned()),
            _ => Fault::Host(text.clone()),
        })
    }));
    if let Some([entries, limit]) = connections(rows)
        && entries.saturating_mul(100) / limit >= FULL_PERCENT
    {
        // Without the entries, so that the text does not change with them.
        faults.insert(Fault::Host(format!(
            "its conntrack table is at least {FULL_PERCENT} % full, and a full one drops new connections; run on the node: sysctl -w net.netfilter.nf_conntrack_max={}",
            limit.saturating_mul(2)
        )));
    }
}

/// Returns the entries of the table of connections and their limit, which is not 0.
pub(super) fn connections(rows: &Rows) -> Option<[u64; 2]> {
    let (entries, limit) = rows.external_id(CONNECTIONS)?.split_once('/')?;
    let limit = limit.parse().ok().filter(|limit| *limit > 0)?;
    Some([entries.parse().ok()?, limit])
}

/// Use of the table at which it is a problem. The alert has the same number.
const FULL_PERCENT: u64 = 90;
