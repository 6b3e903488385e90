//! The server of the southbound view, which has its rows in memory only.
//!
//! Invariant: it listens only once the view is filled. Neutron would take the missing rows of a
//! controller that starts for removed nodes, and move their gateways.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use weft_controller::internal::Southbound;
use weft_ovsdb::internal::{derived, restrict};
use weft_ovsdb::{Connection, Database, ListenOptions, Listening, Operation, Passive, Server};
use weft_schema::internal::southbound;
use weft_stream::Tls;
use weft_stream::internal::PeerCertificate;

use crate::tasks::Tasks;
use crate::{Error, northbound};

/// Configuration of the southbound view.
#[derive(Clone, Debug, Default)]
pub struct SouthboundConfig {
    /// Addresses to listen on. Without any, there is no view.
    pub listen: Vec<Passive>,
    /// Certificates for `pssl:` addresses. Their guests are nodes.
    pub tls: Option<Tls>,
    /// A further port on the loopback address, which another replica on the node may have.
    pub loopback_port: Option<u16>,
}

impl SouthboundConfig {
    /// Starts the view, if it has an address. Returns `link` for the controller in that case.
    pub(crate) fn start(self, tasks: &mut Tasks, link: Southbound) -> Option<Southbound> {
        if self.listen.is_empty() && self.loopback_port.is_none() {
            return None;
        }
        let rows = derived(southbound::database_schema(), southbound::COUNTERS);
        let server = Server::new(vec![rows]);
        for table in southbound::WITH_NOTES {
            server.constrain(table, southbound::limit_notes);
        }
        restrict(&server, permit);
        let (filled, is_filled) = oneshot::channel();
        let database = Connection::local(&server, southbound::DATABASE);
        let (view, cancel) = (link.clone().run(database, filled), tasks.cancel());
        tasks.spawn_on_thread(async move {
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
