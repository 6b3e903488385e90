//! `cargo xtask release`: the files of a release.
//!
//! ```text
//! on each architecture:  static programs ─▶ archives, Debian package, images
//! once, for all of them: manifests, chart, krew manifest, SHA256SUMS
//! ```
//!
//! Must not: publish anything. `.github/workflows/release.yml` does.

mod debian;

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::{
    cargo,
    images::{self, Profile},
    manifests, notices, plugin,
    process::{output, run},
    programs,
};

/// Options of the task.
#[derive(clap::Args, Default)]
pub(crate) struct Settings {
    /// Package the programs weft and weft-cni of this folder, instead of building optimised ones
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Also build the container images, which needs docker, and save them in one archive
    #[arg(long, conflicts_with_all = ["programs", "combine"])]
    images: bool,
    /// Folder for the files [default: target/release-files, which is emptied first]
    #[arg(long, value_name = "DIR")]
    into: Option<PathBuf>,
    /// Package no program: complete a folder that has the archives of all architectures
    #[arg(long, requires = "into", conflicts_with = "programs")]
    combine: bool,
    /// Fail unless the crates and the images of the manifests have this version
    #[arg(long, env = "RELEASE_TAG")]
    tag: Option<String>,
}

/// Writes the files.
pub(crate) fn build(root: &Path, settings: &Settings) -> Result<()> {
    if let Some(tag) = &settings.tag {
        check_tag(root, tag)?;
    }
    let default = cargo::target(root).join("release-files");
    if settings.into.is_none() && default.exists() {
        fs::remove_dir_all(&default)?;
    }
    let folder = settings.into.clone().unwrap_or(default);
    fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
    if !settings.combine {
        package(root, settings.programs.as_deref(), &folder)?;
    }
    if settings.images {
        save_images(root, &folder)?;
    }
    combine(root, &folder)
}

fn check_tag(root: &Path, tag: &str) -> Result<()> {
    ensure!(
        tag == format!("v{VERSION}"),
        "the tag is {tag}, but Cargo.toml has version {VERSION}: see Releases in docs/design/tooling.md"
    );
    for file in MANIFESTS {
        let text = fs::read_to_string(root.join("manifests").join(file))?;
        let fields = text.lines().map(|line| line.trim_start_matches([' ', '-']));
        for image in fields.filter_map(|field| field.strip_prefix("image: ")) {
            ensure!(
                image.ends_with(&format!(":{tag}")),
                "manifests/{file} names {image}: set newTag to {tag} and run make manifests"
            );
        }
    }
    Ok(())
}

/// Returns this machine's architecture, as Debian and Kubernetes name it.
fn architecture() -> Result<&'static str> {
    match std::env::consts::ARCH {
        "x86_64" => Ok("amd64"),
        "aarch64" => Ok("arm64"),
        other => bail!("releases are for amd64 and arm64, not for {other}"),
    }
}

/// Writes the programs and the package of this machine's architecture.
fn package(root: &Path, programs: Option<&Path>, folder: &Path) -> Result<()> {
    let architecture = architecture()?;
    let names = ["weft", "weft-cni"];
    let built = match programs {
        Some(programs) => names.map(|name| programs.join(name)),
        None => [build_weft(root)?, plugin::build(root)?],
    };
    let stage = tempfile::tempdir_in(folder)?;
    let stage = stage.path();
    notices::write(root, stage)?;
    for (name, built) in names.into_iter().zip(built) {
        programs::strip(&built, &stage.join(name))?;
        let mut tar = tar(&folder.join(archive(name, architecture)), stage);
        run(tar.arg(name).args(notices::FILES))?;
    }
    if programs.is_none() {
        // This program is larger than the one in the image.
        programs::check_size(&stage.join("weft"))?;
    }
    debian::package(root, stage, architecture, folder)
}

/// Builds the images, and saves them under the names that the chart has for them.
fn save_images(root: &Path, folder: &Path) -> Result<()> {
    images::build(root, &cargo::target(root), Profile::Release)?;
    let values = fs::read_to_string(root.join("manifests/chart/values.yaml"))?;
    let values: Value = serde_saphyr::from_str(&values)?;
    let mut names = Vec::new();
    for (key, local) in images::IN_CLUSTERS {
        let name = values["images"][key].as_str();
        let name = name.with_context(|| format!("the chart has no value images.{key}"))?;
        run(Command::new("docker").args(["tag", &format!("{local}:local"), name]))?;
        names.push(name);
    }
    let file = folder.join(archive("weft-images", architecture()?));
    let plain = file.with_extension("");
    let saved = run(Command::new("docker")
        .args(["save", "--output"])
        .arg(&plain)
        .args(&names));
    // With these names, the container engine would take a local build for the published one.
    output(Command::new("docker").args(["image", "rm"]).args(names))?;
    saved?;
    // docker lets only the owner read it.
    fs::set_permissions(&plain, fs::Permissions::from_mode(0o644))?;
    run(Command::new("gzip")
        .args(["--no-name", "--force"])
        .arg(plain))
}

/// Builds a static `weft`. Unlike the one in the image, it has the demo.
fn build_weft(root: &Path) -> Result<PathBuf> {
    let built = programs::build(root, &cargo::target(root), "release", &["--bin=weft"])?;
    Ok(built.join("weft"))
}

/// Writes the files that all architectures share.
fn combine(root: &Path, folder: &Path) -> Result<()> {
    for (path, text) in manifests::chart(root)? {
        ensure!(
            fs::read_to_string(root.join(path))? == text,
            "{path} is stale: run make manifests"
        );
    }
    let manifests = root.join("manifests");
    for file in MANIFESTS {
        fs::copy(manifests.join(file), folder.join(file)).context(file)?;
    }
    let chart = folder.join(format!("weft-{VERSION}.tgz"));
    run(tar(&chart, &manifests).args(["--transform=s/^chart/weft/", "chart"]))?;
    fs::write(folder.join("krew.yaml"), krew_manifest(folder)?)?;
    let names = fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name()));
    let mut names = names.collect::<Result<Vec<_>>>()?;
    names.retain(|name| name != CHECKSUMS);
    names.sort();
    let sums = output(Command::new("sha256sum").args(names).current_dir(folder))?;
    print!("{}:\n{sums}", folder.display());
    Ok(fs::write(folder.join(CHECKSUMS), sums)?)
}

/// The manifest from which krew installs `weft` under the name `kubectl-weft`.
fn krew_manifest(folder: &Path) -> Result<String> {
    let mut platforms = String::new();
    for architecture in ["amd64", "arm64"] {
        let file = archive("weft", architecture);
        if !folder.join(&file).exists() {
            continue;
        }
        let sum = output(Command::new("sha256sum").arg(&file).current_dir(folder))?;
        let sum = sum.split(' ').next().unwrap_or_default();
        platforms += &format!(
            "
    - selector:
        matchLabels: {{os: linux, arch: {architecture}}}
      uri: {REPOSITORY}/releases/download/v{VERSION}/{file}
      sha256: \"{sum}\"
      bin: weft"
        );
    }
    ensure!(
        !platforms.is_empty(),
        "{} has no {}",
        folder.display(),
        archive("weft", "*")
    );
    Ok(format!(
        "apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: weft
spec:
  version: v{VERSION}
  homepage: {REPOSITORY}
  shortDescription: Inspect the weft network of a cluster
  description: Prints the state of nodes and logical networks, and traces packets.
  platforms:{platforms}
"
    ))
}

fn archive(program: &str, architecture: &str) -> String {
    format!("{program}-v{VERSION}-linux-{architecture}.tar.gz")
}

/// A command that packs files of `folder`. The archive depends on their content only.
fn tar(archive: &Path, folder: &Path) -> Command {
    let mut tar = Command::new("tar");
    tar.args([
        "--sort=name",
        "--mtime=2000-01-01 00:00Z",
        "--mode=u+w,go=rX",
    ]);
    tar.args(["--owner=0", "--group=0", "--numeric-owner"]);
    tar.arg("-czf").arg(archive).arg("-C").arg(folder);
    tar
}

const VERSION: &str = env!("CARGO_PKG_VERSION");
const REPOSITORY: &str = env!("CARGO_PKG_REPOSITORY");
const MANIFESTS: [&str; 3] = [
    manifests::INSTALLATION,
    manifests::ENCRYPTION,
    manifests::REMOVAL,
];
const CHECKSUMS: &str = "SHA256SUMS";
