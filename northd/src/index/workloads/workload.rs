//! The workload of a pod: the object that users manage, such as the Deployment.
//!
//! It follows from the pod alone, so northd watches no ReplicaSets and no Jobs. Kubernetes derives
//! their names from the name of the Deployment or CronJob.
//!
//! Must not: decide about packets. Any user who creates a pod can name any owner.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// Returns `KIND/NAME`. `None` for a pod without a controller, and for a static pod.
pub(crate) fn of(pod: &ObjectMeta) -> Option<String> {
    let mut owners = pod.owner_references.iter().flatten();
    let owner = owners.find(|it| it.controller == Some(true) && it.kind != "Node")?;
    let hash = pod.labels.as_ref().and_then(|it| it.get(TEMPLATE_HASH));
    // A CronJob appends the scheduled time, in minutes since the Unix epoch.
    let is_time = |text: &str| text.len() == 8 && text.bytes().all(|it| it.is_ascii_digit());
    let (kind, name) = match (owner.kind.as_str(), owner.name.rsplit_once('-')) {
        ("ReplicaSet", Some((name, end))) if hash.is_some_and(|it| it == end) => {
            ("Deployment", name)
        }
        ("Job", Some((name, end))) if is_time(end) => ("CronJob", name),
        (kind, _) => (kind, owner.name.as_str()),
    };
    let fits = |text: &str| (1..=NAME_MAX).contains(&text.len()) && !text.contains('/');
    (fits(kind) && fits(name)).then(|| [kind, name].join("/"))
}

const TEMPLATE_HASH: &str = "pod-template-hash";
/// Length of a name in Kubernetes. The API server does not check the names of owners.
const NAME_MAX: usize = 253;

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    #[test]
    fn the_workload_is_the_object_that_users_manage() {
        for (kind, name, expected) in [
            ("ReplicaSet", "my-web-5d4f", Some("Deployment/my-web")),
            ("ReplicaSet", "my-web", Some("ReplicaSet/my-web")),
            ("Job", "backup-29975040", Some("CronJob/backup")),
            ("Job", "migrate-2", Some("Job/migrate-2")),
            ("StatefulSet", "db", Some("StatefulSet/db")),
            ("Node", "n1", None),
            ("Job", &"x".repeat(254), None),
        ] {
            let pod = json!({
                "labels": {"pod-template-hash": "5d4f"},
                "ownerReferences": [
                    {"apiVersion": "v1", "kind": "ConfigMap", "name": "other", "uid": "1"},
                    {"apiVersion": "v1", "kind": kind, "name": name, "uid": "2", "controller": true},
                ],
            });
            assert_eq!(super::of(&from_value(pod).unwrap()).as_deref(), expected);
        }
    }
}
