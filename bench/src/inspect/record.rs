//! A full record of connections: each pod connects to one pod of each workload in its namespace.
//! That makes 100 lines for each namespace, and 1,000 entries on each node.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use weft_compiler::internal::{Pattern, Point, Transport};
use weft_compiler::{Input, NodeName};
use weft_inspect::Observer;
use weft_inspect::internal::connections::{Count, Tally, tallied};
use weft_schema::nb::Change;

use super::ON_NODE;
use crate::process::memory_kib;
use crate::report::{Report, milliseconds};

/// Returns an observer of these inputs with a full record, and reports its cost.
pub(super) fn observer(
    new: impl Fn() -> Observer,
    inputs: &[Input],
    namespaces: usize,
    report: &mut Report,
) -> Result<Observer> {
    let tallies = tallies(inputs, namespaces)?;
    let tally = |observer: &mut Observer| {
        let begin = Instant::now();
        for (node, tally) in &tallies {
            tallied(observer, node, tally, 0);
        }
        begin.elapsed()
    };
    let resident = || anyhow::Ok(memory_kib(std::process::id())?.0 / 1024);
    // The first one takes the memory that earlier steps have freed.
    let mut first = new();
    first.compiling(inputs, 0);
    tally(&mut first);
    let (mut observer, start) = (new(), resident()?);
    observer.compiling(inputs, 0);
    let empty = resident()?;
    tally(&mut observer);
    let memory = |more: u64, less| format!("{} MiB", more.saturating_sub(less));
    report.line(
        "memory of the observer, without lines",
        memory(empty, start),
    )?;
    let lines = format!("memory of {} lines", namespaces * ON_NODE);
    report.line(&lines, memory(resident()?, empty))?;
    let counts: usize = tallies.values().map(|it| it.counts.len()).sum();
    let took = milliseconds(tally(&mut observer));
    report.line(&format!("naming and adding {counts} counts"), took)?;
    Ok(observer)
}

/// The policy that closes the last workload of `ns0`.
pub(super) fn policy() -> Value {
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": {"namespace": "ns0", "name": "closed"},
        "spec": {"podSelector": {"matchLabels": {"app": "9"}}},
    })
}

fn tallies(inputs: &[Input], namespaces: usize) -> Result<BTreeMap<NodeName, Tally>> {
    let (mut addresses, mut bindings) = (BTreeMap::<&str, IpAddr>::new(), BTreeMap::new());
    for input in inputs {
        match input {
            Input::Nb(Change::LogicalSwitchPort(_, Some(row))) => {
                let mut words = row.addresses.iter().flat_map(|it| it.split(' '));
                let address = words.find_map(|it| it.parse::<IpAddr>().ok());
                addresses.extend(address.map(|it| (row.name.as_str(), it)));
            }
            Input::Binding(port, Some(binding)) => drop(bindings.insert(&**port, binding)),
            _ => {}
        }
    }
    let mut tallies = BTreeMap::<NodeName, Tally>::new();
    for (namespace, to) in (0..namespaces).flat_map(|it| (0..ON_NODE).map(move |to| (it, to))) {
        let port = |pod: usize| format!("ns{namespace}_pod{pod}");
        let binding = bindings.get(&*port(to)).context("a binding")?;
        let tally = tallies.entry(binding.node.clone()).or_default();
        tally.recorded_for = Some(Duration::ZERO);
        tally
            .counts
            .extend((to % 10..ON_NODE).step_by(10).map(|from| Count {
                pattern: Pattern {
                    ofport: binding.ofport,
                    point: match (namespace, to / 10) {
                        (0, 9) => Point::DeniedAtReceiver,
                        _ => Point::Delivered,
                    },
                    is_ipv6: false,
                    identity: None,
                    source: addresses.get(&*port(from)).copied(),
                    destination: addresses.get(&*port(to)).copied(),
                    protocol: Some(Transport::Tcp),
                    port: Some(80),
                    service: None,
                },
                rise: 1,
                idle: Duration::ZERO,
                is_inherited: false,
            }));
    }
    Ok(tallies)
}
