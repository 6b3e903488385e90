//! Membership of this replica in the group that shares the nodes. The replica renews it through Leases while it runs.
//!
//! Must not: assign nodes (`assignment`), or do the work of a leader.

use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::{CancellationToken, DropGuard};
use weft_operator::{Acknowledged, Candidate, LeaseError, Standing};

use crate::Error;

pub(crate) struct Membership {
    /// Name of this replica.
    pub(crate) replica: String,
    /// This replica's role, and the replicas that share the nodes. The default value until the Leases are read.
    pub(crate) standing: watch::Receiver<Standing>,
    task: JoinHandle<Result<(), LeaseError>>,
    /// Ends the membership also if the other parts fail to start.
    cancel: DropGuard,
}

impl Membership {
    /// Joins the other replicas once `is_ready` is true, because a member is given nodes to keep.
    ///
    /// Cancels `everything` when the membership ends. If a Lease was lost, another replica may already have taken over.
    pub(crate) fn start(
        candidate: Candidate,
        is_ready: watch::Receiver<bool>,
        acknowledged: Acknowledged,
        everything: CancellationToken,
    ) -> Membership {
        let cancel = CancellationToken::new();
        let cancelled = cancel.clone();
        let (sender, standing) = watch::channel(Standing::default());
        let replica = candidate.name().to_owned();
        let task = tokio::spawn(async move {
            let part = candidate.take_part(is_ready, sender, acknowledged, cancelled);
            let outcome = part.await;
            everything.cancel();
            outcome
        });
        Membership {
            replica,
            standing,
            task,
            cancel: cancel.drop_guard(),
        }
    }

    /// Releases the Leases, so that other replicas take over at once.
    pub(crate) async fn stop(self) -> Result<(), Error> {
        drop(self.cancel);
        Ok(self.task.await??)
    }
}
