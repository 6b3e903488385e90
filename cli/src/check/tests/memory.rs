//! Clusters that need more memory than the controller may use.

use serde_json::json;
use weft_inspect::document::Layout;

use super::super::cluster::Cluster;
use super::super::memory::{DEFAULT_LIMIT, DEFAULT_REQUEST, length_of};
use super::{Change, answer};

fn install(cluster: &mut Cluster, limits: serde_json::Value) {
    let pod = json!({"spec": {"containers": [{"resources": {"limits": limits}}]}});
    cluster.controller = json!({"spec": {"template": pod}});
    cluster.pod_count = 80_000;
}

#[test]
fn a_cluster_that_needs_more_than_the_limit_gets_a_larger_one() {
    let (largest, larger): (Change, Change) =
        (|it| it.pod_count = 150_000, |it| it.pod_count = 400_000);
    let table: [(Change, &str, &str); 10] = [
        (largest, "", ""),
        (larger, "", "--set controller.resources.limits.memory="),
        (larger, "9Gi", ""),
        (larger, "9.5G", ""),
        (larger, "9e9", ""),
        (larger, "null", ""),
        (larger, "9000000k0", "is not a quantity"),
        (largest, "2048Mi", "on 2 nodes, and its limit is 2048Mi."),
        (
            |it| install(it, json!({"memory": "1Gi"})),
            "",
            "weft --limits=memory=2Gi.",
        ),
        (|it| install(it, json!({"cpu": "1"})), "", ""),
    ];
    for (change, limit, expected) in table {
        let text = answer(
            change,
            &format!("controller.resources.limits.memory={limit}"),
        );
        let text = text.text(Layout::default());
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        let is_reported = text.contains("its limit is") || text.contains("limit of memory");
        assert!(
            is_reported != expected.is_empty() && text.contains(expected),
            "{limit}: {text}"
        );
    }
}

#[test]
fn a_request_is_reported_if_a_node_is_too_small_or_the_need_is_far_higher() {
    fn with(cluster: &mut Cluster, pods: usize, allocatable: &str) {
        cluster.pod_count = pods;
        cluster.nodes[1]["status"]["allocatable"] = json!({"memory": allocatable});
    }
    let value = "controller.resources.requests.memory";
    let table: [(Change, &str, &str); 5] = [
        (
            |it| with(it, 150_000, "2000000Ki"),
            "",
            "64Mi lets it run on",
        ),
        (|it| with(it, 150_000, "2000000Ki"), "4Gi", ""),
        (|it| with(it, 150_000, "8Gi"), "", "its request of 64Mi."),
        (|it| with(it, 150_000, "8Gi"), "2Gi", ""),
        (|it| with(it, 30_000, "8Gi"), "", ""),
    ];
    for (change, request, expected) in table {
        let text = answer(change, &format!("{value}={request}")).text(Layout::default());
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        let is_reported = text.contains("its request of");
        let has_remedy = text.contains(&format!("add --set {value}=2115Mi"));
        assert_eq!(
            [is_reported, has_remedy],
            [!expected.is_empty(); 2],
            "{text}"
        );
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn the_default_limit_and_request_are_those_of_the_manifest() {
    let manifest = include_str!("../../../../manifests/base/controller.yaml");
    assert!(manifest.contains(&format!("limits: {{memory: {DEFAULT_LIMIT}}}")));
    assert!(manifest.contains(&format!("m, memory: {DEFAULT_REQUEST}}}")));
}

#[test]
fn pods_are_counted_from_the_first_page_of_their_list() {
    let page = json!({"metadata": {"remainingItemCount": 41}, "items": [{}]});
    let lengths = [page, json!({"items": [{}]}), json!(null)].map(|it| length_of(&it));
    assert_eq!(lengths, [42, 1, 0]);
}
