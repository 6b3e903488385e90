//! DHCP: gives a port the address that its row lists, and the options of a row of `DHCP_Options`.
//!
//! ```text
//!   DHCP_Options ──row.rs──▶ Subnet ──flow.rs, for each port──▶ controller(userdata = Lease)
//!                                                                          │ request
//!   the port ◀── ls_out_qos ◀───────────── reply ◀──v4.rs, v6.rs── the node's session
//! ```
//!
//! A flow cannot lengthen a packet, so the controller builds the reply. The flow's userdata has all
//! that the reply contains. The controller keeps no leases, and any replica gives the same reply.
//!
//! Must not: add a flow or a cell for a port without DHCP.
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
mod v4;
mod v6;
pub(crate) mod value;

/// Returns the frame that replies to a request, which a flow has sent to the controller with this
/// userdata. `None` if the request is malformed, or needs no reply.
#[must_use]
pub fn dhcp_reply(userdata: &[u8], frame: &[u8]) -> Option<Vec<u8>> {
    let lease = model::Lease::decode(userdata)?;
    match lease.address.is_ipv4() {
        true => v4::reply(&lease, frame),
        false => v6::reply(&lease, frame),
    }
}
