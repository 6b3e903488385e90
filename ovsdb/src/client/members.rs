//! Chooses the next server of a database to try, and words why none is usable.

use weft_stream::Remote;
use weft_stream::internal::Remotes;

/// The servers, which are tried in turn.
#[derive(Debug)]
pub(super) struct Members {
    remotes: Remotes,
    /// Position of the server to try.
    current: usize,
    /// The position of each server that has failed in this round, and the reason.
    failures: Vec<(usize, String)>,
}

impl Members {
    pub(super) fn new(remotes: Remotes) -> Members {
        Members {
            remotes,
            current: 0,
            failures: Vec::new(),
        }
    }

    pub(super) fn current(&self) -> Option<&Remote> {
        self.remotes.members().get(self.current)
    }

    /// Forgets the earlier failures, so that all other servers are tried before the next pause.
    pub(super) fn begin_round(&mut self) {
        self.failures.clear();
    }

    /// Moves on to the next server. After a full round of failures, returns their reasons.
    pub(super) fn fail(&mut self, reason: String) -> Option<String> {
        if !self.remotes.is_cluster() {
            return Some(reason);
        }
        let members = self.remotes.members();
        self.failures.push((self.current, reason));
        let next = self.current.saturating_add(1);
        self.current = if next < members.len() { next } else { 0 };
        if self.failures.len() < members.len() {
            return None;
        }
        // A text that is the same in each round is logged once.
        self.failures.sort();
        let reasons = members.iter().zip(self.failures.drain(..));
        let reasons = Vec::from_iter(reasons.map(|(member, it)| format!("{member}: {}", it.1)));
        Some(format!("no member is the leader ({})", reasons.join("; ")))
    }
}
