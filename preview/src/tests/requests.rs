//! Recorded HTTP requests: those that a change breaks, and the rules that allow them.

use weft_inspect::internal::connections::{Connections, Requested, Rule};
use weft_requests::internal::Recorded;

use super::record::record;
use super::*;
use crate::internal::{Suggestion, suggest};

const LINES: [&str; 3] = [
    "office/desk shop/web 80",
    "outside shop/web 80",
    "shop/web shop/db 5432",
];
const REQUESTS: [&str; 6] = [
    "GET /orders/{number} 200",
    "PUT /orders/{number} 204",
    "GET /search? 200",
    "GET /a.b 301",
    "GET /missing 404",
    "GET /admin denied",
];

/// Returns a record in which office/desk has sent these requests: `METHOD PATH[?] STATUS`.
fn with_requests(requests: &[&str]) -> Connections {
    let mut all = record(&LINES);
    let line = |text: &&str| {
        let words = Vec::from_iter(text.split(' '));
        Recorded {
            method: words[0].to_owned(),
            host: "web".to_owned(),
            path: words[1].trim_end_matches('?').to_owned(),
            status: words[2].parse().unwrap_or(403),
            is_denied: words[2] == "denied",
            count: 1,
            with_query: words[1].ends_with('?').into(),
            last_ms: 0,
        }
    };
    let (from, to, port) = all.connections[0].requested_key().unwrap();
    all.requests
        .extend((!requests.is_empty()).then(|| Requested {
            from,
            to,
            port,
            ingress: requests.iter().map(line).collect(),
            ..Requested::default()
        }));
    all
}

/// Returns a policy for shop/web. Without entries, it has no HTTP rule.
fn web(entries: &str) -> String {
    format!(
        "{{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {{name: web}},
  spec: {{endpointSelector: {{matchLabels: {{app: web}}}}, ingress: [{{fromEntities: [world]}},
    {{fromEntities: [cluster], toPorts: [{{ports: [{{port: '80', protocol: TCP}}], rules: {{http: [{entries}]}}}}]}}]}}}}"
    )
}

fn broken(before: &str, after: &str, record: Connections) -> Vec<String> {
    let (cluster, record) = (shop(&web(before)), Record::Read(record.into()));
    let lines = lines(
        &cluster,
        apply(&web(after)),
        &record,
        &["breaks", "may_break"],
    );
    let short = |it: &String| {
        let it = it.replace(" office/desk > shop/web tcp:80", "");
        it.replace("CiliumNetworkPolicy shop/web, ingress[1]", "RULE")
    };
    lines.iter().map(short).collect()
}

#[test]
fn a_request_breaks_if_no_entry_can_match_it_and_may_break_if_that_is_not_recorded() {
    let entries =
        "{method: GET, path: '/orders/[0-9]{1,3}'}, {path: /search}, {path: '/(a.b|missing)'}";
    assert_eq!(
        broken("{}", entries, with_requests(&REQUESTS)),
        [
            "breaks GET /search: no entry matches in RULE",
            "breaks PUT /orders/{number}: no entry matches in RULE",
            "may_break GET /orders/{number}: only some may match in RULE",
        ]
    );
}

#[test]
fn an_entry_that_stays_keeps_its_requests_even_if_it_needs_a_header() {
    let (kept, other) = ("{path: '/orders/.*', headers: [X-Key]}", "{path: /a.b}");
    let record = || with_requests(&["GET /orders/{number} 200", "GET /a.b 200"]);
    let both = format!("{kept}, {other}");
    let expected = ["breaks GET /a.b: no entry matches in RULE"];
    assert_eq!(broken(&both, kept, record()), expected);
    assert_eq!(broken(kept, &both, with_requests(&[])), [""; 0]);
}

#[test]
fn a_connection_without_recorded_requests_may_break_under_a_first_or_narrower_rule() {
    let expected = ["may_break: RULE: its requests are not recorded"];
    for (before, after) in [("", "{}"), ("", "{method: GET}"), ("{}", "{method: GET}")] {
        assert_eq!(broken(before, after, with_requests(&[])), expected);
    }
    for (before, after) in [("{method: GET}", "{}"), ("{}", "")] {
        assert_eq!(broken(before, after, with_requests(&[])), [""; 0]);
    }
}

#[test]
fn no_request_breaks_only_if_the_record_has_lost_none() {
    for (lost, exit) in [(0, 0), (1, 3)] {
        let mut record = with_requests(&["GET /a 200"]);
        record.coverage.lost_requests = lost;
        let cluster = shop(&web("{}"));
        let preview = Preview::new(&cluster, apply(&web("{method: GET}")));
        let answer = preview.answer(&Record::Read(record.into()), Guard::default(), &[]);
        let text = answer.text(Layout::default());
        assert!(text.contains("1 kind of recorded requests keeps"), "{text}");
        assert_eq!(answer.exit as u8, exit, "{text}");
    }
}

fn suggested(cluster: &Cluster, record: &Connections, ports: &[u16]) -> String {
    suggest(cluster, "shop", record, Suggestion::Http(ports)).unwrap()
}

#[test]
fn suggested_rules_first_record_and_then_allow_the_requests_that_have_succeeded() {
    let first = suggested(&shop(""), &with_requests(&[]), &[]);
    assert_eq!(first.matches("- {}").count(), 1, "{first}");
    assert!(first.contains("Port 5432 gets no HTTP rule"), "{first}");
    let named = suggested(&shop(""), &with_requests(&[]), &[5432]);
    assert!(
        named.contains("[{port: \"5432\", protocol: TCP}]"),
        "{named}"
    );

    let (cluster, record) = (shop(&first), with_requests(&REQUESTS));
    let second = suggested(&cluster, &record, &[]);
    let expected = r#"
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: recorded-web, namespace: shop}
spec:
  endpointSelector: {matchLabels: {app: web}}
  ingress:
  # office/desk
  - fromEndpoints:
    - {matchLabels: {app: desk, io.kubernetes.pod.namespace: office}}
    toPorts:
    - ports: [{port: "80", protocol: TCP}]
      rules:
        http:
        - {method: GET, path: "/a\\.b(\\?.*)?"}
        - {method: "GET|PUT", path: "/orders/[0-9]+(\\?.*)?"}
        - {method: GET, path: "/search(\\?.*)?"}
---
"#;
    assert!(second.contains(expected), "{second}");
    assert!(!second.contains("may allow more"), "{second}");
    let record = Record::Read(record.into());
    let answer = Preview::new(&cluster, apply(&second)).answer(&record, Guard::default(), &[]);
    let text = answer.text(Layout::default());
    assert_eq!(answer.exit as u8, 0, "{text}");
    assert!(text.contains("may get 403: GET /missing."), "{text}");
}

#[test]
fn a_suggestion_says_where_it_allows_more_than_was_recorded() {
    let record = with_requests(&["GET /{any} 200", "GET /a 404", "GET /a/b 404"]);
    let text = suggested(&shop(""), &record, &[]);
    for part in ["for /{any} allow any name", "Not allowed: GET /a/b from"] {
        assert!(text.contains(part), "{text}");
    }
    let mut record = with_requests(&[]);
    record.connections[2].rules.push(Rule {
        direction: "ingress".to_owned(),
        acl: "cilium:shop/recorded-db:ingress[0]:http".to_owned(),
        ..Rule::default()
    });
    let text = suggested(&shop(""), &record, &[]);
    assert!(text.contains("Port 5432 has HTTP rules for"), "{text}");
    assert_eq!(text.matches("- {}").count(), 2, "{text}");
}

#[test]
fn a_client_without_a_listed_success_gets_no_rule() {
    for requests in [["GET /admin denied"], ["{any} /{rest} 200"]] {
        let text = suggested(&shop(""), &with_requests(&requests), &[]);
        assert!(!text.contains("app: desk"), "{text}");
        assert!(
            text.contains("Not allowed: tcp:80 from office/desk"),
            "{text}"
        );
    }
}

#[test]
fn http_rules_are_not_suggested_to_a_cluster_that_would_ignore_them() {
    let mut cluster = shop("");
    cluster.features.enforces_cilium = false;
    let refusal = suggest(&cluster, "shop", &record(&LINES), Suggestion::Http(&[]));
    assert!(refusal.unwrap_err().contains("ciliumPolicies"));
}
