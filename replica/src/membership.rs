//! Membership of this replica in the group that shares the nodes. The replica renews it through
//! Leases while it runs.
//!
//! ```text
//!  member ─Lease lost─▶ paused: leads nothing, changes no node ─listed by the leader again─▶ member
//! ```
//!
//! The renewal has a thread, a runtime and connections of its own, so no other work delays it. A
//! paused replica keeps its watches, its rows and the flows of its nodes.

use std::collections::BTreeSet;

use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::{CancellationToken, DropGuard};
use weft_operator::internal::overdue_replicas;
use weft_operator::{Acknowledged, Candidate, Standing};

use crate::{Error, tasks::publish};

pub(crate) struct Membership {
    pub(crate) role: watch::Receiver<Role>,
    /// [`Standing::leads`] of the role.
    pub(crate) leads: watch::Receiver<bool>,
    thread: JoinHandle<Result<(), Error>>,
    /// Ends the membership also if the other parts fail to start.
    cancel: DropGuard,
}

/// The default value applies until the Leases are read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Role {
    /// Leadership, the list of replicas, and the *term*, which numbers that list. During a pause,
    /// the replicas and the term are those from before it.
    pub(crate) standing: Standing,
    /// True if this replica has lost its Lease, so that another one may have its nodes.
    pub(crate) is_paused: bool,
    /// The other replicas that have missed several renewals, and may soon lose their nodes.
    pub(crate) overdue: BTreeSet<String>,
}

impl Membership {
    /// Joins the other replicas once `is_ready` is true, because a member is given nodes to keep.
    ///
    /// `candidate`, this replica's part in the election, is awaited on the new runtime.
    /// `acknowledged` exchanges with the other replicas the `nb_cfg` that their nodes have applied.
    /// Cancels `everything` when the membership ends.
    pub(crate) fn start(
        candidate: impl Future<Output = Result<Candidate, Error>> + Send + 'static,
        is_ready: watch::Receiver<bool>,
        acknowledged: Acknowledged,
        everything: CancellationToken,
    ) -> Membership {
        let (member, cancel) = (
            Member::new(is_ready, acknowledged),
            CancellationToken::new(),
        );
        let (role, leads) = (member.role.subscribe(), member.leads.subscribe());
        let cancelled = cancel.clone();
        let thread = tokio::task::spawn_blocking(move || {
            let _ends_everything = everything.drop_guard();
            crate::tasks::block_on_own_runtime(async {
                member.take_part(&candidate.await?, &cancelled).await;
                Ok(())
            })?
        });
        Membership {
            role,
            leads,
            thread,
            cancel: cancel.drop_guard(),
        }
    }

    /// Releases the Leases, so that other replicas take over at once.
    pub(crate) async fn stop(self) -> Result<(), Error> {
        drop(self.cancel);
        self.thread.await?
    }
}

/// The side of the membership that its thread owns.
struct Member {
    is_ready: watch::Receiver<bool>,
    acknowledged: Acknowledged,
    role: watch::Sender<Role>,
    leads: watch::Sender<bool>,
}

impl Member {
    fn new(is_ready: watch::Receiver<bool>, acknowledged: Acknowledged) -> Member {
        Member {
            is_ready,
            acknowledged,
            role: watch::Sender::default(),
            leads: watch::Sender::default(),
        }
    }

    /// Takes part until cancelled, and again whenever a Lease is lost.
    async fn take_part(&self, candidate: &Candidate, cancel: &CancellationToken) {
        let is_listed = |standing: &Standing| standing.replicas.contains(candidate.name());
        let mut overdue = overdue_replicas(candidate);
        loop {
            let (sender, mut standings) = watch::channel(Standing::default());
            let acknowledged = Acknowledged {
                own: self.acknowledged.own.clone(),
                theirs: self.acknowledged.theirs.clone(),
            };
            let is_ready = self.is_ready.clone();
            let part = candidate.take_part(is_ready, sender, acknowledged, cancel.clone());
            let pass_on = async {
                loop {
                    tokio::select! {
                        biased;
                        changed = standings.changed() => if changed.is_err() { break },
                        Ok(()) = overdue.changed() => {
                            let overdue = overdue.borrow_and_update().clone();
                            self.role.send_modify(|role| role.overdue = overdue);
                            continue;
                        }
                    }
                    let standing = standings.borrow_and_update().clone();
                    // The leader lists this replica again within seconds. If it gave its nodes up
                    // until then, the controller would discard their flows.
                    if is_listed(&standing) || !self.role.borrow().is_paused {
                        self.publish(standing, false);
                    }
                }
            };
            let (Err(error), ()) = tokio::join!(part, pass_on) else {
                return;
            };
            tracing::warn!("{error}");
            let standing = Standing {
                leads: false,
                ..self.role.borrow().standing.clone()
            };
            let had_nodes = is_listed(&standing);
            self.publish(standing, had_nodes);
        }
    }

    fn publish(&self, standing: Standing, is_paused: bool) {
        publish(&self.leads, standing.leads);
        let overdue = self.role.borrow().overdue.clone();
        publish(
            &self.role,
            Role {
                standing,
                is_paused,
                overdue,
            },
        );
    }
}

#[cfg(test)]
mod tests;
