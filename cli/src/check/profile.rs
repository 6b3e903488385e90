//! The kinds of cluster, from the table that the Helm chart reads too, and how to recognize them.
//! `manifests/chart/profiles.yaml` describes the fields.
//!
//! Must not: know a kind by its name.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::Value;

use super::cluster::{Cluster, has_label, is_control_plane, name, text};

/// A kind of cluster.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Profile {
    pub(super) name: String,
    pub(super) title: String,
    signs: Signs,
    pub(super) values: BTreeMap<String, Value>,
    #[serde(rename = "objects")]
    _objects: Value,
    pub(super) services: Vec<String>,
    pub(super) arguments: String,
    pub(super) network: String,
    pub(super) kube_proxy: String,
    pub(super) dns: String,
    pub(super) balancer: String,
    pub(super) lowest_address: String,
    pub(super) caveats: Vec<String>,
}

/// Marks by which a cluster is recognized as this kind. Any one of them is enough.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Signs {
    version: Option<String>,
    label: Option<String>,
    system: Option<String>,
    #[serde(rename = "providerID")]
    provider_id: Option<String>,
    config_map: Option<String>,
    hosted: bool,
}

/// Returns all profiles, in the order in which they are tried.
pub(super) fn all() -> &'static [Profile] {
    static ALL: LazyLock<Vec<Profile>> = LazyLock::new(|| {
        let table = include_str!("../../../manifests/chart/profiles.yaml");
        let mut table: Value = serde_saphyr::from_str(table).expect("tests read the table");
        serde_json::from_value(table["profiles"].take()).expect("tests read the table")
    });
    &ALL
}

/// Returns the profile with the name `given`, or else the first one that fits the cluster.
pub(super) fn choose(cluster: &Cluster, given: Option<&String>) -> &'static Profile {
    let found = all().iter().find(|profile| match given {
        Some(name) => profile.name == *name,
        None => profile.signs.fit(cluster),
    });
    found.or(all().last()).expect("the table has entries")
}

impl Signs {
    fn fit(&self, cluster: &Cluster) -> bool {
        let nodes = || cluster.nodes.iter();
        let in_node = |pointer, part: &Option<String>| {
            (part.as_ref()).is_some_and(|part| nodes().any(|it| text(it, pointer).contains(part)))
        };
        let (version, label) = (self.version.as_ref(), self.label.as_ref());
        version.is_some_and(|part| cluster.version.contains(part))
            || label.is_some_and(|key| nodes().any(|node| has_label(node, key)))
            || in_node("/status/nodeInfo/osImage", &self.system)
            || in_node("/spec/providerID", &self.provider_id)
            || self.config_map.as_deref() == Some(name(&cluster.kubeadm))
            || self.hosted && !nodes().any(is_control_plane)
    }
}
