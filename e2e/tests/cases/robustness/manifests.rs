//! Writes a state as Kubernetes objects.

use serde_json::{Value, json};
use weft_e2e::internal::DNS_ADDRESSES;

use super::addresses::{self, DNS_POD, NAMESPACES, NODES, SERVICE_PORT, TENANT_NETWORKS, TENANTS};
use super::features::{Feature, Features};
use super::state::{Pod, Service, State};
use crate::cases::{lab::underlay, requests::replica};

pub(super) fn objects(settings: &Features, state: &State) -> Vec<Value> {
    let mut all = Vec::from(NODES.map(|it| node(it, state)));
    for name in NAMESPACES.into_iter().chain(TENANTS).chain(["kube-system"]) {
        let mut metadata = json!({"name": name, "labels": {"team": state.team(name)}});
        if TENANTS.contains(&name) {
            let subnets = settings.of(TENANT_NETWORKS).join(",");
            metadata["annotations"] = json!({"weft.dev/router": name, "weft.dev/subnets": subnets});
        }
        all.push(json!({"kind": "Namespace", "metadata": metadata}));
    }
    all.extend(state.pods.iter().map(|(name, it)| pod(name, it)));
    all.extend(state.pods.get(DNS_POD).map(|_| dns_service(settings)));
    for (direction, it) in &state.replicas {
        all.push(replica(&it.name, direction, &format!("n{}", it.node)));
    }
    all.extend(state.policies.values().flatten().cloned());
    all.extend(
        state
            .services
            .iter()
            .map(|(number, it)| service(settings, *number, it)),
    );
    all.extend(state.egress.iter().map(|(number, app)| {
        json!({
            "apiVersion": "k8s.ovn.org/v1", "kind": "EgressIP",
            "metadata": {"name": format!("e{number}")},
            "spec": {
                "egressIPs": settings.of(addresses::egress_ips(*number)),
                "namespaceSelector": {},
                "podSelector": {"matchLabels": {"app": app}},
            },
        })
    }));
    all
}

fn node(number: u8, state: &State) -> Value {
    let mut metadata = json!({"name": format!("n{number}")});
    if state.assignable.contains(&number) {
        metadata["labels"] = json!({"k8s.ovn.org/egress-assignable": ""});
    }
    let addresses = underlay(number).map(|it| json!({"type": "InternalIP", "address": it}));
    json!({"kind": "Node", "metadata": metadata, "status": {"addresses": addresses}})
}

fn pod(name: &str, pod: &Pod) -> Value {
    let (namespace, name) = name.split_once('/').unwrap_or_default();
    let port = json!({"name": if pod.names_port { "http" } else { "other" }, "containerPort": 80});
    let labels = json!({"app": pod.app, "all": "x"});
    let mut metadata = json!({"name": name, "namespace": namespace, "labels": labels});
    if pod.has_owner {
        metadata["ownerReferences"] = json!([{
            "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": pod.app, "uid": pod.app,
            "controller": true,
        }]);
    }
    json!({
        "kind": "Pod",
        "metadata": metadata,
        "spec": {
            "nodeName": format!("n{}", pod.node),
            "containers": [{"name": "main", "image": "none", "ports": [port]}],
        },
    })
}

fn service(settings: &Features, number: u8, service: &Service) -> Value {
    let policy = |is_local| if is_local { "Local" } else { "Cluster" };
    let mut metadata = json!({"name": format!("s{number}"), "namespace": service.namespace});
    let mut spec = json!({
        "clusterIPs": settings.of(addresses::cluster_ips(number)),
        "ipFamilyPolicy": "PreferDualStack",
        "internalTrafficPolicy": policy(service.is_internal_local),
        "selector": service.app.map_or(json!({"all": "x"}), |it| json!({"app": it})),
        "ports": [
            {"name": "t", "port": SERVICE_PORT, "targetPort": 80},
            {"name": "u", "port": SERVICE_PORT, "targetPort": 53, "protocol": "UDP"},
        ],
    });
    if service.kind != Feature::ClusterIp {
        spec["type"] = json!("NodePort");
        spec["externalTrafficPolicy"] = json!(policy(service.is_external_local));
        for port in spec["ports"].as_array_mut().into_iter().flatten() {
            port["nodePort"] = json!(addresses::node_port(number));
        }
    }
    if service.kind == Feature::LoadBalancer {
        let own = settings.of(addresses::pool_ips(number).map(|it| it.to_string()));
        metadata["annotations"] = json!({"weft.dev/load-balancer-ip": own.join(",")});
        spec["type"] = json!("LoadBalancer");
    } else if service.kind == Feature::ExternalIps {
        spec["externalIPs"] = json!(settings.of(addresses::external_ips(number)));
    }
    json!({"kind": "Service", "metadata": metadata, "spec": spec})
}

fn dns_service(settings: &Features) -> Value {
    json!({
        "kind": "Service",
        "metadata": {"name": "kube-dns", "namespace": "kube-system"},
        "spec": {
            "clusterIPs": settings.of(DNS_ADDRESSES.map(|it| it.ip())),
            "ipFamilyPolicy": "PreferDualStack",
            "selector": {"app": "dns"},
            "ports": [{"port": 53, "targetPort": 5353, "protocol": "UDP"}],
        },
    })
}
