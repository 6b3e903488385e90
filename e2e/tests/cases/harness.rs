//! Tests of the fabric and the audit themselves.

use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead, BufReader, Write},
    process::{Child, Command, ExitCode, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use weft_e2e::audit;
use weft_fabric::{
    fabric::{Fabric, FabricConfig, Step},
    patience::scaled,
    sandbox,
};

use super::lab::{self, PATIENCE, manifests};

/// Makes this program start a fabric in a sandbox and keep it (see `main`).
pub(crate) const HOLD: &str = "WEFT_HOLD";

/// Starts a fabric in a sandbox, prints "ready", and waits for its end.
pub(crate) fn hold() -> ExitCode {
    if !sandbox::is_inside() {
        return sandbox::run_inside([]).map_or(ExitCode::FAILURE, |ended| ended.code);
    }
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let _fabric = Fabric::start(&FabricConfig::default(), |_| {})
            .await
            .unwrap();
        std::io::stdout().write_all(b"ready\n").unwrap();
        std::future::pending::<ExitCode>().await
    })
}

pub(super) async fn killing_the_caller_leaves_nothing_behind() -> anyhow::Result<()> {
    let before = processes()?;
    let (mut caller, during) = start_held()?;
    ensure!(
        during.len() >= before.len() + 9,
        "caller, init, worker and three switches: {during:?}"
    );
    caller.kill()?;
    caller.wait()?;
    only_these_are_left(&before).await
}

pub(super) async fn a_signal_reaches_the_worker_and_its_status_reaches_the_caller()
-> anyhow::Result<()> {
    for (signal, code) in [(Signal::SIGINT, 130), (Signal::SIGTERM, 143)] {
        let before = processes()?;
        let (mut caller, _) = start_held()?;
        kill(Pid::from_raw(i32::try_from(caller.id())?), signal)?;
        let status = tokio::task::spawn_blocking(move || caller.wait()).await??;
        ensure!(status.code() == Some(code), "{signal}: {status}");
        only_these_are_left(&before).await?;
    }
    Ok(())
}

/// Starts this program with [`HOLD`]. Returns it, and the IDs of all processes once its fabric
/// runs.
fn start_held() -> anyhow::Result<(Child, BTreeSet<String>)> {
    // With SIGINT ignored, as a shell starts a background job.
    let mut caller = Command::new("sh")
        .args(["-c", "trap '' INT; exec \"$0\""])
        .arg(std::env::current_exe()?)
        .env(HOLD, "1")
        .env_remove("WEFT_SANDBOX")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut line = String::new();
    BufReader::new(caller.stdout.take().context("no pipe")?).read_line(&mut line)?;
    ensure!(line == "ready\n", "the kept fabric printed {line:?}");
    Ok((caller, processes()?))
}

/// Returns the IDs of all processes in this sandbox, nested ones included.
fn processes() -> anyhow::Result<BTreeSet<String>> {
    let entries =
        fs::read_dir("/proc")?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let all: anyhow::Result<BTreeSet<String>> = entries.collect();
    Ok(all?
        .into_iter()
        .filter(|name| name.parse::<u32>().is_ok())
        .collect())
}

async fn only_these_are_left(before: &BTreeSet<String>) -> anyhow::Result<()> {
    let deadline = Instant::now() + scaled(PATIENCE);
    let mut ticks = tokio::time::interval(Duration::from_millis(10));
    while processes()? != *before {
        if Instant::now() > deadline {
            bail!("processes before {before:?} and after {:?}", processes()?);
        }
        ticks.tick().await;
    }
    Ok(())
}

pub(super) async fn nodes_start_concurrently_and_reach_each_other_on_the_underlay()
-> anyhow::Result<()> {
    let steps = std::sync::Mutex::new(Vec::new());
    let fabric = Fabric::start(&FabricConfig::default(), |step| {
        steps.lock().unwrap().push(step);
    })
    .await?;
    let steps = steps.into_inner()?;
    ensure!(
        steps.len() == 5 && steps.last() == Some(&Step::Ready),
        "{steps:?}"
    );
    for node in fabric.nodes() {
        let ids = node
            .vsctl(&["get", "Open_vSwitch", ".", "external_ids"])
            .await?;
        for wanted in [
            format!("system-id={}", node.name()),
            format!("ovn-encap-ip=\"{}\"", node.encapsulation()),
            "ovn-encap-type=geneve".to_owned(),
            "weft-underlay-mtu=\"1500\"".to_owned(),
        ] {
            ensure!(ids.contains(&wanted), "{wanted} is not in {ids}");
        }
    }
    audit::logs_are_clean(&fabric, "")
}

/// The audit must fail after each of these changes.
pub(super) async fn the_audit_finds_changed_flows_logged_warnings_and_leftovers()
-> anyhow::Result<()> {
    let lan = &[("router", "lan"), ("subnets", "10.1.0.0/24")][..];
    let yaml = manifests(&[("lan", lan)], &[("lan/a", "n1"), ("lan/b", "n2")]);
    lab::run(2, &yaml, async |lab| {
        lab.pods(["lan/a", "lan/b"]).await?;
        lab.audit().await?;
        // Without the controller, nothing repairs the changes.
        let computed = audit::recompute(&lab.fabric, &lab.nb).await?;
        lab.kill_weft()?;
        let untouched = lab.auditor.differences(&lab.fabric, &computed).await?;
        ensure!(untouched.is_empty(), "{untouched:?}");
        let node = &lab.fabric.nodes()[0];
        for (tampering, expected) in [
            (
                &["add-flow", "%", "table=8,priority=7,ip actions=drop"][..],
                "n1 has extra ",
            ),
            (
                &["add-group", "%", "group_id=77,type=all,bucket=output:1"],
                "n1 has extra group_id=77",
            ),
            (
                &["mod-flows", "%", "table=112 actions=drop"],
                "table=112, priority=0 actions=drop",
            ),
            (
                &["del-flows", "%", "table=0"],
                "n1 lacks priority=100,in_port=",
            ),
            (&["del-groups", "%"], "n1 lacks group_id="),
        ] {
            let before = lab.auditor.differences(&lab.fabric, &computed).await?;
            node.ofctl(tampering).await?;
            let after = lab.auditor.differences(&lab.fabric, &computed).await?;
            let mut new = after.iter().filter(|line| !before.contains(line));
            ensure!(
                new.any(|line| line.contains(expected)),
                "{tampering:?} was not found: {after:?}"
            );
            let is_seen = !lab.auditor.is_as_computed(&lab.fabric, &computed).await?;
            ensure!(
                is_seen,
                "{tampering:?} was not found by the quick comparison"
            );
        }

        audit::logs_are_clean(&lab.fabric, &lab.weft_log())?;
        let warned = audit::logs_are_clean(&lab.fabric, "now  WARN cluster: something");
        ensure!(warned.is_err(), "a warning of weft was not found");
        for daemon in ["ovsdb-server", "ovs-vswitchd"] {
            let path = node.directory().join(format!("{daemon}.log"));
            let mut log = fs::File::options().append(true).open(&path)?;
            let length = log.metadata()?.len();
            log.write_all(b"now|00099|tampering|WARN|something\n")?;
            let warned = audit::logs_are_clean(&lab.fabric, "");
            log.set_len(length)?;
            ensure!(warned.is_err(), "a warning of {daemon} was not found");
        }
        let left = audit::nothing_is_left(&lab.fabric).await;
        ensure!(left.is_err(), "running pods were not reported as leftovers");
        lab.restart_weft()
    })
    .await
}
