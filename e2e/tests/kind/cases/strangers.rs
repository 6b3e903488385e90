//! Pods that policies keep from the shop's last web server, and a count of their packets that
//! arrive there.
//!
//! The web servers admit each other, so the packets that other cases count between them pass a
//! policy too.

use std::fmt::Write as _;

use anyhow::{Context as _, Result, ensure};

use super::shop;
use crate::cluster::{Cluster, eventually};
use crate::program::tell;

/// A pod with its node and IPv4 address.
struct Stranger {
    node: &'static str,
    address: String,
}

/// See the [module](self).
pub(crate) struct Strangers<'a> {
    cluster: &'a Cluster,
    server: &'static shop::Place,
    pods: Vec<Stranger>,
}

impl<'a> Strangers<'a> {
    /// Creates the policies and the pods, unless they exist.
    pub(crate) fn start(cluster: &'a Cluster) -> Result<Self> {
        let (first, server) = shop::ends(cluster)?;
        let places = [("far", first), ("near", server), ("confined", first)];
        let mut manifests = POLICIES.to_owned();
        for (name, place) in places {
            let pod = POD.replace("NAME", name).replace("NODE", &place.node);
            write!(manifests, "---{pod}")?;
        }
        cluster.apply(&manifests)?;
        cluster.wait("wait -n shop --for=condition=Ready pods -l stranger")?;
        let mut pods = Vec::new();
        for (name, place) in places {
            let address = format!("get pod -n shop {name} -o jsonpath={{.status.podIP}}");
            pods.push(Stranger {
                node: &place.node,
                address: cluster.kubectl(&address)?,
            });
        }
        Ok(Strangers {
            cluster,
            server,
            pods,
        })
    }

    /// Waits until the policies are in force. Then fails if a packet arrives during `happens`.
    pub(crate) fn stay_out(&self, happens: impl FnOnce() -> Result<()>) -> Result<()> {
        let check = |(sent, arrived)| {
            ensure!(arrived == 0, "{arrived} of {sent} denied pings arrived");
            Ok(sent)
        };
        eventually(|| check(self.count(|| Ok(()))?).map(drop))?;
        let sent = check(self.count(happens)?)?;
        tell(&format!("none of {sent} denied pings arrived"));
        Ok(())
    }

    /// Sends pings from all pods during `happens`, without the API server. Returns how many were
    /// sent and how many arrived.
    fn count(&self, happens: impl FnOnce() -> Result<()>) -> Result<(u64, u64)> {
        let (cluster, to) = (self.cluster, &self.server.pod_address);
        let at_server = |command: &str| cluster.in_network_of(&self.server.node, to, command);
        let sources: Vec<&str> = self.pods.iter().map(|it| &*it.address).collect();
        at_server(&COUNTER.replace("SOURCES", &sources.join(", ")))?;
        for Stranger { node, address } in &self.pods {
            let start =
                format!("ping -q -i 0.01 {to} >/run/{address} 2>&1 & echo $! >/run/{address}.pid");
            cluster.in_network_of(node, address, &start)?;
        }
        let happened = happens();
        let mut sent = 0;
        for Stranger { node, address } in &self.pods {
            let stop = format!(
                "pid=$(cat /run/{address}.pid); while kill -INT $pid; do sleep 0.1; done; cat /run/{address}"
            );
            sent += number_before(" packets transmitted", &cluster.on_node(node, &stop)?)?;
        }
        happened?;
        let arrived = number_before(" bytes", &at_server("nft list table strangers")?)?;
        Ok((sent, arrived))
    }
}

/// Shows that the policies are the reason why the other cases count no packet.
pub(crate) fn without_policies_the_denied_packets_arrive(cluster: &Cluster) -> Result<()> {
    let strangers = Strangers::start(cluster)?;
    cluster.kubectl("delete networkpolicies -n shop servers confined")?;
    eventually(|| {
        let (sent, arrived) = strangers.count(|| Ok(()))?;
        ensure!(sent > 0 && arrived == sent, "{arrived} of {sent} arrived");
        Ok(())
    })
}

fn number_before(words: &str, text: &str) -> Result<u64> {
    let before = text.split_once(words).map(|(before, _)| before);
    let number = before.and_then(|it| it.split_whitespace().next_back()?.parse().ok());
    number.with_context(|| format!("no number before {words:?}: {text}"))
}

const COUNTER: &str = "nft -f - <<END
flush ruleset
add table strangers
add chain strangers input { type filter hook input priority 0; }
add rule strangers input ip saddr { SOURCES } counter
END";
/// The servers would admit the pod `confined`, but it may not send.
const POLICIES: &str = "
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: servers, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress:
    - from: [{podSelector: {matchLabels: {app: web}}}, {podSelector: {matchLabels: {stranger: confined}}}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: confined, namespace: shop}
spec: {podSelector: {matchLabels: {stranger: confined}}, policyTypes: [Egress]}
";
const POD: &str = "
apiVersion: v1
kind: Pod
metadata: {name: NAME, namespace: shop, labels: {stranger: NAME}}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  containers: [{name: probe, image: 'weft-probe:local', command: [sleep, infinity]}]
";
