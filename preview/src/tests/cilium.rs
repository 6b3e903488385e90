//! Cilium's policies: the verdicts of Cilium's own engine, and previews of changes.

use std::net::IpAddr;

use weft_compiler::internal::{Event, apply_updates, interpret};
use weft_compiler::{Compiler, Options};
use weft_expr::{Mac, Packet, Symbol};
use weft_inspect::internal::connections::Transport;
use weft_inspect::internal::{Fate, Opening, trace_all, with_nodes};
use weft_northd::internal::{CiliumFinding, Row, Trial};
use weft_schema::internal::domain_name::{self, Pattern};
use weft_schema::internal::held::Acl;
use weft_schema::internal::http;
use weft_schema::{keys, service::host_port};

use super::assertions::checked;
use super::*;

/// The verdicts that weft gives instead, by a part of their case's title. docs/reference/cilium.md
/// and docs/reference/http.md have the reasons.
const DIFFERENCES: [(&str, &str); 10] = [
    ("Two kinds of peers", "deny-egress, deny-egress"),
    ("A denial applies to the own host", "allow"),
    (
        "before a NetworkPolicy isolates",
        "deny-ingress, deny-ingress",
    ),
    ("An error in one of specs", "deny-ingress"),
    ("A denial ignores toServices", "allow, allow, allow"),
    ("ICMP beside ports", "deny-ingress"),
    ("HTTP needs the protocol TCP", "deny-ingress"),
    // A plain rule lifts the filter. Cilium keeps its proxy, which then allows every request.
    ("HTTP, beside the same port without it", "allow"),
    ("HTTP, beside a NetworkPolicy", "allow, allow"),
    (
        "HTTP for all peers, and the own host",
        "allow, allow proxy-ingress",
    ),
];

#[test]
fn traces_and_statements_have_the_verdicts_of_ciliums_engine() {
    let file = include_str!("cilium-verdicts.txt");
    let (common, cases) = file.split_once("\n===").unwrap();
    let mut count = 0;
    for case in cases.split("\n===") {
        let (title, rest) = case.split_once('\n').unwrap();
        let objects = rest.lines().filter(|it| !it.starts_with(['?', '!']));
        let objects = Vec::from_iter(objects).join("\n");
        let cluster = placed(&format!("{common}\n---\n{objects}\n---\n{SURROUNDINGS}"));
        let (rows, is_reported) = rows_of(&cluster);
        assert!(
            is_reported || !rest.contains("\n!"),
            "{title} has no problem"
        );
        let own = DIFFERENCES
            .iter()
            .find(|it| format!("==={title}\n").contains(it.0));
        let mut own = own.map(|it| it.1.split(", "));
        let (mut openings, mut verdicts, mut statements) = (Vec::new(), Vec::new(), Vec::new());
        for line in rest.lines().filter(|it| it.starts_with('?')) {
            let [_, from, to, port, theirs] = Vec::from_iter(line.splitn(5, ' '))[..] else {
                panic!("{line}");
            };
            let expected = own.as_mut().map_or(theirs, |it| it.next().unwrap());
            openings.push(opening(&rows, [from, to], port));
            verdicts.push(expected);
            statements.extend(statement([from, to], port, expected.starts_with("allow")));
        }
        count += verdicts.len();
        assert_eq!(traced(&rows, &openings), verdicts, "{title}");
        if !statements.is_empty() {
            let (exit, last) = checked(&cluster, Change::default(), &statements.join("\n"));
            assert_eq!(exit, 0, "{title}: {last}");
        }
    }
    assert_eq!(count, 150);
}

/// Returns a cluster with all pods on n1.
fn placed(text: &str) -> Cluster {
    let mut cluster = cluster_with(text, "10.128.0.0/14,fd00::/48", Origin::ApiServer);
    for pod in cluster.groups.values_mut().flat_map(|it| &mut it.pods) {
        (pod.node, pod.uid) = (Some("n1".into()), Some(pod.name.clone()));
    }
    cluster
}

/// Returns the rows of a cluster, and whether one of Cilium's objects has a problem.
fn rows_of(cluster: &Cluster) -> (Vec<Row>, bool) {
    let mut trial = Trial::new(cluster.config.clone(), cluster.features.clone()).unwrap();
    let pods = cluster.groups.values().flat_map(|it| it.pods.clone());
    let pods = pods.map(weft_northd::internal::Resource::pod);
    let objects = cluster.objects.values().cloned();
    objects.chain(pods).for_each(|it| trial.apply(it));
    let (rows, problems) = trial.settle();
    (
        rows,
        problems.iter().any(|it| CiliumFinding::of(it).is_some()),
    )
}

/// Returns the node of an end that is one, with its address.
fn node(end: &str) -> Option<(&'static str, &'static str)> {
    match end {
        "host" => Some(("n1", "192.0.2.11")),
        "remote-node" => Some(("n2", "192.0.2.12")),
        "apiserver-node" => Some(("n3", "192.0.2.13")),
        _ => None,
    }
}

fn acls(rows: &[Row]) -> impl Iterator<Item = &Acl> {
    rows.iter().filter_map(|row| match row {
        Row::Acl(acl) => Some(&**acl),
        _ => None,
    })
}

/// Returns the MAC of a port, and then its IP addresses.
fn addresses<'a>(rows: &'a [Row], port: &str) -> Vec<&'a str> {
    let own = rows.iter().filter_map(|row| match row {
        Row::LogicalSwitchPort(it) if it.name.as_str() == port => Some(it.addresses.iter()),
        _ => None,
    });
    own.flatten().flat_map(|it| it.split(' ')).collect()
}

/// Returns the packet of a line of the file.
fn opening(rows: &[Row], [from, to]: [&str; 2], port: &str) -> Opening {
    let pod = |end: &str| end.split_once('/').map(|it| keys::pod_port(it.0, it.1));
    let (protocol, number) = port.split_once(':').unwrap();
    let of_pod = pod(to).and_then(|name| {
        let words = addresses(rows, &name).into_iter();
        let mut addresses = words.filter_map(|it| it.parse::<IpAddr>().ok());
        addresses.find(|it| it.is_ipv6() == (protocol == "icmpv6"))
    });
    let (name, address) = to
        .split_once('@')
        .unwrap_or(("", node(to).map_or(to, |it| it.1)));
    let patterns =
        acls(rows).filter_map(|it| Pattern::stored(it.external_ids.get(domain_name::NAME)?));
    Opening {
        from: pod(from).unwrap_or(host_port(node(from).map_or("n1", |it| it.0))),
        client: from.parse().ok(),
        to: pod(to),
        target: of_pod.unwrap_or_else(|| address.parse().unwrap()),
        protocol: match protocol {
            "tcp" => Transport::Tcp,
            "udp" => Transport::Udp,
            "sctp" => Transport::Sctp,
            _ => Transport::Icmp,
        },
        port: number.parse().unwrap(),
        resolved: patterns.filter(|it| it.matches(name)).collect(),
    }
}

/// Returns the verdicts of traces, in the words of the file.
fn traced(rows: &[Row], openings: &[Opening]) -> Vec<String> {
    let updates = rows.iter().map(|it| it.clone().into_update(true));
    let fates = trace_all(updates.collect(), openings).into_iter();
    let verdicts = fates.zip(openings).map(|(fate, opening)| {
        let is_echo = [8, 128].contains(&opening.port);
        let fate = match opening.protocol == Transport::Icmp && !is_echo {
            true => fate_of_icmp_type(rows, opening),
            false => fate,
        };
        let met = acls(rows).filter(|it| fate.acls.contains(&it.uuid));
        let (proxied, plain): (Vec<_>, Vec<_>) = met.partition(|it| http::ticket_of(it).is_some());
        let direction = |acl: &Acl| match acl.direction == "from-lport" {
            true => "egress",
            false => "ingress",
        };
        match (
            fate.is_delivered,
            plain.iter().find(|it| it.action == "drop"),
        ) {
            (true, None) => proxied.iter().fold("allow".to_owned(), |text, acl| {
                format!("{text} proxy-{}", direction(acl))
            }),
            (false, Some(acl)) => format!("deny-{}", direction(acl)),
            _ => "lost".to_owned(),
        }
    });
    verdicts.collect()
}

/// Traces ICMP for IPv4 between two pods of one switch, with the opening's port as its type.
/// [`trace_all`] sends only echo requests.
fn fate_of_icmp_type(rows: &[Row], opening: &Opening) -> Fate {
    let [from, to] = [&opening.from, opening.to.as_ref().unwrap()];
    let mut packet = Packet::new();
    for (name, mac, ip) in [
        (from, Symbol::EthSrc, Symbol::Ip4Src),
        (to, Symbol::EthDst, Symbol::Ip4Dst),
    ] {
        let words = addresses(rows, name);
        packet.set(mac, words[0].parse::<Mac>().unwrap());
        packet.set(ip, words[1].parse::<IpAddr>().unwrap());
    }
    packet.set(Symbol::EthType, 0x0800u16);
    packet.set(Symbol::IpTtl, 64u8);
    packet.set(Symbol::IpProto, 1u8);
    packet.set(Symbol::Icmp4Type, opening.port);
    let updates = rows.iter().map(|it| it.clone().into_update(true));
    let mut compiler = Compiler::new(Options::default());
    apply_updates(&mut compiler, with_nodes(updates.collect(), None));
    compiler.compile();
    let view = compiler.view();
    let (switch, _) = view.find_port(from).unwrap();
    let outcome = interpret(&view, &"n1".into(), switch, from, &packet);
    let acls = outcome.trace.iter().filter_map(|event| match event {
        Event::Matched { flow, rule, .. } if rule.is_some() => Some(flow.owner?.uuid),
        _ => None,
    });
    Fate {
        is_delivered: outcome.deliveries.iter().any(|it| *it.port == **to),
        acls: acls.collect(),
        ..Fate::default()
    }
}

/// Returns a verdict as a statement. `None` if statements cannot distinguish it: they cover both
/// families, a name has no address, and a pod has no own host.
fn statement(ends: [&str; 2], port: &str, is_allowed: bool) -> Option<String> {
    let [from, to] = ends.map(|end| match (node(end), end.split_once('@')) {
        (Some((name, _)), _) => (end != "host").then(|| format!("node/{name}")),
        (_, Some(("apiserver", address))) => Some(address.to_owned()),
        (_, Some(_)) => None,
        _ => Some(end.to_owned()),
    });
    let verb = if is_allowed {
        "reaches"
    } else {
        "never reaches"
    };
    let port = Some(port).filter(|it| !it.starts_with("icmp"))?;
    Some(format!("{} {verb} {} on {port}", from?, to?))
}

const SURROUNDINGS: &str = "
{kind: Namespace, metadata: {name: shop}}
---
{kind: Node, metadata: {name: n1}, status: {addresses: [{type: InternalIP, address: 192.0.2.11}]}}
---
{kind: Node, metadata: {name: n2}, status: {addresses: [{type: InternalIP, address: 192.0.2.12}]}}
---
{kind: Node, metadata: {name: n3}, status: {addresses: [{type: InternalIP, address: 192.0.2.13}]}}
---
kind: EndpointSlice
metadata: {name: kubernetes, namespace: default, labels: {kubernetes.io/service-name: kubernetes}}
addressType: IPv4
endpoints: [{addresses: [192.0.2.1]}, {addresses: [192.0.2.13]}]";

fn cilium(spec: &str) -> String {
    format!(
        "{{kind: CiliumNetworkPolicy, metadata: {{name: p}}, spec: {{endpointSelector: {{matchLabels: {{app: web}}}}, {spec}}}}}"
    )
}

#[test]
fn switching_on_is_the_change_of_all_policies_and_names_their_rules() {
    let denial = cilium(
        "enableDefaultDeny: {egress: false}, egressDeny: [{toEntities: [none]}, {toEntities: [world]}]",
    );
    let (mut cluster, mut change) = (shop(&denial), Change::default());
    change.switch_on(cluster.take_cilium_policies());
    assert_eq!(
        possible(&cluster, change),
        [
            "closes shop/web > outside tcp,udp,sctp,icmp: denied by CiliumNetworkPolicy shop/p, egressDeny[1]"
        ]
    );
}

#[test]
fn groups_services_and_accounts_that_a_policy_names_open_connections() {
    let policy = cilium("egress: [{toCIDRSet: [{cidrGroupRef: partners}]}, {toServices: [{k8sService: {serviceName: far, namespace: office}}]},
        {toEndpoints: [{matchLabels: {io.cilium.k8s.policy.serviceaccount: reader}}], toPorts: [{ports: [{port: '80', protocol: TCP}]}]}]");
    let cluster = cluster_with(&format!("{SHOP}\n---\n{policy}"), IPV4, Origin::ApiServer);
    let all = "tcp,udp,sctp,icmp: allowed by CiliumNetworkPolicy shop/p";
    for (change, line) in [
        (
            "{kind: CiliumCIDRGroup, metadata: {name: partners}, spec: {externalCIDRs: [198.51.100.7]}}",
            format!("198.51.100.7/32 {all}, egress[0]"),
        ),
        (
            "{kind: Service, metadata: {name: far, namespace: office}, spec: {ports: [{port: 80}]}}\n---
{kind: EndpointSlice, metadata: {name: far, namespace: office, labels: {kubernetes.io/service-name: far}}, addressType: IPv4, endpoints: [{addresses: [203.0.113.5]}]}",
            format!("203.0.113.5/32 {all}, egress[1]"),
        ),
        (
            "{kind: CronJob, metadata: {name: backup}, spec: {jobTemplate: {spec: {template: {metadata: {labels: {app: backup}}, spec: {serviceAccountName: reader}}}}}}",
            "shop/backup tcp:80: allowed by CiliumNetworkPolicy shop/p, egress[2]".to_owned(),
        ),
    ] {
        let opened = possible(&cluster, apply(change));
        assert!(opened.contains(&format!("opens shop/web > {line}")), "{opened:#?}");
    }
}

#[test]
fn a_guard_sees_rules_for_unknown_pods_for_patterns_and_for_other_types_of_icmp() {
    let guard = Guard {
        opening: true,
        ..Guard::default()
    };
    for (rule, exit, part) in [
        (
            "toEndpoints: [{matchLabels: {'k8s:io.cilium.k8s.policy.serviceaccount': root}}]",
            1,
            "shop/(serviceAccount=root)",
        ),
        (
            "toFQDNs: [{matchPattern: '*.example.com'}]",
            1,
            "*.example.com",
        ),
        (
            "icmps: [{fields: [{type: 13}]}]",
            3,
            "with the ICMP type 13",
        ),
        ("toEntities: [kube-apiserver]", 3, "Only a cluster shows"),
        (
            "toPorts: [{ports: [{port: '80', protocol: TCP}], rules: {http: [{}]}}]",
            1,
            "allowed by CiliumNetworkPolicy shop/p, egress[0]",
        ),
        (
            "toPorts: [{ports: [{port: '80', protocol: TCP}], serverNames: [shop]}]",
            0,
            "weft reads no TLS",
        ),
    ] {
        let (cluster, change) = (
            shop(&cilium("egress: [{}]")),
            apply(&cilium(&format!("egress: [{{{rule}}}]"))),
        );
        let answer = Preview::new(&cluster, change).answer(&Record::None, guard, &[]);
        let text = answer.text(Layout::default());
        assert!(answer.exit as u8 == exit && text.contains(part), "{text}");
    }
}

#[test]
fn guards_see_http_rules_that_an_open_connection_gains_or_loses() {
    let with = |rules: &str| {
        let ports =
            format!("{{ports: [{{port: '80', protocol: TCP}}], rules: {{http: [{rules}]}}}}");
        cilium(&format!("egress: [{{toPorts: [{ports}]}}]"))
    };
    let (get, post) = ("{method: GET}", "{method: POST}");
    for (before, after, may_open, may_close) in [
        ("", get, false, true),
        (get, "", true, false),
        (get, post, true, true),
        ("", "{}", false, false),
    ] {
        let cluster = shop(&with(before));
        for (opening, is_in_doubt) in [(true, may_open), (false, may_close)] {
            let guard = Guard {
                opening,
                closing: !opening,
            };
            let preview = Preview::new(&cluster, apply(&with(after)));
            let answer = preview.answer(&Record::None, guard, &[]);
            let text = answer.text(Layout::default());
            let exit = if is_in_doubt { 3 } else { 0 };
            assert_eq!(answer.exit as u8, exit, "{before} to {after}: {text}");
        }
    }
}

#[test]
fn a_policy_that_starts_or_lifts_the_dns_filter_of_another_is_a_doubt() {
    let filter = cilium(
        "enableDefaultDeny: {egress: false}, egress: [{toPorts: [{ports: [{port: '53', protocol: UDP}], rules: {dns: [{matchName: example.com}]}}]}]",
    );
    let policy = |name: &str, protocol: &str| {
        format!(
            "{{kind: NetworkPolicy, metadata: {{name: {name}}}, spec: {{podSelector: {{}}, policyTypes: [Egress], egress: [{{ports: [{{protocol: {protocol}}}]}}]}}}}"
        )
    };
    let isolated = format!("{filter}\n---\n{}", policy("tcp", "TCP"));
    let guard = Guard {
        closing: false,
        opening: true,
    };
    for (before, change, effect) in [
        (&filter, policy("tcp", "TCP"), Some("may deny DNS queries")),
        (
            &isolated,
            policy("udp", "UDP"),
            Some("may no longer deny some DNS"),
        ),
        (&isolated, policy("sctp", "SCTP"), None),
        (&filter, policy("udp", "UDP"), None),
    ] {
        let cluster = shop(before);
        let answer = Preview::new(&cluster, apply(&change)).answer(&Record::None, guard, &[]);
        let text = answer.text(Layout::default());
        let expected = effect.map(|it| format!("CiliumNetworkPolicy shop/p, egress[0], {it}"));
        let holds = expected.map_or(!text.contains("DNS"), |it| text.contains(&it));
        assert!(holds, "{change}:\n{text}");
    }
}
