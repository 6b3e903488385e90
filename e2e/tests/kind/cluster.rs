//! A cluster with weft, and the programs that control it.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use kube::Client;
use kube::config::{AuthInfo, Kubeconfig};
use weft_lab::kind::{self, Kind};
use weft_lab::{IMAGES, Nodes, is_kept};

pub(crate) use crate::program::eventually;
use crate::program::{PATIENCE, program, run, run_with, tell};

/// See the [module](self).
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    nodes: Arc<dyn Nodes>,
}

impl Cluster {
    /// Returns the cluster of these nodes.
    pub(crate) fn of(nodes: impl Nodes + 'static) -> Cluster {
        Cluster {
            nodes: Arc::new(nodes),
        }
    }

    /// Creates a cluster by kind, with the images of this tree and without weft.
    pub(crate) fn bare_kind(configuration: &str) -> Result<Cluster> {
        start_kind(configuration, &IMAGES).map(Cluster::of)
    }

    /// Creates a cluster by kind, and installs weft from this tree.
    pub(crate) fn on_kind() -> Result<Cluster> {
        let cluster = Cluster::bare_kind(&kind::configuration("none"))?;
        tell("applying manifests/overlays/kind");
        cluster.kubectl(&format!("apply -k {}", cluster.overlay("kind")))?;
        Ok(cluster)
    }

    /// Creates a cluster by kind, and installs the previous version: images with the tag
    /// `previous`, and manifests in `target/previous`.
    pub(crate) fn previous_on_kind() -> Result<Cluster> {
        let images = [&IMAGES[..], &PREVIOUS].concat();
        let cluster = Cluster::of(start_kind(&kind::configuration("none"), &images)?);
        tell("applying the manifests of the previous version");
        cluster.apply(&cluster.installation(Version::Previous)?)?;
        Ok(cluster)
    }

    /// Its name.
    pub(crate) fn name(&self) -> &str {
        self.nodes.name()
    }

    /// Path of the kubeconfig of its administrator.
    pub(crate) fn kubeconfig(&self) -> &Path {
        self.nodes.kubeconfig()
    }

    /// Path of a manifest file or folder.
    pub(crate) fn manifests(&self, name: &str) -> String {
        root().join("manifests").join(name).display().to_string()
    }

    /// Path of an overlay.
    pub(crate) fn overlay(&self, name: &str) -> String {
        self.manifests(&format!("overlays/{name}"))
    }

    /// Runs `kubectl weft` with the program of the images, and returns its output.
    pub(crate) fn kubectl_weft(&self, words: &str) -> Result<String> {
        run(&mut self.weft_plugin(words)?)
    }

    /// Returns the command of [`Cluster::kubectl_weft`], for callers that expect a failure.
    pub(crate) fn weft_plugin(&self, words: &str) -> Result<Command> {
        let mut kubectl = self.as_user("kubectl")?;
        kubectl.arg("weft").args(words.split(' '));
        Ok(kubectl)
    }

    /// Returns a command with this cluster's kubeconfig, and with weft's plugin in its `PATH`.
    pub(crate) fn as_user(&self, name: &str) -> Result<Command> {
        let plugins = folder().join("plugins");
        let plugin = plugins.join("kubectl-weft");
        if !plugin.exists() {
            fs::create_dir_all(&plugins)?;
            std::os::unix::fs::symlink(Version::Current.program("weft"), plugin)?;
        }
        let path = env::var("PATH").unwrap_or_default();
        let mut command = program(name);
        command.env("PATH", format!("{}:{path}", plugins.display()));
        command.env("KUBECONFIG", self.kubeconfig());
        Ok(command)
    }

    /// Runs kubectl with these arguments, separated by spaces, and returns its output.
    pub(crate) fn kubectl(&self, words: &str) -> Result<String> {
        run(self.command().args(words.split(' ')))
    }

    /// Runs a command of kubectl that waits, with a time limit that suits a busy machine.
    pub(crate) fn wait(&self, words: &str) -> Result<()> {
        let patience = format!("--timeout={}s", PATIENCE.as_secs());
        run(self.command().args(words.split(' ')).arg(patience)).map(drop)
    }

    /// Sends requests to the API server without kubectl, as the cluster's administrator or with a
    /// token.
    pub(crate) fn ask_api_server<T>(
        &self,
        token: Option<&str>,
        ask: impl AsyncFnOnce(Client) -> Result<T>,
    ) -> Result<T> {
        let runtime = tokio::runtime::Runtime::new()?;
        runtime.block_on(async {
            let mut kubeconfig = Kubeconfig::read_from(self.kubeconfig())?;
            for user in kubeconfig.auth_infos.iter_mut().filter(|_| token.is_some()) {
                user.auth_info = Some(AuthInfo {
                    token: token.map(|token| token.to_owned().into()),
                    ..AuthInfo::default()
                });
            }
            let config =
                kube::Config::from_custom_kubeconfig(kubeconfig, &Default::default()).await?;
            let answer = tokio::time::timeout(PATIENCE, ask(Client::try_from(config)?));
            answer.await.context("request to the API server")?
        })
    }

    /// Runs a shell command in a pod.
    pub(crate) fn in_pod(&self, namespace: &str, pod: &str, command: &str) -> Result<String> {
        let words = ["exec", "-n", namespace, pod, "--", "sh", "-c", command];
        run(self.command().args(words))
    }

    /// Applies manifests.
    pub(crate) fn apply(&self, manifests: &str) -> Result<()> {
        run_with(self.command().args(["apply", "-f", "-"]), manifests).map(drop)
    }

    /// Names of the nodes.
    pub(crate) fn nodes(&self) -> Result<Vec<String>> {
        let names = self.kubectl("get nodes -o name")?;
        let names = names.lines().filter_map(|line| line.strip_prefix("node/"));
        Ok(names.map(str::to_owned).collect())
    }

    /// Runs a shell command on a node.
    pub(crate) fn on_node(&self, node: &str, command: &str) -> Result<String> {
        self.nodes.run(node, command)
    }

    /// Runs a program of a node in the network namespace of its pod with this IPv4 address. Needs
    /// no API server.
    pub(crate) fn in_network_of(&self, node: &str, address: &str, command: &str) -> Result<String> {
        let script = format!(
            "for ns in /var/run/netns/*; do
nsenter --net=$ns ip -4 -o address show | grep -qF ' {address}/' && found=$ns && break
done
: ${{found:?no pod has {address}}}
nsenter --net=$found {command}"
        );
        self.on_node(node, &script)
    }

    /// Returns whether its nodes are kind's containers.
    pub(crate) fn is_kind(&self) -> bool {
        self.name() == KIND
    }

    /// Copies an image of the container engine to all nodes, which must be kind's.
    pub(crate) fn load_into_kind(&self, image: &str) -> Result<()> {
        Kind::named(self.name(), &folder()).load(&[image])
    }

    /// Returns the manifests that install a version on this cluster.
    pub(crate) fn installation(&self, version: Version) -> Result<String> {
        if !self.is_kind() {
            return version.released("weft.yaml");
        }
        let overlay = version.tree().join("manifests/overlays/kind");
        let manifests = self.kubectl(&format!("kustomize {}", overlay.display()))?;
        Ok(match version {
            Version::Previous => manifests.replace(":local", ":previous"),
            Version::Current => manifests,
        })
    }

    /// Reboots all these nodes at once.
    pub(crate) fn reboot(&self, nodes: &[&str]) -> Result<()> {
        self.nodes.reboot(nodes)
    }

    /// Runs a bash command on the nodes' network, as a client outside the cluster.
    pub(crate) fn outside(&self, command: &str) -> Result<String> {
        self.nodes.outside(command)
    }

    /// Writes the logs of the nodes and of the control plane into a folder.
    pub(crate) fn export_logs(&self, folder: &Path) -> Result<()> {
        self.nodes.export_logs(folder)
    }

    /// Deletes the cluster, unless it should be kept.
    pub(crate) fn stop(&self) {
        if is_kept() {
            tell(&format!("the cluster is kept: {}", self.nodes.usage()));
        } else if let Err(error) = self.nodes.delete() {
            tell(&format!("{error:#}"));
        }
    }

    fn command(&self) -> Command {
        let mut command = program("kubectl");
        command.arg("--kubeconfig").arg(self.kubeconfig());
        command
    }
}

/// A build of weft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    /// The start of an upgrade. Its images have the tag `previous`.
    Previous,
    /// This tree.
    Current,
}

impl Version {
    /// Returns the folder with its sources.
    pub(crate) fn tree(self) -> PathBuf {
        match self {
            Version::Previous => root().join("target/previous"),
            Version::Current => root().to_owned(),
        }
    }

    /// Returns the path of a program of its images.
    pub(crate) fn program(self, name: &str) -> PathBuf {
        let parent = match (self, env::var_os("CARGO_TARGET_DIR")) {
            (Version::Previous, _) => self.tree(),
            (Version::Current, Some(target)) => target.into(),
            (Version::Current, None) => root().join("target"),
        };
        parent.join("images").join(name)
    }

    /// Returns a file of its folder `manifests`. Both versions may have the same number, so the
    /// previous one's images get their local names.
    pub(crate) fn released(self, file: &str) -> Result<String> {
        let text = fs::read_to_string(self.tree().join("manifests").join(file))?;
        if self == Version::Current {
            return Ok(text);
        }
        let rename = |text: String, local| match released_name(&text, local) {
            Some(released) => text.replace(released, local),
            None => text,
        };
        Ok(PREVIOUS.into_iter().fold(text, rename))
    }
}

/// Returns the name of a local image in released manifests: `weft-setup:TAG` stands for
/// `REGISTRY/setup:VERSION`.
pub(crate) fn released_name<'a>(manifests: &'a str, local: &str) -> Option<&'a str> {
    let (short, _) = local.trim_start_matches("weft-").split_once(':')?;
    let images = manifests.lines().filter_map(|it| it.split_once("image: "));
    images
        .map(|(_, name)| name)
        .find(|name| name.contains(&format!("/{short}:")))
}

/// Creates a cluster by kind, with these images and without weft.
pub(crate) fn start_kind(configuration: &str, images: &[&str]) -> Result<Kind> {
    let kind = Kind::named(KIND, &folder());
    if !is_kept() && kind.exists()? {
        tell("replacing the leftover cluster of an interrupted run");
        kind.delete()?;
    }
    kind.start(configuration)?;
    tell("loading images");
    kind.load(images)?;
    Ok(kind)
}

/// Directory of the repository.
pub(crate) fn root() -> &'static Path {
    let own = Path::new(env!("CARGO_MANIFEST_DIR"));
    own.parent().unwrap_or(own)
}

/// Directory of the files that a run writes.
pub(crate) fn folder() -> PathBuf {
    root().join("target/e2e")
}

/// Name of the cluster by kind.
const KIND: &str = "weft-e2e";
/// The images of the previous version that run on nodes.
pub(crate) const PREVIOUS: [&str; 3] = [
    "weft:previous",
    "weft-openvswitch:previous",
    "weft-setup:previous",
];
