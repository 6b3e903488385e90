//! The measurements behind the numbers in docs/performance: the cost of single changes, and the
//! size of a whole cluster.
//!
//! ```text
//!  rows or YAML ──▶ weft run (the release build, a process of its own) ──▶ nodes: real Open vSwitch, dummy datapaths
//!       ▲                         │ up, after the barrier
//!       └──────── clock ──────────┘          CPU and memory of all of them from /proc
//! ```
//!
//! Must not: fail because a measured time is long. The machine may be slow.

mod added;
// Tests count with another allocator.
#[cfg(not(test))]
#[path = "../../cli/src/allocator.rs"]
mod allocator;
mod attached;
mod beside;
mod changes;
#[allow(dead_code, reason = "`make bench-scale` uses the other functions")]
#[path = "../scale/src/child.rs"]
mod child;
mod cluster;
mod compile;
mod connections;
mod controller;
mod domain_names;
mod failover;
mod gateway_port;
#[cfg(test)]
mod guards;
mod inputs;
mod inspect;
mod largest;
mod live_migration;
mod machine;
mod network;
mod ovn;
mod peers;
mod picture;
mod policies;
#[cfg(test)]
mod policy_page;
mod preview;
mod process;
mod record;
mod report;
mod routes;
mod rows;
mod running;
mod services;
mod size;
mod underlay;
mod watchers;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::{Parser, Subcommand, ValueEnum};
use weft_fabric::sandbox;

use crate::report::Report;
use crate::size::Size;

/// Measures weft on this machine.
#[derive(Debug, Parser)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  make bench                        everything
  BENCH=added-pod make bench        one of the measurements
  target/release/weft-bench --pods 500 cluster"
)]
struct Arguments {
    #[command(subcommand)]
    verb: Option<Verb>,

    /// Measurements to run; all by default
    #[arg(value_enum)]
    only: Vec<Measurement>,

    /// The program to measure, a release build
    #[arg(long, default_value = "target/release/weft", value_name = "FILE")]
    weft: PathBuf,

    /// The CNI plugin to measure, as nodes have it
    #[arg(long, default_value = "target/plugin/weft-cni", value_name = "FILE")]
    plugin: PathBuf,

    /// Pods of the cluster
    #[arg(long, default_value_t = 2000)]
    pods: usize,

    /// Namespaces of the cluster
    #[arg(long, default_value_t = 50)]
    namespaces: usize,

    /// Nodes of the cluster
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u8).range(1..=200))]
    nodes: u8,

    /// Services that are compiled from scratch
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(2..=100_000))]
    services: u32,

    /// Kind of the policies that are translated from scratch
    #[arg(long, value_enum, default_value_t = policies::Kind::Kubernetes)]
    policy_kind: policies::Kind,

    /// Policies that are translated from scratch
    #[arg(long, default_value_t = 75_000, value_parser = clap::value_parser!(u32).range(100..=150_000))]
    policies: u32,

    /// Nodes, with 100 pods each, of the cluster that commands are asked about
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u16).range(2..=1_000))]
    inspected: u16,

    /// Repetitions where single changes are timed
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    rounds: u32,

    /// The only way that the measurement underlay takes, in its sandbox
    #[arg(long, value_enum, hide = true)]
    way: Option<underlay::Way>,

    #[command(flatten)]
    packets: ovn::connections::Options,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Compare(ovn::Arguments),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Measurement {
    /// One added pod on one node: time from commit to barrier
    AddedPod,
    /// One added pod: processor time of the CNI plugin
    AttachedPod,
    /// A cluster from YAML: time to acknowledged flows, memory, one added pod
    Cluster,
    /// The same pods as database rows, with a switch and a /24 for each namespace
    ByHand,
    /// One added endpoint in a large Service: time and bytes
    Endpoint,
    /// Very many Services compiled from scratch: time, flows, buckets, memory
    Services,
    /// Very many NetworkPolicies: from objects to rows, and to the flows of a node
    Policies,
    /// Small changes in a large cluster: a namespace's first pod, and deleted ports of a group
    Changes,
    /// Commands such as weft trace, the page and a scrape, in a very large cluster
    Inspect,
    /// weft preview of one policy, in a very large cluster
    Preview,
    /// Connections per second between two pods: directly, through a Service and through a policy;
    /// needs root
    Connections,
    /// Connections per second with and without the record, steady and beside a sweep; needs root
    Record,
    /// Delay of a DNS answer and of the first packet after it, for a pod with domain names; needs
    /// root
    DomainNames,
    /// Time until a LoadBalancer address works again after its node has fallen silent; needs root
    Failover,
    /// Time until a machine reaches a physical network again after its gateway's node has died;
    /// needs root and ovn-nbctl
    GatewayPort,
    /// Time for which a machine is silent after a live migration; needs root and ovn-nbctl
    LiveMigration,
    /// Time until a BGP router has or lacks a route; needs root
    Routes,
    /// A gateway with 1,000 egress addresses that up to 1,000 nodes watch; needs root
    Watchers,
    /// A switch with the flows for 5,000 nodes and 10,000 Services; needs root
    Largest,
    /// strongSwan on a node with 1,000 peers: processor time and memory; needs root
    Peers,
    /// Throughput in Geneve, in VXLAN, without encapsulation and with encryption; needs root
    Underlay,
    /// Throughput and connections of another pod network, without and with weft; needs root
    PolicyOnly,
    /// Packets through a Service on weft and on OVN, beside a plain switch; needs root
    Ovn,
}

fn main() -> Result<ExitCode> {
    #[cfg(not(test))]
    allocator::configure();
    if let Some(code) = sandbox::become_init_if_asked() {
        return Ok(code);
    }
    let arguments = Arguments::parse();
    if let Some(Verb::Compare(arguments)) = &arguments.verb {
        return ovn::run(arguments);
    }
    let runtime = tokio::runtime::Runtime::new;
    if sandbox::is_inside() {
        let mut report = Report;
        let measured = async {
            let (weft, options) = (&arguments.weft, &arguments.packets);
            if let Some(way) = arguments.way {
                return underlay::measure(weft, way).await;
            }
            match options.subjects.first() {
                Some(subject) => ovn::connections::measure(weft, *subject, options).await,
                None if arguments.only == [Measurement::Failover] => {
                    failover::measure(weft, &mut report).await
                }
                None if arguments.only == [Measurement::GatewayPort] => {
                    gateway_port::measure(weft, &mut report).await
                }
                None if arguments.only == [Measurement::LiveMigration] => {
                    live_migration::measure(weft, &mut report).await
                }
                None if arguments.only == [Measurement::PolicyOnly] => {
                    beside::measure(weft, &arguments.plugin, &mut report).await
                }
                None if arguments.only == [Measurement::Routes] => {
                    routes::measure(weft, &mut report).await
                }
                None if arguments.only == [Measurement::Watchers] => {
                    watchers::measure(weft, &mut report).await
                }
                None if arguments.only == [Measurement::Largest] => {
                    largest::measure(weft, &mut report).await
                }
                None if arguments.only == [Measurement::Peers] => peers::measure(&mut report).await,
                None if arguments.only == [Measurement::Record] => {
                    record::measure(weft, arguments.rounds.min(RECORD_TURNS), &mut report).await
                }
                None if arguments.only == [Measurement::DomainNames] => {
                    domain_names::measure(weft, arguments.rounds, &mut report).await
                }
                None => connections::measure(weft, &mut report).await,
            }
        };
        return runtime()?.block_on(measured).map(|()| ExitCode::SUCCESS);
    }
    runtime()?.block_on(measure(&arguments))?;
    let with_packets = [
        (Measurement::Connections, "connections"),
        (Measurement::Record, "record"),
        (Measurement::DomainNames, "domain-names"),
        (Measurement::Failover, "failover"),
        (Measurement::GatewayPort, "gateway-port"),
        (Measurement::LiveMigration, "live-migration"),
        (Measurement::Routes, "routes"),
        (Measurement::Watchers, "watchers"),
        (Measurement::Largest, "largest"),
        (Measurement::Peers, "peers"),
        (Measurement::PolicyOnly, "policy-only"),
    ];
    for (measurement, name) in with_packets {
        if arguments.only.is_empty() || arguments.only.contains(&measurement) {
            let rounds = format!("--rounds={}", arguments.rounds);
            let mut words = vec![name.into(), rounds.into()];
            words.extend(["--weft".into(), arguments.weft.clone().into()]);
            words.extend(["--plugin".into(), arguments.plugin.clone().into()]);
            let code = sandbox::run_inside(words)?.code;
            if code != ExitCode::SUCCESS {
                return Ok(code);
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs all measurements that need no packets.
async fn measure(arguments: &Arguments) -> Result<()> {
    if !arguments.weft.exists() {
        bail!(
            "{} does not exist: run make build",
            arguments.weft.display()
        );
    }
    if arguments.namespaces == 0
        || !arguments
            .pods
            .is_multiple_of(arguments.namespaces * usize::from(arguments.nodes))
    {
        bail!(
            "--pods {} cannot be distributed evenly over {} namespaces on {} nodes each",
            arguments.pods,
            arguments.namespaces,
            arguments.nodes
        );
    }
    let wanted = |measurement| arguments.only.is_empty() || arguments.only.contains(&measurement);
    let mut report = Report::new()?;
    let size = Size {
        pods: arguments.pods,
        namespaces: arguments.namespaces,
        nodes: arguments.nodes,
        rounds: arguments.rounds,
    };
    // This comes first, because it measures the growth of this process.
    if wanted(Measurement::Services) {
        tokio::task::block_in_place(|| services::from_scratch(arguments.services, &mut report))?;
    }
    if wanted(Measurement::Policies) {
        tokio::task::block_in_place(|| {
            let kind = arguments.policy_kind;
            policies::from_scratch((kind, arguments.policies), arguments.rounds, &mut report)?;
            policies::peers(&mut report)
        })?;
    }
    if wanted(Measurement::Changes) {
        tokio::task::block_in_place(|| {
            changes::first_pod(arguments.services, 1_000, &mut report)?;
            changes::first_pod(arguments.services, 4_000, &mut report)?;
            changes::deleted_ports(&mut report)
        })?;
    }
    if wanted(Measurement::Inspect) {
        inspect::measure(&arguments.weft, arguments.inspected, &mut report).await?;
    }
    if wanted(Measurement::Preview) {
        preview::measure(&arguments.weft, arguments.inspected, &mut report).await?;
    }
    if wanted(Measurement::AddedPod) {
        added::measure(&arguments.weft, arguments.rounds, &mut report).await?;
    }
    if wanted(Measurement::AttachedPod) {
        attached::measure(
            &arguments.weft,
            &arguments.plugin,
            arguments.rounds,
            &mut report,
        )
        .await?;
    }
    if wanted(Measurement::Cluster) {
        cluster::from_yaml(&arguments.weft, size, &mut report).await?;
    }
    if wanted(Measurement::ByHand) {
        cluster::by_hand(&arguments.weft, size, &mut report).await?;
    }
    if wanted(Measurement::Endpoint) {
        services::one_endpoint(&arguments.weft, arguments.rounds, &mut report).await?;
    }
    if wanted(Measurement::Underlay) {
        underlay::compare(&arguments.weft, &mut report).await?;
    }
    // Not by default, because it needs OVN's programs.
    if arguments.only.contains(&Measurement::Ovn) {
        ovn::connections::compare(&arguments.weft, &arguments.packets, &mut report).await?;
    }
    Ok(())
}

/// Most turns of the measurement `record`. Each takes 12 s.
const RECORD_TURNS: u32 = 7;
