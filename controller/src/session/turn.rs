//! When a session reads its switch: after it has connected, after a change by another program, and
//! at regular intervals.
//!
//! A read costs time and memory in proportion to the switch's flows. So a controller's sessions
//! take turns: a session states its [`Need`], and reads once its task grants the turn
//! (`node/turns.rs`). While it waits for a later read than the first, it keeps sending changes.

use std::time::{Duration, Instant};

use openflow_rs::{ALL_GROUPS, ALL_METERS, FlowRequest, MultipartRequest};

use super::bundle::Start;
use super::reading::Reading;
use super::{Effect, Phase, Session, request};

/// Why a session waits for a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// The switch has to be read, and new ports wait for their flows.
    Ports,
    /// The switch has to be read, or another program has changed its flows.
    Repair,
    /// The regular read is due.
    Audit,
}

/// Whether a session may read its switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// The session takes no turns, and reads at any time.
    Always,
    NotNeeded,
    Awaited,
    Granted,
}

impl Session {
    /// Makes the session wait for a turn before each read.
    pub(crate) fn take_turns(&mut self) {
        self.turn = Turn::NotNeeded;
    }

    /// Returns why the session waits for a turn. `None` if it does not.
    pub(crate) fn need(&self) -> Option<Need> {
        match (self.turn, &self.phase) {
            // The conntrack zone of a new port is stale until its first flows are sent.
            (Turn::Awaited, Phase::Unread) if self.connections.has_stale_zones() => {
                Some(Need::Ports)
            }
            (Turn::Awaited, Phase::Unread) => Some(Need::Repair),
            (Turn::Awaited, Phase::Ready | Phase::InFlight(_)) if self.disturbed => {
                Some(Need::Repair)
            }
            (Turn::Awaited, Phase::Ready | Phase::InFlight(_)) => Some(Need::Audit),
            _ => None,
        }
    }

    /// Returns whether the session waits for no answer of the switch, and has no turn left to use.
    pub(crate) fn has_finished_turn(&self) -> bool {
        self.turn != Turn::Granted && !self.is_waiting()
    }

    pub(super) fn grant_turn(&mut self) {
        if self.turn == Turn::Awaited {
            self.turn = Turn::Granted;
        }
    }

    /// Gives up the turn, or the wait for it.
    pub(super) fn end_turn(&mut self) {
        if self.turn != Turn::Always {
            self.turn = Turn::NotNeeded;
        }
    }

    /// Reads the switch, or else waits for a turn. Returns whether the read has begun.
    pub(super) fn read_in_turn(&mut self, now: Instant, effects: &mut Vec<Effect>) -> bool {
        if matches!(self.turn, Turn::NotNeeded | Turn::Awaited) {
            self.turn = Turn::Awaited;
            return false;
        }
        self.end_turn();
        self.read_at = now;
        self.answered = now;
        self.disturbed = false;
        self.forget_switch(Start::Known);
        let lists = [
            MultipartRequest::Flows(FlowRequest::all()),
            MultipartRequest::Groups(ALL_GROUPS),
            MultipartRequest::Meters(ALL_METERS),
        ];
        let xids = lists.map(|it| self.send(request::multipart(it), effects));
        let mut reading = Reading::new(xids, self.has_taps);
        reading.ignores_entries = self.record.is_on();
        self.phase = Phase::Reading(reading);
        true
    }

    /// Returns when the next read is due.
    pub(super) fn read_again_at(&self) -> Instant {
        // Not at once, because several manual changes often follow each other.
        self.read_at + if self.disturbed { REPAIR } else { RECHECK }
    }
}

/// Minimum time between reads of a switch, if other programs keep changing its flows.
const REPAIR: Duration = Duration::from_millis(500);
/// Minimum time between regular reads, which find changes that no monitor reports.
pub(super) const RECHECK: Duration = Duration::from_secs(300);
