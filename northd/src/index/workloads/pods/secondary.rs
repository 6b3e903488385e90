//! Secondary interfaces: the list of networks in a pod's annotation.
//!
//! The annotation is that of the Network Plumbing Working Group's specification (v1.3), as Multus
//! reads it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Map, Value};

use super::options::Options;
use crate::diagnostic::Diagnostic;
use crate::index::objects::annotations::{self, NETWORKS};
use crate::index::objects::id::{InterfaceId, NetworkId, PodId, TENANT_INTERFACE};

/// The result of reading a pod's list.
#[derive(Debug, Default)]
pub(super) struct Selected {
    pub(super) interfaces: Vec<Secondary>,
    /// The further keys of each entry, by the name of its interface.
    pub(super) options: BTreeMap<Arc<str>, Options>,
    /// A problem for each entry whose network cannot exist.
    pub(super) refused: Vec<Diagnostic>,
}

/// A secondary interface that a pod asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Secondary {
    pub(super) network: NetworkId,
    pub(super) interface: Arc<str>,
    /// Addresses that the pod asks for, separated by commas.
    pub(super) addresses: String,
    pub(super) mac: Option<String>,
}

/// An item of a list in JSON.
#[derive(Default, Deserialize)]
struct Selection {
    name: String,
    namespace: Option<String>,
    interface: Option<String>,
    #[serde(default)]
    ips: Vec<String>,
    mac: Option<String>,
    #[serde(flatten)]
    options: Map<String, Value>,
}

/// Reads `NAME`, `NAMESPACE/NAME` and `NAME@INTERFACE`, separated by commas, or a list in JSON.
///
/// # Errors
/// The list as a whole cannot be used, for instance because two entries ask for the same interface.
pub(super) fn read(text: &str, pod: &PodId) -> Result<Selected, String> {
    let text = text.trim();
    let selections: Vec<Selection> = if text.starts_with('[') {
        serde_json::from_str(text).map_err(|error| format!("is not a list of networks: {error}"))?
    } else {
        let words = text.split(',').map(str::trim).filter(|it| !it.is_empty());
        words.map(selection).collect()
    };
    if selections.len() > MOST {
        return Err(format!(
            "names {} networks; at most {MOST}",
            selections.len()
        ));
    }
    if *pod.name == *"to" && !selections.is_empty() {
        return Err(
            "a pod with the name \"to\" cannot have secondary interfaces, because ports of routers have such names".into(),
        );
    }
    let mut taken = BTreeSet::from(["eth0", "lo", TENANT_INTERFACE].map(str::to_owned));
    let mut selected = Selected::default();
    for (number, selection) in (1..).zip(selections) {
        let interface = selection.interface.unwrap_or(format!("net{number}"));
        if !is_interface(&interface) || !taken.insert(interface.clone()) {
            return Err(format!(
                "\"{interface}\" cannot be the name of a secondary interface; write {}@net{number}",
                selection.name
            ));
        }
        let namespace = selection.namespace.as_deref().unwrap_or(&pod.namespace);
        let Some(network) = NetworkId::attachment(namespace, &selection.name) else {
            let message = format!(
                "\"{namespace}/{}\" cannot be the name of a NetworkAttachmentDefinition; write NAME or NAMESPACE/NAME",
                selection.name
            );
            let interface = InterfaceId::secondary(pod.clone(), &interface.into());
            let problem = interface.problem(annotations::field(NETWORKS), message);
            selected.refused.push(problem);
            continue;
        };
        let mut options = Options::read(selection.options);
        if selected
            .options
            .values()
            .any(|it| it.settings.default_route.is_some())
        {
            options.refuse_default_route("an earlier entry has it");
        }
        selected.options.insert(interface.as_str().into(), options);
        // The prefix length is that of the network.
        let addresses = selection.ips.iter();
        let addresses = addresses.map(|ip| ip.split('/').next().unwrap_or_default());
        selected.interfaces.push(Secondary {
            network,
            interface: interface.into(),
            addresses: addresses.collect::<Vec<_>>().join(","),
            mac: selection.mac,
        });
    }
    Ok(selected)
}

/// Returns whether Linux accepts a name for an interface, and Kubernetes as part of an annotation's
/// name.
fn is_interface(name: &str) -> bool {
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    (1..16).contains(&name.len())
        && name.chars().all(is_part)
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.ends_with(|c: char| c.is_ascii_alphanumeric())
}

fn selection(word: &str) -> Selection {
    let (network, interface) = match word.split_once('@') {
        Some((network, interface)) => (network, Some(interface.to_owned())),
        None => (word, None),
    };
    let (namespace, name) = match network.split_once('/') {
        Some((namespace, name)) => (Some(namespace.to_owned()), name),
        None => (None, network),
    };
    Selection {
        name: name.to_owned(),
        namespace,
        interface,
        ..Selection::default()
    }
}

/// The number of secondary interfaces that a pod may have.
const MOST: usize = 16;
