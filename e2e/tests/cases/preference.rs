//! Services that select among their endpoints: by node, by zone, by readiness and termination.

use std::{collections::BTreeSet, net::SocketAddr};

use anyhow::ensure;
use weft_fabric::{
    pod::Pod,
    probe::{Probe, who_answers},
};

use super::{
    lab::{self, manifests},
    programs::Setting,
};

/// Pods: name, node, value of the label `app`, and more YAML.
const PODS: [(&str, &str, &str, &str); 4] = [
    ("web-1", "n1", "web", ""),
    ("web-2", "n2", "web", ""),
    (
        "starts",
        "n2",
        "starts",
        "status: {conditions: [{type: Ready, status: \"False\"}]}\n",
    ),
    ("ends", "n2", "ends", ""),
];
/// Services: name, last byte of the address, selected label, and the tested field.
const SERVICES: [(&str, u8, &str, &str); 6] = [
    ("even", 1, "web", ""),
    ("here", 2, "web", "internalTrafficPolicy: Local"),
    ("near", 3, "web", "trafficDistribution: PreferClose"),
    ("early", 4, "starts", "publishNotReadyAddresses: true"),
    ("punctual", 5, "starts", ""),
    ("last-resort", 6, "ends", ""),
];

pub(super) async fn a_service_selects_endpoints_by_node_zone_and_readiness() -> anyhow::Result<()> {
    lab::run_as(Setting::WithHosts, 2, &yaml(), async |lab| {
        let names = PODS.map(|(name, ..)| format!("shop/{name}"));
        let [one, two, ..] = lab.pods(names.each_ref().map(String::as_str)).await?;
        let both: &[&str] = &["shop/web-1", "shop/web-2"];
        let expected: [(&Pod, u8, &[&str]); 9] = [
            (&one, 1, both),
            (&one, 2, &["shop/web-1"]),
            (&two, 2, &["shop/web-2"]),
            (&one, 3, &["shop/web-1"]),
            (&two, 3, &["shop/web-2"]),
            (&one, 4, &["shop/starts"]),
            (&one, 5, &[]),
            (&one, 6, &["shop/ends"]),
            (&two, 6, &["shop/ends"]),
        ];
        for (from, service, answer) in expected {
            let target = SocketAddr::new(format!("10.96.8.{service}").parse()?, 80);
            let mut found = BTreeSet::new();
            // The chance that all connections reach the same of two endpoints is about one in a
            // million.
            for _ in 0..20 {
                found.extend(who_answers(from, 0, Probe::Tcp(80), target).await);
            }
            ensure!(
                found.iter().map(String::as_str).eq(answer.iter().copied()),
                "{} to service {service}: answered by {found:?}, not {answer:?}",
                from.name()
            );
        }
        Ok(())
    })
    .await
}

fn yaml() -> String {
    let mut documents = vec![manifests(&[("shop", &[])], &[])];
    for (node, zone) in [("n1", "a"), ("n2", "b")] {
        documents.push(format!(
            "apiVersion: v1\nkind: Node\nmetadata:\n  name: {node}\n  labels: {{topology.kubernetes.io/zone: {zone}}}\n"
        ));
    }
    for (name, node, app, more) in PODS {
        let ends = match app {
            "ends" => "  deletionTimestamp: \"2026-01-01T00:00:00Z\"\n",
            _ => "",
        };
        documents.push(format!(
            "apiVersion: v1\nkind: Pod\nmetadata:\n  name: {name}\n  namespace: shop\n  labels: {{app: {app}}}\n{ends}spec:\n  nodeName: {node}\n  containers: [{{name: main, image: none, ports: [{{containerPort: 80}}]}}]\n{more}"
        ));
    }
    for (name, number, app, more) in SERVICES {
        documents.push(format!(
            "apiVersion: v1\nkind: Service\nmetadata: {{name: {name}, namespace: shop}}\nspec:\n  clusterIP: 10.96.8.{number}\n  selector: {{app: {app}}}\n  ports: [{{port: 80}}]\n  {more}\n"
        ));
    }
    documents.join("---\n")
}
