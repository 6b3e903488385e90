//! Parsing of one file: its documents become manifests, or problems with their place in the file.
//!
//! A `List`, or a list of one kind such as `PodList`, counts as its items. A file belongs to
//! stand-alone mode, or to a *repository*: the manifests that `weft preview` reads. There workloads
//! are collected, and do not become pods.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use weft_schema::internal::kinds::{CustomKind, Kind, KindId};

use super::policy::{self, Written};
use super::{Manifest, Parsed};
use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::{ForeignKind, PolicyKind, Resource};
use crate::inventory::workload::{self, Workload};
use crate::standalone::yaml::{self, Fault, Json};

/// The parts that only a file of a repository has.
#[derive(Debug)]
pub(super) struct Repository {
    /// The namespace of objects that name none.
    pub(super) namespace: String,
    /// All workloads, Deployments included.
    pub(super) workloads: Vec<Workload>,
}

pub(super) fn parse(path: &Arc<Path>, contents: Result<String, String>) -> Parsed {
    parse_in(path, contents, None)
}

pub(super) fn parse_in(
    path: &Arc<Path>,
    contents: Result<String, String>,
    repository: Option<Repository>,
) -> Parsed {
    let mut parsed = Parsed {
        repository,
        contents,
        manifests: Vec::new(),
        faulty: BTreeSet::new(),
        ignored: Vec::new(),
        problems: Vec::new(),
    };
    let text = match &parsed.contents {
        Ok(text) => text.clone(),
        Err(error) => {
            let message = format!("cannot be read: {error}");
            parsed.problems.push(Diagnostic {
                file: Some(path.to_path_buf()),
                object: None,
                field: String::new(),
                message,
            });
            return parsed;
        }
    };
    for document in yaml::documents(&text) {
        let json = document.parse();
        let json = json.map_err(|fault| diagnostic(path, None, fault));
        if let Err(problem) = json.and_then(|json| add(path, &json, &Head::default(), &mut parsed))
        {
            parsed.problems.push(*problem);
        }
    }
    parsed
}

/// Adds an object, or the items of a list. `implied` has the kind and version of an object that
/// names none: the API server leaves them out in a list of one kind.
fn add(
    path: &Arc<Path>,
    json: &Json,
    implied: &Head,
    parsed: &mut Parsed,
) -> Result<(), Box<Diagnostic>> {
    let Some(mut head) = read::<Option<Head>>(path, None, json)? else {
        return Ok(());
    };
    head.kind = head.kind.or_else(|| implied.kind.clone());
    head.api_version = head.api_version.or_else(|| implied.api_version.clone());
    let of_items = head.kind.as_deref().and_then(|it| it.strip_suffix("List"));
    // The name of another kind may end in the same way.
    let Some(kind) = of_items.filter(|it| it.is_empty() || json.place_of(ITEMS).is_some()) else {
        let has_namespace = head
            .metadata
            .as_ref()
            .is_some_and(|it| it.namespace.is_some());
        let (first, problems) = (parsed.manifests.len(), parsed.problems.len());
        add_object(path, json, head, parsed)?;
        if parsed.problems.len() > problems {
            let faulty = parsed.manifests.get(first).map(Manifest::reference);
            parsed.faulty.extend(faulty);
        }
        if let Some(repository) = parsed.repository.as_ref().filter(|_| !has_namespace)
            && let Some(Manifest::Object(object)) = parsed.manifests.get_mut(first)
        {
            object.set_namespace(&repository.namespace);
        }
        return Ok(());
    };
    read::<List>(path, None, json)?;
    let implied = Head {
        kind: Some(kind.to_owned()),
        api_version: head.api_version,
        ..Head::default()
    };
    for item in json.elements(ITEMS) {
        if let Err(problem) = add(path, &item, &implied, parsed) {
            parsed.problems.push(*problem);
        }
    }
    Ok(())
}

fn add_object(
    path: &Arc<Path>,
    json: &Json,
    head: Head,
    parsed: &mut Parsed,
) -> Result<(), Box<Diagnostic>> {
    let metadata = head.metadata.unwrap_or_default();
    let kind = head.kind.unwrap_or_default();
    let api_version = head.api_version.unwrap_or_default();
    // A *foreign* kind is a policy of another network plugin, which weft does not enforce.
    let is_foreign = ForeignKind::find(&api_version, &kind).is_some();
    let reference = ObjectRef {
        kind,
        namespace: metadata.namespace.unwrap_or_default(),
        name: metadata.name.unwrap_or_default(),
        // Calico has a NetworkPolicy too.
        api_version: if is_foreign {
            api_version
        } else {
            String::new()
        },
    };
    let at = Some(&reference);
    if let Some(repository) = &mut parsed.repository
        && workload::KINDS.iter().any(|it| it.0 == reference.kind)
    {
        let written: workload::Written = read(path, at, json)?;
        let workload = written.read(&reference.kind, &repository.namespace);
        repository.workloads.extend(workload);
        return Ok(());
    }
    let object = match reference.kind.as_str() {
        _ if is_foreign => {
            parsed.ignored.push(reference);
            return Ok(());
        }
        "Namespace" => Resource::Namespace(read(path, at, json)?),
        "Pod" => Resource::pod(read::<core::Pod>(path, at, json)?),
        "Node" => Resource::Node(read(path, at, json)?),
        "Service" => Resource::Service(read(path, at, json)?),
        "EndpointSlice" => Resource::EndpointSlice(read(path, at, json)?),
        "NetworkPolicy" => {
            let written = Written::read(json).map_err(|fault| diagnostic(path, at, fault))?;
            if let Err(fault) = written.check_metadata(json) {
                parsed.problems.push(*diagnostic(path, at, fault));
            }
            // A faulty policy is replaced by one that allows nothing, so that no error opens its
            // pods.
            let read = written.check_places(json, "it allows nothing");
            let read = read.and_then(|()| policy::complete(json.read()?, &written.spec));
            Resource::NetworkPolicy(Box::new(read.unwrap_or_else(|fault| {
                parsed.problems.push(*diagnostic(path, at, fault));
                policy::closed(written.metadata, &written.spec)
            })))
        }
        "NetworkAttachmentDefinition" => Resource::Network(read(path, at, json)?),
        DEPLOYMENT => {
            let deployment = read(path, at, json)?;
            parsed.manifests.push(Manifest::Deployment(deployment));
            return Ok(());
        }
        // A repository also has files for other programs, such as the values of a Helm chart.
        "" if parsed.repository.is_some() && reference.name.is_empty() => return Ok(()),
        "" => {
            return Err(Box::new(Diagnostic {
                file: Some(path.to_path_buf()),
                object: None,
                field: "kind".into(),
                message: "is missing in a document; add one, such as kind: Pod".into(),
            }));
        }
        kind => {
            if let Some(KindId::Custom(kind)) = KindId::named(kind) {
                let input = read_custom(path, at, json, kind, parsed)?;
                parsed.manifests.push(Manifest::Object(input));
                return Ok(());
            }
            let mut known = Kind::enforced().map(|it| it.name).chain([DEPLOYMENT]);
            let Some(known) = known.find(|it| it.eq_ignore_ascii_case(kind)) else {
                parsed.ignored.push(reference);
                return Ok(());
            };
            let fault = Fault {
                place: json.place_of("kind"),
                field: "kind".into(),
                message: format!("is unknown; write {known}"),
            };
            return Err(diagnostic(path, at, fault));
        }
    };
    parsed.manifests.push(Manifest::Object(object));
    Ok(())
}

/// Reads an object of a custom resource.
fn read_custom(
    path: &Path,
    at: Option<&ObjectRef>,
    json: &Json,
    kind: CustomKind,
    parsed: &mut Parsed,
) -> Result<Resource, Box<Diagnostic>> {
    if PolicyKind::from_name(kind.name()).is_none() {
        let Body { metadata, spec } = read(path, at, json)?;
        return Ok(Resource::custom(kind, metadata, spec));
    }
    let mut written = Written::read(json).map_err(|fault| diagnostic(path, at, fault))?;
    if let Err(fault) = written.check_places(json, "only its rules with Deny apply") {
        parsed.problems.push(*diagnostic(path, at, fault));
        policy::keep_denials(&mut written.spec);
    }
    Ok(Resource::custom(kind, written.metadata, written.spec))
}

/// Reads a document as one kind of object.
fn read<T: DeserializeOwned>(
    path: &Path,
    object: Option<&ObjectRef>,
    json: &Json,
) -> Result<T, Box<Diagnostic>> {
    json.read().map_err(|fault| diagnostic(path, object, fault))
}

fn diagnostic(path: &Path, object: Option<&ObjectRef>, fault: Fault) -> Box<Diagnostic> {
    let place = fault.place;
    let place = place.map(|(line, column)| format!(":{line}:{column}"));
    let file = format!("{}{}", path.display(), place.unwrap_or_default());
    Box::new(Diagnostic {
        file: Some(file.into()),
        object: object.cloned().map(Box::new),
        field: fault.field,
        message: fault.message,
    })
}

/// The shape of a list of objects.
#[derive(Debug, Deserialize)]
struct List {
    /// May be null, but not missing.
    #[serde(rename = "items", deserialize_with = "Option::deserialize")]
    _items: Option<Vec<IgnoredAny>>,
}

/// The fields that every kind of object has.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Head {
    #[serde(rename = "apiVersion")]
    api_version: Option<String>,
    kind: Option<String>,
    metadata: Option<HeadMetadata>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct HeadMetadata {
    name: Option<String>,
    namespace: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Body {
    metadata: ObjectMeta,
    spec: Value,
}

/// The only kind that files may contain although northd does not watch it. It becomes its pods.
const DEPLOYMENT: &str = "Deployment";
/// Field of a list with its objects.
const ITEMS: &str = "items";
