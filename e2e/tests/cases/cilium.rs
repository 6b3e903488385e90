//! Cilium's policies, with real packets of pods, hosts and an outside machine.
//!
//! `policy_model`, `random_requests` and `robustness` compare random policies of these kinds.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, ensure};
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::{net::UdpSocket, time::timeout};
use weft_cni::netns::Netns;
use weft_e2e::internal::{
    DNS_ADDRESSES, DNS_MANIFESTS, Dnsmasq, dns_query, resolve, resolve_over_tcp,
};
use weft_fabric::patience::scaled;
use weft_fabric::probe::Family;

use super::domain_names::{must_resolve, record};
use super::host::{Hosts, outside_of, underlay};
use super::inspect::{answers, eventually};
use super::lab::{self, PATIENCE, address};
use super::policy_model::text;
use super::preview::install;
use super::programs::Setting;
use super::witness::{Over, Witness, ask};

pub(super) async fn each_entity_matches_its_own_peers_also_through_a_node_port() -> Result<()> {
    let mut objects = cluster(&[("shop/a", "n1"), ("shop/b", "n2"), ("shop/c", "n1")]);
    let ports = (0..PEERS.len()).map(|at| {
        json!({"name": format!("p{at}"), "port": PORT + at as u16, "nodePort": NODE_PORT + at as u16})
    });
    objects.push(json!({
        "kind": "Service", "metadata": {"name": "b", "namespace": "shop"},
        "spec": {"type": "NodePort", "ipFamilyPolicy": "RequireDualStack", "selector": {"app": "b"}, "ports": Vec::from_iter(ports)},
    }));
    objects.push(json!({
        "kind": "EndpointSlice", "addressType": "IPv4", "endpoints": [{"addresses": [underlay(2, Family::Ipv4)]}],
        "metadata": {"name": "kubernetes", "namespace": "default", "labels": {"kubernetes.io/service-name": "kubernetes"}},
    }));
    lab::run_as(Setting::WithHosts, 2, &text(&objects), async |lab| {
        let [a, b, c] = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        let hosts = Hosts::start(lab).await?;
        let mut witnesses = Vec::new();
        for port in (PORT..).take(PEERS.len()) {
            witnesses.extend(hosts.witnesses(lab, port)?);
            witnesses.push(Witness::start(b.netns(), "b", port)?);
            witnesses.push(Witness::start(c.netns(), "c", port)?);
        }
        let specs = [("a", "egress", "to"), ("b", "ingress", "from")].map(|(app, list, side)| {
            let rules = PEERS.iter().zip(PORT..).map(|(peer, port)| {
                let ports = json!([{"ports": [{"port": port.to_string()}]}]);
                match *peer {
                    "networks" => {
                        json!({format!("{side}CIDR"): ["0.0.0.0/0", "::/0"], "toPorts": ports})
                    }
                    entity => json!({format!("{side}Entities"): [entity], "toPorts": ports}),
                }
            });
            json!({"endpointSelector": {"matchLabels": {"app": app}}, list: Vec::from_iter(rules)})
        });
        objects.push(policy(specs.into()));
        install(lab, &text(&objects), 0).await?;

        let [n1, n2] = [0, 1].map(|at| lab.fabric.nodes()[at].netns());
        let (world, api) = ("world networks", "remote-node cluster kube-apiserver");
        let mut ways = Vec::new();
        for family in Family::ALL {
            let (at_b, (beyond, gateway)) = (address(&b, family)?, outside_of(family));
            let table = [
                (a.netns(), address(&c, family)?, PORT, "cluster"),
                (a.netns(), underlay(1, family), PORT, "host cluster"),
                (a.netns(), hosts.join(1, family), PORT, "host cluster"),
                (a.netns(), underlay(2, family), PORT, api),
                (a.netns(), hosts.join(2, family), PORT, api),
                (a.netns(), beyond, PORT, world),
                (c.netns(), at_b, PORT, "cluster"),
                (n1, at_b, PORT, "remote-node cluster"),
                (
                    n2,
                    at_b,
                    PORT,
                    "host remote-node cluster kube-apiserver world networks",
                ),
                // These two arrive with the address of n1.
                (&hosts.outside, gateway, NODE_PORT, world),
                (c.netns(), underlay(1, family), NODE_PORT, "cluster"),
            ];
            for (from, to, first, open) in table {
                let is_open = |peer: &&str| open.split(' ').any(|it| it == *peer);
                let each = PEERS.iter().zip(first..);
                ways.extend(each.map(|(peer, port)| (from, to, port, is_open(peer))));
            }
        }
        compare(&ways).await?;

        let isolation = "CiliumNetworkPolicy shop/p isolates the receiver";
        answers(&format!("trace shop/c shop/b:{PORT}"), 1, &[isolation]).await?;
        answers(
            &format!("trace shop/c shop/b:{}", PORT + 2),
            0,
            &["specs[1].ingress[2]"],
        )
        .await?;
        let line = [
            "allowed by",
            "CiliumNetworkPolicy shop/p",
            "specs[1].ingress[2]",
        ];
        answers("connections -n shop --from shop/c --to shop/b", 0, &line).await?;
        hosts.stop(lab).await
    })
    .await
}

pub(super) async fn names_of_cilium_open_only_outside_addresses_and_unserved_rules_drop()
-> Result<()> {
    let pods = [
        ("shop/a", "n1"),
        ("shop/b", "n1"),
        ("kube-system/dns", "n1"),
    ];
    let manifests = format!("{}\n---\n{DNS_MANIFESTS}", text(&cluster(&pods)));
    lab::run_as(Setting::WithHosts, 2, &manifests, async |lab| {
        let [a, b, dns] = lab.pods(pods.map(|it| it.0)).await?;
        let hosts = Hosts::start(lab).await?;
        let mut witnesses = Vec::new();
        for port in PORT..PORT + 4 {
            witnesses.push(Witness::start(&hosts.outside, "outside", port)?);
            witnesses.push(Witness::start(b.netns(), "b", port)?);
        }
        let outside = Family::ALL.map(|family| outside_of(family).0);
        let at_b = [address(&b, Family::Ipv4)?, address(&b, Family::Ipv6)?];
        let records = [record("a.b.example.com", outside), record("pod.example.com", at_b)];
        let _server = Dnsmasq::start(&dns, &records)?;
        let on = |at: u16| json!([{"ports": [{"port": (PORT + at).to_string(), "protocol": "TCP"}]}]);
        let mut filtered = on(3);
        filtered[0]["rules"] = json!({"kafka": [{"topic": "orders"}]});
        let sender = json!({
            "endpointSelector": {"matchLabels": {"app": "a"}},
            "egress": [
                {"toServices": [{"k8sService": {"serviceName": "kube-dns", "namespace": "kube-system"}}]},
                {"toFQDNs": [{"matchPattern": "*.example.com"}], "toPorts": on(0)},
                {"toFQDNs": [{"matchPattern": "**.example.com"}], "toPorts": on(1)},
                {"toFQDNs": [{"matchName": "a.b.example.com"}], "toPorts": on(2)},
                {"toEntities": ["all"], "toPorts": filtered},
            ],
            "egressDeny": [{"toEntities": ["world-ipv6"], "toPorts": on(2)}],
        });
        lab.expect("weft has no such proxy");
        install(lab, &format!("{manifests}\n---\n{}", policy(vec![sender])), 0).await?;
        let mut ways = Vec::new();
        for (at, family) in Family::ALL.into_iter().enumerate() {
            for name in ["a.b.example.com", "pod.example.com"] {
                eventually(async || must_resolve(&a, name, family).await).await?;
            }
            for (port, is_open) in (PORT..).zip([false, true, family == Family::Ipv4, false]) {
                ways.extend([(a.netns(), outside[at], port, is_open), (a.netns(), at_b[at], port, false)]);
            }
        }
        compare(&ways).await?;
        let denied = format!("trace shop/a [{}]:{}", outside[1], PORT + 2);
        answers(&denied, 1, &["denies it in specs[0].egressDeny[0]"]).await?;
        let refused = ["denies it in specs[0].egress[4]", "cannot enforce"];
        answers(&format!("trace shop/a shop/b:{}", PORT + 3), 1, &refused).await?;
        answers("status", 0, &["specs[0].egress[4].toPorts[0].rules.kafka"]).await?;
        hosts.stop(lab).await
    })
    .await
}

pub(super) async fn dns_rules_add_up_and_each_query_of_a_connection_is_filtered() -> Result<()> {
    let pods = [
        ("shop/a", "n1"),
        ("shop/b", "n1"),
        ("kube-system/dns", "n2"),
    ];
    let manifests = format!("{}\n---\n{DNS_MANIFESTS}", text(&cluster(&pods)));
    lab::run(2, &manifests, async |lab| {
        let [a, b, dns] = lab.pods(pods.map(|it| it.0)).await?;
        let open = ["a.example.com", "www.example.org", "shared.example"];
        let closed = ["a.b.example.com", "example.com", "elsewhere.example"];
        let records = open.iter().chain(&closed).map(|it| record(it, Family::ALL.map(|it| outside_of(it).0)));
        let _server = Dnsmasq::start(&dns, &Vec::from_iter(records))?;
        let spec = |server: &str, names: Value| {
            let peer = json!({"matchLabels": {"app": server, "io.kubernetes.pod.namespace": "kube-system"}});
            let ports = json!([{"ports": [{"port": "5353"}], "rules": {"dns": names}}]);
            json!({"endpointSelector": {"matchLabels": {"app": "a"}}, "ingress": [{}], "egress": [{"toEndpoints": [peer], "toPorts": ports}]})
        };
        let mut specs = vec![
            spec("dns", json!([{"matchPattern": "*.example.com"}])),
            spec("dns", json!([{"matchName": "WWW.example.org."}, {"matchName": "shared.example"}])),
        ];
        // These rules are for another server. One of them has a lower ticket than the right one.
        specs.extend((0..4).map(|it| {
            spec("other", json!([{"matchPattern": "*.example"}, {"matchName": format!("n{it}.test")}]))
        }));
        // Only isolation denies the other names.
        let mut watching = spec("dns", json!([{"matchName": open[0]}]));
        watching["endpointSelector"]["matchLabels"]["app"] = json!("b");
        watching["enableDefaultDeny"] = json!({"egress": false});
        specs.push(watching);
        install(lab, &format!("{manifests}\n---\n{}", policy(specs)), 0).await?;
        for (service, family) in DNS_ADDRESSES.into_iter().zip(Family::ALL) {
            eventually(async || must_resolve(&b, closed[0], family).await).await?;
            for server in [service, (address(&dns, family)?, 5353).into()] {
                let any = if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
                let socket = a.netns().run(|| std::net::UdpSocket::bind(any))??;
                socket.set_nonblocking(true)?;
                let socket = UdpSocket::from_std(socket)?;
                socket.connect(server).await?;
                for (closed, open) in closed.into_iter().zip(open) {
                    for (name, expected) in [(closed, REFUSED), (open, 0)] {
                        let code = code_for(&socket, &dns_query(name, family)).await?;
                        ensure!(code == expected, "{server} answers {name} with {code}");
                    }
                }
            }
        }
        let (server, query) = (DNS_ADDRESSES[0], dns_query(open[0], Family::Ipv4));
        answers(&format!("trace shop/a {} --probe udp:53", server.ip()), 0, &["egress[0]:dns"]).await?;
        answers(&format!("trace shop/a {server}"), 1, &["isolates the sender"]).await?;
        // Without a controller, no query passes. The next one needs no change of flows.
        lab.kill_weft()?;
        let results = tokio::join!(resolve(&a, server, &query), resolve_over_tcp(&a, server, &query));
        ensure!(results.0.is_err() && results.1.is_err(), "{results:?}");
        lab.restart_weft()?;
        eventually(async || must_resolve(&a, open[0], Family::Ipv4).await).await
    })
    .await
}

/// Sends a query once, and returns the response code.
async fn code_for(socket: &UdpSocket, query: &[u8]) -> Result<u8> {
    let mut answer = [0; 512];
    socket.send(query).await?;
    timeout(scaled(PATIENCE), socket.recv(&mut answer)).await??;
    ensure!(answer[12..query.len()] == query[12..], "another question");
    Ok(answer[3] & 15)
}

/// Returns two nodes, and pods with their nodes. Each pod has its name as the label `app`.
fn cluster(pods: &[(&str, &str)]) -> Vec<Value> {
    let nodes = [1, 2].map(|number| {
        let addresses = lab::underlay(number).map(|it| json!({"type": "InternalIP", "address": it}));
        json!({"kind": "Node", "metadata": {"name": format!("n{number}")}, "status": {"addresses": addresses}})
    });
    let pods = pods.iter().map(|(name, node)| {
        let (namespace, name) = name.split_once('/').unwrap_or_default();
        let metadata = json!({"name": name, "namespace": namespace, "labels": {"app": name}});
        json!({"kind": "Pod", "metadata": metadata, "spec": {"nodeName": node, "containers": []}})
    });
    nodes.into_iter().chain(pods).collect()
}

fn policy(specs: Vec<Value>) -> Value {
    let metadata = json!({"name": "p", "namespace": "shop"});
    json!({"apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy", "metadata": metadata, "specs": specs})
}

/// Opens a connection from each namespace to an address and a port, and compares whether that
/// works. An expected one is repeated, because a busy machine may be late.
async fn compare(ways: &[(&Netns, IpAddr, u16, bool)]) -> Result<()> {
    let attempts = ways
        .iter()
        .map(|it| ask(it.0, Over::Tcp, (it.1, it.2).into()));
    let mut wrong = Vec::new();
    for (at, (way, mut answer)) in ways.iter().zip(join_all(attempts).await).enumerate() {
        let (to, is_open) = (SocketAddr::new(way.1, way.2), way.3);
        if is_open && answer.is_none() {
            answer = ask(way.0, Over::Tcp, to).await;
        }
        wrong.extend((answer.is_some() != is_open).then_some((at, to, answer)));
    }
    ensure!(wrong.is_empty(), "unexpected answers: {wrong:?}");
    Ok(())
}

/// The peers of the rules. Each has its own port, from [`PORT`] on.
const PEERS: [&str; 6] = [
    "host",
    "remote-node",
    "cluster",
    "kube-apiserver",
    "world",
    "networks",
];
/// The response code of DNS.
const REFUSED: u8 = 5;
const PORT: u16 = 8080;
/// The node port that leads to [`PORT`].
const NODE_PORT: u16 = 30_080;
