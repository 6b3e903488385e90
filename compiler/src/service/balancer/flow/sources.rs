//! Source ranges: a load balancer that serves only the clients in some networks.
//!
//! The flows that select an endpoint for a new connection also match the client's address. One flow
//! just below them drops the other new connections to the virtual address. Without it, they would
//! reach a load balancer for all ports of the address, or be routed.
//!
//! The source is still the client's here, because a host's address replaces it in a later stage.
//! Established connections do not pass these flows, so they outlive a change of the ranges.

use ipnet::IpNet;
use weft_expr::Expr;

use crate::output::expression::sent_from;
use crate::pipeline::priority;
use crate::service::balancer::model::{Balancer, Vip};

/// Narrows a match of new connections to the admitted clients. `None` if no client of the virtual
/// address's family is admitted.
pub(super) fn admitted(balancer: &Balancer, vip: Vip, are_new: Expr) -> Option<Expr> {
    match &balancer.sources {
        Some(sources) => Some(are_new & from_any(vip, sources.iter().copied())?),
        None => Some(are_new),
    }
}

/// Matches the admitted clients in these networks. `None` if there are none.
pub(super) fn admitted_in<'a>(
    balancer: &Balancer,
    vip: Vip,
    networks: impl Iterator<Item = &'a IpNet>,
) -> Option<Expr> {
    let Some(sources) = &balancer.sources else {
        return from_any(vip, networks.copied());
    };
    let pairs = networks.flat_map(|a| sources.iter().map(move |b| [(a, b), (b, a)]));
    let common = pairs.filter_map(|both| both.into_iter().find(|it| it.0.contains(it.1)));
    from_any(vip, common.map(|(_, inner)| *inner))
}

/// Returns the priority of the flow that drops the other clients. `None` if all are admitted.
pub(super) fn priority_of_others(balancer: &Balancer, vip: Vip) -> Option<u16> {
    balancer.sources.as_ref().map(|_| match vip.port {
        Some(_) => priority::NOT_ADMITTED_PORT,
        None => priority::NOT_ADMITTED,
    })
}

/// Matches packets from those networks that have the virtual address's family. `None` without any.
fn from_any(vip: Vip, networks: impl Iterator<Item = IpNet>) -> Option<Expr> {
    let networks = networks.filter(|it| it.addr().is_ipv4() == vip.address.is_ipv4());
    let matches = Vec::from_iter(networks.map(sent_from));
    (!matches.is_empty()).then(|| Expr::any(matches))
}
