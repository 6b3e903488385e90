//! weft enforces policy beside another pod network (`beside/network.rs`).

mod kinds;
mod lifecycle;
pub(super) mod network;
mod pods;

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use weft_cni::link::Mac;
use weft_fabric::tap::Tap;
use weft_schema::service::HAIRPIN;

pub(super) use self::kinds::*;
pub(super) use self::lifecycle::*;
use self::network::{are_denied, gateway, install, proxy, reaches, service, service_manifest};
use self::pods::Pod;
pub(super) use self::pods::Scheduler;
use super::inspect::{answer_with, answers};
use super::lab::{DIRECTORY, sh, underlay};
use super::packet;
use super::witness::{self, Over, Witness};

/// `a` and `d` may reach only `b` and `e`, which accept only them. `c` and `f` have no policy.
const PODS: [(&str, u8); 6] = [("a", 1), ("b", 1), ("c", 1), ("d", 2), ("e", 2), ("f", 2)];

const POLICIES: &str = "---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: clients, namespace: shop}
spec:
  podSelector: {matchExpressions: [{key: app, operator: In, values: [a, d]}]}
  policyTypes: [Ingress, Egress]
  egress: [{to: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [b, e]}]}}]}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: servers, namespace: shop}
spec:
  podSelector: {matchExpressions: [{key: app, operator: In, values: [b, e]}]}
  ingress: [{from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [a, d]}]}}]}]
";

/// Returns the policies, and a Service for each pod. Its number is the pod's position, from 1.
fn shop() -> String {
    let services = (1..)
        .zip(PODS)
        .map(|(number, pod)| service_manifest(number, pod.0));
    String::from_iter(services) + POLICIES
}

async fn start_all(lab: &super::lab::Lab) -> Result<[Pod; 6]> {
    let mut pods = Vec::new();
    for (number, (name, node)) in (1..).zip(PODS) {
        let mappings = ["tcp", "udp"].map(
            |it| json!({"hostPort": 8000 + u16::from(number), "containerPort": 80, "protocol": it}),
        );
        let capabilities = match name {
            "b" | "c" => json!({"portMappings": mappings}),
            _ => json!({}),
        };
        let pod = Pod::start_with(lab, name, node, capabilities).await?;
        proxy(lab, number, pod.addresses)?;
        pods.push(pod);
    }
    pods.try_into().ok().context("six pods")
}

pub(super) async fn policies_hold_beside_a_bridge_and_a_routed_network() -> Result<()> {
    network::run(&PODS, &shop(), async |lab| {
        install(lab).await?;
        let [a, b, c, d, e, f] = &start_all(lab).await?;
        let outside = network::outside(lab).await?;
        let hosts = [0, 1].map(|it| lab.fabric.nodes()[it].netns());
        let _host = Witness::start_at(hosts[0], "n1", 80, &[gateway(1), underlay(1)].concat())?;
        let _outside = Witness::start(&outside, "outside", 80)?;
        lab.flows_are_as_computed().await?;

        for (from, to, name, number) in [
            (a, b, "b", 2),
            (d, e, "e", 5),
            (a, e, "e", 5),
            (d, b, "b", 2),
            (c, f, "f", 6),
        ] {
            reaches(from.netns(), (to.addresses, 80), (name, from.addresses)).await?;
            reaches(from.netns(), (service(number), 80), (name, from.addresses)).await?;
            for to in [to.addresses, service(number)] {
                witness::is_seen(from.netns(), Over::Fragments, (to, 80), from.addresses).await?;
            }
        }
        let hairpin = [HAIRPIN.0.into(), HAIRPIN.1.into()];
        reaches(a.netns(), (service(1), 80), ("a", hairpin)).await?;
        reaches(d.netns(), (service(4), 80), ("d", hairpin)).await?;
        // The kubelet, and a pod's own host.
        for (node, to, name) in [(1, a, "a"), (1, b, "b"), (2, e, "e")] {
            let host = hosts[usize::from(node) - 1];
            reaches(host, (to.addresses, 80), (name, gateway(node))).await?;
        }
        reaches(a.netns(), (gateway(1), 80), ("n1", a.addresses)).await?;
        reaches(c.netns(), (underlay(9), 80), ("outside", underlay(1))).await?;
        // Without a policy, a node port and a host port work as before.
        reaches(&outside, (underlay(1), 30_003), ("c", gateway(1))).await?;
        reaches(&outside, (underlay(1), 8003), ("c", underlay(9))).await?;
        are_denied(&[
            (a.netns(), c.addresses, 80),
            (a.netns(), f.addresses, 80),
            (a.netns(), service(6), 80),
            (a.netns(), underlay(9), 80),
            (c.netns(), b.addresses, 80),
            (c.netns(), service(5), 80),
            (f.netns(), e.addresses, 80),
            (b.netns(), a.addresses, 80),
            (hosts[1], b.addresses, 80),
            // These arrive with the same source address as the kubelet's probes.
            (&outside, underlay(1), 30_002),
            (&outside, underlay(2), 30_005),
            (c.netns(), underlay(1), 30_002),
            (&outside, underlay(1), 8002),
        ])
        .await?;
        // The host cuts these fragments itself, from a datagram that it forwards.
        let mut seen = Tap::open(e.netns(), "eth0")?;
        for to in underlay(2).map(|it| SocketAddr::new(it, 30_005)) {
            ensure!(
                witness::ask(&outside, Over::Fragments, to).await.is_none(),
                "fragments to {to}"
            );
        }
        ensure!(
            !has_seen(&mut seen, d, e, b"whowhowho").await?,
            "a fragment has arrived"
        );

        commands_show_where_weft_ends().await?;

        reaches(hosts[1], (c.addresses, 80), ("c", underlay(2))).await?;
        lab.write(
            "suggested",
            Some(&suggestions_and_previews_use_the_record().await?),
        )?;
        lab.await_group("shop: app=f").await?;
        lab.flows_are_as_computed().await?;
        are_denied(&[(f.netns(), c.addresses, 80)]).await?;
        reaches(c.netns(), (service(6), 80), ("f", c.addresses)).await?;
        reaches(hosts[1], (c.addresses, 80), ("c", underlay(2))).await?;
        reaches(&outside, (underlay(1), 30_003), ("c", gateway(1))).await
    })
    .await
}

async fn commands_show_where_weft_ends() -> Result<()> {
    let other = "other pod network";
    for (command, status, part) in [
        ("trace shop/a shop/b:80 --send", 0, "listens"),
        ("trace shop/a shop/s5:80 --send --family ipv6", 0, "listens"),
        ("trace shop/c shop/f:81 --send", 1, "listens"),
        ("pod shop/pending", 2, "has assigned its address"),
        ("trace 10.128.0.1 shop/b:80", 1, "masquerades clients"),
        ("trace shop/c 172.30.0.1:30002", 0, "kube-proxy passes"),
    ] {
        answers(command, status, &[part]).await?;
    }
    let command = ["connections", "--to", "shop/b", "--verdict", "denied"];
    let denied = answer_with(&command, 0, &["outside"]).await?;
    ensure!(!denied.contains("allowed now"), "{denied}");
    answers(
        "status",
        0,
        &["No problems (2 nodes, 6 pods, 6 Services)", other],
    )
    .await?;
    answers("doctor", 0, &["Nodes: 2 of 2 work", other]).await?;
    answers(
        "trace shop/a shop/s5:80",
        0,
        &["Delivered to shop/e on n2", other],
    )
    .await?;
    answers(
        "trace shop/a shop/f:80",
        1,
        &["Dropped on n1", "shop/clients"],
    )
    .await?;
    answers(
        "trace shop/c shop/e:80",
        1,
        &["Dropped on n2", "shop/servers"],
    )
    .await?;
    answers(
        "trace shop/c 172.30.0.9:80",
        0,
        &["Leaves weft", "n1", other],
    )
    .await?;
    answers("trace node/n1 shop/b:80", 0, &["Delivered to shop/b on n1"]).await?;
    answers(
        "trace node/n2 shop/b:80",
        1,
        &["Dropped on n1", "shop/servers"],
    )
    .await?;
    answers(
        "trace 172.30.0.9 node/n1:30002",
        3,
        &["Not known", "kube-proxy"],
    )
    .await?;
    answers(
        "connections --from shop/a --verdict allowed",
        0,
        &["shop/a", "shop/e"],
    )
    .await?;
    answers(
        "connections --from shop/c --verdict allowed",
        0,
        &["shop/c", "172.30.0.9"],
    )
    .await?;
    answers(
        "connections --to shop/e --verdict denied",
        0,
        &["shop/c", "shop/e"],
    )
    .await
}

/// Returns the suggested policies.
async fn suggestions_and_previews_use_the_record() -> Result<String> {
    let sources = format!(
        "--manifests {DIRECTORY} --socket /run/weft/status.sock --set mode=policy-only --set clusterCIDRs={}",
        super::preview::NETWORKS.join(",")
    );
    // The preview of the result has no end for a client with the address of a gateway.
    let parts = [
        "name: recorded-c",
        "10.128.0.1/32",
        "172.30.0.2/32",
        "name: recorded-f",
        "# shop/c",
        "not compared",
    ];
    let suggest = format!("suggest shop {sources}");
    answers(&suggest, 3, &parts).await?;
    let closed = "{kind: NetworkPolicy, metadata: {name: f, namespace: shop}, spec: {podSelector: {matchLabels: {app: f}}}}";
    std::fs::write("/run/weft/closed.yaml", closed)?;
    let preview = format!("preview -f /run/weft/closed.yaml {sources}");
    answers(
        &preview,
        1,
        &["recorded connections break", "shop/c", "shop/f"],
    )
    .await?;
    super::preview::output(&suggest).await
}

/// Returns whether a frame with this text has reached a pod. An allowed request of `client` follows
/// it, and shows that it would have arrived by now.
async fn has_seen(tap: &mut Tap, client: &Pod, pod: &Pod, text: &[u8]) -> Result<bool> {
    // With a cached flow, the request would overtake a frame that waits for `ovs-vswitchd`.
    super::lab::flush_datapath(&pod.node).await?;
    let last = super::lab::token();
    let socket = client
        .netns()
        .run(|| std::net::UdpSocket::bind("0.0.0.0:0"))??;
    socket.send_to(&last, (pod.addresses[0], 80))?;
    let read = async {
        loop {
            let frame = tap.next().await?;
            if [text, &last]
                .iter()
                .any(|it| packet::contains(&frame.bytes, it))
            {
                return anyhow::Ok(packet::contains(&frame.bytes, text));
            }
        }
    };
    tokio::time::timeout(weft_fabric::patience::scaled(super::lab::PATIENCE), read).await?
}

fn mac_of(pod: &Pod) -> Result<Mac> {
    let text = sh(pod.netns(), "ip -br link show eth0 | awk '{ print $3 }'")?;
    Ok(text.trim().parse()?)
}

pub(super) async fn a_pod_cannot_forge_the_tags_or_marks_of_the_filters_or_an_address() -> Result<()>
{
    let pods = [("a", 1), ("b", 1), ("c", 1)];
    network::run(&pods, POLICIES, async |lab| {
        // This pod is not covered, so the bridge takes all its frames.
        let stranger = Pod::start(lab, "stranger", 1).await?;
        std::fs::remove_file(stranger.node.directory().join("cni/results").join(&stranger.container.id))?;
        install(lab).await?;
        let (a, b, c) = (Pod::start(lab, "a", 1).await?, Pod::start(lab, "b", 1).await?, Pod::start(lab, "c", 1).await?);
        reaches(a.netns(), (b.addresses, 80), ("b", a.addresses)).await?;
        let mut seen = Tap::open(b.netns(), "eth0")?;
        let frame = |(mac, address): (Mac, IpAddr), tags: &[u16], text: &[u8]| {
            let datagram = packet::udp(address, b.addresses[0], 64, 80, text);
            let mut bytes = packet::ethernet(mac, mac_of(&b)?, 0x0800, &datagram);
            bytes.splice(12..12, tags.iter().flat_map(|it| [[0x81, 0], it.to_be_bytes()].concat()));
            anyhow::Ok(bytes)
        };
        let of = |pod: &Pod| anyhow::Ok((mac_of(pod)?, pod.addresses[0]));

        Tap::open(a.netns(), "eth0")?.send(&frame(of(&a)?, &[], b"honest")?).await?;
        ensure!(has_seen(&mut seen, &a, &b, b"honest").await?, "a correct frame is lost");
        let (own, host) = (of(&c)?, (mac_of(&c)?, gateway(1)[0]));
        let sender = Tap::open(c.netns(), "eth0")?;
        for source in [own, host, (own.0, a.addresses[0]), of(&a)?] {
            for tags in [&[][..], &[0], &[1], &[2], &[1, 2]] {
                sender.send(&frame(source, tags, b"forged")?).await?;
            }
        }
        let sender = Tap::open(stranger.netns(), "eth0")?;
        for tags in [&[][..], &[0], &[1], &[2], &[2, 2]] {
            sender.send(&frame((mac_of(&stranger)?, gateway(1)[0]), tags, b"forged")?).await?;
        }
        ensure!(!has_seen(&mut seen, &a, &b, b"forged").await?, "a forged frame has arrived");

        // A pod without a policy receives packets for groups, but none for another address.
        let mut seen = Tap::open(c.netns(), "eth0")?;
        for (to, arrives) in [([224, 0, 0, 1].into(), true), ([255; 4].into(), true), (b.addresses[0], false)] {
            let text = super::lab::token();
            let datagram = packet::udp(stranger.addresses[0], to, 64, 80, &text);
            sender.send(&packet::ethernet(mac_of(&stranger)?, mac_of(&c)?, 0x0800, &datagram)).await?;
            ensure!(has_seen(&mut seen, &stranger, &c, &text).await? == arrives, "a packet to {to}, arrives: {arrives}");
        }

        // With the mark of a checked frame, `a` would skip its egress rule.
        let mark = "nft 'add table inet t; add chain inet t out { type filter hook output priority 0; }; \
                    add rule inet t out meta mark set 0x77656674'";
        sh(a.netns(), mark)?;
        reaches(a.netns(), (b.addresses, 80), ("b", a.addresses)).await?;
        are_denied(&[(a.netns(), c.addresses, 80), (a.netns(), stranger.addresses, 80)]).await?;

        // A pod without a report counts as a peer by its status, and has no policy itself.
        let status = format!("podIPs: [{{ip: {}}}, {{ip: '{}'}}]", stranger.addresses[0], stranger.addresses[1]);
        are_denied(&[(stranger.netns(), b.addresses, 80)]).await?;
        lab.write("d", Some(&network::manifest("d", 1, &status)))?;
        reaches(stranger.netns(), (b.addresses, 80), ("b", stranger.addresses)).await?;
        answers("status", 0, &["1 pod is not covered", "shop/d"]).await?;
        answers("trace shop/b shop/d:80", 0, &["shop/d", "not covered"]).await
    })
    .await
}
