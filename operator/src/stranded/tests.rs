//! Decisions about pods without a network, with pods as the API server describes them.

use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use super::*;

/// 2025-01-01T00:10:00Z, ten minutes after the pods have started.
const NOW: i64 = 1_735_690_200;

fn now() -> Timestamp {
    Timestamp::from_second(NOW).expect("a valid time")
}

/// Returns a pod that has been running for ten minutes, with these changes (JSON merge patch).
fn pod(changes: Value) -> Pod {
    let mut pod = json!({
        "metadata": {
            "name": "coredns-1", "namespace": "kube-system", "uid": "u1",
            "ownerReferences": [{
                "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "coredns", "uid": "r", "controller": true,
            }],
        },
        "spec": {"nodeName": "n1", "containers": []},
        "status": {
            "phase": "Running",
            "podIP": "10.244.0.2",
            "startTime": "2025-01-01T00:00:00Z",
            "conditions": [condition("True", "2025-01-01T00:00:00Z")],
        },
    });
    merge(&mut pod, changes);
    serde_json::from_value(pod).expect("a pod")
}

fn condition(status: &str, since: &str) -> Value {
    json!({"type": "PodReadyToStartContainers", "status": status, "lastTransitionTime": since})
}

fn merge(to: &mut Value, from: Value) {
    match (to, from) {
        (Value::Object(to), Value::Object(from)) => {
            for (key, value) in from {
                merge(to.entry(key).or_insert(Value::Null), value);
            }
        }
        (to, from) => *to = from,
    }
}

#[test]
fn a_pod_runs_while_its_sandbox_has_an_address() {
    let late = "2025-01-01T00:09:00Z";
    for (changes, expected) in [
        (json!({}), true),
        // An init container waits for the network.
        (json!({"status": {"phase": "Pending"}}), true),
        // A kubelet without the condition.
        (json!({"status": {"conditions": []}}), true),
        (json!({"status": {"podIP": null}}), false),
        (json!({"status": {"phase": "Succeeded"}}), false),
        (
            json!({"status": {"conditions": [condition("False", "2025-01-01T00:00:00Z")]}}),
            false,
        ),
        // The node has rebooted, or the pod has just been attached.
        (
            json!({"status": {"conditions": [condition("True", late)]}}),
            false,
        ),
        (
            json!({"status": {"conditions": [], "startTime": late}}),
            false,
        ),
        (json!({"spec": {"hostNetwork": true}}), false),
        (json!({"metadata": {"deletionTimestamp": late}}), false),
    ] {
        let found = runs(&pod(changes.clone()), now());
        assert_eq!(found, expected, "{changes}");
    }
}

#[test]
fn the_event_contains_the_command_that_restarts_the_pod() {
    for (changes, expected) in [
        (
            json!({}),
            "run kubectl delete pod -n kube-system coredns-1;",
        ),
        (
            json!({"metadata": {"ownerReferences": null}}),
            "delete and create it;",
        ),
        (
            json!({"metadata": {"annotations": {"kubernetes.io/config.mirror": "u0"}}}),
            "move its manifest out of the kubelet's folder and back;",
        ),
    ] {
        let note = note(&pod(changes));
        assert!(note.contains(expected), "{note}");
        assert!(note.len() < 256, "an Event would cut it: {note}");
    }
}

fn port(is_lasting: bool) -> UnattachedPod {
    UnattachedPod {
        namespace: "kube-system".to_owned(),
        name: "coredns-1".to_owned(),
        node: "n1".to_owned(),
        is_lasting,
    }
}

#[test]
fn a_dns_pod_is_stranded_only_if_it_would_be_replaced() {
    let without_owner = json!({"metadata": {"ownerReferences": null}});
    let starting = json!({"status": {"podIP": null}});
    for (changes, ports, expected) in [
        (json!({}), vec![], DnsState::Attached),
        (json!({}), vec![port(true)], DnsState::Stranded),
        (json!({}), vec![port(false)], DnsState::Other),
        (without_owner, vec![port(true)], DnsState::Other),
        (starting.clone(), vec![port(true)], DnsState::Other),
        (starting, vec![], DnsState::Other),
    ] {
        let found = DnsPod::of(&pod(changes.clone()), &ports, now());
        assert_eq!(found.state, expected, "{changes} with {ports:?}");
    }
}

fn dns(pods: &[(&str, DnsState)]) -> Vec<DnsPod> {
    let pod = |(uid, state): &(&str, DnsState)| DnsPod {
        name: format!("coredns-{uid}"),
        uid: (*uid).to_owned(),
        node: "n1".to_owned(),
        state: *state,
    };
    pods.iter().map(pod).collect()
}

/// Restarts the chosen pod, and returns its UID.
fn restart(restarts: &mut DnsRestarts, pods: &[(&str, DnsState)]) -> Option<String> {
    let pods = dns(pods);
    let chosen = restarts.choose(&pods)?.uid.clone();
    restarts.restarted(&pods);
    Some(chosen)
}

#[test]
fn dns_pods_are_restarted_one_after_the_other() {
    use DnsState::{Attached, Other, Stranded};
    let mut restarts = DnsRestarts::default();
    let mut next = |pods: &[(&str, DnsState)]| restart(&mut restarts, pods);
    let some = |uid: &str| Some(uid.to_owned());
    assert_eq!(next(&[("a", Stranded), ("b", Stranded)]), some("a"));
    assert_eq!(next(&[("a", Other), ("b", Stranded), ("c", Other)]), None);
    assert_eq!(next(&[("b", Stranded), ("c", Attached)]), some("b"));
    assert_eq!(next(&[("c", Attached), ("d", Attached)]), None);
}

#[test]
fn a_restart_that_did_not_help_is_not_repeated() {
    use DnsState::{Attached, Stranded};
    let mut restarts = DnsRestarts::default();
    let mut next = |pods: &[(&str, DnsState)]| restart(&mut restarts, pods);
    assert!(next(&[("a", Stranded), ("b", Attached)]).is_some());
    // The new pod has another network too, and the attached pod is not new.
    assert_eq!(next(&[("b", Attached), ("c", Stranded)]), None);
    assert_eq!(next(&[("b", Attached), ("c", Stranded)]), None);
}

/// Returns an API server with the stranded pod `dns/coredns-1`, and a Service `dns/names` with this
/// selector. It notes the paths of evictions.
fn api_server(selector: Value, evictions: Arc<Mutex<Vec<String>>>) -> Client {
    let answer = move |request: http::Request<kube::client::Body>| {
        let (path, query) = (request.uri().path(), request.uri().query());
        let ready = json!([{"type": "Ready", "status": "True"}]);
        let found = match path.trim_start_matches("/api/v1/") {
            "nodes/n1" => Some(json!({"status": {"conditions": ready}})),
            "namespaces/dns/services/names" => Some(json!({"spec": {"selector": selector}})),
            "namespaces/dns/pods" => {
                assert!(
                    query.unwrap().ends_with("labelSelector=app%3Ddns"),
                    "{query:?}"
                );
                let pod = pod(json!({"metadata": {"namespace": "dns"}}));
                Some(json!({"metadata": {}, "items": [pod]}))
            }
            other if other.ends_with("/eviction") => {
                evictions.lock().unwrap().push(other.to_owned());
                Some(json!({"kind": "Status", "status": "Success"}))
            }
            _ => None,
        };
        let missing = json!({"status": "Failure", "code": 404, "reason": "NotFound"});
        let (code, body) = found.map_or((404, missing), |it| (200, it));
        let body = kube::client::Body::from(body.to_string().into_bytes());
        std::future::ready(http::Response::builder().status(code).body(body))
    };
    Client::new(tower::service_fn(answer), "weft-system")
}

#[tokio::test]
async fn the_dns_pods_are_those_that_the_service_of_the_setting_selects() {
    let evicted = ["namespaces/dns/pods/coredns-1/eviction"];
    for (service, selector, expected) in [
        ("names", json!({"app": "dns"}), &evicted[..]),
        ("names", json!({}), &[]),
        ("missing", json!({"app": "dns"}), &[]),
    ] {
        let evictions = Arc::default();
        let features = Features {
            dns_service: ("dns".to_owned(), service.to_owned()),
            ..Features::default()
        };
        let port = UnattachedPod {
            namespace: "dns".to_owned(),
            ..port(true)
        };
        let mut pods = stranded_pods(api_server(selector, Arc::clone(&evictions)), &features);
        pods.observe(&[port]).await;
        assert_eq!(*evictions.lock().unwrap(), expected, "{service}");
    }
}
