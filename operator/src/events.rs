//! Reports problems of nodes and other objects, as an Event and as a warning in the log.
//! Failed requests get no Event. They are a problem in `weft status` while they keep failing.
//!
//! Must not: fail or wait if the API server accepts no Events.

use std::fmt::Display;

use k8s_openapi::api::core::v1::ObjectReference;
use kube::Client;
use kube::runtime::watcher;
use tracing::warn;
use weft_events::Events;
use weft_stream::internal::note_retry;

/// Reports a problem of a node. `reason` is one word in `CamelCase`; `note` describes the problem
/// and the remedy.
pub async fn warn_about_node(client: &Client, node: &str, reason: &str, note: &str) {
    warn!("Node {node}: {note}");
    let events = Events::new(client.clone());
    events.warn_of(("Node", "", node), reason, note).await;
}

/// Old name of [`warn_about_node`].
#[deprecated(note = "renamed to warn_about_node")]
pub async fn complain_of_node(client: &Client, node: &str, reason: &str, note: &str) {
    warn_about_node(client, node, reason, note).await;
}

/// Reports a problem of any object.
pub(crate) async fn warn_about(
    client: &Client,
    object: &ObjectReference,
    reason: &str,
    note: &str,
) {
    let (kind, name) = (
        object.kind.as_deref().unwrap_or_default(),
        object.name.as_deref().unwrap_or_default(),
    );
    warn!("{kind} {name}: {note}");
    let events = Events::new(client.clone());
    events.warn(object, reason, note).await;
}

/// Reports a failed attempt that will be repeated. `action` follows "cannot", and names no object
/// of users.
pub(crate) fn warn_of_retry(action: impl Display, error: &impl Display) {
    warn!(%error, "cannot {action}; retrying");
    note_retry(action, error);
}

/// Reports an error of a watch, which restarts by itself.
pub(crate) fn warn_of_watch(watched: impl Display, error: &watcher::Error) {
    match error {
        // The watch had started. A proxy may end every idle one, and the next one misses nothing.
        watcher::Error::WatchFailed(_) | watcher::Error::WatchError(_) => {
            warn!(%error, "cannot watch {watched}; retrying");
        }
        _ => warn_of_retry(format_args!("watch {watched}"), error),
    }
}
