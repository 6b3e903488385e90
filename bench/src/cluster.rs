//! A whole cluster on one machine: the time until all flows are acknowledged, its memory, and the
//! cost of one added pod.
//!
//! The nodes have their interfaces before the clock starts. This is like restarting the controller
//! of a cluster with empty flow tables.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::controller::{Controller, Ups};
use crate::network::Address;
use crate::report::{Report, milliseconds};
use crate::size::Size;
use crate::{compile, network, process};

/// Pods that are added one by one to measure their processor time.
const ADDED: usize = 100;
/// Seconds for which the idle cluster is measured. Its switches poll their ports even then.
const IDLE_S: u32 = 5;
const IDLE: Duration = Duration::from_secs(IDLE_S as u64);

/// Measures a cluster with namespaces and pods from YAML files.
pub(crate) async fn from_yaml(weft: &Path, size: Size, report: &mut Report) -> Result<()> {
    report.title(&format!("from YAML: {}", size.text()))?;
    let mut controller = Controller::new(weft, size.nodes)?;
    let id = |pod| {
        let (namespace, _) = size.place(pod);
        (format!("ns{namespace}_pod{pod}"), Some(uid(pod)))
    };
    attach(&controller, size, id);
    let mut files = vec![String::new(); size.namespaces];
    for (namespace, file) in files.iter_mut().enumerate() {
        write!(
            file,
            "apiVersion: v1\nkind: Namespace\nmetadata: {{name: ns{namespace}}}\n"
        )?;
    }
    for pod in 0..size.pods {
        files[size.place(pod).0] += &manifest(size, pod);
    }
    for (namespace, file) in files.iter().enumerate() {
        fs::write(
            controller.manifests().join(format!("ns{namespace}.yaml")),
            file,
        )?;
    }
    let begin = Instant::now();
    controller.start()?;
    let mut ups = controller.watch().await?;
    ups.reach(size.pods).await?;
    report.line(
        "from empty switches to acknowledged flows",
        milliseconds(begin.elapsed()),
    )?;
    weigh(&controller, size, report)?;
    compile::measure(&controller, size, report).await?;
    let directory = controller.manifests();
    add(&controller, &mut ups, size, report, id, async |pod| {
        let path = directory.join(format!("added{pod}.yaml"));
        Ok(fs::write(&path, manifest(size, pod))?)
    })
    .await
}

/// Measures the same pods, written as database rows: one router, and a switch with a /24 for each
/// namespace.
pub(crate) async fn by_hand(weft: &Path, size: Size, report: &mut Report) -> Result<()> {
    report.title(&format!("by hand, a /24 each: {}", size.text()))?;
    let mut controller = Controller::new(weft, size.nodes)?;
    let id = |pod| (network::port_name(pod), None);
    attach(&controller, size, id);
    let begin = Instant::now();
    controller.start()?;
    let mut ups = controller.watch().await?;
    let nb = controller.northbound()?;
    let address = |pod| Address::among(size.namespaces, pod);
    let ports = (0..size.pods).map(|pod| (pod, address(pod)));
    nb.transact(network::rows(size.namespaces, ports, None))
        .await?;
    ups.reach(size.pods).await?;
    report.line(
        "from empty switches to acknowledged flows",
        milliseconds(begin.elapsed()),
    )?;
    weigh(&controller, size, report)?;
    compile::measure(&controller, size, report).await?;
    add(&controller, &mut ups, size, report, id, async |pod| {
        nb.transact(network::add_pod(pod, address(pod))).await?;
        Ok(())
    })
    .await
}

/// Gives every node the interfaces of its pods.
fn attach(controller: &Controller, size: Size, id: impl Fn(usize) -> (String, Option<String>)) {
    tokio::task::block_in_place(|| {
        for (index, node) in controller.nodes.iter().enumerate() {
            node.add_integration_bridge();
            let here = (0..size.pods).filter(|pod| size.place(*pod).1 == index + 1);
            node.attach_many(here.map(|pod| {
                let (iface_id, version) = id(pod);
                (format!("if{pod}"), iface_id, version)
            }));
        }
    });
}

fn weigh(controller: &Controller, size: Size, report: &mut Report) -> Result<()> {
    let flows: Vec<usize> = controller
        .nodes
        .iter()
        .map(|node| node.flows().len())
        .collect();
    let most = flows.iter().max().copied().unwrap_or_default();
    report.line(
        "flows per node",
        format_args!("{most} at most, {} in all", flows.iter().sum::<usize>()),
    )?;
    let pid = controller.pid()?;
    let (now, peak) = process::memory_kib(pid)?;
    let mebibytes = |kib: u64| kib as f64 / 1024.0;
    report.line(
        "resident memory of weft",
        format_args!(
            "{:.1} MiB, {:.1} MiB at most",
            mebibytes(now),
            mebibytes(peak)
        ),
    )?;
    report.line(
        "CPU until then",
        format_args!(
            "{} of weft, {} of all {} processes",
            milliseconds(process::cpu(pid)?),
            milliseconds(process::cpu_of_all(&controller.pids()?)?),
            usize::from(size.nodes) * 2 + 1
        ),
    )
}

/// Adds pods one by one: writes the object, attaches the interface, waits for the port.
async fn add(
    controller: &Controller,
    ups: &mut Ups,
    size: Size,
    report: &mut Report,
    id: impl Fn(usize) -> (String, Option<String>),
    write: impl AsyncFn(usize) -> Result<()>,
) -> Result<()> {
    let pids = controller.pids()?;
    let idle = process::cpu_of_all(&pids)?;
    tokio::time::sleep(IDLE).await;
    let idle = process::cpu_of_all(&pids)? - idle;
    report.line(
        "CPU while idle",
        format_args!("{} per second, all processes", milliseconds(idle / IDLE_S)),
    )?;
    let (all_before, weft_before) = (
        process::cpu_of_all(&pids)?,
        process::cpu(controller.pid()?)?,
    );
    let mut times = Vec::new();
    for pod in size.pods..size.pods + ADDED {
        let node = &controller.nodes[size.place(pod).1 - 1];
        let (iface_id, version) = id(pod);
        let begin = Instant::now();
        write(pod).await?;
        tokio::task::block_in_place(|| {
            node.attach_many([(format!("if{pod}"), iface_id, version)].into_iter())
        });
        ups.reach(pod + 1).await?;
        times.push(begin.elapsed());
    }
    let per_pod = |before: Duration, after: Duration| {
        milliseconds((after - before) / u32::try_from(ADDED).unwrap_or(1))
    };
    let all: Duration = times.iter().sum();
    report.times("one added pod, ovs-vsctl add-port included", times)?;
    report.line(
        "CPU for one added pod",
        format_args!(
            "{} of all processes, {} of them weft; {} without any change",
            per_pod(all_before, process::cpu_of_all(&pids)?),
            per_pod(weft_before, process::cpu(controller.pid()?)?),
            per_pod(
                Duration::ZERO,
                idle.mul_f64(all.as_secs_f64() / IDLE.as_secs_f64())
            ),
        ),
    )
}

fn uid(pod: usize) -> String {
    format!("00000000-0000-4000-8000-{pod:012}")
}

fn manifest(size: Size, pod: usize) -> String {
    let (namespace, node) = size.place(pod);
    format!(
        "---\napiVersion: v1\nkind: Pod\nmetadata: {{name: pod{pod}, namespace: ns{namespace}, uid: {}}}\nspec: {{nodeName: n{node}, containers: []}}\n",
        uid(pod)
    )
}
