//! Replaces the controllers while features are in use. Before an upgrade and its rollback, the
//! previous version sets them up.
//!
//! | feature | holds throughout |
//! | --- | --- |
//! | BGP | The router gets an answer to each request, and never loses its route |
//! | egress address | The router admits only this address, and replies to each ping |
//! | domain names | A pod reaches the server whose name it resolves, and never another one |
//! | encryption | No node sends a plain tunnel packet |

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, bail, ensure};

use super::domain_names::allow_only_names;
use super::faults::configure;
use super::guides::{announce_by_bgp, give_egress_address};
use super::outages::{loses_nothing, new_pod_answers, replicas_have_all_nodes};
use super::shop;
use super::underlay::await_status;
use super::upgrade::{roll_back, upgrade, without_loss};
use crate::cluster::{Cluster, Version, eventually};
use crate::program::tell;

pub(crate) fn bgp_egress_and_names_work_throughout_an_upgrade_and_a_rollback(
    cluster: &Cluster,
) -> Result<()> {
    upgrade_and_roll_back(cluster, |_| Ok(()))
}

pub(crate) fn a_rollout_loses_no_dns_answer_of_a_pod_with_domain_names(
    cluster: &Cluster,
) -> Result<()> {
    let (first, last) = shop::ends(cluster)?;
    add_reader(cluster, &first.node)?;
    let in_reader = |script: &str| cluster.in_pod("library", "reader", script).map(drop);
    let get = GET.replace("ADDRESS", &last.pod_address);
    eventually(|| in_reader(&get))?;
    allow_only_names(cluster, "library", last)?;
    eventually(|| in_reader(&format!("! {get}")))?;
    let by_name = repeated(&format!(
        "nslookup -retry=1 -type=a open.shop.svc.weft.example. && {get}"
    ));
    always_succeed(
        &[("queries that are sent once", &|| in_reader(&by_name))],
        || {
            cluster.kubectl("rollout restart -n weft-system deployment/weft")?;
            replicas_have_all_nodes(cluster)
        },
    )?;
    cluster.kubectl("delete clusternetworkpolicy names")?;
    cluster.kubectl("delete -n shop networkpolicy readers")?;
    cluster.kubectl("delete -n library pod reader").map(drop)
}

/// Encryption needs the kernel datapath.
pub(crate) fn encryption_bgp_egress_and_names_work_throughout_an_upgrade_and_a_rollback(
    cluster: &Cluster,
) -> Result<()> {
    let apply = |version: Version| cluster.apply(&version.released("weft-encryption.yaml")?);
    let is_encrypted = || await_status(cluster, |it| it.contains("all tunnels are encrypted"));
    apply(Version::Previous)?;
    configure(cluster, "encryption", "ipsec")?;
    is_encrypted()?;
    for node in cluster.nodes()? {
        cluster.on_node(&node, COUNTERS)?;
    }
    upgrade_and_roll_back(cluster, |version| {
        apply(version).and_then(|()| is_encrypted())
    })?;
    for node in cluster.nodes()? {
        let counts = cluster.on_node(&node, "nft list table netdev wire")?;
        let is_zero = |rule| counts.contains(&format!("{rule} counter packets 0 "));
        ensure!(
            is_zero("6081") && counts.matches("packets 0 ").count() == 1,
            "{node}: {counts}"
        );
    }
    Ok(())
}

/// `complete` runs after each change of the version, while the probes continue.
fn upgrade_and_roll_back(
    cluster: &Cluster,
    complete: impl Fn(Version) -> Result<()>,
) -> Result<()> {
    let (first, last) = shop::ends(cluster)?;
    add_reader(cluster, &first.node)?;
    let in_reader = |script: &str| cluster.in_pod("library", "reader", script).map(drop);
    let [allowed, denied] = [last, first].map(|it| GET.replace("ADDRESS", &it.pod_address));
    eventually(|| in_reader(&denied))?;
    allow_only_names(cluster, "library", last)?;
    let (router, request) = announce_by_bgp(cluster, Version::Previous)?;
    let billing = give_egress_address(cluster, Version::Previous, &router)?;

    let by_name = repeated(&format!(
        "nslookup -type=a open.shop.svc.weft.example. && {allowed}"
    ));
    let by_name = || in_reader(&by_name);
    let unnamed = || in_reader(&format!("! {denied}"));
    let routed = || {
        router
            .run(&repeated(&format!("{request} | grep web-")))
            .map(drop)
    };
    let probes: [Probe; 3] = [
        ("requests to an allowed name", &by_name),
        ("requests to a denied address", &unnamed),
        ("requests of the router", &routed),
    ];
    let withdrawals = router.withdrawals()?;
    for version in [Version::Current, Version::Previous] {
        let change = || {
            match version {
                Version::Current => upgrade(cluster)?,
                Version::Previous => roll_back(cluster)?,
            }
            await_status(cluster, |it| it.contains("to BGPPeer core"))?;
            complete(version)
        };
        let probed = || always_succeed(&probes, change);
        without_loss(cluster, || {
            loses_nothing(cluster, &billing, &router.address()?, probed)
        })
        .with_context(|| format!("changing to {version:?}"))?;
        new_pod_answers(cluster, first, &last.node)?;
        // The new controllers let the name's address expire, and learn it again.
        eventually(|| in_reader(&format!("! {allowed}")))?;
        by_name()?;
        let now = router.withdrawals()?;
        ensure!(now == withdrawals, "before: {withdrawals}\nafter: {now}");
    }
    Ok(())
}

fn add_reader(cluster: &Cluster, node: &str) -> Result<()> {
    cluster.apply(&READER.replace("NODE", node))?;
    cluster.wait("wait -n library --for=condition=Ready pod/reader")
}

/// A check with its name.
type Probe<'a> = (&'a str, &'a (dyn Fn() -> Result<()> + Sync));

/// Waits until the probes succeed. Then repeats each during `happens` and once after it, and fails
/// if one of them does.
fn always_succeed(probes: &[Probe], happens: impl FnOnce() -> Result<()>) -> Result<()> {
    probes.iter().try_for_each(|(_, probe)| eventually(probe))?;
    let is_over = AtomicBool::new(false);
    let repeat = |(name, probe): &Probe| {
        let mut rounds = 0;
        loop {
            let is_last = is_over.load(Ordering::Relaxed);
            rounds += 1;
            probe().with_context(|| format!("{name}, round {rounds}"))?;
            if is_last {
                tell(&format!("{name}: {rounds} rounds had the expected result"));
                return Ok(());
            }
        }
    };
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(probes.iter().map(|it| scope.spawn(|| repeat(it))));
        let happened = happens();
        is_over.store(true, Ordering::Relaxed);
        happened?;
        threads
            .into_iter()
            .try_for_each(|it| it.join().unwrap_or_else(|_| bail!("a thread panicked")))
    })
}

/// Returns a script that repeats a command for some seconds, and ends at its first failure.
fn repeated(command: &str) -> String {
    format!("for _ in $(seq 20); do {command} || {{ date; exit 1; }}; sleep 0.2; done")
}

const GET: &str = r"printf 'GET /cgi-bin/name HTTP/1.0\r\n\r\n' | nc -w 5 ADDRESS 8080 | grep -q .";
/// Counts the plain and the encrypted tunnel packets that a machine sends.
const COUNTERS: &str = "nft -f - <<END
add table netdev wire
add chain netdev wire out { type filter hook egress device eth0 priority 0; }
add rule netdev wire out udp dport 6081 counter
add rule netdev wire out meta l4proto 50 counter
END";
/// The shop's servers admit the pod, so only the rule with names keeps it from one.
const READER: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: library}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: readers, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress: [{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: library}}}]}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: probe, namespace: library}
---
apiVersion: v1
kind: Pod
metadata: {name: reader, namespace: library}
spec:
  nodeName: NODE
  serviceAccountName: probe
  terminationGracePeriodSeconds: 0
  containers: [{name: probe, image: 'weft-probe:local', command: [sleep, infinity]}]
";
