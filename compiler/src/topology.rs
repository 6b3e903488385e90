//! The logical topology: rows, validated and joined.
//!
//! ```text
//!   rows ──▶ parsed ports, router ports ──▶ claims ──▶ switch ports, connected networks
//!        ──▶ components (petgraph) ──▶ places ──▶ sets of nodes, locations ──▶ which domains are plain
//! ```
//!
//! The functions here compute the [cells](crate::cell) of switches, routers and ports. A feature such
//! as [`acl`](crate::acl) or [`nat`](crate::nat) computes its own in its `row.rs`.
//!
//! Must not: make flows.

pub(crate) mod domain;
pub(crate) mod flood;
pub(crate) mod listed;
pub(crate) mod localnet;
pub(crate) mod named_sets;
pub(crate) mod neighbour;
pub(crate) mod place;
pub(crate) mod residence;
pub(crate) mod router_port;
pub(crate) mod row;
pub(crate) mod switch_port;
pub(crate) mod unserved;

pub(crate) use named_sets::{NamedSets, constant};
pub(crate) use residence::{is_on_gateway_port, residence};
pub(crate) use router_port::{connected_to, diagnostic as router_port_diagnostic, owns_mac};
pub(crate) use row::{change_of, difference};
pub(crate) use switch_port::derived_port;
pub(crate) use unserved::unserved_of;
