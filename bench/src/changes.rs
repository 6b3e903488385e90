//! Small changes in a large cluster, which must not cost more because the cluster is large.

use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::{from_value, json};
use uuid::Uuid;
use weft_compiler::Compiler;
use weft_northd::index::{Config, HostConfig, Index, Object};
use weft_ovsdb::Database;
use weft_schema::{Table as _, nb};

use crate::compile::OPTIONS;
use crate::inputs::{self, Nodes};
use crate::report::Report;

/// Measures the first pod of a namespace and its second one, from the object to flows.
pub(crate) fn first_pod(services: u32, namespaces: u32, report: &mut Report) -> Result<()> {
    report.title(&format!(
        "a pod is added to {services} Services in {namespaces} namespaces on {NODES} nodes: object → flows"
    ))?;
    let mut index = inputs::index(Config {
        hosts: Some(HostConfig::default()),
        ..Config::default()
    })?;
    let (mut compiler, mut nodes) = (Compiler::new(OPTIONS), Nodes::default());
    let names: Vec<String> = (0..NODES).map(|number| format!("n{number}")).collect();
    index.set_nodes(names.iter().map(String::as_str));
    for name in &names {
        compiler.apply(nodes.add(name)?);
    }
    for namespace in 0..namespaces {
        index.apply(pod(namespace, "first")?);
    }
    for number in 0..services {
        let metadata = json!({"namespace": format!("ns{}", number % namespaces), "name": format!("s{number}")});
        let spec = json!({"selector": {"app": "first"}, "ports": [{"port": 80}]});
        index.apply(Object::Service(from_value(
            json!({"metadata": metadata, "spec": spec}),
        )?));
    }
    let mut compile = |index: &mut Index| {
        nodes.convert(index.translate().changes, |input| compiler.apply(input))?;
        ensure!(
            !compiler.compile().changed.is_empty(),
            "no node has changed"
        );
        Ok(())
    };
    compile(&mut index)?;
    for name in ["first", "second"] {
        let mut times = Vec::new();
        for namespace in namespaces..namespaces + ROUNDS {
            let (pod, begin) = (pod(namespace, name)?, Instant::now());
            index.apply(pod);
            compile(&mut index)?;
            times.push(begin.elapsed());
        }
        report.times(&format!("the {name} pod of a namespace"), times)?;
    }
    Ok(())
}

/// Measures a transaction that deletes a tenth of the ports of a large group.
pub(crate) fn deleted_ports(report: &mut Report) -> Result<()> {
    report.title("2000 of the 20000 ports of a Port_Group are deleted")?;
    let ports: Vec<Uuid> = (1..=20_000).map(Uuid::from_u128).collect();
    let switch = |ports: &[Uuid]| nb::LogicalSwitch {
        uuid: Uuid::max(),
        ports: ports.to_vec(),
        ..Default::default()
    };
    let group = nb::PortGroup {
        uuid: Uuid::new_v4(),
        ports: ports.clone(),
        ..Default::default()
    };
    let port = |&uuid: &Uuid| {
        nb::LogicalSwitchPort {
            uuid,
            name: uuid.to_string(),
            ..Default::default()
        }
        .insert()
    };
    let all = Vec::from_iter(
        ports
            .iter()
            .map(port)
            .chain([switch(&ports).insert(), group.insert()]),
    );
    let deletion = switch(&ports[2_000..]).update_from(&switch(&ports));
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let mut database = Database::new(nb::database_schema());
        database.transact(&all)?;
        let begin = Instant::now();
        database.transact(&deletion)?;
        times.push(begin.elapsed());
        ensure!(database.rows(nb::LogicalSwitchPort::NAME).count() == 18_000);
    }
    report.times("the transaction", times)
}

fn pod(namespace: u32, name: &str) -> Result<Object> {
    let pod: k8s_openapi::api::core::v1::Pod = from_value(json!({
        "metadata": {"namespace": format!("ns{namespace}"), "name": name, "labels": {"app": name}},
        "spec": {"nodeName": format!("n{}", namespace % NODES), "containers": []},
    }))?;
    Ok(pod.into())
}

const NODES: u32 = 10;
const ROUNDS: u32 = 5;
