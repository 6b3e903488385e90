//! Decides which sessions may read their switches, and fill them afterwards.
//!
//! Reading all flows of a switch costs time and memory. So a session first waits for one of a few
//! *places*, and its *turn* is the time for which it holds that place. The regular read is called
//! an *audit*.
//!
//! | need | at a time | a turn ends |
//! | --- | --- | --- |
//! | new ports wait | 4, and any place of the next row | when the switch has its flows |
//! | a new connection, or a change by another program | 12 | the same |
//! | the regular read | 1 | after a time in proportion to the switch's entries |
//!
//! A turn also expires, and the session then continues without one. Bytes that are transferred
//! postpone that. Otherwise a busy controller would admit ever more sessions, each slower than the
//! last.
//!
//! Invariant: a silent switch holds a place for [`SILENCE_MAX`] at most, and any for [`HOLD_MAX`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::sleep_until;
use crate::session::Need;

/// The places that all sessions of a controller share. They are granted in the order of requests.
#[derive(Debug)]
pub(crate) struct Turns {
    for_ports: Arc<Semaphore>,
    for_repairs: Arc<Semaphore>,
    for_audits: Arc<Semaphore>,
}

/// One session's request for a turn, and the turn that it has.
pub(super) struct Claim {
    turns: Arc<Turns>,
    request: Option<(Need, BoxFuture<'static, Option<OwnedSemaphorePermit>>)>,
    held: Option<Held>,
}

struct Held {
    _place: Option<OwnedSemaphorePermit>,
    /// When the turn ends if the session has finished it.
    earliest: Instant,
    /// When the turn expires if no more bytes are transferred. `None` once the session has finished
    /// it.
    expires: Option<Instant>,
    began: Instant,
}

impl Held {
    fn until(&self) -> Instant {
        self.expires
            .map_or(self.earliest, |at| at.max(self.earliest))
    }
}

impl Default for Turns {
    fn default() -> Turns {
        Turns {
            for_ports: Arc::new(Semaphore::new(4)),
            for_repairs: Arc::new(Semaphore::new(12)),
            for_audits: Arc::new(Semaphore::new(1)),
        }
    }
}

impl Turns {
    /// Waits for a place. Never returns `None`, because the semaphores are not closed.
    async fn place(self: Arc<Turns>, need: Need) -> Option<OwnedSemaphorePermit> {
        let place = |places: &Arc<Semaphore>| Arc::clone(places).acquire_owned();
        let place = match need {
            Need::Audit => place(&self.for_audits).await,
            Need::Repair => place(&self.for_repairs).await,
            Need::Ports => tokio::select! {
                place = place(&self.for_ports) => place,
                place = place(&self.for_repairs) => place,
            },
        };
        place.ok()
    }
}

impl Claim {
    pub(super) fn new(turns: Arc<Turns>) -> Claim {
        Claim {
            turns,
            request: None,
            held: None,
        }
    }

    /// Follows the session: its need for a turn, and whether it has finished the last one.
    pub(super) fn update(&mut self, need: Option<Need>, has_finished: bool) {
        if has_finished && let Some(held) = &mut self.held {
            held.expires = None;
            self.held.take_if(|held| held.earliest <= now());
        }
        if self.request.as_ref().map(|(need, _)| *need) != need {
            let place = |need| Arc::clone(&self.turns).place(need).boxed();
            self.request = need.map(|need| (need, place(need)));
        }
    }

    /// Extends the turn, because this number of bytes was read from the switch or written to it.
    pub(super) fn note_transfer(&mut self, bytes: usize) {
        if let Some(held) = &mut self.held
            && let Some(expires) = &mut held.expires
        {
            let earned = BYTE_TIME.saturating_mul(bytes.try_into().unwrap_or(u32::MAX));
            let latest = (now() + SILENCE_MAX).min(held.began + HOLD_MAX);
            *expires = (*expires + earned).min(latest);
        }
    }

    /// Waits until the requested turn begins, for a switch with this number of flows and groups.
    /// Meanwhile ends the last turn when its time is over. Cancel-safe.
    pub(super) async fn granted(&mut self, entries: usize) {
        loop {
            let until = self.held.as_ref().map(Held::until);
            let granted = async {
                match &mut self.request {
                    Some((need, place)) => (*need, place.await),
                    None => std::future::pending().await,
                }
            };
            let (need, place) = tokio::select! {
                granted = granted => granted,
                () = sleep_until(until) => {
                    self.held = None;
                    continue;
                }
            };
            let time = match need {
                Need::Audit => AUDIT_TIME.saturating_mul(entries.try_into().unwrap_or(u32::MAX)),
                Need::Ports | Need::Repair => Duration::ZERO,
            };
            self.request = None;
            let began = now();
            self.held = Some(Held {
                _place: place,
                earliest: began + time,
                expires: Some(began + SILENCE_MAX),
                began,
            });
            return;
        }
    }
}

/// Reads the clock of the runtime, which tests can pause.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Several times what a switch needs to begin its list of the flows of 10,000 Services, or to
/// commit them.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// Time that one transferred byte adds to a turn. A session with 250 kB/s keeps its place.
const BYTE_TIME: Duration = Duration::from_micros(4);
/// Limit for a switch that sends without an end.
const HOLD_MAX: Duration = Duration::from_secs(60);
/// Length of an audit's turn for each flow and group. All audits together then read about 10 MB/s.
const AUDIT_TIME: Duration = Duration::from_micros(20);

#[cfg(test)]
mod tests {
    use super::*;

    fn claims(count: usize, need: Need, turns: &Arc<Turns>) -> Vec<Claim> {
        let claim = |_| {
            let mut claim = Claim::new(Arc::clone(turns));
            claim.update(Some(need), true);
            claim
        };
        (0..count).map(claim).collect()
    }

    /// Returns the number of claims that get their turn now.
    fn granted(claims: &mut [Claim]) -> usize {
        let polled = claims
            .iter_mut()
            .map(|it| it.granted(50_000).now_or_never());
        polled.flatten().count()
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_with_waiting_ports_pass_those_that_only_connect() {
        let turns = Arc::default();
        let mut connected = claims(30, Need::Repair, &turns);
        assert_eq!(granted(&mut connected), 12);
        assert_eq!(granted(&mut claims(5, Need::Ports, &turns)), 4);
        connected[0].update(None, true);
        assert_eq!(granted(&mut connected), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn switches_that_never_answer_lose_their_places() {
        let mut claims = claims(30, Need::Repair, &Arc::default());
        assert_eq!(granted(&mut claims), 12);
        claims[..12]
            .iter_mut()
            .for_each(|it| it.update(None, false));
        assert_eq!(granted(&mut claims), 0);
        tokio::time::advance(SILENCE_MAX * 2).await;
        assert_eq!(granted(&mut claims), 12);
    }

    #[tokio::test(start_paused = true)]
    async fn a_turn_lasts_while_bytes_flow_but_not_for_a_trickle_or_for_ever() {
        for (need, places) in [(Need::Repair, 12), (Need::Audit, 1)] {
            for (bytes_per_second, expected) in [(1_000, 4), (500_000, 60)] {
                let mut claims = claims(places * 2, need, &Arc::default());
                assert_eq!(granted(&mut claims), places);
                let mut seconds = 0;
                while granted(&mut claims) == 0 {
                    tokio::time::advance(Duration::from_millis(1_001)).await;
                    seconds += 1;
                    for claim in &mut claims {
                        claim.note_transfer(bytes_per_second);
                    }
                }
                assert_eq!(seconds, expected, "{need:?} at {bytes_per_second} B/s");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_audit_keeps_its_place_for_a_time_that_follows_from_its_size() {
        let mut claims = claims(3, Need::Audit, &Arc::default());
        assert_eq!(granted(&mut claims), 1);
        claims[0].update(None, true);
        tokio::time::advance(AUDIT_TIME * 40_000).await;
        assert_eq!(granted(&mut claims), 0);
        tokio::time::advance(AUDIT_TIME * 20_000).await;
        assert_eq!(granted(&mut claims), 1);
    }
}
