//! Decides between the ports that claim the same MAC, IP address or VLAN tag.
//!
//! ```text
//!   port ──claims──▶ relation ──second member──▶ contest ──losses──▶ port, once more
//! ```
//!
//! A claim without a rival is an entry that no cell reads. Only a conflict gets a cell, which
//! tells each loser what it has lost. That port is then computed again in the same run.
//!
//! Must not: let the claims of a port depend on its losses. The run would not end.

use std::sync::Arc;

use uuid::Uuid;
use weft_schema::internal::PortRow;

use crate::cells::cell::{self, Claim, Claimed, Key, Loss, Reader, Relation};
use crate::diagnostic::Diagnostic;
use crate::network::model::SwitchPort;

/// Returns the cell that decides between the members of a relation, if they are claims.
pub(crate) fn contest_of(relation: &Key) -> Option<Key> {
    let claimed = match relation {
        Key::MacClaims(switch, mac) => Claimed::Mac(*switch, *mac),
        Key::AddressClaims(switch, address) => Claimed::Address(*switch, *address),
        Key::TagClaims(parent, tag) => Claimed::Tag(Arc::clone(parent), *tag),
        _ => return None,
    };
    Some(cell::Contest(claimed).into())
}

/// Gives a loss to each switch port that has not the first claim. Router ports read the claims.
pub(crate) fn contest(reader: &mut Reader<'_>, claimed: Claimed) -> Option<()> {
    let (holder, claims) = match &claimed {
        Claimed::Mac(switch, mac) => ranked(reader, cell::MacClaims(*switch, *mac)),
        Claimed::Address(switch, ip) => ranked(reader, cell::AddressClaims(*switch, *ip)),
        Claimed::Tag(parent, tag) => ranked(reader, cell::TagClaims(Arc::clone(parent), *tag)),
    }?;
    let loss = Loss { claimed, holder };
    for claim in claims.into_iter().filter(|it| it.port() != holder.port()) {
        if let Claim::SwitchPort(port) = claim {
            reader.put_back(cell::Losses(port), loss.clone());
        }
    }
    Some(())
}

/// Returns the first claim, and all.
fn ranked(
    reader: &mut Reader<'_>,
    claims: impl Relation<Member = Claim> + Clone,
) -> Option<(Claim, Vec<Claim>)> {
    Some((reader.first(claims.clone())?, reader.members(claims)))
}

/// Claims the MACs, the IP addresses and the tag of a port.
pub(super) fn claim(reader: &mut Reader<'_>, uuid: Uuid, port: &SwitchPort) {
    let claim = Claim::SwitchPort(uuid);
    for (mac, ips) in &port.addresses {
        reader.put(cell::MacClaims(port.switch, *mac), claim);
        for ip in ips {
            reader.put(cell::AddressClaims(port.switch, *ip), claim);
        }
    }
    if let Some(nest) = &port.nest {
        reader.put(cell::TagClaims(Arc::clone(&nest.parent), nest.tag), claim);
    }
}

/// Returns the port without the MACs and addresses that it has lost, and reports these. Returns
/// `None` if it has lost its tag.
pub(super) fn without_losses(
    reader: &mut Reader<'_>,
    row: &PortRow,
    mut port: SwitchPort,
) -> Option<SwitchPort> {
    let losses = reader.members(cell::Losses(row.uuid));
    if losses.is_empty() {
        return Some(port);
    }
    let mut holds = |claimed: Claimed| {
        let lost = losses.binary_search_by(|it| it.claimed.cmp(&claimed));
        lost.map(|at| report(reader, row, &losses[at])).is_err()
    };
    if let Some(nest) = &port.nest
        && !holds(Claimed::Tag(Arc::clone(&nest.parent), nest.tag))
    {
        return None;
    }
    let mut addresses = port.addresses.to_vec();
    addresses.retain_mut(|(mac, ips)| {
        let has_mac = holds(Claimed::Mac(port.switch, *mac));
        ips.retain(|ip| has_mac && holds(Claimed::Address(port.switch, *ip)));
        has_mac
    });
    port.keep_only(addresses);
    Some(port)
}

fn report(reader: &mut Reader<'_>, row: &PortRow, loss: &Loss) {
    let (column, what) = match &loss.claimed {
        Claimed::Mac(_, mac) => ("addresses", mac.to_string()),
        Claimed::Address(_, ip) => ("addresses", ip.to_string()),
        Claimed::Tag(parent, tag) => ("tag", format!("tag {tag} of {parent:?}")),
    };
    let holder = match loss.holder {
        Claim::RouterPort(holder) => reader
            .read(cell::RouterPortRow(holder))
            .map(|row| format!("router port {:?}", row.name)),
        Claim::SwitchPort(holder) => reader
            .read(cell::SwitchPortRow(holder))
            .map(|row| format!("port {:?}", row.name.as_str())),
    };
    let message = format!(
        "{what} already belongs to {} and is ignored here; change one of the two",
        holder.unwrap_or_default()
    );
    reader.diagnose(Diagnostic::of(row, &row.name, column, message));
}
