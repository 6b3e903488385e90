//! The guides that need a cluster, followed as a reader follows them.
//!
//! Their namespace `shop` is called `store` here, because [`shop`] has a Service of the same name.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use weft_lab::kind;

use super::bgp::{REQUEST, Router};
use super::install;
use super::page::Page;
use super::pools::{await_set_up, remove_kinds};
use super::shop::{self, Place, SERVE, answers_of};
use crate::cluster::{Cluster, Version, eventually};

/// Creates a cluster without weft.
pub(crate) fn start() -> Result<Cluster> {
    Cluster::bare_kind(&kind::configuration("none"))
}

pub(crate) fn the_guide_to_the_installation_gives_the_nodes_a_network(
    cluster: &Cluster,
) -> Result<()> {
    // The images and the plugin exist already.
    let page = Page::open(Version::Current, "installation")?;
    let page = page.with("make images", ":")?.with("sudo install", ":")?;
    page.follow(cluster, "kind load")?;
    install::every_node_becomes_ready(cluster)?;
    page.follow(cluster, "kubectl weft doctor")
}

pub(crate) fn the_guides_to_bgp_and_egress_connect_pods_with_a_router(
    cluster: &Cluster,
) -> Result<()> {
    let (router, _) = announce_by_bgp(cluster, Version::Current)?;
    give_egress_address(cluster, Version::Current, &router)?;
    cluster.kubectl("delete -n store service web")?;
    remove_kinds(cluster)
}

pub(crate) fn the_guide_to_load_balancers_lets_an_outside_client_reach_a_service(
    cluster: &Cluster,
) -> Result<()> {
    open_store(cluster)?;
    let pool = beside_nodes(cluster, 32)?;
    let page = Page::open(Version::Current, "load-balancers")?;
    let page = page.with("shop", "store")?.with("192.0.2.32", &pool)?;
    page.follow(cluster, "kubectl expose")?;
    await_set_up(cluster, |networks| networks.contains(&pool))?;
    eventually(|| is_answer(&cluster.outside(&request(cluster)?)?))
}

pub(crate) fn the_guide_to_the_removal_leaves_nothing_on_the_nodes(
    cluster: &Cluster,
) -> Result<()> {
    let page = Page::open(Version::Current, "installation")?;
    let page = page.with("-k manifests/", "-k manifests/overlays/kind/")?;
    page.follow(cluster, "job/weft-clean-up")?;
    install::nodes_are_clean(cluster)
}

/// Follows the guide to BGP. Returns the router, and the command with which it gets an answer of
/// the Service.
pub(super) fn announce_by_bgp(cluster: &Cluster, version: Version) -> Result<(Router, String)> {
    open_store(cluster)?;
    let page = Page::open(version, "bgp")?.with("shop", "store")?;
    let example = page.block("protocol bgp")?;
    let (session, rest) = example.split_at(example.find("protocol device").context("no device")?);
    let places = shop::open(cluster)?.places.iter();
    let sessions = String::from_iter(places.map(|it| session.replace("192.0.2.11", &it.address)));
    let router = Router::start(cluster, &(sessions + rest))?;
    // Without a route from BGP, a request must not follow the default route.
    router.run("ip route replace unreachable 203.0.113.0/24 metric 1000")?;
    let page = page.with("192.0.2.254", &router.address()?)?;
    page.follow(cluster, "metallb-kinds.yaml")?;
    cluster.wait("wait --for=condition=Established crd --all")?;
    cluster.apply(page.block("kind: BGPPeer")?)?;
    await_set_up(cluster, |networks| networks.contains("203.0.113.0/24"))?;
    // These clusters have another pool, which the guide's cluster lacks.
    let choice = r#"--port=80 --overrides='{"metadata":{"annotations":{"metallb.io/address-pool":"routed"}}}'"#;
    page.with("--port=80", choice)?
        .follow(cluster, "kubectl expose")?;
    eventually(|| is_answer(&router.run(&request(cluster)?)?))?;
    Ok((router, request(cluster)?))
}

/// Follows the guide to egress addresses, and returns the pod that has one. From then on, the
/// router replies only to pings from that address.
pub(super) fn give_egress_address(
    cluster: &Cluster,
    version: Version,
    router: &Router,
) -> Result<Place> {
    let (address, target) = (beside_nodes(cluster, 77)?, router.address()?);
    router.run(&FIREWALL.replace("ADDRESS", &address))?;
    let ping = || cluster.in_pod("store", "billing", &format!("ping -c 1 -W 2 {target}"));
    ensure!(ping().is_err(), "the router replies to a node's address");
    // The pod's own node holds no address, so that its packets cross a tunnel.
    let page = Page::open(version, "egress")?.with("n1 n2", &cluster.nodes()?[1..].join(" "))?;
    let page = page.with("shop", "store")?.with("192.0.2.77", &address)?;
    let page = page.with("198.51.100.9", &target)?;
    page.follow(cluster, "egressip-crd.yaml")?;
    cluster.wait("wait --for=condition=Established crd --all")?;
    page.follow(cluster, "kind: EgressIP")?;
    await_set_up(cluster, |networks| networks.contains(&address))?;
    eventually(|| ping().map(drop))?;
    // An earlier version writes no status.
    if matches!(version, Version::Current) {
        let held = format!("jsonpath={{.status.items[0].egressIP}}={address}");
        cluster.wait(&format!("wait egressips --all --for={held}"))?;
    }
    let addresses =
        cluster.kubectl("get pod -n store billing -o jsonpath={.status.podIPs[*].ip}")?;
    let (ipv4, ipv6) = addresses.split_once(' ').context("two addresses")?;
    Ok(Place {
        pod: "billing".to_owned(),
        pod_address: ipv4.to_owned(),
        pod_address6: ipv6.to_owned(),
        ..shop::ends(cluster)?.0.clone()
    })
}

fn open_store(cluster: &Cluster) -> Result<()> {
    let (first, _) = shop::ends(cluster)?;
    let store = STORE.replace("SERVE", &SERVE.replace("8080", "80"));
    cluster.apply(&store.replace("NODE", &first.node))?;
    cluster.wait("rollout status -n store deployment/web")?;
    cluster.wait("wait -n store --for=condition=Ready pod/billing")
}

/// Returns the command that requests a page from the load balancer address of the store.
fn request(cluster: &Cluster) -> Result<String> {
    let address = cluster
        .kubectl("get service -n store web -o jsonpath={.status.loadBalancer.ingress[0].ip}")?;
    ensure!(!address.is_empty(), "the Service has no address");
    Ok(REQUEST.replace("ADDRESS", &address))
}

fn is_answer(text: &str) -> Result<()> {
    ensure!(answers_of(text)?.len() == 1, "{text:?} is no answer");
    Ok(())
}

/// Returns the address of the nodes' subnet that ends with this number.
fn beside_nodes(cluster: &Cluster, last: u8) -> Result<String> {
    let [a, b, c, _] = shop::ends(cluster)?.0.address.parse::<Ipv4Addr>()?.octets();
    Ok(format!("{a}.{b}.{c}.{last}"))
}

const FIREWALL: &str = "nft -f - <<END
add table partner
add chain partner input { type filter hook input priority 0; }
add rule partner input icmp type echo-request ip saddr != ADDRESS drop
END";
const STORE: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: store}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: store}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: web, image: 'weft-probe:local', command: [sh, -c, 'SERVE']}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: probe, namespace: store}
---
apiVersion: v1
kind: Pod
metadata: {name: billing, namespace: store, labels: {app: billing}}
spec:
  nodeName: NODE
  serviceAccountName: probe
  terminationGracePeriodSeconds: 0
  containers: [{name: probe, image: 'weft-probe:local', command: [sleep, infinity]}]
";
