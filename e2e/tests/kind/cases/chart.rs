//! The Helm chart.

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::cluster::{Cluster, folder};
use crate::program::{program, run};

pub(crate) fn the_chart_has_the_objects_of_the_manifests(cluster: &Cluster) -> Result<()> {
    for (folder, option) in [
        ("base", "--set=openvswitch.install=true"),
        ("overlays/ovs-on-host", "--set=openvswitch.install=false"),
        ("overlays/policy-only", "--set=mode=policy-only"),
        ("overlays/kind", &values_for_kind(cluster)),
    ] {
        let expected = cluster.kubectl(&format!("kustomize {}", cluster.manifests(folder)))?;
        let expected = objects(&expected)?;
        let made = objects(&helm(
            cluster,
            &["template", "--kube-version=1.30.0", option],
        )?)?;
        for object in &expected {
            ensure!(
                made.contains(object),
                "with {option} the chart lacks {object}"
            );
        }
        ensure!(
            made.len() == expected.len(),
            "with {option} the chart has more objects than {folder}"
        );
    }
    Ok(())
}

pub(crate) fn the_chart_and_make_render_agree_on_every_profile(cluster: &Cluster) -> Result<()> {
    let table = std::fs::read_to_string(cluster.manifests("chart/profiles.yaml"))?;
    let table: Value = serde_saphyr::from_str(&table)?;
    let profiles = table["profiles"].as_array().into_iter().flatten();
    let names = profiles.filter_map(|profile| profile["name"].as_str());
    let mut cases = Vec::from_iter(names.map(|name| format!("profile={name}")));
    ensure!(!cases.is_empty(), "the table has no profiles");
    cases.extend([OVERRIDES.join(" "), "mode=policy-only".to_owned()]);
    // `make e2e` has built xtask.
    let xtask = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("debug/xtask");
    let into = folder().join("rendered");
    for values in cases {
        let mut render = program(&xtask);
        run(render
            .args(["render", "--into"])
            .arg(&into)
            .args(values.split(' ')))?;
        for (file, is_removal) in [("weft.yaml", false), ("weft-uninstall.yaml", true)] {
            let expected = objects(&std::fs::read_to_string(into.join(file))?)?;
            let set = format!("--set=removal={is_removal},{}", values.replace(' ', ","));
            let made = objects(&helm(
                cluster,
                &["template", "--kube-version=1.30.0", &set],
            )?)?;
            let missing = expected.iter().find(|object| !made.contains(object));
            ensure!(missing.is_none(), "with {set} the chart lacks {missing:?}");
            ensure!(
                made.len() == expected.len(),
                "with {set} the chart has more objects"
            );
        }
    }
    Ok(())
}

/// Installs weft with Helm, with the settings of the overlay for kind.
pub(crate) fn install(cluster: &Cluster) -> Result<()> {
    let values = values_for_kind(cluster);
    helm(cluster, &["upgrade", "--install", &values]).map(drop)
}

fn values_for_kind(cluster: &Cluster) -> String {
    format!("--values={}", cluster.overlay("kind/values.yaml"))
}

pub(super) fn helm(cluster: &Cluster, words: &[&str]) -> Result<String> {
    let mut helm = program("helm");
    helm.env("KUBECONFIG", cluster.kubeconfig()).args(words);
    run(helm.args([
        "--namespace=kube-system",
        "weft",
        &cluster.manifests("chart"),
    ]))
}

pub(super) fn objects(text: &str) -> Result<Vec<Value>> {
    let mut objects: Vec<Value> = serde_saphyr::from_multiple(text)?;
    objects.retain(|object| !object.is_null());
    Ok(objects)
}

/// Values that replace all those of a profile, and every host path.
const OVERRIDES: [&str; 8] = [
    "profile=openshift",
    "openvswitch.install=true",
    "config.cniConfDir=/a",
    "config.encryption=ipsec",
    "hostPaths.openvswitchDatabase=/b",
    "hostPaths.openvswitchRun=/c",
    "hostPaths.openvswitchState=/d",
    "images.setup=registry.example/setup:1",
];
