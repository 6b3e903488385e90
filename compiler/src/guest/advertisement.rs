//! Router advertisements (RFC 4861) of the router ports that have `ipv6_ra_configs`.
//!
//! ```text
//!   router port ──row.rs──▶ Advertisement ──flow.rs, for each port of its switch──▶ controller(userdata)
//!                                                                                       │
//!   the port ◀── a reply to its solicitation, and one after each interval ── its node's session
//! ```
//!
//! Each switch port has its own flow, and gets its own copy of periodic advertisements. So its
//! solicitations use its own meter, and no advertisement crosses a tunnel.
//!
//! Must not: add a flow or a cell for a switch without such a router port.
#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod row;
