//! Turns the packets that ACLs log into lines for the controller's log.
//!
//! Must not: log a payload.

use std::time::Instant;

use openflow_rs::PacketIn2;
use weft_compiler::acl_log::AclLog;

use super::{Effect, Responder};
use crate::session::Note;

#[derive(Debug)]
pub(super) struct AclLogs;

impl Responder for AclLogs {
    fn respond(&mut self, packet: &PacketIn2, _: Instant, effects: &mut Vec<Effect>) {
        if let Some(log) = AclLog::decode(&packet.userdata) {
            effects.push(Effect::Note(Note::Acl(
                log.severity,
                log.line(&packet.packet),
            )));
        }
    }
}
