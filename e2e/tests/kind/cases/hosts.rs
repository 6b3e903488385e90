//! Access to pods and Services from hosts, and from outside the cluster.

use std::fmt::Write as _;

use anyhow::{Result, ensure};

use super::shop::{self, HOST_PORT, LOCAL_NODE_PORT, NODE_PORT, Shop, answers_of};
use crate::cluster::{Cluster, eventually};

pub(crate) fn hosts_reach_pods_and_services(cluster: &Cluster) -> Result<()> {
    let shop = shop::open(cluster)?;
    for from in &shop.places {
        let mut targets = Vec::new();
        for to in &shop.places {
            targets.push(format!("{} 8080", to.pod_address));
            targets.push(format!("{} {NODE_PORT}", to.address));
        }
        targets.push(format!("{} 80", shop.service));
        let answers = shop.request(cluster, &from.host_pod, &targets, 2)?;
        ensure!(answers.len() == targets.len() * 2, "{answers:?}");
    }
    Ok(())
}

/// In userspace, both the kernel and Open vSwitch read the node's interface.
pub(crate) fn hosts_receive_each_packet_once(cluster: &Cluster) -> Result<()> {
    let (first, last) = shop::ends(cluster)?;
    let addresses = "jsonpath={.status.addresses[?(@.type==\"InternalIP\")].address}";
    let addresses = cluster.kubectl(&format!("get node {} -o {addresses}", last.node))?;
    for address in addresses.split(' ') {
        let output = cluster.on_node(&first.node, &format!("ping -c 3 -i 0.2 {address}"))?;
        ensure!(!output.contains("DUP"), "{output}");
    }
    Ok(())
}

pub(crate) fn outside_clients_reach_node_ports_host_ports_and_load_balancers(
    cluster: &Cluster,
) -> Result<()> {
    let shop = shop::open(cluster)?;
    let load_balancer = load_balancer_address(cluster)?;
    let mut script =
        "ip -4 -o address show eth0 | sed 's/.*inet \\([0-9.]*\\).*/\\1/'\n".to_owned();
    for to in &shop.places {
        writeln!(
            script,
            "ip route replace {load_balancer} via {}",
            to.address
        )?;
        for (address, port) in [
            (&to.address, NODE_PORT),
            (&to.address, LOCAL_NODE_PORT),
            (&to.address, HOST_PORT),
            (&load_balancer, 80),
        ] {
            writeln!(
                script,
                "{{ exec 3<>/dev/tcp/{address}/{port} && printf 'GET /cgi-bin/name HTTP/1.0\\r\\n\\r\\n' >&3 && timeout 20 tail -n 1 <&3; }} || echo '- {address} {port}'"
            )?;
        }
    }
    let output = cluster.outside(&script)?;
    let (own, answers) = output.split_once('\n').unwrap_or_default();
    let answers = answers_of(answers)?;
    ensure!(answers.len() == shop.places.len() * 4, "{output}");
    for (to, answers) in shop.places.iter().zip(answers.chunks(4)) {
        // At the first port any endpoint answers, and it sees the node's address. At the others the
        // pod on that node answers, and it sees the client's address.
        for answer in &answers[1..] {
            let is_right = answer.by == to.pod && answer.to == own.trim();
            ensure!(is_right, "{own} to {}: {answers:?}", to.node);
        }
    }
    health_check_ports_answer(cluster, shop)?;
    // Pods reach host ports too, also those of their own node.
    for from in &shop.places {
        let targets = shop
            .places
            .iter()
            .map(|to| format!("{} {HOST_PORT}", to.address));
        let answers = shop.request(cluster, &from.pod, &targets.collect::<Vec<_>>(), 1)?;
        for (answer, to) in answers.iter().zip(&shop.places) {
            ensure!(
                answer.by == to.pod,
                "{} to {}: {answer:?}",
                from.pod,
                to.node
            );
        }
    }
    Ok(())
}

/// Waits until the shop's load balancer has an address, and returns it.
pub(crate) fn load_balancer_address(cluster: &Cluster) -> Result<String> {
    let ingress = "{.status.loadBalancer.ingress[0].ip}";
    cluster.wait(&format!(
        "wait -n shop --for=jsonpath={ingress} service/web-local"
    ))?;
    cluster.kubectl(&format!(
        "get service -n shop web-local -o jsonpath={ingress}"
    ))
}

/// Checks the ports from which external load balancers learn which nodes have endpoints. Here all
/// nodes have one.
fn health_check_ports_answer(cluster: &Cluster, shop: &Shop) -> Result<()> {
    cluster.wait("rollout status -n weft-system daemonset/health")?;
    let port = "get service -n shop web-local -o jsonpath={.spec.healthCheckNodePort}";
    let port = cluster.kubectl(port)?;
    let mut script = String::new();
    for to in &shop.places {
        for port in [port.trim(), "10256"] {
            writeln!(
                script,
                "exec 3<>/dev/tcp/{}/{port} && printf 'GET /healthz HTTP/1.0\\r\\n\\r\\n' >&3 && timeout 20 cat <&3",
                to.address
            )?;
        }
    }
    eventually(|| {
        let output = cluster.outside(&script)?;
        for (text, on_each) in [
            (" 200 ", 2),
            ("\"localEndpoints\": 1,", 1),
            ("\"nodeEligible\": true", 1),
        ] {
            let count = output.matches(text).count();
            ensure!(count == shop.places.len() * on_each, "{text}: {output}");
        }
        Ok(())
    })
}
