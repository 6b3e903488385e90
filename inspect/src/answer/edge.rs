//! The findings about the network's edge that `weft status` and `weft doctor` share.

use crate::document::Finding;
use crate::facts::NetworkFacts;
use crate::holders::{Held, State};
use crate::words::list;
use crate::{bgp, gateways, holders};

/// Returns the findings about announced addresses and BGP sessions.
pub(super) fn announcements(network: &NetworkFacts) -> Vec<Finding> {
    let routers = &network.routers;
    let is_heard = |held: &&Held| match held.router() {
        // Such a router still has a holder. Replicas of earlier versions send only `cut_off`.
        Some(router) => !routers.unheard.contains(router) && !routers.cut_off.contains(router),
        // The holder is right, but clients may reach the other machine.
        None => held.state() != State::OnFirst || !network.duplicates.contains(&held.address),
    };
    let heard = network.addresses.iter().filter(is_heard);
    let mut findings = holders::findings(heard, &network.sessions);
    findings.extend(bgp::findings(&network.sessions));
    findings
}

/// Returns the finding about addresses that other machines have too.
pub(super) fn duplicates(network: &NetworkFacts) -> Option<Finding> {
    let addresses = list(&network.duplicates);
    let summary = format!("Another machine may get the clients of {addresses}.");
    (!addresses.is_empty()).then(|| Finding::warning(summary).with([DUPLICATE]))
}

/// Returns the findings about the translations and next hops of routers that clients have written.
pub(super) fn routers(network: &NetworkFacts) -> Vec<Finding> {
    gateways::findings(
        &network.routers,
        &network.floating,
        &network.next_hops,
        &network.addresses,
    )
}

/// The remedy for an address that another machine has too.
pub(super) const DUPLICATE: &str =
    "Remove the address from that machine. For its MAC, run: weft status";
