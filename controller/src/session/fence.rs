//! Fencing on a switch: of several controllers, only the one with the latest term is master
//! (OFPT_ROLE_REQUEST, OpenFlow 1.5 §7.3.8).
//!
//! A *term* is a number that grows with each takeover of the node (`nodes/shares.rs`). A switch
//! refuses a request with an earlier term, and demotes the previous master. So a controller that
//! was suspended cannot change the switch after another one has taken it over. If there is only one
//! controller, it does not request a role, and every connection can write.

use openflow_rs::{ControllerRole, ErrorMessage, Message, Role};

/// Returns the request to become master. Must be the first message: the switch answers in order, so
/// a refusal ends the session before it changes a flow.
pub(super) fn claim(term: u64) -> Message {
    Message::RoleRequest(Role {
        role: ControllerRole::Master,
        generation_id: term,
    })
}

/// Returns whether a message reports that another controller is now master.
pub(super) fn is_over(message: &Message) -> bool {
    matches!(message, Message::RoleStatus(status) if status.role == ControllerRole::Slave)
}

/// Returns whether an error means that another controller is master.
pub(super) fn is_refusal(error: &ErrorMessage) -> bool {
    [STALE, IS_SLAVE].contains(&(error.kind, error.code))
}

/// `OFPET_ROLE_REQUEST_FAILED`, `OFPRRFC_STALE`
const STALE: (u16, u16) = (11, 0);
/// `OFPET_BAD_REQUEST`, `OFPBRC_IS_SLAVE`
const IS_SLAVE: (u16, u16) = (1, 10);

/// Reason for closing the connection then.
pub(super) const LOST: &str = "another controller has taken this node over";
