//! Health checks of external load balancers, answered by the script of
//! `manifests/base/health.yaml`.
//!
//! ```text
//! outside ── n1 ═ underlay ═ n2        pods a and b on n1 are the endpoints of a Service with the policy Local
//! ```

use std::{
    fs,
    net::SocketAddr,
    process::{Child, Command},
    time::Duration,
};

use anyhow::{Context, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    time::{interval, timeout},
};
use weft_cni::netns::Netns;
use weft_fabric::{patience::scaled, probe::Family};

use super::{
    host::{AS_WEFT_CNI, Hosts, must_see, outside_of, underlay},
    lab::{self, PATIENCE, manifests},
    programs::Setting,
    witness::Witness,
};

pub(super) async fn load_balancers_learn_each_nodes_endpoints_and_state_also_without_a_controller()
-> anyhow::Result<()> {
    let yaml = manifests(&[("shop", &[])], &[]);
    lab::run_as(Setting::WithHosts, 2, &yaml, async |lab| {
        lab.write("shop", Some(&objects("", "")))?;
        let [a, b] = lab.pods(["shop/a", "shop/b"]).await?;
        let hosts = Hosts::start(lab).await?;
        let _servers = [
            Witness::start(a.netns(), "web", 8080)?,
            Witness::start(b.netns(), "web", 8080)?,
        ];
        let nodes = lab.fabric.nodes();
        let listeners = [
            Listener::start(nodes[0].netns())?,
            Listener::start(nodes[1].netns())?,
        ];
        let check = async |node, port, path, parts: &[&str]| {
            for family in Family::ALL {
                let to = SocketAddr::new(underlay(node, family), port);
                for from in [&hosts.outside, a.netns(), a.node().netns()] {
                    await_answer(from, to, path, parts).await?;
                }
            }
            anyhow::Ok(())
        };
        let none = [" 503 ", "Weight: 0\r", "\"localEndpoints\": 0,"];
        check(
            1,
            31_000,
            "/healthz",
            &[" 200 ", "Weight: 2\r", "\"localEndpoints\": 2,"],
        )
        .await?;
        check(2, 31_000, "/", &none).await?;
        check(1, 10_256, "/healthz", &[" 200 ", "\"nodeEligible\": true"]).await?;
        silent_clients_make_room(&hosts.outside, &listeners[0]).await?;

        let deleted = ", deletionTimestamp: '2026-01-01T00:00:00Z'";
        lab.write(
            "shop",
            Some(&objects(
                deleted,
                "{key: ToBeDeletedByClusterAutoscaler, effect: NoSchedule}",
            )),
        )?;
        check(1, 31_000, "/healthz", &none).await?;
        lab.flows_are_as_computed().await?;
        lab.kill_weft()?;
        for node in [1, 2] {
            check(node, 31_000, "/healthz", &none).await?;
            check(
                node,
                10_256,
                "/healthz",
                &[" 503 ", "\"nodeEligible\": false"],
            )
            .await?;
            check(node, 10_256, "/livez", &[" 200 "]).await?;
        }
        for (client, node) in Family::ALL.map(outside_of) {
            must_see(
                &hosts.outside,
                SocketAddr::new(node, 30_080),
                ("web", client),
            )
            .await?;
        }
        lab.restart_weft()?;
        lab.write("shop", Some(&objects("", "")))?;
        check(1, 31_000, "/healthz", &[" 200 "]).await?;
        hosts.stop(lab).await
    })
    .await
}

/// Opens more silent connections than the pod's memory has processes for. A check is answered, and
/// few processes remain.
async fn silent_clients_make_room(from: &Netns, listener: &Listener) -> anyhow::Result<()> {
    let to = SocketAddr::new(underlay(1, Family::ALL[0]), 10_256);
    let children = format!("/proc/{0}/task/{0}/children", listener.0.id());
    let mut silent = Vec::new();
    for _ in 0..12 {
        for _ in 0..25 {
            silent.push(connect(from, to).await?);
        }
        await_answer(from, to, "/healthz", &[" 200 "]).await?;
        let count = fs::read_to_string(&children)?.split_whitespace().count();
        ensure!(
            count <= 128,
            "{count} processes for {} connections",
            silent.len()
        );
    }
    Ok(())
}

/// Returns the manifests. `metadata` is added to the endpoints and to n1, and `taint` to n2.
fn objects(metadata: &str, taint: &str) -> String {
    let mut yaml = format!(
        "
kind: Service
metadata: {{name: web, namespace: shop}}
spec:
  type: LoadBalancer
  loadBalancerIP: 192.0.2.7
  ipFamilyPolicy: PreferDualStack
  externalTrafficPolicy: Local
  healthCheckNodePort: 31000
  selector: {{app: web}}
  ports: [{{name: t, port: 8080, nodePort: 30080}}, {{name: u, port: 8080, nodePort: 30080, protocol: UDP}}]
---
kind: Node
metadata: {{name: n1{metadata}}}
---
kind: Node
metadata: {{name: n2}}
spec: {{taints: [{taint}]}}
"
    );
    for (pod, node) in [("a", "n1"), ("b", "n2")] {
        yaml += &format!(
            "---
kind: Pod
metadata: {{name: {pod}, namespace: shop, labels: {{app: web}}{metadata}}}
spec: {{nodeName: n1, containers: []}}
---
kind: Pod
metadata: {{name: health-{node}, namespace: shop, annotations: {{weft.dev/health-checks: 'true'}}}}
spec: {{nodeName: {node}, hostNetwork: true, containers: []}}
"
        );
    }
    yaml
}

/// The container of the DaemonSet. It ends when this value is dropped.
struct Listener(Child);

impl Listener {
    fn start(node: &Netns) -> anyhow::Result<Listener> {
        let manifest = include_str!("../../../manifests/base/health.yaml");
        let (_, rest) = manifest.split_once("- |\n").context("a script")?;
        let (script, _) = rest
            .split_once("/usr/local/bin/weft-cni")
            .context("a program")?;
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("{script} \"$0\" health")]);
        shell.arg(std::env::current_exe()?).env(AS_WEFT_CNI, "1");
        Ok(Listener(node.run(|| shell.spawn())??))
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Repeats a request until its answer has all these parts.
async fn await_answer(
    from: &Netns,
    to: SocketAddr,
    path: &str,
    parts: &[&str],
) -> anyhow::Result<()> {
    let mut last = String::new();
    let mut turns = interval(Duration::from_millis(100));
    let repeat = async {
        while !parts.iter().all(|part| last.contains(part)) {
            turns.tick().await;
            last = get(from, to, path)
                .await
                .unwrap_or_else(|error| error.to_string());
        }
    };
    let outcome = timeout(scaled(PATIENCE), repeat).await;
    outcome.with_context(|| format!("{to}{path}: expected {parts:?}, last answer: {last}"))
}

async fn connect(from: &Netns, to: SocketAddr) -> anyhow::Result<TcpStream> {
    let socket = from.run(|| match to.is_ipv4() {
        true => TcpSocket::new_v4(),
        false => TcpSocket::new_v6(),
    })??;
    Ok(socket.connect(to).await?)
}

async fn get(from: &Netns, to: SocketAddr, path: &str) -> anyhow::Result<String> {
    let mut stream = connect(from, to).await?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: node\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}
