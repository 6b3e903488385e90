//! Asks all replicas of a cluster at once, by `kubectl exec … weft __query`, and merges their
//! replies.
//!
//! Each replica knows the switches of its own nodes only. They need no port for this, and users no
//! more rights than for `kubectl exec`.
//!
//! Must not: hide that a replica has not answered.

use std::cell::Cell;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use futures::future::join_all;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use weft_inspect::Query;
use weft_inspect::internal::Facts;

use crate::arguments::target::Target;
use crate::kubectl::{self, NAMESPACE};
use crate::terminal::in_one_line;

pub(super) struct Replicas {
    /// Options of kubectl.
    options: Vec<OsString>,
    socket: Option<PathBuf>,
    /// The relays that no query is using.
    idle: Cell<Option<Relays>>,
}

/// A running `kubectl exec` for each replica.
struct Relays {
    /// The time after which the replicas are listed again.
    until: Instant,
    processes: Vec<(String, Child)>,
}

/// The replica is of a version that answers no queries.
#[derive(Debug)]
pub(super) struct TooOld;

impl std::fmt::Display for TooOld {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("it runs an older version of weft")
    }
}

impl Replicas {
    pub(super) fn new(options: &[OsString], target: &Target) -> Result<Replicas> {
        ensure!(
            !target.names_other_database(),
            "the replicas know only the cluster's own database; leave --db out"
        );
        Ok(Replicas {
            options: options.to_vec(),
            socket: target.socket.clone(),
            idle: Cell::new(None),
        })
    }

    pub(super) async fn ask_once(&self, query: &Query) -> Result<Facts> {
        let (names, query) = (self.names().await?, serde_json::to_string(query)?);
        let ask = async |name: &String| output(self.relay(name, &[]).arg(&query)).await;
        let replies = join_all(names.iter().map(ask)).await;
        merge(names.into_iter().zip(replies))
    }

    /// Like [`Replicas::ask_once`], but keeps the connections for the next query.
    pub(super) async fn ask(&self, query: &Query) -> Result<Facts> {
        // Taken out, so that a query that is cancelled leaves no unread reply behind.
        let mut relays = match self.idle.take().filter(|it| Instant::now() < it.until) {
            Some(relays) => relays,
            None => self.connect().await?,
        };
        let query = serde_json::to_string(query)? + "\n";
        let replies = join_all(relays.processes.iter_mut().map(async |(name, process)| {
            let reply = tokio::time::timeout(TIMEOUT, exchange(process, &query)).await;
            (name.clone(), reply.context("kubectl").flatten())
        }));
        let merged = merge(replies.await.into_iter())?;
        // A replica has not answered, or a node's owner is not among those that have.
        if !merged.gaps.is_empty() || merged.nodes.values().any(|node| !node.is_kept) {
            relays.until = relays.until.min(Instant::now() + RETRY);
        }
        self.idle.set(Some(relays));
        Ok(merged)
    }

    /// Runs kubectl in weft's namespace with these words, and returns its output.
    pub(super) async fn kubectl_output(&self, words: &str) -> Result<String> {
        output(self.kubectl().args(words.split(' '))).await
    }

    /// Runs weft in one replica with these words, and returns its output.
    pub(super) async fn weft_output(&self, words: &str) -> Result<String> {
        let names = self.names().await?;
        let name = names.first().context("no replica of weft runs")?;
        self.kubectl_output(&format!("exec {name} --container weft -- /weft {words}"))
            .await
    }

    async fn connect(&self) -> Result<Relays> {
        let mut processes = Vec::new();
        for name in self.names().await? {
            let mut relay = self.relay(&name, &["--stdin"]);
            relay.stdin(Stdio::piped()).stdout(Stdio::piped());
            processes.push((name, relay.spawn().context("kubectl")?));
        }
        Ok(Relays {
            until: Instant::now() + RELAY_LIFETIME,
            processes,
        })
    }

    /// The pods of the running replicas. Those that are being deleted are left out, because on a
    /// lost node they stay for long.
    async fn names(&self) -> Result<Vec<String>> {
        let mut get = self.kubectl();
        get.args([
            "get",
            "pods",
            "--selector=app.kubernetes.io/component=controller",
        ]);
        get.args(["--field-selector=status.phase=Running", "--output"]);
        get.arg(r#"jsonpath={range .items[*]}{.metadata.name},{.metadata.deletionTimestamp}{"\n"}{end}"#);
        let lines = output(&mut get).await?;
        Ok(lines
            .lines()
            .filter_map(|it| it.strip_suffix(','))
            .map(str::to_owned)
            .collect())
    }

    fn relay(&self, name: &str, options: &[&str]) -> Command {
        let mut exec = self.kubectl();
        exec.args(["exec", name]).args(options);
        exec.args(["--container", "weft", "--", "/weft", "__query"]);
        if let Some(socket) = &self.socket {
            exec.arg("--socket").arg(socket);
        }
        exec
    }

    fn kubectl(&self) -> Command {
        let mut command = Command::from(kubectl::command(&self.options));
        command.stdin(Stdio::null()).kill_on_drop(true);
        command
    }
}

/// Sends a query to a relay, and reads its reply. After one failure, every later call fails at
/// once.
async fn exchange(relay: &mut Child, query: &str) -> Result<String> {
    const ENDED: &str = "kubectl exec has ended";
    let (mut input, output) = relay
        .stdin
        .take()
        .zip(relay.stdout.as_mut())
        .context(ENDED)?;
    input.write_all(query.as_bytes()).await.context(ENDED)?;
    let reply = BufReader::new(output)
        .lines()
        .next_line()
        .await?
        .context(ENDED)?;
    relay.stdin = Some(input);
    Ok(reply)
}

async fn output(command: &mut Command) -> Result<String> {
    let output = tokio::time::timeout(TIMEOUT, command.output()).await;
    let output = output.context("kubectl")?.context("kubectl")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(!error.contains("unrecognized subcommand"), TooOld);
    ensure!(output.status.success(), "kubectl: {}", error.trim());
    Ok(String::from_utf8(output.stdout)?)
}

/// Merges the replies, by name of the replica. Fails only if there is none.
fn merge(replies: impl Iterator<Item = (String, Result<String>)>) -> Result<Facts> {
    let (mut snapshots, mut gaps) = (Vec::new(), Vec::new());
    let mut last = anyhow!(
        "no replica of weft runs; to see why, run: kubectl get pods -n {NAMESPACE}; if pods are missing, an admission webhook may refuse them, and weft check names the remedy"
    );
    for (name, reply) in replies {
        match reply.and_then(|reply| Ok(Facts::from_reply(&reply)?)) {
            Ok(snapshot) => snapshots.push(snapshot),
            Err(error) => {
                gaps.push(format!(
                    "Replica {name} has not answered: {}",
                    in_one_line(&error)
                ));
                last = error;
            }
        }
    }
    let mut merged = Facts::merge(snapshots).ok_or(last)?;
    merged.gaps.append(&mut gaps);
    Ok(merged)
}

const RELAY_LIFETIME: Duration = Duration::from_secs(600);
/// Time until the replicas are listed again, if the facts of one are missing.
const RETRY: Duration = Duration::from_secs(15);
/// Time for one call of kubectl.
const TIMEOUT: Duration = Duration::from_secs(30);
