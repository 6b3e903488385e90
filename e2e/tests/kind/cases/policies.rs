//! Policies of a real API server: which requests they pass, and what they leave alone.

use anyhow::{Result, ensure};

use super::shop::{self, Shop};
use crate::cluster::{Cluster, eventually};

/// Sends one request to each target, and returns which of them answer.
pub(super) fn answer(cluster: &Cluster, from: &str, targets: &[String]) -> Result<Vec<bool>> {
    let asks = targets.iter().map(|target| {
        format!("{{ printf 'GET /cgi-bin/name HTTP/1.0\\r\\n\\r\\n' | nc -w 3 {target} | grep -q . && echo yes || echo no; }}\n")
    });
    let answers = cluster.in_pod("shop", from, &asks.collect::<String>())?;
    Ok(answers.lines().map(|line| line == "yes").collect())
}

/// Waits until exactly the pods with `may` reach all web servers, directly and by their Service.
fn await_only(cluster: &Cluster, shop: &Shop, may: impl Fn(usize) -> bool) -> Result<()> {
    eventually(|| {
        for (number, from) in shop.places.iter().enumerate() {
            let others = shop.places.iter().filter(|to| to.pod != from.pod);
            let mut targets: Vec<String> = others
                .flat_map(|to| [&to.pod_address, &to.pod_address6])
                .map(|address| format!("{address} 8080"))
                .collect();
            if may(number) {
                targets.push(format!("{} 80", shop.service));
            }
            let answers = answer(cluster, &from.pod, &targets)?;
            ensure!(
                answers.iter().all(|it| *it == may(number)),
                "{} to {targets:?}: {answers:?}",
                from.pod
            );
        }
        Ok(())
    })
}

pub(crate) fn a_network_policy_selects_who_reaches_a_pod(cluster: &Cluster) -> Result<()> {
    let shop = shop::open(cluster)?;
    cluster.kubectl("label pod -n shop p0 client=yes")?;
    cluster.apply(POLICY)?;
    await_only(cluster, shop, |number| number == 0)?;
    // The host of a pod reaches it always, so that the kubelet's probes pass.
    for place in &shop.places {
        let target = format!("{} 8080", place.pod_address);
        let answers = answer(cluster, &place.host_pod, &[target])?;
        ensure!(answers == [true], "the host of {} is refused", place.pod);
    }
    let trace = cluster.kubectl_weft("trace shop/p1 shop/p0 --probe tcp:8080");
    let trace = trace.unwrap_or_else(|error| format!("{error:#}"));
    ensure!(trace.contains("NetworkPolicy shop/web"), "{trace}");
    // A label is enough to get in.
    cluster.kubectl("label pod -n shop p1 client=yes")?;
    await_only(cluster, shop, |number| number < 2)?;
    cluster.kubectl("delete networkpolicy -n shop web")?;
    cluster.kubectl("label pods -n shop --all client-")?;
    await_only(cluster, shop, |_| true)
}

pub(super) const POLICY: &str = "
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress:
    - from: [{podSelector: {matchLabels: {client: 'yes'}}}]
      ports: [{port: 8080}]
";
