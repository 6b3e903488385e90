//! The privileges that weft's manifests grant. A new one has to be added here, and to
//! `docs/reference/security.md`.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use weft_schema::internal::http::Direction;
use weft_schema::internal::kinds::KINDS;

fn manifests() -> Vec<Value> {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../manifests/weft.yaml");
    let text = std::fs::read_to_string(file).unwrap();
    serde_saphyr::from_multiple(&text).unwrap()
}

/// Returns the specification of an object's pods, if it has any.
fn pods(object: &Value) -> Option<&Value> {
    [
        "/spec/template/spec",
        "/spec/jobTemplate/spec/template/spec",
    ]
    .iter()
    .find_map(|path| object.pointer(path))
}

#[test]
fn only_containers_that_change_the_node_or_proxy_requests_have_privileges() {
    let mut found = BTreeSet::new();
    for object in manifests() {
        let Some(pod) = pods(&object) else { continue };
        let seccomp = &pod["securityContext"]["seccompProfile"]["type"];
        assert_eq!(seccomp, "RuntimeDefault", "{}", object["metadata"]["name"]);
        let lists = ["initContainers", "containers"].map(|list| pod[list].as_array());
        for container in lists.into_iter().flatten().flatten() {
            let (name, context) = (&container["name"], &container["securityContext"]);
            assert_eq!(context["readOnlyRootFilesystem"], true, "{name}");
            if context["privileged"] == true {
                found.insert(format!("{name}: privileged"));
                continue;
            }
            assert_eq!(context["allowPrivilegeEscalation"], false, "{name}");
            assert_eq!(context["capabilities"]["drop"], json!(["ALL"]), "{name}");
            let added = &context["capabilities"]["add"];
            if !added.is_null() {
                found.insert(format!("{name}: {added}"));
            }
        }
    }
    let expected = [
        r#""ovs-vswitchd": ["DAC_OVERRIDE","NET_ADMIN","NET_RAW"]"#,
        r#""ovsdb-server": ["DAC_OVERRIDE"]"#,
        r#""prepare": privileged"#,
        r#""proxy": ["NET_RAW"]"#,
        r#""restore": privileged"#,
        r#""setup": privileged"#,
    ];
    assert_eq!(Vec::from_iter(found), expected);
}

#[test]
fn the_controller_can_watch_every_kind_in_the_table() {
    let is_role = |it: &Value| it["kind"] == "ClusterRole" && it["metadata"]["name"] == "weft";
    let role = manifests().into_iter().find(is_role).unwrap();
    for kind in KINDS {
        let is_granted = role["rules"].as_array().unwrap().iter().any(|rule| {
            rule["apiGroups"] == json!([kind.api.group])
                && rule["resources"]
                    .as_array()
                    .unwrap()
                    .contains(&json!(kind.plural))
                && rule["verbs"] == json!(["get", "list", "watch"])
        });
        assert!(is_granted, "{kind:?}: run make manifests");
    }
}

#[test]
fn the_controller_can_write_only_these_resources() {
    let mut writes = BTreeSet::new();
    for object in manifests() {
        let metadata = &object["metadata"];
        let rules = object["rules"]
            .as_array()
            .filter(|_| metadata["name"] == "weft");
        for rule in rules.into_iter().flatten() {
            let texts = |key: &str| {
                let texts = rule[key].as_array().into_iter().flatten();
                Vec::from_iter(texts.filter_map(Value::as_str).map(str::to_owned))
            };
            let verbs = texts("verbs").into_iter();
            let verbs = verbs.filter(|verb| !["get", "list", "watch"].contains(&verb.as_str()));
            let verbs = Vec::from_iter(verbs).join(",");
            let namespace = metadata["namespace"].as_str().unwrap_or("*");
            let names = texts("resourceNames").join(",");
            for resource in texts("resources").iter().filter(|_| !verbs.is_empty()) {
                let line = format!("{namespace} {resource} {names}: {verbs}");
                writes.insert(line.replace(" :", ":"));
            }
        }
    }
    let expected = [
        "* certificatesigningrequests/approval: patch",
        "* certificatesigningrequests/status: patch",
        "* egressips/status: patch",
        "* events: create,patch",
        "* nodes/status: patch",
        "* pods/status: patch",
        "* services/status: patch",
        "* signers weft.dev/node: approve,sign",
        "weft-authorities secrets weft-authorities: update",
        "weft-authorities secrets: create",
        "weft-system configmaps weft: patch",
        "weft-system configmaps: create,patch,delete",
        "weft-system deployments/scale weft-proxy-ingress,weft-proxy-egress: patch",
        "weft-system jobs: create,delete",
        "weft-system leases: create,update,delete",
        "weft-system secrets weft-authorities: update,delete",
    ];
    assert_eq!(Vec::from_iter(writes), expected);
}

#[test]
fn the_controller_and_the_clean_up_run_on_any_node_and_see_none_of_its_files() {
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../manifests/weft-uninstall.yaml"
    );
    let removal: Vec<Value> =
        serde_saphyr::from_multiple(&std::fs::read_to_string(file).unwrap()).unwrap();
    let all = [manifests(), removal].concat();
    let own = all.iter().filter_map(pods);
    let own = Vec::from_iter(own.filter(|pod| pod["serviceAccountName"] == "weft"));
    assert_eq!(own.len(), 2);
    for pod in own {
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        assert!(!pod["affinity"].to_string().contains("required"));
        let tolerates = |it: &Value| it["key"].is_null() || it["key"] == "CriticalAddonsOnly";
        assert!(list(&pod["tolerations"]).iter().any(tolerates));
        // The kubelet starts no container with this field on a node without an address.
        assert!(!pod.to_string().contains("status.hostIP"));
        let mut of_node = list(&pod["volumes"]);
        of_node.retain(|volume| !volume["hostPath"].is_null());
        for container in [list(&pod["initContainers"]), list(&pod["containers"])].concat() {
            for mount in list(&container["volumeMounts"]) {
                if of_node.iter().any(|volume| volume["name"] == mount["name"]) {
                    assert_eq!(container["command"][1], "find-api-server");
                    assert_eq!(mount["readOnly"], true);
                }
            }
        }
    }
}

#[test]
fn the_proxies_differ_only_in_their_direction_and_leave_their_replicas_to_the_controller() {
    let all = manifests();
    let [ingress, egress] = Direction::ALL.map(|direction| {
        let name = direction.proxy();
        let is_own = |it: &&Value| it["kind"] == "Deployment" && it["metadata"]["name"] == name;
        let deployment = all.iter().find(is_own).unwrap();
        assert_eq!(deployment["spec"]["replicas"], Value::Null);
        assert_eq!(pods(deployment).unwrap()["serviceAccountName"], name);
        deployment.to_string()
    });
    assert_eq!(ingress.replace("ingress", "egress"), egress);
    let is_role = |it: &&Value| it["kind"] == "Role" && it["metadata"]["name"] == "weft-proxy";
    let rule = json!({"apiGroups": [""], "resources": ["configmaps"],
        "resourceNames": ["weft-http-rules"], "verbs": ["get", "list", "watch"]});
    assert_eq!(all.iter().find(is_role).unwrap()["rules"], json!([rule]));
}

#[test]
fn leases_have_the_priority_of_leader_election() {
    let all = manifests();
    let schema = all.iter().find(|it| it["kind"] == "FlowSchema").unwrap();
    let level = &schema["spec"]["priorityLevelConfiguration"]["name"];
    assert_eq!(level, "leader-election");
    let rule = &schema["spec"]["rules"][0]["resourceRules"][0];
    let roles = all.iter().filter_map(|it| it["rules"].as_array());
    let granted = roles
        .flatten()
        .find(|it| it["resources"] == rule["resources"]);
    assert_eq!(granted.unwrap()["verbs"], rule["verbs"]);
}
