//! The logical topology: rows, validated and joined.
//!
//! ```text
//!   rows ──▶ parsed ports, router ports ──▶ claims ──▶ switch ports, connected networks, routes
//!        ──▶ components (petgraph) ──▶ places ──▶ sets of nodes, locations ──▶ which domains are plain
//! ```
//!
//! The functions here compute all cells of the [table](crate::cell) except flows.
//!
//! Must not: make flows.

pub(crate) mod acl;
pub(crate) mod balancer;
pub(crate) mod domain;
pub(crate) mod flood;
pub(crate) mod host_route;
pub(crate) mod identity;
mod listed;
pub(crate) mod localnet;
pub(crate) mod named_sets;
pub(crate) mod nat;
pub(crate) mod neighbour;
pub(crate) mod place;
pub(crate) mod residence;
pub(crate) mod route;
pub(crate) mod router_port;
pub(crate) mod row;
pub(crate) mod switch_port;
pub(crate) mod unserved;

pub(crate) use balancer::diagnostic as balancer_diagnostic;
pub(crate) use named_sets::{NamedSets, constant};
pub(crate) use nat::diagnostic as nat_diagnostic;
pub(crate) use residence::{is_on_gateway_port, residence};
pub(crate) use router_port::{connected_to, diagnostic as router_port_diagnostic, owns_mac};
pub(crate) use row::{change_of, difference};
pub(crate) use switch_port::derived_port;
pub(crate) use unserved::unserved_of;
