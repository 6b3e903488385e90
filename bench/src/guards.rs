//! Counts the work of each kind of change, from the object to the messages for each node, in a
//! small and in a larger cluster.
//!
//! Must not: measure time.

mod controller;
mod memory;

use std::fmt::Write as _;

use serde_json::{Value, from_value, json};
use weft_compiler::{Compiler, FlowChange, GroupChange, NodeDelta};
use weft_northd::ObjectRef;
use weft_northd::index::{Config, HostConfig, Index, Object};

use crate::compile::OPTIONS;
use crate::inputs::{self, Nodes};

/// northd and the compiler, with as many namespaces as nodes. Each namespace has four pods on as
/// many nodes, a Service for its two `web` pods, and a policy that lets only these reach `db`.
struct Cluster {
    index: Index,
    compiler: Compiler,
    nodes: Nodes,
    size: usize,
    /// A line for each change.
    costs: String,
}

#[test]
fn the_work_of_a_change_does_not_grow_with_the_cluster() {
    let expected = "\
first pod on a node: 2 rows, 1 units, 1 nodes, 15 entries, 2672 bytes
second pod there: 2 rows, 3 units, 1 nodes, 8 entries, 1464 bytes
pod with a policy: 3 rows, 2 units, 1 nodes, 32 entries, 4840 bytes
endpoint: 4 rows, 2 units, all nodes, 16 entries, 2936 bytes
endpoint removed: 4 rows, 1 units, all nodes, 16 entries, 184 bytes
pod removed: 2 rows, 1 units, 1 nodes, 8 entries, 144 bytes
Service: 3 rows, 1 units, all nodes, 2 entries, 216 bytes
Service removed: 3 rows, 0 units, all nodes, 2 entries, 0 bytes
policy: 3 rows, 4 units, 1 nodes, 17 entries, 2168 bytes
policy removed: 3 rows, 1 units, 1 nodes, 17 entries, 280 bytes
the same pod again: 0 rows, 0 units, 0 nodes, 0 entries, 0 bytes
node: 5 rows, 8 units, all nodes, 6 entries, 896 bytes
";
    for size in [8, 40] {
        assert_eq!(costs(size), expected, "{size} nodes");
    }
}

/// Makes each kind of change to `ns0`, which has pods on the first four nodes.
fn costs(size: usize) -> String {
    let mut cluster = Cluster::new(size);
    cluster.apply("first pod on a node", pod(0, "job-0", 5));
    cluster.apply("second pod there", pod(0, "job-1", 5));
    cluster.apply("pod with a policy", pod(0, "db-1", 6));
    cluster.apply("endpoint", pod(0, "web-2", 7));
    cluster.delete("endpoint removed", &ObjectRef::pod("ns0", "web-2"));
    cluster.delete("pod removed", &ObjectRef::pod("ns0", "job-1"));
    cluster.apply("Service", service(0, "job"));
    cluster.delete("Service removed", &ObjectRef::service("ns0", "job"));
    cluster.apply("policy", policy(0, "job"));
    cluster.delete("policy removed", &ObjectRef::network_policy("ns0", "job"));
    cluster.apply("the same pod again", pod(0, "job-0", 5));
    cluster.add_node(size);
    cluster.count("node");
    cluster.costs
}

impl Cluster {
    fn new(size: usize) -> Cluster {
        let config = Config {
            cluster_cidrs: vec!["10.128.0.0/14".parse().unwrap()],
            hosts: Some(HostConfig::default()),
            ..Config::default()
        };
        let mut cluster = Cluster {
            index: inputs::index(config).unwrap(),
            compiler: Compiler::new(OPTIONS),
            nodes: Nodes::default(),
            size,
            costs: String::new(),
        };
        for number in 0..size {
            cluster.add_node(number);
            for (node, name) in (number..).zip(["web-0", "web-1", "db-0", "idle-0"]) {
                cluster.index.apply(pod(number, name, node % size));
            }
            cluster.index.apply(service(number, "web"));
            cluster.index.apply(policy(number, "db"));
        }
        cluster.count("");
        cluster.costs.clear();
        cluster
    }

    fn add_node(&mut self, number: usize) {
        let name = format!("n{number}");
        self.compiler.apply(self.nodes.add(&name).unwrap());
        let node = from_value(json!({"metadata": {"name": name}})).unwrap();
        self.index.apply(Object::Node(node));
    }

    fn apply(&mut self, name: &str, object: Object) {
        self.index.apply(object);
        self.count(name);
    }

    fn delete(&mut self, name: &str, object: &ObjectRef) {
        self.index.delete(object);
        self.count(name);
    }

    /// Compiles, and records the cost. Entries and bytes are the most that a node gets, apart from
    /// a new node. Entries are flows and groups, and bytes are those of the added ones.
    fn count(&mut self, name: &str) {
        let rows = self.index.translate().changes;
        let count = rows.len();
        let apply = |input| self.compiler.apply(input);
        self.nodes.convert(rows, apply).unwrap();
        let mut compilation = self.compiler.compile();
        assert_eq!(self.index.diagnostics().next(), None);
        assert_eq!(compilation.diagnostics_added, []);
        compilation
            .changed
            .remove(&format!("n{}", self.size).into());
        let nodes = match compilation.changed.len() {
            all if all == self.size => "all".to_owned(),
            some => some.to_string(),
        };
        let deltas = || compilation.changed.values();
        let entries = deltas().map(|it| it.flows.len() + it.groups.len()).max();
        let (entries, bytes) = (entries.unwrap_or(0), deltas().map(bytes).max().unwrap_or(0));
        let units = compilation.statistics.units_compiled;
        let cost =
            format!("{count} rows, {units} units, {nodes} nodes, {entries} entries, {bytes} bytes");
        writeln!(self.costs, "{name}: {cost}").unwrap();
    }
}

fn bytes(delta: &NodeDelta) -> usize {
    let flows = delta.flows.iter().map(|change| match change {
        FlowChange::Put(flow) => flow.add().len(),
        FlowChange::Remove(_) => 0,
    });
    let groups = delta.groups.iter().map(|change| match change {
        GroupChange::Put(group) => group.add().len(),
        GroupChange::Remove(_) => 0,
    });
    flows.chain(groups).sum()
}

fn metadata(namespace: usize, name: &str) -> Value {
    let app = name.split('-').next();
    json!({"namespace": format!("ns{namespace}"), "name": name, "labels": {"app": app}})
}

/// Returns a pod of the application that its name begins with.
fn pod(namespace: usize, name: &str, node: usize) -> Object {
    let spec = json!({"nodeName": format!("n{node}"), "containers": []});
    let pod = json!({"metadata": metadata(namespace, name), "spec": spec});
    from_value::<k8s_openapi::api::core::v1::Pod>(pod)
        .unwrap()
        .into()
}

fn service(namespace: usize, app: &str) -> Object {
    let spec = json!({"selector": {"app": app}, "ports": [{"port": 80}]});
    Object::Service(
        from_value(json!({"metadata": metadata(namespace, app), "spec": spec})).unwrap(),
    )
}

/// Returns a policy that lets only `web` reach an application.
fn policy(namespace: usize, app: &str) -> Object {
    policy_from(namespace, app, "web")
}

fn policy_from(namespace: usize, app: &str, peer: &str) -> Object {
    let select = |app| json!({"matchLabels": {"app": app}});
    let rule = json!({"from": [{"podSelector": select(peer)}], "ports": [{"port": 80}]});
    let spec = json!({"podSelector": select(app), "ingress": [rule]});
    let policy = json!({"metadata": metadata(namespace, app), "spec": spec});
    Object::NetworkPolicy(from_value(policy).unwrap())
}
