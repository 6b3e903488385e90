//! Clusters that need more memory than the controller may use.

use serde_json::json;
use weft_inspect::document::Layout;

use super::super::cluster::Cluster;
use super::super::memory::{DEFAULT_LIMIT, DEFAULT_REQUEST, length_of};
use super::{Change, answer};

fn install(cluster: &mut Cluster, limits: serde_json::Value) {
    let pod = json!({"spec": {"containers": [{"resources": {"limits": limits}}]}});
    cluster.controller = json!({"spec": {"template": pod}});
    cluster.pod_count = 50_000;
}

#[test]
fn a_cluster_that_needs_more_than_the_limit_gets_a_larger_one() {
    let (largest, larger): (Change, Change) =
        (|it| it.pod_count = 150_000, |it| it.pod_count = 300_000);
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
fn a_request_is_reported_only_if_it_lets_the_controller_run_on_too_small_a_node() {
    fn with(cluster: &mut Cluster, allocatable: &str) {
        cluster.pod_count = 150_000;
        cluster.nodes[1]["status"]["allocatable"] = json!({"memory": allocatable});
    }
    let (small, large): (Change, Change) = (|it| with(it, "2000000Ki"), |it| with(it, "8Gi"));
    let value = "controller.resources.requests.memory";
    for (change, request, is_reported) in
        [(small, "", true), (small, "4Gi", false), (large, "", false)]
    {
        let text = answer(change, &format!("{value}={request}")).text(Layout::default());
        let parts = [
            "of 64Mi lets it run on".to_owned(),
            format!("add --set {value}=3141Mi"),
        ];
        assert_eq!(
            parts.map(|it| text.contains(&it)),
            [is_reported; 2],
            "{text}"
        );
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
