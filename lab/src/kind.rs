//! A cluster by kind: each node is a container with the node's name.
//!
//! Uses `KIND_NODE_IMAGE` and `DOCKER_HOST` if they are set. `make images` must have run before.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::Result;

use crate::Nodes;
use crate::program::{eventually, program, run, tell};

/// See the [module](self).
#[derive(Debug)]
pub struct Kind {
    name: String,
    kubeconfig: PathBuf,
}

/// Returns kind's configuration of a dual-stack cluster with three nodes and without a network
/// plugin. `kube_proxy` is a mode of kube-proxy, or `none`. It also starts with cgroup v1.
///
/// The scheduler and the controller manager hold no Leases. On a busy machine they would lose them
/// and restart.
pub fn configuration(kube_proxy: &str) -> String {
    format!(
        "
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
nodes: [{{role: control-plane}}, {{role: worker}}, {{role: worker}}]
networking: {{ipFamily: dual, disableDefaultCNI: true, kubeProxyMode: {kube_proxy}}}
kubeadmConfigPatches:
- |
  apiVersion: kubelet.config.k8s.io/v1beta1
  kind: KubeletConfiguration
  metadata: {{name: config}}
  failCgroupV1: false
- |
  apiVersion: kubeadm.k8s.io/v1beta3
  kind: ClusterConfiguration
  controllerManager: {{extraArgs: {{leader-elect: 'false'}}}}
  scheduler: {{extraArgs: {{leader-elect: 'false'}}}}
"
    )
}

impl Kind {
    /// Returns the cluster with this name. Its kubeconfig is written into `folder`.
    pub fn named(name: &str, folder: &Path) -> Kind {
        Kind {
            name: name.to_owned(),
            kubeconfig: folder.join("kubeconfig"),
        }
    }

    /// Returns whether the cluster exists.
    pub fn exists(&self) -> Result<bool> {
        let all = run(program("kind").args(["get", "clusters"]))?;
        Ok(all.lines().any(|name| name == self.name))
    }

    /// Creates the cluster unless it exists, and writes its kubeconfig.
    pub fn start(&self, configuration: &str) -> Result<()> {
        if self.exists()? {
            let mut export = self.kind("export kubeconfig");
            run(export.arg("--kubeconfig").arg(&self.kubeconfig))?;
        } else {
            self.create(configuration)?;
        }
        make_checksums()
    }

    /// Copies images of the container engine to all nodes.
    pub fn load(&self, images: &[&str]) -> Result<()> {
        run(self.kind("load docker-image").args(images)).map(drop)
    }

    fn create(&self, configuration: &str) -> Result<()> {
        let file = self.kubeconfig.with_file_name("kind.yaml");
        fs::write(&file, configuration)?;
        let create = || {
            let mut create = self.kind("create cluster --retain");
            create.arg("--config").arg(&file);
            create.arg("--kubeconfig").arg(&self.kubeconfig);
            if let Some(image) = env::var_os("KIND_NODE_IMAGE") {
                create.arg("--image").arg(image);
            }
            run(&mut create)
        };
        tell(&format!("creating the kind cluster {}", self.name));
        let Err(error) = create() else {
            return Ok(());
        };
        // On a busy machine kubeadm can miss its own time limits. weft is not involved yet, so a
        // retry hides no fault of it.
        let logs = self.kubeconfig.with_file_name("kind-create");
        let _ = self.export_logs(&logs);
        tell(&format!(
            "{error:#}\nits logs are in {}; retrying once",
            logs.display()
        ));
        self.delete()?;
        create().map(drop)
    }

    fn kind(&self, words: &str) -> Command {
        let mut kind = program("kind");
        kind.args(words.split(' ')).args(["--name", &self.name]);
        kind
    }
}

impl Nodes for Kind {
    fn name(&self) -> &str {
        &self.name
    }

    fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    fn run(&self, node: &str, command: &str) -> Result<String> {
        run(program("docker").args(["exec", node, "sh", "-c", command]))
    }

    fn reboot(&self, nodes: &[&str]) -> Result<()> {
        run(program("docker").arg("stop").args(nodes))?;
        run(program("docker").arg("start").args(nodes))?;
        // A new interface leaves checksums to the receiver. So its kubelet would not reach the API
        // server behind Open vSwitch.
        for node in nodes {
            let words = format!(
                "run --rm --network container:{node} --cap-add NET_ADMIN weft-openvswitch:local ethtool -K eth0 tx off"
            );
            run(program("docker").args(words.split(' ')))?;
        }
        for node in nodes {
            eventually(|| self.run(node, "systemctl is-active kubelet").map(drop))?;
            // A container has the boot ID of its machine. A reboot needs a new one.
            let another = "cat /proc/sys/kernel/random/uuid >/kind/boot-id
mount --bind /kind/boot-id /proc/sys/kernel/random/boot_id && systemctl restart kubelet";
            self.run(node, another)?;
        }
        Ok(())
    }

    fn outside(&self, command: &str) -> Result<String> {
        let mut docker = program("docker");
        docker.args(["run", "--rm", "--network", "kind", "--cap-add", "NET_ADMIN"]);
        // Makes the sender compute checksums (see `make_checksums`).
        let command = format!("ethtool -K eth0 tx off >/dev/null\n{command}");
        run(docker.args(["weft-openvswitch:local", "bash", "-c", &command]))
    }

    fn export_logs(&self, folder: &Path) -> Result<()> {
        run(self.kind("export logs").arg(folder)).map(drop)
    }

    fn usage(&self) -> String {
        let (kubeconfig, name) = (self.kubeconfig.display(), &self.name);
        format!("KUBECONFIG={kubeconfig}; kind delete cluster --name {name}")
    }

    fn delete(&self) -> Result<()> {
        run(&mut self.kind("delete cluster")).map(drop)
    }
}

/// Makes the container engine's bridge compute checksums, because the nodes' Open vSwitch does not
/// (docs/guide/installation.md).
fn make_checksums() -> Result<()> {
    let network = ["network", "inspect", "kind", "-f", "{{slice .Id 0 12}}"];
    let network = run(program("docker").args(network))?;
    let bridge = format!("br-{}", network.trim());
    let mut ethtool = program("docker");
    ethtool.args(["run", "--rm", "--net", "host", "--privileged"]);
    let switch_off = ["ethtool", "-K", &bridge, "tx", "off"];
    run(ethtool.arg("weft-openvswitch:local").args(switch_off)).map(drop)
}
