//! The ConfigMaps `weft-record-REPLICA`, each with one replica's lines as compressed JSON.
//!
//! Must not: trust their content. A broken one counts as a gap in the record.

use std::io::Read as _;
use std::time::UNIX_EPOCH;

use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{DeleteParams, ListParams, ObjectMeta, Patch, PatchParams, Preconditions};
use kube::{Api, Client};
use weft_inspect::internal::connections::{Connections, Coverage};

/// The ConfigMaps of a namespace. Errors are sentences for the user.
pub(crate) struct Store(Api<ConfigMap>);

/// A ConfigMap without its lines.
pub(super) struct Listed {
    pub(super) replica: String,
    pub(super) uid: String,
    version: Option<String>,
    /// The start of the whole record, in milliseconds since the Unix epoch.
    pub(super) since_ms: Option<u64>,
}

/// Returns the lines that the replicas in a namespace have stored.
///
/// # Errors
/// A sentence for the user, if the ConfigMaps cannot be listed or there are none.
pub async fn stored_connections(client: Client, namespace: &str) -> Result<Connections, String> {
    let listed = Store::new(client, namespace).0.list(&selection()).await;
    let parts = Vec::from_iter(listed.map_err(failure)?.iter().map(decode));
    let since_ms = parts.iter().filter_map(|it| it.coverage.since_ms).min();
    let mut all = Connections::default();
    parts.into_iter().for_each(|it| all.merge(it));
    all.finish();
    all.coverage.since_ms =
        Some(since_ms.ok_or("no replica has stored a record; is the setting connections off?")?);
    // A replica writes nothing while nothing changes.
    all.coverage.now_ms = all.coverage.now_ms.max(now_ms());
    Ok(all)
}

impl Store {
    pub(crate) fn new(client: Client, namespace: &str) -> Store {
        Store(Api::namespaced(client, namespace))
    }

    pub(super) async fn list(&self) -> Result<Vec<Listed>, String> {
        let all = self.0.list_metadata(&selection()).await.map_err(failure)?;
        let listed = all.into_iter().map(|it| it.metadata).filter_map(|it| {
            Some(Listed {
                replica: it.name?.strip_prefix(PREFIX)?.to_owned(),
                uid: it.uid?,
                version: it.resource_version,
                since_ms: it.annotations.and_then(|it| it.get(SINCE)?.parse().ok()),
            })
        });
        Ok(listed.collect())
    }

    pub(super) async fn read(&self, listed: &Listed) -> Result<Connections, String> {
        let map = self.0.get(&name(&listed.replica)).await.map_err(failure)?;
        tokio::task::spawn_blocking(move || decode(&map))
            .await
            .map_err(failure)
    }

    /// Creates or replaces a replica's ConfigMap. Returns its UID, and the size of its lines.
    pub(super) async fn write(
        &self,
        replica: &str,
        lines: Connections,
    ) -> Result<(String, usize), String> {
        let (name, since_ms) = (name(replica), lines.coverage.since_ms.unwrap_or(0));
        let bytes = tokio::task::spawn_blocking(|| encode(lines, BYTES_MAX)).await;
        let bytes = bytes.map_err(failure)?.map_err(failure)?;
        let size = bytes.len();
        let map = ConfigMap {
            metadata: ObjectMeta {
                name: Some(name.clone()),
                labels: Some([(LABEL.0.to_owned(), LABEL.1.to_owned())].into()),
                annotations: Some([(SINCE.to_owned(), since_ms.to_string())].into()),
                ..ObjectMeta::default()
            },
            binary_data: Some([(KEY.to_owned(), ByteString(bytes))].into()),
            ..ConfigMap::default()
        };
        let (parameters, patch) = (PatchParams::apply("weft").force(), Patch::Apply(map));
        let written = self.0.patch_metadata(&name, &parameters, &patch).await;
        Ok((
            written.map_err(failure)?.metadata.uid.unwrap_or_default(),
            size,
        ))
    }

    /// Deletes a ConfigMap, unless it has changed since it was listed.
    pub(super) async fn delete(&self, listed: &Listed) -> Result<(), String> {
        let parameters = DeleteParams::default().preconditions(Preconditions {
            resource_version: listed.version.clone(),
            uid: None,
        });
        let deleted = self.0.delete(&name(&listed.replica), &parameters).await;
        deleted.map(drop).map_err(failure)
    }
}

/// Compresses as many lines as fit into `most` bytes.
fn encode(mut lines: Connections, most: usize) -> std::io::Result<Vec<u8>> {
    loop {
        let mut packed = GzEncoder::new(Vec::new(), Compression::default());
        std::io::Write::write_all(&mut packed, &serde_json::to_vec(&lines)?)?;
        let bytes = packed.finish()?;
        // Connections matter to more commands, so requests give way first.
        if bytes.len() > most && !lines.requests.is_empty() {
            lines.truncate_requests(lines.request_lines() / 2);
            continue;
        }
        let number = lines.connections.len().max(lines.balanced.len());
        if bytes.len() <= most || number == 0 {
            return Ok(bytes);
        }
        let fitting = number.saturating_mul(most).checked_div(bytes.len());
        lines.truncate(fitting.unwrap_or(0).saturating_mul(9) / 10);
    }
}

fn decode(map: &ConfigMap) -> Connections {
    let read = |bytes: &ByteString| {
        let mut text = Vec::new();
        GzDecoder::new(&bytes.0[..])
            .take(TEXT_MAX)
            .read_to_end(&mut text)
            .ok()?;
        serde_json::from_slice(&text).ok()
    };
    let lines = map.binary_data.as_ref().and_then(|it| read(it.get(KEY)?));
    lines.unwrap_or_else(|| {
        let name = map.metadata.name.as_deref();
        tracing::warn!(
            name,
            "a ConfigMap with recorded connections is damaged, so the record has a gap"
        );
        Connections {
            coverage: Coverage {
                displaced: 1,
                now_ms: now_ms(),
                ..Coverage::default()
            },
            ..Connections::default()
        }
    })
}

fn selection() -> ListParams {
    ListParams::default().labels(&format!("{}={}", LABEL.0, LABEL.1))
}

fn name(replica: &str) -> String {
    format!("{PREFIX}{replica}")
}

fn failure(error: impl std::fmt::Display) -> String {
    format!("ConfigMaps {PREFIX}*: {error}")
}

pub(super) fn now_ms() -> u64 {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    now.as_millis().try_into().unwrap_or(u64::MAX)
}

const PREFIX: &str = "weft-record-";
const LABEL: (&str, &str) = ("app.kubernetes.io/component", "record");
const SINCE: &str = "weft.dev/since";
const KEY: &str = "connections.json.gz";
/// Size of the compressed lines. A ConfigMap holds 1 MiB.
const BYTES_MAX: usize = 1_000_000;
/// Size of the JSON that is read.
const TEXT_MAX: u64 = 256 << 20;

#[cfg(test)]
mod tests {
    use weft_inspect::internal::connections::{Connection, End, EndKind};

    use super::*;

    fn map(bytes: Vec<u8>) -> ConfigMap {
        ConfigMap {
            binary_data: Some([(KEY.to_owned(), ByteString(bytes))].into()),
            ..ConfigMap::default()
        }
    }

    #[test]
    fn lines_that_do_not_fit_and_a_damaged_map_become_gaps() {
        let line = |port| Connection {
            from: End {
                kind: EndKind::Workload,
                namespace: "shop".to_owned(),
                ..End::default()
            },
            port: Some(port),
            ..Connection::default()
        };
        let all = Connections {
            connections: (1..=5_000).map(line).collect(),
            ..Connections::default()
        };
        let mut bytes = encode(all.clone(), BYTES_MAX).unwrap();
        assert_eq!(decode(&map(bytes.clone())), all);
        let short = encode(all, 2_000).unwrap();
        assert!(short.len() <= 2_000);
        let short = decode(&map(short));
        assert_eq!(
            short.connections.len() as u64 + short.coverage.displaced,
            5_000
        );
        assert!(
            short.coverage.has_gap_for("shop", "web")
                && !short.coverage.has_gap_for("office", "desk")
        );
        bytes.truncate(100);
        assert!(decode(&map(bytes)).coverage.has_gap_for("office", "desk"));
    }
}
