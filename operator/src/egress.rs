//! Writes the holders of egress addresses into the `status` of their EgressIPs.
//!
//! An EgressIP gives pods fixed source addresses for packets that leave the cluster. The *holder*
//! of such an address is the node that currently answers for it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

/// For the name of each EgressIP: its addresses that a node holds, each with that node.
pub type EgressHolders = BTreeMap<String, Vec<(IpAddr, String)>>;

/// Updates the objects whose status differs. Does nothing if the kind is missing, or has no
/// subresource `status`.
///
/// # Errors
/// The first request that failed.
pub async fn write_egress_status(client: &Client, all: &EgressHolders) -> Result<(), kube::Error> {
    let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("k8s.ovn.org", "v1", "EgressIP"));
    let api = Api::<DynamicObject>::all_with(client.clone(), &kind);
    let objects = unless_missing(api.list(&ListParams::default()).await)?;
    let mut result = Ok(());
    for object in objects.into_iter().flatten() {
        let name = object.name_any();
        let held = all.get(&name).into_iter().flatten();
        let items = held.map(|(address, node)| json!({"egressIP": address, "node": node}));
        let items = json!(Vec::from_iter(items));
        if object.data.pointer("/status/items") != Some(&items) {
            let patch = Patch::Merge(json!({"status": {"items": items}}));
            let written = api
                .patch_status(&name, &PatchParams::default(), &patch)
                .await;
            result = result.and(unless_missing(written).map(drop));
        }
    }
    result
}

fn unless_missing<T>(reply: kube::Result<T>) -> kube::Result<Option<T>> {
    match reply {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        reply => reply.map(Some),
    }
}
