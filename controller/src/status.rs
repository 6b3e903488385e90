//! The status of a running controller: connections and numbers of flows, for each node.
//!
//! It is published on a watch channel. [`serve`] answers each connection to a unix socket with one
//! line of JSON.
//!
//! Must not: contain anything that grows with the number of flows.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;
use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use weft_compiler::NodeName;

/// Status of a controller.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Number of compilations since the start.
    pub generation: u64,
    /// Last compiled `NB_Global.nb_cfg`. With Kubernetes, this is the latest `resourceVersion` that
    /// the rows include.
    #[serde(default)]
    pub sb_cfg: i64,
    /// Latest `nb_cfg` that all connected nodes have acknowledged, including those of other
    /// controllers.
    #[serde(default)]
    pub hv_cfg: i64,
    /// Number of logical switch ports that are bound to an interface.
    pub ports_bound: usize,
    /// Number of bound ports with acknowledged flows.
    pub ports_installed: usize,
    /// Status of every node, by name.
    pub nodes: BTreeMap<String, NodeStatus>,
    /// A line for each problem of a Kubernetes object. At most a hundred, then their number. Only
    /// the status socket has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
}

impl Status {
    /// Copies the totals of `current` and its status of these nodes. Returns whether anything has
    /// changed.
    pub(crate) fn update(&mut self, current: &Status, nodes: &BTreeSet<NodeName>) -> bool {
        let known = std::mem::take(&mut self.nodes);
        let totals = Status {
            nodes: BTreeMap::new(),
            problems: Vec::new(),
            ..*current
        };
        let mut has_changed = *self != totals;
        *self = totals;
        self.nodes = known;
        for node in nodes {
            let node = node.as_str();
            match current.nodes.get(node) {
                Some(status) if self.nodes.get(node) != Some(status) => {
                    self.nodes.insert(node.to_owned(), status.clone());
                    has_changed = true;
                }
                Some(_) => {}
                None => has_changed |= self.nodes.remove(node).is_some(),
            }
        }
        has_changed
    }
}

/// Status of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// True if this controller installs the node's flows, rather than another one.
    #[serde(default)]
    pub is_kept: bool,
    /// True if the node's OVSDB server is connected and its contents were read.
    pub ovsdb: bool,
    /// Why the OVSDB server cannot be reached, or else the switch. Empty if both can, or if the
    /// node waits for its turn to have its flows read.
    #[serde(default)]
    pub trouble: String,
    /// True if the node's switch is connected.
    pub openflow: bool,
    /// Whether the node's host works.
    #[serde(default, skip_serializing_if = "HostStatus::is_unknown")]
    pub host: HostStatus,
    /// Number of the last compilation that the node has acknowledged.
    pub acknowledged: u64,
    /// Number of flows that the node should have.
    pub flows_desired: usize,
    /// Number of flows that the node has, according to acknowledgements or to its flow tables.
    pub flows_installed: usize,
    /// Number of flows that the switch has refused.
    pub flows_refused: usize,
    /// A line for each object with refused flows or groups, with the reason. At most a hundred.
    #[serde(default)]
    pub refused: Vec<String>,
    /// Number of groups that the node has.
    pub groups_installed: usize,
    /// Number of flows and groups that were added, replaced or removed since the node's session was
    /// started.
    pub changes: u64,
    /// Number of acknowledged bundles since the node's session was started.
    pub bundles: u64,
    /// Number of times that the switch's flows were read: after each connection, and when another
    /// program has changed flows.
    pub reads: u64,
}

impl NodeStatus {
    /// Sets or clears the trouble of a switch without a session, unless the database has one.
    pub(crate) fn explain_switch(&mut self, is_pending: bool) {
        let has_failed = self.is_kept && self.ovsdb && !self.openflow && !is_pending;
        if has_failed && self.trouble.is_empty() {
            NO_SESSION.clone_into(&mut self.trouble);
        } else if !has_failed && self.trouble == NO_SESSION {
            self.trouble.clear();
        }
    }
}

const NO_SESSION: &str = "no session with its switch; a firewall may block TCP port 6653 (firewall-cmd --add-port=6653/tcp, or ufw allow 6653/tcp); the controllers' log has the reason";

/// Whether a node's host has its interface `weft0`, and everything else that the node's set-up
/// creates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HostStatus {
    /// It was not probed yet, or hosts take no part in the network.
    #[default]
    Unknown,
    /// The interface is not attached: the node was not set up since its last boot.
    Missing,
    /// The host does not answer probes, for this reason.
    Silent(String),
    /// The host answers probes.
    Answers,
}

impl HostStatus {
    /// Returns whether nothing is known.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        *self == HostStatus::Unknown
    }
}

/// Answers every connection to the unix socket `path` with the status as one line of JSON, until
/// cancelled.
///
/// # Errors
/// The socket cannot be opened.
pub async fn serve(
    path: &Path,
    status: watch::Receiver<Status>,
    cancel: CancellationToken,
) -> std::io::Result<()> {
    serve_all(path, status, None, cancel).await
}

/// As [`serve`], with the problems of objects.
pub(crate) async fn serve_all(
    path: &Path,
    status: watch::Receiver<Status>,
    problems: Option<watch::Receiver<Vec<String>>>,
    cancel: CancellationToken,
) -> std::io::Result<()> {
    // A killed process leaves its socket file behind.
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    loop {
        let mut stream = tokio::select! {
            () = cancel.cancelled() => break,
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => stream,
                Err(error) => {
                    tracing::debug!(%error, "status socket");
                    tokio::task::yield_now().await;
                    continue;
                }
            },
        };
        let mut current = status.borrow().clone();
        if let Some(problems) = &problems {
            current.problems.clone_from(&problems.borrow());
        }
        let mut line = serde_json::to_vec(&current).unwrap_or_default();
        line.push(b'\n');
        // Clients are served one after the other, so one that does not read must not block the
        // next. The line fits the socket's buffer, except with thousands of nodes.
        let written =
            tokio::time::timeout(std::time::Duration::from_secs(5), stream.write_all(&line)).await;
        if !matches!(written, Ok(Ok(()))) {
            tracing::debug!("a reader of the status went away");
        }
    }
    let _gone_already = std::fs::remove_file(path);
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[test]
    fn an_update_copies_the_totals_and_only_the_named_nodes() {
        let node = |flows_installed| NodeStatus {
            flows_installed,
            ..NodeStatus::default()
        };
        let [one, two] = ["n1", "n2"].map(|name| BTreeSet::from([NodeName::from(name)]));
        let mut current = Status {
            nodes: BTreeMap::from([("n1".to_owned(), node(1)), ("n2".to_owned(), node(2))]),
            ..Status::default()
        };
        let mut published = Status::default();
        assert!(published.update(&current, &one));
        assert_eq!(published.nodes.keys().collect::<Vec<_>>(), ["n1"]);
        assert!(!published.update(&current, &one));
        assert!(published.update(&current, &two));
        assert_eq!(published, current);
        current.hv_cfg = 7;
        assert!(published.update(&current, &BTreeSet::new()));
        current.nodes.remove("n1");
        assert!(published.update(&current, &one));
        assert_eq!(published, current);
    }

    #[test]
    fn only_a_switch_that_has_failed_is_a_trouble_and_that_of_the_database_comes_first() {
        let mut node = NodeStatus {
            is_kept: true,
            ovsdb: true,
            ..NodeStatus::default()
        };
        for (is_pending, expected) in [(true, ""), (false, NO_SESSION), (true, "")] {
            node.explain_switch(is_pending);
            assert_eq!(node.trouble, expected);
        }
        node.trouble = "Connection refused".to_owned();
        for is_pending in [true, false] {
            node.explain_switch(is_pending);
            assert_eq!(node.trouble, "Connection refused");
        }
    }

    #[tokio::test]
    async fn the_socket_answers_with_the_status_of_that_moment() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("status.sock");
        let (sender, receiver) = watch::channel(Status::default());
        let cancel = CancellationToken::new();
        let (_problems, problems) = watch::channel(vec!["Pod shop/web: no address".to_owned()]);
        let server = tokio::spawn({
            let (path, cancel) = (path.clone(), cancel.clone());
            async move { serve_all(&path, receiver, Some(problems), cancel).await }
        });
        let node = NodeStatus {
            flows_installed: 7,
            ..NodeStatus::default()
        };
        let expected = Status {
            nodes: BTreeMap::from([("n1".to_owned(), node)]),
            ..Status::default()
        };
        sender.send_replace(expected.clone());
        let expected = Status {
            problems: vec!["Pod shop/web: no address".to_owned()],
            ..expected
        };
        let mut stream = loop {
            match tokio::net::UnixStream::connect(&path).await {
                Ok(stream) => break stream,
                Err(_) => tokio::task::yield_now().await,
            }
        };
        let mut line = String::new();
        stream.read_to_string(&mut line).await.unwrap();
        assert_eq!(serde_json::from_str::<Status>(&line).unwrap(), expected);
        cancel.cancel();
        server.await.unwrap().unwrap();
        assert!(!path.exists());
    }
}
