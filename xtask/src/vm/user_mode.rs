//! Builds User-Mode Linux, a kernel that runs as a process, from Debian's sources.
//!
//! Programs run natively in it, and only their system calls cost more. Debian's own package of it
//! lacks conntrack zones and most of nftables. The sources are those of backports, because the
//! fast way to intercept system calls (`seccomp=on`) needs Linux 6.16.
//!
//! Must not: change this machine's packages or package lists.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
};

use anyhow::{Context, Result, ensure};
use weft_lab::{DEBIAN_MIRROR, cache};

use super::kernel::{field, output};

/// Returns the kernel for the packet cases.
pub(super) fn program() -> Result<PathBuf> {
    build("user-mode-linux", OPTIONS)
}

/// Returns the kernel for the nodes of a Kubernetes cluster. It is a second one, so that CI does
/// not have to compile disks and resource limits.
pub(super) fn program_of_nodes() -> Result<PathBuf> {
    build("user-mode-node", &[OPTIONS, OPTIONS_OF_NODES].concat())
}

/// Returns the program of a kernel. It is built once for each user and list of options.
fn build(name: &str, options: &str) -> Result<PathBuf> {
    let folder = cache::for_all_clones(name, options, |folder| {
        println!(
            "-- building User-Mode Linux in {}, once; it takes 7 to 15 minutes on two cores",
            folder.display()
        );
        let work = folder.join("work");
        let sources = fetch(&work)?;
        compile(&sources, options)?;
        fs::rename(sources.join("linux"), folder.join("linux"))?;
        Ok(fs::remove_dir_all(work)?)
    })?;
    let limit = fs::read_to_string("/proc/sys/vm/max_map_count").unwrap_or_default();
    if limit.trim().parse().is_ok_and(|it: u32| it < MAPS_MIN) {
        println!(
            "-- a guest's process above 250 MiB may hang; sysctl vm.max_map_count={MAPS_MIN} prevents that"
        );
    }
    Ok(folder.join("linux"))
}

/// Downloads and unpacks the sources below `work`, and returns their folder.
fn fetch(work: &Path) -> Result<PathBuf> {
    for folder in ["lists/partial", "cache", "sources"] {
        fs::create_dir_all(work.join(folder))?;
    }
    let source = format!("deb [signed-by={KEYRING}] {DEBIAN_MIRROR} {SUITE} main\n");
    fs::write(work.join("sources.list"), source)?;
    let apt = |program: &str, words: &[&str]| {
        let mut apt = Command::new(program);
        for (option, path) in [
            ("Etc::SourceList", "sources.list"),
            ("Etc::SourceParts", "sources"),
            ("State::Lists", "lists"),
            ("Cache", "cache"),
        ] {
            apt.arg(format!("-oDir::{option}={}", work.join(path).display()));
        }
        apt.arg("-oDir::State::status=/dev/null");
        output(apt.args(words).current_dir(work))
    };
    apt("apt-get", &["-q", "update"])?;
    let shown = apt("apt-cache", &["show", "--no-all-versions", "linux-source"])?;
    let package = field(&shown, "Depends").and_then(|it| it.split_whitespace().next());
    let package = package.with_context(|| format!("{SUITE} has no sources of Linux"))?;
    println!("-- fetching {package}");
    apt("apt-get", &["-q", "download", package])?;
    output(Command::new("sh").args(["-ec", UNPACK]).current_dir(work))?;
    Ok(work.join("sources"))
}

fn compile(sources: &Path, options: &str) -> Result<()> {
    let make = |words: &[&str]| {
        let mut make = Command::new("make");
        // The variables of `make e2e-kernel` are not for this build.
        make.env_remove("MAKEFLAGS").current_dir(sources);
        output(make.arg("ARCH=um").args(words))
    };
    fs::write(sources.join("options"), options)?;
    make(&["KCONFIG_ALLCONFIG=options", "allnoconfig"])?;
    let chosen = fs::read_to_string(sources.join(".config"))?;
    let is_lost = |it: &&str| !it.starts_with('#') && !chosen.lines().any(|line| line == *it);
    let lost = Vec::from_iter(options.lines().filter(is_lost));
    // A new version drops options that are gone, and those with a new dependency.
    if !lost.is_empty() {
        println!("warning: this Linux ignores {lost:?}; update xtask/src/vm/*.config");
    }
    ensure!(
        !lost.contains(&"CONFIG_OPENVSWITCH=y"),
        "the kernel would have no datapath"
    );
    println!("-- compiling");
    let processors = thread::available_parallelism().map_or(1, usize::from);
    make(&[&format!("-j{processors}")]).map(drop)
}

/// Each page of a guest's process may be a mapping of the host. At the host's limit, the process
/// repeats its page fault forever.
const MAPS_MIN: u32 = 1 << 20;
const OPTIONS: &str = include_str!("user_mode.config");
const OPTIONS_OF_NODES: &str = include_str!("user_mode_node.config");
const SUITE: &str = "trixie-backports";
const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
const UNPACK: &str = "dpkg-deb --extract ./*.deb package
tar -xf package/usr/src/linux-source-*.tar.xz -C sources --strip-components=1";
