//! Suites of the Kubernetes project about networks and their policies (`make conformance`).
//!
//! Their programs and images are not part of this repository. `e2e.test` and `ginkgo` have to be in
//! the `PATH`. Go builds the second suite from the module proxy. Where nodes cannot pull images,
//! `WEFT_PREPARE` names a program that loads them: it gets the name of the cluster.
//!
//! Must not: change a result. What is skipped has its reason here, or in
//! `e2e/tests/kind/sig-network.txt`.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, ensure};
use weft_e2e::ginkgo::Expected;

use super::faults::configure;
use super::outages::{set_ups, set_ups_end};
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

/// Waits for the network, because any case may be the first. Runs the program of `WEFT_PREPARE`
/// once, if the variable is set.
fn prepare(cluster: &Cluster) -> Result<()> {
    static IS_DONE: AtomicBool = AtomicBool::new(false);
    cluster.wait("wait --for=condition=Ready nodes --all")?;
    set_ups_end(cluster, "", cluster.nodes()?.len())?;
    cluster.wait("rollout status -n kube-system deployment/coredns")?;
    if let Some(prepare) = env::var_os("WEFT_PREPARE")
        && !IS_DONE.load(Ordering::Relaxed)
    {
        run_suite("prepare", Command::new(prepare).arg(cluster.name()))?;
        IS_DONE.store(true, Ordering::Relaxed);
    }
    Ok(())
}

/// Runs the tests of `e2e.test` that match `focus`, several at a time, and compares their results
/// with the expected ones.
fn e2e_test(cluster: &Cluster, name: &str, focus: &str, expected: &str) -> Result<()> {
    let expected = Expected::read(expected)?;
    let path = env::var_os("PATH").unwrap_or_default();
    let mut programs = env::split_paths(&path).map(|folder| folder.join("e2e.test"));
    let tests = programs.find(|it| it.exists()).context(DOWNLOAD)?;
    let mut suite = Command::new("ginkgo");
    suite.args(["--no-color", "-v", "--silence-skips", "--timeout=3h"]);
    suite.arg(format!("--procs={TESTS_AT_ONCE}"));
    suite.arg(format!("--focus={focus}"));
    if !expected.skipped().is_empty() {
        suite.arg(format!("--skip={}", expected.skipped()));
    }
    suite.arg(format!("--json-report={name}.json"));
    suite.arg("--output-dir").arg(folder());
    suite
        .arg(tests)
        .args(["--", "--provider=skeleton", "--num-nodes=2"]);
    suite.arg("--kubeconfig").arg(cluster.kubeconfig());
    let outcome = run_suite(name, &mut suite);
    let report = fs::read_to_string(folder().join(format!("{name}.json")));
    // An expected failure fails the program too, so its status counts only without a report.
    if report.is_err() {
        outcome.context(DOWNLOAD)?;
    }
    let passed = expected.check(&report?)?;
    tell(&format!("{passed} tests have passed"));
    Ok(())
}

pub(crate) fn kubernetes_own_tests_of_the_network_have_the_expected_results(
    cluster: &Cluster,
) -> Result<()> {
    prepare(cluster)?;
    // Some tests skip themselves with fewer than three zones or schedulable nodes.
    for node in cluster.nodes()? {
        cluster.kubectl(&format!(
            "label node {node} topology.kubernetes.io/zone={node}"
        ))?;
        cluster.kubectl(&format!(
            r#"patch node {node} --patch={{"spec":{{"taints":[]}}}}"#
        ))?;
    }
    let expected = include_str!("../sig-network.txt");
    let outcome = e2e_test(cluster, "sig-network", r"\[sig-network\]", expected);
    // The last suite listens on fixed ports of hosts, which the connections of the control plane
    // may occupy.
    let role = "node-role.kubernetes.io/control-plane";
    cluster.kubectl(&format!("taint nodes -l {role} {role}:NoSchedule"))?;
    outcome.context("the expected results are in e2e/tests/kind/sig-network.txt")
}

/// The test's address needs a permission, which would overlap the ServiceCIDR that another test
/// creates.
pub(crate) fn kubernetes_own_test_of_external_addresses_passes(cluster: &Cluster) -> Result<()> {
    prepare(cluster)?;
    let allow = |networks| {
        let before = set_ups(cluster)?;
        configure(cluster, "externalCIDRs", networks)?;
        set_ups_end(cluster, &before, cluster.nodes()?.len())
    };
    allow("203.0.113.250/32")?;
    let outcome = e2e_test(cluster, "external", "a service via ExternalIP", "");
    outcome.and(allow(""))
}

pub(crate) fn kubernetes_own_tests_of_network_policies_pass(cluster: &Cluster) -> Result<()> {
    prepare(cluster)?;
    // The userspace datapath, which the nodes use, does not know the ports of SCTP connections.
    e2e_test(
        cluster,
        "netpol",
        "Netpol",
        "pass 47\nskip SCTPConnectivity",
    )
}

pub(crate) fn the_suite_for_policies_of_the_cluster_passes(cluster: &Cluster) -> Result<()> {
    prepare(cluster)?;
    let sources = fetch()?;
    let has_sctp = Path::new("/proc/net/sctp").exists();
    if !has_sctp {
        tell(WITHOUT_SCTP);
        leave_sctp_out(&sources.join("conformance"))?;
    }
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
        "-vet=off",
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
    let outcome = run_suite("network-policy-api", &mut suite);
    if !has_sctp && let Ok(text) = fs::read_to_string(&report) {
        fs::write(&report, format!("# {WITHOUT_SCTP}\n{text}"))?;
    }
    outcome
}

/// Edits the copy of the suite, which has no option for this. Without SCTP sockets none of its pods
/// would become ready.
fn leave_sctp_out(suite: &Path) -> Result<()> {
    let replace = |file: &str, old: &str, new: &str| {
        let text = fs::read_to_string(suite.join(file))?;
        ensure!(text.contains(old), "{file} of {MODULE} lacks {old:?}");
        Ok(fs::write(suite.join(file), text.replace(old, new))?)
    };
    let insert = |file, after, line| replace(file, after, &format!("{after}\n{line}"));
    replace("base/manifests.yaml", "/agnhost porter", "/agnhost pause")?;
    insert(
        "conformance_profile_test.go",
        "Options: suite.Options{",
        r#"SkipTests: []string{"CNPAdminTierEgressSCTP", "CNPAdminTierIngressSCTP",
            "CNPBaselineTierEgressSCTP", "CNPBaselineTierIngressSCTP"},"#,
    )?;
    insert(
        "utils/kubernetes/helper.go",
        "config.TimeoutConfig, shouldConnect bool) {",
        r#"if protocol == "sctp" { t.Log("SKIPPED an SCTP probe"); return }"#,
    )
}

/// Fetches the sources of the suite. They are copied, because Go's own copy cannot be written to.
fn fetch() -> Result<PathBuf> {
    let module = format!("{MODULE}@{VERSION}");
    let output = Command::new("go")
        .args(["mod", "download", "-json", &module])
        .output()
        .context("this suite needs Go 1.27 or newer in the PATH")?;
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

const DOWNLOAD: &str = "e2e.test and ginkgo are in kubernetes-test-linux-amd64.tar.gz of the cluster's version, on dl.k8s.io";
const MODULE: &str = "sigs.k8s.io/network-policy-api";
const VERSION: &str = "v0.3.1";
/// The tests wait most of the time.
const TESTS_AT_ONCE: usize = 6;
const WITHOUT_SCTP: &str = "SKIPPED: four tests of SCTP, and the SCTP probes of the other tests. \
    This kernel has no SCTP sockets; run `modprobe sctp` for a complete report";
