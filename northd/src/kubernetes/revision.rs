//! The revision of the API server that the rows correspond to, in `NB_Global.nb_cfg`.
//!
//! An object's `resourceVersion` is the revision of the whole API server at which the object was
//! written. It is a number that grows, and all replicas read the same one. So `nb_cfg` means the
//! same in the database of each replica, and `hv_cfg` is the revision that all nodes have applied.
//!
//! Invariant: `nb_cfg` never decreases.
//! Must not: be used on a database that other programs write to, or that had a row before. There
//! `nb_cfg` belongs to them.

use std::time::Duration;

use k8s_openapi::api::core::v1::Namespace;
use kube::api::{Api, ListParams};
use tracing::warn;
use uuid::Uuid;
use weft_ovsdb::{Connection, Operation};
use weft_schema::Table as _;
use weft_schema::nb::NbGlobal;
use weft_stream::internal::note_retry;

/// The revision at which an object was written; 0 if it has none.
pub(super) fn of(metadata: &kube::core::ObjectMeta) -> i64 {
    let version = metadata.resource_version.as_deref();
    version.and_then(|it| it.parse().ok()).unwrap_or(0)
}

/// The revision in the database, and the one to write.
#[derive(Debug)]
pub(super) struct Revision {
    /// The row in the database.
    row: NbGlobal,
    /// The latest revision that was received.
    highest: i64,
}

impl Revision {
    /// Starts with the current revision of the API server. Objects on the lists that follow may all
    /// be older, for example if the latest change was a deletion.
    pub(super) async fn begin(
        client: &kube::Client,
        nb: &Connection,
    ) -> Result<Self, weft_ovsdb::Error> {
        let namespaces = Api::<Namespace>::all(client.clone());
        let highest = loop {
            match namespaces.list(&ListParams::default().limit(1)).await {
                Ok(list) => {
                    let version = list.metadata.resource_version;
                    break version.and_then(|it| it.parse().ok()).unwrap_or(0);
                }
                Err(error) => {
                    warn!(%error, "API server: not reachable; trying again");
                    note_retry("list Namespaces", &error);
                    tokio::time::sleep(PAUSE).await;
                }
            }
        };
        let row = NbGlobal {
            uuid: Uuid::new_v4(),
            ..NbGlobal::default()
        };
        nb.transact(vec![row.insert()]).await?;
        Ok(Self { row, highest })
    }

    /// Notes that the index has all changes up to a revision.
    pub(super) fn reach(&mut self, revision: i64) {
        self.highest = self.highest.max(revision);
    }

    /// The operations that write the revision, for the transaction with the rows that follow from
    /// it. Call [`Revision::written`] after it.
    pub(super) fn operations(&self) -> Vec<Operation> {
        self.wanted().update_from(&self.row)
    }

    pub(super) fn written(&mut self) {
        self.row = self.wanted();
    }

    fn wanted(&self) -> NbGlobal {
        NbGlobal {
            nb_cfg: self.highest.max(self.row.nb_cfg),
            ..self.row.clone()
        }
    }
}

/// Time between attempts to reach the API server.
const PAUSE: Duration = Duration::from_secs(1);
