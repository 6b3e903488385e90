//! Suites of the Kubernetes project about networks and their policies (`make conformance`).
//!
//! Their programs and images are not part of this repository. `e2e.test` has to be in the `PATH`, and Go builds the second
//! suite from the module proxy. Where nodes cannot pull images, `WEFT_PREPARE` names a program that loads them: it gets the
//! name of the cluster.
//!
//! Must not: change a result. What is skipped has its reason here, or in `e2e/tests/kind/sig-network.txt`.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use weft_e2e::ginkgo::Expected;

use crate::cluster::{Cluster, folder};
use crate::program::tell;

/// Runs a program of a suite without the usual time limit, and keeps what it prints.
fn run_suite(name: &str, command: &mut Command) -> Result<()> {
    let log = folder().join(format!("{name}.log"));
    tell(&format!(
        "running {name}; its output goes to {}",
        log.display()
    ));
    let output = File::create(&log)?;
    let status = command
        .stdout(output.try_clone()?)
        .stderr(output)
        .status()
        .with_context(|| format!("{command:?}"))?;
    ensure!(status.success(), "{name}: {status}; see {}", log.display());
    Ok(())
}

pub fn the_images_of_the_suites_are_there(cluster: &Cluster) -> Result<()> {
    let Some(prepare) = env::var_os("WEFT_PREPARE") else {
        return Ok(());
    };
    run_suite("prepare", Command::new(prepare).arg(cluster.name()))
}

fn e2e_test(cluster: &Cluster) -> Command {
    let mut suite = Command::new("e2e.test");
    suite.arg("--kubeconfig").arg(cluster.kubeconfig());
    suite.args(["--provider=skeleton", "--num-nodes=2"]);
    suite.args(["--ginkgo.no-color", "--ginkgo.v", "--ginkgo.timeout=3h"]);
    suite
}

pub fn kubernetes_own_tests_of_the_network_have_the_expected_results(
    cluster: &Cluster,
) -> Result<()> {
    let expected = Expected::read(include_str!("../sig-network.txt"))?;
    let report = folder().join("sig-network.json");
    // The report of an earlier run must not count.
    fs::write(&report, "")?;
    let mut suite = e2e_test(cluster);
    suite.arg(r"--ginkgo.focus=\[sig-network\]");
    suite.arg(format!("--ginkgo.skip={}", expected.skipped()));
    suite.arg(format!("--ginkgo.json-report={}", report.display()));
    let outcome = run_suite("sig-network", &mut suite);
    let report = fs::read_to_string(report)?;
    // An expected failure fails the program too, so its status counts only without a report.
    if report.is_empty() {
        outcome.context(DOWNLOAD)?;
    }
    let passed = expected
        .check(&report)
        .context("the results differ from e2e/tests/kind/sig-network.txt")?;
    tell(&format!("{passed} tests have passed"));
    Ok(())
}

pub fn kubernetes_own_tests_of_network_policies_pass(cluster: &Cluster) -> Result<()> {
    let mut suite = e2e_test(cluster);
    suite.args([
        "--ginkgo.focus=Netpol",
        &format!("--ginkgo.skip={WITHOUT_SCTP}"),
    ]);
    run_suite("netpol", &mut suite).context(DOWNLOAD)
}

pub fn the_suite_for_policies_of_the_cluster_passes(cluster: &Cluster) -> Result<()> {
    ensure!(
        Path::new("/proc/net/sctp").exists(),
        "the pods of this suite serve SCTP, which this kernel does not know; run `modprobe sctp`"
    );
    let sources = fetch()?;
    let crds = sources.join("config/crd/experimental");
    cluster.kubectl(&format!("apply --server-side -k {}", crds.display()))?;
    let report = folder().join("network-policy-api.yaml");
    let mut suite = Command::new("go");
    suite
        .current_dir(&sources)
        .env("KUBECONFIG", cluster.kubeconfig());
    suite.args([
        "test",
        "-count=1",
        "-timeout=2h",
        "-mod=mod",
        "./conformance",
    ]);
    suite.arg("-run=TestConformanceProfiles");
    suite.args(["-v", "-args"]);
    suite.args([
        "--conformance-profiles=ClusterNetworkPolicy",
        "--all-features=true",
        "--organization=weft",
        "--project=weft",
        "--url=https://weft.dev",
        "--contact=@weft",
        "--additional-info=https://weft.dev",
    ]);
    suite.arg(format!("--version={}", env!("CARGO_PKG_VERSION")));
    suite.arg(format!("--report-output={}", report.display()));
    run_suite("network-policy-api", &mut suite)
}

/// Fetches the sources of the suite. They are copied, because Go's own copy cannot be written to.
fn fetch() -> Result<PathBuf> {
    let module = format!("{MODULE}@{VERSION}");
    let output = Command::new("go")
        .args(["mod", "download", "-json", &module])
        .output()
        .context("this suite needs Go 1.26 or newer in the PATH")?;
    let answer: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let fetched = answer["Dir"]
        .as_str()
        .with_context(|| format!("{module}: {answer}"))?;
    let sources = folder().join("network-policy-api");
    copy(Path::new(fetched), &sources)?;
    Ok(sources)
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        match entry.file_type()?.is_dir() {
            true => copy(&entry.path(), &target)?,
            // `fs::copy` would keep the permissions, which forbid writing.
            false => fs::write(&target, fs::read(entry.path())?)?,
        }
    }
    Ok(())
}

const DOWNLOAD: &str =
    "e2e.test is in kubernetes-test-linux-amd64.tar.gz of the cluster's version, on dl.k8s.io";
const MODULE: &str = "sigs.k8s.io/network-policy-api";
const VERSION: &str = "v0.3.1";
/// The userspace datapath, which the nodes use, does not know the ports of SCTP connections.
const WITHOUT_SCTP: &str = "SCTPConnectivity";
