//! Load balancer addresses from MetalLB's objects, which the nodes announce on their own network.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use weft_lab::machines::ROUTER;

use super::faults::configure;
use super::shop::{self, answers_of};
use crate::cluster::{Cluster, eventually};

pub(crate) fn an_address_of_a_metallb_pool_is_reached_from_outside_without_a_route(
    cluster: &Cluster,
) -> Result<()> {
    with_address(cluster, |address| {
        await_holder(cluster, address, |_| true)?;
        change_pool(cluster, address)
    })
}

/// Replaces the only address of the pool. The Service gets the new one, and an Event names both.
fn change_pool(cluster: &Cluster, old: &str) -> Result<()> {
    let (prefix, _) = old.rsplit_once('.').context("an IPv4 address")?;
    let new = format!("{prefix}.241");
    cluster.apply(&objects(&new))?;
    await_set_up(cluster, |networks| networks.contains(&format!("{new}/32")))?;
    await_holder(cluster, &new, |_| true)?;
    eventually(|| {
        let events = cluster.kubectl("events -n shop --for service/announced")?;
        let is_told = |it: &str| it.contains(&format!("lost {old},")) && it.contains(&new);
        ensure!(events.lines().any(is_told), "{events}");
        Ok(())
    })
}

/// With `n1`, the controllers are cut off too.
pub(crate) fn an_address_moves_when_its_node_falls_silent(cluster: &Cluster) -> Result<()> {
    // An emulated switch can pause for longer than three default intervals.
    configure(cluster, "watchInterval", "1000")?;
    with_address(cluster, |address| {
        let mut holders = Vec::new();
        for place in &shop::open(cluster)?.places {
            let cut = CUT
                .replace("ADDRESS", &place.address)
                .replace("ROUTER", ROUTER);
            let own = cluster.on_node(&place.node, &cut)?;
            let moved = await_holder(cluster, address, |mac| mac != own.trim());
            cluster.on_node(&place.node, "nft delete table netdev cut")?;
            holders.push(moved?);
            eventually(|| {
                let status = cluster.kubectl_weft("status")?;
                ensure!(status.contains("The preferred node announces"), "{status}");
                Ok(())
            })?;
        }
        ensure!(holders.first() != holders.last(), "{holders:?}");
        Ok(())
    })
}

/// Waits until the Service answers a new client through such a MAC address, and returns that.
fn await_holder(
    cluster: &Cluster,
    address: &str,
    is_right: impl Fn(&str) -> bool,
) -> Result<String> {
    let request = format!(
        "timeout 10 bash -c \"exec 3<>/dev/tcp/{address}/80 && printf 'GET /cgi-bin/name HTTP/1.0\\r\\n\\r\\n' >&3 && tail -n 1 <&3\" && awk '$1 == \"{address}\" {{ print $4 }}' /proc/net/arp"
    );
    let mut holder = String::new();
    eventually(|| {
        let output = cluster.outside(&request)?;
        let (answer, mac) = output.trim().rsplit_once('\n').context("two lines")?;
        ensure!(answers_of(answer)?.len() == 1 && is_right(mac), "{output}");
        mac.clone_into(&mut holder);
        Ok(())
    })?;
    Ok(holder)
}

/// Runs a case while a Service has an address from a pool on the nodes' network.
fn with_address(cluster: &Cluster, case: impl FnOnce(&str) -> Result<()>) -> Result<()> {
    let (first, _) = shop::ends(cluster)?;
    // The container engine gives out the lowest addresses of the nodes' subnet.
    let [a, b, c, _] = first.address.parse::<Ipv4Addr>()?.octets();
    let prefix = format!("{a}.{b}.{c}.");
    let (address, network) = (format!("{prefix}240"), format!("{prefix}240/32"));
    add_kinds(cluster)?;
    cluster.apply(&objects(&address))?;
    await_set_up(cluster, |networks| networks.contains(&network))?;
    let ingress = "{.status.loadBalancer.ingress[0].ip}";
    cluster.wait(&format!(
        "wait -n shop --for=jsonpath={ingress}={address} service/announced"
    ))?;
    case(&address)?;

    cluster.kubectl("delete -n shop service announced")?;
    remove_kinds(cluster)?;
    let is_left = |networks: &str| networks.contains(&format!("{prefix}24"));
    await_set_up(cluster, |networks| !is_left(networks))
}

fn objects(address: &str) -> String {
    OBJECTS.replace("ADDRESS", address)
}

/// Adds the CustomResourceDefinitions of MetalLB's kinds.
pub(super) fn add_kinds(cluster: &Cluster) -> Result<()> {
    cluster.kubectl(&format!("apply -f {}", kinds(cluster)))?;
    cluster.wait(&format!(
        "wait --for=condition=Established -f {}",
        kinds(cluster)
    ))
}

/// Removes these definitions, and with them all objects.
pub(super) fn remove_kinds(cluster: &Cluster) -> Result<()> {
    cluster
        .kubectl(&format!("delete -f {}", kinds(cluster)))
        .map(drop)
}

fn kinds(cluster: &Cluster) -> String {
    cluster.manifests("metallb-kinds.yaml")
}

/// Waits until each node has a Job that has succeeded, and the networks of all Jobs are right.
pub(super) fn await_set_up(cluster: &Cluster, is_right: impl Fn(&str) -> bool) -> Result<()> {
    let count = cluster.nodes()?.len();
    eventually(|| {
        let jobs = cluster.kubectl("get jobs -n weft-system -l weft.dev/node -o json")?;
        let jobs: serde_json::Value = serde_json::from_str(&jobs)?;
        let jobs = jobs["items"].as_array().map_or(&[][..], Vec::as_slice);
        ensure!(jobs.len() == count, "{} Jobs for {count} nodes", jobs.len());
        for job in jobs {
            let name = &job["metadata"]["name"];
            let variables = job["spec"]["template"]["spec"]["containers"][0]["env"].to_string();
            ensure!(is_right(&variables), "{name} has {variables}");
            ensure!(job["status"]["succeeded"] == 1, "{name} has not succeeded");
        }
        Ok(())
    })
}

/// Lets a machine exchange frames only with its router, where the test runs. Prints its MAC
/// address.
const CUT: &str = "set -- $(ip -o address show to ADDRESS)
router=$(awk '$1 == \"ROUTER\" { print $4 }' /proc/net/arp)
nft -f - <<END
table netdev cut {
    chain in { type filter hook ingress device $2 priority -600; ether saddr != $router drop; }
    chain out { type filter hook egress device $2 priority 0; ether daddr != $router drop; }
}
END
cat /sys/class/net/$2/address";
/// Without `autoAssign: false`, the Services of later cases might get these addresses.
const OBJECTS: &str = "
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: lan, namespace: weft-system}
spec: {addresses: [ADDRESS-ADDRESS], autoAssign: false}
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: lan, namespace: weft-system}
---
apiVersion: v1
kind: Service
metadata: {name: announced, namespace: shop, annotations: {metallb.io/address-pool: lan}}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
";
