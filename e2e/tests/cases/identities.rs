//! Senders that policies recognize by identity: every way of their packets, forgery, new labels and
//! restarts.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Context, ensure};
use weft_cni::link::Mac;
use weft_e2e::steady::Steady;
use weft_fabric::{
    node::{BR_INT, Node},
    pod::Pod,
    probe::Family,
    tap::Direction,
};

use super::{
    lab::{self, Lab, Watch, address},
    packet::{BROADCAST, contains, ethernet, kind_of, parse_geneve, udp},
    policies::settle,
    programs::{Database, Reach, Role, Setting},
};

/// `db` accepts only pods with the label `api`. Each pod is `(NAME, LABEL, NODE)`.
fn shop(pods: &[(&str, &str, &str)]) -> String {
    let pods = pods.iter().map(|(name, app, node)| {
        format!("---\nkind: Pod\nmetadata: {{name: {name}, namespace: shop, labels: {{app: {app}}}}}\nspec: {{nodeName: {node}, containers: []}}\n")
    });
    POLICY.to_owned() + &pods.collect::<String>()
}

const POLICY: &str = "
kind: Namespace
metadata: {name: shop}
---
kind: NetworkPolicy
metadata: {name: db, namespace: shop}
spec:
  podSelector: {matchLabels: {app: db}}
  ingress: [{from: [{podSelector: {matchLabels: {app: api}}}]}]
";
const PODS: [(&str, &str, &str); 3] = [
    ("api", "api", "n1"),
    ("web", "web", "n1"),
    ("db", "db", "n2"),
];
const NAMES: [&str; 3] = ["shop/api", "shop/web", "shop/db"];

/// Counts the flows of a node for IPv4 senders in ACLs: by identity, and by address.
pub(super) async fn peer_flows(node: &Node) -> anyhow::Result<(usize, usize)> {
    let flows = node.ofctl(&["dump-flows", BR_INT]).await?;
    let peers = flows
        .lines()
        .filter(|it| it.contains("conjunction(") && it.contains("nw_src="));
    let (by_identity, by_address): (Vec<_>, Vec<_>) = peers.partition(|it| it.contains("reg12="));
    Ok((by_identity.len(), by_address.len()))
}

pub(super) async fn an_identity_travels_with_every_packet_and_no_pod_can_forge_it()
-> anyhow::Result<()> {
    lab::run(2, &shop(&PODS), async |lab: &mut Lab| {
        let [api, web, db] = &lab.pods(NAMES).await?;
        ensure!(peer_flows(db.node()).await? == (1, 0));
        let pings = [(&**api, &**db)];
        let is_marked = |it: &[u8]| parse_geneve(it).is_some_and(|(_, inner)| inner[6] & 1 == 1);
        let sent = Watch::uplinks(lab)?
            .after(&pings, Direction::Out, is_marked)
            .await?;
        let first = sent[0].first().and_then(|it| parse_geneve(it));
        let identity = Mac(first.context("a ping with an identity")?.1[6..12].try_into()?);
        let (gateway, direct) = (lab::gateway_mac(api).await?, db.attached().mac);
        let (db4, db6) = (address(db, Family::Ipv4)?, address(db, Family::Ipv6)?);
        let all = IpAddr::V4(Ipv4Addr::BROADCAST);
        let own = |pod: &Pod| pod.attached().mac;
        for (mac, to) in [
            (gateway, db4),
            (gateway, db6),
            (direct, db4),
            (direct, db6),
            (BROADCAST, all),
        ] {
            let (watch, token) = (Watch::pods(&[db])?, lab::token());
            let mut allowed = Vec::new();
            for (pod, source) in [(web, own(web)), (web, identity), (api, own(api))] {
                let packet = udp(address(pod, Family::of(to))?, to, 64, 9, &token);
                allowed = ethernet(source, mac, kind_of(to), &packet);
                pod.tap()?.send(&allowed).await?;
            }
            let seen = watch
                .after(&pings, Direction::In, |it| contains(it, &token))
                .await?;
            // A switched frame arrives with its own source MAC.
            let is_right = matches!(&seen[0][..], [frame] if mac == gateway || *frame == allowed);
            ensure!(is_right, "to {mac} {to}: {seen:02x?}");
        }
        Ok(())
    })
    .await
}

pub(super) async fn known_labels_change_no_other_node_and_no_change_opens_or_closes_a_pod()
-> anyhow::Result<()> {
    let apart = Setting::Apart(Database::Weft, Reach::Sockets);
    lab::run_as(apart, 2, &shop(&PODS), async |lab: &mut Lab| {
        lab.pods(NAMES).await?;
        let before = lab.bundles();
        let with = |app| shop(&[&PODS[..], &[("new", app, "n1")]].concat());
        lab.write("case", Some(&with("api")))?;
        let [api, web, db, new] = &lab.pods(["shop/api", "shop/web", "shop/db", "shop/new"]).await?;
        lab::must_reach(new, db, Family::Ipv4).await?;
        let after = lab.bundles();
        ensure!(after[0] > before[0] && after[1] == before[1], "bundles: {before:?}, then {after:?}");
        let allowed = lab::streams(api, db)?;
        let denied = Steady::start(web, db, Family::Ipv4).context("an address")?;
        // The pod keeps its identity, so this no longer stands for the others.
        let marker = |value: &str| format!("---\nkind: NetworkPolicy\nmetadata: {{name: marker, namespace: shop}}\nspec: {{podSelector: {{matchLabels: {{is: {value}}}}}}}\n");
        lab.write("case", Some(&(with("old") + &marker("read"))))?;
        lab.await_group("shop: is=read").await?;
        settle(lab).await?;
        ensure!(peer_flows(db.node()).await? == (0, 1));
        let dismissed = Steady::start(new, db, Family::Ipv4).context("an address")?;
        let before = lab.bundles();
        lab.programs.kill(Role::Northd)?;
        lab.write("case", Some(&(with("old") + &marker("restarted"))))?;
        lab.programs.start_one(Role::Northd)?;
        lab.await_group("shop: is=restarted").await?;
        lab.restart_weft()?;
        lab.nbctl_with(&["--wait=hv"], "sync").await?;
        ensure!(lab.bundles() == before, "the restart has changed flows");
        for stream in [denied, dismissed] {
            let tally = stream.stop().await;
            ensure!(tally.sent > 0 && tally.lost.len() == tally.sent, "{tally}");
        }
        lab::nothing_was_lost(allowed).await
    })
    .await
}
