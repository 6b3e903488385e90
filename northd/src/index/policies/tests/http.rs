//! HTTP rules: their rows, their faults and their limits.

mod isolation;
mod overlaps;
mod replicas;

use weft_requests::internal::{self as requests, Header, Rules};
use weft_schema::internal::http::{self, Direction};
use weft_schema::internal::settings::{Features, ProxyNeeds};
use weft_schema::internal::{cilium as of_cilium, domain_name};

use super::cilium::{apply, cilium, cluster, cluster_with, rules};
use super::*;
use crate::internal::CiliumFinding;

/// Returns `toPorts` with one TCP port and these entries.
fn to(port: &str, entries: &str) -> String {
    format!(
        "toPorts: [{{ports: [{{port: '{port}', protocol: TCP}}], rules: {{http: [{entries}]}}}}]"
    )
}

/// Returns a policy for all pods of a namespace.
fn named(namespace: &str, name: &str, spec: &str) -> String {
    cilium(spec).replace(
        "name: p}",
        &format!("name: {name}, namespace: {namespace}}}"),
    )
}

fn needs(index: &mut Index) -> ProxyNeeds {
    let mut needs = None;
    index.update_proxy_needs(&mut needs);
    needs.unwrap()
}

fn document(index: &mut Index) -> Rules {
    Rules::from_json(&needs(index).document).unwrap()
}

/// Returns the ACLs that send connections to the proxy.
fn detours(index: &Index) -> Vec<&nb::Acl> {
    let rows = index.rows().values().filter_map(|row| match row {
        NbRow::Acl(row) if row.external_ids.contains_key(http::TICKET) => Some(&**row),
        _ => None,
    });
    rows.collect()
}

fn ticket(acl: &nb::Acl) -> u32 {
    acl.external_ids[http::TICKET].parse().unwrap()
}

fn rules_of(acl: &nb::Acl) -> Vec<requests::Rule> {
    serde_json::from_str(&acl.external_ids[http::RULES]).unwrap()
}

#[test]
fn a_rule_becomes_an_acl_with_a_ticket_that_an_edited_path_keeps() {
    let with = |path: &str| {
        let headers = "headers: [A, 'B: c d'], headerMatches: [{name: E, value: f}, {name: G}]";
        let entry = format!("{{method: GET, host: shop, path: {path}, {headers}}}");
        cilium(&format!("ingress: [{{{}}}]", to("80", &entry)))
    };
    let (mut index, mut tickets) = (cluster("ingress: [{}]"), BTreeSet::new());
    let mut known = None;
    index.update_proxy_needs(&mut known);
    for path in ["/a", "/b"] {
        assert_eq!(apply(&mut index, &with(path)), 1);
        assert_eq!(messages(&index), [""; 0]);
        assert_eq!(rules(&index), ["904 drop tcp.dst == 80"]);
        let headers = [
            ("A", None),
            ("B", Some("c d")),
            ("E", Some("f")),
            ("G", None),
        ];
        let entry = requests::Entry {
            method: "GET".to_owned(),
            host: "shop".to_owned(),
            path: path.to_owned(),
            headers: Vec::from(headers.map(|(name, value)| Header {
                name: name.to_owned(),
                value: value.map(str::to_owned),
            })),
        };
        let (name, entries) = ("cilium:shop/p:ingress[0]".to_owned(), vec![entry]);
        let acl = detours(&index)[0];
        assert_eq!(acl.external_ids[of_cilium::RULE], "ingress[0]");
        let expected = Rules {
            rules: [(name.clone(), entries.clone())].into(),
            tickets: [(ticket(acl), vec![name.clone()])].into(),
        };
        assert_eq!(rules_of(acl), [requests::Rule { name, entries }]);
        tickets.insert(ticket(acl));
        assert!(index.update_proxy_needs(&mut known));
        assert!(!index.update_proxy_needs(&mut known));
        let known = known.as_ref().unwrap();
        assert_eq!(Rules::from_json(&known.document), Ok(expected));
        assert_eq!(known.with_rules, [Direction::Ingress].into());
    }
    assert!(matches!(Vec::from_iter(tickets)[..], [it] if it >> 31 == 1));
    index.delete(&ObjectRef::new("CiliumNetworkPolicy", "shop", "p"));
    index.translate();
    assert!(index.update_proxy_needs(&mut known));
    assert_eq!(known.unwrap().with_rules, [].into());
    assert_eq!(
        (document(&mut index), groups(&index).len()),
        (Rules::default(), 0)
    );
}

#[test]
fn each_form_of_a_rule_has_its_acls() {
    let get = "{method: GET}";
    for (spec, expected) in [
        (
            format!("ingress: [{{{}}}]", to("80", "{}")),
            &["1002 drop tcp.dst == 80"][..],
        ),
        (
            format!("ingress: [{{{}}}]", to("80", "")),
            &["1001 allow-related tcp.dst == 80"],
        ),
        (
            format!("ingress: [{{{}}}]", to("http", get)),
            &["904 drop outport == @<shop: <all> http=tcp/8080> && tcp.dst == 8080"],
        ),
        (
            format!(
                "ingress: [{{{}}}, {{{}}}]",
                to("80", get),
                to("80", "{path: /a}")
            ),
            &["905 drop tcp.dst == 80"],
        ),
        (
            format!("ingress: [{{{}}}, {{{}}}]", to("80", get), to("81", get)),
            &["904 drop tcp.dst == 80", "904 drop tcp.dst == 81"],
        ),
        (
            format!(
                "ingress: [{{{}}}, {{fromEntities: [world], {}}}]",
                to("80", get),
                to("0", get)
            ),
            &[
                "904 drop reg0[25] && tcp",
                "904 drop tcp.dst == 80",
                "905 drop reg0[25] && tcp.dst == 80",
            ],
        ),
    ] {
        let mut index = cluster(&spec);
        assert_eq!(messages(&index), [""; 0]);
        assert_eq!(rules(&index), expected, "{spec}");
        let document = document(&mut index);
        assert!(
            detours(&index)
                .iter()
                .all(|it| document.tickets.contains_key(&ticket(it)))
        );
    }
}

#[test]
fn rules_with_domain_names_add_up_or_are_reported() {
    let rule = |peers: &str| format!("{{{peers}, {}}}", to("80", "{method: GET}"));
    let name = |text: &str| format!("toFQDNs: [{{matchPattern: '{text}'}}]");
    for (other, expected, is_reported) in [
        (name("a.example"), &["905 a.example"][..], false),
        (
            name("*.example"),
            &["904 pattern:*.example", "905 a.example"],
            false,
        ),
        (
            "toEntities: [world]".to_owned(),
            &["904 ", "905 a.example"],
            false,
        ),
        (
            "toEndpoints: [{}]".to_owned(),
            &["904 ", "904 a.example"],
            false,
        ),
        (name("b.example"), &["904 a.example", "904 b.example"], true),
        (
            "toCIDR: [203.0.113.0/24]".to_owned(),
            &["904 ", "904 a.example"],
            true,
        ),
    ] {
        let index = cluster(&format!(
            "egress: [{}, {}]",
            rule(&name("a.example")),
            rule(&other)
        ));
        let found = detours(&index).into_iter().map(|it| {
            let name = it.external_ids.get(domain_name::NAME);
            format!("{} {}", it.priority, name.map_or("", String::as_str))
        });
        assert_eq!(
            Vec::from_iter(BTreeSet::from_iter(found)),
            expected,
            "{other}"
        );
        let mut findings = index.diagnostics().filter_map(|it| CiliumFinding::of(&it));
        assert_eq!(
            findings.any(|it| it == CiliumFinding::Ignored),
            is_reported,
            "{other}"
        );
    }
}

#[test]
fn rules_for_two_names_of_one_port_are_reported_while_a_pod_has_both() {
    let with_web = |number: u16| {
        let ports =
            format!("{{name: http, containerPort: 8080}}, {{name: web, containerPort: {number}}}");
        let spec = format!("{{nodeName: n1, containers: [{{name: main, ports: [{ports}]}}]}}");
        format!("{{kind: Pod, metadata: {{name: both}}, spec: {spec}}}")
    };
    let all = "Endpoints: [{}]";
    for (list, peers, port, is_reported) in [
        ("ingress", all, "web", true),
        ("egress", all, "web", true),
        ("egress", "Entities: [cluster]", "web", true),
        ("ingress", "Entities: [world]", "web", false),
        ("ingress", all, "http", false),
        ("ingress", all, "8080", false),
    ] {
        let side = if list == "ingress" { "from" } else { "to" };
        let [first, second] = [(all, "http"), (peers, port)]
            .map(|(peers, port)| format!("{{{side}{peers}, {}}}", to(port, "{method: GET}")));
        let mut index = cluster(&format!("{list}: [{first}, {second}]"));
        for number in [8081, 8080, 8082] {
            apply(&mut index, &with_web(number));
            let found = messages(&index);
            let other = format!("calls port 8080 \"web\", and cilium:shop/p:{list}[0] calls it");
            let expected = usize::from(is_reported && number == 8080);
            assert!(
                found.len() == expected && found.iter().all(|it| it.contains(&other)),
                "{second} with {number}: {found:?}"
            );
        }
    }
}

#[test]
fn a_faulty_entry_allows_nothing_and_names_its_field() {
    for (entry, field, finding) in [
        ("{path: '/a('}", "path", CiliumFinding::Invalid),
        ("{paths: /a}", "paths", CiliumFinding::Invalid),
        (
            "{headerMatches: [{name: 'a b'}]}",
            "headerMatches",
            CiliumFinding::Invalid,
        ),
        (
            "{headerMatches: [{name: A, secret: {name: s}}]}",
            "headerMatches[0].secret",
            CiliumFinding::Unserved,
        ),
        (
            "{headerMatches: [{name: A, mismatch: LOG}]}",
            "headerMatches[0].mismatch",
            CiliumFinding::Unserved,
        ),
    ] {
        for (others, count) in [("", 0), (", {method: GET}", 1)] {
            let index = cluster(&format!(
                "ingress: [{{{}}}]",
                to("80", &[entry, others].concat())
            ));
            let problems = Vec::from_iter(index.diagnostics());
            let field = format!("spec.ingress[0].toPorts[0].rules.http[0].{field}");
            assert!(
                matches!(&problems[..], [it] if it.field == field),
                "{problems:?}"
            );
            assert_eq!(CiliumFinding::of(&problems[0]), Some(finding));
            assert_eq!(rules(&index), ["904 drop tcp.dst == 80"]);
            assert_eq!(rules_of(detours(&index)[0])[0].entries.len(), count);
        }
    }
}

#[test]
fn a_rule_that_the_proxy_cannot_enforce_never_reaches_it() {
    let (rule, refused) = (to("80", "{}"), &["901 drop tcp.dst == 80"][..]);
    let long = vec![format!("{{path: /{}}}", "a".repeat(200)); 700].join(", ");
    for (rule, part, expected) in [
        (
            rule.replace(", protocol: TCP", ""),
            "needs protocol: TCP",
            &[][..],
        ),
        (rule.replace("TCP", "UDP"), "needs protocol: TCP", &[]),
        (
            rule.replace("http:", "dns: [{matchName: a.example}], http:"),
            "excludes",
            &[],
        ),
        (
            rule.replace("rules:", "listener: {name: a}, rules:"),
            "listener",
            refused,
        ),
        (
            rule.replace("rules:", "terminatingTLS: {a: b}, rules:"),
            "no TLS",
            refused,
        ),
        (
            format!("{rule}, authentication: {{mode: required}}"),
            "authenticate",
            refused,
        ),
        (to("80", &["{}"; 1001].join(", ")), "1000 HTTP entries", &[]),
        (to("80", &long), "the 131072 bytes", refused),
    ] {
        let mut index = cluster(&format!("egress: [{{{rule}}}]"));
        let problems = messages(&index);
        assert!(
            matches!(&problems[..], [it] if it.contains(part)),
            "{problems:?}"
        );
        assert_eq!(rules(&index), expected, "{part}");
        assert_eq!(document(&mut index), Rules::default());
    }
}

#[test]
fn a_staged_rule_starts_no_proxy_and_adds_to_no_other() {
    let policy = cilium(&format!("ingress: [{{{}}}]", to("80", "{method: GET}")));
    let staged = policy.replace("name: p", "name: q, annotations: {weft.dev/staged: 'true'}");
    let mut index = cluster_with(Features::of_new_cluster(), &staged);
    assert_eq!(
        (detours(&index).len(), document(&mut index)),
        (0, Rules::default())
    );
    apply(&mut index, &policy);
    assert_eq!(rules(&index), ["904 drop tcp.dst == 80", "904 pass 0"]);
}

#[test]
fn on_the_router_of_a_tenant_rules_fail_closed() {
    let namespace = |more: &str| format!("{{kind: Namespace, metadata: {{name: shop{more}}}}}");
    let own = cilium(&format!("ingress: [{{{}}}]", to("80", "{method: GET}")));
    let of_cluster = own.replace("CiliumNetwork", "CiliumClusterwideNetwork");
    for (policy, on_first_ports) in [(own, 0), (of_cluster, 1)] {
        let mut index = cluster_with(Features::of_new_cluster(), &policy);
        apply(
            &mut index,
            &namespace(", annotations: {weft.dev/router: blue}"),
        );
        assert!(
            messages(&index).concat().contains("their own router"),
            "{policy}"
        );
        assert!(rules(&index).iter().any(|it| it.starts_with("901 drop")));
        assert_eq!(detours(&index).len(), on_first_ports);
        apply(&mut index, &namespace(""));
        assert_eq!((messages(&index), rules(&index).len()), (Vec::new(), 1));
        assert_eq!(detours(&index).len(), 1);
    }
}

#[test]
fn large_namespaces_share_the_document_and_displace_no_small_one() {
    let entries = vec![format!("{{path: /{}}}", "a".repeat(1000)); 20].join(", ");
    let large = (81..87).map(|port| format!("{{{}}}", to(&port.to_string(), &entries)));
    let large = format!("ingress: [{}]", Vec::from_iter(large).join(", "));
    let mut index = cluster(&format!("ingress: [{{{}}}]", to("80", "{method: GET}")));
    let mut found = Vec::new();
    for number in 0..9 {
        apply(&mut index, &named(&format!("big{number}"), "p", &large));
        let document = document(&mut index);
        assert!(document.rules.contains_key("cilium:shop/p:ingress[0]"));
        assert!(document.to_json().len() <= 768 << 10);
        assert_eq!(document.tickets.len(), detours(&index).len());
        found.push((document.rules.len(), messages(&index).len()));
    }
    assert_eq!(found[5..], [(37, 0), (36, 7), (33, 16), (37, 18)]);
    for number in 6..9 {
        index.delete(&ObjectRef::new(
            "CiliumNetworkPolicy",
            &format!("big{number}"),
            "p",
        ));
    }
    index.translate();
    assert_eq!((detours(&index).len(), messages(&index).len()), found[5]);
}

#[test]
fn too_many_combinations_allow_less_and_are_reported() {
    let rule = |peers: String| format!("{{{peers}{}}}", to("80", "{method: GET}"));
    let each = |number| {
        rule(format!(
            "fromEndpoints: [{{matchLabels: {{key{number}: a}}}}], "
        ))
    };
    for (rules, acls, largest, is_reported) in [
        (Vec::from_iter((0..8).map(each)), 255, 8, false),
        (Vec::from_iter((0..12).map(each)), 12 + 256, 8, true),
        (vec![rule(String::new()); 64], 1, 64, false),
        (vec![rule(String::new()); 65], 1, 64, true),
    ] {
        let index = cluster(&format!("ingress: [{}]", rules.join(", ")));
        let all = detours(&index);
        let most = all.iter().map(|it| rules_of(it).len()).max().unwrap();
        assert!(
            all.len() == acls && (largest..=largest.max(12)).contains(&most),
            "{} {most}",
            all.len()
        );
        assert_eq!(
            messages(&index).concat().contains("overlaps too many"),
            is_reported
        );
    }
}
