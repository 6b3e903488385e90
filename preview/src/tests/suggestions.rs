//! The policies of `weft suggest`.

use super::record::record;
use super::*;
use crate::internal::{Suggestion, suggest};

const USUAL: [&str; 6] = [
    "shop/web shop/db 5432 shop/db:5432",
    "shop/backup shop/db 5432",
    "shop/backup 192.0.2.7 443",
    "office/desk shop/web 80",
    "outside shop/web 80",
    "own shop/db 8080",
];

/// Returns the suggested policies without their comments.
fn rules(cluster: &Cluster, lines: &[&str]) -> Vec<String> {
    let text = suggest(cluster, "shop", &record(lines), Suggestion::Enforced).unwrap();
    let lines = text.lines().filter(|it| !it.trim_start().starts_with('#'));
    lines.map(str::to_owned).collect()
}

#[test]
fn the_policies_are_readable() {
    let text = suggest(&shop(""), "shop", &record(&USUAL), Suggestion::Enforced).unwrap();
    let expected = "
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: recorded-db, namespace: shop}
spec:
  podSelector: {matchLabels: {app: db}}
  policyTypes: [Ingress, Egress]
  ingress:
  # shop/backup, shop/web
  - from:
    - podSelector: {matchLabels: {app: backup}}
    - podSelector: {matchLabels: {app: web}}
    ports: [{port: 5432}]
  egress:
  # the cluster's DNS
  - to:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}
      podSelector: {matchLabels: {k8s-app: kube-dns}}
    ports: [{port: 53}, {port: 53, protocol: UDP}]
---
";
    assert!(text.contains(expected), "{text}");
}

#[test]
fn the_rule_for_dns_has_the_pods_and_the_target_port_of_the_configured_service() {
    for target in ["5353", "dns"] {
        let mut cluster = shop(&format!(
            "{{kind: Service, metadata: {{name: names, namespace: office}},
  spec: {{selector: {{dns: default}}, ports: [{{port: 53, targetPort: {target}}}]}}}}
---
{{kind: Pod, metadata: {{name: dns, namespace: office, labels: {{dns: default}}}},
  spec: {{containers: [{{name: main, ports: [{{name: dns, containerPort: 5353}}]}}]}}}}"
        ));
        cluster.features.dns_service = ("office".to_owned(), "names".to_owned());
        let text = suggest(&cluster, "shop", &record(&USUAL), Suggestion::Enforced).unwrap();
        let expected = "{kubernetes.io/metadata.name: office}}
      podSelector: {matchLabels: {dns: default}}
    ports: [{port: 5353}, {port: 5353, protocol: UDP}]";
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn the_policies_open_exactly_the_recorded_connections() {
    // Its pods have all labels of the Deployment web, and one more.
    let canary = workload("Deployment", "canary", "app: web, track: 'yes'");
    let closed = policy("closed", "podSelector: {}, policyTypes: [Ingress, Egress]");
    let cluster = shop(&format!("{canary}\n---\n{closed}"));
    let text = suggest(&cluster, "shop", &record(&USUAL), Suggestion::Enforced).unwrap();
    assert!(
        text.contains("may allow more until you delete them: closed."),
        "{text}"
    );
    let opened = possible(&cluster, apply(&text));
    assert_eq!(
        Vec::from_iter(opened.iter().filter_map(|it| it.split(": ").next())),
        [
            "opens office/desk > shop/web tcp:80",
            "opens outside > shop/web tcp:80",
            "opens shop/backup > 192.0.2.7/32 tcp:443",
            "opens shop/backup > shop/db tcp:5432",
            "opens shop/web > shop/db tcp:5432",
        ]
    );
}

#[test]
fn a_sweep_widens_no_policy() {
    let cluster = shop("");
    let ports = Vec::from_iter((1..=17).map(|port| format!("shop/web shop/backup {port} @101")));
    let ports = Vec::from_iter(ports.iter().map(String::as_str));
    for sweep in [
        &[
            "office/desk shop/db 5432 @100",
            "office/desk shop/db 22 @101",
            "office/desk shop/db * @105",
        ][..],
        &[
            "shop/db shop/web 80 @100",
            "shop/db 192.0.2.1 80 @100",
            "shop/db outside 80 @101",
        ],
        &[
            "office/desk shop/db 5432 @50",
            "office/desk office/other * @100",
        ],
        &["192.0.2.9 shop/db 5432 @100", "outside shop/db * @100"],
        &[
            "office/desk shop/web 5432 @100",
            "office/desk shop/db 5432 @100",
            "office/desk shop/backup 5432 @100",
            "office/desk office/other 5432 @101",
        ],
        &ports,
        &ports[..5],
    ] {
        let all = [&USUAL[..], sweep].concat();
        assert_eq!(rules(&cluster, &all), rules(&cluster, &USUAL), "{sweep:?}");
        let text = suggest(&cluster, "shop", &record(&all), Suggestion::Enforced).unwrap();
        assert!(
            text.contains("because it may be part of a sweep."),
            "{text}"
        );
    }
    let few = [&USUAL[..], &ports[..4]].concat();
    assert_ne!(rules(&cluster, &few), rules(&cluster, &USUAL));
}

#[test]
fn each_policy_has_a_name_of_its_own() {
    let both = [("api.v1", "v: a"), ("api-v1", "v: b")].map(|it| workload("Job", it.0, it.1));
    let text = suggest(
        &shop(&both.join("\n---\n")),
        "shop",
        &record(&[]),
        Suggestion::Enforced,
    )
    .unwrap();
    assert_eq!(read(&text).objects.len(), 5, "{text}");
}

#[test]
fn a_port_that_the_record_may_lack_is_named() {
    let game = "{kind: Pod, metadata: {name: game, labels: {app: game}},
      spec: {containers: [{name: c, ports: [{containerPort: 51820, protocol: UDP}]}]}}";
    let (cluster, record) = (shop(game), record(&[]));
    let text = suggest(&cluster, "shop", &record, Suggestion::Enforced).unwrap();
    assert!(text.contains("may lack connections to udp:51820"), "{text}");
    let answer = Preview::new(&cluster, apply(&text));
    let answer = answer.answer(&Record::Read(record.into()), Guard::default(), &[]);
    let text = answer.text(Layout::default());
    assert!(text.contains("to shop/game udp:51820"), "{text}");
}

#[test]
fn no_label_or_name_adds_a_line() {
    let cluster = shop(&workload("Job", "odd", r#"app: "x}}\nkind: Secret""#));
    let text = suggest(
        &cluster,
        "shop",
        &record(&["shop/a\nkind:Secret shop/db 1"]),
        Suggestion::Enforced,
    )
    .unwrap();
    assert!(
        !text
            .lines()
            .any(|it| it.starts_with("kind:") && it.contains("Secret")),
        "{text}"
    );
    assert_eq!(read(&text).objects.len(), 4);
}

#[test]
fn a_pod_without_labels_gets_no_rule_that_selects_its_namespace() {
    let cluster = shop("{kind: Pod, metadata: {name: bare}}");
    assert_eq!(
        rules(&cluster, &["shop/bare shop/db 5432"]),
        rules(&shop(""), &[])
    );
}
