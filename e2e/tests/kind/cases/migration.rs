//! The move from another network, by the commands of `docs/guide/migration.md`.
//!
//! A pod on every node requests a Service of three replicas, from before weft's installation until
//! after the removal of kube-proxy.
//!
//! Clients on the hosts' network join after the installation. kind has the userspace datapath,
//! which moves each node's address to a bridge, and the kernel then ends the connections that it
//! masquerades.

use anyhow::{Context as _, Result, ensure};

use super::old_network;
use super::requests::{self, no_request_has_failed, source_in, start_clients, status_shows};
use crate::cluster::{Cluster, eventually};
use crate::program::{program, run};

pub(crate) fn clients_reach_a_service_on_the_old_network(cluster: &Cluster) -> Result<()> {
    start_clients(cluster, "pod", &requests::start_servers(cluster)?)?;
    requests::no_request_has_failed_of(cluster, &["pod"])
}

pub(crate) fn weft_is_installed_beside_the_old_network(cluster: &Cluster) -> Result<()> {
    let install = script("create namespace")?
        .replace("=10.244.0.0/16", &format!("={}", old_network::CIDRS))
        .replace("=10.128.0.0/14", "=10.128.0.0/14,fd77:6566:7400::/64")
        .replace(
            "-f manifests/weft.yaml",
            &format!("-k {}", cluster.overlay("kind")),
        );
    shell(cluster, &install, "")?;
    shell(cluster, script("wait nodes --all")?, "")?;
    status_shows(cluster, "nodes on weft: 0 of 3")?;
    start_clients(cluster, "host", &requests::service(cluster)?)?;
    // A new pod still starts on the old network.
    cluster.kubectl("delete pods -n moving -l app=pod")?;
    for node in cluster.nodes()? {
        ensure!(!Client::on(cluster, &node)?.is_on_weft(), "{node}");
    }
    no_request_has_failed(cluster)
}

pub(crate) fn old_and_new_pods_reach_each_other_with_their_own_addresses(
    cluster: &Cluster,
) -> Result<()> {
    let nodes = cluster.nodes()?;
    shell(cluster, script(MOVE)?, &nodes[1])?;
    status_shows(cluster, "nodes on weft: 1 of 3")?;
    let clients = nodes.iter().map(|node| Client::on(cluster, node));
    let clients = clients.collect::<Result<Vec<_>>>()?;
    let on_weft: Vec<bool> = clients.iter().map(Client::is_on_weft).collect();
    ensure!(on_weft == [false, true, false], "on weft: {on_weft:?}");
    for from in &clients {
        for to in clients.iter().filter(|to| to.name != from.name) {
            from.reaches(cluster, to)?;
        }
    }
    no_request_has_failed(cluster)
}

pub(crate) fn policies_select_old_pods_by_their_labels(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let [stranger, new, friend] = [0, 1, 2].map(|number| Client::on(cluster, &nodes[number]));
    let (stranger, new, friend) = (stranger?, new?, friend?);
    for (client, role) in [(&new, "guarded"), (&friend, "friend")] {
        cluster.kubectl(&format!("label pod -n moving {} role={role}", client.name))?;
    }
    cluster.apply(POLICY)?;
    for (from, to) in [(&stranger, &new), (&new, &stranger)] {
        for address in &to.addresses {
            eventually(|| {
                let answer = from.request(cluster, address, 3);
                ensure!(answer.is_err(), "{} reaches {address}", from.name);
                Ok(())
            })?;
        }
    }
    friend.reaches(cluster, &new)?;
    new.reaches(cluster, &friend)?;
    cluster.kubectl("delete networkpolicy -n moving guarded")?;
    eventually(|| stranger.reaches(cluster, &new))?;
    no_request_has_failed(cluster)
}

pub(crate) fn a_node_moves_back(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    shell(cluster, script(MOVE)?, &nodes[2])?;
    shell(cluster, script("weft.dev/network-")?, &nodes[1])?;
    let (back, moved) = (
        Client::on(cluster, &nodes[1])?,
        Client::on(cluster, &nodes[2])?,
    );
    ensure!(
        !back.is_on_weft() && moved.is_on_weft(),
        "{back:?} {moved:?}"
    );
    back.reaches(cluster, &moved)?;
    status_shows(cluster, "nodes on weft: 1 of 3")?;
    no_request_has_failed(cluster)
}

pub(crate) fn all_nodes_move_and_the_old_network_is_removed(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    for node in &nodes[..2] {
        shell(cluster, script(MOVE)?, node)?;
    }
    status_shows(cluster, "pods on the old network: 0 of")?;
    no_request_has_failed(cluster)?;
    old_network::remove(cluster)?;
    shell(cluster, script("daemonset/kube-proxy")?, "")?;
    for node in &nodes {
        eventually(|| {
            let tables = old_network::nft(node, "list tables")?;
            let is_left = tables.contains("weft-migration") || tables.contains("kube-proxy");
            ensure!(!is_left, "{node}: {tables}");
            Ok(())
        })?;
    }
    cluster.wait("rollout status -n weft-system daemonset/health")?;
    // Only weft can serve endpoints that kube-proxy has never seen.
    cluster.kubectl("rollout restart -n moving deployment/web")?;
    cluster.wait("rollout status -n moving deployment/web")?;
    status_shows(cluster, "No problems")?;
    no_request_has_failed(cluster)
}

/// The client pod of a node on the pod network. It is a web server too.
#[derive(Debug)]
struct Client {
    name: String,
    addresses: Vec<String>,
}

impl Client {
    /// Waits until the node's client is ready.
    fn on(cluster: &Cluster, node: &str) -> Result<Client> {
        let get = format!(
            "get pods -n moving -l app=pod --field-selector=spec.nodeName={node} -o jsonpath={{.items[*].metadata.name}},{{.items[*].status.containerStatuses[0].ready}},{{.items[*].status.podIPs[*].ip}}"
        );
        let mut found = None;
        eventually(|| {
            let words = cluster.kubectl(&get)?;
            let words: Vec<&str> = words.split([',', ' ']).collect();
            let [name, "true", ipv4, ipv6] = words[..] else {
                anyhow::bail!("the client on {node}: {words:?}");
            };
            found = Some(Client {
                name: name.to_owned(),
                addresses: vec![ipv4.to_owned(), ipv6.to_owned()],
            });
            Ok(())
        })?;
        found.context("a client")
    }

    fn is_on_weft(&self) -> bool {
        !self.addresses[0].starts_with("10.244.")
    }

    fn request(&self, cluster: &Cluster, address: &str, seconds: u32) -> Result<String> {
        let get = format!(
            "printf 'GET /cgi-bin/name HTTP/1.0\\r\\n\\r\\n' | nc -w {seconds} {address} 8080 | tail -n 1 | grep ."
        );
        cluster.in_pod("moving", &self.name, &get)
    }

    /// Checks in both families that the other pod answers, and sees this one's address.
    fn reaches(&self, cluster: &Cluster, other: &Client) -> Result<()> {
        for (own, address) in self.addresses.iter().zip(&other.addresses) {
            let answer = self.request(cluster, address, 30)?;
            ensure!(
                answer.starts_with(&other.name) && source_in(&answer) == own,
                "{own} requested {address}: {answer}"
            );
        }
        Ok(())
    }
}

/// Returns the manual's first script with this text.
fn script(text: &str) -> Result<&'static str> {
    let mut scripts =
        weft_e2e::internal::scripts(include_str!("../../../../docs/guide/migration.md"));
    let script = scripts.find(|script| script.contains(text));
    script.with_context(|| format!("docs/guide/migration.md has no script with {text:?}"))
}

fn shell(cluster: &Cluster, script: &str, node: &str) -> Result<()> {
    let mut shell = program("sh");
    shell.env("KUBECONFIG", cluster.kubeconfig());
    run(shell.args(["-ec", script]).env("NODE", node)).map(drop)
}

/// Text of the script that moves a node.
const MOVE: &str = "weft.dev/network=weft";
/// The guarded pod exchanges packets only with its friend, and requests the Service.
const POLICY: &str = "
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: guarded, namespace: moving}
spec:
  podSelector: {matchLabels: {role: guarded}}
  ingress: [{from: [{podSelector: {matchLabels: {role: friend}}}]}]
  egress: [{to: [{podSelector: {matchLabels: {role: friend}}}, {podSelector: {matchLabels: {app: web}}}]}]
";
