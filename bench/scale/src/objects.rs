//! The Kubernetes objects of a measured cluster, as JSON.
//!
//! A pod has the fields that a Deployment and a kubelet give it, because weft has to parse them.

use k8s_openapi::ByteString;
use serde_json::{Value, json};
use weft_stream::pki::Issued;

use crate::api::SERVICE_NETWORK;
use crate::workload::{self, Pod, Workload, namespace_name, node_address, node_name};

/// Returns the objects that weft's manifests and its first start leave, without node set-up.
pub(crate) fn installation(
    workload: &Workload,
    controllers: &Issued,
    nodes: &Issued,
) -> Vec<Value> {
    let pods = match workload.is_kubeadm {
        true => "10.244.0.0/16",
        false => "10.128.0.0/10",
    };
    let mode = match workload.is_policy_only {
        true => "policy-only",
        false => "full",
    };
    let encoded = |text: &str| ByteString(text.into());
    let authorities = "weft-authorities";
    vec![
        namespace(SYSTEM),
        namespace(authorities),
        json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"namespace": SYSTEM, "name": "weft"},
            "data": {"clusterCIDRs": pods, "serviceCIDRs": SERVICE_NETWORK, "mode": mode},
        }),
        json!({
            "apiVersion": "v1", "kind": "Secret",
            "metadata": {"namespace": authorities, "name": authorities},
            "data": {
                "controllers-ca.pem": encoded(&controllers.certificate),
                "controllers-ca.key": encoded(controllers.private_key.reveal()),
                "nodes-ca.pem": encoded(&nodes.certificate),
                "nodes-ca.key": encoded(nodes.private_key.reveal()),
            },
        }),
    ]
}

/// Returns the pod of a replica. A new leader writes to it, and waits for its watch to report that.
pub(crate) fn replica(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": SYSTEM, "name": name},
        "spec": {
            "nodeName": node_name(0), "hostNetwork": true,
            "containers": [{"name": "weft", "image": "weft"}],
        },
    })
}

pub(crate) fn namespace(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Namespace",
        "metadata": {"name": name, "labels": {"kubernetes.io/metadata.name": name}},
    })
}

pub(crate) fn node(workload: &Workload, number: usize) -> Value {
    let (name, zone) = (node_name(number), format!("zone-{}", number % 3));
    let block = format!("10.244.{number}.0/24");
    let spec = match workload.is_kubeadm && number < 256 {
        true => json!({"podCIDR": block, "podCIDRs": [block]}),
        false => json!({}),
    };
    json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {
            "name": name,
            "labels": {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone},
        },
        "spec": spec,
        "status": {
            "addresses": [{"type": "InternalIP", "address": node_address(number)}],
            "conditions": [{"type": "Ready", "status": "True"}],
        },
    })
}

/// Returns a pod that is scheduled and does not run yet.
pub(crate) fn pod(pod: &Pod) -> Value {
    let application = label(pod.application);
    let owner = format!("{application}-6f8d97c5b4");
    let toleration = |taint: &str| {
        let key = format!("node.kubernetes.io/{taint}");
        json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300})
    };
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "namespace": namespace_name(pod.namespace),
            "name": pod.name(),
            "generateName": format!("{owner}-"),
            "labels": {"app": application, "version": "v2", "pod-template-hash": "6f8d97c5b4"},
            "ownerReferences": [{
                "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": owner,
                "uid": "5c1d1f0e-8a57-4c0b-9d55-3f6f0b7a2e11",
                "controller": true, "blockOwnerDeletion": true,
            }],
        },
        "spec": {
            "nodeName": node_name(pod.node),
            "containers": [container()],
            "volumes": [{"name": "api-access", "projected": {"defaultMode": 420, "sources": [
                {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
            ]}}],
            "tolerations": [toleration("not-ready"), toleration("unreachable")],
            "dnsPolicy": "ClusterFirst", "restartPolicy": "Always", "enableServiceLinks": true,
            "schedulerName": "default-scheduler", "terminationGracePeriodSeconds": 30,
        },
        "status": {"phase": "Pending"},
    })
}

fn container() -> Value {
    json!({
        "name": "server", "image": IMAGE, "imagePullPolicy": "IfNotPresent",
        "ports": [{"name": "http", "containerPort": PORT, "protocol": "TCP"}],
        "env": [
            {"name": "LISTEN", "value": ":8080"},
            {"name": "NODE", "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "spec.nodeName"}}},
        ],
        "resources": {"requests": {"cpu": "50m", "memory": "64Mi"}, "limits": {"memory": "128Mi"}},
        "readinessProbe": {
            "httpGet": {"path": "/healthz", "port": PORT, "scheme": "HTTP"},
            "periodSeconds": 10, "timeoutSeconds": 1, "successThreshold": 1, "failureThreshold": 3,
        },
        "volumeMounts": [{
            "name": "api-access", "readOnly": true,
            "mountPath": "/var/run/secrets/kubernetes.io/serviceaccount",
        }],
        "terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File",
    })
}

/// Returns the patch with which a kubelet reports that a pod runs.
pub(crate) fn running(pod: &Pod, address: &str) -> Value {
    let (host, digest) = (node_address(pod.node), format!("{:064x}", pod.number));
    let conditions = [
        "PodScheduled",
        "Initialized",
        "PodReadyToStartContainers",
        "ContainersReady",
        "Ready",
    ];
    let condition = |kind| json!({"type": kind, "status": "True", "lastTransitionTime": TIME});
    json!({"status": {
        "phase": "Running", "qosClass": "Burstable", "startTime": TIME,
        "podIP": address, "podIPs": [{"ip": address}], "hostIP": host, "hostIPs": [{"ip": host}],
        "conditions": conditions.map(condition),
        "containerStatuses": [{
            "name": "server", "ready": true, "started": true, "restartCount": 0,
            "state": {"running": {"startedAt": TIME}},
            "image": IMAGE, "imageID": format!("example.com/server@sha256:{digest}"),
            "containerID": format!("containerd://{digest}"),
        }],
    }})
}

pub(crate) fn service(workload: &Workload, number: usize) -> Value {
    let (namespace, application) = workload.selected_by(number);
    let address = format!("10.96.{}.{}", number / 250 + 1, number % 250 + 1);
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {"namespace": namespace_name(namespace), "name": format!("service-{number}")},
        "spec": {
            "type": "ClusterIP", "clusterIP": address, "clusterIPs": [address],
            "ipFamilies": ["IPv4"], "selector": {"app": label(application)},
            "ports": [{"name": "http", "protocol": "TCP", "port": 80, "targetPort": PORT}],
        },
    })
}

pub(crate) fn endpoint(pod: &Pod, uid: &str, address: &str) -> Value {
    let namespace = namespace_name(pod.namespace);
    json!({
        "addresses": [address], "nodeName": node_name(pod.node),
        "conditions": {"ready": true, "serving": true, "terminating": false},
        "targetRef": {"kind": "Pod", "namespace": namespace, "name": pod.name(), "uid": uid},
    })
}

/// Returns the EndpointSlice of the Service with this number.
pub(crate) fn slice(workload: &Workload, number: usize, endpoints: &[Value]) -> Value {
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "metadata": {
            "namespace": namespace_name(workload.selected_by(number).0),
            "name": format!("service-{number}-ipv4"),
            "labels": {
                "kubernetes.io/service-name": format!("service-{number}"),
                "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io",
            },
        },
        "addressType": "IPv4", "endpoints": endpoints,
        "ports": [{"name": "http", "protocol": "TCP", "port": PORT}],
    })
}

pub(crate) fn policy(workload: &Workload, number: usize) -> Value {
    let (namespace, application) = workload.selected_by(number);
    let selector = |application| json!({"matchLabels": {"app": label(application)}});
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": {"namespace": namespace_name(namespace), "name": format!("policy-{number}")},
        "spec": {
            "podSelector": selector(application), "policyTypes": ["Ingress"],
            "ingress": [{
                "from": [{"podSelector": selector(workload::peer_of(application))}],
                "ports": [{"protocol": "TCP", "port": PORT}],
            }],
        },
    })
}

/// Returns the address that weft has recorded on a pod.
pub(crate) fn allocated_address(pod: &Value) -> Option<String> {
    let allocation = pod["metadata"]["annotations"]["weft.dev/allocation"].as_str()?;
    let allocation: Value = serde_json::from_str(allocation).ok()?;
    let address = allocation["address"].as_str()?;
    address.split('/').next().map(str::to_owned)
}

/// Returns the address that weft has stored from the report of a pod's node.
pub(crate) fn reported_address(pod: &Value) -> Option<String> {
    let report = pod["metadata"]["annotations"]["weft.dev/reported"].as_str()?;
    report.split(' ').nth(3).map(str::to_owned)
}

pub(crate) fn pod_path(pod: &Pod) -> String {
    let namespace = namespace_name(pod.namespace);
    format!("/api/v1/namespaces/{namespace}/pods/{}", pod.name())
}

fn label(application: usize) -> String {
    format!("app-{application}")
}

/// Path of the leader's Lease.
pub(crate) const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/weft-system/leases/weft";
const SYSTEM: &str = "weft-system";
const IMAGE: &str = "example.com/server:2.0.1";
const PORT: u16 = 8080;
const TIME: &str = "2026-01-01T00:00:00Z";
