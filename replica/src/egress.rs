//! Keeps the `status` of EgressIPs in line with the holders that the switches report.
//!
//! An EgressIP gives pods fixed source addresses for packets that leave the cluster. The *holder*
//! of such an address is the node that currently answers for it.

use std::time::Duration;

use tokio::sync::watch;
use weft_inspect::internal::NextHops;
use weft_northd::kubernetes::Client;
use weft_operator::internal::{EgressHolders, write_egress_status};

/// Writes while this replica leads: after each change, and in intervals.
pub(crate) async fn report(
    client: Client,
    mut hops: watch::Receiver<Option<NextHops>>,
    mut leads: watch::Receiver<bool>,
) {
    loop {
        let now = hops.borrow_and_update().as_ref().map(holders);
        if let Some(now) = now.as_ref().filter(|_| *leads.borrow_and_update())
            && let Err(error) = write_egress_status(&client, now).await
        {
            tracing::warn!(%error, "cannot write the status of EgressIPs; trying again");
        }
        let changed = hops.wait_for(|it| it.as_ref().map(holders) != now);
        tokio::select! {
            Ok(()) = leads.changed() => {}
            Ok(_) = changed => {}
            () = tokio::time::sleep(INTERVAL) => {}
        }
    }
}

/// Returns the preferred live node of each egress address. Leaves out an address if its nodes are
/// only assumed to be alive, because none of them reports to this controller.
fn holders(all: &NextHops) -> EgressHolders {
    let mut holders = EgressHolders::new();
    for (address, hops) in all.iter().filter(|it| !it.1.is_assumed) {
        if let Some((name, node)) = hops.owner.strip_prefix("EgressIP ").zip(hops.nodes.first()) {
            let held = holders.entry(name.to_owned()).or_default();
            held.push((*address, node.to_string()));
        }
    }
    holders
}

/// Longest time until a failed write is repeated.
const INTERVAL: Duration = Duration::from_secs(60);
