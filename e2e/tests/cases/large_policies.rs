//! Faulty and huge policies with real packets. Each affects only its own pods, and no denial gets
//! lost.

use std::net::Ipv4Addr;

use anyhow::ensure;
use serde_json::{Value, json};
use weft_fabric::{
    internal::flow_count,
    node::BR_INT,
    probe::{Family, Probe, probe_all},
};
use weft_schema::{Table, nb::AddressSet};

use super::{
    by_hand::id,
    lab::{self, Lab},
    policies::{PROBES, SHOP, only_pass, set_acls, settle},
};

const PODS: [&str; 3] = ["shop/a", "shop/b", "shop/c"];

/// A further document with a NetworkPolicy for the pods with this label.
fn policy(name: &str, app: &str, ingress: &[Value]) -> String {
    let spec = json!({"podSelector": {"matchLabels": {"app": app}}, "ingress": ingress});
    let metadata = json!({"name": name, "namespace": "shop"});
    let policy = json!({"kind": "NetworkPolicy", "metadata": metadata, "spec": spec});
    format!("---\n{policy}\n")
}

pub(super) async fn faulty_policies_close_only_their_own_pods() -> anyhow::Result<()> {
    let unknown = json!([{"key": "app", "operator": "Near", "values": ["api"]}]);
    let peers = [
        (
            "matchExpressions[0]",
            json!({"podSelector": {"matchExpressions": unknown}}),
        ),
        (
            "except[0]",
            json!({"ipBlock": {"cidr": "10.0.0.0/8", "except": ["192.0.2.0/24"]}}),
        ),
    ];
    let mut text = SHOP.to_owned();
    for (number, (_, peer)) in peers.iter().enumerate() {
        text += &policy(&format!("p{number}"), "db", &[json!({"from": [peer]})]);
    }
    lab::run(2, &text, async |lab: &mut Lab| {
        let pods = lab.pods(PODS).await?;
        for (number, (field, _)) in peers.iter().enumerate() {
            lab.expect(field);
            lab.await_log(&[&format!("shop/p{number}"), field]).await?;
        }
        lab.expect("it allows nothing until then");
        set_acls(lab, &["to-lport 1 0 allow outport == @db && (tcp"]).await?;
        lab.await_log(&["ACL", "rule", "it allows nothing until then"])
            .await?;
        only_pass(&pods, |_, to, _| to != "b").await?;
        set_acls(lab, &[]).await
    })
    .await
}

pub(super) async fn huge_policies_hold_and_affect_only_their_own_pods() -> anyhow::Result<()> {
    let rule = |app: &str, port: u16| json!({"from": [{"podSelector": {"matchLabels": {"app": app}}}], "ports": [{"port": port}]});
    let rules: Vec<Value> = (80..2_080).rev().map(|port| rule("api", port)).collect();
    let many = (80..10_080).map(|port| policy(&format!("p{port}"), "db", &[rule("web", port)]));
    let rounds = [("a", policy("long", "db", &rules)), ("c", many.collect())];
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let pods = lab.pods(PODS).await?;
        for (client, text) in rounds {
            lab.write("policies", Some(&(text + &policy("marker", client, &[]))))?;
            lab.await_group(&format!("shop: app={client}")).await?;
            settle(lab).await?;
            only_pass(&pods, |from, to, probe| {
                to != "b" || (from, probe) == (client, Probe::Tcp(80))
            })
            .await?;
        }
        lab.write("policies", None)
    })
    .await
}

pub(super) async fn huge_sets_and_lists_of_acls_lose_no_denial() -> anyhow::Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let pods = lab.pods(PODS).await?;
        let [a, b, _] = &pods;
        let flows = async || {
            // Entries of the record of connections have longer cookies, and follow the traffic.
            let compiled = ["dump-aggregate", BR_INT, "cookie=0/0xffffffff00000000"];
            flow_count(&b.node().ofctl(&compiled).await?)
        };
        // Beyond 1,000 ACLs, a member has a power of two of flows, each with a share of them.
        for (members, rules, of_member) in [(100_000, 3, 1), (0, 5_000, 8)] {
            let unused = (0..members).map(|host| Ipv4Addr::from_bits((11 << 24) + 2 * host));
            let set = AddressSet {
                uuid: id(&format!("set of {members}")),
                name: "denied".to_owned(),
                addresses: unused.map(|address| address.to_string()).collect(),
                ..AddressSet::default()
            };
            lab.nb.transact(vec![set.insert()]).await?;
            let acl = |port| {
                format!(
                    "to-lport 1 0 drop outport == @db && ip4.src == $denied && tcp.dst == {port}"
                )
            };
            let acls: Vec<String> = (80..80 + rules).map(acl).collect();
            set_acls(lab, &Vec::from_iter(acls.iter().map(String::as_str))).await?;
            let (before, member) = (flows().await?, lab::address(a, Family::Ipv4)?);
            lab.nbctl(&format!("add Address_Set denied addresses {member}"))
                .await?;
            settle(lab).await?;
            let added = flows().await? - before;
            ensure!(added == of_member, "{added} flows more");
            for it in probe_all(&pods, &PROBES).await {
                let is_denied = (&*it.from, &*it.to, it.probe, it.family)
                    == ("shop/a", "shop/b", Probe::Tcp(80), Family::Ipv4);
                ensure!(it.rtt.is_none() == is_denied, "{rules} rules: {it:?}");
            }
            set_acls(lab, &[]).await?;
            lab.nbctl("destroy Address_Set denied").await?;
        }
        Ok(())
    })
    .await
}
