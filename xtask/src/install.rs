//! `cargo xtask install` and `cargo xtask kind`: from the sources to a cluster with Ready nodes.
//!
//! ```text
//! install: optimised images ─▶ weft check ─▶ push ──────┬▶ render ─▶ kubectl apply ─▶ wait
//! kind:    quick images ─▶ create the cluster ─▶ load ──┘
//! ```
//!
//! The tag of an image is a hash of its content. So a second run restarts only the pods of the
//! images that have changed.
//!
//! Must not: change a file of the repository, or the user's kubeconfig.

use std::{fs, path::Path, process::Command, time::Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use weft_lab::{Nodes as _, kind};

use crate::{
    cargo,
    images::{self, Profile},
    manifests::{
        INSTALLATION,
        render::{self, Values},
    },
    process::{output, run, succeeds},
};

/// Options of `cargo xtask install`.
#[derive(clap::Args)]
pub(crate) struct Settings {
    /// Registry and path that the nodes can pull from, such as registry.example.com/weft
    #[arg(long)]
    registry: String,
    /// Install even if weft check finds a problem
    #[arg(long)]
    force: bool,
    /// Values of the chart, such as config.mtu=1400
    #[arg(value_name = "NAME=VALUE")]
    values: Vec<String>,
}

/// Installs weft on the cluster of kubectl's current context, or upgrades it there.
pub(crate) fn on_cluster(root: &Path, settings: &Settings) -> Result<()> {
    let registry = settings.registry.trim_end_matches('/');
    ensure!(
        !registry.is_empty() && !registry.contains("://"),
        "name a registry that the nodes can pull from, without a scheme: make install REGISTRY=registry.example.com/weft"
    );
    let given = render::parse(&settings.values)?;
    // The build takes minutes, in which the user may switch to another context.
    let context = output(Command::new("kubectl").args(["config", "current-context"]))?;
    let context = context.trim();
    let option = format!("--context={context}");
    let architectures =
        output(Command::new("kubectl").args([&option, "get", "nodes", ARCHITECTURES]))?;
    let own = output(Command::new("docker").args(["version", "--format={{.Server.Arch}}"]))?;
    let own = own.trim();
    if let Some(other) = architectures.split_whitespace().find(|it| *it != own) {
        bail!("{context} has {other} nodes, but this machine builds images for {own}");
    }
    let (mut progress, target) = (Progress::new(4), cargo::target(root));
    progress.next("building optimised images");
    images::build(root, &target, Profile::Release)?;
    progress.next(&format!("checking the cluster {context}"));
    let mut values = check(&target.join("images/weft"), &option, &given, settings)?;
    progress.next(&format!("pushing the images to {registry}"));
    for (name, image) in tag(&format!("{registry}/"))? {
        run(Command::new("docker").args(["push", &image]))?;
        values.insert(name, image);
    }
    values.extend(given);
    progress.next(&format!("installing on {context}"));
    apply(root, &values, &target.join("manifests"), &option)?;
    progress.finish();
    Ok(())
}

/// Creates the kind cluster `weft` unless it exists, and installs weft on it.
pub(crate) fn on_kind(root: &Path, words: &[String]) -> Result<()> {
    let mut values = render::parse(&KIND.map(str::to_owned))?;
    let given = render::parse(words)?;
    for program in ["kind", "kubectl"] {
        ensure!(
            succeeds(Command::new(program).arg("--help")),
            "{program} is missing: install docker, kind and kubectl, see https://kind.sigs.k8s.io"
        );
    }
    let (mut progress, target) = (Progress::new(4), cargo::target(root));
    let folder = target.join("kind");
    fs::create_dir_all(&folder)?;
    let cluster = kind::Kind::named("weft", &folder);
    // This also fails before the build if the container engine does not answer.
    let verb = match cluster.exists()? {
        true => "reusing",
        false => "creating",
    };
    progress.next("building images without optimisation, which takes most of the time");
    images::build(root, &target, Profile::Quick)?;
    progress.next(&format!("{verb} the kind cluster weft"));
    cluster.start(&kind::configuration("none"))?;
    progress.next("loading the images into the nodes");
    let images = tag("")?;
    cluster.load(&Vec::from_iter(images.values().map(String::as_str)))?;
    values.extend(images.into_iter().chain(given));
    progress.next("installing");
    let kubeconfig = cluster.kubeconfig().display();
    let option = format!("--kubeconfig={kubeconfig}");
    apply(root, &values, &folder, &option)?;
    progress.finish();
    println!("Use the cluster:  export KUBECONFIG={kubeconfig}");
    println!("Delete it:        kind delete cluster --name weft");
    Ok(())
}

/// Runs `weft check`, and returns the values that it has chosen. `option` selects the cluster.
fn check(weft: &Path, option: &str, given: &Values, settings: &Settings) -> Result<Values> {
    let command = || {
        let mut check = Command::new(weft);
        check.args(["check", option]);
        check.args(given.iter().map(|it| format!("--set={}={}", it.0, it.1)));
        check
    };
    let status = command().status().context("weft check")?;
    ensure!(
        status.success() || settings.force,
        "nothing was installed: follow the advice above, or install anyway with FORCE=1"
    );
    let answer = command().arg("--json").output()?;
    let answer: Value = serde_json::from_slice(&answer.stdout).context("weft check --json")?;
    serde_json::from_value(answer["values"].clone()).context("weft check has chosen no values")
}

/// Tags the images that were built last, and returns their references as values of the chart.
fn tag(prefix: &str) -> Result<Values> {
    let mut values = Values::new();
    for (key, name) in images::IN_CLUSTERS {
        let local = format!("{name}:local");
        let content = output(Command::new("docker").args(["image", "inspect", CONTENT, &local]))?;
        let hash = sha1_smol::Sha1::from(content).digest().to_string();
        let image = format!("{prefix}{name}:{}", &hash[..12]);
        run(Command::new("docker").args(["tag", &local, &image]))?;
        values.insert(format!("images.{key}"), image);
    }
    Ok(values)
}

/// Applies the manifests with these values, and waits until weft serves all nodes. `option` of
/// kubectl selects the cluster.
fn apply(root: &Path, values: &Values, folder: &Path, option: &str) -> Result<()> {
    render::write(root, values, folder)?;
    let kubectl = |words: &str| {
        let mut kubectl = Command::new("kubectl");
        kubectl.arg(option).args(words.split(' '));
        kubectl
    };
    run(kubectl("apply --filename").arg(folder.join(INSTALLATION)))?;
    for wait in [
        "rollout status --namespace=weft-system deployment/weft",
        "wait --for=condition=Ready nodes --all",
    ] {
        run(kubectl(wait).arg("--timeout=10m")).context(
            "the manifests are applied, but the cluster is not ready; see kubectl get pods,events --namespace=weft-system, and docs/guide/troubleshooting.md",
        )?;
    }
    Ok(())
}

/// Prints numbered steps, each with the time since the first.
struct Progress {
    begin: Instant,
    step: usize,
    steps: usize,
}

impl Progress {
    fn new(steps: usize) -> Self {
        Self {
            begin: Instant::now(),
            step: 0,
            steps,
        }
    }

    fn next(&mut self, text: &str) {
        self.step += 1;
        self.print(&format!("step {} of {}: {text}", self.step, self.steps));
    }

    fn finish(self) {
        self.print("all nodes are Ready");
    }

    fn print(&self, text: &str) {
        let seconds = self.begin.elapsed().as_secs();
        println!("\n== {}:{:02} {text}", seconds / 60, seconds % 60);
    }
}

/// The parts of an image that affect its containers. Its ID also depends on the time of the build.
const CONTENT: &str = "--format={{json .RootFS}}{{json .Config}}";
const ARCHITECTURES: &str = "--output=jsonpath={.items[*].status.nodeInfo.architecture}";
/// The pool is reserved for documentation (RFC 5737).
const KIND: [&str; 2] = ["profile=kind", "config.loadBalancerPools=198.51.100.0/26"];
