//! Floating addresses and watched next hops of routers, in `weft status` and `weft trace`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::document::{Finding, Level};
use crate::holders::Held;
use crate::words::list;

/// An outside address that a router translates to an inside one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Floating {
    pub(crate) address: IpAddr,
    pub(crate) inside: IpAddr,
    pub(crate) router: String,
}

/// A next hop with a `BFD` row.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct NextHop {
    pub(crate) address: IpAddr,
    /// The router port that runs the session.
    pub(crate) port: String,
    pub(crate) is_up: bool,
}

/// Returns the lines of `weft status`.
pub(crate) fn findings(floating: &[Floating], hops: &[NextHop], held: &[Held]) -> Vec<Finding> {
    let hops_that = |is_up| {
        let some = hops.iter().filter(|it| it.is_up == is_up);
        list(some.map(|it| format!("{} (port {})", it.address, it.port)))
    };
    let line = |level, start: &str, names: String| {
        (!names.is_empty()).then(|| Finding::new(level, format!("{start} {names}.")))
    };
    let unheld = held.iter().filter(|it| it.holders.is_empty());
    let unheld = BTreeSet::from_iter(unheld.filter_map(|it| it.owner.strip_prefix("router ")));
    let translated = |is_held| {
        let some = floating
            .iter()
            .filter(|it| unheld.contains(&*it.router) != is_held);
        list(some.map(|it| format!("{} to {}", it.address, it.inside)))
    };
    let lines = [
        line(Level::Warning, "BFD is down with", hops_that(false)).map(|it| it.with([REMEDY])),
        line(Level::Fine, "BFD is up with", hops_that(true)),
        line(Level::Fine, "Routers translate", translated(true)),
        line(
            Level::Unknown,
            "No node is known to translate",
            translated(false),
        ),
    ];
    lines.into_iter().flatten().collect()
}

const REMEDY: &str = "Routes that name such a session do not apply. \
    Check that the next hop runs BFD with the port's address.";
