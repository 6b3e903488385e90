//! Every command, the page and a scrape in a very large cluster. A command is timed from the start
//! of its process to its end.
//!
//! One machine cannot run a thousand switches. So the same objects are measured twice:
//!
//! | file | cluster | for |
//! | --- | --- | --- |
//! | `attached.rs` | compiler and observer with every pod attached and a full record (`record.rs`), without switches and northd | answers from the controller's memory |
//! | `running.rs` | `weft run` with one real switch; the other nodes are unreachable | commands that read a switch, northd or the database |
//!
//! Must not: time a command that has not printed its answer.

mod attached;
mod record;
mod running;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::report::Report;

/// Measures a cluster of this many nodes.
pub(crate) async fn measure(weft: &Path, nodes: u16, report: &mut Report) -> Result<()> {
    let (weft, nodes) = (&weft.canonicalize()?, usize::from(nodes));
    let size = format!(
        "{nodes} nodes, {} pods and {nodes} Services",
        nodes * ON_NODE
    );
    report.title(&format!("commands about {size}, all attached"))?;
    attached::measure(weft, nodes, report).await?;
    report.title(&format!("commands about {size}, with one real switch"))?;
    running::measure(weft, nodes, report).await
}

/// The program, and the directory with its controller's sockets.
struct Prompt<'a> {
    weft: &'a Path,
    directory: PathBuf,
}

impl Prompt<'_> {
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(self.weft);
        command
            .args(line.split(' '))
            .current_dir(&self.directory)
            .kill_on_drop(true);
        command.env("WEFT_SOCKET", "status.sock").env(
            "OVN_NB_DB",
            format!("unix:{}/nb.sock", self.directory.display()),
        );
        command
    }

    /// Runs a command, which must print `part`. If that is empty, it must succeed.
    async fn run(&self, line: &str, part: &str) -> Result<String> {
        let output = self.command(line).output().await?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(
            text.contains(part) && (output.status.success() || !part.is_empty()),
            "weft {line}: {text}"
        );
        Ok(text)
    }

    async fn time(&self, line: &str, part: &str, report: &mut Report) -> Result<()> {
        time(line, async || self.run(line, part).await, report).await
    }
}

async fn time(
    title: &str,
    run: impl AsyncFn() -> Result<String>,
    report: &mut Report,
) -> Result<()> {
    let (mut times, mut bytes) = (Vec::new(), 0);
    while times.len() < ROUNDS && times.iter().sum::<Duration>() < ENOUGH {
        let begin = Instant::now();
        bytes = run().await?.len();
        times.push(begin.elapsed());
    }
    report.times(&format!("{title}, {} kB", bytes.div_ceil(1000)), times)
}

/// The objects of a namespace: a Service with 10 endpoints, and pods on 20 nodes. There are as many
/// namespaces as nodes.
fn objects(number: usize, nodes: usize) -> impl Iterator<Item = Value> {
    let namespace = format!("ns{number}");
    let first = [
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}),
        json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": {"namespace": namespace, "name": "web"},
            "spec": {"selector": {"app": "0"}, "ports": [{"name": "http", "port": 80}]},
        }),
    ];
    first.into_iter().chain((0..ON_NODE).map(move |pod| {
        json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"namespace": namespace, "name": format!("pod{pod}"), "uid": format!("{number}-{pod}"), "labels": {"app": (pod / 10).to_string()},
                "ownerReferences": [{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": format!("app{}", pod / 10), "uid": "1", "controller": true}]},
            "spec": {"nodeName": format!("n{}", node_of(number, pod, nodes)), "containers": []},
        })
    }))
}

/// The number of a pod's node, from 1.
fn node_of(namespace: usize, pod: usize, nodes: usize) -> usize {
    (namespace + pod % 20) % nodes + 1
}

/// Pods of each node, and of each namespace.
const ON_NODE: usize = 100;
const ROUNDS: usize = 5;
/// Time after which a slow command is not repeated.
const ENOUGH: Duration = Duration::from_secs(2);
