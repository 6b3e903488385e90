//! The programs and images of Kubernetes, taken from kind's node image (`KIND_NODE_IMAGE`).
//!
//! The node image has the kubelet, kubeadm and kubectl as files. Everything else is an image in
//! the store of its containerd, which runs for a moment to export them.

use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::cache::cached;
use crate::program::{program, run, shell, tell};

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Kubernetes {
    pub folder: PathBuf,
}

impl Kubernetes {
    /// Unpacks the node image below `cache`.
    pub(super) fn fetch(cache: &Path) -> Result<Kubernetes> {
        let image = env::var("KIND_NODE_IMAGE").unwrap_or_else(|_| DEFAULT_IMAGE.to_owned());
        let id = || run(program("docker").args(["image", "inspect", "--format={{.Id}}", &image]));
        let id = id().or_else(|_| {
            run(program("docker").args(["pull", &image]))
                .context("pulling kind's node image; KIND_NODE_IMAGE can name another")?;
            id()
        })?;
        let folder = cached(cache.join("kubernetes"), &(id + EXPORT), |folder| {
            tell(&format!("taking Kubernetes from {image}"));
            let script = r#"docker run --rm --network=none --security-opt=seccomp=unconfined --entrypoint=sh "$1" -ec "$2" | tar -x"#;
            run(shell(folder, script).args([&image, EXPORT]))?;
            unpack_control_plane(folder)
        })?;
        Ok(Kubernetes { folder })
    }

    /// Returns the path of a program, such as `kubelet` or `etcd`.
    pub(super) fn program(&self, name: &str) -> PathBuf {
        self.folder.join("bin").join(name)
    }

    /// Returns the path of the archive with the images of pause and CoreDNS.
    pub(super) fn images(&self) -> PathBuf {
        self.folder.join("images.tar")
    }
}

/// Moves the programs of the control plane from the layers of their images to `bin`.
fn unpack_control_plane(folder: &Path) -> Result<()> {
    let unpack = "mkdir images root; tar -xf control-plane.tar -C images; cat images/manifest.json";
    let images: Vec<Value> = serde_json::from_str(&run(&mut shell(folder, unpack))?)?;
    let layers = images.iter().filter_map(|image| image["Layers"].as_array());
    let layers = layers.flatten().filter_map(Value::as_str);
    let script = r#"for layer; do tar -xf "images/$layer" -C root; done
cp -L root/usr/local/bin/{etcd,kube-apiserver,kube-controller-manager,kube-scheduler} bin
rm -rf images root"#;
    run(shell(folder, script).args(layers))?;
    Ok(fs::remove_file(folder.join("control-plane.tar"))?)
}

const DEFAULT_IMAGE: &str = "kindest/node:v1.35.0";
/// Runs in the node image, and writes an archive to its standard output.
const EXPORT: &str = r#"
mkdir -p /export/bin; cd /export
cp /usr/bin/kubelet /usr/bin/kubeadm /usr/bin/kubectl bin
containerd >/dev/null 2>&1 &
timeout 300 sh -c 'until ctr version; do sleep 1; done' >/dev/null 2>&1
save() { ctr -n k8s.io images export $1 $(ctr -n k8s.io images list -q | grep -E "/($2):"); }
save images.tar 'pause|coredns'
save control-plane.tar 'etcd|kube-(apiserver|controller-manager|scheduler)(-amd64)?'
tar -c ."#;
