//! The Helm chart.

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::program::{program, run};

pub fn the_chart_has_the_objects_of_the_manifests(cluster: &Cluster) -> Result<()> {
    for (folder, option) in [
        ("base", "--set=openvswitch.install=true"),
        ("overlays/ovs-on-host", "--set=openvswitch.install=false"),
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

/// Installs weft with Helm, with the settings of the overlay for kind.
pub fn install(cluster: &Cluster) -> Result<()> {
    let values = values_for_kind(cluster);
    helm(cluster, &["upgrade", "--install", &values]).map(drop)
}

fn values_for_kind(cluster: &Cluster) -> String {
    format!("--values={}", cluster.overlay("kind/values.yaml"))
}

fn helm(cluster: &Cluster, words: &[&str]) -> Result<String> {
    let mut helm = program("helm");
    helm.env("KUBECONFIG", cluster.kubeconfig()).args(words);
    run(helm.args([
        "--namespace=kube-system",
        "weft",
        &cluster.manifests("chart"),
    ]))
}

fn objects(text: &str) -> Result<Vec<Value>> {
    let mut objects: Vec<Value> = serde_saphyr::from_multiple(text)?;
    objects.retain(|object| !object.is_null());
    Ok(objects)
}
