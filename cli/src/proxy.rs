//! `weft proxy`: reads the HTTP rules from a file or a ConfigMap, and runs the proxy with them.
//!
//! Invariant: if the document is broken or missing, the previous rules stay.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{ArgGroup, Args, ValueEnum};
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::runtime::{WatchStreamExt as _, watcher};
use tokio::sync::watch;
use tracing::warn;
use weft_files::FolderWatch;
use weft_northd::kubernetes::{self, Way};
use weft_operator::internal::{RULES_KEY, RULES_MAP};
use weft_proxy::internal::{Limits, PortMask};
use weft_requests::internal::Rules;

use crate::shutdown;

/// Options of `weft proxy`.
#[derive(Args, Debug)]
#[command(
    group = ArgGroup::new("source").args(["rules", "kubernetes"]).required(true),
    after_help = "The proxy needs the capability NET_RAW, and a network namespace that manifests/base/proxy.sh has prepared. Once it has its rules, it accepts readiness probes on TCP port 8099.

Examples:
  weft proxy --direction ingress --kubernetes
  weft proxy --direction egress --rules rules.json

rules.json:
  {\"format\": 1,
   \"rules\": {\"public\": [{\"method\": \"GET\", \"path\": \"/public/.*\"}]},
   \"tickets\": {\"2318871046\": [\"public\"]}}"
)]
pub(crate) struct Proxy {
    /// Direction of the rules that this proxy enforces
    #[arg(long, value_enum, value_name = "DIRECTION")]
    direction: Direction,

    /// Read the rules from this file, and again when it changes
    #[arg(long, value_name = "FILE")]
    rules: Option<PathBuf>,

    /// Watch the rules in the ConfigMap weft-http-rules
    #[arg(long)]
    kubernetes: bool,

    /// Namespace of the ConfigMap
    #[arg(
        long,
        env = "POD_NAMESPACE",
        value_name = "NAME",
        default_value = "weft-system"
    )]
    namespace: String,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Direction {
    /// Rules of the server's pod
    Ingress,
    /// Rules of the client's pod
    Egress,
}

pub(crate) async fn run(arguments: Proxy) -> Result<()> {
    let stop = shutdown::on_signal()?;
    let mask = match arguments.direction {
        Direction::Ingress => PortMask::INGRESS,
        Direction::Egress => PortMask::EGRESS,
    };
    // The channel keeps only the newest rules.
    let (sender, rules) = watch::channel(None);
    let mut documents = Documents {
        sender,
        problem: None,
    };
    let watching = async {
        match &arguments.rules {
            Some(file) => watch_file(file, &mut documents).await,
            None => watch_config_map(&arguments.namespace, &mut documents).await,
        }
    };
    tokio::select! {
        watched = watching => watched,
        served = weft_proxy::internal::run(mask, rules, Limits::default(), stop) => Ok(served?),
    }
}

/// Passes valid documents to the proxy, and logs each problem once.
struct Documents {
    sender: watch::Sender<Option<Rules>>,
    problem: Option<String>,
}

impl Documents {
    fn load(&mut self, source: &str, text: Result<&str, String>) {
        match text.and_then(|text| Rules::from_json(text).map_err(|error| error.to_string())) {
            Ok(rules) => {
                self.problem = None;
                if self.sender.borrow().as_ref() != Some(&rules) {
                    self.sender.send_replace(Some(rules));
                }
            }
            Err(problem) if self.problem.as_ref() == Some(&problem) => {}
            Err(problem) => {
                let effect = match self.sender.borrow().is_some() {
                    true => "the previous rules stay",
                    false => "the proxy is not ready",
                };
                warn!(source, %problem, "cannot load the HTTP rules; {effect}");
                self.problem = Some(problem);
            }
        }
    }
}

/// Returns only if the file's directory cannot be watched.
async fn watch_file(file: &Path, documents: &mut Documents) -> Result<()> {
    let source = file.display().to_string();
    let parent = file.parent().filter(|it| !it.as_os_str().is_empty());
    let mut folder = FolderWatch::new(parent.unwrap_or(Path::new(".")))
        .with_context(|| format!("--rules {source}: cannot watch its directory"))?;
    loop {
        match folder.writers().read(file) {
            Ok(Some(bytes)) => {
                let text = str::from_utf8(&bytes).map_err(|error| error.to_string());
                documents.load(&source, text);
            }
            Ok(None) => {}
            Err(error) => documents.load(&source, Err(error.to_string())),
        }
        folder.changed().await;
    }
}

/// Returns only if the pod has no credentials.
async fn watch_config_map(namespace: &str, documents: &mut Documents) -> Result<()> {
    let source = format!("ConfigMap {namespace}/{RULES_MAP}");
    let way = Way {
        api_server: None,
        record: None,
    };
    let maps = Api::<ConfigMap>::namespaced(kubernetes::connect(&way).await?, namespace);
    // The proxy's role allows only this name, which a list must select.
    let only = watcher::Config::default().fields(&format!("metadata.name={RULES_MAP}"));
    let mut events = watcher(maps, only).default_backoff().boxed();
    let mut exists = false;
    while let Some(event) = events.next().await {
        match event {
            Ok(watcher::Event::Init) => exists = false,
            Ok(watcher::Event::Apply(map) | watcher::Event::InitApply(map)) => {
                exists = true;
                let text = map.data.as_ref().and_then(|data| data.get(RULES_KEY));
                let text = text.map(String::as_str);
                documents.load(
                    &source,
                    text.ok_or_else(|| format!("it has no key {RULES_KEY}")),
                );
            }
            Ok(watcher::Event::InitDone) if exists => {}
            Ok(watcher::Event::InitDone | watcher::Event::Delete(_)) => {
                let problem = "it does not exist; check that the controller runs";
                documents.load(&source, Err(problem.to_owned()));
            }
            Err(error) => warn!(%error, "cannot watch {source}; retrying"),
        }
    }
    anyhow::bail!("the watch of {source} has ended")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_or_missing_document_keeps_the_previous_rules() {
        let (sender, mut received) = watch::channel(None);
        let mut documents = Documents {
            sender,
            problem: None,
        };
        documents.load("file", Ok("{"));
        assert_eq!(*received.borrow(), None);
        let mut rules = Rules::default();
        rules.tickets.insert(1 << 31, Vec::new());
        let text = rules.to_json();
        documents.load("file", Ok(text.as_str()));
        assert_eq!(*received.borrow_and_update(), Some(rules));
        for next in [Ok("{"), Err("missing".to_owned()), Ok(text.as_str())] {
            documents.load("file", next);
            assert!(!received.has_changed().unwrap());
        }
    }
}
