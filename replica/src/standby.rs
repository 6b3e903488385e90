//! The controller as a process of its own. Of several, only the holder of an OVSDB lock runs.
//!
//! ```text
//!  stands by ──gets the lock──▶ runs ──another has the lock, or may have──▶ stands by
//! ```
//!
//! A controller that loses its only server keeps running, since that server is probably down and
//! gives the lock to no other. A cluster of database servers may have a new leader that only the
//! others reach, so there it keeps running for [`ELECTION`]. The others leave the lock to it for
//! that time.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use weft_controller::internal::Southbound;
use weft_controller::nodes::{self, Nodes};
use weft_ovsdb::internal::await_grant;
use weft_ovsdb::{Connection, Lock};
use weft_stream::Tls;

use crate::inspection::{Inspection, Parts};
use crate::southbound::SouthboundConfig;
use crate::tasks::Tasks;
use crate::{Error, Sessions, parts};

/// Like [`run_controller`](crate::run_controller) with a southbound view, but only while this
/// process has the lock.
///
/// `is_cluster`: the connection follows the leader of several servers.
///
/// # Errors
/// The nodes file or the database cannot be used.
pub async fn run_or_stand_by(
    nodes: PathBuf,
    sessions: Sessions,
    nodes_tls: Option<Tls>,
    (northbound, is_cluster): (Connection, bool),
    view: SouthboundConfig,
    cancel: CancellationToken,
) -> Result<(), Error> {
    let controller = Controller::new(&nodes, sessions, nodes_tls, northbound).await?;
    let lock = cancel.run_until_cancelled(controller.request_lock()).await;
    let mut lock = match lock {
        None => return Ok(()),
        Some(Ok(lock)) => lock,
        // The controller reports what is wrong with the database.
        Some(Err(_)) => return controller.run(view, cancel).await,
    };
    loop {
        if !lock.is_held() {
            info!("standing by");
            controller.stand_by();
        }
        let waiting = controller.await_lock(&mut lock, is_cluster);
        match cancel.run_until_cancelled(waiting).await {
            None => return Ok(()),
            Some(outcome) => outcome?,
        }
        info!("this controller has the lock");
        let turn = cancel.child_token();
        let running = controller.run(view.clone(), turn.clone());
        tokio::pin!(running);
        tokio::select! {
            outcome = &mut running => return outcome,
            () = deposed(&controller.northbound, &mut lock, is_cluster) => turn.cancel(),
        }
        running.await?;
    }
}

/// A controller that can run several times.
pub(crate) struct Controller {
    nodes: watch::Receiver<Nodes>,
    sessions: Sessions,
    nodes_tls: Option<Tls>,
    northbound: Connection,
    inspection: Inspection,
}

impl Controller {
    /// Reads the nodes file, and starts to answer queries.
    pub(crate) async fn new(
        nodes: &Path,
        sessions: Sessions,
        nodes_tls: Option<Tls>,
        northbound: Connection,
    ) -> Result<Controller, Error> {
        Ok(Controller {
            nodes: nodes::watch(nodes)?,
            inspection: Inspection::start(&sessions).await?,
            sessions,
            nodes_tls,
            northbound,
        })
    }

    /// Runs until cancelled.
    pub(crate) async fn run(
        &self,
        view: SouthboundConfig,
        cancel: CancellationToken,
    ) -> Result<(), Error> {
        let (mut tasks, mut inspected) = (Tasks::new(cancel), Parts::default());
        parts::start_allocation(&mut tasks, self.northbound.clone());
        let (nodes, tls) = (self.nodes.clone(), self.nodes_tls.clone());
        let mut config = self.sessions.clone().controller(nodes, tls);
        let link = Southbound::with_progress(self.northbound.clone());
        config.southbound = view.start(&mut tasks, link).await;
        parts::start_controller(&mut tasks, config, self.northbound.clone(), &mut inspected);
        self.inspection.attach(inspected);
        tasks.join().await
    }

    /// Waits as long as the database is unreachable.
    async fn request_lock(&self) -> Result<Lock, weft_ovsdb::Error> {
        self.stand_by();
        loop {
            match self.northbound.lock(LOCK).await {
                Err(error @ weft_ovsdb::Error::Timeout { .. }) => {
                    warn!(%error, "northbound database is not reachable; trying again");
                    // The request may have been sent, and a second one would be refused.
                    let _not_requested = self.northbound.unlock(LOCK).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Waits for the lock. After a cluster has lost its leader, the running controller comes first.
    async fn await_lock(&self, lock: &mut Lock, is_cluster: bool) -> Result<(), weft_ovsdb::Error> {
        // If this controller has run until a long election, it still comes first.
        if is_cluster {
            await_reply(&self.northbound).await;
        }
        loop {
            let is_interrupted = is_cluster && !await_grant(lock).await;
            if !is_interrupted {
                return lock
                    .held()
                    .await
                    .then_some(())
                    .ok_or(weft_ovsdb::Error::Closed);
            }
            // The connection broke during the wait. The request is withdrawn for one election, so
            // that the new leader gives the lock to the running controller.
            let election = sleep(ELECTION);
            while let Err(weft_ovsdb::Error::Timeout { .. }) = self.northbound.unlock(LOCK).await {}
            election.await;
            *lock = self.request_lock().await?;
        }
    }

    /// Makes queries report that no controller runs here.
    fn stand_by(&self) {
        self.inspection.attach(Parts {
            standby: Some(self.northbound.trouble()),
            ..Parts::default()
        });
    }
}

/// Waits until another controller has the lock, or may have it.
async fn deposed(northbound: &Connection, lock: &mut Lock, is_cluster: bool) {
    if is_cluster {
        return deposed_in_cluster(northbound, lock).await;
    }
    loop {
        lock.lost().await;
        // After a reconnect, this answer follows the one about the lock.
        await_reply(northbound).await;
        if !lock.is_held() && northbound.trouble().borrow().is_empty() {
            return;
        }
    }
}

/// Waits until the lock is lost, and no new leader has returned it in time.
///
/// The time counts from the leader's last reply. If only this controller is cut off, it therefore
/// stops about when the leader's probe gives the lock to another.
async fn deposed_in_cluster(northbound: &Connection, lock: &mut Lock) {
    loop {
        let mut heard = Instant::now();
        let confirming = async {
            loop {
                sleep(MOMENT).await;
                if northbound.transact(Vec::new()).await.is_ok() {
                    heard = Instant::now();
                }
            }
        };
        tokio::select! {
            () = lock.lost() => {}
            () = confirming => {}
        }
        let refused = async {
            let left = ELECTION.saturating_sub(heard.elapsed());
            let _no_leader = timeout(left.saturating_sub(MOMENT), await_reply(northbound)).await;
            sleep(MOMENT).await;
        };
        tokio::select! {
            true = lock.held() => info!("the database's leader has returned the lock"),
            () = refused => return,
        }
    }
}

/// Waits until a server replies. Its answer about the lock has arrived by then.
async fn await_reply(northbound: &Connection) {
    while northbound.transact(Vec::new()).await.is_err() {
        sleep(PAUSE).await;
    }
}

/// Time that a cluster gets to elect a leader. A server gives a silent client up after as long.
const ELECTION: Duration = Duration::from_secs(10);
/// Time in which a standby passes the lock on, and between two questions to the leader.
const MOMENT: Duration = Duration::from_secs(1);
/// The name of the lock.
const LOCK: &str = "weft_controller";
/// Time between two questions to a server that does not answer.
const PAUSE: Duration = Duration::from_millis(100);
