//! The logical topology: parses northbound rows, resolves their conflicts and references, and finds
//! the nodes that each port and datapath is on.
//!
//! ```text
//!   rows ──▶ parsed ports, router ports ──▶ claims ──▶ switch ports, connected networks
//!        ──▶ components (petgraph) ──▶ places ──▶ sets of nodes, locations ──▶ which domains are plain
//! ```
//!
//! The functions here compute the [cells](crate::cells::cell) of switches, routers and ports. A
//! feature such as [`acl`](crate::policy::acl) or [`nat`](crate::routing::nat) computes its own in
//! its `row.rs`.
//!
//! Each function gets a `Reader`, which records what it reads, so that it runs again when that
//! changes. Through the reader it can also `put` a member into a *relation* (a set that many cells
//! fill), or `demand` that another cell is computed. Both effects are undone automatically. A
//! *claim* is such a member: rows that want the same unique value put themselves into one relation,
//! and the `first` of them gets the value.

pub(crate) mod claims;
pub(crate) mod disabled;
pub(crate) mod domain;
pub(crate) mod enrolment;
pub(crate) mod external;
pub(crate) mod flood;
pub(crate) mod listed;
pub(crate) mod localnet;
pub(crate) mod localport;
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
