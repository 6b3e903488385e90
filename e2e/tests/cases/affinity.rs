//! Client affinity of Services (`options:affinity_timeout`): a client keeps its endpoint until it
//! has opened no connection for the configured time.

use std::{collections::BTreeMap, net::Ipv4Addr};

use anyhow::{Context, ensure};
use uuid::Uuid;
use weft_fabric::{patience::scaled, pod::Pod, responder::answered_by, tap::Tap};

use super::{
    lab::{self, Lab, PATIENCE},
    model::{joined, pod, without},
    packet::{contains, ethernet, kind_of, udp_between},
};

const ROUTER: weft_cni::link::Mac = weft_cni::link::Mac([0x0a, 0, 0, 0, 0x01, 0x01]);
const SERVICE: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 10);
const SERVERS: [(&str, u8); 3] = [("hand/one", 12), ("hand/two", 13), ("hand/three", 14)];
/// Enough clients that they do not all choose the same endpoint.
const CLIENTS: u8 = 24;

/// One pod that acts as all clients.
struct Clients {
    pod: std::sync::Arc<Pod>,
    tap: Tap,
    /// Source port of the last connection. Each connection uses the next one.
    port: u16,
}

impl Clients {
    /// Opens a new connection of a client. Returns the pod that answers.
    async fn ask(&mut self, client: u8) -> anyhow::Result<String> {
        self.port += 1;
        let own = Ipv4Addr::new(10, 91, 0, 100 + client).into();
        let token = Uuid::new_v4().simple().to_string();
        let ports = (self.port, 53);
        let packet = udp_between(own, SERVICE.into(), 64, ports, token.as_bytes());
        let frame = ethernet(self.pod.attached().mac, ROUTER, kind_of(own), &packet);
        self.tap.send(&frame).await?;
        let is_answer = |frame: &[u8]| contains(frame, token.as_bytes());
        let answer = self.tap.receive(scaled(PATIENCE), is_answer).await;
        let answer = answer.with_context(|| format!("client {client} gets no answer"))?;
        // The headers of Ethernet, IPv4 and UDP have 42 bytes.
        let payload = answer.get(42..).unwrap_or_default();
        answered_by(payload, &token).context("an invalid answer")
    }

    /// Opens one connection of each client.
    async fn ask_all(&mut self) -> anyhow::Result<BTreeMap<u8, String>> {
        let mut answers = BTreeMap::new();
        for client in 0..CLIENTS {
            answers.insert(client, self.ask(client).await?);
        }
        Ok(answers)
    }
}

/// Sets the endpoints of the service.
async fn serve(lab: &Lab, hosts: &[u8]) -> anyhow::Result<()> {
    let endpoints = hosts.iter().map(|host| format!("10.91.0.{host}:53"));
    let endpoints = endpoints.collect::<Vec<_>>().join(",");
    let row = format!("--may-exist lb-add dns {SERVICE}:53 {endpoints} udp\n");
    lab.nbctl(&row).await?;
    lab.flows_are_as_computed().await
}

/// Counts the clients for which a node remembers an endpoint.
async fn remembered(pod: &Pod) -> anyhow::Result<usize> {
    let table = format!("table={}", weft_compiler::pipeline::table::AFFINITY);
    let flows = pod.node().ofctl(&["dump-flows", "%", &table]).await?;
    Ok(flows.matches("nw_src=").count())
}

pub(super) async fn a_client_keeps_its_endpoint_until_the_endpoint_is_removed_or_the_affinity_expires()
-> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        let mut rows = String::from("ls-add lan\nlr-add r1\n");
        rows += &joined("r1", "lan", "0a:00:00:00:01:01", "10.91.0.1/24");
        let own: String = (0..CLIENTS).map(|client| format!(" 10.91.0.{}", 100 + client)).collect();
        rows += &pod("lan", "clients", "n1", &format!("0a:00:00:00:91:02{own}"));
        for (name, host) in SERVERS {
            let name = name.trim_start_matches("hand/");
            rows += &pod("lan", name, "n2", &format!("0a:00:00:00:91:{host} 10.91.0.{host}"));
        }
        rows += &format!(
            "lb-add dns {SERVICE}:53 10.91.0.12:53,10.91.0.13:53,10.91.0.14:53 udp\nls-lb-add lan dns\n\
             set Load_Balancer dns options:affinity_timeout=600\n"
        );
        lab.nbctl(&rows).await?;
        let names = ["hand/clients", "hand/one", "hand/two", "hand/three"];
        let [pod, ..] = lab.pods(names).await?;
        let tap = pod.tap()?;
        let port = 20_000;
        let mut clients = Clients { pod, tap, port };

        let first = clients.ask_all().await?;
        let used: std::collections::BTreeSet<_> = first.values().collect();
        ensure!(used.len() > 1, "all clients use {used:?}");
        ensure!(remembered(&clients.pod).await? == usize::from(CLIENTS));
        // Other endpoints change in each round; some of them do not exist.
        let name = first[&0].clone();
        let others: Vec<u8> = SERVERS.iter().filter(|(server, _)| *server != name).map(|(_, host)| *host).collect();
        let own = SERVERS.iter().find(|(server, _)| *server == name).map(|(_, host)| *host);
        let own = own.context("an unknown pod answers")?;
        for round in 0..14u8 {
            serve(lab, &[own, others[usize::from(round % 2)], 60 + round % 7]).await?;
            let answer = clients.ask(0).await?;
            ensure!(answer == name, "after {round} changes {answer} answers, not {name}");
        }
        // No client uses the removed endpoint any more, nor one that never existed.
        serve(lab, &others).await?;
        for (client, answer) in clients.ask_all().await? {
            ensure!(answer != name, "client {client} is still answered by {name}");
        }
        // All endpoints are back, but the clients keep theirs until the affinity expires.
        serve(lab, &SERVERS.map(|(_, host)| host)).await?;
        let before = clients.ask_all().await?;
        ensure!(!before.values().any(|answer| *answer == name), "{before:?}");
        lab.nbctl("set Load_Balancer dns options:affinity_timeout=1").await?;
        lab.flows_are_as_computed().await?;
        clients.ask_all().await?;
        let mut ticks = tokio::time::interval(std::time::Duration::from_millis(100));
        let forgotten = async {
            while remembered(&clients.pod).await? > 0 {
                ticks.tick().await;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(scaled(PATIENCE), forgotten).await.context("clients are not forgotten")??;
        let after = clients.ask_all().await?;
        ensure!(after.values().any(|answer| *answer == name), "no client changed its endpoint: {after:?}");
        lab.nbctl("lb-del dns").await?;
        without(lab, &["lan"], &["r1"]).await
    })
    .await
}
