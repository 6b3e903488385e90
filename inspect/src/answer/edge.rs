//! The findings about the network's edge that `weft status` and `weft doctor` share.

use crate::document::Finding;
use crate::facts::NetworkFacts;
use crate::{bgp, gateways, holders};

/// Returns the findings about announced addresses and BGP sessions.
pub(super) fn announcements(network: &NetworkFacts) -> Vec<Finding> {
    // A router that is cut off still has a holder, but its announcements reach no network.
    let cut_off = &network.routers.cut_off;
    let heard = network.addresses.iter();
    let heard = heard.filter(|held| held.router().is_none_or(|it| !cut_off.contains(it)));
    let mut findings = holders::findings(heard, &network.sessions);
    findings.extend(bgp::findings(&network.sessions));
    findings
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
