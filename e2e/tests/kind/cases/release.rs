//! The files of `make release`, installed as their users do. Only the image of the tests' own pods
//! is not from these files.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use weft_lab::kind;

use crate::cluster::{Cluster, eventually, root, start_kind};
use crate::program::{program, run, tell};

/// Creates a cluster by kind, loads the archive of the images, and installs the packed chart.
pub(crate) fn start() -> Result<Cluster> {
    let mut docker = program("docker");
    let loaded = run(docker.args(["load", "--input", &file("weft-images-v")?]))?;
    let lines = loaded.lines();
    let mut images = Vec::from_iter(lines.filter_map(|it| it.strip_prefix("Loaded image: ")));
    images.push("weft-probe:local");
    let cluster = Cluster::of(start_kind(&kind::configuration("none"), &images)?);
    tell("installing the packed chart");
    let mut helm = cluster.as_user("helm")?;
    helm.args(["install", "--namespace=kube-system", "--set=profile=kind"]);
    let chart = file(concat!("weft-", env!("CARGO_PKG_VERSION"), ".tgz"))?;
    run(helm.args(["weft", &chart]).current_dir("/"))?;
    Ok(cluster)
}

pub(crate) fn the_program_of_the_archive_is_a_plugin_of_kubectl(cluster: &Cluster) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut tar = program("tar");
    run(tar.args(["-xf", &file("weft-v")?]).current_dir(&folder))?;
    let plugin = folder.path().join("kubectl-weft");
    std::fs::rename(folder.path().join("weft"), plugin)?;
    eventually(|| {
        let mut shell = cluster.as_user("sh")?;
        shell.args(["-c", "PATH=$PWD:$PATH kubectl weft doctor"]);
        run(shell.current_dir(&folder)).map(drop)
    })
}

/// The image of Open vSwitch stands for a Debian machine with that package.
pub(crate) fn the_debian_package_installs_and_runs_the_demo(_: &Cluster) -> Result<()> {
    let mut docker = program("docker");
    docker.args("run --rm --privileged --network=none".split(' '));
    docker.arg(format!("--volume={}:/weft.deb:ro", file("weft_")?));
    let script = "dpkg --install /weft.deb >&2 && weft demo --json";
    let demo = run(docker.args(["weft-openvswitch:local", "sh", "-c", script]))?;
    ensure!(
        serde_json::from_str::<Value>(&demo)?["ok"] == true,
        "{demo}"
    );
    Ok(())
}

/// Returns the path of the file with this start of its name.
fn file(start: &str) -> Result<String> {
    let target = std::env::var_os("CARGO_TARGET_DIR");
    let target = target.map_or_else(|| root().join("target"), Into::into);
    let folder = target.join("release-files");
    let mut entries = folder.read_dir().into_iter().flatten().flatten();
    let found = entries.find(|it| it.file_name().to_string_lossy().starts_with(start));
    let found = found.with_context(|| format!("no file {start}*; run make release"))?;
    Ok(found.path().display().to_string())
}
