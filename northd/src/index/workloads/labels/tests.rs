//! Label selection: single cases, and random histories compared with a direct evaluation of each
//! selector.

use k8s_openapi::apimachinery::pkg::apis::meta::v1 as meta;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

fn selector(value: Value) -> LabelSelector {
    let selector: meta::LabelSelector = serde_json::from_value(value).unwrap();
    LabelSelector::read(&selector).unwrap()
}

fn labels(pairs: &[(&str, &str)]) -> LabelSet {
    let pairs = pairs.iter();
    pairs
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect()
}

#[test]
fn a_selector_matches_objects_that_meet_all_its_requirements() {
    let web = labels(&[("app", "web"), ("tier", "front")]);
    for (value, expected) in [
        (json!({}), true),
        (json!({"matchLabels": {"app": "web"}}), true),
        (
            json!({"matchLabels": {"app": "web", "tier": "back"}}),
            false,
        ),
        (
            json!([{"key": "app", "operator": "In", "values": ["db", "web"]}]),
            true,
        ),
        (
            json!([{"key": "zone", "operator": "In", "values": [""]}]),
            false,
        ),
        (
            json!([{"key": "app", "operator": "NotIn", "values": ["web"]}]),
            false,
        ),
        (
            json!([{"key": "zone", "operator": "NotIn", "values": ["a"]}]),
            true,
        ),
        (json!([{"key": "tier", "operator": "Exists"}]), true),
        (json!([{"key": "tier", "operator": "DoesNotExist"}]), false),
    ] {
        let value = match value.is_array() {
            true => json!({"matchExpressions": value}),
            false => value,
        };
        assert_eq!(selector(value.clone()).matches(&web), expected, "{value}");
    }
}

#[test]
fn an_expression_that_cannot_be_used_is_refused_with_its_path() {
    for (expression, field, message) in [
        (
            json!({"key": "a", "operator": "Like"}),
            "operator",
            "\"Like\" is not an operator; use In, NotIn, Exists or DoesNotExist",
        ),
        (
            json!({"key": "a", "operator": "In"}),
            "values",
            "In needs at least one value",
        ),
        (
            json!({"key": "a", "operator": "Exists", "values": ["b"]}),
            "values",
            "Exists takes no values; remove them",
        ),
    ] {
        let value = json!({"matchExpressions": [expression]});
        let read: meta::LabelSelector = serde_json::from_value(value).unwrap();
        let expected = (format!("matchExpressions[0].{field}"), message.to_owned());
        assert_eq!(LabelSelector::read(&read), Err(expected));
    }
}

#[test]
fn only_pods_that_begin_or_cease_to_match_are_reported() {
    let mut index = Labels::default();
    let pods: Vec<PodId> = (0..3)
        .map(|it| PodId::new("shop", &format!("p{it}")))
        .collect();
    for pod in &pods {
        index.set_pod(pod, &labels(&[("app", "web")]));
    }
    let web = selector(json!({"matchLabels": {"app": "web"}}));
    let id = index.select(PodSelector::within(&"shop".into(), web.clone()));
    let shop = selector(json!({"matchLabels": {"kubernetes.io/metadata.name": "shop"}}));
    let across = index.select(PodSelector::across(shop, web));
    assert_eq!(index.take_changes(), BTreeMap::new());
    assert_eq!(index.members(id).len(), 3);
    index.set_pod(&pods[1], &labels(&[("app", "db")]));
    index.set_pod(&PodId::new("office", "p0"), &labels(&[("app", "web")]));
    let changed = BTreeSet::from([pods[1].clone()]);
    let expected = BTreeMap::from([(id, changed.clone()), (across, changed)]);
    assert_eq!(index.take_changes(), expected);
}

#[derive(Clone, Debug)]
enum Step {
    Pod(u8, u8, u8),
    RemovePod(u8, u8),
    Namespace(u8, u8),
    RemoveNamespace(u8),
    Select(u8, u8),
    Release(u8, u8),
}

fn step() -> impl Strategy<Value = Step> {
    let (few, many) = (0..3_u8, 0..6_u8);
    prop_oneof![
        6 => (few.clone(), many.clone(), many.clone()).prop_map(|(a, b, c)| Step::Pod(a, b, c)),
        3 => (few.clone(), many.clone()).prop_map(|(a, b)| Step::RemovePod(a, b)),
        2 => (few.clone(), many.clone()).prop_map(|(a, b)| Step::Namespace(a, b)),
        1 => few.prop_map(Step::RemoveNamespace),
        4 => (0..8_u8, many.clone()).prop_map(|(a, b)| Step::Select(a, b)),
        2 => (0..8_u8, many).prop_map(|(a, b)| Step::Release(a, b)),
    ]
}

fn some_labels(number: u8) -> LabelSet {
    match number {
        0 => labels(&[]),
        1 => labels(&[("app", "web")]),
        2 => labels(&[("app", "db")]),
        3 => labels(&[("app", "web"), ("tier", "front")]),
        4 => labels(&[("tier", "back")]),
        _ => labels(&[("app", "db"), ("tier", "")]),
    }
}

fn some_selector(number: u8) -> LabelSelector {
    selector(match number {
        0 => json!({}),
        1 => json!({"matchLabels": {"app": "web"}}),
        2 => {
            json!({"matchExpressions": [{"key": "app", "operator": "In", "values": ["web", "db"]}]})
        }
        3 => json!({"matchExpressions": [{"key": "tier", "operator": "Exists"}]}),
        4 => json!({"matchExpressions": [{"key": "tier", "operator": "DoesNotExist"}]}),
        _ => json!({"matchLabels": {"app": "db"},
            "matchExpressions": [{"key": "tier", "operator": "NotIn", "values": ["back"]}]}),
    })
}

fn pod_selector(namespaces: u8, pods: u8) -> PodSelector {
    match namespaces {
        0 | 1 => PodSelector::within(&format!("ns{namespaces}").into(), some_selector(pods)),
        other => PodSelector::across(some_selector(other.saturating_sub(2)), some_selector(pods)),
    }
}

proptest! {
    #[test]
    fn members_are_the_pods_that_match_and_changes_add_up_to_them(
        steps in prop::collection::vec(step(), 1..80)
    ) {
        let mut index = Labels::default();
        let mut pods: BTreeMap<PodId, LabelSet> = BTreeMap::new();
        let mut namespaces: BTreeMap<String, LabelSet> = BTreeMap::new();
        let mut used: BTreeMap<PodSelector, Vec<SelectorId>> = BTreeMap::new();
        let mut members: BTreeMap<SelectorId, BTreeSet<PodId>> = BTreeMap::new();
        for step in steps {
            match step {
                Step::Pod(namespace, pod, kind) => {
                    let pod = PodId::new(&format!("ns{namespace}"), &format!("p{pod}"));
                    index.set_pod(&pod, &some_labels(kind));
                    pods.insert(pod, some_labels(kind));
                }
                Step::RemovePod(namespace, pod) => {
                    let pod = PodId::new(&format!("ns{namespace}"), &format!("p{pod}"));
                    index.remove_pod(&pod);
                    pods.remove(&pod);
                }
                Step::Namespace(namespace, kind) => {
                    let name = format!("ns{namespace}");
                    index.set_namespace(&name.as_str().into(), &some_labels(kind));
                    namespaces.insert(name, some_labels(kind));
                }
                Step::RemoveNamespace(namespace) => {
                    let name = format!("ns{namespace}");
                    index.remove_namespace(&name.as_str().into());
                    namespaces.remove(&name);
                }
                Step::Select(namespaces, pods) => {
                    let selector = pod_selector(namespaces, pods);
                    let id = index.select(selector.clone());
                    used.entry(selector).or_default().push(id);
                    members.entry(id).or_insert_with(|| index.members(id));
                }
                Step::Release(namespaces, pods) => {
                    let selector = pod_selector(namespaces, pods);
                    if let Some(id) = used.get_mut(&selector).and_then(Vec::pop) {
                        index.release(id);
                        if used[&selector].is_empty() {
                            used.remove(&selector);
                            members.remove(&id);
                        }
                    }
                }
            }
            for (id, changed) in index.take_changes() {
                for pod in changed {
                    let members = members.get_mut(&id).expect("a selector in use");
                    match index.selectors_of(&pod).contains(&id) {
                        true => members.insert(pod),
                        false => members.remove(&pod),
                    };
                }
            }
            prop_assert!(index.pods().eq(pods.keys().cloned()));
            for (selector, ids) in &used {
                let matches = |(pod, labels): &(&PodId, &LabelSet)| {
                    let mut of_namespace = namespaces.get(&*pod.namespace).cloned().unwrap_or_default();
                    of_namespace.insert(NAME_LABEL.to_owned(), pod.namespace.to_string());
                    selector.covers(&pod.namespace, &of_namespace) && selector.pods.matches(*labels)
                };
                let expected: BTreeSet<PodId> =
                    pods.iter().filter(matches).map(|(pod, _)| pod.clone()).collect();
                prop_assert_eq!(&index.members(ids[0]), &expected);
                prop_assert_eq!(&members[&ids[0]], &expected);
            }
        }
        for id in used.into_values().flatten() {
            index.release(id);
        }
        pods.keys().for_each(|pod| index.remove_pod(pod));
        namespaces.keys().for_each(|name| index.remove_namespace(&name.as_str().into()));
        prop_assert_eq!(index.namespaces.len(), 0);
    }
}
