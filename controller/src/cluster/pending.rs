//! Nodes that wait for this controller.
//!
//! A controller with thousands of nodes needs minutes to dial all databases, compile, and read all
//! switches. So a time does not show that a node is away. A node is *pending* until its switch is
//! read, or an attempt to reach it has failed. The first compilation and `hv_cfg` wait for a
//! pending node, and it is not reported as unreachable.
//!
//! Invariant: every attempt has a timeout, so a node is pending only while the controller is busy.

use weft_compiler::NodeName;

use super::member::Member;
use super::{Attempt, Cluster};

impl Cluster {
    /// Notes a change of a node's attempts.
    pub(super) fn note_attempt(&mut self, node: &NodeName, attempt: Attempt) {
        let Some(Member { attempts, .. }) = self.members.get_mut(node) else {
            return;
        };
        match attempt {
            Attempt::Began => (attempts.database, attempts.switch) = (true, true),
            Attempt::DatabaseFailed => attempts.database = false,
            Attempt::SwitchQueued => attempts.switch = true,
        }
    }

    /// Returns whether a node waits for this controller.
    pub(crate) fn is_pending(&self, node: &NodeName) -> bool {
        self.members.get(node).is_some_and(Member::is_pending)
    }
}

impl Member {
    pub(super) fn is_pending(&self) -> bool {
        if !self.has_reported {
            return self.attempts.database;
        }
        let will_be_dialled = self.spec.charge.is_ours()
            && self.is_trusted
            && self.compiled.is_some()
            && self.bridge.is_some();
        will_be_dialled && self.attempts.switch
    }
}
