//! Tenants on nodes with host networks: a pod has its tenant's network, and limited access to the
//! cluster's.
//!
//! ```text
//!   n1: host ──eth0── red/x ──tenant0═ router red ═tenant0── red/y on n2        shop/a on n1, and the cluster's DNS on n2
//! ```

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, ensure};
use weft_fabric::{pod::Pod, probe::Family};

use super::{
    attach::run_ip,
    host::{Hosts, must_see},
    lab::{self, address, manifests},
    programs::Setting,
    witness::{Over, Witness, ask},
};

/// Port on which the witnesses listen.
const PORT: u16 = 8080;
/// Node port of the Service `other`, which is not the cluster's DNS.
const NODE_PORT: u16 = 30_080;

pub(super) async fn a_tenants_pod_reaches_only_its_own_network_and_the_cluster_dns()
-> anyhow::Result<()> {
    let tenant = [("router", "red"), ("subnets", "10.9.0.0/24,fd0a::/64")];
    let mut yaml = manifests(
        &[("shop", &[]), ("kube-system", &[]), ("red", &tenant)],
        &[("shop/a", "n1"), ("red/x", "n1"), ("red/y", "n2")],
    );
    for (namespace, name, vips, node_port) in [
        (
            "kube-system",
            "kube-dns",
            ["10.96.0.10", "fd77:6566:7400:3::a"],
            30_053,
        ),
        (
            "shop",
            "other",
            ["10.96.0.11", "fd77:6566:7400:3::b"],
            NODE_PORT,
        ),
    ] {
        yaml += &service(namespace, name, vips, node_port);
    }
    lab::run_as(Setting::WithHosts, 2, &yaml, async |lab| {
        let names = [
            "shop/a",
            "red/x",
            "red/y",
            "kube-system/kube-dns",
            "shop/other",
        ];
        let [a, x, y, dns, other] = lab.pods(names).await?;
        let hosts = Hosts::start(lab).await?;
        let [n1, n2] = [0, 1].map(|index| lab.fabric.nodes()[index].clone());
        let mut witnesses = hosts.witnesses(lab, PORT)?;
        for (pod, name) in [
            (&a, "a"),
            (&x, "x"),
            (&y, "y"),
            (&dns, "dns"),
            (&other, "other"),
        ] {
            witnesses.push(Witness::start(pod.netns(), name, PORT)?);
        }
        for (trace, status, verdict) in [
            (
                "trace red/x kube-system/kube-dns:8080",
                0,
                "Delivered to kube-system/kube-dns",
            ),
            ("trace node/n1 red/x:8080", 0, "Delivered to red/x"),
            ("trace red/x red/y", 0, "Delivered to red/y"),
            ("trace red/x shop/other:8080", 1, "in another network"),
            (
                "trace shop/a 198.51.100.7:443",
                0,
                "Leaves weft's network by node/n1",
            ),
        ] {
            super::inspect::answers(trace, status, &[verdict]).await?;
        }
        let routes = run_ip(x.netns(), &["route", "show", "default"])?;
        ensure!(
            routes.contains("tenant0") && routes.lines().count() == 1,
            "{routes}"
        );
        for family in Family::ALL {
            let at = |address| SocketAddr::new(address, PORT);
            let [first, at_a, own] = [
                address(&x, family)?,
                address(&a, family)?,
                tenant0(&x, family)?,
            ];
            let [vip, closed] = match family {
                Family::Ipv4 => ["10.96.0.10", "10.96.0.11"],
                Family::Ipv6 => ["fd77:6566:7400:3::a", "fd77:6566:7400:3::b"],
            };
            let [vip, closed] = [at(vip.parse()?), at(closed.parse()?)];
            must_see(n1.netns(), at(first), ("x", hosts.join(1, family))).await?;
            must_see(x.netns(), vip, ("dns", first)).await?;
            let [join, node_port] =
                [PORT, NODE_PORT].map(|port| SocketAddr::new(hosts.join(1, family), port));
            must_see(a.netns(), node_port, ("other", join.ip())).await?;
            must_see(x.netns(), at(tenant0(&y, family)?), ("y", own)).await?;
            for (from, to) in [
                (n2.netns(), at(first)),
                (dns.netns(), at(first)),
                (x.netns(), at(at_a)),
                (x.netns(), at(address(&other, family)?)),
                (x.netns(), closed),
                // A host can connect to its pods, but not the other way round: that would expose
                // its own services and all node ports.
                (x.netns(), join),
                (x.netns(), node_port),
            ] {
                let answer = ask(from, Over::Tcp, to).await;
                ensure!(answer.is_none(), "{to}: {answer:?}");
            }
        }
        hosts.stop(lab).await
    })
    .await
}

pub(super) async fn the_shown_address_of_a_pod_works_only_inside_its_tenant_and_policies_hold()
-> anyhow::Result<()> {
    let subnets = ("subnets", "10.9.0.0/24,fd0a::/64");
    let (red, blue) = ([("router", "red"), subnets], [("router", "blue"), subnets]);
    let yaml = manifests(
        &[
            ("shop", &[]),
            ("red", &red),
            ("pink", &red[..1]),
            ("blue", &blue),
        ],
        &[
            ("red/x", "n1"),
            ("red/y", "n2"),
            ("pink/z", "n2"),
            ("blue/b", "n2"),
            ("shop/a", "n2"),
        ],
    );
    lab::run_as(Setting::WithHosts, 2, &yaml, async |lab| {
        let [x, y, z, b, a] = lab
            .pods(["red/x", "red/y", "pink/z", "blue/b", "shop/a"])
            .await?;
        let pods = [&x, &y, &z, &b, &a].into_iter();
        // As many databases do, they listen only on the addresses that Kubernetes shows.
        let witnesses =
            pods.map(|pod| Witness::start_at(pod.netns(), "db", PORT, &pod.addresses()));
        let _witnesses = witnesses.collect::<Result<Vec<_>, _>>()?;
        let check = async |open: &[(&Pod, &Pod)], closed: &[(&Pod, &Pod)]| {
            lab.flows_are_as_computed().await?;
            for node in lab.fabric.nodes() {
                node.appctl("revalidator/wait", &[]).await?;
            }
            let mut attempts = Vec::new();
            for family in Family::ALL {
                for (from, to) in open {
                    let to = SocketAddr::new(address(to, family)?, PORT);
                    must_see(from.netns(), to, ("db", tenant0(from, family)?)).await?;
                }
                for (from, to) in closed {
                    attempts.push(ask(
                        from.netns(),
                        Over::Tcp,
                        SocketAddr::new(address(to, family)?, PORT),
                    ));
                }
            }
            let answers = futures::future::join_all(attempts).await;
            ensure!(answers.iter().all(Option::is_none), "{answers:?}");
            Ok(())
        };
        check(
            &[(&x, &y), (&x, &z), (&z, &y)],
            &[(&b, &y), (&y, &b), (&a, &y), (&y, &a)],
        )
        .await?;
        lab.write("policies", Some(ONLY_RED))?;
        lab.await_group("red: <all>").await?;
        check(&[(&x, &y)], &[(&x, &z), (&z, &y)]).await?;
        lab.write("policies", Some(NOT_TO_RED))?;
        lab.await_group("pink: <all>").await?;
        check(&[(&x, &z)], &[(&z, &y)]).await
    })
    .await
}

const ONLY_RED: &str = "
kind: NetworkPolicy
metadata: {name: only-red, namespace: red}
spec:
  podSelector: {}
  ingress: [{from: [{podSelector: {}}]}]
  egress: [{to: [{podSelector: {}}]}]
";
const NOT_TO_RED: &str = "
kind: NetworkPolicy
metadata: {name: not-to-red, namespace: pink}
spec:
  podSelector: {}
  policyTypes: [Egress]
  egress:
  - to:
    - ipBlock: {cidr: 0.0.0.0/0, except: [10.9.0.0/24]}
    - ipBlock: {cidr: '::/0', except: ['fd0a::/64']}
";

/// Returns the YAML of a Service and its pod on n2, both with this name.
fn service(namespace: &str, name: &str, [ipv4, ipv6]: [&str; 2], node_port: u16) -> String {
    format!(
        "---
apiVersion: v1
kind: Pod
metadata: {{name: {name}, namespace: {namespace}, labels: {{app: {name}}}}}
spec: {{nodeName: n2, containers: [{{name: main, image: none}}]}}
---
apiVersion: v1
kind: Service
metadata: {{name: {name}, namespace: {namespace}}}
spec:
  type: NodePort
  clusterIPs: [\"{ipv4}\", \"{ipv6}\"]
  ipFamilyPolicy: RequireDualStack
  selector: {{app: {name}}}
  ports: [{{name: t, port: {PORT}, nodePort: {node_port}}}, {{name: u, port: {PORT}, protocol: UDP, nodePort: {node_port}}}]
"
    )
}

/// Returns a pod's address on its tenant's network.
pub(super) fn tenant0(pod: &Pod, family: Family) -> anyhow::Result<IpAddr> {
    let words = ["-o", "address", "show", "dev", "tenant0", "scope", "global"];
    let output = run_ip(pod.netns(), &words)?;
    let words = output.split_whitespace();
    let mut addresses = words.filter_map(|word| word.split_once('/')?.0.parse::<IpAddr>().ok());
    let own = addresses.find(|address| Family::of(*address) == family);
    own.with_context(|| {
        format!(
            "{} has no {family} address on tenant0: {output}",
            pod.name()
        )
    })
}
