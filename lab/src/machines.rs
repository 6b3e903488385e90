//! A cluster of virtual machines with Debian, systemd, containerd and the kernel datapath.
//!
//! ```text
//! debian.rs: packages ─────────┐            sandbox.rs: namespaces without a link to other networks
//! kubernetes.rs: kind's image ─┼─▶ disk.rs     ├─ network.rs: a bridge, its router, outside clients
//! lab/guest, weft's images ────┘      │        ├─ control_plane.rs: plain processes
//!                                     └───────▶└─ guest.rs: the nodes, each run by engine.rs
//! ```
//!
//! The control plane runs outside the guests, because an emulated one is too slow. A control-plane
//! node has the label and the taint of one, and its port 6443 leads to the API server.
//!
//! Invariants: a folder has at most one running cluster. Unless that is kept, it ends with this
//! program, even if the program is killed.
//!
//! Must not: install weft, or change the network of this machine.

mod control_plane;
mod debian;
mod disk;
mod engine;
mod guest;
mod kubernetes;
mod network;
mod sandbox;

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, thread};

use anyhow::{Context as _, Result, bail};

use self::control_plane::ControlPlane;
use self::disk::Disk;
pub use self::disk::Image;
use self::engine::Engine;
use self::guest::Guest;
pub use self::guest::{NetworkService, Profile};
use self::kubernetes::Kubernetes;
pub use self::network::{POD_NETWORKS, ROUTER};
use self::sandbox::Sandbox;
use crate::program::{program, run, tell};
use crate::{Nodes, is_kept};

/// A kind of cluster. All are dual-stack, and have no kube-proxy.
#[derive(Debug)]
pub struct Shape {
    /// Name of the cluster.
    pub name: &'static str,
    /// True if kubeadm seems to have made the cluster, with `n1` as its control-plane node.
    /// Otherwise it has neither such a node nor kubeadm's objects, as in a cloud.
    pub is_kubeadm: bool,
    /// The nodes `n1`, `n2` and so on, at most nine.
    pub nodes: &'static [Profile],
}

/// Inputs of a cluster that do not depend on its shape.
#[derive(Debug)]
pub struct Settings {
    /// Folder for the disk, for its parts, and for the state of the cluster.
    pub folder: PathBuf,
    /// qemu's options that choose the accelerator and the processor.
    pub processor: Vec<String>,
    /// Images that every node has.
    pub images: Vec<Image>,
}

/// See the [module](self).
#[derive(Debug)]
pub struct Machines {
    shape: &'static Shape,
    sandbox: Sandbox,
    kubeconfig: PathBuf,
    has_new_images: bool,
}

impl Machines {
    /// Creates the cluster, or gives new images to a kept one of this shape. Needs root.
    ///
    /// The calling thread moves to the nodes' network, and so do the threads and programs that it
    /// starts later. It has to live as long as the cluster.
    pub fn start(shape: &'static Shape, settings: &Settings) -> Result<Machines> {
        Machines::start_on(shape, settings, &Engine::Qemu(settings.processor.clone()))
    }

    /// Like [`Machines::start`], but with this program of User-Mode Linux instead of qemu.
    pub fn start_in_user_mode(
        shape: &'static Shape,
        settings: &Settings,
        program: &Path,
    ) -> Result<Machines> {
        Machines::start_on(shape, settings, &Engine::UserMode(program.to_owned()))
    }

    fn start_on(shape: &'static Shape, settings: &Settings, engine: &Engine) -> Result<Machines> {
        sandbox::leave()?;
        fs::create_dir_all(&settings.folder)?;
        let cache = settings.folder.canonicalize()?;
        let folder = cache.join("cluster");
        let made_as = fs::read_to_string(folder.join(SHAPE)).unwrap_or_default();
        let machines = |sandbox| Machines {
            shape,
            sandbox,
            kubeconfig: folder.join(control_plane::KUBECONFIG),
            has_new_images: false,
        };
        if let Some(sandbox) = Sandbox::find(&folder) {
            if is_kept() && made_as == format!("{shape:?}") {
                let mut machines = machines(sandbox);
                machines.has_new_images = machines.update(&settings.images)?;
                machines.sandbox.enter()?;
                return Ok(machines);
            }
            tell("replacing the cluster of an earlier run");
            sandbox.delete()?;
        }
        let kubernetes = Kubernetes::fetch(&cache)?;
        let disk = Disk::build(&cache, &kubernetes, &settings.images)?;
        let machines = machines(Sandbox::create(&folder)?);
        fs::write(folder.join(LOADED), disk::versions(&settings.images)?)?;
        machines.sandbox.enter()?;
        machines.create(&kubernetes, &disk, engine)?;
        fs::write(folder.join(SHAPE), format!("{shape:?}"))?;
        Ok(machines)
    }

    /// Returns whether the cluster was kept, and may run containers of outdated images.
    pub fn has_new_images(&self) -> bool {
        self.has_new_images
    }

    fn create(&self, kubernetes: &Kubernetes, disk: &Disk, engine: &Engine) -> Result<()> {
        tell(&format!("booting the cluster {}", self.shape.name));
        network::create(&self.sandbox, self.shape.nodes.len())?;
        symlink(&disk.folder, self.sandbox.folder().join("disk"))?;
        guest::prepare_logins(&self.sandbox, self.shape.nodes.len())?;
        for guest in self.guests() {
            guest.power_on(engine)?;
        }
        let control_plane = ControlPlane::start(&self.sandbox, kubernetes, self.shape.is_kubeadm)?;
        at_once(self.guests(), |guest| {
            let is_control_plane = self.shape.is_kubeadm && guest.number == 1;
            guest.join(&control_plane.credentials(&guest.name())?, is_control_plane)?;
            control_plane.admit(&guest.name(), is_control_plane)
        })
    }

    /// Imports the images that differ from those on the nodes. Returns whether there were any.
    fn update(&self, images: &[Image]) -> Result<bool> {
        let file = self.sandbox.folder().join(LOADED);
        let (loaded, versions) = (fs::read_to_string(&file)?, disk::versions(images)?);
        let new: Vec<Image> = (images.iter().zip(versions.lines()))
            .filter(|(_, version)| !loaded.contains(version))
            .map(|(image, _)| image.clone())
            .collect();
        if new.is_empty() {
            return Ok(false);
        }
        tell("loading new images into the kept cluster");
        let archive = self.sandbox.folder().join("images.tar");
        disk::save(&new, &archive)?;
        at_once(self.guests(), |guest| {
            guest.run_with_file(&disk::import_command(&new, "-"), &archive)
        })?;
        fs::remove_file(archive)?;
        fs::write(file, versions)?;
        Ok(true)
    }

    fn guests(&self) -> impl Iterator<Item = Guest<'_>> {
        (1..).zip(self.shape.nodes).map(|(number, profile)| Guest {
            sandbox: &self.sandbox,
            number,
            profile,
        })
    }

    fn guest(&self, name: &str) -> Result<Guest<'_>> {
        let found = self.guests().find(|guest| guest.name() == name);
        found.with_context(|| format!("the cluster {} has no node {name}", self.shape.name))
    }
}

impl Nodes for Machines {
    fn name(&self) -> &str {
        self.shape.name
    }

    fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    fn run(&self, node: &str, command: &str) -> Result<String> {
        self.guest(node)?.run(command)
    }

    fn reboot(&self, nodes: &[&str]) -> Result<()> {
        at_once(nodes, |node| self.guest(node)?.reboot())
    }

    fn outside(&self, command: &str) -> Result<String> {
        network::run_on_client(&self.sandbox, command)
    }

    fn export_logs(&self, folder: &Path) -> Result<()> {
        fs::create_dir_all(folder)?;
        let mut copy = program("cp");
        run(copy.arg("-rT").arg(self.sandbox.logs()).arg(folder))?;
        at_once(self.guests(), |guest| {
            let journal = guest.run("journalctl --no-pager --lines=3000")?;
            let file = folder.join(format!("{}-journal.log", guest.name()));
            Ok(fs::write(file, journal)?)
        })
    }

    fn usage(&self) -> String {
        let folder = self.sandbox.folder().display();
        format!("as root, run {folder}/kubectl, {folder}/ssh n1, and at last {folder}/delete")
    }

    fn delete(&self) -> Result<()> {
        self.sandbox.delete()
    }
}

/// Calls a function for all items, each in its own thread. Returns the first error.
fn at_once<T: Send>(
    items: impl IntoIterator<Item = T>,
    call: impl Fn(T) -> Result<()> + Sync,
) -> Result<()> {
    thread::scope(|scope| {
        let start = |item| scope.spawn(|| call(item));
        let threads: Vec<_> = items.into_iter().map(start).collect();
        let mut threads = threads.into_iter();
        threads.try_for_each(|thread| thread.join().unwrap_or_else(|_| bail!("a thread panicked")))
    })
}

/// File with the shape of a cluster. It exists once the cluster is complete.
const SHAPE: &str = "shape";
/// File with the versions of the images on the nodes.
const LOADED: &str = "images";
