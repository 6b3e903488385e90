//! Reports problems of Kubernetes objects as Events, which `kubectl describe` shows.
//!
//! Must not: fail or retry. If the API server does not accept an Event, it is lost.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use k8s_openapi::api::core::v1::ObjectReference;
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use kube::{Api, Client};
use tracing::debug;
use weft_schema::internal::kinds::{Kind, Scope};
use weft_untrusted::printable;

/// Publishes Events as controller `weft`. A repeated Event increases the count of the first one.
#[derive(Clone)]
pub struct Events {
    client: Client,
    recorder: Recorder,
}

impl Events {
    /// Publishes Events through this client.
    #[must_use]
    pub fn new(client: Client) -> Events {
        let reporter = Reporter {
            controller: "weft".to_owned(),
            instance: None,
        };
        Events {
            recorder: Recorder::new(client.clone(), reporter),
            client,
        }
    }

    /// Reports a problem of an object.
    ///
    /// `reason` is one word in `CamelCase`. `note` describes the problem and the remedy. It may
    /// contain text of a node or user: control characters are escaped, and it is cut after 256
    /// characters.
    pub async fn warn(&self, object: &ObjectReference, reason: &str, note: &str) {
        let event = Event {
            type_: EventType::Warning,
            reason: reason.to_owned(),
            note: Some(printable(note, NOTE_MAX)),
            action: action(note),
            secondary: None,
        };
        if let Err(error) = self.recorder.publish(&event, object).await {
            let (kind, name) = (&object.kind, &object.name);
            debug!(%error, ?kind, ?name, "cannot publish Event");
        }
    }

    /// Reports a problem of the object with this kind, namespace and name.
    ///
    /// `kubectl describe` selects Events by UID, so the object's UID is read first. Nothing is
    /// reported if the object does not exist, or if weft reports no Events for its kind. The
    /// namespace is ignored for a Node and a Namespace.
    pub async fn warn_of(
        &self,
        (kind, namespace, name): (&str, &str, &str),
        reason: &str,
        note: &str,
    ) {
        let Some(kind) = Kind::named(kind) else {
            return;
        };
        let namespace = (kind.scope == Scope::Namespaced).then_some(namespace);
        let versions = kind.api.versions.iter().map(|version| {
            let name = GroupVersionKind::gvk(kind.api.group, version, kind.name);
            ApiResource::from_gvk_with_plural(&name, kind.plural)
        });
        let versions: Vec<_> = versions.collect();
        self.warn_first(&versions, (namespace, name), reason, note)
            .await;
    }

    /// Reports a problem of an object of another project. `api_version` is `GROUP/VERSION`. The
    /// namespace is empty for a kind without namespaces. Nothing is reported if the object does not
    /// exist.
    pub async fn warn_of_foreign(
        &self,
        api_version: &str,
        (kind, namespace, name): (&str, &str, &str),
        reason: &str,
        note: &str,
    ) {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let kind = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
        let namespace = Some(namespace).filter(|it| !it.is_empty());
        self.warn_first(&[kind], (namespace, name), reason, note)
            .await;
    }

    /// Reports a problem of an object, in the first of these versions of its kind that has it.
    async fn warn_first(
        &self,
        versions: &[ApiResource],
        (namespace, name): (Option<&str>, &str),
        reason: &str,
        note: &str,
    ) {
        for kind in versions {
            let client = self.client.clone();
            let objects = match namespace {
                None => Api::<DynamicObject>::all_with(client, kind),
                Some(namespace) => Api::namespaced_with(client, namespace, kind),
            };
            let found = match objects.get_metadata_opt(name).await {
                Ok(Some(found)) => found.metadata,
                Ok(None) => continue,
                Err(error) => return debug!(%error, note, "cannot publish Event"),
            };
            let object = ObjectReference {
                api_version: Some(kind.api_version.clone()),
                kind: Some(kind.kind.clone()),
                name: found.name,
                namespace: found.namespace,
                uid: found.uid,
                ..ObjectReference::default()
            };
            return self.warn(&object, reason, note).await;
        }
    }
}

/// Returns a value for the Event's field `action`, with a hash of the note. Without the hash,
/// Events with different notes and the same object and reason would be merged, and only the first
/// note would be kept.
fn action(note: &str) -> String {
    let mut hasher = DefaultHasher::new();
    note.hash(&mut hasher);
    format!("Configure{:016x}", hasher.finish())
}

/// Maximum length of a note in characters. The API server accepts 1,024 bytes, and a character has
/// up to four.
const NOTE_MAX: usize = 256;
