//! Translations and watched next hops of routers, in `weft status` and `weft trace`.
//!
//! A next hop is *watched* by BFD. A router with a gateway port translates on one node, its
//! *holder* (`holders.rs`). `directory/routers.rs` collects these facts, and this file words them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use weft_schema::nb::{LogicalRouter, Nat};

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

impl Floating {
    /// Returns `None` for a `snat` row, and for one whose addresses are not valid.
    pub(crate) fn of(nat: &Nat, router: &LogicalRouter) -> Option<Floating> {
        let floating = Floating {
            address: nat.external_ip.parse().ok()?,
            inside: nat.logical_ip.parse().ok()?,
            router: router.name.clone(),
        };
        (nat.kind != "snat").then_some(floating)
    }
}

/// What routers do beyond routing, and why some do not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Routers {
    /// The `snat` rows.
    pub(crate) shared: BTreeSet<Front>,
    /// The virtual addresses of load balancers, such as Neutron's port forwardings.
    pub(crate) balanced: BTreeSet<Front>,
    /// The virtual addresses without an endpoint.
    pub(crate) unserved: BTreeSet<Front>,
    /// Floating addresses that are not listed as working: they are disabled, cut off, or have a
    /// message of their own.
    pub(crate) unconfirmed: BTreeSet<Floating>,
    /// Those of them without a route to the inside address.
    pub(crate) unrouted: BTreeSet<Floating>,
    /// `router NAME` or `port NAME`.
    pub(crate) disabled: BTreeSet<String>,
    /// Routers with translations that no node can serve.
    pub(crate) cut_off: BTreeSet<String>,
    /// Routers without translations on a node that lacks the physical networks of their gateway
    /// ports.
    pub(crate) stranded: BTreeSet<String>,
    /// Routers with translations whose gateway ports are alone on their switches.
    pub(crate) isolated: BTreeSet<String>,
    /// Routers whose announcements reach no machine: each gateway port is cut off, is alone on its
    /// switch, or has only disabled localnet ports there.
    pub(crate) unheard: BTreeSet<String>,
    /// Routers whose only node is not reachable.
    pub(crate) unreachable: BTreeSet<String>,
}

/// An outside address of a router, and the network or the endpoints behind it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Front {
    pub(crate) address: String,
    pub(crate) inside: String,
    pub(crate) router: String,
}

impl Routers {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Routers::default()
    }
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
pub(crate) fn findings(
    routers: &Routers,
    floating: &[Floating],
    hops: &[NextHop],
    held: &[Held],
) -> Vec<Finding> {
    let hops_that = |is_up| {
        let some = hops.iter().filter(|it| it.is_up == is_up);
        list(some.map(|it| format!("{} (port {})", it.address, it.port)))
    };
    let line = |level, start: &str, names: String| {
        (!names.is_empty()).then(|| Finding::new(level, format!("{start} {names}.")))
    };
    let unheld = held.iter().filter(|it| it.holders.is_empty());
    let unheld = BTreeSet::from_iter(unheld.filter_map(Held::router));
    let is_held = |router: &str| !unheld.contains(router) && !routers.unreachable.contains(router);
    let translated = |wanted| {
        let all = floating
            .iter()
            .filter(|it| !routers.unconfirmed.contains(it));
        let some = all.filter(|it| is_held(&it.router) == wanted);
        list(some.map(|it| format!("{} to {}", it.address, it.inside)))
    };
    let fronts = |all: &BTreeSet<Front>, word| {
        let some = all.iter().filter(|it| is_held(&it.router));
        list(some.map(|it| format!("{} {word} {}", it.address, it.inside)))
    };
    let unrouted = routers.unrouted.iter();
    let unrouted =
        unrouted.map(|it| format!("{} to {} (router {})", it.address, it.inside, it.router));
    let unserved = routers
        .unserved
        .iter()
        .map(|it| format!("{} (router {})", it.address, it.router));
    let fine = |start: &str, names| line(Level::Fine, start, names);
    let warning = |start: &str, names| line(Level::Warning, start, names);
    let no_node = |start: &str, names| Some(line(Level::Problem, start, names)?.with([NO_NODE]));
    let unknown = |start: &str, names| line(Level::Unknown, start, names);
    let lines = [
        warning("BFD is down with", hops_that(false)).map(|it| it.with([REMEDY])),
        fine("BFD is up with", hops_that(true)),
        fine("Routers translate", translated(true)),
        fine("Routers share", fronts(&routers.shared, "among")),
        fine("Routers forward", fronts(&routers.balanced, "to")),
        fine("Users have disabled", list(&routers.disabled)),
        no_node("No node translates for router", list(&routers.cut_off)),
        no_node(
            "No packet from outside reaches router",
            list(&routers.stranded),
        ),
        warning("Nothing is outside router", list(&routers.isolated))
            .map(|it| it.with([NO_OUTSIDE])),
        warning("No route leads from", list(unrouted)).map(|it| it.with([NO_ROUTE])),
        warning("No endpoint is behind", list(unserved)),
        unknown("No node is known to translate", translated(false)),
    ];
    lines.into_iter().flatten().collect()
}

const REMEDY: &str = "Routes that name such a session do not apply. \
    Check that the next hop runs BFD with the port's address.";
const NO_NODE: &str =
    "Give its gateway port a node that has the port's physical network, with a link.";
const NO_ROUTE: &str = "Connect the router to the network of the inside address, or add a route.";
const NO_OUTSIDE: &str = "Add a port of the type localnet to the switch of its gateway port.";
