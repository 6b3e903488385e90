//! One class of pods that stands for those of other namespaces changes no answer.

use proptest::prelude::*;
use proptest::sample::select;
use weft_northd::internal::Row;

use super::record::record;
use super::*;
use crate::addresses::Ranges;
use crate::change::Edits;
use crate::sample::{Sample, StandIns};

/// Returns the lines of a change with models, and without. A label of a namespace makes the second
/// change one that has more than policies.
fn both(cluster: &Cluster, policy: &str, is_deleted: bool) -> [Vec<String>; 2] {
    let ends = NAMESPACES.map(|name| ["web", "db"].map(|it| format!("{name}/{it}")));
    let pairs = ends.iter().flatten().flat_map(|it| {
        [80, 81].map(|port| {
            [
                format!("{it} shop/db {port}"),
                format!("shop/db {it} {port}"),
            ]
        })
    });
    let pairs = Vec::from_iter(pairs.flatten());
    let record = record(&Vec::from_iter(pairs.iter().map(String::as_str)));
    let record = Record::Read(record.into());
    [
        "",
        "{kind: Namespace, metadata: {name: shop, labels: {unused: label}}}",
    ]
    .map(|more| {
        let change = match is_deleted {
            true => Change {
                applied: read(more),
                ..delete(policy)
            },
            false => apply(&format!("{policy}\n---\n{more}")),
        };
        let lists = ["closes", "opens", "breaks", "may_break"];
        lines(cluster, change, &record, &lists)
    })
}

fn pod(namespace: &str, name: &str, (number, port): (usize, u16)) -> String {
    format!(
        "{{kind: Pod, metadata: {{name: {name}, namespace: {namespace}, labels: {{app: {name}}}}}, \
         spec: {{containers: [{{name: c, ports: [{{name: http, containerPort: {port}}}]}}]}}, \
         status: {{podIPs: [{{ip: 10.128.{number}.{}}}]}}}}",
        name.len() + 1
    )
}

/// Returns a namespace with two pods, and its policies.
fn namespace(name: &str, metadata: &str, ports: (usize, u16), specs: &[String]) -> String {
    let mut all = vec![format!(
        "{{kind: Namespace, metadata: {{name: {name}, {metadata}}}}}"
    )];
    all.extend(["web", "db"].map(|it| pod(name, it, ports)));
    all.extend(specs.iter().enumerate().map(|(number, spec)| {
        let metadata = format!("{{name: p{number}, namespace: {name}}}");
        format!("{{kind: NetworkPolicy, metadata: {metadata}, spec: {{{spec}}}}}")
    }));
    all.join("\n---\n") + "\n---\n"
}

fn spec() -> impl Strategy<Value = String> {
    let rule = |side: &'static str| {
        let rule = (select(&PEERS[..]), select(&PORTS[..]));
        let rule =
            rule.prop_map(move |(peers, ports)| format!("{{{side}: [{peers}], ports: [{ports}]}}"));
        prop::option::of(rule).prop_map(Option::unwrap_or_default)
    };
    let types = select(&["Ingress", "Egress", "Ingress, Egress"][..]);
    (select(&PODS[..]), types, rule("from"), rule("to")).prop_map(|(pods, types, from, to)| {
        format!("podSelector: {pods}, policyTypes: [{types}], ingress: [{from}], egress: [{to}]")
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(20))]

    #[test]
    fn random_policies_have_the_same_lines_with_models_and_without(
        (old, new, is_deleted) in (spec(), spec(), prop::bool::weighted(0.3)),
        // Few distinct policies, so that many pods are nearly alike.
        specs in [spec(), spec()],
        others in prop::collection::vec((select(&METADATA[..]), 80..82u16, 0..4usize), 7),
        of_cluster in select(&OF_CLUSTER[..]),
    ) {
        let mut text = namespace("shop", "", (0, 80), &[old]);
        for (number, (metadata, port, own)) in (1..).zip(others) {
            let own = specs.get(own..).unwrap_or_default();
            text += &namespace(NAMESPACES[number], metadata, (number, port), own);
        }
        let cluster = cluster_with(&(text + of_cluster), IPV4, Origin::ApiServer);
        let [with, without] = both(&cluster, &policy("p0", &new), is_deleted);
        prop_assert_eq!(with, without);
    }
}

#[test]
fn a_pod_without_an_address_has_no_model_if_a_rule_names_a_part_of_the_pods_network() {
    let nodes = [1, 2].map(|it| {
        format!(
            "{{kind: Node, metadata: {{name: n{it}}}, spec: {{podCIDRs: [10.128.{it}.0/24]}}}}\n---\n\
             {{kind: Pod, metadata: {{name: web, namespace: n{it}}}, spec: {{nodeName: n{it}}}}}\n---\n"
        )
    });
    let old = "podSelector: {}, ingress: [{from: [{ipBlock: {cidr: 10.128.2.0/24}}]}]";
    let text = nodes.concat() + &namespace("shop", "", (1, 80), &[old.to_owned()]);
    let cluster = cluster_with(&text, IPV4, Origin::ApiServer);
    let found = possible(&cluster, apply(&policy("p0", "podSelector: {}")));
    let closes = |from: &str| found.iter().any(|it| it.starts_with(from));
    assert!(
        closes("closes n2/web >") && !closes("closes n1/web"),
        "{found:?}"
    );
}

#[test]
fn a_line_from_any_sender_may_keep_those_of_the_receivers_own_namespace() {
    let shop = "{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}}";
    let accepts = |more| {
        [format!(
            "podSelector: {}, ingress: [{{from: [{shop}{more}]}}]",
            PODS[2]
        )]
    };
    let text = namespace("shop", "", (0, 80), &[])
        + &namespace("n1", "", (1, 80), &accepts(""))
        + &namespace("n2", "", (2, 80), &accepts(", {podSelector: {}}"));
    let cluster = cluster_with(&text, IPV4, Origin::ApiServer);
    let record = Record::Read(record(&["* n2/web 80"]).into());
    let found = |list| {
        let change = apply(&policy("p", "podSelector: {}, policyTypes: [Egress]"));
        lines(&cluster, change, &record, &[list]).len()
    };
    assert_eq!(["breaks", "may_break"].map(found), [0, 1]);
}

#[test]
fn the_sample_does_not_grow_with_namespaces_whose_policies_concern_only_their_own_pods() {
    let rows = |namespaces: usize| {
        let others = (1..=namespaces).map(|number| {
            let rule = format!("{{from: [{{podSelector: {{}}}}], ports: [{{port: {number}}}]}}");
            let spec = format!("podSelector: {}, ingress: [{rule}]", PODS[1]);
            namespace(&format!("n{number}"), "", (number, 80), &[spec])
        });
        let cluster = shop(&String::from_iter(others));
        let edits = Edits::new(&cluster, apply(DB));
        let ranges = Ranges::new(&cluster, &edits, Vec::new());
        let sample = Sample::of_change(&cluster, &edits, &ranges, StandIns::None).unwrap();
        assert!(sample.rows[0].iter().any(|it| matches!(it, Row::Acl(_))));
        sample.rows[0].len()
    };
    assert_eq!(rows(50), rows(2));
}

const NAMESPACES: [&str; 8] = ["shop", "n1", "n2", "n3", "n4", "n5", "n6", "n7"];
const METADATA: [&str; 5] = [
    "",
    "",
    "labels: {team: data}",
    "labels: {team: data}",
    "annotations: {weft.dev/router: red, weft.dev/subnets: 10.9.0.0/24}",
];
const PODS: [&str; 3] = [
    "{}",
    "{matchLabels: {app: db}}",
    "{matchLabels: {app: web}}",
];
const PEERS: [&str; 7] = [
    "",
    "{podSelector: {}}",
    "{namespaceSelector: {matchLabels: {team: data}}}",
    "{namespaceSelector: {}, podSelector: {matchLabels: {app: db}}}",
    "{podSelector: {}}, {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}}",
    "{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: n3}}}",
    "{ipBlock: {cidr: 10.0.0.0/8}}",
];
const PORTS: [&str; 3] = ["", "{port: 80}", "{port: http}"];
const OF_CLUSTER: [&str; 2] = [
    "",
    "{apiVersion: policy.networking.k8s.io/v1alpha1, kind: AdminNetworkPolicy, metadata: {name: a}, \
     spec: {priority: 1, subject: {namespaces: {matchLabels: {kubernetes.io/metadata.name: n5}}}, \
     ingress: [{action: Deny, from: [{namespaces: {}}]}]}}",
];
