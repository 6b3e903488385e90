//! Removal: takes back what weft has written on Services, Nodes and Pods.
//!
//! Every change goes through the status, so the permissions of the controllers suffice. A patch
//! names the revision that it was computed from.
//!
//! Must not: remove what users or other controllers have written, or run beside a controller, which
//! would write everything again.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::{Node, Pod, Service};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::Error::BuildRequest;
use kube::api::{GetParams, ListParams, PartialObjectMeta, Patch, PatchParams, Request};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use thiserror::Error;
use tracing::{info, warn};

use super::notes::STATUS_MANAGER;
use crate::index::{self, ALLOCATION, HOST_ADDRESS, NETWORK_STATUS};

/// Why objects may still have entries of weft.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RemovalError {
    /// The pod of a controller exists.
    #[error("controller {0} still exists; delete the Deployment weft and its pods first")]
    Running(String),
    /// Objects cannot be listed.
    #[error("API server: {0}")]
    List(#[from] Box<kube::Error>),
    /// This number of objects could not be changed.
    #[error("{0} objects were not cleaned; the log names them")]
    Left(usize),
}

/// Removes weft's load balancer addresses, conditions and annotations from all objects. `namespace`
/// is that of the controllers.
///
/// # Errors
/// A controller still exists, or a request fails. An object that cannot be changed does not stop
/// the others.
pub async fn clean_up(client: &Client, namespace: &str) -> Result<(), RemovalError> {
    let pods = Api::<PartialObjectMeta<Pod>>::namespaced(client.clone(), namespace);
    let running = ListParams::default()
        .labels("app.kubernetes.io/component=controller")
        .fields("status.phase!=Failed,status.phase!=Succeeded");
    let mut turns = 0..TERMINATION_SECONDS;
    while let Some(pod) = pods.list(&running).await.map_err(Box::new)?.items.pop() {
        if pod.metadata.deletion_timestamp.is_none() || turns.next().is_none() {
            return Err(RemovalError::Running(pod.name_any()));
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let left = [
        clean_all(client, of_service).await?,
        clean_all(client, of_node).await?,
        clean_all(client, of_pod).await?,
    ];
    match left.into_iter().sum() {
        0 => Ok(()),
        left => Err(RemovalError::Left(left)),
    }
}

/// Cleans all objects of a kind. Returns the number of failures.
async fn clean_all<K>(
    client: &Client,
    patch: fn(&K) -> Option<Value>,
) -> Result<usize, Box<kube::Error>>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug,
{
    let (objects, kind) = (Api::<K>::all(client.clone()), K::kind(&()));
    let (mut page, mut left) = (ListParams::default().limit(PAGE), 0_usize);
    loop {
        let list = objects.list(&page).await?;
        let outcomes = stream::iter(list.items).map(|object| async move {
            let (namespace, name) = (object.namespace(), object.name_any());
            (namespace, name, clean(client, object, patch).await)
        });
        let mut outcomes = outcomes.buffer_unordered(AT_A_TIME);
        while let Some((namespace, name, outcome)) = outcomes.next().await {
            match outcome {
                Ok(()) => {}
                Err(kube::Error::Api(status)) if status.code == 404 => {}
                Err(error) => {
                    warn!(%error, %kind, namespace, name, "not cleaned");
                    left = left.saturating_add(1);
                }
            }
        }
        page.continue_token = list.metadata.continue_.filter(|it| !it.is_empty());
        if page.continue_token.is_none() {
            info!(%kind, left, "cleaned");
            return Ok(left);
        }
    }
}

async fn clean<K>(
    client: &Client,
    mut object: K,
    patch: fn(&K) -> Option<Value>,
) -> Result<(), kube::Error>
where
    K: Resource<DynamicType = ()> + DeserializeOwned,
{
    let path = Request::new(K::url_path(&(), object.namespace().as_deref()));
    let (name, mut conflicts) = (object.name_any(), 0..CONFLICTS_MAX);
    while let Some(patch) = patch(&object) {
        let (terms, patch) = (PatchParams::default(), Patch::Merge(patch));
        let write = path.patch_subresource("status", &name, &terms, &patch);
        match client.request_text(write.map_err(BuildRequest)?).await {
            Err(kube::Error::Api(status)) if status.code == 409 && conflicts.next().is_some() => {}
            outcome => return outcome.map(drop),
        }
        let read = path.get(&name, &GetParams::default());
        object = client.request(read.map_err(BuildRequest)?).await?;
    }
    Ok(())
}

fn of_service(service: &Service) -> Option<Value> {
    index::has_recorded_addresses(service).then(|| {
        let status = index::status_with(service, &BTreeSet::new(), Time(Timestamp::now()));
        json!({"metadata": {"resourceVersion": service.resource_version()}, "status": status})
    })
}

fn of_node(node: &Node) -> Option<Value> {
    let conditions = node
        .status
        .iter()
        .flat_map(|it| it.conditions.iter().flatten());
    let (own, others): (Vec<_>, Vec<_>) = conditions.partition(|it| {
        it.type_ == "NetworkUnavailable"
            && it.reason.as_ref().is_some_and(|it| it.starts_with("Weft"))
    });
    let keys = [HOST_ADDRESS, weft_schema::internal::migration::ANNOTATION];
    let keys = keys
        .iter()
        .filter(|key| node.annotations().contains_key(**key));
    let annotations: Map<String, Value> = keys.map(|key| ((*key).into(), Value::Null)).collect();
    (!own.is_empty() || !annotations.is_empty()).then(|| {
        json!({
            "metadata": {"resourceVersion": node.resource_version(), "annotations": annotations},
            "status": {"conditions": others},
        })
    })
}

fn of_pod(pod: &PartialObjectMeta<Pod>) -> Option<Value> {
    let mut managers = pod.managed_fields().iter();
    let owns_status = managers.any(|it| it.manager.as_deref() == Some(STATUS_MANAGER));
    let is_own = |key: &&String| match key.strip_prefix(ALLOCATION) {
        Some(rest) => rest.is_empty() || rest.starts_with('.'),
        None if *key == weft_schema::internal::cover::ANNOTATION => true,
        None => owns_status && *key == NETWORK_STATUS,
    };
    let own = pod.annotations().keys().filter(is_own);
    let own: Map<String, Value> = own.map(|key| (key.clone(), Value::Null)).collect();
    (!own.is_empty()).then(
        || json!({"metadata": {"resourceVersion": pod.resource_version(), "annotations": own}}),
    )
}

/// Time that deleted controllers may take to end.
const TERMINATION_SECONDS: u32 = 60;
/// Number of objects in one answer of the API server.
const PAGE: u32 = 500;
const AT_A_TIME: usize = 16;
/// Number of times that an object is read again because it has changed.
const CONFLICTS_MAX: u32 = 5;

#[cfg(test)]
mod tests {
    use super::*;

    fn read<K: DeserializeOwned>(object: Value) -> K {
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn a_pod_keeps_the_annotations_of_its_author_and_of_multus() {
        let annotations = json!({ALLOCATION: "", "weft.dev/allocation.net1": "", "weft.dev/mac": "", NETWORK_STATUS: ""});
        let mut removed = json!({ALLOCATION: null, "weft.dev/allocation.net1": null});
        for manager in ["multus", STATUS_MANAGER] {
            let pod = json!({"metadata": {"annotations": annotations, "managedFields": [{"manager": manager}]}});
            assert_eq!(
                of_pod(&read(pod)).unwrap()["metadata"]["annotations"],
                removed
            );
            removed[NETWORK_STATUS] = Value::Null;
        }
    }

    #[test]
    fn a_node_keeps_the_conditions_of_others() {
        let ready = json!({"type": "Ready", "status": "True"});
        let node = |reason| {
            read(
                json!({"status": {"conditions": [ready, {"type": "NetworkUnavailable", "status": "True", "reason": reason}]}}),
            )
        };
        assert_eq!(of_node(&node("NoRouteCreated")), None);
        let patch = of_node(&node("WeftHostSilent")).unwrap();
        assert_eq!(patch["status"]["conditions"], json!([ready]));
    }

    #[test]
    fn a_service_keeps_the_addresses_of_other_load_balancers() {
        let foreign = json!({"conditions": [], "loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}});
        let mut service: Service = read(json!({"status": foreign}));
        assert_eq!(of_service(&service), None);
        let own = index::read_addresses("192.0.2.2");
        service.status = Some(index::status_with(
            &service,
            &own,
            Time(Timestamp::UNIX_EPOCH),
        ));
        assert_eq!(of_service(&service).unwrap()["status"], foreign);
    }
}
