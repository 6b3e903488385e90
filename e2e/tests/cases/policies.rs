//! Access control with real packets: rows written with `ovn-nbctl`.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Instant,
};

use anyhow::{Context, bail, ensure};
use weft_fabric::{
    patience::scaled,
    pod::Pod,
    probe::{Family, Probe, probe_all, reach},
};
use weft_ovsdb::{Condition, Function, Operation};
use weft_schema::{
    RowId, Table,
    nb::{Acl, LogicalSwitchPort, PortGroup},
};

use super::{
    by_hand::id,
    lab::{self, Lab, PATIENCE, Watch, manifests},
    packet::{self, ethernet, kind_of},
    refusal::is_refused,
};

/// Every pod listens on TCP 80 and UDP 53.
pub(super) const PROBES: [Probe; 3] = [Probe::Tcp(80), Probe::Udp(53), Probe::Icmp];

/// Fails unless exactly the packets that `may_pass` accepts reach their pod, in both families. It
/// gets the names of both pods, without their namespaces.
pub(super) async fn only_pass(
    pods: &[Arc<Pod>],
    may_pass: impl Fn(&str, &str, Probe) -> bool,
) -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    for outcome in probe_all(pods, &PROBES).await {
        let short = |name: &str| name.rsplit('/').next().unwrap_or_default().to_owned();
        let (from, to) = (short(&outcome.from), short(&outcome.to));
        let may_pass = may_pass(&from, &to, outcome.probe);
        if outcome.rtt.is_some() != may_pass {
            let (probe, family) = (outcome.probe, outcome.family);
            let what = if may_pass { "was lost" } else { "passed" };
            wrong.push(format!("{probe} from {from} to {to} over {family} {what}"));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("; "));
    Ok(())
}

/// Waits until exactly these packets pass.
async fn await_only(
    pods: &[Arc<Pod>],
    may_pass: impl Fn(&str, &str, Probe) -> bool,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + scaled(PATIENCE);
    loop {
        match only_pass(pods, &may_pass).await {
            Err(error) if Instant::now() > deadline => return Err(error),
            Err(_) => {}
            Ok(()) => return Ok(()),
        }
    }
}

/// ACLs of the group `db`, which has the pod b, each as `DIRECTION PRIORITY TIER ACTION MATCH`, and
/// the packets that may pass.
type Scenario = (
    &'static str,
    &'static [&'static str],
    fn(&str, &str, Probe) -> bool,
);

const SCENARIOS: [Scenario; 8] = [
    (
        "packets from a port are judged before load balancing",
        &["from-lport 1000 0 drop inport == @db && udp"],
        |from, _, probe| (from, probe) != ("b", Probe::Udp(53)),
    ),
    (
        "and after it",
        &["after-lb 1000 0 drop inport == @db && tcp.dst == {80, 443}"],
        |from, _, probe| (from, probe) != ("b", Probe::Tcp(80)),
    ),
    (
        "stateless rules allow each direction by itself",
        &[
            "to-lport 1001 0 allow-stateless outport == @db && tcp.dst == 80",
            "from-lport 1001 0 allow-stateless inport == @db && tcp.src == 80",
            "to-lport 1000 0 drop outport == @db && ip",
        ],
        |_, to, probe| (to, probe) == ("b", Probe::Tcp(80)) || to != "b",
    ),
    (
        "a later tier judges what an earlier one passes on",
        &[
            "to-lport 1001 0 pass outport == @db && tcp.dst == 80",
            "to-lport 1000 0 drop outport == @db && ip",
            "to-lport 1 1 drop outport == @db && (ip4.src == $api_ip4 || ip6.src == $api_ip6)",
        ],
        |from, to, probe| to != "b" || (from, probe) == ("c", Probe::Tcp(80)),
    ),
    (
        "at the same priority a rule that denies takes precedence",
        &[
            "to-lport 1000 0 allow-related outport == @db && tcp",
            "to-lport 1000 0 drop outport == @db && (ip4.src == $api_ip4 || ip6.src == $api_ip6)",
        ],
        |from, to, _| (from, to) != ("a", "b"),
    ),
    (
        "sets can be excluded, and combined with others",
        &[
            "to-lport 1000 0 drop outport == @db && (ip4.src != $api_ip4 || ip6.src != $api_ip6) && ((tcp.dst >= 79 && tcp.dst <= 90) || udp.dst == {53, 67})",
        ],
        |from, to, probe| (from, to) != ("c", "b") || probe == Probe::Icmp,
    ),
    (
        "a rule without a port is about all ports of the group's switches",
        &["to-lport 1000 0 drop udp.dst == 53"],
        |_, _, probe| probe != Probe::Udp(53),
    ),
    (
        "a rule that cannot be read allows nothing, and denies everything",
        &["to-lport 1000 0 drop outport == @db && ip4.src == $missing"],
        |_, to, _| to != "b",
    ),
];

/// Waits until every node has the computed flows, and no longer uses cached ones that follow from
/// earlier flows.
pub(super) async fn settle(lab: &Lab) -> anyhow::Result<()> {
    lab.flows_are_as_computed().await?;
    for node in lab.fabric.nodes() {
        node.appctl("revalidator/wait", &[]).await?;
    }
    Ok(())
}

/// Replaces the ACLs of the group `db`.
pub(super) async fn set_acls(lab: &Lab, acls: &[&str]) -> anyhow::Result<()> {
    // A transaction cannot insert a row that it deletes, so each list has rows of its own.
    let list = id(&acls.join("\n"));
    let mut group = PortGroup {
        uuid: list,
        name: "db".to_owned(),
        ports: vec![RowId::<LogicalSwitchPort>::derived("shop_b").uuid()],
        ..PortGroup::default()
    };
    let mut operations = vec![Operation::Delete {
        table: Arc::from(PortGroup::NAME),
        conditions: vec![Condition::new("name", Function::Equal, "db")],
    }];
    for text in acls {
        let words: Vec<&str> = text.splitn(5, ' ').collect();
        let [direction, priority, tier, action, matches] = words[..] else {
            bail!("{text}: not a rule");
        };
        let is_after = direction == "after-lb";
        let acl = Acl {
            uuid: id(&format!("{list}\n{text}")),
            name: Some("rule".to_owned()),
            direction: if is_after { "from-lport" } else { direction }.to_owned(),
            priority: priority.parse()?,
            tier: tier.parse()?,
            action: action.to_owned(),
            match_expression: matches.to_owned(),
            options: [("apply-after-lb".to_owned(), is_after.to_string())].into(),
            label: if action == "allow-related" { 0xbeef } else { 0 },
            log: action == "reject",
            ..Acl::default()
        };
        group.acls.push(acl.uuid);
        operations.push(acl.insert());
    }
    if !acls.is_empty() {
        operations.push(group.insert());
    }
    lab.nb.transact(operations).await?;
    settle(lab).await
}

pub(super) async fn every_kind_of_acl_passes_and_drops_the_packets_that_ovn_describes()
-> anyhow::Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        lab.expect("address set \"missing\" does not exist");
        let pods = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        lab.nbctl("pg-add api shop_a").await?;
        for (what, acls, may_pass) in SCENARIOS {
            set_acls(lab, acls).await.context(what)?;
            only_pass(&pods, may_pass).await.context(what)?;
        }
        // The client gets an answer, and the controller's log names the rule.
        set_acls(lab, &["to-lport 1000 0 reject outport == @db && tcp"]).await?;
        let [a, b, _] = &pods;
        for family in Family::ALL {
            let target = SocketAddr::new(lab::address(b, family)?, 80);
            is_refused(a.netns(), Probe::Tcp(80), target).await?;
        }
        let parts = [
            "ACL: name=\"rule\", verdict=reject",
            "direction=to-lport: tcp",
        ];
        lab.await_log(&parts).await?;
        set_acls(lab, &["from-lport 1000 0 reject inport == @db && udp"]).await?;
        let target = SocketAddr::new(lab::address(a, Family::Ipv4)?, 53);
        is_refused(b.netns(), Probe::Udp(53), target).await?;
        // Without a rule for them, the ports of these switches are closed too.
        lab.nbctl("set NB_Global . options:default_acl_drop=true")
            .await?;
        set_acls(
            lab,
            &[
                "to-lport 1000 0 allow-related outport == @db && tcp",
                "after-lb 1 0 allow ip",
            ],
        )
        .await?;
        only_pass(&pods, |_, to, probe| (to, probe) == ("b", Probe::Tcp(80))).await?;
        lab.nbctl("remove NB_Global . options default_acl_drop")
            .await?;
        set_acls(lab, &[]).await?;
        lab.nbctl("pg-del api").await.map(drop)
    })
    .await
}

pub(super) async fn acls_judge_sctp_and_pass_errors_of_allowed_connections() -> anyhow::Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let [a, b, c] = &lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        let acls = [
            "to-lport 1001 0 allow-related outport == @db && (sctp.dst == 9 || udp.dst == 9)",
            "to-lport 1000 0 drop outport == @db && ip",
            "from-lport 1001 0 allow-related inport == @db && udp.dst == 10",
            "from-lport 1000 0 drop inport == @db && ip",
        ];
        set_acls(lab, &acls).await?;
        for family in Family::ALL {
            let to_a = SocketAddr::new(lab::address(a, family)?, 10);
            is_refused(b.netns(), Probe::Udp(10), to_a).await?;
        }
        let connections = b.node().appctl("dpctl/dump-conntrack", &[]).await?;
        ensure!(connections.contains("labels=0xbeef"), "{connections}");
        let (own, gateway) = (a.attached().mac, lab::gateway_mac(a).await?);
        for family in Family::ALL {
            let (from, to) = (lab::address(a, family)?, lab::address(b, family)?);
            is_refused(a.netns(), Probe::Udp(9), SocketAddr::new(to, 9)).await?;
            let token = lab::token();
            let arrivals = async |packets: &[Vec<u8>]| {
                let watch = Watch::pods(&[b])?;
                for packet in packets {
                    let frame = ethernet(own, gateway, kind_of(to), packet);
                    a.tap()?.send(&frame).await?;
                }
                watch.count_received(&[(a, c)], &token).await
            };
            for (port, expected) in [(10, 0), (9, 1)] {
                let found = arrivals(&[packet::sctp_init(from, to, port, &token)]).await?;
                ensure!(found == [expected], "SCTP to {to} {port}: {found:?}");
            }
        }
        set_acls(lab, &[]).await
    })
    .await
}

pub(super) async fn a_denial_holds_beside_thousands_of_rules_about_the_same_port()
-> anyhow::Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let [a, b, c] = &lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        let denied = lab::address(a, Family::Ipv4)?;
        // Each alternative is a conjunctive match with a part in the flow of TCP port 80, which has
        // room for 4,000.
        let acl = |number: u32| {
            let alternative = |other: u32| {
                let unused = |network: u32| {
                    let host = number * 1_000 + other;
                    IpAddr::from(Ipv4Addr::from_bits((network << 24) + host))
                };
                let peer = match (number, other) {
                    (4, 300) => denied,
                    _ => unused(11),
                };
                let peers: Vec<String> = (12..16).map(|it| unused(it).to_string()).collect();
                let (peers, ports) = (peers.join(", "), "80, 443, 8080, 8443, 9443");
                format!(
                    "(outport == @db && ip4.src == {{{peer}, {peers}}} && tcp.dst == {{{ports}}})"
                )
            };
            let alternatives: Vec<String> = (0..850).map(alternative).collect();
            format!("to-lport 1000 0 drop {}", alternatives.join(" || "))
        };
        let acls: Vec<String> = (0..5).map(acl).collect();
        let acls: Vec<&str> = acls.iter().map(String::as_str).collect();
        set_acls(lab, &acls).await?;
        let http = Probe::Tcp(80);
        for (client, probe, passes) in [(a, http, false), (a, Probe::Icmp, true), (c, http, true)] {
            let answer = reach(client, b, probe, Family::Ipv4).await;
            ensure!(
                answer.is_some() == passes,
                "{probe} from {}: {answer:?}",
                client.name()
            );
        }
        set_acls(lab, &[]).await
    })
    .await
}

pub(super) async fn a_port_group_accepts_only_what_its_acls_allow() -> anyhow::Result<()> {
    let pods = [("shop/a", "n1"), ("shop/b", "n2"), ("shop/c", "n2")];
    let manifests = manifests(&[("shop", &[])], &pods);
    lab::run(2, &manifests, async |lab: &mut Lab| {
        let pods = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        lab.nbctl(
            "pg-add db shop_b
            pg-add api shop_a
            --type=port-group acl-add db to-lport 1001 outport==@db&&(ip4.src==$api_ip4||ip6.src==$api_ip6)&&tcp.dst==80 allow-related
            --type=port-group acl-add db to-lport 1000 outport==@db&&ip drop",
        )
        .await?;
        lab.flows_are_as_computed().await?;
        only_pass(&pods, |from, to, probe| {
            to != "b" || (from, probe) == ("a", Probe::Tcp(80))
        })
        .await?;
        lab.nbctl("pg-del db\npg-del api").await.map(drop)
    })
    .await
}

pub(super) const SHOP: &str = "
kind: Namespace
metadata: {name: shop}
---
kind: Pod
metadata: {name: a, namespace: shop, labels: {app: api}}
spec: {nodeName: n1, containers: []}
---
kind: Pod
metadata: {name: b, namespace: shop, labels: {app: db}}
spec: {nodeName: n2, containers: []}
---
kind: Pod
metadata: {name: c, namespace: shop, labels: {app: web}}
spec: {nodeName: n2, containers: []}
";

/// b accepts TCP port 80 from a.
pub(super) const DB: &str = "
kind: NetworkPolicy
metadata: {name: db, namespace: shop}
spec:
  podSelector: {matchLabels: {app: db}}
  ingress:
    - from: [{podSelector: {matchLabels: {app: api}}}]
      ports: [{port: 80}]
";

pub(super) async fn a_network_policy_is_enforced_between_nodes_and_follows_labels()
-> anyhow::Result<()> {
    lab::run(2, &format!("{SHOP}---{DB}"), async |lab: &mut Lab| {
        let names = ["shop/a", "shop/b", "shop/c"];
        let pods = lab.pods(names).await?;
        let accepted = |client: &'static str| {
            move |from: &str, to: &str, probe| {
                to != "b" || (from, probe) == (client, Probe::Tcp(80))
            }
        };
        only_pass(&pods, accepted("a")).await?;
        let relabelled = SHOP.replace("api", "old").replace("web", "api");
        lab.write("case", Some(&format!("{relabelled}---{DB}")))?;
        await_only(&pods, accepted("c")).await?;
        lab.write("case", Some(SHOP))?;
        await_only(&pods, |_, _, _| true).await
    })
    .await
}
