//! `cargo xtask render`: the manifests with values of the chart, for `kubectl apply`.
//!
//! Invariant: the objects are those that `helm template` prints for the same values. A case of
//! `make e2e` compares them for every profile.
//!
//! Must not: need Helm, or write into the repository's `manifests`.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::{ENCRYPTION, HOST_PATHS, INSTALLATION, POLICY_ONLY, REMOVAL};
use super::{images, objects, substitute};

/// Values of the chart by their dotted names, such as `config.mtu`.
pub(crate) type Values = BTreeMap<String, String>;

/// Reads words of the form `NAME=VALUE`.
pub(crate) fn parse(words: &[String]) -> Result<Values> {
    let mut values = Values::new();
    for word in words {
        let Some((name, value)) = word.split_once('=') else {
            bail!("{word} has no value; write NAME=VALUE, such as config.mtu=1400");
        };
        match name.split_once('.').unwrap_or((name, "")) {
            ("profile", "") | ("images", "weft" | "openvswitch" | "setup") => {}
            ("config", key) if !key.is_empty() => {}
            ("mode", "") => {
                let is_known = matches!(value, "full" | "policy-only");
                ensure!(is_known, "{word}: write full or policy-only");
            }
            ("openvswitch", "install") => {
                ensure!(
                    matches!(value, "true" | "false"),
                    "{word}: write true or false"
                );
            }
            ("hostPaths", key) if HOST_PATHS.iter().any(|known| known.0 == key) => {
                ensure!(value.starts_with('/'), "{word}: write an absolute path");
            }
            _ => {
                bail!("{name} is unknown, or needs Helm; docs/reference/values.md lists the values")
            }
        }
        values.insert(name.to_owned(), value.to_owned());
    }
    Ok(values)
}

/// Writes the manifests of the installation and of the removal into `folder`.
pub(crate) fn write(root: &Path, given: &Values, folder: &Path) -> Result<()> {
    let profile = profile(root, given.get("profile").map_or("generic", String::as_str))?;
    let mut values = given.clone();
    if let Some(mode) = given.get("mode").filter(|it| *it != "full") {
        values.insert("config.mode".to_owned(), mode.clone());
    }
    let is_beside = values.get("config.mode").is_some_and(|it| it != "full");
    for (name, value) in profile["values"].as_object().into_iter().flatten() {
        let text = value.as_str().map_or(value.to_string(), str::to_owned);
        values.entry(name.clone()).or_insert(text);
    }
    let settings = values.iter();
    let settings = settings.filter_map(|(name, text)| Some((name.strip_prefix("config.")?, text)));
    let settings = BTreeMap::from_iter(settings);
    let has_own_switch = values.get("openvswitch.install").map(String::as_str) == Some("false");
    let images = images(root)?;
    fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    for file in [INSTALLATION, REMOVAL] {
        let mut all = String::new();
        let mut objects_of_file = objects(root, file)?;
        if file == INSTALLATION && settings.contains_key("encryption") {
            objects_of_file.extend(objects(root, ENCRYPTION)?);
        }
        if file == INSTALLATION && is_beside {
            objects_of_file.extend(objects(root, POLICY_ONLY)?);
        }
        for (object, text) in objects_of_file {
            let mut text = substitute(&text, &images, |name, default| {
                json!(values.get(name).map_or(default, String::as_str)).to_string()
            });
            match (object["kind"].as_str(), object["metadata"]["name"].as_str()) {
                (Some("ConfigMap"), Some("weft")) if !settings.is_empty() => {
                    text += &format!("data: {}\n", json!(settings));
                }
                (Some("DaemonSet"), Some("openvswitch")) if has_own_switch => continue,
                (Some("DaemonSet"), Some("health")) if is_beside => continue,
                _ => {}
            }
            all += &text;
        }
        if file == INSTALLATION {
            for object in profile["objects"].as_array().into_iter().flatten() {
                all += &format!("---\n{object}\n");
            }
        }
        let path = folder.join(file);
        fs::write(&path, all).with_context(|| path.display().to_string())?;
        println!("wrote {}", path.display());
    }
    Ok(())
}

/// Returns an entry of the table of profiles.
fn profile(root: &Path, name: &str) -> Result<Value> {
    let table = fs::read_to_string(root.join("manifests/chart/profiles.yaml"))?;
    let table: Value = serde_saphyr::from_str(&table)?;
    let all = || table["profiles"].as_array().into_iter().flatten();
    let found = all().find(|profile| profile["name"] == name);
    found.cloned().with_context(|| {
        let names = Vec::from_iter(all().filter_map(|profile| profile["name"].as_str()));
        let names = names.join(", ");
        format!("profile {name:?} is unknown; write one of: {names}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the text of the installation and of the removal.
    fn rendered(words: &str) -> Result<[String; 2]> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        let words = Vec::from_iter(words.split_whitespace().map(str::to_owned));
        let folder = tempfile::tempdir()?;
        write(root, &parse(&words)?, folder.path())?;
        Ok([INSTALLATION, REMOVAL].map(|it| fs::read_to_string(folder.path().join(it)).unwrap()))
    }

    #[test]
    fn the_removal_gets_the_host_paths_and_images_of_the_installation() {
        for text in rendered("profile=talos images.setup=registry.example/setup:1").unwrap() {
            assert!(!text.contains("path: \"/etc/openvswitch\""));
            assert!(!text.contains(" path: /etc/openvswitch"));
            assert!(text.contains("mountPath: /etc/openvswitch"));
            assert!(text.contains("image: \"registry.example/setup:1\""));
            assert!(!text.contains("weft-net/setup"));
        }
    }

    #[test]
    fn a_value_of_the_user_wins_over_the_profile() {
        let switch = "kind: DaemonSet\nmetadata:\n  labels:\n    app.kubernetes.io/name: weft\n  name: openvswitch\n";
        for (words, part, is_there) in [
            ("", "\ndata: {", false),
            ("profile=kind", r#"data: {"datapath":"netdev","#, true),
            ("profile=kind config.datapath=system", r#""netdev""#, false),
            ("", "name: strongswan", false),
            ("config.encryption=ipsec", "name: strongswan", true),
            ("profile=openshift", "scc:privileged", true),
            ("profile=openshift", switch, false),
            ("profile=openshift openvswitch.install=true", switch, true),
        ] {
            let [text, _] = rendered(words).unwrap();
            assert_eq!(text.contains(part), is_there, "{words}: {part}");
        }
    }

    #[test]
    fn a_wrong_value_is_refused_with_its_name() {
        for (words, start) in [
            ("talos", "talos has no value"),
            ("profile=k4s", "profile \"k4s\" is unknown; write one of: k"),
            ("hostPaths.openvswitch=/x", "hostPaths.openvswitch is unk"),
            ("hostPaths.openvswitchRun=x", "hostPaths.openvswitchRun=x:"),
            ("openvswitch.install=no", "openvswitch.install=no: write"),
            (
                "controller.replicas=3",
                "controller.replicas is unknown, or",
            ),
        ] {
            let error = rendered(words).unwrap_err().to_string();
            assert!(error.starts_with(start), "{error}");
        }
    }
}
