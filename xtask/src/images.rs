//! Container images: two static programs, and stock Open vSwitch.
//!
//! ```text
//! weft              scratch + /weft                       the controller
//! weft-openvswitch  Debian + Open vSwitch, strongSwan     runs on every node
//! weft-setup        weft-openvswitch + CNI plugins        runs once on a node
//! weft-probe        scratch + busybox                     pods of `make e2e`
//! weft-clients      Debian's curl, nginx and Python       its pods for HTTP rules
//! ```
//!
//! Without access to an image registry, mmdebstrap builds the Debian image from its packages.

use std::{
    collections::BTreeSet,
    env::consts::ARCH,
    fs,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    panic::resume_unwind,
    path::Path,
    process::Command,
    thread,
};

use anyhow::{Context, Result};
use serde_json::Value;
use weft_lab::cache::for_all_clones;

use crate::{
    cargo, notices, old_programs, plugin,
    process::{output, run, succeeds},
    programs,
};

/// Build profile of the programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Profile {
    /// Small and fast.
    Release,
    /// The quickest to build from nothing. Not optimised.
    Quick,
    /// Quick to build, from the libraries that tests have built.
    Dev,
}

/// Builds all images, with the tag `local`, and their programs below `target`.
pub(crate) fn build(root: &Path, target: &Path, profile: Profile) -> Result<()> {
    assemble(root, &target.join("images"), "local", |folder| {
        notices::write(root, folder)?;
        build_programs(root, target, profile, folder)
    })
}

/// Unpacks a tag or commit into `target/previous`, and builds its images with the tag `previous`.
/// Its programs are compiled once for each machine.
pub(crate) fn build_previous(root: &Path, version: &str) -> Result<()> {
    let tree = root.join("target/previous");
    let commit = old_programs::unpack(root, version, &tree)?;
    assemble(&tree, &tree.join("images"), "previous", |folder| {
        let kept = for_all_clones(&format!("programs-{commit}"), ARCH, |kept| {
            let mut cargo = cargo::command();
            // Cargo would confuse the crates of both trees. With a wrapper, the workspace's crates
            // get other file names, and only the dependencies are shared.
            cargo.env("RUSTC_WORKSPACE_WRAPPER", "env");
            cargo.env("CARGO_INCREMENTAL", "0");
            link_for_tests(cargo, &tree, &cargo::target(root), kept)
        })?;
        for (_, program) in PROGRAMS {
            let copied = fs::copy(kept.join(program), folder.join(program));
            copied.with_context(|| format!("{program}: remove {}", kept.display()))?;
        }
        Ok(())
    })
}

/// Like [`build`] for tests, and also builds the image with HTTP clients and servers.
pub(crate) fn build_with_clients(root: &Path, target: &Path) -> Result<()> {
    thread::scope(|scope| {
        let clients = scope.spawn(|| clients(target));
        let built = build(root, target, Profile::Dev);
        built.and(clients.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// Builds the images of a tree from `folder`, into which `add_programs` puts weft's programs.
fn assemble(
    root: &Path,
    folder: &Path,
    tag: &str,
    add_programs: impl FnOnce(&Path) -> Result<()>,
) -> Result<()> {
    fs::create_dir_all(folder)?;
    // The base image mostly waits for downloads, so it is fetched while the programs compile.
    let base = thread::scope(|scope| {
        let base = scope.spawn(|| base(folder));
        let built = add_programs(folder);
        built.and(base.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })?;
    fs::copy("/bin/busybox", folder.join("busybox")).context("busybox: install busybox-static")?;
    for plugin in ["loopback", "portmap"] {
        let copied = fs::copy(Path::new("/usr/lib/cni").join(plugin), folder.join(plugin));
        copied.with_context(|| format!("{plugin}: install containernetworking-plugins"))?;
    }
    let files = root.join("manifests/images");
    let docker = |name: &str, arguments: &[&str]| {
        let mut docker = Command::new("docker");
        docker.args(["build", "--quiet", "--tag", &format!("{name}:{tag}")]);
        docker.args(arguments).arg("--file");
        docker.arg(files.join(format!("{name}.Dockerfile")));
        run(docker.arg(folder))
    };
    docker("weft", &[])?;
    let base = format!("BASE={base}");
    docker("weft-openvswitch", &["--build-arg", &base])?;
    docker(
        "weft-setup",
        &["--build-arg", &format!("BASE=weft-openvswitch:{tag}")],
    )?;
    docker("weft-probe", &[])
}

/// Puts `weft` and `weft-cni` into `folder`, without symbols.
fn build_programs(root: &Path, target: &Path, profile: Profile, folder: &Path) -> Result<()> {
    let name = match profile {
        Profile::Release => "release",
        Profile::Quick => "demo",
        Profile::Dev => return link_for_tests(cargo::command(), root, target, folder),
    };
    let options = ["--no-default-features", "--bin=weft", "--bin=weft-cni"];
    let built = programs::build(root, target, name, &options)?;
    for (_, program) in PROGRAMS {
        programs::strip(&built.join(program), &folder.join(program))?;
    }
    if profile == Profile::Release {
        plugin::check(&folder.join("weft-cni"))?;
        programs::check_size(&folder.join("weft"))?;
    }
    Ok(())
}

/// Like [`build_programs`], from the libraries that tests have built.
///
/// It calls rustc itself. `cargo rustc` takes only one package, so it would select other features,
/// and compile tokio and all crates above it again for each program.
fn link_for_tests(mut cargo: Command, root: &Path, target: &Path, folder: &Path) -> Result<()> {
    cargo.args("test --no-run --locked --workspace".split(' '));
    cargo.args(PROGRAMS.map(|(_, program)| format!("--bin={program}")));
    cargo.arg("--message-format=json-render-diagnostics");
    let messages = output(cargo.env("CARGO_TARGET_DIR", target).current_dir(root))?;
    let mut options = BTreeSet::new();
    for message in messages.lines() {
        let message: Value = serde_json::from_str(message)?;
        let name = message["target"]["name"].as_str().unwrap_or_default();
        let files = message["filenames"].as_array().into_iter().flatten();
        for file in files.filter_map(Value::as_str) {
            if let Some((parent, file)) = file.rsplit_once('/')
                && file.starts_with("lib")
            {
                options.insert(format!("-Ldependency={parent}"));
            }
            if LIBRARIES.contains(&name) {
                options.insert(format!("--extern={name}={file}"));
            }
        }
    }
    for (package, program) in PROGRAMS {
        let mut rustc = Command::new("rustc");
        rustc.args("--edition=2024 -Ctarget-feature=+crt-static -Cstrip=symbols".split(' '));
        rustc.arg(format!("{package}/src/main.rs")).args(&options);
        output(rustc.arg("-o").arg(folder.join(program)).current_dir(root))?;
    }
    Ok(())
}

/// Returns the name of the base image for Open vSwitch: Debian's, or a local one that already has
/// the packages.
fn base(folder: &Path) -> Result<String> {
    let own = name_with("weft-debian", PACKAGES);
    let pull = |image: &str| succeeds(Command::new("docker").args(["pull", "--quiet", image]));
    if !exists(&own) && (exists(DEBIAN) || pull(DEBIAN)) {
        return Ok(DEBIAN.to_owned());
    }
    bootstrap(folder, &own, "minbase", PACKAGES)?;
    Ok(own)
}

/// Builds the image with HTTP clients and servers. Its packages are only unpacked, which is quicker
/// and needs no shell or package manager in it.
fn clients(folder: &Path) -> Result<()> {
    let own = name_with("weft-clients", CLIENT_PACKAGES);
    bootstrap(folder, &own, "extract", CLIENT_PACKAGES)?;
    run(Command::new("docker").args(["tag", &own, weft_lab::CLIENTS_IMAGE]))
}

/// Returns a name that changes with the packages, so that an outdated image is not reused.
fn name_with(repository: &str, packages: &str) -> String {
    let packages = BuildHasherDefault::<DefaultHasher>::new().hash_one(packages);
    format!("{repository}:trixie-{packages:x}")
}

fn exists(image: &str) -> bool {
    succeeds(Command::new("docker").args(["image", "inspect", image]))
}

/// Builds an image from Debian's packages in `folder`, unless it exists. `variant` is mmdebstrap's.
fn bootstrap(folder: &Path, image: &str, variant: &str, packages: &str) -> Result<()> {
    if exists(image) {
        return Ok(());
    }
    fs::create_dir_all(folder)?;
    let archive = folder.join("debian.tar");
    let mut debian = Command::new("mmdebstrap");
    debian.args(["--quiet", &format!("--variant={variant}")]);
    debian.arg(format!("--include={packages}"));
    for unread in ["man", "doc", "locale"] {
        debian.arg(format!("--dpkgopt=path-exclude=/usr/share/{unread}/*"));
    }
    debian.arg("--dpkgopt=path-include=/usr/share/doc/*/copyright");
    run(debian
        .arg("trixie")
        .arg(&archive)
        .arg(weft_lab::DEBIAN_MIRROR))?;
    run(Command::new("docker")
        .arg("import")
        .arg(&archive)
        .arg(image))?;
    // Every build of an image would send it to the container engine.
    Ok(fs::remove_file(archive)?)
}

/// The images that run in a cluster: their keys in the chart's `images`, and their local names.
pub(crate) const IN_CLUSTERS: [(&str, &str); 3] = [
    ("weft", "weft"),
    ("openvswitch", "weft-openvswitch"),
    ("setup", "weft-setup"),
];
/// The folder and the name of each program.
const PROGRAMS: [(&str, &str); 2] = [("cli", "weft"), ("cni", "weft-cni")];
/// The crates that these programs use directly.
const LIBRARIES: [&str; 3] = ["mimalloc", "weft_cli", "weft_cni"];
/// The same release of Debian as the one that mmdebstrap builds, so that tests and users have the
/// same Open vSwitch.
const DEBIAN: &str = "debian:trixie-slim";
/// The packages that weft-openvswitch.Dockerfile would install.
const PACKAGES: &str = "openvswitch-switch,nftables,iproute2,ethtool,kmod,\
    strongswan-charon,strongswan-swanctl,libstrongswan-standard-plugins,libcharon-extra-plugins";
/// The packages of `weft-clients`. base-files has the links `/lib` and `/lib64`.
const CLIENT_PACKAGES: &str = "base-files,curl,nginx,python3-grpcio,python3-websockets";
