//! The catalog: which kinds the API server serves. One request asks for all of them.
//!
//! ```text
//!  API server ◀── GET /apis, every 10 s ── watch_catalog ─▶ Catalog ─▶ every optional kind
//! ```
//!
//! Unless something has changed, the API server answers with status 304 and no body.
//!
//! Invariant: while an API server starts, its list may be incomplete. So a kind that is missing
//! here may still be served.

use std::collections::BTreeSet;
use std::time::Duration;

use http::header::{ACCEPT, ETAG, IF_NONE_MATCH};
use http::{HeaderValue, Request, StatusCode};
use http_body_util::BodyExt as _;
use kube::client::Body;
use kube::core::discovery::v2::{ACCEPT_AGGREGATED_DISCOVERY_V2, APIGroupDiscoveryList};
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::debug;

/// The kinds that the API server serves. Empty before its first answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Catalog {
    /// `GROUP/VERSION/PLURAL` of each kind.
    kinds: BTreeSet<String>,
}

impl Catalog {
    /// Returns whether the API `GROUP/VERSION` has a kind with this plural.
    pub(super) fn has(&self, api: &str, plural: &str) -> bool {
        self.kinds.contains(&format!("{api}/{plural}"))
    }
}

/// Keeps a catalog up to date. Never ends.
pub(super) async fn watch_catalog(client: kube::Client, catalog: watch::Sender<Catalog>) {
    let mut known = None;
    loop {
        match ask(&client, &mut known).await {
            Ok(Some(new)) => _ = catalog.send_replace(new),
            Ok(None) => {}
            Err(error) => debug!(%error, "API server: cannot list its kinds; trying again"),
        }
        sleep(PAUSE).await;
    }
}

#[derive(Debug, Error)]
enum AskError {
    #[error(transparent)]
    Request(#[from] http::Error),
    #[error(transparent)]
    Client(#[from] kube::Error),
    #[error("status {0}")]
    Status(StatusCode),
    #[error("unreadable answer: {0}")]
    Unreadable(#[from] serde_json::Error),
}

/// Asks for the catalog. Returns `None` if it is still the one with the tag `known`. Otherwise
/// replaces `known`, because the API server repeats an answer only if its tag has changed.
async fn ask(
    client: &kube::Client,
    known: &mut Option<HeaderValue>,
) -> Result<Option<Catalog>, AskError> {
    let mut request = Request::get("/apis").header(ACCEPT, ACCEPT_AGGREGATED_DISCOVERY_V2);
    if let Some(known) = known.as_ref() {
        request = request.header(IF_NONE_MATCH, known);
    }
    let answer = client.send(request.body(Body::empty())?).await?;
    match answer.status() {
        StatusCode::OK => {}
        StatusCode::NOT_MODIFIED => return Ok(None),
        status => return Err(AskError::Status(status)),
    }
    let tag = answer.headers().get(ETAG).cloned();
    let body = answer.into_body().collect().await?.to_bytes();
    let catalog = read(&serde_json::from_slice(&body)?);
    *known = tag;
    Ok(Some(catalog))
}

fn read(list: &APIGroupDiscoveryList) -> Catalog {
    let mut kinds = BTreeSet::new();
    for group in &list.items {
        let name = group.metadata.as_ref().and_then(|it| it.name.as_deref());
        // The server of a stale version does not answer, so its kinds cannot be watched.
        let versions = group.versions.iter();
        for version in versions.filter(|it| it.freshness.as_deref() != Some("Stale")) {
            let (group, number) = (name.unwrap_or_default(), version.version.as_deref());
            let number = number.unwrap_or_default();
            let plurals = version.resources.iter();
            let plurals = plurals.filter_map(|it| it.resource.as_deref());
            kinds.extend(plurals.map(|plural| format!("{group}/{number}/{plural}")));
        }
    }
    Catalog { kinds }
}

/// Time between requests.
const PAUSE: Duration = Duration::from_secs(10);
