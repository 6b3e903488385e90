//! Previews of small clusters, from YAML to the lines of the answer.

mod assertions;
mod cilium;
mod guard;
mod models;
mod record;
mod requests;
mod suggestions;

use std::path::Path;

use serde_json::Value;
use weft_inspect::document::Layout;
use weft_northd::index::{Config, HostConfig};
use weft_northd::internal::{Inventory, read_manifests};
use weft_schema::internal::settings::{Features, networks};

use crate::internal::{Change, Cluster, Guard, Origin, Preview, Record};

fn read(text: &str) -> Inventory {
    let (inventory, problems) = read_manifests(&[(Path::new("f").into(), text.to_owned())], "shop");
    assert_eq!(problems, []);
    inventory
}

fn cluster_with(text: &str, pods: &str, origin: Origin) -> Cluster {
    let config = Config {
        cluster_cidrs: networks(pods).unwrap(),
        hosts: Some(HostConfig::default()),
        ..Config::default()
    };
    Cluster::new(read(text), config, Features::of_new_cluster(), origin)
}

/// The shop, and these objects.
fn shop(more: &str) -> Cluster {
    cluster_with(&format!("{SHOP}\n---\n{more}"), IPV4, Origin::Manifests)
}

fn apply(text: &str) -> Change {
    Change {
        applied: read(text),
        ..Change::default()
    }
}

fn delete(text: &str) -> Change {
    Change {
        deleted: read(text),
        ..Change::default()
    }
}

/// Returns the lines of some lists of the JSON, sorted.
fn lines(cluster: &Cluster, change: Change, record: &Record, lists: &[&str]) -> Vec<String> {
    let answer = Preview::new(cluster, change).answer(record, Guard::default(), &[]);
    let facts: Value = serde_json::from_str(&answer.json()).unwrap();
    let words = |value: &Value| match value {
        Value::Array(all) => Vec::from_iter(all.iter().filter_map(Value::as_str)).join(","),
        other => other.as_str().unwrap_or_default().to_owned(),
    };
    let mut lines = Vec::new();
    for list in lists {
        for line in facts[list].as_array().unwrap() {
            let [from, to, ports, port, family, request, rule] =
                ["from", "to", "ports", "port", "family", "request", "rule"]
                    .map(|it| words(&line[it]));
            let text = format!("{list} {from} > {to} {ports}{port} {family}{request}");
            lines.push(format!("{}: {rule}", text.trim_end()));
        }
    }
    lines.sort();
    lines
}

fn possible(cluster: &Cluster, change: Change) -> Vec<String> {
    lines(cluster, change, &Record::None, &["closes", "opens"])
}

fn policy(name: &str, spec: &str) -> String {
    format!("{{kind: NetworkPolicy, metadata: {{name: {name}}}, spec: {{{spec}}}}}")
}

fn workload(kind: &str, name: &str, labels: &str) -> String {
    format!(
        "{{kind: {kind}, metadata: {{name: {name}}}, spec: {{template: {{metadata: {{labels: {{{labels}}}}}}}}}}}"
    )
}

#[test]
fn a_new_policy_closes_all_that_it_does_not_allow() {
    let denied = "denied by NetworkPolicy shop/db, ingress";
    assert_eq!(
        possible(&shop(""), apply(DB)),
        [
            format!("closes nodes > shop/db tcp,udp,sctp,icmp: {denied}"),
            format!("closes office/desk,shop/backup > shop/db tcp,udp,sctp,icmp: {denied}"),
            format!("closes outside > shop/db tcp,udp,sctp,icmp: {denied}"),
            format!("closes shop/web > shop/db tcp:1-5431,tcp:5433-65535,udp,sctp,icmp: {denied}"),
        ]
    );
    let answer = Preview::new(&shop(""), apply(DB)).answer(&Record::None, Guard::default(), &[]);
    let text = answer.text(Layout::default());
    assert!(text.contains("  all except tcp:5432  denied by"), "{text}");
}

#[test]
fn a_deleted_policy_opens_what_it_has_denied() {
    let opened = possible(
        &shop(DB),
        delete("{kind: NetworkPolicy, metadata: {name: db}}"),
    );
    let closed = possible(&shop(""), apply(DB));
    let inverse = |it: &String| {
        it.replace("closes", "opens")
            .replace("denied", "no longer denied")
    };
    assert_eq!(opened, Vec::from_iter(closed.iter().map(inverse)));
}

#[test]
fn labels_of_templates_and_namespaces_open_connections() {
    let allowed = "shop/db tcp:5432: allowed by NetworkPolicy shop/db, ingress";
    let backup = "{kind: CronJob, metadata: {name: backup}, spec: {jobTemplate: {spec: {template: {metadata: {labels: {app: web}}}}}}}";
    let opened = possible(&shop(DB), apply(backup));
    assert!(
        opened.contains(&format!("opens shop/backup > {allowed}[0]")),
        "{opened:#?}"
    );
    let office = "{kind: Namespace, metadata: {name: office, labels: {team: data}}}";
    assert_eq!(
        possible(&shop(DB), apply(office)),
        [format!("opens office/desk > {allowed}[1]")]
    );
}

#[test]
fn connections_within_a_workload_and_to_networks_are_compared() {
    let web = policy(
        "web",
        "podSelector: {matchLabels: {app: web}}, policyTypes: [Egress], egress: [{to: [
           {podSelector: {matchExpressions: [{key: app, operator: NotIn, values: [web]}]}},
           {ipBlock: {cidr: 0.0.0.0/0, except: [10.128.0.0/14, 192.0.2.0/24]}},
           {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: office}}}]}]",
    );
    let denied = "tcp,udp,sctp,icmp: denied by NetworkPolicy shop/web, egress";
    assert_eq!(
        possible(&shop(""), apply(&web)),
        [
            format!("closes shop/web > 192.0.2.0/24 {denied}"),
            format!("closes shop/web > shop/web {denied}"),
        ]
    );
}

#[test]
fn a_connection_that_the_other_end_denies_does_not_open() {
    let desk = "{kind: NetworkPolicy, metadata: {name: desk, namespace: office}, spec: {podSelector: {}, policyTypes: [Egress]}}";
    let office = "{kind: Namespace, metadata: {name: office, labels: {team: data}}}";
    assert_eq!(
        possible(&shop(&format!("{DB}\n---\n{desk}")), apply(office)),
        [""; 0]
    );
}

#[test]
fn each_pair_of_a_situation_names_its_own_rule() {
    let open = |name: &str| {
        let spec = format!(
            "podSelector: {{matchLabels: {{app: {name}}}}}, ingress: [{{from: [{{podSelector: {{matchLabels: {{role: admin}}}}}}], ports: [{{port: 22}}]}}]"
        );
        policy(name, &spec)
    };
    let cluster = shop(&[open("web"), open("db"), workload("Job", "fix", "a: b")].join("\n---\n"));
    assert_eq!(
        possible(&cluster, apply(&workload("Job", "fix", "role: admin"))),
        [
            "opens shop/fix > shop/db tcp:22: allowed by NetworkPolicy shop/db, ingress[0]",
            "opens shop/fix > shop/web tcp:22: allowed by NetworkPolicy shop/web, ingress[0]",
        ]
    );
}

#[test]
fn a_network_distinguishes_the_pods_of_a_workload_in_one_family() {
    let pod = |name, address| {
        format!(
            "{{kind: Pod, metadata: {{name: {name}, labels: {{app: api}}, ownerReferences: [{{apiVersion: v1, kind: StatefulSet, name: api, uid: u, controller: true}}]}},
              spec: {{nodeName: n1, containers: []}}, status: {{podIPs: [{{ip: {address}}}]}}}}"
        )
    };
    let closed = policy("db", "podSelector: {matchLabels: {app: db}}");
    let objects = [
        SHOP,
        &closed,
        &pod("api-0", "10.128.0.5"),
        &pod("api-1", "10.128.0.6"),
        &pod("api-2", "10.128.0.7"),
    ];
    let cluster = cluster_with(
        &objects.join("\n---\n"),
        "10.128.0.0/14,fd00::/64",
        Origin::ApiServer,
    );
    let open = policy(
        "some",
        "podSelector: {matchLabels: {app: db}}, ingress: [{from: [{ipBlock: {cidr: 10.128.0.6/31}}], ports: [{port: 1}]}]",
    );
    assert_eq!(
        possible(&cluster, apply(&open)),
        [
            "opens pod/shop/api-1,pod/shop/api-2 > shop/db tcp:1 ipv4: allowed by NetworkPolicy shop/some, ingress[0]"
        ]
    );
}

#[test]
fn a_policy_of_administrators_overrides_a_network_policy() {
    let admin = "{kind: ClusterNetworkPolicy, metadata: {name: guard}, spec: {tier: Admin, priority: 1, subject: {namespaces: {}},
      ingress: [{action: Deny, from: [{namespaces: {}}], protocols: [{tcp: {destinationPort: {range: {start: 5000, end: 6000}}}}]}]}}";
    let closed = possible(&shop(DB), apply(admin));
    let denied = "denied by ClusterNetworkPolicy guard, ingress[0]";
    assert!(
        closed.contains(&format!("closes shop/web > shop/db tcp:5432: {denied}")),
        "{closed:#?}"
    );
    assert!(
        closed
            .iter()
            .any(|it| it.contains("> shop/web tcp:5000-6000")),
        "{closed:#?}"
    );
}

#[test]
fn a_service_closes_with_its_endpoints_and_opens_with_a_node_port() {
    let wrong = "{kind: Service, metadata: {name: db}, spec: {selector: {app: dbb}, ports: [{port: 5432}]}}";
    assert_eq!(
        possible(&shop(DB), apply(wrong)),
        ["closes shop/db,shop/web > svc/shop/db tcp:5432: Service shop/db has no endpoints"]
    );
    let exposed = "{kind: Service, metadata: {name: db}, spec: {type: NodePort, selector: {app: db}, ports: [{port: 5432, nodePort: 30001}]}}";
    assert_eq!(
        possible(&shop(""), apply(exposed)),
        ["opens outside > svc/shop/db (node port) tcp:30001: no policy applies"]
    );
}

#[test]
fn a_namespace_that_becomes_a_tenant_loses_the_cluster() {
    let tenant = "{kind: Namespace, metadata: {name: office, annotations: {weft.dev/router: red}}}";
    let closed = possible(&shop(""), apply(tenant));
    let apart = "tcp,udp,sctp,icmp: the ends are in different networks";
    for line in [
        "office/desk > shop/backup,shop/db,shop/web",
        "office/desk > outside",
    ] {
        assert!(
            closed.contains(&format!("closes {line} {apart}")),
            "{closed:#?}"
        );
    }
}

#[test]
fn an_applied_object_keeps_only_the_labels_of_other_programs() {
    let plain = "{kind: Namespace, metadata: {name: office}}";
    for (applied, closes) in [("{}", false), (r#"{"team": "data"}"#, true)] {
        let office = format!(
            r#"{{kind: Namespace, metadata: {{name: office, labels: {{team: data}}, annotations: {{kubectl.kubernetes.io/last-applied-configuration: '{{"metadata": {{"labels": {applied}}}}}'}}}}}}"#
        );
        let cluster = cluster_with(
            &[SHOP, DB, &office].join("\n---\n"),
            IPV4,
            Origin::ApiServer,
        );
        assert_eq!(possible(&cluster, apply(plain)).len(), usize::from(closes));
    }
}

#[test]
fn pruning_deletes_what_the_files_lack_and_nothing_else() {
    let pruning = |text: &str| Change {
        prunes: true,
        ..apply(text)
    };
    assert_eq!(
        possible(&shop(DB), pruning(&format!("{SHOP}\n---\n{DB}"))),
        [""; 0]
    );
    assert_eq!(
        possible(&shop(DB), pruning(SHOP)),
        possible(&shop(DB), delete(DB))
    );
}

#[test]
fn a_guard_and_an_unreadable_object_change_the_exit_status() {
    let guard = |closing, opening| Guard { closing, opening };
    for (guard, gaps, exit) in [
        (guard(false, true), vec![], 0),
        (guard(true, false), vec![], 1),
        (guard(false, false), vec!["f: not YAML".to_owned()], 3),
    ] {
        let answer = Preview::new(&shop(""), apply(DB)).answer(&Record::None, guard, &gaps);
        assert_eq!(answer.exit as u8, exit);
    }
}

#[test]
fn a_guard_notices_what_opens_for_pods_that_the_manifests_lack() {
    let closed = policy("closed", "podSelector: {}");
    let alone = format!(
        "{}\n---\n{closed}",
        workload("StatefulSet", "db", "app: db")
    );
    let cluster = cluster_with(&alone, IPV4, Origin::Manifests);
    let from = |peer: &str| format!("podSelector: {{}}, ingress: [{{from: [{{{peer}}}]}}]");
    let subject =
        |labels: &str| format!("podSelector: {{matchLabels: {{{labels}}}}}, ingress: [{{}}]");
    let guard = Guard {
        closing: false,
        opening: true,
    };
    for (spec, end) in [
        (from("namespaceSelector: {}"), "other-namespace-1/(any pod)"),
        (
            from("namespaceSelector: {matchLabels: {team: a}}"),
            "other-namespace-1/",
        ),
        (
            from("namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: watch}}"),
            "watch/",
        ),
        (
            from("podSelector: {matchExpressions: [{key: a, operator: In, values: [b]}]}"),
            "shop/(a=b)",
        ),
        (subject("app: rollout"), "shop/(app=rollout)"),
        (
            subject("statefulset.kubernetes.io/pod-name: db-0"),
            "shop/db ",
        ),
    ] {
        let change = apply(&policy("wide", &spec));
        let answer = Preview::new(&cluster, change).answer(&Record::None, guard, &[]);
        let text = answer.text(Layout::default());
        assert!(
            answer.exit as u8 == 1 && text.contains(end),
            "{spec}: {text}"
        );
    }
}

#[test]
fn a_new_problem_of_an_object_is_reported() {
    let wrong = policy(
        "db",
        "podSelector: {}, ingress: [{from: [{ipBlock: {cidr: nowhere}}]}]",
    );
    let answer =
        Preview::new(&shop(""), apply(&wrong)).answer(&Record::None, Guard::default(), &[]);
    assert!(
        answer
            .text(Layout::default())
            .contains("\"nowhere\" is not a network")
    );
}

const IPV4: &str = "10.128.0.0/14";
const SHOP: &str = "
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, ports: [{containerPort: 80}]}]}}
---
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template: {metadata: {labels: {app: db}}, spec: {containers: [{name: c, ports: [{name: sql, containerPort: 5432}]}]}}
---
kind: CronJob
metadata: {name: backup}
spec: {jobTemplate: {spec: {template: {metadata: {labels: {app: backup}}}}}}
---
kind: Pod
metadata: {name: desk, namespace: office, labels: {app: desk}}
---
kind: Service
metadata: {name: db}
spec: {selector: {app: db}, ports: [{port: 5432}]}";
const DB: &str = "
kind: NetworkPolicy
metadata: {name: db}
spec:
  podSelector: {matchLabels: {app: db}}
  ingress:
  - {from: [{podSelector: {matchLabels: {app: web}}}], ports: [{port: sql}]}
  - {from: [{namespaceSelector: {matchLabels: {team: data}}}], ports: [{port: 5432}]}";
