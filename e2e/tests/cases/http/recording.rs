//! The record of requests, from the proxy to `connections`, `suggest` and `preview`.

use std::fs;
use std::net::{SocketAddr, UdpSocket};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use weft_fabric::probe::Family;

use super::peers::{Client, Proxy, Server, must_get};
use super::{CLIENT, NEAR, PORT, SERVICE, WEB, cluster, policy, to_port, write_rules};
use crate::cases::inspect::{answers, eventually};
use crate::cases::lab::{self, DIRECTORY, address, sh};
use crate::cases::policy_model::text;
use crate::cases::preview::{NETWORKS, install, output};

pub(in crate::cases) async fn recorded_requests_become_rules_and_a_preview_replays_them()
-> Result<()> {
    let mut pods = cluster(&[("in-2", "n2"), ("out-1", "n1")]);
    // It probes the proxies, so it must get no policy.
    for near in pods
        .iter_mut()
        .filter(|it| it["metadata"]["name"] == "near")
    {
        near["metadata"]["labels"] = json!({});
    }
    let pods = text(&pods);
    lab::run(2, &pods, async |lab| {
        write_rules(lab)?;
        lab.expect("node ports are not served without hosts");
        let names = [CLIENT, NEAR, WEB, "weft-system/in-2", "weft-system/out-1"];
        let [client, near, web, _, outward] = lab.pods(names).await?;
        let _server = Server::start(web.netns(), PORT)?;
        let _inward = Proxy::start(lab, "in-2", "ingress").await?;
        // This replica has no way for reports in IPv4.
        sh(
            outward.netns(),
            "ip rule add priority 50 to 169.254.77.1 unreachable",
        )?;
        let _outward = Proxy::start(lab, "out-1", "egress").await?;
        let sources = format!(
            "--manifests {DIRECTORY} --socket /run/weft/status.sock --set clusterCIDRs={}",
            NETWORKS.join(",")
        );
        let suggest = format!("suggest shop --http {sources}");
        let (from, service) = (client.netns(), SERVICE[0].parse()?);
        must_get(from, service, "/unrecorded", 200).await?;
        answers("connections --requests", 0, &["No requests"]).await?;
        answers(&suggest, 3, &["- {}", "its requests are not recorded"]).await?;
        install(lab, &format!("{pods}\n{}", output(&suggest).await?), 0).await?;

        // The counts wait in the proxy while no controller runs.
        lab.kill_weft()?;
        let mut connection = Client::connect(from, service).await?;
        for number in 0..20 {
            for path in [
                format!("/orders/{number}?key=secret"),
                format!("/users/u{number}"),
            ] {
                connection.expect(&path, 200, None).await?;
            }
        }
        lab.restart_weft()?;
        let forger = near.netns().run(|| UdpSocket::bind("0.0.0.0:0"))??;
        forger.send_to(FORGED, "169.254.77.1:8098")?;
        let mut expected = Vec::from(
            ["/orders/{number}", "/users/{any}"].map(|it| format!("ingress {it} 200 20")),
        );
        has_requests("", &expected).await?;

        // More lines than one report has room for.
        let pages = Vec::from_iter(('a'..='l').map(|it| format!("/pages/{it}")));
        let (own, before) = (
            SocketAddr::new(address(&web, Family::Ipv6)?, PORT),
            connections().await?,
        );
        for page in &pages {
            must_get(from, own, page, 200).await?;
        }
        expected.extend(pages.iter().map(|it| format!("ingress {it} 200 1")));
        expected.sort();
        has_requests("", &expected).await?;
        // A switch may count a few connections twice, but not each with both of its legs.
        eventually(async || {
            let rise = connections().await? - before;
            ensure!((12..24).contains(&rise), "12 connections count as {rise}");
            Ok(())
        })
        .await?;

        answers(
            &suggest,
            0,
            &[
                "/orders/[0-9]+",
                "14 kinds of recorded requests keep working",
            ],
        )
        .await?;
        let suggested = format!("{pods}\n{}", output(&suggest).await?);
        install(lab, &suggested, 1).await?;
        eventually(async || must_get(from, service, "/orders/new", 403).await).await?;
        for path in ["/orders/77", "/users/other?page=2", "/pages/a"] {
            must_get(from, service, path, 200).await?;
        }
        let denied = [
            "1 kind of requests (1 denied)",
            "GET /orders/new",
            "403 denied",
        ];
        answers("connections --requests --denied --to shop/web", 0, &denied).await?;

        let narrower =
            [json!({"fromEndpoints": [{}], "toPorts": to_port(PORT, "/(pages/.*|users/u.*)")})];
        let mut narrower = policy("web", "ingress", &narrower);
        narrower["metadata"]["name"] = json!("recorded-web");
        fs::write("/run/weft/narrower.json", narrower.to_string())?;
        let broken = [
            "connections break",
            "GET /orders/{number}",
            "may break",
            "GET /users/{any}",
            "12 kinds of recorded requests keep",
        ];
        answers(
            &format!("preview -f /run/weft/narrower.json {sources}"),
            1,
            &broken,
        )
        .await?;

        let egress = policy(
            "client",
            "egress",
            &[json!({"toPorts": to_port(PORT, "/a")})],
        );
        install(lab, &format!("{pods}\n---\n{egress}"), 2).await?;
        must_get(from, service, "/b", 403).await?;
        let denied = ["ingress /orders/new 403 1", "egress /b 403 1"].map(str::to_owned);
        has_requests("--denied --from shop/client", &denied).await
    })
    .await
}

async fn json_of(filters: &str) -> Result<Value> {
    let command = format!("connections --requests --json {filters}");
    Ok(serde_json::from_str(&output(command.trim_end()).await?)?)
}

/// Returns the number of connections from the client to the server.
async fn connections() -> Result<i64> {
    let all = json_of("--from shop/client --to shop/web").await?;
    all["connections"][0]["count"].as_i64().context("no line")
}

/// Waits until the record has exactly these lines: `DIRECTION PATH STATUS COUNT`.
async fn has_requests(filters: &str, expected: &[String]) -> Result<()> {
    eventually(async || {
        let (all, mut found) = (json_of(filters).await?, Vec::new());
        for pair in all["requests"].as_array().into_iter().flatten() {
            for direction in ["ingress", "egress"] {
                let lines = pair[direction].as_array().into_iter().flatten();
                found.extend(lines.map(|it| {
                    let path = it["path"].as_str().unwrap_or_default();
                    format!("{direction} {path} {} {}", it["status"], it["count"])
                }));
            }
        }
        ensure!(found == expected, "{all}");
        Ok(())
    })
    .await
}

/// A report from a pod that is no proxy.
const FORGED: &[u8] = br#"{"number":1,"is_egress":false,"uncounted":0,"counts":[{"client":"192.0.2.1","server":"192.0.2.2:80",
"line":{"path":"/forged","method":"GET","host":"web","status":200,"count":1}}]}"#;
