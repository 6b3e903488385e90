//! `weft bundle`: the answers of the other commands, and in a cluster the pods, Events and logs of
//! weft, as one archive.
//!
//! A part that fails is named and left out, because bundles are made when things are broken.
//!
//! Must not: read a key, a Secret or a packet, replace a file, or leave an incomplete archive.

use std::cmp::Reverse;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use flate2::{Compression, write::GzEncoder};
use weft_inspect::document::Layout;
use weft_inspect::exam::{Exam, Flows};
use weft_inspect::{Answer, Exit, Query};
use weft_ovsdb::Remote;
use weft_schema::internal::RowUpdate;

use super::{INTERRUPTED, Source, doctor, now_ms};
use crate::arguments::exam::Bundle;
use crate::arguments::target::Target;
use crate::terminal::in_one_line;
use crate::{nbctl, shutdown, status};

pub(super) async fn run(source: &Source, arguments: &Bundle) -> Result<Answer> {
    let path = arguments.output.display().to_string();
    if path == "-" {
        return Ok(Answer::usage("--output must name a file."));
    }
    if arguments.output.exists() {
        return Ok(Answer::usage(&format!(
            "{path} exists; remove it, or choose another --output."
        )));
    }
    let (cancel, mut parts) = (shutdown::on_signal()?, Parts::default());
    parts.add_answer("doctor", doctor(source, &cancel).await);
    let collected = cancel
        .run_until_cancelled(parts.collect(source, &arguments.node))
        .await;
    if let Some(unknown_node) = collected.context(INTERRUPTED)? {
        return Ok(unknown_node);
    }
    if arguments.rows {
        let rows = cancel
            .run_until_cancelled(rows(source, &arguments.common.target))
            .await;
        parts.add("northbound.txt", rows.context(INTERRUPTED)?);
    }
    if let ([], [first, ..]) = (&parts.files[..], &parts.gaps[..]) {
        return Ok(Answer::unknown(first));
    }
    let about = format!(
        "weft {}\n{}\n",
        env!("CARGO_PKG_VERSION"),
        parts.gaps.join("\n")
    );
    parts.add("about.txt", Ok(about));
    let archive = parts.archive()?;
    let names = Vec::from_iter(parts.files.iter().map(|it| it.0.as_str()));
    Ok(match write_new(&arguments.output, &archive) {
        Ok(()) => Answer::of_bundle(&path, archive.len(), &names, &parts.gaps),
        Err(error) => Answer::usage(&format!("{path}: {error}.")),
    })
}

/// Lists the tables that weft compiles.
async fn rows(source: &Source, target: &Target) -> Result<String> {
    let socket = match source {
        Source::Here(socket) => socket,
        Source::Cluster(replicas) => {
            let tables = RowUpdate::TABLES.iter();
            let lists = Vec::from_iter(tables.map(|table| format!("list {table}")));
            return replicas.weft_output(&lists.join(" -- ")).await;
        }
    };
    // With `--socket` alone, the default database may be that of another controller.
    let remote = match target.socket.is_some() && !target.names_other_database() {
        true => Remote::Unix(status::database_beside(socket)).into(),
        false => target.database.db.clone(),
    };
    nbctl::list(&remote, &target.database.certificates).await
}

#[derive(Default)]
struct Parts {
    /// Names and contents.
    files: Vec<(String, String)>,
    /// A line for each part that has failed.
    gaps: Vec<String>,
}

impl Parts {
    /// Returns an answer only if one of the named nodes does not exist.
    async fn collect(&mut self, source: &Source, named: &[String]) -> Option<Answer> {
        for (name, query) in [
            ("status", Query::Status),
            ("changes", Query::Changes(CHANGES, String::new())),
            (
                "drops",
                Query::Exam(Exam::Drops {
                    node: None,
                    sample: None,
                }),
            ),
        ] {
            self.add_answer(name, source.answer(&query).await);
        }
        let snapshot = source.ask(&Query::Nodes).await;
        let mut known = Vec::from_iter(
            snapshot
                .iter()
                .flat_map(|it| &it.nodes)
                .filter(|it| it.1.has_switch && it.1.trouble.is_none()),
        );
        // Unless nodes are named, the archive has the flows of the `NODES` nodes that look worst.
        known.sort_by_key(|(_, it)| Reverse((it.flows_refused, it.behind_ms, it.drops_per_minute)));
        let chosen = Vec::from_iter(known.iter().take(NODES).map(|it| it.0.clone()));
        self.add_answer(
            "nodes",
            snapshot.map(|it| it.answer(&Query::Nodes, now_ms())),
        );
        for node in if named.is_empty() { &chosen } else { named } {
            let flows = Flows {
                node: Some(node.clone()),
                ..Flows::default()
            };
            let answer = source.answer(&Query::Exam(Exam::Flows(flows))).await;
            match answer.as_ref().map(|it| it.exit) {
                Ok(Exit::Usage) if !named.is_empty() => return answer.ok(),
                Ok(Exit::Unknown) => self.gaps.push(format!(
                    "the flows of {node} are not known; their file says why"
                )),
                _ => {}
            }
            let text = answer.map(|it| it.text(Layout::default()));
            self.add(&format!("flows-{node}.txt"), text);
        }
        if let Source::Cluster(replicas) = source {
            for (name, words) in OF_CLUSTER {
                self.add(name, replicas.kubectl_output(words).await);
            }
        }
        None
    }

    fn add_answer(&mut self, name: &str, answer: Result<Answer>) {
        if let Ok(answer) = &answer {
            self.add(&format!("{name}.json"), Ok(answer.json()));
        }
        self.add(
            &format!("{name}.txt"),
            answer.map(|it| it.text(Layout::default())),
        );
    }

    fn add(&mut self, name: &str, text: Result<String>) {
        let name = name.replace(|it: char| !it.is_alphanumeric() && !"-.".contains(it), "_");
        match text {
            Ok(text) => self.files.push((name, text)),
            Err(error) => self
                .gaps
                .push(format!("{name} is missing: {}", in_one_line(&error))),
        }
    }

    fn archive(&self) -> io::Result<Vec<u8>> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (name, text) in &self.files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            header.set_mtime(now_ms() / 1000);
            archive.append_data(&mut header, format!("weft-bundle/{name}"), text.as_bytes())?;
        }
        archive.into_inner()?.finish()
    }
}

fn write_new(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(bytes)
        .inspect_err(|_| drop(fs::remove_file(path)))
}

/// Files, each with the arguments of kubectl that print it.
const OF_CLUSTER: [(&str, &str); 3] = [
    ("pods.txt", "get pods --output=wide"),
    ("events.txt", "get events"),
    (
        "logs.txt",
        "logs --selector=app.kubernetes.io/component=controller --container=weft --prefix --tail=10000 --ignore-errors",
    ),
];
const CHANGES: usize = 2_000;
const NODES: usize = 10;
