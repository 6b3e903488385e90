//! The objects of the stand-in API server, and their recent changes.
//!
//! It stores any kind of object as JSON text, with one revision for all kinds. It checks UIDs and
//! revisions, on which Leases depend. It validates nothing, sets no defaults, and treats a
//! server-side apply as a merge.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use http::Method;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Map, Value, json};
use tokio::sync::watch;
use uuid::Uuid;

use super::selector::Selector;

#[derive(Default)]
pub(crate) struct Store(Mutex<State>);

#[derive(Default)]
struct State {
    revision: u64,
    /// By the plural of their kind.
    collections: HashMap<String, Collection>,
    unsupported: BTreeSet<String>,
}

#[derive(Default)]
struct Collection {
    objects: BTreeMap<Arc<str>, Arc<Stored>>,
    events: VecDeque<Event>,
    /// Revision of the last event that was dropped. Earlier watches have expired.
    forgotten: u64,
    changed: watch::Sender<()>,
}

/// One version of an object.
pub(super) struct Stored {
    /// `NAMESPACE/NAME`. The namespace may be empty.
    pub(super) key: Arc<str>,
    pub(super) revision: u64,
    pub(super) node: Option<String>,
    pub(super) phase: Option<String>,
    pub(super) json: Box<str>,
}

/// The type of a change in a watch, such as `ADDED`, and the object after it.
pub(super) type Event = (&'static str, Arc<Stored>);

/// The parts of a request's path. An absent part is empty.
pub(super) struct Target<'a> {
    pub(super) namespace: &'a str,
    pub(super) plural: &'a str,
    pub(super) name: &'a str,
}

/// The status code and reason of a failed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Failure(pub(super) u16, pub(super) &'static str);

impl Store {
    /// Reads or writes one object, and returns it. `patch_kind` is the media type of a patch.
    pub(super) fn execute(
        &self,
        method: &Method,
        path: &str,
        patch_kind: &str,
        mut body: Value,
    ) -> Result<Value, Failure> {
        let target = Target::parse(path).ok_or(NOT_FOUND)?;
        let name = match (target.name, body["metadata"]["name"].as_str()) {
            ("", None) => format!("generated-{}", Uuid::new_v4()),
            ("", Some(name)) | (name, _) => name.to_owned(),
        };
        let key = format!("{}/{name}", target.namespace);
        let mut state = self.lock();
        let known = state.collection(target.plural).objects.get(&*key);
        let known = known.map(|stored| stored.parse());
        if let Some(known) = &known {
            check_preconditions(&body, known)?;
        }
        let (event, mut object) = match (method.as_str(), known) {
            ("GET", Some(known)) => return Ok(known),
            ("DELETE", Some(known)) => (DELETED, known),
            ("POST", Some(_)) => return Err(Failure(409, "AlreadyExists")),
            ("PUT", Some(known)) => {
                for field in ["uid", "creationTimestamp"] {
                    body["metadata"][field] = known["metadata"][field].clone();
                }
                (MODIFIED, body)
            }
            ("PATCH", Some(mut known)) if body.is_object() => {
                merge(&mut known, body, patch_kind != MERGE_PATCH);
                (MODIFIED, known)
            }
            ("PATCH", Some(_)) => return Err(state.refuse("a JSON patch")),
            ("POST", None) => (ADDED, created(body, &name, target.namespace)),
            ("PATCH", None) if patch_kind.contains("apply") && !path.ends_with("/status") => {
                (ADDED, created(body, &name, target.namespace))
            }
            _ => return Err(NOT_FOUND),
        };
        if target.plural == "pods" {
            set_managed_fields(&mut object);
        }
        state.write(target.plural, key.into(), event, &mut object);
        Ok(object)
    }

    /// Returns the current revision, and up to `limit` objects with keys after `after`.
    pub(super) fn list(
        &self,
        plural: &str,
        selector: &Selector,
        after: &str,
        limit: usize,
    ) -> (u64, Vec<Arc<Stored>>) {
        let mut state = self.lock();
        let (revision, objects) = (state.revision, &state.collection(plural).objects);
        let rest = objects.range(Arc::from(after.max(&selector.prefix))..);
        let rest = rest.take_while(|(key, _)| key.starts_with(&selector.prefix));
        let selected = rest.filter(|(key, it)| ***key != *after && selector.matches(it));
        let page = selected.map(|(_, it)| it.clone()).take(limit);
        (revision, page.collect())
    }

    /// Returns the next changes after a revision. Fails if some of them were dropped.
    pub(super) fn events(&self, plural: &str, after: u64) -> Result<Vec<Event>, Failure> {
        let mut state = self.lock();
        let Collection {
            events, forgotten, ..
        } = state.collection(plural);
        if after < *forgotten {
            return Err(Failure(410, "Expired"));
        }
        let first = events.partition_point(|(_, it)| it.revision <= after);
        Ok(events.range(first..).take(BATCH).cloned().collect())
    }

    pub(super) fn subscribe(&self, plural: &str) -> watch::Receiver<()> {
        self.lock().collection(plural).changed.subscribe()
    }

    /// Records a request that a real server would execute, and returns its failure.
    pub(super) fn refuse(&self, request: &str) -> Failure {
        self.lock().refuse(request)
    }

    pub(super) fn unsupported(&self) -> Vec<String> {
        self.lock().unsupported.iter().cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn collection(&mut self, plural: &str) -> &mut Collection {
        self.collections.entry(plural.to_owned()).or_default()
    }

    fn write(&mut self, plural: &str, key: Arc<str>, event: &'static str, object: &mut Value) {
        self.revision += 1;
        object["metadata"]["resourceVersion"] = self.revision.to_string().into();
        let stored = Arc::new(Stored {
            key: key.clone(),
            revision: self.revision,
            node: object["spec"]["nodeName"].as_str().map(str::to_owned),
            phase: object["status"]["phase"].as_str().map(str::to_owned),
            json: serde_json::to_string(object).unwrap_or_default().into(),
        });
        let collection = self.collection(plural);
        match event {
            DELETED => collection.objects.remove(&key),
            _ => collection.objects.insert(key, stored.clone()),
        };
        collection.events.push_back((event, stored));
        if collection.events.len() > EVENTS_MAX
            && let Some((_, dropped)) = collection.events.pop_front()
        {
            collection.forgotten = dropped.revision;
        }
        collection.changed.send_replace(());
    }

    fn refuse(&mut self, request: &str) -> Failure {
        let request = format!("{request} in the API server");
        self.unsupported.insert(request);
        Failure(400, "BadRequest")
    }
}

impl Stored {
    pub(super) fn parse(&self) -> Value {
        serde_json::from_str(&self.json).expect("the store has written this text")
    }
}

impl Target<'_> {
    pub(super) fn parse(path: &str) -> Option<Target<'_>> {
        let parts: Vec<&str> = path.split('/').skip(1).collect();
        let (["api", _, rest @ ..] | ["apis", _, _, rest @ ..]) = &parts[..] else {
            return None;
        };
        let (namespace, rest) = match rest {
            ["namespaces", namespace, rest @ ..] if !rest.is_empty() => (*namespace, rest),
            _ => ("", rest),
        };
        Some(Target {
            namespace,
            plural: rest.first()?,
            name: rest.get(1).copied().unwrap_or_default(),
        })
    }
}

impl Failure {
    /// Returns the `Status` object.
    pub(super) fn status(self) -> Value {
        let Failure(code, reason) = self;
        json!({
            "apiVersion": "v1", "kind": "Status", "status": "Failure",
            "code": code, "reason": reason, "message": reason,
        })
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.0, self.1)
    }
}

impl std::error::Error for Failure {}

/// Fails if a request names another UID or revision than the object has.
fn check_preconditions(request: &Value, known: &Value) -> Result<(), Failure> {
    for place in ["metadata", "preconditions"] {
        for field in ["uid", "resourceVersion"] {
            let expected = &request[place][field];
            if expected.is_string() && *expected != known["metadata"][field] {
                return Err(Failure(409, "Conflict"));
            }
        }
    }
    Ok(())
}

fn created(mut object: Value, name: &str, namespace: &str) -> Value {
    let metadata = &mut object["metadata"];
    metadata["name"] = name.into();
    if !namespace.is_empty() {
        metadata["namespace"] = namespace.into();
    }
    metadata["uid"] = Uuid::new_v4().to_string().into();
    metadata["creationTimestamp"] = format!("{:.0}", Timestamp::now()).into();
    object
}

/// Applies a merge patch (RFC 7386). A strategic one also merges conditions by their type.
fn merge(target: &mut Value, patch: Value, is_strategic: bool) {
    let Value::Object(patch) = patch else {
        *target = patch;
        return;
    };
    let mut fields = match target.take() {
        Value::Object(fields) => fields,
        _ => Map::new(),
    };
    for (key, value) in patch {
        match (value, fields.get_mut(&key)) {
            (Value::Null, _) => drop(fields.remove(&key)),
            (Value::Array(new), Some(Value::Array(old))) if is_strategic && key == "conditions" => {
                old.retain(|old| new.iter().all(|new| new["type"] != old["type"]));
                old.extend(new);
            }
            (value, _) => merge(
                fields.entry(key).or_insert(Value::Null),
                value,
                is_strategic,
            ),
        }
    }
    *target = fields.into();
}

/// Lists the fields of a pod as a real server does. That list is about a third of its text.
fn set_managed_fields(pod: &mut Value) {
    let entry = |manager: &str, part: &str| {
        json!({
            "manager": manager, "operation": "Update", "apiVersion": "v1",
            "time": pod["metadata"]["creationTimestamp"], "fieldsType": "FieldsV1",
            "fieldsV1": {(format!("f:{part}")): field_names(&pod[part])},
        })
    };
    let entries = [
        entry("kube-controller-manager", "spec"),
        entry("kubelet", "status"),
    ];
    pod["metadata"]["managedFields"] = Vec::from(entries).into();
}

fn field_names(value: &Value) -> Value {
    let field = |(key, value)| (format!("f:{key}"), field_names(value));
    let element = |(at, value)| (format!("k:{{\"index\":{at}}}"), field_names(value));
    Value::Object(match value {
        Value::Object(fields) => fields.iter().map(field).collect(),
        Value::Array(elements) => elements.iter().enumerate().map(element).collect(),
        _ => Map::new(),
    })
}

pub(super) const MERGE_PATCH: &str = "application/merge-patch+json";
pub(super) const NOT_FOUND: Failure = Failure(404, "NotFound");
const ADDED: &str = "ADDED";
const MODIFIED: &str = "MODIFIED";
const DELETED: &str = "DELETED";
/// Changes that are kept for each kind. The watch cache of a real server has about as many at most.
const EVENTS_MAX: usize = 100_000;
/// Most changes that a watch takes at a time.
const BATCH: usize = 64;

#[cfg(test)]
mod tests;
