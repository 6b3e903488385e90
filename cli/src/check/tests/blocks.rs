//! Clusters with more nodes than the pods' network has blocks.

use serde_json::json;
use weft_inspect::document::Layout;

use super::super::cluster::Cluster;
use super::{Change, answer};

fn grow(cluster: &mut Cluster, count: u32) {
    cluster.nodes.extend((2..count).map(|it| {
        let address = format!("198.18.{}.{}", it / 200, it % 200 + 1);
        json!({
            "metadata": {"name": format!("more{it}")},
            "status": {"addresses": [{"type": "InternalIP", "address": address}]},
        })
    }));
}

fn grow_with_small_blocks(cluster: &mut Cluster) {
    grow(cluster, 300);
    for (number, node) in cluster.nodes.iter_mut().enumerate() {
        let block = format!("10.244.{}.{}/25", number / 2, number % 2 * 128);
        node["spec"] = json!({"podCIDRs": [block]});
    }
}

#[test]
fn a_network_without_a_block_for_each_node_is_a_problem_with_a_size_that_suffices() {
    let table: [(Change, &str, Option<&str>); 7] = [
        (|it| grow(it, 256), "", None),
        (|it| grow(it, 257), "", Some("/15")),
        (|it| grow(it, 5000), "", Some("/11")),
        (
            |it| grow(it, 5000),
            "config.clusterCIDRs=10.128.0.0/11",
            None,
        ),
        (
            |it| grow(it, 17),
            "config.clusterCIDRs=10.0.0.0/24",
            Some("/19"),
        ),
        (|it| grow(it, 257), "mode=policy-only", None),
        (grow_with_small_blocks, "", None),
    ];
    for (change, set, length) in table {
        let text = answer(change, set).text(Layout::default());
        assert_eq!(text.contains("is too small"), length.is_some(), "{text}");
        let has_remedy = |it| text.contains(&format!("a {it} or"));
        assert!(length.is_none_or(has_remedy), "{text}");
    }
}
