//! Which objects files contain, and which problems are reported.

use super::*;

mod kubectl;

fn files(contents: &[(&str, &str)]) -> Files {
    contents
        .iter()
        .map(|(name, text)| (Path::new(name).into(), Some(Ok((*text).to_owned()))))
        .collect()
}

fn read(contents: &[(&str, &str)]) -> (Vec<String>, Vec<String>) {
    let mut manifests = Manifests::default();
    manifests.update(&files(contents));
    names(&manifests)
}

fn names(manifests: &Manifests) -> (Vec<String>, Vec<String>) {
    let (objects, problems) = manifests.objects();
    let objects = objects
        .iter()
        .map(|object| object.value.reference().to_string())
        .collect();
    (objects, problems.iter().map(ToString::to_string).collect())
}

const POD: &str = "kind: Pod\nmetadata: {name: a, namespace: shop}\nspec: {containers: []}\n";

fn deployment(replicas: &str) -> String {
    format!(
        "kind: Deployment\nmetadata: {{name: web, namespace: shop}}\nspec:\n  replicas: {replicas}\n  selector: {{}}\n  \
         template:\n    metadata: {{labels: {{app: web}}}}\n    spec: {{containers: [{{name: c, ports: [{{containerPort: 80}}]}}]}}\n"
    )
}

#[test]
fn a_file_is_a_list_of_documents_and_a_deployment_is_its_pods() {
    let text = format!(
        "# nothing\n---\nkind: Namespace\nmetadata: {{name: shop}}\n--- # next\n{}---\n{POD}",
        deployment("2")
    );
    let (objects, problems) = read(&[("a.yaml", &text)]);
    assert_eq!(
        objects,
        [
            "Namespace shop",
            "Pod shop/web-0",
            "Pod shop/web-1",
            "Pod shop/a"
        ]
    );
    assert_eq!(problems, [""; 0]);
}

#[test]
fn json_is_read_too() {
    let text = r#"{"kind": "Pod", "metadata": {"name": "a", "namespace": "shop"}, "spec": {"containers": []}}"#;
    assert_eq!(
        read(&[("a.json", text)]),
        (vec!["Pod shop/a".to_owned()], vec![])
    );
}

#[test]
fn pods_of_a_deployment_have_the_labels_and_ports_of_its_template() {
    let mut manifests = Manifests::default();
    manifests.update(&files(&[("a.yaml", &deployment("1"))]));
    let (objects, _) = manifests.objects();
    let Object::Pod(pod) = &objects[0].value else {
        unreachable!()
    };
    assert_eq!(pod.labels["app"], "web");
    assert_eq!(pod.ports[0].number, 80);
}

#[test]
fn a_document_that_cannot_be_parsed_is_reported_with_its_place_and_affects_no_other() {
    let text = format!("{POD}---\nkind: Pod\nmetadata: {{name: [\n");
    let (objects, problems) = read(&[
        ("bad.yaml", &text),
        ("good.yaml", &POD.replace("name: a", "name: b")),
    ]);
    assert_eq!(objects, ["Pod shop/a", "Pod shop/b"]);
    assert_eq!(problems.len(), 1);
    let (place, message) = problems[0].split_once(": ").unwrap();
    assert!(
        place.starts_with("bad.yaml:6:") || place.starts_with("bad.yaml:7:"),
        "{place}"
    );
    assert!(!message.is_empty() && !message.contains('\n'), "{message}");
}

#[test]
fn a_field_of_the_wrong_type_is_named_with_line_and_column() {
    let (objects, problems) = read(&[("a.yaml", &deployment("many"))]);
    assert_eq!(objects, [""; 0]);
    assert_eq!(problems.len(), 1);
    assert!(
        problems[0].starts_with("a.yaml:4:13: Deployment shop/web: "),
        "{}",
        problems[0]
    );
}

#[test]
fn a_half_written_file_keeps_the_last_good_version_in_force() {
    let mut manifests = Manifests::default();
    manifests.update(&files(&[("a.yaml", &deployment("2"))]));
    let whole = deployment("3");
    assert!(manifests.update(&files(&[("a.yaml", &whole[..whole.len() - 20])])));
    let (objects, problems) = names(&manifests);
    assert_eq!(objects, ["Pod shop/web-0", "Pod shop/web-1"]);
    assert!(
        problems[0].ends_with("faulty or missing objects keep their last good version"),
        "{problems:?}"
    );
    assert!(manifests.update(&files(&[("a.yaml", &whole)])));
    let (objects, problems) = names(&manifests);
    assert_eq!((objects.len(), problems.len()), (3, 0));
    assert!(
        !manifests.update(&files(&[("a.yaml", &whole)])),
        "the same contents again"
    );
}

#[test]
fn an_error_in_an_edited_file_harms_only_its_object_and_a_new_policy_fails_closed() {
    let policy = |name: &str, rule: &str| {
        format!(
            "kind: NetworkPolicy\nmetadata: {{name: {name}, namespace: shop}}\nspec: {{podSelector: {{}}, ingress: [{rule}]}}\n"
        )
    };
    let mut manifests = Manifests::default();
    let mut write = |documents: &[&str]| {
        manifests.update(&files(&[("a.yaml", &documents.join("---\n"))]));
        let objects = manifests.inputs().0.into_iter().map(|it| match it.value {
            Resource::NetworkPolicy(policy) => {
                let rules = policy.spec.and_then(|it| it.ingress).unwrap_or_default();
                format!("{}: {} rules", policy.metadata.name.unwrap(), rules.len())
            }
            other => other.reference().name,
        });
        Vec::from_iter(BTreeSet::from_iter(objects)).join(", ")
    };
    let (old, misspelt) = (policy("old", "{}"), "{form: []}");
    assert_eq!(
        write(&[&old, &deployment("1"), POD]),
        "a, old: 1 rules, web-0"
    );
    let (bad_old, bad_new) = (policy("old", misspelt), policy("new", misspelt));
    assert_eq!(
        write(&[&bad_old, &bad_new, &deployment("2")]),
        "a, new: 0 rules, old: 1 rules, web-0, web-1"
    );
    let new = policy("new", "{}, {}");
    assert_eq!(
        write(&[&bad_old, &new, &deployment("many")]),
        "a, new: 2 rules, old: 1 rules, web-0, web-1"
    );
    assert_eq!(write(&[&new]), "new: 2 rules");
}

#[test]
fn a_removed_file_removes_its_objects() {
    let mut manifests = Manifests::default();
    manifests.update(&files(&[("a.yaml", POD)]));
    assert!(manifests.update(&Files::new()));
    assert_eq!(names(&manifests), (vec![], vec![]));
}

#[test]
fn other_kinds_are_ignored_and_reported_once_each() {
    let secret = "kind: Secret\nmetadata: {name: web, namespace: shop}\n";
    let (objects, problems) = read(&[
        ("a.yaml", secret),
        ("b.yaml", &format!("{secret}---\n{POD}")),
    ]);
    assert_eq!(objects, ["Pod shop/a"]);
    assert_eq!(
        problems,
        ["a.yaml: Secret shop/web: kind Secret is not used in stand-alone mode, so it is ignored"]
    );
}

#[test]
fn a_misspelt_kind_or_namespace_of_a_policy_is_a_problem() {
    for (kind, field, expected) in [
        (
            "Networkpolicy",
            "namespace",
            "kind: is unknown; write NetworkPolicy",
        ),
        (
            "NetworkPolicy",
            "namepsace",
            "metadata.namepsace: is unknown",
        ),
    ] {
        let head = format!("apiVersion: networking.k8s.io/v1\nkind: {kind}\n");
        let text =
            format!("{head}metadata: {{name: d, {field}: shop}}\nspec: {{podSelector: {{}}}}\n");
        let (_, problems) = read(&[("a.yaml", &text)]);
        assert!(
            problems.len() == 1 && problems[0].contains(expected),
            "{problems:?}"
        );
    }
}

#[test]
fn a_network_policy_of_calico_is_not_taken_for_one_of_kubernetes() {
    let policy = "kind: NetworkPolicy\nmetadata: {name: web, namespace: shop}\n";
    let (objects, problems) = read(&[
        (
            "a.yaml",
            &format!("apiVersion: networking.k8s.io/v1\n{policy}"),
        ),
        (
            "b.yaml",
            &format!("apiVersion: projectcalico.org/v3\n{policy}"),
        ),
    ]);
    assert_eq!(objects, ["NetworkPolicy shop/web"]);
    assert_eq!(
        problems,
        [
            "b.yaml: NetworkPolicy.projectcalico.org shop/web: kind NetworkPolicy.projectcalico.org is not used in stand-alone mode, so it is ignored"
        ]
    );
}

#[test]
fn services_their_endpoints_and_nodes_are_objects_too() {
    let text = "kind: Service
metadata: {name: web, namespace: shop, annotations: {weft.dev/load-balancer-ip: 198.51.100.1, weft.dev/mac: x}}
---
kind: EndpointSlice
metadata: {name: web-1, namespace: shop}
addressType: IPv4
endpoints: []
---
kind: Node
metadata: {name: n1.example.org}
---
kind: Service
metadata: {name: web.shop, namespace: shop}
";
    let (objects, problems) = read(&[("a.yaml", text)]);
    let expected = [
        "Service shop/web",
        "EndpointSlice shop/web-1",
        "Node n1.example.org",
    ];
    assert_eq!(objects, expected);
    assert_eq!(
        problems,
        [
            "a.yaml: Service shop/web: metadata.annotations[weft.dev/mac]: is unknown, so it is ignored; a Service can have weft.dev/load-balancer-ip",
            "a.yaml: Service shop/web.shop: metadata.name: \"web.shop\" is not a valid name; use at most 63 lower case letters, digits and '-', a letter or digit at either end",
        ]
    );
}

#[test]
fn an_object_in_two_files_counts_once() {
    let (objects, problems) = read(&[("a.yaml", POD), ("b.yaml", POD)]);
    assert_eq!(objects, ["Pod shop/a"]);
    assert_eq!(
        problems,
        ["b.yaml: Pod shop/a: is already defined in a.yaml, which is used; remove one of them"]
    );
}

#[test]
fn names_that_kubernetes_would_refuse_are_refused() {
    let rule = "lower case letters, digits and '-', a letter or digit at either end";
    for (document, message) in [
        (
            "kind: Pod\nmetadata: {name: A_b, namespace: shop}\n",
            "Pod shop/A_b: metadata.name: \"A_b\" is not a valid name; use at most 253 lower case letters, digits, '-' and '.', a letter or digit at either end of each part"
                .to_owned(),
        ),
        (
            "kind: Pod\nmetadata: {name: a, namespace: a_b}\n",
            format!(
                "Pod a_b/a: metadata.namespace: \"a_b\" is not a valid name; use at most 63 {rule}"
            ),
        ),
        (
            "kind: Namespace\nmetadata: {name: a.b}\n",
            format!(
                "Namespace a.b: metadata.name: \"a.b\" is not a valid name; use at most 63 {rule}"
            ),
        ),
        (
            "kind: Namespace\nmetadata: {}\n",
            "Namespace: metadata.name: is missing".to_owned(),
        ),
    ] {
        let (objects, problems) = read(&[("a.yaml", document)]);
        assert_eq!(
            (objects, problems),
            (vec![], vec![format!("a.yaml: {message}")])
        );
    }
}

#[test]
fn a_number_of_replicas_that_is_out_of_range_is_refused() {
    for replicas in ["1000000000", "-1"] {
        let (objects, problems) = read(&[("a.yaml", &deployment(replicas))]);
        assert_eq!(objects, [""; 0]);
        let message = format!("spec.replicas: {replicas} is out of range; write 0 to 10000");
        assert_eq!(
            problems,
            [format!("a.yaml: Deployment shop/web: {message}")]
        );
    }
}

#[test]
fn a_document_without_a_kind_and_a_file_that_cannot_be_read_are_reported() {
    let (_, problems) = read(&[("a.yaml", "metadata: {name: a}\n")]);
    assert_eq!(
        problems,
        ["a.yaml: kind: is missing in a document; add one, such as kind: Pod"]
    );
    let mut manifests = Manifests::default();
    manifests.update(&Files::from([(
        Path::new("a.yaml").into(),
        Some(Err("not UTF-8 text".to_owned())),
    )]));
    assert_eq!(
        names(&manifests).1,
        ["a.yaml: cannot be read: not UTF-8 text"]
    );
}

#[test]
fn an_error_names_its_field() {
    let pod = "kind: Pod\nmetadata: {name: a, namespace: shop}\nspec: {nodeName: [n1]}\n";
    for (document, message) in [
        (
            pod.to_owned(),
            "a.yaml:3:18: Pod shop/a: spec.nodeName: expected text",
        ),
        (
            deployment("many"),
            "a.yaml:4:13: Deployment shop/web: spec.replicas: not a whole number",
        ),
        (
            deployment("3000000000"),
            "a.yaml:4:13: Deployment shop/web: spec.replicas: the number is out of range",
        ),
        (
            format!("{POD}---\nkind: Pod\nmetadata: {{name: [b]}}\n"),
            "a.yaml:6:18: metadata.name: expected text",
        ),
    ] {
        let problems = read(&[("a.yaml", &document)]).1;
        assert_eq!(problems, [message]);
    }
}

#[test]
fn an_unknown_annotation_is_reported_and_the_object_is_used() {
    let typo =
        "kind: Namespace\nmetadata: {name: red, annotations: {weft.dev/subnet: 10.0.0.0/24}}\n";
    let astray = POD.replace("name: a", "name: a, annotations: {weft.dev/router: red}");
    let (objects, problems) = read(&[("a.yaml", typo), ("b.yaml", &astray)]);
    assert_eq!(objects, ["Namespace red", "Pod shop/a"]);
    assert_eq!(
        problems,
        [
            "a.yaml: Namespace red: metadata.annotations[weft.dev/subnet]: is unknown, so it is ignored; \
             a Namespace can have weft.dev/subnets, weft.dev/router and weft.dev/multicast",
            "b.yaml: Pod shop/a: metadata.annotations[weft.dev/router]: is unknown, so it is ignored; \
             a Pod can have weft.dev/addresses and weft.dev/mac"
        ]
    );
}

#[test]
fn a_network_policy_with_a_typing_error_is_reported_and_allows_nothing() {
    use crate::index::{Config, Index, NbRow};
    for (rest, field, denials) in [
        (
            "ingress: [{form: [{podSelector: {}}]}]",
            "spec.ingress[0].form",
            2,
        ),
        (
            "policyTypes: [Ingress], ingress: [{ports: [{endPort: x}]}]",
            "endPort",
            1,
        ),
        ("policyTypes: [ingress]", "spec.policyTypes", 2),
    ] {
        let text = format!(
            "kind: NetworkPolicy\nmetadata: {{name: p}}\nspec: {{podSelector: {{}}, {rest}}}\n"
        );
        let mut manifests = Manifests::default();
        manifests.update(&files(&[("a.yaml", &text)]));
        let (objects, mut problems) = manifests.objects();
        let mut index = Index::new(Config::default()).unwrap();
        objects.into_iter().for_each(|it| index.apply(it.value));
        problems.extend(index.translate().reported);
        assert!(
            problems.iter().any(|it| it.field.contains(field)),
            "{problems:?}"
        );
        let actions = index.rows().values().filter_map(|row| match row {
            NbRow::Acl(row) => Some(row.action.as_str()),
            _ => None,
        });
        assert_eq!(actions.collect::<Vec<_>>(), vec!["drop"; denials], "{rest}");
    }
}
