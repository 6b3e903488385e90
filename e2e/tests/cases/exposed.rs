//! Services for hosts and for clients outside the cluster: which endpoint answers, and which client
//! address it sees.
//!
//! ```text
//! outside 198.51.100.9 ── n1 ═ underlay ═ n2        pods a on n1, b on n2; a witness in each, and on each host
//! ```

use std::{
    fmt::Write,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use anyhow::{Context, ensure};
use tokio::{
    net::{TcpListener, TcpSocket},
    time::timeout,
};
use weft_cni::netns::Netns;
use weft_fabric::{
    host::{Networks, OUTSIDE},
    patience::scaled,
    pod::Pod,
    probe::{Family, Probe},
    tap::{Direction, Tap},
};

use super::{
    host::{Hosts, must_see, outside_of, restart_switch, set_up_with, underlay},
    lab::{self, Lab, PATIENCE, address, manifests},
    packet::{contains, parse_opening},
    policy_changes::{self, QUIET, connect_to},
    programs::Setting,
    refusal::is_refused,
    services::{echo, exchange},
    witness::{Over, Witness, ask},
};

/// Port on which the witnesses listen.
const PORT: u16 = 8080;

/// A dual-stack Service with one endpoint, port 80 over TCP and UDP, and the same node port for
/// both.
struct Exposed<'a> {
    name: &'a str,
    /// Node of the endpoint.
    node: &'a str,
    endpoint: [IpAddr; 2],
    /// Last byte of its cluster and external addresses. The node port is 30,000 plus this number.
    number: u8,
    policy: &'a str,
}

impl Exposed<'_> {
    fn yaml(&self) -> String {
        let Exposed {
            name,
            node,
            number,
            policy,
            ..
        } = self;
        let [cluster, external] = [self.cluster(), self.external()]
            .map(|all| all.map(|address| format!("\"{address}\"")).join(", "));
        let mut ports = String::new();
        let mut targets = String::new();
        for (name, protocol) in [("t", "TCP"), ("u", "UDP")] {
            let node_port = self.node_port();
            let _ = writeln!(
                ports,
                "  - {{name: {name}, port: 80, protocol: {protocol}, nodePort: {node_port}}}"
            );
            let _ = writeln!(
                targets,
                "- {{name: {name}, port: {PORT}, protocol: {protocol}}}"
            );
        }
        // Even numbers get their external addresses as load balancers, odd ones from `externalIPs`.
        let (annotations, kind) = match number % 2 {
            0 => {
                let addresses = self.external().map(|address| address.to_string());
                let key = "weft.dev/load-balancer-ip";
                let annotation = format!("{key}: \"{}\"", addresses.join(","));
                (annotation, "type: LoadBalancer".to_owned())
            }
            _ => (
                String::new(),
                format!("type: NodePort\n  externalIPs: [{external}]"),
            ),
        };
        let mut text = format!(
            "apiVersion: v1\nkind: Service\nmetadata:\n  name: {name}\n  namespace: shop\n  annotations: {{{annotations}}}\nspec:\n  {kind}\n  ipFamilyPolicy: RequireDualStack\n  clusterIPs: [{cluster}]\n  externalTrafficPolicy: {policy}\n  ports:\n{ports}"
        );
        for (endpoint, family) in self.endpoint.iter().zip(["IPv4", "IPv6"]) {
            let _ = write!(
                text,
                "---\napiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\nmetadata:\n  name: {name}-{number}-{lower}\n  namespace: shop\n  labels: {{kubernetes.io/service-name: {name}}}\naddressType: {family}\nports:\n{targets}endpoints:\n- {{addresses: [\"{endpoint}\"], nodeName: {node}}}\n",
                lower = family.to_lowercase(),
            );
        }
        text
    }

    fn cluster(&self) -> [IpAddr; 2] {
        both(
            &format!("10.96.7.{}", self.number),
            &format!("fd77:6566:7400:3::7{:02x}", self.number),
        )
    }

    fn external(&self) -> [IpAddr; 2] {
        both(
            &format!("192.0.2.{}", self.number),
            &format!("2001:db8:2::{:x}", self.number),
        )
    }

    fn node_port(&self) -> u16 {
        30_000 + u16::from(self.number)
    }
}

fn both(ipv4: &str, ipv6: &str) -> [IpAddr; 2] {
    [ipv4, ipv6].map(|text| text.parse().expect("an address"))
}

fn of(family: Family, addresses: [IpAddr; 2]) -> IpAddr {
    let mut addresses = addresses.into_iter();
    let found = addresses.find(|address| Family::of(*address) == family);
    found.expect("one of each family")
}

/// Runs a case in a lab with the pods `a` on n1 and `b` on n2, and with the host networks set up.
async fn with_services(
    case: impl AsyncFnOnce(&mut Lab, &Hosts, [Arc<Pod>; 2]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let yaml = manifests(&[("shop", &[])], &[("shop/a", "n1"), ("shop/b", "n2")]);
    lab::run_as(Setting::WithHosts, 2, &yaml, async |lab| {
        let pods = lab.pods(["shop/a", "shop/b"]).await?;
        let hosts = Hosts::start(lab).await?;
        case(lab, &hosts, pods).await?;
        lab.write("services", None)?;
        hosts.stop(lab).await
    })
    .await
}

async fn expose(lab: &Lab, services: &[&Exposed<'_>]) -> anyhow::Result<()> {
    let texts: Vec<String> = services.iter().map(|service| service.yaml()).collect();
    lab.write("services", Some(&texts.join("---\n")))?;
    // One transaction creates all rows, so it is enough to wait for the last.
    let last = services.last().context("no service")?;
    let (name, [vip, _], [endpoint, _]) = (last.name, last.cluster(), last.endpoint);
    let is = format!("vips:\"{vip}:80\"=\"{endpoint}:{PORT}\"");
    lab.nbctl(&format!("wait-until load_balancer shop/{name}:tcp {is}"))
        .await?;
    lab.flows_are_as_computed().await
}

/// If the Service appeared meanwhile, the switch would balance the packet past the pod's policies.
pub(super) async fn a_host_returns_no_packet_of_a_pod_for_an_unknown_service() -> anyhow::Result<()>
{
    with_services(async |_, hosts, [a, _]| {
        let tap = Tap::open(a.node().netns(), "weft0")?;
        let socket = a.netns().run(|| std::net::UdpSocket::bind("[::]:0"))??;
        for to in ["10.96.7.1", "fd77:6566:7400:3::701", "192.0.2.1"] {
            let (to, token): (IpAddr, _) = (to.parse()?, lab::token());
            // After a reply the host knows its neighbour, and has forwarded all earlier packets.
            let ping = async || {
                a.ping(hosts.join(1, Family::of(to)))
                    .await
                    .context("a ping")
            };
            super::inspect::eventually(ping).await?;
            socket.send_to(&token, (to, 80))?;
            let arrived = tap
                .receive(scaled(PATIENCE), |it| contains(it, &token))
                .await;
            arrived.context("control: the packet reaches the host")?;
            super::inspect::eventually(ping).await?;
            for frame in tap.pending()? {
                let is_returned = frame.direction == Direction::Out
                    && parse_opening(&frame.bytes).is_some_and(|it| it.2 == token);
                ensure!(!is_returned, "the host has returned the packet for {to}");
            }
        }
        Ok(())
    })
    .await
}

/// kube-vip gives the node the address of a load balancer, and NodeLocal DNSCache a cluster
/// address.
pub(super) async fn services_work_beside_programs_that_give_the_node_their_addresses()
-> anyhow::Result<()> {
    with_services(async |lab, hosts, [a, b]| {
        let n1 = Arc::clone(&lab.fabric.nodes()[0]);
        let _witness = Witness::start(a.netns(), "a", PORT)?;
        let endpoint = [address(&a, Family::Ipv4)?, address(&a, Family::Ipv6)?];
        let service = |name, number, policy| Exposed {
            name,
            node: "n1",
            endpoint,
            number,
            policy,
        };
        let (any, near) = (service("any", 2, "Cluster"), service("near", 4, "Local"));
        expose(lab, &[&any, &near]).await?;
        let link_local = "169.254.20.10".parse()?;
        let cached = [&any.cluster()[..], &[link_local]].concat();
        for own in [&any.external()[..], &near.external(), &cached].concat() {
            let words = ["address", "add", &own.to_string(), "dev", OUTSIDE];
            n1.run("ip", &words).await?;
        }
        let rules = async || n1.run("sh", &["-c", "ip rule; ip -6 rule"]).await;
        let (before, mut all) = (rules().await?, Vec::new());
        for _ in 0..2 {
            set_up_with(&n1, &["--external-cidr=192.0.2.0/24,2001:db8:2::/64"])?;
            all.push(rules().await?);
        }
        ensure!(
            all[0] == all[1],
            "the second set-up changed the rules: {all:?}"
        );
        let _cache = Witness::start_at(n1.netns(), "cache", 80, &cached)?;
        let to = SocketAddr::new(link_local, 80);
        must_see(a.netns(), to, ("cache", endpoint[0])).await?;
        for family in Family::ALL {
            let ((beyond, _), join1) = (outside_of(family), hosts.join(1, family));
            let cluster = of(family, any.cluster());
            for (from, to, expected) in [
                (&hosts.outside, any.external(), ("a", join1)),
                (&hosts.outside, near.external(), ("a", beyond)),
                (n1.netns(), any.external(), ("a", join1)),
                (n1.netns(), any.cluster(), ("cache", cluster)),
                (b.netns(), any.cluster(), ("a", address(&b, family)?)),
            ] {
                must_see(from, SocketAddr::new(of(family, to), 80), expected).await?;
            }
        }
        set_up_with(&n1, &[])?;
        let after = rules().await?;
        ensure!(after == before, "before:\n{before}after:\n{after}");
        Ok(())
    })
    .await
}

pub(super) async fn services_are_reached_from_hosts_and_outside_and_see_the_right_client_address()
-> anyhow::Result<()> {
    with_services(async |lab, hosts, [a, b]| {
        let [n1, n2] = [0, 1].map(|index| Arc::clone(&lab.fabric.nodes()[index]));
        let mut witnesses = hosts.witnesses(lab, PORT)?;
        let mut at = Vec::new();
        for (pod, name) in [(&a, "a"), (&b, "b")] {
            witnesses.push(Witness::start(pod.netns(), name, PORT)?);
            let [one, other] = Family::ALL;
            at.push([address(pod, one)?, address(pod, other)?]);
        }
        let host = |number| Family::ALL.map(|family| underlay(number, family));
        let service = |name, node, endpoint, number, policy| Exposed {
            name,
            node,
            endpoint,
            number,
            policy,
        };
        let to_a = service("to-a", "n1", at[0], 1, "Cluster");
        let to_b = service("to-b", "n2", at[1], 2, "Cluster");
        let to_n1 = service("to-n1", "n1", host(1), 3, "Cluster");
        let to_n2 = service("to-n2", "n2", host(2), 4, "Cluster");
        let near_a = service("near-a", "n1", at[0], 5, "Local");
        let near_b = service("near-b", "n2", at[1], 6, "Local");
        let near_n1 = service("near-n1", "n1", host(1), 7, "Local");
        let all = [&to_a, &to_b, &to_n1, &to_n2, &near_a, &near_b, &near_n1];
        expose(lab, &all).await?;
        traces_follow_outside_clients().await?;
        for before in ["", "the switch was killed", "the set-up ran again"] {
            match before {
                "" => {}
                "the switch was killed" => restart_switch(lab, &n1).await?,
                _ => {
                    n1.set_up_host(&Networks::default(), scaled(PATIENCE))
                        .await?;
                }
            }
            for family in Family::ALL {
                let [host1, host2] = [1, 2].map(|number| underlay(number, family));
                let [join1, join2] = [1, 2].map(|number| hosts.join(number, family));
                let at_a = address(&a, family)?;
                let (beyond, gateway) = outside_of(family);
                let (ipv4, ipv6) = weft_schema::service::MASQUERADE;
                let masquerade = of(family, [ipv4.into(), ipv6.into()]);
                let cluster = |it: &Exposed<'_>| SocketAddr::new(of(family, it.cluster()), 80);
                let external = |it: &Exposed<'_>| SocketAddr::new(of(family, it.external()), 80);
                let by = |node: IpAddr, it: &Exposed<'_>| SocketAddr::new(node, it.node_port());
                let outside = &hosts.outside;
                for (from, to, expected) in [
                    // From a host, or a pod on the host network.
                    (n1.netns(), cluster(&to_a), ("a", join1)),
                    (n1.netns(), cluster(&to_b), ("b", join1)),
                    (n1.netns(), cluster(&to_n1), ("n1", masquerade)),
                    (n1.netns(), cluster(&to_n2), ("n2", host1)),
                    (n1.netns(), by(host1, &to_b), ("b", join1)),
                    (n2.netns(), by(host1, &to_a), ("a", join1)),
                    (n2.netns(), external(&to_a), ("a", join2)),
                    // The policy Local does not apply to clients in the cluster, even if their node
                    // has no endpoint.
                    (n1.netns(), external(&near_b), ("b", join1)),
                    (n2.netns(), external(&near_a), ("a", join2)),
                    (n1.netns(), by(host1, &near_b), ("b", join1)),
                    (n1.netns(), by(host1, &near_n1), ("n1", masquerade)),
                    // From a pod to endpoints on hosts.
                    (a.netns(), cluster(&to_n1), ("n1", at_a)),
                    (a.netns(), cluster(&to_n2), ("n2", host1)),
                    (b.netns(), cluster(&to_n1), ("n1", host2)),
                    (a.netns(), by(host1, &near_a), ("a", join1)),
                    // From outside, through any node. With the policy Local, which keeps the
                    // source, only through the endpoint's node.
                    (outside, by(gateway, &to_a), ("a", join1)),
                    (outside, by(gateway, &to_b), ("b", join1)),
                    (outside, by(host2, &to_a), ("a", join2)),
                    (outside, by(gateway, &to_n1), ("n1", masquerade)),
                    (outside, by(gateway, &to_n2), ("n2", host1)),
                    (outside, external(&to_b), ("b", join1)),
                    (outside, by(gateway, &near_a), ("a", beyond)),
                    (outside, by(host2, &near_b), ("b", beyond)),
                    (outside, external(&near_a), ("a", beyond)),
                    (outside, by(gateway, &near_n1), ("n1", beyond)),
                    (outside, external(&near_n1), ("n1", beyond)),
                    (n2.netns(), by(host1, &near_n1), ("n1", host2)),
                ] {
                    must_see(from, to, expected)
                        .await
                        .with_context(|| format!("{before}: {to}"))?;
                }
            }
            let without_endpoint = SocketAddr::new(outside_of(Family::Ipv4).1, near_b.node_port());
            let answer = ask(&hosts.outside, Over::Tcp, without_endpoint).await;
            ensure!(
                answer.is_none(),
                "{answer:?} answers on a node without endpoint"
            );
        }
        Ok(())
    })
    .await
}

pub(super) async fn only_clients_in_the_source_ranges_reach_a_load_balancer_address()
-> anyhow::Result<()> {
    with_services(async |lab, hosts, [a, b]| {
        let [n1, n2] = [0, 1].map(|index| Arc::clone(&lab.fabric.nodes()[index]));
        let _witness = Witness::start(a.netns(), "a", PORT)?;
        let service = |name, number, policy| {
            anyhow::Ok(Exposed {
                name,
                node: "n1",
                endpoint: [address(&a, Family::Ipv4)?, address(&a, Family::Ipv6)?],
                number,
                policy,
            })
        };
        let (open, near) = (service("open", 2, "Cluster")?, service("near", 4, "Local")?);
        let closed = service("closed", 6, "Cluster")?;
        // The first two admit the outside host. The last admits n2 and the pod on it.
        let beyond = Family::ALL.map(|family| outside_of(family).0);
        let host2 = Family::ALL.map(|family| underlay(2, family));
        let inside = [&host2[..], &[address(&b, Family::Ipv4)?, address(&b, Family::Ipv6)?]].concat();
        let mut yaml = format!(
            "kind: Node\nmetadata: {{name: n2}}\nstatus: {{addresses: [{{type: InternalIP, address: '{}'}}, {{type: InternalIP, address: '{}'}}]}}\n",
            host2[0], host2[1]
        );
        for (service, clients) in [(&open, &beyond[..]), (&near, &beyond), (&closed, &inside)] {
            let ranges = clients.iter().map(|it| ipnet::IpNet::from(*it).to_string());
            let field = format!("spec:\n  loadBalancerSourceRanges: {:?}\n", Vec::from_iter(ranges));
            write!(yaml, "---\n{}", service.yaml().replacen("spec:\n", &field, 1))?;
        }
        lab.write("services", Some(&yaml))?;
        lab.nbctl("wait-until load_balancer shop/closed:tcp@ranges")
            .await?;
        lab.flows_are_as_computed().await?;
        let outside = &hosts.outside;
        for family in Family::ALL {
            let [join1, join2] = [1, 2].map(|number| hosts.join(number, family));
            let external = |it: &Exposed<'_>| SocketAddr::new(of(family, it.external()), 80);
            let node_port = SocketAddr::new(outside_of(family).1, closed.node_port());
            for (from, to, source) in [
                (outside, external(&open), join1),
                (outside, external(&near), of(family, beyond)),
                (outside, node_port, join1),
                (n2.netns(), external(&closed), join2),
                (b.netns(), external(&closed), address(&b, family)?),
            ] {
                must_see(from, to, ("a", source)).await?;
            }
            let refused = [
                (outside, external(&closed)),
                (n1.netns(), external(&closed)),
                (n2.netns(), external(&near)),
                (b.netns(), external(&open)),
                (b.netns(), external(&near)),
            ];
            let asked = refused.map(|(from, to)| [Over::Tcp, Over::Udp].map(|over| ask(from, over, to)));
            let answers = futures::future::join_all(asked.into_iter().flatten()).await;
            ensure!(answers.iter().all(Option::is_none), "{answers:?}");
        }
        for (client, status, part) in [(beyond[0], 0, "Delivered"), ([203, 0, 113, 9].into(), 1, "does not admit this source")] {
            super::inspect::answers(&format!("trace {client} 192.0.2.2:80 --via n1"), status, &[part]).await?;
        }
        Ok(())
    })
    .await
}

pub(super) async fn a_trace_finds_a_node_port_at_each_address_of_a_node() -> anyhow::Result<()> {
    with_services(async |lab, _, [_, b]| {
        let node = "kind: Node
metadata: {name: n2}
status: {addresses: [{type: InternalIP, address: 'fd30::2'}, {type: ExternalIP, address: 203.0.113.2}]}";
        lab.write("nodes", Some(node))?;
        let service = Exposed {
            name: "near",
            node: "n2",
            endpoint: [address(&b, Family::Ipv4)?, address(&b, Family::Ipv6)?],
            number: 1,
            policy: "Local",
        };
        expose(lab, &[&service]).await?;
        for trace in [
            "trace 198.51.100.9 203.0.113.2:30001",
            "trace 2001:db8::9 fd30::2 --probe udp:30001",
        ] {
            let parts = ["Delivered to shop/b", "node port 30001 reach n2"];
            super::inspect::answers(trace, 0, &parts).await?;
        }
        Ok(())
    })
    .await
}

async fn traces_follow_outside_clients() -> anyhow::Result<()> {
    let by_address = format!("{}:30005", underlay(1, Family::Ipv4));
    for (to, status, parts) in [
        (
            "shop/to-b:t",
            3,
            &["Delivered to shop/b", "for 192.0.2.2:80 reach n1"][..],
        ),
        (
            "shop/near-b --via n1",
            1,
            &["no endpoint that this node may use"],
        ),
        ("shop/near-b --via n2", 0, &["Delivered to shop/b"]),
        ("shop/near-b --via n3", 2, &["Nearest: n1, n2"]),
        (
            "node/n2:30001",
            0,
            &["Delivered to shop/a", "node port 30001 reach n2"],
        ),
        (&by_address, 0, &["Delivered to shop/a"]),
    ] {
        super::inspect::answers(&format!("trace 203.0.113.9 {to}"), status, parts).await?;
    }
    Ok(())
}

pub(super) async fn a_closed_pod_answers_its_host_and_no_packet_or_fragment_that_the_host_forwards()
-> anyhow::Result<()> {
    with_services(async |lab, hosts, [a, _]| {
        let n1 = Arc::clone(&lab.fabric.nodes()[0]);
        let _witness = Witness::start(a.netns(), "a", PORT)?;
        let [one, other] = Family::ALL;
        let to_a = Exposed {
            name: "to-a",
            node: "n1",
            endpoint: [address(&a, one)?, address(&a, other)?],
            number: 1,
            policy: "Cluster",
        };
        expose(lab, &[&to_a]).await?;
        let ways = |family| {
            let by = |address| SocketAddr::new(address, to_a.node_port());
            [
                (a.netns(), by(underlay(1, family))),
                (&hosts.outside, by(outside_of(family).1)),
            ]
        };
        for (from, to) in Family::ALL.into_iter().flat_map(ways) {
            let join = hosts.join(1, Family::of(to.ip()));
            must_see(from, to, ("a", join)).await?;
        }
        for [(from, to), _] in Family::ALL.map(ways) {
            let answer = ask(from, Over::Fragments, to).await;
            ensure!(answer.is_some(), "{to} answers no fragments");
        }
        lab.write("policies", Some(CLOSED))?;
        lab.await_group("shop: <all>").await?;
        lab.flows_are_as_computed().await?;
        for family in Family::ALL {
            let direct = SocketAddr::new(address(&a, family)?, PORT);
            must_see(n1.netns(), direct, ("a", hosts.join(1, family))).await?;
            let answer = ask(n1.netns(), Over::Fragments, direct).await;
            ensure!(answer.is_some(), "{direct} answers no fragments");
            for (from, to) in ways(family) {
                let ask = |over| ask(from, over, to);
                let answers = tokio::join!(ask(Over::Tcp), ask(Over::Udp), ask(Over::Fragments));
                ensure!(answers == (None, None, None), "{to} answers: {answers:?}");
            }
        }
        lab.write("policies", None)
    })
    .await
}

pub(super) async fn probes_of_a_service_mesh_reach_a_closed_pod_and_their_address_opens_nothing_else()
-> anyhow::Result<()> {
    with_services(async |lab, hosts, [a, _]| {
        let n1 = Arc::clone(&lab.fabric.nodes()[0]);
        let probes = both("169.254.7.127", "fd16:9254:7127:1337:ffff:ffff:ffff:ffff");
        // As Istio's ambient mode does. Its chain is older than that of the next set-up.
        let [ipv4, ipv6] = probes;
        let mesh = |which: &str| {
            format!(
                "table inet mesh {{ chain probes {{ type nat hook postrouting priority srcnat; {which} th dport {PORT} snat ip to {ipv4}; {which} th dport {PORT} snat ip6 to {ipv6}; }}; }}"
            )
        };
        let of_host = mesh("fib saddr type local meta l4proto { tcp, udp }");
        n1.run("nft", &[&of_host]).await?;
        n1.set_up_host(&Networks::default(), scaled(PATIENCE))
            .await?;
        let _witness = Witness::start(a.netns(), "a", PORT)?;
        let closed = CLOSED.replace("{}", "{}, policyTypes: [Ingress, Egress]");
        lab.write("policies", Some(&closed))?;
        lab.await_group("shop: <all>").await?;
        lab.flows_are_as_computed().await?;
        for family in Family::ALL {
            let direct = SocketAddr::new(address(&a, family)?, PORT);
            must_see(n1.netns(), direct, ("a", of(family, probes))).await?;
        }
        n1.run("nft", &["delete table inet mesh"]).await?;
        // The outside host takes these addresses, and has a route to the pod.
        for family in Family::ALL {
            let (own, (beyond, gateway)) = (of(family, probes), outside_of(family));
            let pod = address(&a, family)?;
            let flags = if own.is_ipv6() { "nodad" } else { "" };
            let commands = format!(
                "ip address add {own} dev lo {flags} && ip route add {pod} via {gateway} src {own}"
            );
            let mut shell = std::process::Command::new("sh");
            let status = hosts.outside.run(|| shell.args(["-c", &commands]).status())??;
            ensure!(status.success(), "{commands}");
            let route = ["route", "add", &own.to_string(), "via", &beyond.to_string()];
            n1.run("ip", &route).await?;
            let _witness = Witness::start_at(&hosts.outside, "outside", PORT, &[own])?;
            let answers = tokio::join!(
                ask(&hosts.outside, Over::Udp, SocketAddr::new(pod, PORT)),
                ask(a.netns(), Over::Udp, SocketAddr::new(own, PORT)),
            );
            ensure!(answers == (None, None), "{own}: {answers:?}");
            n1.run("ip", &["route", "del", &own.to_string()]).await?;
        }
        lab.write("policies", None)
    })
    .await
}

const CLOSED: &str = "
kind: NetworkPolicy
metadata: {name: closed, namespace: shop}
spec: {podSelector: {}}
";

pub(super) async fn an_administrators_policy_closes_a_pods_own_host_and_the_host_still_reaches_the_pod()
-> anyhow::Result<()> {
    with_services(async |lab, hosts, [a, _]| {
        let n1 = Arc::clone(&lab.fabric.nodes()[0]);
        let own = Family::ALL.map(|family| underlay(1, family));
        let _programs = [
            Witness::start(a.netns(), "a", PORT)?,
            Witness::start_at(n1.netns(), "n1", PORT, &own)?,
        ];
        let to_host = own.map(|address| SocketAddr::new(address, PORT));
        for (to, family) in to_host.into_iter().zip(Family::ALL) {
            must_see(a.netns(), to, ("n1", address(&a, family)?)).await?;
        }
        let mut open = Vec::new();
        for address in own {
            let to = SocketAddr::new(address, PORT + 1);
            let (mut client, mut server) = connect_to(&a, n1.netns(), to).await?;
            policy_changes::exchange(&mut client, &mut server, PATIENCE).await?;
            open.push((to, client, server));
        }
        let [own4, own6] = own;
        let policy = format!("{NO_HOSTS}    to: [{{networks: [{own4}/32, \"{own6}/128\"]}}]\n");
        lab.write("policies", Some(&policy))?;
        lab.await_group("{kubernetes.io/metadata.name=shop}: <all>")
            .await?;
        lab.flows_are_as_computed().await?;
        n1.appctl("revalidator/wait", &[]).await?;
        for (to, family) in to_host.into_iter().zip(Family::ALL) {
            for over in [Over::Tcp, Over::Udp] {
                let answer = ask(a.netns(), over, to).await;
                ensure!(answer.is_none(), "{to} answers: {answer:?}");
            }
            let direct = SocketAddr::new(address(&a, family)?, PORT);
            must_see(n1.netns(), direct, ("a", hosts.join(1, family))).await?;
        }
        for (to, client, server) in &mut open {
            let outcome = policy_changes::exchange(client, server, QUIET).await;
            ensure!(outcome.is_err(), "the older connection to {to} continues");
        }
        lab.write("policies", None)
    })
    .await
}

/// Denies what pods send to the networks that follow.
const NO_HOSTS: &str = "
apiVersion: policy.networking.k8s.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: no-hosts}
spec:
  tier: Admin
  priority: 1
  subject: {namespaces: {matchLabels: {kubernetes.io/metadata.name: shop}}}
  egress:
  - action: Deny
";

pub(super) async fn programs_of_a_node_keep_their_ports_in_the_range_of_node_ports()
-> anyhow::Result<()> {
    with_services(async |lab, hosts, [a, _]| {
        let n1 = Arc::clone(&lab.fabric.nodes()[0]);
        let own = 30_022;
        let addresses = Family::ALL.map(|family| [underlay(1, family), outside_of(family).1]);
        let _witness = Witness::start_at(n1.netns(), "n1", own, addresses.as_flattened())?;
        // As the CNI plugin portmap does for a pod's host port. Its chain is older than that of the
        // next set-up.
        let host_port = 30_023;
        let portmap = format!(
            "table inet portmap {{ chain ports {{ type nat hook prerouting priority dstnat; meta l4proto {{ tcp, udp }} th dport {host_port} dnat to :{own}; }}; }}"
        );
        n1.run("nft", &[&portmap]).await?;
        n1.set_up_host(&Networks::default(), scaled(PATIENCE))
            .await?;
        for family in Family::ALL {
            let (beyond, gateway) = outside_of(family);
            let host1 = underlay(1, family);
            let at_a = address(&a, family)?;
            for (from, to, source) in [
                (&hosts.outside, gateway, beyond),
                (n1.netns(), host1, host1),
                (a.netns(), host1, at_a),
            ] {
                must_see(from, SocketAddr::new(to, own), ("n1", source)).await?;
            }
            let to = SocketAddr::new(gateway, host_port);
            must_see(&hosts.outside, to, ("n1", beyond)).await?;
        }
        n1.run("nft", &["delete table inet portmap"]).await.map(drop)
    })
    .await
}

pub(super) async fn connections_from_outside_survive_another_set_up_and_changed_endpoints()
-> anyhow::Result<()> {
    with_services(async |lab, hosts, [a, b]| {
        let n1 = Arc::clone(&lab.fabric.nodes()[0]);
        let mut echoes = tokio::task::JoinSet::new();
        let listener = b
            .netns()
            .run(|| std::net::TcpListener::bind(("::", PORT)))??;
        listener.set_nonblocking(true)?;
        echoes.spawn(echo(TcpListener::from_std(listener)?));
        let endpoint = |pod: &Pod| {
            let [one, other] = Family::ALL;
            anyhow::Ok([address(pod, one)?, address(pod, other)?])
        };
        let service = |node, endpoint| Exposed {
            name: "echo",
            node,
            endpoint,
            number: 1,
            policy: "Cluster",
        };
        let to_b = service("n2", endpoint(&b)?);
        expose(lab, &[&to_b]).await?;
        let mut streams = Vec::new();
        for family in Family::ALL {
            let ways: [(&Netns, SocketAddr); 3] = [
                (
                    &hosts.outside,
                    SocketAddr::new(outside_of(family).1, to_b.node_port()),
                ),
                (
                    &hosts.outside,
                    SocketAddr::new(of(family, to_b.external()), 80),
                ),
                (n1.netns(), SocketAddr::new(of(family, to_b.cluster()), 80)),
            ];
            for (from, to) in ways {
                let socket = from.run(|| match to.is_ipv4() {
                    true => TcpSocket::new_v4(),
                    false => TcpSocket::new_v6(),
                })??;
                let stream = timeout(scaled(PATIENCE), socket.connect(to)).await;
                streams.push((to, stream.with_context(|| format!("no answer from {to}"))??));
            }
        }
        for (round, what) in (0u8..).zip(["nothing", "another set-up", "another endpoint"]) {
            match round {
                0 => {}
                1 => {
                    n1.set_up_host(&Networks::default(), scaled(PATIENCE))
                        .await?;
                }
                _ => {
                    expose(lab, &[&service("n1", endpoint(&a)?)]).await?;
                }
            }
            for (to, stream) in &mut streams {
                exchange(stream, [round, 0])
                    .await
                    .with_context(|| format!("{to} after {what}"))?;
            }
        }
        Ok(())
    })
    .await
}

pub(super) async fn a_service_without_endpoints_refuses_hosts_and_outside_clients_at_once()
-> anyhow::Result<()> {
    with_services(async |lab, hosts, [a, _]| {
        let n1 = Arc::clone(&lab.fabric.nodes()[0]);
        let [one, other] = Family::ALL;
        let service = Exposed {
            name: "gone",
            node: "n1",
            endpoint: [address(&a, one)?, address(&a, other)?],
            number: 2,
            policy: "Cluster",
        };
        expose(lab, &[&service]).await?;
        let yaml = service.yaml();
        let (alone, _) = yaml.split_once("---\n").context("endpoints")?;
        lab.write("services", Some(alone))?;
        let vip = service.cluster()[0];
        lab.nbctl(&format!(
            "wait-until load_balancer shop/gone:tcp vips:\"{vip}:80\"=\"\""
        ))
        .await?;
        lab.flows_are_as_computed().await?;
        for family in Family::ALL {
            let node_port = |node| SocketAddr::new(node, service.node_port());
            let port_80 = |addresses| SocketAddr::new(of(family, addresses), 80);
            let (_, gateway) = outside_of(family);
            for (from, to) in [
                (n1.netns(), port_80(service.cluster())),
                (n1.netns(), port_80(service.external())),
                (n1.netns(), node_port(underlay(1, family))),
                (&hosts.outside, port_80(service.external())),
                (&hosts.outside, node_port(gateway)),
                (&hosts.outside, node_port(underlay(2, family))),
                // A node port without a Service.
                (&hosts.outside, SocketAddr::new(gateway, 31_999)),
            ] {
                is_refused(from, Probe::Tcp(80), to).await?;
                is_refused(from, Probe::Udp(80), to).await?;
            }
        }
        Ok(())
    })
    .await
}
