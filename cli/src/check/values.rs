//! The values to install with, by their names in the Helm chart, and the commands that take them.
//!
//! A value comes from the first of these that has one: `--set`, the installed weft, the check's own
//! choice, the profile. Those of the profile are not printed, because `profile` stands for them.
//!
//! The *profile* is the kind of cluster, such as k3s, with its defaults (`profile.rs`).

use std::collections::BTreeMap;

use serde_json::Value;
use weft_schema::internal::cover::POLICY_ONLY;

use super::cluster::{Cluster, items, name, text};
use super::profile::{self, Profile};
use crate::kubectl::NAMESPACE;

pub(super) struct Values {
    pub(super) profile: &'static Profile,
    /// The values to pass on, such as `config.mtu`.
    pub(super) explicit: BTreeMap<String, String>,
    /// True if weft is installed already.
    is_upgrade: bool,
}

/// Reads the argument of `--set`.
pub(super) fn parse(word: &str) -> Result<(String, String), String> {
    let (name, value) =
        (word.split_once('=')).ok_or("write NAME=VALUE, such as config.mtu=1400")?;
    let profiles = Vec::from_iter(profile::all().iter().map(|it| it.name.as_str()));
    match name.split_once('.').unwrap_or((name, "")) {
        ("profile", "") if !profiles.contains(&value) => {
            Err(format!("write one of: {}", profiles.join(", ")))
        }
        ("openvswitch", "install") if !matches!(value, "true" | "false") => {
            Err("write true or false".to_owned())
        }
        ("mode", "") if !matches!(value, "full" | POLICY_ONLY) => {
            Err("write full or policy-only".to_owned())
        }
        ("profile" | "mode", "") | ("openvswitch", "install") => Ok(()),
        ("hostPaths", _) if !value.starts_with('/') => Err("write an absolute path".to_owned()),
        ("hostPaths", key) if HOST_PATHS.iter().any(|known| known.0 == key) => Ok(()),
        ("config", key) if !key.is_empty() => Ok(()),
        ("images", "weft" | "openvswitch" | "setup") => Ok(()),
        ("controller", key) if is_of_controller(key) => Ok(()),
        _ => Err("no such value; docs/reference/values.md lists them".to_owned()),
    }?;
    // Helm writes a list as {a,b}.
    let list = value.strip_prefix('{').and_then(|it| it.strip_suffix('}'));
    Ok((name.to_owned(), list.unwrap_or(value).to_owned()))
}

/// Returns whether the chart has this path below `controller`, such as `tolerations[0].key`.
fn is_of_controller(path: &str) -> bool {
    let field = path.split(['.', '[']).next();
    path == "replicas" || matches!(field, Some("resources" | "tolerations" | "affinity"))
}

impl Values {
    pub(super) fn new(cluster: &Cluster, given: &BTreeMap<String, String>) -> Values {
        let profile = profile::choose(cluster, given.get("profile"));
        let mut values = Values {
            profile,
            explicit: BTreeMap::new(),
            is_upgrade: cluster.has_weft(),
        };
        let kept = installed(cluster);
        for (name, value) in &kept {
            if values.get(name).as_ref() != Some(value) {
                values.explicit.insert(name.clone(), value.clone());
            }
        }
        // The profile may be new to an installed weft, and must not change what that has left
        // unset.
        for name in profile.values.keys().filter(|_| cluster.has_weft()) {
            if !kept.contains_key(name) {
                values.set(name, default_of(name).to_owned());
            }
        }
        values.explicit.extend(given.clone());
        // The chart takes this setting under both names.
        if let Some(mode) = values.explicit.remove("config.mode") {
            values.explicit.entry("mode".to_owned()).or_insert(mode);
        }
        values.set("profile", profile.name.clone());
        values
    }

    pub(super) fn get(&self, name: &str) -> Option<String> {
        let of_profile = || self.profile.values.get(name).map(as_text);
        let value = self.explicit.get(name).cloned().or_else(of_profile);
        value.filter(|value| !value.trim().is_empty())
    }

    pub(super) fn is_policy_only(&self) -> bool {
        self.get("mode").as_deref() == Some(POLICY_ONLY)
    }

    pub(super) fn set(&mut self, name: &str, value: String) {
        self.explicit.insert(name.to_owned(), value);
    }

    /// Returns the content that the ConfigMap `weft` gets.
    pub(super) fn settings(&self) -> BTreeMap<String, String> {
        let names = self.profile.values.keys().chain(self.explicit.keys());
        let setting = |name: &String| Some((name.strip_prefix("config.")?.into(), self.get(name)?));
        let mode = self.get("mode").map(|it| ("mode".to_owned(), it));
        names.filter_map(setting).chain(mode).collect()
    }

    /// Returns the command that installs published images.
    pub(super) fn helm(&self) -> String {
        let mut command = HELM.to_owned();
        if self.is_upgrade {
            // Keeps the values that the check does not read, such as images.
            command += " \\\n      --reset-then-reuse-values";
            // A migration ends in the ConfigMap. The release's value would begin it again.
            if !self.explicit.contains_key("config.migrateFrom") {
                command += " \\\n      --set config.migrateFrom=";
            }
        }
        for (name, value) in &self.explicit {
            let word = match value.contains(',') {
                true => format!("{name}={{{value}}}"),
                false => format!("{name}={value}"),
            };
            command += &format!(" \\\n      --set {}", quoted(&word));
        }
        command
    }

    /// Returns the command that builds the images too.
    pub(super) fn make(&self) -> String {
        // Only Helm takes values of the controller.
        let words = self
            .explicit
            .iter()
            .filter(|it| !it.0.starts_with("controller."));
        let words = words.map(|(name, value)| quoted(&format!("{name}={value}")));
        let words = quoted(&Vec::from_iter(words).join(" "));
        format!("make install REGISTRY=YOUR-REGISTRY VALUES={words}")
    }
}

/// Returns the values that describe the installed weft, so that an upgrade keeps them.
fn installed(cluster: &Cluster) -> BTreeMap<String, String> {
    let settings = cluster.settings["data"].as_object().into_iter().flatten();
    let settings = settings.map(|(key, value)| (format!("config.{key}"), as_text(value)));
    let mut values = BTreeMap::from_iter(settings);
    let is_switch =
        |it: &&Value| (text(it, "/metadata/namespace"), name(it)) == (NAMESPACE, "openvswitch");
    let switch = cluster.daemon_sets.iter().find(is_switch);
    // If a request has failed, the DaemonSet may exist and be unknown.
    if cluster.has_weft() && switch.is_none() && cluster.gaps.is_empty() {
        values.insert("openvswitch.install".to_owned(), "false".to_owned());
    }
    let job = &cluster.setup["spec"]["jobTemplate"];
    let owners = switch.into_iter().chain([job]);
    for volume in owners.flat_map(|it| items(it, "/spec/template/spec/volumes")) {
        let path = text(volume, "/hostPath/path");
        for (key, volume_name, default) in HOST_PATHS {
            if volume["name"] == volume_name && !path.is_empty() && path != default {
                values.insert(format!("hostPaths.{key}"), path.to_owned());
            }
        }
    }
    values
}

/// Returns the value that has the same effect as none.
fn default_of(name: &str) -> &'static str {
    let mut paths = HOST_PATHS.iter();
    match (name, name.strip_prefix("hostPaths.")) {
        ("config.datapath", _) => "auto",
        ("openvswitch.install", _) => "true",
        (_, key) => paths.find(|it| Some(it.0) == key).map_or("", |it| it.2),
    }
}

fn as_text(value: &Value) -> String {
    value.as_str().map_or(value.to_string(), str::to_owned)
}

/// Returns a word for a shell.
fn quoted(word: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "=./:,_-".contains(it);
    match word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', "'\\''")),
    }
}

const HELM: &str = "helm upgrade --install weft manifests/chart --namespace kube-system";
/// Keys of `hostPaths`, each with the name of its volume and its default.
const HOST_PATHS: [(&str, &str, &str); 3] = [
    ("openvswitchDatabase", "database", "/etc/openvswitch"),
    ("openvswitchRun", "run", "/run/openvswitch"),
    ("openvswitchState", "state", "/var/lib/openvswitch"),
];
