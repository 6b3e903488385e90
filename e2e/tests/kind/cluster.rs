//! A kind cluster with weft, and the programs that control it.
//!
//! Uses `KIND_NODE_IMAGE` and `DOCKER_HOST` if they are set.
//!
//! Must not: wait without a time limit.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use kube::Client;
use kube::config::{AuthInfo, Kubeconfig};

use crate::program::{program, run, run_with, tell};

/// See the [module](self).
#[derive(Clone, Debug)]
pub struct Cluster {
    kubeconfig: PathBuf,
}

/// Version of weft that is installed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// The images and manifests of this tree.
    This,
    /// The previous version: images with the tag `previous`, and manifests in `target/previous`.
    Previous,
}

impl Cluster {
    /// Creates the cluster, loads the images and applies the manifests. `make images` must have run before.
    pub fn start(version: Version) -> Result<Cluster> {
        let folder = folder();
        // Deletes the files of earlier runs.
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(&folder)?;
        let cluster = Cluster {
            kubeconfig: folder.join("kubeconfig"),
        };
        let there = run(program("kind").args(["get", "clusters"]))?;
        match there.lines().any(|name| name == NAME) {
            true if is_kept() => {
                let mut export = program("kind");
                export.args(["export", "kubeconfig", "--name", NAME]);
                run(export.arg("--kubeconfig").arg(&cluster.kubeconfig))?;
            }
            is_left => {
                if is_left {
                    tell("replacing the leftover cluster of an interrupted run");
                    cluster.delete();
                }
                cluster.create()?;
            }
        }
        make_checksums()?;
        tell("loading images");
        let load = |images: &[&str]| {
            let mut load = program("kind");
            load.args(["load", "docker-image", "--name", NAME]);
            run(load.args(images))
        };
        load(&IMAGES)?;
        match version {
            Version::This => {
                tell("applying manifests/overlays/kind");
                cluster.kubectl(&format!("apply -k {}", cluster.overlay("kind")))?;
            }
            Version::Previous => {
                load(&PREVIOUS)?;
                tell("applying the manifests of the previous version");
                cluster.apply(&cluster.previous_manifests()?)?;
            }
        }
        Ok(cluster)
    }

    fn create(&self) -> Result<()> {
        let configuration = folder().join("kind.yaml");
        fs::write(&configuration, CONFIGURATION)?;
        let create = || {
            let mut create = program("kind");
            create.args(["create", "cluster", "--name", NAME, "--retain"]);
            create.arg("--config").arg(&configuration);
            create.arg("--kubeconfig").arg(&self.kubeconfig);
            if let Some(image) = env::var_os("KIND_NODE_IMAGE") {
                create.arg("--image").arg(image);
            }
            run(&mut create)
        };
        tell("creating a kind cluster with three nodes");
        let Err(error) = create() else {
            return Ok(());
        };
        // On a busy machine kubeadm can miss its own time limits. weft is not involved yet, so a retry hides no fault of it.
        let logs = folder().join("kind-create");
        let mut export = program("kind");
        let _ = run(export.args(["export", "logs", "--name", NAME]).arg(&logs));
        tell(&format!(
            "{error:#}\nits logs are in {}; retrying once",
            logs.display()
        ));
        self.delete();
        create().map(drop)
    }

    /// Its name in kind.
    pub fn name(&self) -> &'static str {
        NAME
    }

    /// Path of the kubeconfig of its administrator.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Path of a manifest file or folder.
    pub fn manifests(&self, name: &str) -> String {
        root().join("manifests").join(name).display().to_string()
    }

    /// Path of an overlay.
    pub fn overlay(&self, name: &str) -> String {
        self.manifests(&format!("overlays/{name}"))
    }

    /// Runs `kubectl weft` with the program of the images, and returns its output.
    pub fn kubectl_weft(&self, words: &str) -> Result<String> {
        let plugins = folder().join("plugins");
        let plugin = plugins.join("kubectl-weft");
        if !plugin.exists() {
            fs::create_dir_all(&plugins)?;
            let target = env::var_os("CARGO_TARGET_DIR").map(PathBuf::from);
            let target = target.unwrap_or_else(|| root().join("target"));
            std::os::unix::fs::symlink(target.join("images/weft"), plugin)?;
        }
        let path = env::var("PATH").unwrap_or_default();
        let mut kubectl = program("kubectl");
        kubectl.env("PATH", format!("{}:{path}", plugins.display()));
        kubectl.env("KUBECONFIG", &self.kubeconfig);
        run(kubectl.arg("weft").args(words.split(' ')))
    }

    /// Runs kubectl with these arguments, separated by spaces, and returns its output.
    pub fn kubectl(&self, words: &str) -> Result<String> {
        run(self.command().args(words.split(' ')))
    }

    /// Runs a command of kubectl that waits, with a time limit that suits a busy machine.
    pub fn wait(&self, words: &str) -> Result<()> {
        let patience = format!("--timeout={}s", PATIENCE.as_secs());
        run(self.command().args(words.split(' ')).arg(patience)).map(drop)
    }

    /// Sends requests to the API server without kubectl, as the cluster's administrator or with a token.
    pub fn ask_api_server<T>(
        &self,
        token: Option<&str>,
        ask: impl AsyncFnOnce(Client) -> Result<T>,
    ) -> Result<T> {
        let runtime = tokio::runtime::Runtime::new()?;
        runtime.block_on(async {
            let mut kubeconfig = Kubeconfig::read_from(&self.kubeconfig)?;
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
    pub fn in_pod(&self, namespace: &str, pod: &str, command: &str) -> Result<String> {
        let words = ["exec", "-n", namespace, pod, "--", "sh", "-c", command];
        run(self.command().args(words))
    }

    /// Applies manifests.
    pub fn apply(&self, manifests: &str) -> Result<()> {
        run_with(self.command().args(["apply", "-f", "-"]), manifests).map(drop)
    }

    /// Names of the nodes.
    pub fn nodes(&self) -> Result<Vec<String>> {
        let names = self.kubectl("get nodes -o name")?;
        let names = names.lines().filter_map(|line| line.strip_prefix("node/"));
        Ok(names.map(str::to_owned).collect())
    }

    /// Runs a shell command on a node, which in kind is a container with the node's name.
    pub fn on_node(&self, node: &str, command: &str) -> Result<String> {
        run(program("docker").args(["exec", node, "sh", "-c", command]))
    }

    /// Runs a program of a node in the network namespace of its pod with this IPv4 address. Needs no API server.
    pub fn in_network_of(&self, node: &str, address: &str, command: &str) -> Result<String> {
        let script = format!(
            "for ns in /var/run/netns/*; do
nsenter --net=$ns ip -4 -o address show | grep -qF ' {address}/' && found=$ns && break
done
: ${{found:?no pod has {address}}}
nsenter --net=$found {command}"
        );
        self.on_node(node, &script)
    }

    /// Returns the manifests of the previous version.
    pub fn previous_manifests(&self) -> Result<String> {
        let overlay = root().join("target/previous/manifests/overlays/kind");
        let manifests = self.kubectl(&format!("kustomize {}", overlay.display()))?;
        Ok(manifests.replace(":local", ":previous"))
    }

    /// Stops all these nodes, then starts them again.
    pub fn restart(&self, nodes: &[&str]) -> Result<()> {
        run(program("docker").arg("stop").args(nodes))?;
        run(program("docker").arg("start").args(nodes))?;
        // A new interface leaves checksums to the receiver. So its kubelet would not reach the API server behind Open vSwitch.
        for node in nodes {
            let words = format!(
                "run --rm --network container:{node} --cap-add NET_ADMIN weft-openvswitch:local ethtool -K eth0 tx off"
            );
            run(program("docker").args(words.split(' ')))?;
        }
        Ok(())
    }

    /// Runs a bash command in a new container on the nodes' network, as a client outside the cluster.
    pub fn outside(&self, command: &str) -> Result<String> {
        let mut docker = program("docker");
        docker.args(["run", "--rm", "--network", "kind", "--cap-add", "NET_ADMIN"]);
        // Makes the sender compute checksums (see `make_checksums`).
        let command = format!("ethtool -K eth0 tx off >/dev/null\n{command}");
        run(docker.args(["weft-openvswitch:local", "bash", "-c", &command]))
    }

    /// Deletes the cluster, unless it should be kept.
    pub fn stop(&self) {
        match is_kept() {
            true => tell(&format!(
                "the cluster is kept: KUBECONFIG={}; kind delete cluster --name {NAME}",
                self.kubeconfig.display()
            )),
            false => self.delete(),
        }
    }

    fn delete(&self) {
        let delete = ["delete", "cluster", "--name", NAME];
        if let Err(error) = run(program("kind").args(delete)) {
            tell(&format!("{error:#}"));
        }
    }

    fn command(&self) -> Command {
        let mut command = program("kubectl");
        command.arg("--kubeconfig").arg(&self.kubeconfig);
        command
    }
}

/// Repeats a check until it succeeds. After the time limit it returns the last error.
pub fn eventually(mut check: impl FnMut() -> Result<()>) -> Result<()> {
    let begin = Instant::now();
    loop {
        match check() {
            Err(error) if begin.elapsed() > PATIENCE => {
                return Err(error.context(format!("still failing after {PATIENCE:?}")));
            }
            // Checking without a pause would take processor time from the cluster.
            Err(_) => std::thread::park_timeout(Duration::from_millis(500)),
            Ok(()) => return Ok(()),
        }
    }
}

/// Makes the container engine's bridge compute checksums, because the nodes' Open vSwitch does not (docs/installation.md).
fn make_checksums() -> Result<()> {
    let network = ["network", "inspect", "kind", "-f", "{{slice .Id 0 12}}"];
    let network = run(program("docker").args(network))?;
    let bridge = format!("br-{}", network.trim());
    let mut ethtool = program("docker");
    ethtool.args(["run", "--rm", "--net", "host", "--privileged"]);
    let switch_off = ["ethtool", "-K", &bridge, "tx", "off"];
    run(ethtool.arg("weft-openvswitch:local").args(switch_off)).map(drop)
}

fn is_kept() -> bool {
    env::var_os("WEFT_KEEP").is_some()
}

fn root() -> &'static Path {
    let own = Path::new(env!("CARGO_MANIFEST_DIR"));
    own.parent().unwrap_or(own)
}

/// Directory of the files that a run writes.
pub fn folder() -> PathBuf {
    root().join("target/e2e")
}

const NAME: &str = "weft-e2e";
/// Time limit of every wait. It detects a hang and does not measure speed.
const PATIENCE: Duration = Duration::from_secs(600);
/// The images that `make images` builds.
const IMAGES: [&str; 4] = [
    "weft:local",
    "weft-openvswitch:local",
    "weft-setup:local",
    "weft-probe:local",
];
/// The images of the previous version that run on nodes.
const PREVIOUS: [&str; 3] = [
    "weft:previous",
    "weft-openvswitch:previous",
    "weft-setup:previous",
];
/// A dual-stack cluster without another network plugin. It also starts on machines with cgroup v1.
const CONFIGURATION: &str = "
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
nodes: [{role: control-plane}, {role: worker}, {role: worker}]
networking: {ipFamily: dual, disableDefaultCNI: true, kubeProxyMode: none}
kubeadmConfigPatches:
- |
  apiVersion: kubelet.config.k8s.io/v1beta1
  kind: KubeletConfiguration
  metadata: {name: config}
  failCgroupV1: false
";
