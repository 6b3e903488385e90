//! Parsing of one file: its documents become manifests, or problems with their place in the file.
//!
//! A `List`, or a list of one kind such as `PodList`, counts as its items. A file belongs to
//! stand-alone mode, or to a *repository*: the manifests that `weft preview` reads. There workloads
//! are collected, and do not become pods.

use std::collections::BTreeSet;
use std::path::Path;

use k8s_openapi::api::core::v1 as core;
use serde::Deserialize;
use serde::de::IgnoredAny;
use weft_schema::internal::kinds::{CustomKind, Kind, KindId};

use super::policy::{self, Written};
use super::workloads::Repository;
use super::{Manifest, Parsed, validation};
use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::resource::Body;
use crate::index::{ForeignKind, PolicyKind, Resource};
use crate::inventory::workload::{DEPLOYMENT, generated_name};
use crate::standalone::yaml::{self, Fault, Json};

pub(super) fn parse(
    path: &Path,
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
            let problem = of_file(path, "", &format!("cannot be read: {error}"));
            parsed.problems.push(problem);
            return parsed;
        }
    };
    for document in yaml::documents(&text) {
        // The files of a repository are meant for an API server.
        let json = match parsed.repository {
            Some(_) => document.parse().map(Json::strict),
            None => document.parse(),
        };
        if let Err(fault) = json.and_then(|json| add(path, &json, &Head::default(), &mut parsed)) {
            parsed.problems.push(diagnostic(path, None, fault));
        }
    }
    parsed
}

/// Adds an object, or the items of a list. `implied` has the kind and version of an object that
/// names none: the API server leaves them out in a list of one kind.
fn add(path: &Path, json: &Json, implied: &Head, parsed: &mut Parsed) -> Result<(), Fault> {
    let Some(mut head) = json.read::<Option<Head>>()? else {
        return Ok(());
    };
    head.kind = head.kind.or_else(|| implied.kind.clone());
    head.api_version = head.api_version.or_else(|| implied.api_version.clone());
    let of_items = head.kind.as_deref().and_then(|it| it.strip_suffix("List"));
    // The name of another kind may end in the same way.
    let Some(kind) = of_items.filter(|it| it.is_empty() || json.place_of(ITEMS).is_some()) else {
        add_object(path, json, head, parsed);
        return Ok(());
    };
    json.read::<List>()?;
    let implied = Head {
        kind: Some(kind.to_owned()),
        api_version: head.api_version,
        ..Head::default()
    };
    for item in json.elements(ITEMS) {
        if let Err(fault) = add(path, &item, &implied, parsed) {
            parsed.problems.push(diagnostic(path, None, fault));
        }
    }
    Ok(())
}

fn add_object(path: &Path, json: &Json, head: Head, parsed: &mut Parsed) {
    let metadata = head.metadata.unwrap_or_default();
    let has_namespace = metadata.namespace.as_ref().is_some_and(|it| !it.is_empty());
    let kind = head.kind.unwrap_or_default();
    let api_version = head.api_version.unwrap_or_default();
    // A *foreign* kind is a policy of another network plugin, which weft does not enforce.
    let is_foreign = ForeignKind::find(&api_version, &kind)
        .is_some_and(|it| Kind::named(&kind).is_none_or(|own| own.api.group != it.group));
    let namespace = metadata.namespace.unwrap_or_default();
    let mut reference = ObjectRef::new(&kind, &namespace, &metadata.name.unwrap_or_default());
    if is_foreign {
        // Calico has a NetworkPolicy too.
        reference.api_version.clone_from(&api_version);
    }
    if kind.is_empty() {
        // A repository also has files for other programs, such as the values of a Helm chart.
        if parsed.repository.is_none() || !reference.name.is_empty() {
            let message = "is missing in a document; add one, such as kind: Pod";
            parsed.problems.push(of_file(path, "kind", message));
        }
        return;
    }
    let mut faults = Vec::new();
    let taken = match &mut parsed.repository {
        Some(repository) => repository.take(json, &reference, &api_version, has_namespace),
        None => Ok(false),
    };
    let read = taken.and_then(|is_taken| match is_taken {
        true => Ok(None),
        false => read_object(json, &reference, parsed, &mut faults),
    });
    match read {
        Ok(Some(mut manifest)) => {
            if !faults.is_empty() {
                parsed.faulty.insert(manifest.reference());
            }
            if let Some(repository) = &parsed.repository
                && let Manifest::Object(object) = &mut manifest
            {
                faults.extend(validation::check(json, object).err());
                if !has_namespace {
                    object.set_namespace(&repository.namespace);
                }
            }
            parsed.manifests.push(manifest);
        }
        Ok(None) => {}
        Err(fault) => faults.push(fault),
    }
    let problem = |fault| diagnostic(path, Some(&reference), fault);
    parsed.problems.extend(faults.into_iter().map(problem));
}

/// Reads an object. Returns `None` for an ignored kind, which
/// is added to `parsed`. `faults` receives the errors of a policy that stays in force.
fn read_object(
    json: &Json,
    reference: &ObjectRef,
    parsed: &mut Parsed,
    faults: &mut Vec<Fault>,
) -> Result<Option<Manifest>, Fault> {
    let object = match reference.kind.as_str() {
        _ if !reference.api_version.is_empty() => {
            parsed.ignored.push(reference.clone());
            return Ok(None);
        }
        "Namespace" => Resource::Namespace(json.read()?),
        "Pod" => {
            let mut pod: core::Pod = json.read()?;
            if parsed.repository.is_some() && pod.metadata.name.is_none() {
                pod.metadata.name = pod.metadata.generate_name.as_deref().map(generated_name);
            }
            Resource::pod(pod)
        }
        "Node" => Resource::Node(json.read()?),
        "Service" => Resource::Service(json.read()?),
        "EndpointSlice" => Resource::EndpointSlice(json.read()?),
        "NetworkPolicy" => {
            let written = Written::read(json)?;
            faults.extend(written.check_metadata(json).err());
            // A faulty policy is replaced by one that allows nothing, so that no error opens its
            // pods.
            let read = written.check_places(json, "it allows nothing");
            let read = read.and_then(|()| policy::complete(json.read()?, &written.spec));
            Resource::NetworkPolicy(Box::new(read.unwrap_or_else(|fault| {
                faults.push(fault);
                policy::closed(written.metadata, &written.spec)
            })))
        }
        "NetworkAttachmentDefinition" => Resource::Network(json.read()?),
        DEPLOYMENT => return Ok(Some(Manifest::Deployment(json.read()?))),
        kind => {
            if let Some(KindId::Custom(kind)) = KindId::named(kind) {
                return Ok(Some(Manifest::Object(read_custom(json, kind, faults)?)));
            }
            let mut known = Kind::enforced().map(|it| it.name).chain([DEPLOYMENT]);
            let Some(known) = known.find(|it| it.eq_ignore_ascii_case(kind)) else {
                parsed.ignored.push(reference.clone());
                return Ok(None);
            };
            return Err(Fault {
                place: json.place_of("kind"),
                field: "kind".into(),
                message: format!("is unknown; write {known}"),
            });
        }
    };
    Ok(Some(Manifest::Object(object)))
}

/// Reads an object of a custom resource.
fn read_custom(json: &Json, kind: CustomKind, faults: &mut Vec<Fault>) -> Result<Resource, Fault> {
    if matches!(
        kind,
        CustomKind::CiliumNetworkPolicy | CustomKind::CiliumClusterwideNetworkPolicy
    ) {
        let mut written = Written::read(json)?;
        let mut specs = written.take_specs();
        if kind == CustomKind::CiliumNetworkPolicy {
            faults.extend(written.check_metadata(json).err());
        }
        if let Err(fault) = written.check_places(json, "it allows nothing") {
            faults.push(fault);
            let listed = specs.as_array_mut().into_iter().flatten();
            listed
                .chain([&mut written.spec])
                .for_each(policy::empty_rules);
        }
        let (metadata, spec) = (written.metadata, written.spec);
        return Ok(Resource::of_body(
            kind,
            Body {
                metadata,
                spec,
                specs,
            },
        ));
    }
    if PolicyKind::from_name(kind.name()).is_none() {
        return Ok(Resource::of_body(kind, json.read()?));
    }
    let mut written = Written::read(json)?;
    if let Err(fault) = written.check_places(json, "only its rules with Deny apply") {
        faults.push(fault);
        policy::keep_denials(&mut written.spec);
    }
    Ok(Resource::custom(kind, written.metadata, written.spec))
}

/// Returns a problem that has neither an object nor a place in its file.
fn of_file(path: &Path, field: &str, message: &str) -> Diagnostic {
    Diagnostic {
        file: Some(path.to_path_buf()),
        object: None,
        field: field.to_owned(),
        message: message.to_owned(),
    }
}

fn diagnostic(path: &Path, object: Option<&ObjectRef>, fault: Fault) -> Diagnostic {
    let place = fault.place;
    let place = place.map(|(line, column)| format!(":{line}:{column}"));
    let file = format!("{}{}", path.display(), place.unwrap_or_default());
    Diagnostic {
        file: Some(file.into()),
        object: object.cloned().map(Box::new),
        field: fault.field,
        message: fault.message,
    }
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

/// Field of a list with its objects.
const ITEMS: &str = "items";
