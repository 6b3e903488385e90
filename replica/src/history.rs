//! Keeps the record of connections when replicas end. Each replica stores its lines in a ConfigMap.
//! The leader *adopts* those of an *orphan*, the ConfigMap of a replica that has left.
//!
//! ```text
//!  orphan ─leader─▶ observer ─new lines─▶ own ConfigMap; then the orphan is deleted
//! ```
//!
//! A replica writes nothing at its end, so a rollout and a crash take the same way. The switches
//! still have its latest lines.
//!
//! Invariant: a replica reports the start of the whole record only while there is no orphan.
//! Must not: stop the replica. Without the permissions, the record is only shorter.

pub(crate) mod store;

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use weft_controller::Inspector;
use weft_controller::internal::with_observer;
use weft_inspect::internal::connections::{self, Changes};
use weft_operator::Standing;
use weft_stream::internal::LastingProblems;

use self::store::{Listed, Store};
use crate::membership::Role;

/// One replica's part.
pub(crate) struct History {
    store: Store,
    replica: String,
    controller: Inspector,
    /// The earliest start of any replica's record, in milliseconds since the Unix epoch.
    since_ms: Option<u64>,
    /// The standing at the last list that had no orphan.
    settled: Option<Standing>,
    /// The UIDs of the ConfigMaps that the observer includes.
    included: BTreeSet<String>,
    /// The changes at the last write, its time, and the pause that its size requires.
    written: Option<(Changes, Instant, Duration)>,
}

impl History {
    pub(crate) fn new(store: Store, replica: String, controller: Inspector) -> History {
        History {
            store,
            replica,
            controller,
            since_ms: None,
            settled: None,
            included: BTreeSet::new(),
            written: None,
        }
    }

    /// Runs for ever. If the record `is_off`, the leader only deletes what is stored.
    pub(crate) async fn keep(mut self, role: watch::Receiver<Role>, is_off: bool) {
        let problems = LastingProblems::of("Record of connections");
        while with_observer(&self.controller, connections::expect_stored)
            .await
            .is_none()
        {
            tokio::time::sleep(START_RETRY).await;
        }
        let mut failures = 0_u32;
        loop {
            tokio::time::sleep(TICK.saturating_mul(1 << failures.min(5))).await;
            let Role {
                standing,
                is_paused,
                ..
            } = role.borrow().clone();
            if is_paused || !standing.replicas.contains(&self.replica) {
                continue;
            }
            let outcome = match is_off {
                true => self.erase(standing).await,
                false => self.step(standing).await,
            };
            failures = outcome.as_ref().map_or(failures.saturating_add(1), |()| 0);
            match outcome {
                Err(error) if failures >= FAILURES_REPORTED => problems.set([format!(
                    "cannot be stored, so it ends with this replica; apply the manifests of this version: {error}"
                )]),
                _ => problems.clear(),
            }
        }
    }

    async fn erase(&mut self, standing: Standing) -> Result<(), String> {
        if standing.leads && self.settled.as_ref() != Some(&standing) {
            for listed in self.store.list().await? {
                self.store.delete(&listed).await?;
            }
            self.settled = Some(standing);
        }
        Ok(())
    }

    async fn step(&mut self, standing: Standing) -> Result<(), String> {
        let changes = with_observer(&self.controller, |it| connections::changes(it)).await;
        let Some(changes) = changes.flatten() else {
            return Ok(());
        };
        self.began(changes.own_start_ms);
        if changes.own_start_ms.is_some() || self.settled.as_ref() != Some(&standing) {
            self.settle(standing, changes).await?;
        }
        let is_due = self.written.is_none_or(|(known, at, pause)| {
            known.of_lines != changes.of_lines && at.elapsed() >= pause
                || known.of_counts != changes.of_counts && at.elapsed() >= COUNTS_INTERVAL
        });
        match is_due {
            true => self.write(changes).await,
            false => Ok(()),
        }
    }

    fn began(&mut self, at_ms: Option<u64>) {
        self.since_ms = self.since_ms.into_iter().chain(at_ms).min();
    }

    /// Adopts what is for this replica to adopt. Passes the start on if no orphan is left.
    async fn settle(&mut self, standing: Standing, changes: Changes) -> Result<(), String> {
        let (all, mut adopted, mut has_orphans) = (self.store.list().await?, Vec::new(), false);
        for listed in all {
            self.began(listed.since_ms);
            let is_orphan = !standing.replicas.contains(&listed.replica);
            has_orphans |= is_orphan && !standing.leads;
            // A replica that restarts finds the ConfigMap of its last run under its own name.
            if is_orphan && standing.leads || listed.replica == self.replica {
                self.adopt(&listed).await?;
                adopted.extend(is_orphan.then_some(listed));
            }
        }
        if !adopted.is_empty() {
            self.write(changes).await?;
        }
        for listed in adopted {
            self.store.delete(&listed).await?;
            self.included.remove(&listed.uid);
        }
        self.settled = (!has_orphans).then_some(standing);
        if let Some(since_ms) = self.since_ms.filter(|_| !has_orphans) {
            with_observer(&self.controller, move |it| {
                connections::continue_from(it, since_ms)
            })
            .await;
        }
        Ok(())
    }

    async fn adopt(&mut self, listed: &Listed) -> Result<(), String> {
        if !self.included.contains(&listed.uid) {
            let stored = self.store.read(listed).await?;
            let restored = with_observer(&self.controller, |it| connections::restore(it, stored));
            restored.await.ok_or(ENDED)?;
            self.included.insert(listed.uid.clone());
        }
        Ok(())
    }

    async fn write(&mut self, changes: Changes) -> Result<(), String> {
        let Some(since_ms) = self.since_ms else {
            return Ok(());
        };
        let now_ms = store::now_ms();
        let lines = with_observer(&self.controller, move |it| {
            connections::stored(it, since_ms, now_ms)
        });
        let (uid, bytes) = self
            .store
            .write(&self.replica, lines.await.ok_or(ENDED)?)
            .await?;
        self.included.insert(uid);
        let pause = Duration::from_secs((bytes / BYTES_PER_SECOND) as u64);
        self.written = Some((changes, Instant::now(), pause.max(PAUSE_MIN)));
        Ok(())
    }
}

const ENDED: &str = "the controller has ended";
/// The controller reads no switch before it has its database, and then needs longer than this.
const START_RETRY: Duration = Duration::from_millis(10);
const TICK: Duration = Duration::from_secs(1);
/// Shortest time between two writes for new lines.
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// Most bytes that a replica writes in a second, on average.
const BYTES_PER_SECOND: usize = 10_000;
/// Time between two writes if only counts have changed.
const COUNTS_INTERVAL: Duration = Duration::from_secs(600);
/// Failures in a row after which `weft status` reports them. They take half a minute.
const FAILURES_REPORTED: u32 = 5;
