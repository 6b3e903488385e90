//! Parsing of one file: its documents become manifests, or problems with their place in the file.
//!
//! Must not: judge names or annotations.

use std::path::Path;
use std::sync::Arc;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::{Manifest, Parsed, policy};
use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::{ClusterPolicy, ForeignKind, Object, PolicyKind};
use crate::standalone::yaml::{self, Document, Fault, Json};

pub(super) fn parse(path: &Arc<Path>, contents: Result<String, String>) -> Parsed {
    let mut parsed = Parsed {
        contents,
        manifests: Vec::new(),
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
        if let Err(problem) = parse_document(path, &document, &mut parsed) {
            parsed.problems.push(*problem);
        }
    }
    parsed
}

fn parse_document(
    path: &Arc<Path>,
    document: &Document,
    parsed: &mut Parsed,
) -> Result<(), Box<Diagnostic>> {
    let json = document
        .parse()
        .map_err(|fault| diagnostic(path, None, fault))?;
    let Some(head) = read::<Option<Head>>(path, None, &json)? else {
        return Ok(());
    };
    let metadata = head.metadata;
    let kind = head.kind.unwrap_or_default();
    let api_version = head.api_version.unwrap_or_default();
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
    let object = match reference.kind.as_str() {
        _ if is_foreign => {
            parsed.ignored.push(reference);
            return Ok(());
        }
        "Namespace" => Object::Namespace(read(path, at, &json)?),
        "Pod" => read::<core::Pod>(path, at, &json)?.into(),
        "Node" => Object::Node(read(path, at, &json)?),
        "Service" => Object::Service(read(path, at, &json)?),
        "EndpointSlice" => Object::EndpointSlice(read(path, at, &json)?),
        "NetworkPolicy" => {
            let WithSpec { metadata, spec } = read(path, at, &json)?;
            let read = json.read().and_then(|it| policy::complete(it, &spec));
            Object::NetworkPolicy(Box::new(read.unwrap_or_else(|fault| {
                parsed.problems.push(*diagnostic(path, at, fault));
                policy::closed(metadata, &spec)
            })))
        }
        "ClusterNetworkPolicy" | "AdminNetworkPolicy" | "BaselineAdminNetworkPolicy" => {
            let WithSpec { metadata, spec } = read(path, at, &json)?;
            let kind = PolicyKind::from_name(&reference.kind).unwrap_or(PolicyKind::Cluster);
            Object::ClusterPolicy(Box::new(ClusterPolicy {
                kind,
                metadata,
                spec,
            }))
        }
        "NetworkAttachmentDefinition" => Object::Network(read(path, at, &json)?),
        "Deployment" => {
            let deployment = read(path, at, &json)?;
            parsed.manifests.push(Manifest::Deployment(deployment));
            return Ok(());
        }
        "" => {
            return Err(Box::new(Diagnostic {
                file: Some(path.to_path_buf()),
                object: None,
                field: "kind".into(),
                message: "is missing in a document; add one, such as kind: Pod".into(),
            }));
        }
        _ => {
            parsed.ignored.push(reference);
            return Ok(());
        }
    };
    parsed.manifests.push(Manifest::Object(object));
    Ok(())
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

/// An object of a kind that has no type here.
#[derive(Debug, Deserialize)]
struct WithSpec {
    metadata: ObjectMeta,
    #[serde(default)]
    spec: serde_json::Value,
}

/// The fields that every kind of object has.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Head {
    #[serde(rename = "apiVersion")]
    api_version: Option<String>,
    kind: Option<String>,
    metadata: HeadMetadata,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct HeadMetadata {
    name: Option<String>,
    namespace: Option<String>,
}
