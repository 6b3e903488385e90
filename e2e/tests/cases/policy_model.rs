//! Random policies and labels: a simple model, `weft trace`, `ofproto/trace` and real packets agree
//! about every pair of pods.
//!
//! `WEFT_SEED` selects other policies, labels and nodes.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::{Context, ensure};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use serde_json::{Value, json};
use weft_cni::link::Mac;
use weft_compiler::{NodeName, View, interpret::interpret, pipeline::TUNNEL_OFPORT};
use weft_e2e::audit;
use weft_expr::{Packet, Symbol};
use weft_fabric::{
    node::{BR_INT, Datapath},
    pod::Pod,
    policy::{self, Subject},
    probe::{Family, Probe, probe_all, reach},
    responder::Transport,
};

use super::{
    lab::{self, Lab, Mode},
    policies::{PROBES, settle},
    random_policies::{self, ACCOUNT},
};

pub(super) async fn random_policies_have_the_effect_that_a_simple_model_predicts()
-> anyhow::Result<()> {
    run(Senders::ByIdentity, 12, false).await
}

pub(super) async fn random_policies_of_all_kinds_combine_as_the_model_predicts()
-> anyhow::Result<()> {
    run(Senders::ByIdentity, 16, true).await
}

pub(super) async fn random_policies_have_the_same_effect_without_identities() -> anyhow::Result<()>
{
    run(Senders::ByAddress, 4, false).await
}

/// How nodes recognize the senders of packets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Senders {
    ByIdentity,
    ByAddress,
}

/// The pods as the model knows them, by `NAMESPACE/NAME`.
pub(super) type Subjects = BTreeMap<&'static str, Subject>;

async fn run(senders: Senders, rounds: u64, has_cilium: bool) -> anyhow::Result<()> {
    let seed: u64 = std::env::var("WEFT_SEED").map_or(Ok(0), |seed| seed.parse())?;
    let mut nodes = ["n1", "n1", "n2", "n2", "n2", "n2"];
    nodes.shuffle(&mut StdRng::seed_from_u64(seed));
    let mut subjects: Subjects = PODS.into_iter().map(|name| (name, subject(name))).collect();
    lab::run(
        2,
        &text(&objects(&subjects, &nodes, senders)),
        async |lab: &mut Lab| {
            let pods = lab.pods(PODS).await?;
            for pod in &pods {
                subjects.get_mut(pod.name()).context("a pod")?.addresses = pod.addresses();
            }
            let one = format!("{}/32", lab::address(&pods[0], Family::Ipv4)?);
            let networks = [
                "10.128.0.0/14",
                "fd77:6566:7400::/64",
                "10.128.0.0/24",
                &one,
            ];
            let networks = networks.map(str::to_owned);
            let has_identities = senders == Senders::ByIdentity && lab.mode == Mode::Full;
            let mut has_used_identities = false;
            for round in 0..ROUNDS_MAX {
                // The first rounds of a seed may have no rule that uses an identity.
                if round >= rounds && (has_used_identities || !has_identities) {
                    break;
                }
                let mut random = StdRng::seed_from_u64(seed.wrapping_add(round));
                let mut policies =
                    random_policies::random(&mut random, &["shop", "office"], &networks);
                if has_cilium {
                    add_cilium(&mut policies, &mut random, &networks);
                }
                let mut subjects = subjects.clone();
                if round % 2 == 1 {
                    relabel(&mut subjects, &mut random);
                }
                let (marker, group) = marker(round);
                let all = text(
                    &[
                        &objects(&subjects, &nodes, senders),
                        &policies[..],
                        &[marker],
                    ]
                    .concat(),
                );
                lab.write("case", Some(&all))?;
                lab.await_group(&group).await?;
                settle(lab).await?;
                forget_cached_flows(lab).await?;
                for node in lab.fabric.nodes() {
                    has_used_identities |= super::identities::peer_flows(node).await?.0 > 0;
                }
                let compared = compare(lab, &pods, &subjects, &policies).await;
                compared.with_context(|| format!("WEFT_SEED={seed}, round {round}: {all}"))?;
            }
            ensure!(has_used_identities == has_identities);
            Ok(())
        },
    )
    .await
}

/// Adds policies of Cilium's kinds. Keeps only one NetworkPolicy, because these decide earlier.
pub(super) fn add_cilium(policies: &mut Vec<Value>, random: &mut StdRng, networks: &[String]) {
    policies.retain(|it| it["kind"] != "NetworkPolicy" || it["metadata"]["name"] == "p0");
    policies.extend(random_policies::of_cilium(
        random,
        &["shop", "office"],
        networks,
    ));
}

/// Returns a policy that selects no pod, and its group. The group shows that weft has read the file
/// with the policy.
pub(super) fn marker(round: impl std::fmt::Display) -> (Value, String) {
    let policy = json!({
        "kind": "NetworkPolicy",
        "metadata": {"name": "marker", "namespace": "shop"},
        "spec": {"podSelector": {"matchLabels": {"round": format!("r{round}")}}},
    });
    (policy, format!("shop: round=r{round}"))
}

/// The userspace datapath of Open vSwitch 3.1.0 updates the wrong one of two cached flows that
/// overlap (`flow_put_on_pmd`, docs/reference/datapaths.md).
pub(super) async fn forget_cached_flows(lab: &Lab) -> anyhow::Result<()> {
    for node in lab.fabric.nodes() {
        if node.datapath() != Datapath::Kernel
            && node.appctl("version", &[]).await?.contains(" 3.1.0")
        {
            lab::flush_datapath(node).await?;
        }
    }
    Ok(())
}

/// Changes or adds a label of one pod, and one of a namespace.
pub(super) fn relabel(subjects: &mut Subjects, random: &mut StdRng) {
    let mut pick = |all: &[&str]| all[random.random_range(..all.len())].to_owned();
    let (pod, namespace) = (pick(&PODS), pick(&["shop", "office"]));
    let [of_pod, of_namespace] =
        ["app", "team"].map(|key| (pick(&[key, key, "other"]), pick(&["x", "y", "z"])));
    for (name, subject) in subjects {
        subject
            .labels
            .extend((*name == pod).then(|| of_pod.clone()));
        let is_in = subject.namespace == namespace;
        subject
            .namespace_labels
            .extend(is_in.then(|| of_namespace.clone()));
    }
}

pub(super) fn subject(name: &str) -> Subject {
    let (namespace, app) = name.split_once('/').unwrap_or_default();
    let team = if namespace == "shop" { "x" } else { "y" };
    let http = (app != "y").then(|| ("http".to_owned(), Transport::Tcp, 80));
    Subject {
        namespace: namespace.to_owned(),
        namespace_labels: [("team".to_owned(), team.to_owned())].into(),
        labels: [("app", app), (ACCOUNT, if app == "z" { "x" } else { "y" })]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        addresses: Vec::new(),
        named_ports: http.into_iter().collect(),
    }
}

/// The Namespaces and Pods.
pub(super) fn objects(subjects: &Subjects, nodes: &[&str], senders: Senders) -> Vec<Value> {
    let mut objects = Vec::new();
    for (number, (name, subject)) in subjects.iter().enumerate() {
        let (namespace, name) = name.split_once('/').unwrap_or_default();
        if name == "x" {
            let metadata = json!({"name": namespace, "labels": subject.namespace_labels});
            objects.push(json!({"kind": "Namespace", "metadata": metadata}));
        }
        let mut labels = subject.labels.clone();
        let account = labels.remove(ACCOUNT);
        let mut metadata = json!({"name": name, "namespace": namespace, "labels": labels});
        if senders == Senders::ByAddress {
            // A pod with a MAC of its own has no identity.
            metadata["annotations"] = json!({"weft.dev/mac": format!("02:00:00:00:01:0{number}")});
        }
        let port = match subject.named_ports.is_empty() {
            true => json!({"containerPort": 80}),
            false => json!({"name": "http", "containerPort": 80}),
        };
        let containers = json!([{"name": "main", "image": "none", "ports": [port]}]);
        let spec = json!({"nodeName": nodes[number], "serviceAccountName": account, "containers": containers});
        objects.push(json!({"kind": "Pod", "metadata": metadata, "spec": spec}));
    }
    objects
}

pub(super) fn text(objects: &[Value]) -> String {
    let documents: Vec<String> = objects.iter().map(ToString::to_string).collect();
    documents.join("\n---\n")
}

async fn compare(
    lab: &Lab,
    pods: &[Arc<Pod>],
    subjects: &Subjects,
    policies: &[Value],
) -> anyhow::Result<()> {
    let compiler = audit::recompute(&lab.fabric, &lab.nb).await?;
    let view = compiler.view();
    let mut ends = BTreeMap::new();
    for pod in pods {
        let port = format!("external_ids:iface-id={}", pod.port());
        let find = ["--bare", "--columns=ofport", "find", "Interface", &port];
        let end = End {
            pod,
            gateway: lab::gateway_mac(pod).await?,
            ofport: pod.node().vsctl(&find).await?.trim().parse()?,
        };
        ends.insert(pod.name(), end);
    }
    for outcome in probe_all(pods, &PROBES).await {
        let (probe, family) = (outcome.probe, outcome.family);
        let (from, to) = (&subjects[&*outcome.from], &subjects[&*outcome.to]);
        let expected = policy::passes(policies, from, to, probe, family == Family::Ipv4);
        let (from, to) = (&ends[&*outcome.from], &ends[&*outcome.to]);
        let by_weft = traced(&view, (from.pod, from.gateway), to.pod, (probe, family))?;
        let (by_switch, trace) = traced_by_switches(from, to, (probe, family)).await?;
        // Many probes run at the same time, and a busy machine may answer one too late.
        let is_reached = outcome.rtt.is_some()
            || expected && reach(from.pod, to.pod, probe, family).await.is_some();
        ensure!(
            [by_weft, by_switch, is_reached] == [expected; 3],
            "expected {expected}, weft trace {by_weft}, ofproto/trace {by_switch}, packets {is_reached}: {outcome:?}\n{trace}\n{}\n{}",
            to.pod.node().appctl("dpctl/dump-conntrack", &[]).await?,
            to.pod.node().appctl("dpctl/dump-flows", &[]).await?
        );
    }
    Ok(())
}

/// A pod, and how it is attached.
struct End<'a> {
    pod: &'a Pod,
    gateway: Mac,
    ofport: u16,
}

/// Returns whether `ofproto/trace` delivers a probe, with the trace of the last node.
async fn traced_by_switches(
    from: &End<'_>,
    to: &End<'_>,
    (probe, family): (Probe, Family),
) -> anyhow::Result<(bool, String)> {
    let (six, ip, echo) = match family {
        Family::Ipv4 => ("", "nw", "icmp_type=8"),
        Family::Ipv6 => ("6", "ipv6", "icmpv6_type=128"),
    };
    let protocol = match probe {
        Probe::Icmp => format!("icmp{six},{echo}"),
        Probe::Tcp(port) => format!("tcp{six},tcp_dst={port}"),
        Probe::Udp(port) => format!("udp{six},udp_dst={port}"),
    };
    let (source, target) = (
        lab::address(from.pod, family)?,
        lab::address(to.pod, family)?,
    );
    let packet = format!("{protocol},{ip}_src={source},{ip}_dst={target},nw_ttl=64");
    let of_network = format!(
        "{packet},in_port={},dl_vlan=1,dl_src={},dl_dst={}",
        to.ofport,
        to.gateway,
        to.pod.attached().mac
    );
    let packet = format!("{packet},dl_dst={}", from.gateway);
    let (near, far) = (from.pod.node(), to.pod.node());
    let flow = format!(
        "{packet},in_port={},dl_src={}",
        from.ofport,
        from.pod.attached().mac
    );
    let mut trace = near.appctl("ofproto/trace", &[BR_INT, &flow]).await?;
    if trace.contains(&format!("output:{TUNNEL_OFPORT}")) {
        let written = |bits: &str| {
            let (_, rest) = trace.rsplit_once(&format!("{bits} is now "))?;
            u64::from_str_radix(rest.lines().next()?.trim_start_matches("0x"), 16).ok()
        };
        let key = written("TUN_ID[0..23]").with_context(|| format!("no key in {trace}"))?;
        let identity = written("ETH_SRC[32..47]").zip(written("ETH_SRC[0..31]"));
        let sender = identity.map_or(from.pod.attached().mac, |(high, low)| {
            Mac(weft_expr::Mac::from_bits(high << 32 | low).0)
        });
        let (one, other) = (near.encapsulation(), far.encapsulation());
        let flow = format!(
            "{packet},in_port={TUNNEL_OFPORT},tun_src={one},tun_dst={other},tun_id={key},dl_src={sender}"
        );
        trace = far.appctl("ofproto/trace", &[BR_INT, &flow]).await?;
    } else if trace.contains(&format!("output port is {}\n", from.ofport)) {
        // Another pod network carries the packet.
        trace = far.appctl("ofproto/trace", &[BR_INT, &of_network]).await?;
    }
    Ok((
        trace.contains(&format!("output port is {}\n", to.ofport)),
        trace,
    ))
}

/// Returns whether the interpreter of `weft trace` delivers a probe.
fn traced(
    view: &View<'_>,
    (from, gateway): (&Pod, Mac),
    to: &Pod,
    (probe, family): (Probe, Family),
) -> anyhow::Result<bool> {
    let (source, target) = (lab::address(from, family)?, lab::address(to, family)?);
    let mut packet = Packet::new();
    packet.set(Symbol::EthSrc, from.attached().mac.0);
    packet.set(Symbol::EthDst, gateway.0);
    packet.set(Symbol::IpTtl, 64u8);
    let (kind, of_source, of_target) = match family {
        Family::Ipv4 => (0x0800u16, Symbol::Ip4Src, Symbol::Ip4Dst),
        Family::Ipv6 => (0x86dd, Symbol::Ip6Src, Symbol::Ip6Dst),
    };
    packet.set(Symbol::EthType, kind);
    packet.set(of_source, source);
    packet.set(of_target, target);
    let (protocol, field, value) = match (probe, family) {
        (Probe::Icmp, Family::Ipv4) => (1u8, Symbol::Icmp4Type, 8u16),
        (Probe::Icmp, Family::Ipv6) => (58, Symbol::Icmp6Type, 128),
        (Probe::Tcp(port), _) => (6, Symbol::TcpDst, port),
        (Probe::Udp(port), _) => (17, Symbol::UdpDst, port),
    };
    packet.set(Symbol::IpProto, protocol);
    packet.set(field, value);
    let (switch, _) = view.find_port(from.port()).context("a port")?;
    let node = NodeName::from(from.node().name());
    let outcome = interpret(view, &node, switch, from.port(), &packet);
    Ok(outcome
        .deliveries
        .iter()
        .any(|delivery| *delivery.port == *to.port()))
}

pub(super) const PODS: [&str; 6] = [
    "shop/x", "shop/y", "shop/z", "office/x", "office/y", "office/z",
];
/// Limit for the rounds that wait for a rule with an identity.
const ROUNDS_MAX: u64 = 40;
