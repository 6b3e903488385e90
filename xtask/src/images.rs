//! Container images: two static programs, and stock Open vSwitch.
//!
//! ```text
//! weft              scratch + /weft                       the controller
//! weft-openvswitch  Debian + Open vSwitch, strongSwan     runs on every node
//! weft-setup        weft-openvswitch + CNI plugins        runs once on a node
//! weft-probe        scratch + busybox                     pods of `make e2e`
//! ```
//!
//! Without access to an image registry, mmdebstrap builds the Debian image from its packages.

use std::{
    fs,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    panic::resume_unwind,
    path::{Path, PathBuf},
    process::Command,
    thread,
};

use anyhow::{Context, Result, ensure};

use crate::{
    cargo, plugin,
    process::{run, succeeds},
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
    let folder = target.join("images");
    fs::create_dir_all(&folder)?;
    // The base image mostly waits for downloads, so it is fetched while the programs compile.
    let base = thread::scope(|scope| {
        let base = scope.spawn(|| base(&folder));
        let built = build_programs(root, target, profile, &folder);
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
        docker.args(["build", "--quiet", "--tag", &format!("{name}:local")]);
        docker.args(arguments).arg("--file");
        docker.arg(files.join(format!("{name}.Dockerfile")));
        run(docker.arg(&folder))
    };
    docker("weft", &[])?;
    let base = format!("BASE={base}");
    docker("weft-openvswitch", &["--build-arg", &base])?;
    docker(
        "weft-setup",
        &["--build-arg", "BASE=weft-openvswitch:local"],
    )?;
    docker("weft-probe", &[])
}

/// Puts `weft` and `weft-cni` into `folder`, without symbols.
fn build_programs(root: &Path, target: &Path, profile: Profile, folder: &Path) -> Result<()> {
    let name = match profile {
        Profile::Release => "release",
        Profile::Quick => "demo",
        Profile::Dev => return link_for_tests(root, target, folder),
    };
    let options = ["--no-default-features", "--bin=weft", "--bin=weft-cni"];
    let built = programs::build(root, target, name, &options)?;
    for program in ["weft", "weft-cni"] {
        programs::strip(&built.join(program), &folder.join(program))?;
    }
    if profile == Profile::Release {
        plugin::check(&folder.join("weft-cni"))?;
        let length = fs::metadata(folder.join("weft"))?.len();
        ensure!(
            length <= SIZE_MAX,
            "weft has {length} bytes, above the limit of {SIZE_MAX}; cargo bloat lists the largest crates"
        );
    }
    Ok(())
}

/// Like [`build_programs`], from the libraries that tests have built.
fn link_for_tests(root: &Path, target: &Path, folder: &Path) -> Result<()> {
    for (package, program) in [("weft-cli", "weft"), ("weft-cni", "weft-cni")] {
        let mut cargo = cargo::command();
        cargo.args(["rustc", "--locked", "--package", package, "--bin", program]);
        if package == "weft-cli" {
            cargo.arg("--no-default-features");
        }
        // The flag applies only to this program, so that its libraries need no other build.
        cargo.args(["--", "-C", "target-feature=+crt-static"]);
        let built = target.join("debug").join(program);
        let _usual = SetAside::new(built.clone())?;
        run(cargo.env("CARGO_TARGET_DIR", target).current_dir(root))?;
        programs::strip(&built, &folder.join(program))?;
    }
    Ok(())
}

/// A program that is restored on drop. Cargo gives the program of the image the same path, and
/// `make demo` cannot use that one.
struct SetAside(PathBuf);

impl SetAside {
    fn new(program: PathBuf) -> Result<Self> {
        if program.exists() {
            fs::rename(&program, program.with_extension("usual"))?;
        }
        Ok(Self(program))
    }
}

impl Drop for SetAside {
    fn drop(&mut self) {
        // Either file may be missing.
        let _ = fs::remove_file(&self.0);
        let _ = fs::rename(self.0.with_extension("usual"), &self.0);
    }
}

/// Returns the name of the base image for Open vSwitch: Debian's, or a local one that already has
/// the packages.
fn base(folder: &Path) -> Result<String> {
    // An image from before a change of the packages must not be reused.
    let packages = BuildHasherDefault::<DefaultHasher>::new().hash_one(PACKAGES);
    let own = format!("weft-debian:trixie-{packages:x}");
    let has = |image: &str| succeeds(Command::new("docker").args(["image", "inspect", image]));
    let pull = |image: &str| succeeds(Command::new("docker").args(["pull", "--quiet", image]));
    if !has(&own) && (has(DEBIAN) || pull(DEBIAN)) {
        return Ok(DEBIAN.to_owned());
    }
    if !has(&own) {
        let archive = folder.join("debian.tar");
        let mut debian = Command::new("mmdebstrap");
        debian.args(["--quiet", "--variant=minbase"]);
        debian.arg(format!("--include={PACKAGES}"));
        for unread in ["man", "doc", "locale"] {
            debian.arg(format!("--dpkgopt=path-exclude=/usr/share/{unread}/*"));
        }
        run(debian
            .arg("trixie")
            .arg(&archive)
            .arg(weft_lab::DEBIAN_MIRROR))?;
        run(Command::new("docker").arg("import").arg(&archive).arg(&own))?;
    }
    Ok(own)
}

/// Size limit of a program in an image, in bytes.
const SIZE_MAX: u64 = 30_000_000;
/// The same release of Debian as the one that mmdebstrap builds, so that tests and users have the
/// same Open vSwitch.
const DEBIAN: &str = "debian:trixie-slim";
/// The packages that weft-openvswitch.Dockerfile would install.
const PACKAGES: &str = "openvswitch-switch,nftables,iproute2,ethtool,kmod,\
    strongswan-charon,strongswan-swanctl,libstrongswan-standard-plugins,libcharon-extra-plugins";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_of_the_image_does_not_replace_the_usual_one() {
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("weft");
        let build_image = || {
            let _usual = SetAside::new(program.clone()).unwrap();
            fs::write(&program, "without the demo").unwrap();
        };
        build_image();
        assert!(!program.exists());
        fs::write(&program, "usual").unwrap();
        build_image();
        assert_eq!(fs::read_to_string(&program).unwrap(), "usual");
    }
}
