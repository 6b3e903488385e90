//! The server of the southbound view, which derives its rows again at each start.
//!
//! The *view* is a database in OVN's southbound schema, for Neutron and `ovn-sbctl`. Its file has
//! the rows that clients received last. So a client that reconnects receives only what has changed
//! while no controller ran. Neutron takes a chassis that it receives again for a new one, and moves
//! routers.
//!
//! Invariant: it listens only once the view is filled. Neutron would take the missing rows of a
//! controller that starts for removed nodes, and move their gateways.

use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use weft_controller::internal::Southbound;
use weft_ovsdb::internal::{derived, restrict, serve_derived};
use weft_ovsdb::{
    Connection, Database, ListenOptions, Listening, Operation, Passive, Server, StorageError,
};
use weft_schema::internal::southbound;
use weft_stream::Tls;
use weft_stream::internal::{LastingProblems, PeerCertificate};

use crate::tasks::Tasks;
use crate::{Error, northbound};

/// Configuration of the southbound view.
#[derive(Clone, Debug, Default)]
pub struct SouthboundConfig {
    /// Addresses to listen on. Without any, there is no view.
    pub listen: Vec<Passive>,
    /// Certificates for `pssl:` addresses. Nodes may connect too, but can write only their own
    /// rows.
    pub tls: Option<Tls>,
    /// File that keeps the rows for the next start. The view also runs if it cannot be used.
    pub file: Option<PathBuf>,
    /// A further port on the loopback address, which another replica on the node may have.
    pub loopback_port: Option<u16>,
}

impl SouthboundConfig {
    /// Starts the view, if it has an address. Returns `link` for the controller in that case.
    pub(crate) async fn start(self, tasks: &mut Tasks, link: Southbound) -> Option<Southbound> {
        if self.listen.is_empty() && self.loopback_port.is_none() {
            return None;
        }
        let problem = LastingProblems::of("Southbound view");
        let server = open(self.file.clone(), &problem).await;
        // Clients own `external_ids` in these tables. The size is limited, because the northbound
        // database stores a copy.
        for table in southbound::WITH_NOTES {
            server.constrain(table, southbound::limit_notes);
        }
        restrict(&server, permit);
        let (filled, is_filled) = oneshot::channel();
        let database = Connection::local(&server, southbound::DATABASE);
        let (view, cancel) = (link.clone().run(database, filled), tasks.cancel());
        tasks.spawn_on_thread(async move {
            let _reported_while_it_runs = problem;
            Ok(cancel.run_until_cancelled(view).await.unwrap_or(Ok(()))?)
        });
        tasks.spawn(self.serve(server, is_filled, tasks.cancel()));
        Some(link)
    }

    async fn serve(
        self,
        server: Server,
        is_filled: oneshot::Receiver<()>,
        cancel: CancellationToken,
    ) -> Result<(), Error> {
        // An error means that the view has ended.
        if is_filled.await.is_err() {
            return Ok(());
        }
        let options = ListenOptions {
            tls: self.tls,
            ..ListenOptions::default()
        };
        let mut all = northbound::listen(&server, self.listen, &options, &cancel).await?;
        if let Some(port) = self.loopback_port {
            let waiting = listen_when_free(&server, port, &cancel);
            all.extend(cancel.run_until_cancelled(waiting).await);
        }
        for listening in all {
            listening.join().await;
        }
        Ok(())
    }
}

/// Returns a server with the rows of the file, or else without any.
async fn open(file: Option<PathBuf>, problem: &LastingProblems) -> Server {
    const EFFECT: &str =
        "after a restart, clients of the southbound view may receive all rows again";
    let with_file = async |file: PathBuf| -> Result<Server, Error> {
        northbound::create_folder_of(&file, &file.display().to_string()).await?;
        let open =
            move || serve_derived(&file, southbound::database_schema(), southbound::COUNTERS);
        Ok(tokio::task::spawn_blocking(open).await??)
    };
    if let Some(file) = file {
        match with_file(file).await {
            Ok(server) => return server,
            // The controller that this one replaces may hang on the same machine.
            Err(Error::DatabaseFile(error @ StorageError::Locked { .. })) => {
                tracing::info!(%error, "{EFFECT}");
            }
            Err(error) => {
                tracing::warn!(%error, "{EFFECT}; choose another file with --sb-db");
                problem.set([format!("has no file (--sb-db), so {EFFECT}: {error}")]);
            }
        }
    }
    let rows = derived(southbound::database_schema(), southbound::COUNTERS);
    Server::new(vec![rows])
}

/// Lets a client write what Neutron writes. With a `node`'s certificate, only in that node's rows.
fn permit(
    operation: &Operation,
    view: &Database,
    node: Option<&PeerCertificate>,
) -> Result<(), String> {
    southbound::permit(operation)?;
    let writer = node.filter(|_| operation.table().is_some() && !operation.is_read_only());
    let is_owner = |node: &PeerCertificate| {
        southbound::node_of(operation, view).is_some_and(|it| node.is_of(it))
    };
    match writer.is_none_or(is_owner) {
        true => Ok(()),
        false => {
            Err("a node's certificate may change only its own Chassis and Chassis_Private".into())
        }
    }
}

/// Listens on a port of the loopback address. During an update, the replica that this one replaces
/// still has it, and ends only when this one is ready.
async fn listen_when_free(server: &Server, port: u16, cancel: &CancellationToken) -> Listening {
    let text = format!("ptcp:{port}:127.0.0.1");
    let address: Passive = text.parse().expect("the text has this form for any port");
    let mut is_reported = false;
    loop {
        let options = ListenOptions::default();
        match server
            .listen_with(address.clone(), options, cancel.clone())
            .await
        {
            Ok(listening) => return listening,
            Err(_) if is_reported => {}
            Err(error) => tracing::info!(%error, "the southbound view waits for its port"),
        }
        is_reported = true;
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

const RETRY_PAUSE: Duration = Duration::from_secs(1);
