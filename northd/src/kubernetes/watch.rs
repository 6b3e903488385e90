//! Watches: one stream of changes of all kinds of objects that weft reads.
//!
//! After a lost connection, a watch continues at its last revision. If the API server no longer has that revision, the watch starts again with a list. Failures
//! are retried with back-off.

use std::fmt::Debug;

use futures::stream::{self, BoxStream, SelectAll, Stream, StreamExt as _};
use k8s_openapi::api::core::v1::{Namespace, Node, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::serde::de::DeserializeOwned;
use kube::core::{DynamicObject, PartialObjectMeta};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, Resource};
use tokio::sync::watch;
use tracing::{debug, warn};
use weft_stream::internal::note_retry;

use super::catalog::{Catalog, watch_catalog};
use super::listing::Change;
use super::optional::{Optional, Role, until_removed};
use super::pod::SparsePod;
use super::revision;
use crate::index::{
    ClusterPolicy, FOREIGN_KINDS, ForeignKind, ForeignPolicy, NetworkDefinition, Object, PolicyKind,
};

/// The kinds that weft enforces. Nothing is translated before all of them were listed.
pub(super) const KINDS: [&str; 10] = [
    "AdminNetworkPolicy",
    "BaselineAdminNetworkPolicy",
    "ClusterNetworkPolicy",
    "EndpointSlice",
    "Namespace",
    "NetworkAttachmentDefinition",
    "NetworkPolicy",
    "Node",
    "Pod",
    "Service",
];

/// A change with its revision, or 0 if it has none.
pub(super) type Revised = (i64, Change);

/// All changes of all kinds. Never ends.
pub(super) fn changes(client: &Client) -> SelectAll<BoxStream<'static, Revised>> {
    let all = || watcher::Config::default();
    let (sender, catalog) = watch::channel(Catalog::default());
    // It is a stream like the others, so that it ends with them. It has no changes of its own.
    let listing = stream::once(watch_catalog(client.clone(), sender));
    let listing = listing.filter_map(|()| std::future::ready(None)).boxed();
    let foreign = FOREIGN_KINDS.iter();
    let foreign = foreign.map(|kind| foreign_policies(client, &catalog, kind));
    let enforced = [
        follow(client, all(), |it: Node| Object::Node(Box::new(it))),
        follow(client, all(), |it: Namespace| {
            Object::Namespace(Box::new(it))
        }),
        follow(client, all().fields(PODS), |it: SparsePod| it.0.into()),
        follow(client, all(), |it: Service| Object::Service(Box::new(it))),
        follow(client, all(), |it: EndpointSlice| {
            Object::EndpointSlice(Box::new(it))
        }),
        follow(client, all(), |it: NetworkPolicy| {
            Object::NetworkPolicy(Box::new(it))
        }),
        extension(client, &catalog, NETWORKS, network),
        extension(client, &catalog, CLUSTER_POLICIES, |it| {
            policy(PolicyKind::Cluster, it)
        }),
        extension(client, &catalog, ADMIN_POLICIES, |it| {
            policy(PolicyKind::Admin, it)
        }),
        extension(client, &catalog, BASELINE_POLICIES, |it| {
            policy(PolicyKind::Baseline, it)
        }),
    ];
    stream::select_all(enforced.into_iter().chain(foreign).chain([listing]))
}

/// Changes of an optional kind that weft enforces. Until it is served, the stream reports an empty list, so that northd does not wait for the kind.
fn extension(
    client: &Client,
    catalog: &watch::Receiver<Catalog>,
    extension: Optional,
    object: fn(DynamicObject) -> Object,
) -> BoxStream<'static, Revised> {
    let kind = extension.kind;
    extension.changes(client, catalog, kind, move |client, resource| {
        let api = Api::<DynamicObject>::all_with(client, &resource);
        let events = until_removed(watcher(api, watcher::Config::default()));
        changes_of(events, kind, object)
    })
}

/// Changes of policies of another network. Only their names are read.
fn foreign_policies(
    client: &Client,
    catalog: &watch::Receiver<Catalog>,
    kind: &'static ForeignKind,
) -> BoxStream<'static, Revised> {
    let optional = Optional::foreign(kind);
    optional.changes(client, catalog, kind.full_name, move |client, resource| {
        let api = Api::<PartialObjectMeta>::all_with(client, &resource);
        let events = until_removed(watcher(api, watcher::Config::default()));
        changes_of(events, kind.full_name, move |it| {
            Object::Foreign(Box::new(ForeignPolicy::new(kind, it.metadata)))
        })
    })
}

fn network(it: DynamicObject) -> Object {
    let spec = it.data.get("spec").cloned().unwrap_or_default();
    Object::Network(Box::new(NetworkDefinition {
        metadata: it.metadata,
        spec: serde_json::from_value(spec).unwrap_or_default(),
    }))
}

fn policy(kind: PolicyKind, it: DynamicObject) -> Object {
    let spec = it.data.get("spec").cloned().unwrap_or_default();
    let metadata = it.metadata;
    Object::ClusterPolicy(Box::new(ClusterPolicy {
        kind,
        metadata,
        spec,
    }))
}

fn follow<K>(
    client: &Client,
    config: watcher::Config,
    object: fn(K) -> Object,
) -> BoxStream<'static, Revised>
where
    K: Resource<DynamicType = ()> + k8s_openapi::Resource,
    K: Clone + Debug + DeserializeOwned + Send + 'static,
{
    let kind = <K as k8s_openapi::Resource>::KIND;
    let api = Api::<K>::all(client.clone());
    changes_of(watcher(api, config), kind, object)
}

/// The changes that a watch reports. `kind` is the name of its lists. After a failure, the watch waits with back-off.
fn changes_of<K>(
    events: impl Stream<Item = watcher::Result<Event<K>>> + Send + 'static,
    kind: &'static str,
    object: impl Fn(K) -> Object + Send + 'static,
) -> BoxStream<'static, Revised>
where
    K: Resource + Send + 'static,
{
    let events = events.default_backoff();
    let change = move |event: watcher::Result<Event<K>>| match event {
        Ok(Event::Init) => Some((0, Change::Listing(kind))),
        Ok(Event::InitApply(it)) => Some((revision::of(it.meta()), Change::Listed(object(it)))),
        Ok(Event::InitDone) => Some((0, Change::Complete(kind))),
        Ok(Event::Apply(it)) => Some((revision::of(it.meta()), Change::Applied(object(it)))),
        Ok(Event::Delete(it)) => {
            let gone = revision::of(it.meta());
            Some((gone, Change::Deleted(object(it).reference())))
        }
        // The API server no longer has the revision of this watch. A list follows.
        Err(watcher::Error::WatchError(status)) if status.code == 410 => {
            debug!(kind, "API server: the watch restarts");
            None
        }
        Err(error) => {
            warn!(%error, kind, "API server: watch failed; the last known objects stay in force");
            // A proxy may end every idle watch, and the next one misses nothing.
            if !matches!(error, watcher::Error::WatchFailed(_)) {
                note_retry(format_args!("watch objects of kind {kind}"), &error);
            }
            None
        }
    };
    let changes = events.filter_map(move |event| std::future::ready(change(event)));
    changes.boxed()
}

const NETWORKS: Optional = Optional {
    kind: "NetworkAttachmentDefinition",
    plural: "network-attachment-definitions",
    group: "k8s.cni.cncf.io",
    versions: &["v1"],
    role: Role::Enforced,
    original: "",
};
const CLUSTER_POLICIES: Optional = Optional {
    kind: "ClusterNetworkPolicy",
    plural: "clusternetworkpolicies",
    group: POLICIES,
    versions: &["v1beta1", "v1alpha2"],
    role: Role::Enforced,
    original: "",
};
const ADMIN_POLICIES: Optional = Optional {
    kind: "AdminNetworkPolicy",
    plural: "adminnetworkpolicies",
    group: POLICIES,
    versions: &["v1alpha1"],
    role: Role::Enforced,
    original: "",
};
const BASELINE_POLICIES: Optional = Optional {
    kind: "BaselineAdminNetworkPolicy",
    plural: "baselineadminnetworkpolicies",
    group: POLICIES,
    versions: &["v1alpha1"],
    role: Role::Enforced,
    original: "",
};
/// API group of administrators' policies.
const POLICIES: &str = "policy.networking.k8s.io";
/// Field selector for pods that may have an address: they are bound to a node and have not ended. A pod that ends is reported as deleted.
const PODS: &str = "spec.nodeName!=,status.phase!=Succeeded,status.phase!=Failed";
