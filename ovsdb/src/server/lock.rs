//! Locks of clients (RFC 7047 §4.1.8).
//!
//! Each lock has a queue of sessions. The first one holds the lock. A session that steals it moves
//! to the front, and the previous holder is next in the queue.
//!
//! Must not: notify sessions; callers do that, for the sessions that these functions return.

use std::collections::{HashMap, VecDeque};

use crate::server::core::SessionId;

/// All locks of a server.
#[derive(Debug, Default)]
pub(crate) struct Locks(HashMap<String, VecDeque<SessionId>>);

/// Way to request a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LockMode {
    Wait,
    Steal,
}

impl LockMode {
    /// Returns the JSON-RPC method that requests a lock in this mode.
    pub(crate) fn method(self) -> &'static str {
        match self {
            LockMode::Wait => "lock",
            LockMode::Steal => "steal",
        }
    }
}

impl Locks {
    const MAX_PER_SESSION: usize = 1000;

    /// True if the session holds the lock.
    pub(crate) fn holds(&self, session: SessionId, name: &str) -> bool {
        self.0.get(name).and_then(VecDeque::front) == Some(&session)
    }

    /// Requests a lock. Returns whether the session holds it now, and the session that it was
    /// stolen from.
    pub(crate) fn request(
        &mut self,
        session: SessionId,
        name: &str,
        mode: LockMode,
    ) -> Result<(bool, Option<SessionId>), String> {
        if self.queued_for(session).any(|own| own == name) {
            let verb = mode.method();
            return Err(format!("must issue \"unlock\" before new \"{verb}\""));
        }
        if self.queued_for(session).count() >= Self::MAX_PER_SESSION {
            return Err(format!(
                "a client may ask for at most {} locks",
                Self::MAX_PER_SESSION
            ));
        }
        let queue = self.0.entry(name.to_owned()).or_default();
        match mode {
            LockMode::Wait => {
                queue.push_back(session);
                Ok((queue.len() == 1, None))
            }
            LockMode::Steal => {
                let victim = queue.front().copied();
                queue.push_front(session);
                Ok((true, victim))
            }
        }
    }

    /// Releases a lock. Returns the new holder, if the lock passes to another session.
    pub(crate) fn release(
        &mut self,
        session: SessionId,
        name: &str,
    ) -> Result<Option<SessionId>, String> {
        let queue = self
            .0
            .get_mut(name)
            .filter(|queue| queue.contains(&session));
        let queue = queue.ok_or_else(|| "\"unlock\" without \"lock\" or \"steal\"".to_owned())?;
        let was_held = queue.front() == Some(&session);
        queue.retain(|waiter| *waiter != session);
        let next = queue.front().copied().filter(|_| was_held);
        if queue.is_empty() {
            self.0.remove(name);
        }
        Ok(next)
    }

    /// Releases all locks of a session. Returns the locks that pass to another session, with that
    /// session.
    pub(crate) fn release_all(&mut self, session: SessionId) -> Vec<(String, SessionId)> {
        let names = Vec::from_iter(self.queued_for(session).cloned());
        let pass_on = |name: String| {
            let holder = self.release(session, &name).ok()??;
            Some((name, holder))
        };
        names.into_iter().filter_map(pass_on).collect()
    }

    /// Returns the names of the locks that a session holds or waits for.
    fn queued_for(&self, session: SessionId) -> impl Iterator<Item = &String> {
        let own = self.0.iter().filter(move |it| it.1.contains(&session));
        own.map(|(name, _)| name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_goes_to_the_next_in_line_and_can_be_stolen() {
        let (a, b, c) = (SessionId(1), SessionId(2), SessionId(3));
        let mut locks = Locks::default();
        assert_eq!(locks.request(a, "l", LockMode::Wait), Ok((true, None)));
        assert_eq!(locks.request(b, "l", LockMode::Wait), Ok((false, None)));
        locks
            .request(b, "l", LockMode::Steal)
            .expect_err("asked for twice");
        assert_eq!(locks.request(c, "l", LockMode::Steal), Ok((true, Some(a))));
        assert!(locks.holds(c, "l") && !locks.holds(a, "l"));
        assert_eq!(locks.release(b, "l"), Ok(None));
        assert_eq!(locks.release_all(c), [("l".to_owned(), a)]);
        assert!(locks.holds(a, "l"));
        assert_eq!(locks.release(a, "l"), Ok(None));
        locks.release(a, "l").expect_err("not asked for");
        assert!(locks.0.is_empty());
    }
}
