//! Admission webhooks that need the pod network, and can refuse the objects that create it.

use serde_json::{Value, json};
use weft_inspect::internal::{Report, list};

use super::cluster::{Cluster, items, text};
use crate::kubectl::NAMESPACE;

pub(super) fn check(cluster: &Cluster, report: &mut Report) {
    let all = cluster
        .webhooks
        .iter()
        .flat_map(|it| items(it, "/webhooks"));
    let names = list(all.filter(|it| can_refuse(it)).map(|it| text(it, "/name")));
    if !names.is_empty() {
        report.warning(
            &format!("While webhooks are unreachable, they refuse weft's Leases, pods or Jobs: {names}."),
            &[
                "No node is then set up or repaired. After a drain or a graceful shutdown, weft's pods do not return, and the webhooks may never get a network.",
                &format!("Exclude {NAMESPACE} in their namespaceSelector."),
            ],
        );
    }
}

/// Returns whether a webhook, while it is unreachable, blocks weft's pods, Jobs or Leases. Its
/// selectors are compared with the labels of weft's namespace and pods.
fn can_refuse(webhook: &Value) -> bool {
    let applies = |operation, (group, kind)| {
        items(webhook, "/rules").iter().any(|rule| {
            let has = |list, word: &str| {
                let mut all = items(rule, list).iter();
                all.any(|it| it == word || it == "*" || it == "*/*")
            };
            has("/operations", operation) && has("/apiGroups", group) && has("/resources", kind)
        })
    };
    let creates = |kind| applies("CREATE", kind);
    let leases = ("coordination.k8s.io", "leases");
    let of_namespace = json!({
        "kubernetes.io/metadata.name": NAMESPACE,
        "app.kubernetes.io/name": "weft",
        "pod-security.kubernetes.io/enforce": "privileged",
    });
    let components = ["controller", "health", "openvswitch", "setup"];
    let of_pods = components.map(|it| json!({"app.kubernetes.io/component": it}));
    webhook["failurePolicy"] != "Ignore"
        && ([("", "pods"), ("batch", "jobs"), leases]
            .into_iter()
            .any(creates)
            || applies("UPDATE", leases))
        && selects(&webhook["namespaceSelector"], &of_namespace)
        && of_pods
            .iter()
            .any(|it| selects(&webhook["objectSelector"], it))
}

fn selects(selector: &Value, labels: &Value) -> bool {
    let holds = |term: &Value| {
        let value = &labels[text(term, "/key")];
        match text(term, "/operator") {
            "In" => items(term, "/values").contains(value),
            "NotIn" => !items(term, "/values").contains(value),
            operator => value.is_null() == (operator == "DoesNotExist"),
        }
    };
    let mut exact = selector["matchLabels"].as_object().into_iter().flatten();
    exact.all(|(key, value)| labels[key] == *value)
        && items(selector, "/matchExpressions").iter().all(holds)
}
