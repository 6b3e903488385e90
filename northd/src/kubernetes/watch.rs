//! Watches: one stream of changes of all kinds of objects that weft reads.
//!
//! After a lost connection, a watch continues at its last revision. If the API server no longer has
//! that revision, the watch starts again with a list. Failures are retried with back-off.

use std::fmt::Debug;
use std::time::Duration;

use futures::stream::{self, BoxStream, SelectAll, Stream, StreamExt as _};
use k8s_openapi::api::core::v1::{Namespace, Node, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::serde::de::DeserializeOwned;
use kube::core::{ApiResource, DynamicObject, PartialObjectMeta};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client};
use serde_json::Value;
use tokio::sync::watch;
use tracing::{debug, warn};
use weft_schema::internal::kinds::{BuiltInKind, CustomKind, KINDS, Kind, KindId};
use weft_schema::internal::settings::Features;
use weft_stream::internal::note_retry;

use super::catalog::{Catalog, watch_catalog};
use super::listing::{Change, Revised};
use super::optional::{Optional, until_removed};
use super::pod::SparsePod;
use super::revision;
use crate::index::resource::Body;
use crate::index::{ForeignKind, ForeignPolicy, Resource};

/// All changes of the kinds that these features need. Never ends.
pub(super) fn changes(
    client: &Client,
    features: &Features,
) -> SelectAll<BoxStream<'static, Revised>> {
    let (sender, catalog) = watch::channel(Catalog::default());
    // It is a stream like the others, so that it ends with them. It has no changes of its own.
    let listing = stream::once(watch_catalog(client.clone(), sender));
    let listing = listing.filter_map(|()| std::future::ready(None)).boxed();
    let kinds = KINDS.iter().filter(|kind| kind.is_watched(features));
    let kinds = kinds.map(|kind| follow(client, &catalog, kind));
    stream::select_all(kinds.chain([listing]))
}

/// Returns the changes of one kind. While an optional kind is not served, the stream reports an
/// empty list, so that northd does not wait for the kind.
fn follow(
    client: &Client,
    catalog: &watch::Receiver<Catalog>,
    kind: &'static Kind,
) -> BoxStream<'static, Revised> {
    let all = watcher::Config::default;
    // Only the names of another network's policies are read.
    let foreign = ForeignKind::in_group(kind.api.group, kind.name);
    if let Some(foreign) = foreign.filter(|_| kind.id().is_none()) {
        let name = foreign.full_name;
        return Optional(kind).changes(client, catalog, name, move |client, resource| {
            let api = Api::<PartialObjectMeta>::all_with(client, &resource);
            changes_of(until_removed(watcher(api, all())), name, move |it| {
                let policy = ForeignPolicy::new(foreign, it.metadata);
                Resource::Foreign(Box::new(policy))
            })
        });
    }
    match kind.id() {
        None => stream::empty().boxed(),
        Some(KindId::BuiltIn(kind)) => built_in(client, kind),
        Some(KindId::Custom(id)) => {
            Optional(kind).changes(client, catalog, kind.name, move |client, resource| {
                custom(client, (kind, id), &resource)
            })
        }
    }
}

fn built_in(client: &Client, kind: BuiltInKind) -> BoxStream<'static, Revised> {
    let all = watcher::Config::default();
    match kind {
        BuiltInKind::Namespace => typed::<Namespace>(client, all, Resource::Namespace),
        BuiltInKind::Node => typed::<Node>(client, all, Resource::Node),
        BuiltInKind::Pod => typed::<SparsePod>(client, all.fields(PODS), |it| Resource::pod(it.0)),
        BuiltInKind::Service => typed::<Service>(client, all, Resource::Service),
        BuiltInKind::EndpointSlice => typed::<EndpointSlice>(client, all, Resource::EndpointSlice),
        BuiltInKind::NetworkPolicy => typed::<NetworkPolicy>(client, all, Resource::NetworkPolicy),
    }
}

fn custom(
    client: Client,
    (kind, id): (&'static Kind, CustomKind),
    resource: &ApiResource,
) -> BoxStream<'static, Revised> {
    let api = Api::<DynamicObject>::all_with(client, resource);
    let events = until_removed(watcher(api, watcher::Config::default()));
    // weft works without the permission to list a *dispensable* kind. The refusal is reported, and
    // the list ends empty so that northd does not wait for it. That resets the back-off.
    let events = events.flat_map(|event| {
        if !(kind.api.is_dispensable && is_forbidden(&event)) {
            return stream::iter([event]).boxed();
        }
        let pause = stream::pending().take_until(tokio::time::sleep(AFTER_REFUSAL));
        stream::iter([Ok(Event::InitDone), event])
            .chain(pause)
            .boxed()
    });
    changes_of(events, kind.name, move |mut it| {
        let mut take = |name| it.data.get_mut(name).map(Value::take).unwrap_or_default();
        let (spec, specs, metadata) = (take("spec"), take("specs"), it.metadata);
        Resource::of_body(
            id,
            Body {
                metadata,
                spec,
                specs,
            },
        )
    })
}

fn is_forbidden<T>(event: &watcher::Result<T>) -> bool {
    matches!(event, Err(watcher::Error::InitialListFailed(kube::Error::Api(it))) if it.code == 403)
}

fn typed<K>(
    client: &Client,
    config: watcher::Config,
    object: fn(Box<K>) -> Resource,
) -> BoxStream<'static, Revised>
where
    K: kube::Resource<DynamicType = ()> + k8s_openapi::Resource,
    K: Clone + Debug + DeserializeOwned + Send + 'static,
{
    let kind = <K as k8s_openapi::Resource>::KIND;
    let events = watcher(Api::<K>::all(client.clone()), config);
    changes_of(events, kind, move |it| object(Box::new(it)))
}

/// The changes that a watch reports. `kind` is the name of its lists. After a failure, the watch
/// waits with back-off.
fn changes_of<K>(
    events: impl Stream<Item = watcher::Result<Event<K>>> + Send + 'static,
    kind: &'static str,
    object: impl Fn(K) -> Resource + Send + 'static,
) -> BoxStream<'static, Revised>
where
    K: kube::Resource + Send + 'static,
{
    // All watches keep kube's back-off, which has the delays of client-go (0.8 to 30 s). API
    // servers are sized for clients that retry at this pace.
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

/// Pause before a forbidden list is requested again.
const AFTER_REFUSAL: Duration = Duration::from_secs(20);
/// Field selector for pods that may have an address: they are bound to a node and have not ended. A
/// pod that ends is reported as deleted.
pub(super) const PODS: &str = "spec.nodeName!=,status.phase!=Succeeded,status.phase!=Failed";
