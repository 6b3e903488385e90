//! HTTP rules, with the real proxy in pods, and real packets on its detour.
//!
//! ```text
//!   outside ── n1: client, in-1      n2: web, near, in-2, out-2
//! ```
//!
//! The tests of `proxy/` cover the protocols and bad requests.

mod peers;
mod recording;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::{try_join, try_join_all};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use weft_controller::{Config, Controller};
use weft_e2e::internal::{DNS_MANIFESTS, Dnsmasq, Strongswan};
use weft_fabric::pod::Pod;
use weft_fabric::probe::Family;
use weft_fabric::tap::Direction;
use weft_schema::internal::http;

use self::peers::{Client, Idle, Proxy, Server, must_get};
pub(super) use self::recording::recorded_requests_become_rules_and_a_preview_replays_them;
use super::connection_lines::owning;
use super::domain_names::{must_resolve, record};
use super::encapsulation::{change_to, uninstall};
use super::encryption;
use super::host::{Hosts, outside_of};
use super::inspect::{answers, answers_to, eventually};
use super::lab::{self, Lab, Watch, address, sh};
use super::policy_model::text;
use super::preview::install;
use super::programs::{Database, Reach, Role, Setting};
use super::requests::{RULES, rules_option};

pub(super) async fn ingress_rules_filter_the_requests_of_pods_and_outside_clients() -> Result<()> {
    let pods = cluster(&[("in-2", "n2")]);
    lab::run_as(Setting::WithHosts, 2, &text(&pods), async |lab| {
        write_rules(lab)?;
        let [client, near, web, _] = lab.pods([CLIENT, NEAR, WEB, "weft-system/in-2"]).await?;
        let hosts = Hosts::start(lab).await?;
        let _servers = [Server::start(web.netns(), PORT)?, Server::start(web.netns(), PLAIN)?];
        let rules = [
            json!({"toPorts": to_port(PORT, "/public/.*")}),
            json!({"fromEndpoints": [{"matchLabels": {"app": "client"}}], "toPorts": to_port(PORT, "/own")}),
            json!({"toPorts": [{"ports": [{"port": PLAIN.to_string()}]}]}),
        ];
        apply(lab, &pods, [policy("web", "ingress", &rules)], 0).await?;
        let _proxy = Proxy::start(lab, "in-2", "ingress").await?;
        for (family, service) in Family::ALL.into_iter().zip(SERVICE) {
            let own = SocketAddr::new(address(&web, family)?, PORT);
            for (from, to) in [(&client, own), (&client, service.parse()?), (&near, own)] {
                let mut connection = Client::connect(from.netns(), to).await?;
                let seen = Some(address(from, family)?);
                let of_client = if from.name() == CLIENT { 200 } else { 403 };
                for (path, status) in [("/public/a", 200), ("/secret", 403), ("/own", of_client), ("/public/../secret", 403), ("/public/b", 200)] {
                    connection.expect(path, status, seen).await?;
                }
            }
            let node_port = SocketAddr::new(outside_of(family).1, NODE_PORT);
            must_get(&hosts.outside, node_port, "/own", 403).await?;
            // The reply needs a smaller packet than the proxy sends at first.
            limit_route(lab, family, "mtu lock 1280")?;
            must_get(&hosts.outside, node_port, "/public/a", 200).await?;
            limit_route(lab, family, "")?;
            must_get(client.netns(), SocketAddr::new(own.ip(), PLAIN), "/secret", 200).await?;
            must_get(web.node().netns(), own, "/secret", 200).await?;
        }

        let listed = ["depends on the request", "ingress[0] allows GET /public/.*", "ingress[1] allows GET /own"];
        answers("trace shop/client shop/web:80", 3, &listed).await?;
        for (from, status, part) in [(CLIENT, 0, "ingress[1] allows GET /own"), (NEAR, 1, "the client gets 403")] {
            let words = ["trace", from, "shop/web:80", "--request", "GET /a/../own"];
            answers_to(&words, status, &[part, "proxy for ingress"]).await?;
        }
        answers("connections -n shop --from shop/near", 0, &["allowed by", "ingress[0]"]).await?;
        hosts.stop(lab).await
    })
    .await
}

pub(super) async fn rules_at_both_ends_apply_over_vxlan() -> Result<()> {
    rules_at_both_ends_apply("vxlan").await
}

pub(super) async fn rules_at_both_ends_apply_without_encapsulation() -> Result<()> {
    rules_at_both_ends_apply("none").await
}

async fn rules_at_both_ends_apply(encapsulation: &str) -> Result<()> {
    lab::run_as(Setting::WithHosts, 2, "", async |lab| {
        change_to(lab, encapsulation).await?;
        write_rules(lab)?;
        lab.write("case", Some(&text(&cluster(&CROSSED))))?;
        let [client, web] = add_rules_at_both_ends(lab).await?;
        filter_at_both_ends(lab, &client, &web).await?;
        uninstall(lab).await
    })
    .await
}

/// The pods are older than the encryption, so their MTU is too large for its tunnels.
pub(super) async fn rules_at_both_ends_apply_with_encryption() -> Result<()> {
    lab::run(2, &text(&cluster(&CROSSED)), async |lab| {
        write_rules(lab)?;
        lab.expect("node ports are not served without hosts");
        encryption::expect_warnings(lab);
        let [client, web] = add_rules_at_both_ends(lab).await?;
        let _daemons = Strongswan::on_all(&lab.fabric).await?;
        encryption::switch(lab, true).await?;
        lab.flows_are_as_computed().await?;
        let uplinks = Watch::uplinks(lab)?;
        filter_at_both_ends(lab, &client, &web).await?;
        let plain = uplinks.after(&[], Direction::Out, encryption::is_plain_tunnel);
        ensure!(plain.await?.concat().is_empty(), "a plain packet");
        Ok(())
    })
    .await
}

pub(super) async fn rules_at_both_ends_apply_with_a_controller_for_each_node() -> Result<()> {
    let setting = Setting::Apart(Database::Weft, Reach::Sockets);
    lab::run_as(setting, 2, &text(&cluster(&[])), async |lab| {
        lab.expect("node ports are not served without hosts");
        lab.pods([CLIENT, NEAR, WEB]).await?;
        lab.programs.end(Role::Controller).await?;
        let (cancel, mut controllers) = (CancellationToken::new(), Vec::new());
        for node in ["n1", "n2"] {
            let (sender, nodes) = watch::channel(owning(&[node])?);
            let (controller, _) = Controller::new(Config::new(nodes), lab.programs.northbound());
            controllers.push((sender, tokio::spawn(controller.run(cancel.clone()))));
        }
        lab.write("case", Some(&text(&cluster(&CROSSED))))?;
        let [client, web] = add_rules_at_both_ends(lab).await?;
        copy_rules(lab).await?;
        filter_at_both_ends(lab, &client, &web).await?;
        cancel.cancel();
        for (_sender, task) in controllers {
            task.await??;
        }
        lab.programs.start_one(Role::Controller)
    })
    .await
}

/// Waits for the cluster with the replicas [`CROSSED`]. Returns its client and its server.
async fn add_rules_at_both_ends(lab: &Lab) -> Result<[Arc<Pod>; 2]> {
    let names = [CLIENT, NEAR, WEB, "weft-system/in-1", "weft-system/out-2"];
    let [client, _, web, ..] = lab.pods(names).await?;
    let egress = json!({"toEndpoints": [{"matchLabels": {"app": "web"}}], "toPorts": to_port(PORT, "/(both|sent)")});
    let ingress = json!({"toPorts": to_port(PORT, "/(both|received)")});
    let policies = [
        policy("client", "egress", &[egress]),
        policy("web", "ingress", &[ingress]),
    ];
    apply(lab, &cluster(&CROSSED), policies, 0).await?;
    Ok([client, web])
}

/// Starts the server and the replicas, and checks the rules of [`add_rules_at_both_ends`].
async fn filter_at_both_ends(lab: &Lab, client: &Pod, web: &Pod) -> Result<()> {
    let _server = Server::start(web.netns(), PORT)?;
    let _proxies = (
        Proxy::start(lab, "in-1", "ingress").await?,
        Proxy::start(lab, "out-2", "egress").await?,
    );
    let statuses = [
        ("/both", 200),
        ("/sent", 403),
        ("/received", 403),
        ("/both", 200),
    ];
    for (family, service) in Family::ALL.into_iter().zip(SERVICE) {
        let seen = Some(address(client, family)?);
        for to in [
            SocketAddr::new(address(web, family)?, PORT),
            service.parse()?,
        ] {
            let mut connection = Client::connect(client.netns(), to).await?;
            for (path, status) in statuses {
                connection.expect(path, status, seen).await?;
            }
        }
    }
    Ok(())
}

pub(super) async fn egress_rules_filter_requests_to_the_outside_and_confine_the_proxy() -> Result<()>
{
    let pods = cluster(&[("in-2", "n2"), ("out-2", "n2")]);
    lab::run_as(Setting::WithHosts, 2, &text(&pods), async |lab| {
        write_rules(lab)?;
        let names = [CLIENT, NEAR, WEB, "weft-system/in-2", "weft-system/out-2"];
        let [client, near, web, inward, outward] = lab.pods(names).await?;
        let hosts = Hosts::start(lab).await?;
        let mut servers = Vec::new();
        for netns in [&hosts.outside, web.netns(), near.netns()] {
            servers.extend([Server::start(netns, PORT)?, Server::start(netns, PLAIN)?]);
        }
        let egress = json!({"toEntities": ["world"], "toPorts": to_port(PORT, "/public")});
        let ingress = json!({"toPorts": to_port(PORT, "/public")});
        let policies = [
            policy("client", "egress", &[egress]),
            policy("web", "ingress", &[ingress]),
        ];
        apply(lab, &pods, policies, 0).await?;
        let _proxies = (
            Proxy::start(lab, "in-2", "ingress").await?,
            Proxy::start(lab, "out-2", "egress").await?,
        );
        let mut attempts = Vec::new();
        for family in Family::ALL {
            let beyond = outside_of(family).0;
            let mut connection = Client::connect(client.netns(), (beyond, PORT).into()).await?;
            for (path, status) in [("/public", 200), ("/secret", 403), ("/public", 200)] {
                connection.expect(path, status, None).await?;
            }
            // A faulty proxy opens second legs by itself. The first two show that this can work.
            let [of_client, of_near, of_web] = [&client, &near, &web].map(|it| address(it, family));
            let (of_client, of_near, of_web) = (of_client?, of_near?, of_web?);
            attempts.extend([
                (&outward, of_client, (beyond, PORT), true),
                (&inward, of_near, (of_web, PORT), true),
                (&outward, of_client, (beyond, PLAIN), false),
                (&outward, of_client, (of_near, PORT), false),
                (&outward, of_near, (beyond, PORT), false),
                (&inward, of_near, (of_web, PLAIN), false),
                (&inward, of_client, (of_near, PORT), false),
            ]);
        }
        let legs = attempts
            .iter()
            .map(|it| peers::opens_second_leg(it.0.netns(), it.1, it.2.into()));
        let opened = try_join_all(legs).await?;
        ensure!(
            opened.iter().eq(attempts.iter().map(|it| &it.3)),
            "{opened:?}"
        );
        hosts.stop(lab).await
    })
    .await
}

pub(super) async fn connections_follow_their_rules_and_replicas_also_without_a_controller()
-> Result<()> {
    let mut pods = cluster(&[("in-1", "n1"), ("in-2", "n2")]);
    lab::run(2, &text(&pods), async |lab| {
        write_rules(lab)?;
        lab.expect("node ports are not served without hosts");
        let names = [CLIENT, NEAR, WEB, "weft-system/in-1", "weft-system/in-2"];
        let [client, _, web, ..] = lab.pods(names).await?;
        let _server = Server::start(web.netns(), PORT)?;
        let (to, from) = (SERVICE[0].parse()?, client.netns());
        let allowing = |path| {
            [policy(
                "web",
                "ingress",
                &[json!({"toPorts": to_port(PORT, path)})],
            )]
        };
        let (old, _new) = (
            Proxy::start(lab, "in-1", "ingress").await?,
            Proxy::start(lab, "in-2", "ingress").await?,
        );

        // A connection from before the rule does not get past it.
        let mut connection = Client::connect(from, to).await?;
        connection.expect("/b", 200, None).await?;
        set_ready(&mut pods, "in-2", false);
        apply(lab, &pods, allowing("/a"), 0).await?;
        connection.expect_reset().await?;

        // An edited path applies to an open connection.
        let mut connection = Client::connect(from, to).await?;
        connection.expect("/b", 403, None).await?;
        apply(lab, &pods, allowing("/b"), 1).await?;
        eventually(async || connection.expect("/b", 200, None).await).await?;

        // A replica that is not ready keeps its connections, and gets no new ones.
        set_ready(&mut pods, "in-1", false);
        set_ready(&mut pods, "in-2", true);
        apply(lab, &pods, allowing("/b"), 2).await?;
        connection.expect("/b", 200, None).await?;
        drop(old);
        let mut connection = Client::connect(from, to).await?;
        lab.kill_weft()?;
        for (path, status) in [("/b", 200), ("/a", 403)].repeat(4) {
            must_get(from, to, path, status).await?;
        }
        lab.restart_weft()?;
        connection.expect("/b", 200, None).await?;

        // Other peers give the rule another ticket.
        let rule = json!({"fromEndpoints": [{}], "toPorts": to_port(PORT, "/b")});
        apply(lab, &pods, [policy("web", "ingress", &[rule])], 3).await?;
        connection.expect_reset().await?;

        let mut connection = Client::connect(from, to).await?;
        connection.expect("/b", 200, None).await?;
        apply(lab, &pods, [], 4).await?;
        connection.expect_reset().await?;
        must_get(from, to, "/a", 200).await?;

        set_ready(&mut pods, "in-2", false);
        apply(lab, &pods, allowing("/b"), 5).await?;
        ensure!(
            !peers::connects(from, to).await?,
            "it connects without a proxy"
        );
        answers(
            "trace shop/client shop/web:80",
            1,
            &["no replica of weft-proxy-ingress is ready"],
        )
        .await
    })
    .await
}

pub(super) async fn a_second_leg_does_not_outlive_its_rule_as_a_connection_of_the_server()
-> Result<()> {
    let pods = cluster(&[("in-2", "n2"), ("out-2", "n2")]);
    lab::run(2, &text(&pods), async |lab| {
        write_rules(lab)?;
        lab.expect("node ports are not served without hosts");
        let names = [CLIENT, NEAR, WEB, "weft-system/in-2", "weft-system/out-2"];
        let [client, near, web, ..] = lab.pods(names).await?;
        let _proxies = (
            Proxy::start(lab, "in-2", "ingress").await?,
            Proxy::start(lab, "out-2", "egress").await?,
        );
        let _server = Server::start(web.netns(), PLAIN)?;
        let to = (address(&web, Family::Ipv4)?, PLAIN).into();
        let mut untracked = Client::connect(near.netns(), to).await?;
        let policies = |rules: &[Value]| {
            [("web", "ingress"), ("near", "egress")].map(|it| policy(it.0, it.1, rules))
        };
        let rules = [
            json!({"toPorts": [{"ports": [{"port": PLAIN.to_string()}]}]}),
            json!({"toPorts": to_port(HIGH, "/a")}),
        ];
        apply(lab, &pods, policies(&rules), 0).await?;
        // The first policies of both ends still pick up a connection that is no second leg.
        untracked.expect("/a", 200, None).await?;

        let mut connections = Vec::new();
        for (direction, from, to) in [("ingress", &client, &web), ("egress", &near, &client)] {
            for family in Family::ALL {
                let server = (address(to, family)?, HIGH).into();
                let idle = Idle::open(from.netns(), to.netns(), server).await?;
                connections.push((format!("{direction} to {server}"), from, idle));
            }
        }
        apply(lab, &pods, policies(&rules[..1]), 1).await?;
        let mut arrived = Vec::new();
        for (name, from, idle) in connections {
            let (watch, token) = (Watch::pods(&[from])?, lab::token());
            idle.push_until_reset(&token).await.context(name.clone())?;
            if watch.count_received(&[], &token).await? != [0] {
                arrived.push(name);
            }
        }
        ensure!(arrived.is_empty(), "the server's data arrives: {arrived:?}");
        Ok(())
    })
    .await
}

pub(super) async fn rules_for_a_domain_name_filter_the_requests_to_its_addresses() -> Result<()> {
    let mut pods = cluster(&[("out-2", "n2")]);
    let metadata = json!({"name": "dns", "namespace": "kube-system", "labels": {"app": "dns"}});
    pods.push(
        json!({"kind": "Pod", "metadata": metadata, "spec": {"nodeName": "n1", "containers": []}}),
    );
    let manifests = format!("{}\n---\n{DNS_MANIFESTS}", text(&pods));
    lab::run_as(Setting::WithHosts, 2, &manifests, async |lab| {
        write_rules(lab)?;
        let names = [CLIENT, "kube-system/dns", NEAR, WEB, "weft-system/out-2"];
        let [client, dns, ..] = lab.pods(names).await?;
        let hosts = Hosts::start(lab).await?;
        let outside = Family::ALL.map(|family| outside_of(family).0);
        let _dns = Dnsmasq::start(&dns, &[record("api.example.com", outside)])?;
        let _server = Server::start(&hosts.outside, PORT)?;
        let rules = [
            json!({"toServices": [{"k8sService": {"serviceName": "kube-dns", "namespace": "kube-system"}}]}),
            json!({"toFQDNs": [{"matchName": "api.example.com"}], "toPorts": to_port(PORT, "/a")}),
            json!({"toFQDNs": [{"matchPattern": "*.example.com"}], "toPorts": to_port(PORT, "/b")}),
        ];
        install(lab, &format!("{manifests}\n---\n{}", policy("client", "egress", &rules)), 0).await?;
        let _proxy = Proxy::start(lab, "out-2", "egress").await?;
        let is_open = peers::connects(client.netns(), (outside[0], PORT).into()).await?;
        ensure!(!is_open, "it connects before it has resolved the name");
        for (family, address) in Family::ALL.into_iter().zip(outside) {
            eventually(async || must_resolve(&client, "api.example.com", family).await).await?;
            let mut connection = Client::connect(client.netns(), (address, PORT).into()).await?;
            for (path, status) in [("/a", 200), ("/secret", 403), ("/b", 200)] {
                connection.expect(path, status, None).await?;
            }
        }
        hosts.stop(lab).await
    })
    .await
}

pub(super) async fn a_rollout_of_the_proxy_fails_no_request() -> Result<()> {
    let mut pods = cluster(&[("in-1", "n1"), ("in-2", "n2")]);
    set_ready(&mut pods, "in-2", false);
    lab::run(2, &text(&pods), async |lab| {
        write_rules(lab)?;
        lab.expect("node ports are not served without hosts");
        let names = [CLIENT, NEAR, WEB, "weft-system/in-1", "weft-system/in-2"];
        let [client, _, web, ..] = lab.pods(names).await?;
        let _server = Server::start(web.netns(), PORT)?;
        let rules = || {
            [policy(
                "web",
                "ingress",
                &[json!({"toPorts": to_port(PORT, "/a")})],
            )]
        };
        apply(lab, &pods, rules(), 0).await?;
        let old = Proxy::start(lab, "in-1", "ingress").await?;
        let (lab, is_done) = (&*lab, Cell::new(false));
        // Kubernetes signals the old replica and marks its pod at the same time.
        let rollout = async {
            let new = Proxy::start(lab, "in-2", "ingress").await?;
            set_ready(&mut pods, "in-2", true);
            apply(lab, &pods, rules(), 1).await?;
            set_ready(&mut pods, "in-1", false);
            try_join(old.terminate(), apply(lab, &pods, rules(), 2)).await?;
            is_done.set(true);
            anyhow::Ok(new)
        };
        let to = SERVICE[0].parse()?;
        let mut kept = Client::connect(client.netns(), to).await?;
        let requests = async {
            let (mut renewals, mut ticks) = (0, tokio::time::interval(Duration::from_millis(50)));
            while !is_done.get() {
                ticks.tick().await;
                must_get(client.netns(), to, "/a", 200).await?;
                kept.expect("/a", 200, None).await?;
                if kept.is_closing() {
                    (kept, renewals) = (Client::connect(client.netns(), to).await?, renewals + 1);
                }
            }
            anyhow::Ok(renewals)
        };
        let (_new, renewals) = try_join(rollout, requests).await?;
        ensure!(renewals > 0, "the old replica has not ended its connection");
        kept.expect("/secret", 403, None).await
    })
    .await
}

/// Restarts weft, so that it writes the proxy's rules.
fn write_rules(lab: &mut Lab) -> Result<()> {
    (lab.programs).add_controller_option(&rules_option());
    lab.restart_weft()
}

/// Writes the proxy's rules from the ACLs, because `weft northd` writes no such file.
async fn copy_rules(lab: &Lab) -> Result<()> {
    let (mut rules, mut tickets) = (BTreeMap::new(), BTreeMap::new());
    let listed = lab.nbctl_with(&["--format=json"], "--columns=external_ids list ACL");
    let listed: Value = serde_json::from_str(&listed.await?)?;
    for row in listed["data"].as_array().context("no rows")? {
        let ids: Vec<(String, String)> = serde_json::from_value(row[0][1].clone())?;
        let ids = BTreeMap::from_iter(ids);
        let (Some(ticket), Some(own)) = (ids.get(http::TICKET), ids.get(http::RULES)) else {
            continue;
        };
        let [rule]: [Value; 1] = serde_json::from_str(own)?;
        let name = rule["name"].as_str().context("no name")?.to_owned();
        tickets.insert(ticket.clone(), [name.clone()]);
        rules.insert(name, rule["entries"].clone());
    }
    let document = json!({"format": 1, "rules": rules, "tickets": tickets});
    Ok(std::fs::write(RULES, document.to_string())?)
}

async fn apply<const N: usize>(
    lab: &Lab,
    pods: &[Value],
    policies: [Value; N],
    round: u8,
) -> Result<()> {
    install(lab, &text(&[pods, &policies].concat()), round).await
}

/// Gives the route of n1 to the outside machine these options.
fn limit_route(lab: &Lab, family: Family, options: &str) -> Result<()> {
    let beyond = outside_of(family).0;
    let script = format!(
        "ip route replace {beyond} dev $(ip -o route get {beyond} | sed 's/.* dev //; s/ .*//') {options}"
    );
    sh(lab.fabric.nodes()[0].netns(), &script).map(drop)
}

/// Returns the pods of the shop, the Service `web`, and these replicas with their nodes.
fn cluster(replicas: &[(&str, &str)]) -> Vec<Value> {
    let pod = |namespace: &str, (name, node): (&str, &str), account: &str| {
        let metadata = json!({"name": name, "namespace": namespace, "labels": {"app": name}});
        let spec = json!({"nodeName": node, "serviceAccountName": account, "containers": []});
        json!({"kind": "Pod", "metadata": metadata, "spec": spec})
    };
    let shop =
        [("client", "n1"), ("near", "n2"), ("web", "n2")].map(|it| pod("shop", it, "default"));
    let replicas = replicas.iter().map(|it| match it.0.starts_with("in") {
        true => pod("weft-system", *it, "weft-proxy-ingress"),
        false => pod("weft-system", *it, "weft-proxy-egress"),
    });
    let addresses = SERVICE.map(|it| it.trim_end_matches(":80").trim_matches(['[', ']']));
    let service = json!({
        "kind": "Service", "metadata": {"name": "web", "namespace": "shop"},
        "spec": {
            "type": "NodePort", "ipFamilyPolicy": "RequireDualStack", "clusterIPs": addresses, "selector": {"app": "web"},
            "ports": [{"port": 80, "targetPort": PORT, "nodePort": NODE_PORT}],
        },
    });
    shop.into_iter().chain(replicas).chain([service]).collect()
}

fn set_ready(pods: &mut [Value], name: &str, is_ready: bool) {
    let status = if is_ready { "True" } else { "False" };
    for pod in pods.iter_mut().filter(|it| it["metadata"]["name"] == name) {
        pod["status"] = json!({"conditions": [{"type": "Ready", "status": status}]});
    }
}

fn policy(app: &str, list: &str, rules: &[Value]) -> Value {
    json!({
        "apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy", "metadata": {"name": app, "namespace": "shop"},
        "spec": {"endpointSelector": {"matchLabels": {"app": app}}, list: rules},
    })
}

fn to_port(port: u16, path: &str) -> Value {
    let rules = json!({"http": [{"method": "GET", "path": path}]});
    json!([{"ports": [{"port": port.to_string(), "protocol": "TCP"}], "rules": rules}])
}

const CLIENT: &str = "shop/client";
const NEAR: &str = "shop/near";
const WEB: &str = "shop/web";
/// The Service `web` in both families.
const SERVICE: [&str; 2] = ["10.96.0.80:80", "[fd77:6566:7400:3::50]:80"];
/// The port with HTTP rules.
const PORT: u16 = 8080;
/// A port without them.
const PLAIN: u16 = 8081;
/// A port from the range of clients. A pod's zone takes its packets for those of a client.
const HIGH: u16 = 40_080;
/// Replicas that are not on the node of their pod with rules.
const CROSSED: [(&str, &str); 2] = [("in-1", "n1"), ("out-2", "n2")];
const NODE_PORT: u16 = 30_080;
