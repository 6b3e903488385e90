//! Statements that hold, and the counter-examples of those that fail.

use super::*;
use crate::internal::Statement;

/// Returns the exit status, and the last line of the answer.
pub(super) fn checked(cluster: &Cluster, change: Change, text: &str) -> (u8, String) {
    let statements = match Statement::parse_all("f", text, "shop") {
        Ok(statements) => statements,
        Err(sentence) => return (2, sentence),
    };
    let answer = Preview::new(cluster, change)
        .asserting(&statements)
        .assertion(&[]);
    let text = answer.text(Layout::default());
    (
        answer.exit as u8,
        text.lines().last().unwrap().trim().to_owned(),
    )
}

#[test]
fn a_statement_holds_or_has_a_counter_example_with_its_rule() {
    let cluster = cluster_with(
        &format!("{SHOP}\n---\n{DB}"),
        "10.128.0.0/14,fd00::/48",
        Origin::ApiServer,
    );
    let denied = "denied by NetworkPolicy shop/db, ingress.";
    let web = "shop/web reaches shop/db on tcp:5432: allowed by NetworkPolicy shop/db, ingress[0].";
    for (statement, example) in [
        ("shop/web reaches shop/db on 5432", ""),
        ("- 'web reaches db' # on any port", ""),
        ("web reaches svc/shop/db on tcp:5432", ""),
        ("only web reaches db", ""),
        ("nothing reaches db on udp, icmp and 1-5431", ""),
        ("office/*, nodes and outside never reach db", ""),
        ("web reaches example.org and 192.0.2.7 on 443", ""),
        ("only backup reaches db", web),
        ("shop/ never reaches db on 5000-6000", web),
        (
            "web reaches db on 5432-5433",
            &format!("shop/web does not reach shop/db on tcp:5433: {denied}"),
        ),
        (
            "web and backup reach db",
            &format!("shop/backup does not reach shop/db: {denied}"),
        ),
        (
            "only shop/* reaches web",
            "office/desk reaches shop/web on tcp: no policy applies.",
        ),
        (
            "only *, nodes and 0.0.0.0/1 reach web on 80",
            "128.0.0.0/1 reaches shop/web on tcp:80: no policy applies.",
        ),
        ("db reaches only * and nodes", "0.0.0.0/0 "),
        (
            "web reaches svc/shop/db on 80",
            "it has no such address or port for this sender.",
        ),
    ] {
        let (exit, line) = checked(&cluster, Change::default(), statement);
        assert!(
            exit == u8::from(!example.is_empty()) && line.contains(example.trim_end()),
            "{statement}: {line}"
        );
    }
}

#[test]
fn a_statement_is_about_the_network_after_the_change_and_about_pods_that_manifests_lack() {
    let statement = "only web reaches db";
    assert_eq!(checked(&shop(""), Change::default(), statement).0, 1);
    let only = |app| {
        policy(
            "db",
            &format!(
                "podSelector: {{matchLabels: {{app: db}}}}, ingress: [{{from: [{{podSelector: {{matchLabels: {{app: {app}}}}}}}]}}]"
            ),
        )
    };
    assert_eq!(checked(&shop(""), apply(&only("web")), statement).0, 0);
    let (exit, line) = checked(&shop(&only("admin")), Change::default(), statement);
    assert!(
        exit == 1 && line.starts_with("shop/(app=admin) reaches"),
        "{line}"
    );
}

#[test]
fn a_mistake_in_a_statement_is_no_pass() {
    for (text, expected) in [
        ("# nothing", "f has no statement"),
        ("\nweb talks to db", "f:2: the word \"reaches\" is missing"),
        ("web never reaches bd", "f:1: bd matches nothing"),
        ("shpo/* never reaches db", "shpo/* matches nothing"),
        (
            "10.128.0.0/16 never reaches db",
            "no address outside the cluster",
        ),
        ("only reaches db", "\"only\" is out of place"),
        ("only web never reaches db", "\"never\" is out of place"),
        ("web reaches db on", "is missing"),
        ("web reaches db on 70000", "70000 is no port"),
    ] {
        let (exit, line) = checked(&shop(""), Change::default(), text);
        assert!(exit == 2 && line.contains(expected), "{text}: {line}");
    }
}

#[test]
fn a_statement_about_pods_that_weft_cannot_judge_is_not_known() {
    let job = "{apiVersion: keda.sh/v1, kind: ScaledJob, metadata: {name: j}, spec: {a: {containers: []}}}";
    let agent =
        "{kind: DaemonSet, metadata: {name: agent}, spec: {template: {spec: {hostNetwork: true}}}}";
    let closed = policy("closed", "podSelector: {}");
    for (object, statement, reason) in [
        (job, "nothing reaches db", "--ignore-kind ScaledJob"),
        (
            agent,
            "outside never reaches shop/*",
            "shop/agent has its host's network",
        ),
        ("", "backup never reaches backup", "a single pod"),
    ] {
        let cluster = shop(&format!("{closed}\n---\n{object}"));
        let (exit, line) = checked(&cluster, Change::default(), statement);
        assert!(exit == 3 && line.contains(reason), "{statement}: {line}");
        assert_eq!(
            checked(&cluster, Change::default(), "web never reaches db").0,
            0
        );
    }
    let change = Change {
        ignored_kinds: vec!["ScaledJob".to_owned()],
        ..Change::default()
    };
    let cluster = shop(&format!("{closed}\n---\n{job}"));
    assert_eq!(checked(&cluster, change, "nothing reaches db").0, 0);
}

/// Returns the exit status of a statement about the shop and these objects.
fn status(objects: &[&str], statement: &str) -> u8 {
    let mut cluster = shop(&objects.join("\n---\n"));
    cluster.assumes_families = true;
    checked(&cluster, Change::default(), statement).0
}

fn admitting(peer: &str) -> String {
    policy(
        "p",
        &format!("podSelector: {{}}, ingress: [{{from: [{{{peer}}}]}}]"),
    )
}

#[test]
fn a_statement_covers_each_port_of_a_service_and_each_way_into_it() {
    let service = |fields: &str| {
        let ports = "ports: [{port: 80, targetPort: 8080}]";
        format!(
            "{{kind: Service, metadata: {{name: s}}, spec: {{selector: {{app: web}}, {ports}, {fields}}}}}"
        )
    };
    let (plain, exposed) = (service(""), service("type: NodePort"));
    let balanced = service("type: LoadBalancer, allocateLoadBalancerNodePorts: false");
    let private = service("type: LoadBalancer, loadBalancerSourceRanges: [192.0.2.0/24]");
    let empty = plain.replace("app: web", "app: other");
    for (object, statement, expected) in [
        (&plain, "db and nodes reach svc/shop/s on 80", 0),
        (&plain, "db reaches svc/shop/s on 80, 443", 1),
        (&plain, "backup reaches svc/shop/s and svc/shop/db on 80", 1),
        (&plain, "node/another-node never reaches svc/shop/s", 1),
        (&plain, "outside never reaches svc/shop/s", 0),
        (&exposed, "outside never reaches svc/shop/s on 80", 1),
        (&exposed, "outside never reaches svc/shop/s on 81", 0),
        (&balanced, "outside never reaches svc/shop/s", 3),
        (&private, "198.51.100.1 reaches svc/shop/s on 80", 3),
        (&empty, "db reaches svc/shop/s", 3),
        (&empty, "db never reaches svc/shop/s", 3),
    ] {
        assert_eq!(status(&[object], statement), expected, "{statement}");
    }
    let nodes = admitting("ipBlock: {cidr: 100.64.0.0/10}");
    let statement = "192.0.2.1 never reaches web on 8080";
    assert_eq!(
        [&plain, &exposed, &balanced].map(|it| status(&[it, &nodes], statement)),
        [0, 1, 3]
    );
}

#[test]
fn a_selector_may_single_out_any_pod_of_a_stateful_set() {
    let set = "{kind: StatefulSet, metadata: {name: log}, spec: {replicas: 3}}";
    for ordinal in 0..4 {
        let label = format!("statefulset.kubernetes.io/pod-name: log-{ordinal}");
        let one = admitting(&format!("podSelector: {{matchLabels: {{{label}}}}}"));
        let found = ["log never reaches db", "log reaches db", "log-1 reaches db"];
        let expected = [ordinal < 3, true, ordinal != 1].map(u8::from);
        assert_eq!(
            found.map(|it| status(&[set, &one], it)),
            expected,
            "{ordinal}"
        );
    }
}

#[test]
fn a_statement_that_rests_on_assumed_addresses_or_an_invalid_policy_is_not_known() {
    for (network, statement, expected) in [
        ("::/0", "nothing reaches db", 3),
        ("::/0", "web never reaches db", 0),
        ("10.131.7.0/24", "web never reaches db", 3),
        ("192.0.2.0/33", "web never reaches db", 3),
    ] {
        let policy = admitting(&format!("ipBlock: {{cidr: '{network}'}}"));
        assert_eq!(status(&[&policy], statement), expected, "{network}");
    }
}
