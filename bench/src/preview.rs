//! `weft preview` of one policy in a very large cluster.
//!
//! Each node has 100 pods. A namespace has 20 Deployments with 5 pods each, and a Service and a
//! policy for every second one. The time of an API server is not measured.

use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::{Value, from_value, json};
use tokio::process::Command;
use weft_inspect::document::Layout;
use weft_northd::index::{Config, HostConfig};
use weft_northd::internal::{Resource, read_manifests};
use weft_preview::internal::{Change, Cluster, Guard, Origin, Preview, Record};
use weft_schema::internal::settings::{Features, networks};

use crate::report::Report;

pub(crate) async fn measure(weft: &Path, nodes: u16, report: &mut Report) -> Result<()> {
    let nodes = usize::from(nodes);
    report.title(&format!(
        "preview of one policy: {nodes} nodes, {} pods, {} Services and as many policies",
        nodes * APPLICATIONS * REPLICAS,
        nodes * APPLICATIONS / 2
    ))?;
    let directory = tempfile::tempdir()?;
    let manifests = directory.path().join("manifests");
    std::fs::create_dir(&manifests)?;
    let mut files = Vec::new();
    for number in 0..nodes {
        let (path, text) = (manifests.join(format!("{number}.yaml")), namespace(number));
        std::fs::write(&path, &text)?;
        files.push((path.into(), text));
    }
    let (mut inventory, problems) = read_manifests(&files, "default");
    ensure!(problems.is_empty(), "{problems:?}");
    for number in 0..nodes * APPLICATIONS * REPLICAS {
        let pod = from_value::<k8s_openapi::api::core::v1::Pod>(pod(number, nodes))?;
        inventory.objects.push(Resource::pod(pod));
    }
    let config = Config {
        cluster_cidrs: networks(PODS).map_err(anyhow::Error::msg)?,
        hosts: Some(HostConfig::default()),
        ..Config::default()
    };
    for (title, selector) in [("one workload", "{app: a1}"), ("a namespace", "{}")] {
        let (file, text) = (directory.path().join("policy.yaml"), policy(selector));
        std::fs::write(&file, &text)?;
        let change = [(file.as_path().into(), text)];
        let (mut computed, mut whole) = (Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            let (inventory, config, features) = (
                inventory.clone(),
                config.clone(),
                Features::of_new_cluster(),
            );
            let begin = Instant::now();
            let cluster = Cluster::new(inventory, config, features, Origin::ApiServer);
            let change = Change {
                applied: read_manifests(&change, "default").0,
                ..Change::default()
            };
            let answer =
                Preview::new(&cluster, change).answer(&Record::None, Guard::default(), &[]);
            let text = answer.text(Layout::default());
            computed.push(begin.elapsed());
            ensure!(text.contains(DENIED), "{text}");

            let begin = Instant::now();
            let mut command = Command::new(weft);
            command.args([
                "preview",
                "--no-record",
                "--set",
                &format!("clusterCIDRs={PODS}"),
            ]);
            let output = command
                .arg("--manifests")
                .arg(&manifests)
                .arg("-f")
                .arg(&file)
                .output()
                .await?;
            whole.push(begin.elapsed());
            ensure!(
                String::from_utf8_lossy(&output.stdout).contains(DENIED),
                "{output:?}"
            );
        }
        report.times(&format!("{title}, from listed pods"), computed)?;
        report.times(&format!("{title}, command with --manifests"), whole)?;
    }
    Ok(())
}

/// Returns the manifests of a namespace, and of the node with its number.
fn namespace(number: usize) -> String {
    let address = format!("198.18.{}.{}", number / 250, number % 250 + 1);
    let mut text = format!(
        "kind: Namespace\nmetadata: {{name: ns{number}}}\n---\nkind: Node\nmetadata: {{name: n{number}}}\n\
         status: {{addresses: [{{type: InternalIP, address: {address}}}]}}\n"
    );
    for application in 0..APPLICATIONS {
        let metadata = format!("metadata: {{name: a{application}, namespace: ns{number}}}");
        let (own, peer) = (
            format!("{{app: a{application}}}"),
            format!("{{app: a{}}}", application + 1),
        );
        text += &format!(
            "---\nkind: Deployment\n{metadata}\nspec:\n  replicas: {REPLICAS}\n  selector: {{matchLabels: {own}}}\n  \
             template:\n    metadata: {{labels: {own}}}\n    spec: {{containers: [{{name: c, ports: [{{name: http, containerPort: 8080}}]}}]}}\n"
        );
        if application % 2 == 0 {
            text += &format!(
                "---\nkind: Service\n{metadata}\nspec: {{selector: {own}, ports: [{{port: 80, targetPort: 8080}}]}}\n\
                 ---\nkind: NetworkPolicy\n{metadata}\nspec:\n  podSelector: {{matchLabels: {own}}}\n  \
                 ingress: [{{from: [{{podSelector: {{matchLabels: {peer}}}}}], ports: [{{port: 8080}}]}}]\n"
            );
        }
    }
    text
}

/// Returns a running pod, with the address that weft has recorded on it.
fn pod(number: usize, nodes: usize) -> Value {
    let (namespace, application) = (
        number / REPLICAS / APPLICATIONS,
        number / REPLICAS % APPLICATIONS,
    );
    let (node, place) = (number % nodes, number / nodes);
    let address = format!("10.{}.{}.{}", 128 + node / 256, node % 256, place + 2);
    let allocation = json!({"address": format!("{address}/32"), "uid": number.to_string()});
    let owner = format!("a{application}-6f8d97c5b4");
    json!({
        "metadata": {
            "namespace": format!("ns{namespace}"), "name": format!("{owner}-{number}"), "uid": number.to_string(),
            "labels": {"app": format!("a{application}"), "pod-template-hash": "6f8d97c5b4"},
            "annotations": {"weft.dev/allocation": allocation.to_string()},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": owner, "uid": "1", "controller": true}],
        },
        "spec": {"nodeName": format!("n{node}"), "containers": [{"name": "c", "ports": [{"name": "http", "containerPort": 8080}]}]},
        "status": {"podIPs": [{"ip": address}]},
    })
}

fn policy(labels: &str) -> String {
    format!(
        "kind: NetworkPolicy\nmetadata: {{name: new, namespace: ns0}}\nspec:\n  podSelector: {{matchLabels: {labels}}}\n  \
         ingress: [{{from: [{{namespaceSelector: {{matchLabels: {{kubernetes.io/metadata.name: ns1}}}}}}], ports: [{{port: http}}]}}]\n  \
         egress: [{{to: [{{podSelector: {{}}}}, {{ipBlock: {{cidr: 192.0.2.0/24}}}}]}}]\n"
    )
}

const PODS: &str = "10.128.0.0/14";
const DENIED: &str = "denied by NetworkPolicy ns0/new";
/// Deployments in a namespace.
const APPLICATIONS: usize = 20;
const REPLICAS: usize = 5;
const ROUNDS: usize = 3;
