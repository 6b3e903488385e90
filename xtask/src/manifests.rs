//! `cargo xtask manifests`: everything that is generated from the kustomizations.
//!
//! ```text
//! manifests/base ───────▶ manifests/weft.yaml ────────────┬▶ manifests/chart (Helm)
//! manifests/encryption ─▶ manifests/weft-encryption.yaml ─┤
//! manifests/policy-only ▶ manifests/weft-policy-only.yaml ┤
//! manifests/uninstall ──▶ manifests/weft-uninstall.yaml ──┴▶ the files with a user's values (`render`)
//! ```
//!
//! The chart's templates are the text of these files with a few places replaced by values. Its
//! default values are the replaced texts. That step needs no other program, so tidy repeats it to
//! find a stale chart.
//!
//! Must not: define an object or a default of its own.

pub(crate) mod render;

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::process::output;

/// Writes all generated manifests and the chart.
pub(crate) fn write(root: &Path) -> Result<()> {
    let folder = root.join("manifests");
    for (source, file) in [
        ("base", INSTALLATION),
        ("encryption", ENCRYPTION),
        ("policy-only", POLICY_ONLY),
        ("uninstall", REMOVAL),
    ] {
        let made = output(
            Command::new("kubectl")
                .arg("kustomize")
                .arg(folder.join(source)),
        )?;
        let text = format!("# Generated from manifests/{source} by make manifests.\n{made}");
        fs::write(folder.join(file), text)?;
    }
    for (path, text) in chart(root)? {
        fs::write(root.join(path), text).context(path)?;
    }
    Ok(())
}

/// Path and text of each generated file of the chart.
pub(crate) fn chart(root: &Path) -> Result<[(&'static str, String); 4]> {
    let images = images(root)?;
    let template_of = |text: &str| {
        let text = text.replace("{{", "{{ \"{{\" }}");
        substitute(&text, &images, |name, default| {
            match name.starts_with("images.") {
                true => format!("{{{{ .Values.{name} | quote }}}}"),
                false => format!("{{{{ $values.{name} | default \"{default}\" | quote }}}}"),
            }
        })
    };
    let mut template = String::new();
    let mut defaults = String::new();
    for (object, text) in objects(root, INSTALLATION)? {
        let mut text = template_of(&text);
        match (object["kind"].as_str(), object["metadata"]["name"].as_str()) {
            (Some("ConfigMap"), Some("weft")) => text.push_str(CONFIGURATION),
            (Some("Deployment"), Some("weft")) => {
                defaults += &lift(&mut text, 2, "replicas")?;
                defaults += &lift(&mut text, 8, "resources")?;
                defaults += &lift(&mut text, 6, "tolerations")?;
                defaults += &lift(&mut text, 6, "affinity")?;
            }
            (Some("DaemonSet"), Some("openvswitch")) => {
                text = [
                    "{{ if dig \"install\" true $values.openvswitch -}}\n",
                    &text,
                    "{{ end -}}\n",
                ]
                .concat();
            }
            (Some("DaemonSet"), Some("health")) => {
                text = format!("{{{{ if not {IS_POLICY_ONLY} -}}}}\n{text}{{{{ end -}}}}\n");
            }
            _ => {}
        }
        template += &text;
    }
    for (file, condition) in [
        // Also with `none`, because the nodes need strongSwan until encryption is switched off.
        (ENCRYPTION, "hasKey $values.config \"encryption\""),
        (POLICY_ONLY, IS_POLICY_ONLY),
    ] {
        template += &format!("{{{{ if {condition} -}}}}\n");
        for (_, text) in objects(root, file)? {
            template += &template_of(&text);
        }
        template += "{{ end -}}\n";
    }
    let removal = objects(root, REMOVAL)?.into_iter();
    let removal: String = removal.map(|(_, text)| template_of(&text)).collect();
    let images = images
        .iter()
        .map(|(key, image)| format!("  {key}: {image}\n"));
    let images: String = images.collect();
    let paths = HOST_PATHS.map(|(key, path)| format!("#   {key}: {path}\n"));
    let paths = paths.concat();
    let values = format!("{HEADER}{VALUES}{paths}hostPaths: {{}}\n");
    Ok([
        ("manifests/chart/Chart.yaml", format!("{HEADER}{CHART}")),
        (
            "manifests/chart/values.yaml",
            format!("{values}\nimages:\n{images}\ncontroller:\n{defaults}"),
        ),
        (
            "manifests/chart/templates/weft.yaml",
            format!(
                "{{{{ if not .Values.removal -}}}}\n{PROFILE}{HEADER}{template}{OBJECTS}{{{{ end -}}}}\n"
            ),
        ),
        (
            "manifests/chart/templates/removal.yaml",
            format!(
                "{{{{ if .Values.removal -}}}}\n{NO_UPGRADE}{PROFILE}{HEADER}{removal}{{{{ end -}}}}\n"
            ),
        ),
    ])
}

/// Returns each object of a generated file, with its text. The text starts with `---`.
fn objects(root: &Path, file: &str) -> Result<Vec<(Value, String)>> {
    let all = fs::read_to_string(root.join("manifests").join(file)).context(file.to_owned())?;
    let (_header, all) = all.split_once('\n').unwrap_or_default();
    let object = |text: &str| {
        let object = serde_saphyr::from_str(text).context(file.to_owned())?;
        Ok((object, format!("---\n{}\n", text.trim_end())))
    };
    all.split("\n---\n").map(object).collect()
}

/// Replaces the images and the host paths in the text of an object. `replacement` gets the name of
/// the chart's value, such as `images.weft`, and its default.
fn substitute(
    text: &str,
    images: &BTreeMap<String, String>,
    replacement: impl Fn(&str, &str) -> String,
) -> String {
    let mut previous = "";
    let mut result = String::new();
    for line in text.lines() {
        let (field, value) = line.split_once(": ").unwrap_or_default();
        let name = match field.trim_start_matches([' ', '-']) {
            "image" => (images.iter().find(|(_, image)| *image == value))
                .map(|(key, _)| format!("images.{key}")),
            // The set-up passes OVS_RUN to the CNI plugin, which runs outside any container.
            "path" | "value"
                if previous.ends_with("hostPath:") || previous.ends_with(" OVS_RUN") =>
            {
                let known = HOST_PATHS.iter().find(|(_, path)| *path == value);
                known.map(|(key, _)| format!("hostPaths.{key}"))
            }
            _ => None,
        };
        result += &match name {
            Some(name) => format!("{field}: {}\n", replacement(&name, value)),
            None => format!("{line}\n"),
        };
        previous = line;
    }
    result
}

/// The complete reference of each image of the manifests, by its key in the chart's values.
fn images(root: &Path) -> Result<BTreeMap<String, String>> {
    let file = "manifests/base/kustomization.yaml";
    let kustomization: Value = serde_saphyr::from_str(&fs::read_to_string(root.join(file))?)?;
    let mut images = BTreeMap::new();
    for image in kustomization["images"].as_array().into_iter().flatten() {
        let name = image["name"].as_str();
        let name = name.with_context(|| format!("{file}: an image has no name"))?;
        let mut reference = image["newName"].as_str().unwrap_or(name).to_owned();
        for (separator, part) in [(':', "newTag"), ('@', "digest")] {
            reference.extend(
                image[part]
                    .as_str()
                    .map(|part| format!("{separator}{part}")),
            );
        }
        images.insert(name.trim_start_matches("weft-").to_owned(), reference);
    }
    Ok(images)
}

/// Replaces the only field with this indentation and key by the value `controller.KEY`. Returns its
/// lines for `values.yaml`.
fn lift(text: &mut String, indentation: usize, key: &str) -> Result<String> {
    let margin = " ".repeat(indentation);
    let head = format!("\n{margin}{key}:");
    let count = text.matches(&head).count();
    ensure!(
        count == 1,
        "the chart needs one field {key} in the Deployment weft, which has {count}"
    );
    let (before, rest) = text.split_once(&head).expect("it was counted");
    let mut lines = rest.split_inclusive('\n').peekable();
    let mut default = format!("  {key}:{}", lines.next().unwrap_or_default());
    let is_inside = |line: &&str| {
        line.strip_prefix(&margin)
            .is_some_and(|line| line.starts_with([' ', '-']))
    };
    while let Some(line) = lines.next_if(is_inside) {
        default += &format!("  {}", &line[indentation..]);
    }
    let after: String = lines.collect();
    *text = format!("{before}{head} {{{{ toJson .Values.controller.{key} }}}}\n{after}");
    Ok(default)
}

/// The generated files.
pub(crate) const INSTALLATION: &str = "weft.yaml";
pub(crate) const ENCRYPTION: &str = "weft-encryption.yaml";
const POLICY_ONLY: &str = "weft-policy-only.yaml";
pub(crate) const REMOVAL: &str = "weft-uninstall.yaml";
/// Keys of `hostPaths`, each with the path of the manifests that it replaces.
const HOST_PATHS: [(&str, &str); 3] = [
    ("openvswitchDatabase", "/etc/openvswitch"),
    ("openvswitchRun", "/run/openvswitch"),
    ("openvswitchState", "/var/lib/openvswitch"),
];
const HEADER: &str = "# Generated from manifests/base by make manifests.\n";
const CHART: &str = concat!(
    "apiVersion: v2\nname: weft\ndescription: A virtual network for Kubernetes without an agent on the nodes\n",
    "kubeVersion: \">=1.30.0-0\"\nhome: ",
    env!("CARGO_PKG_REPOSITORY"),
    "\nversion: ",
    env!("CARGO_PKG_VERSION"),
    "\nappVersion: v",
    env!("CARGO_PKG_VERSION"),
    "\n"
);
const VALUES: &str = "
# The kind of cluster: a name in profiles.yaml, which has defaults for config, openvswitch and
# hostPaths. weft check prints it.
profile: generic

# policy-only: the cluster keeps its pod network and kube-proxy, and weft only enforces policy
# (docs/guide/policy-only.md). To change the mode, remove weft first.
mode: full

# Keys of the ConfigMap weft (docs/reference/configuration.md), such as mtu: 1400 or loadBalancerPools: [192.0.2.0/24].
config: {}

# install: false if the nodes run their own Open vSwitch.
openvswitch: {}

# With a claim, a CronJob merges the recorded connections into connections.json on that
# PersistentVolumeClaim of weft-system (docs/reference/connections.md#keeping-the-record).
archive: {claim: \"\", schedule: \"17 * * * *\"}

# true: helm template prints the objects that clean the nodes (docs/guide/installation.md#removal).
removal: false

# Folders of the nodes. The keys, with their defaults:
";
const IS_POLICY_ONLY: &str = "(eq (dig \"mode\" \"\" $values.config) \"policy-only\")";
const PROFILE: &str = "{{ $values := include \"weft.values\" . | fromYaml -}}\n";
const OBJECTS: &str = "{{ range (include \"weft.profile\" . | fromYaml).objects -}}
---
{{ toYaml . }}
{{ end -}}
";
/// An upgrade to the objects of the removal would delete Open vSwitch before the nodes are clean.
const NO_UPGRADE: &str = "{{ if .Release.IsUpgrade -}}
{{ fail \"removal=true is only for helm template: see docs/guide/installation.md#removal\" }}
{{ end -}}
";
const CONFIGURATION: &str = "{{- with $values.config }}
data:
  {{- range $key, $value := . }}
  {{ $key | quote }}: {{ include \"weft.setting\" $value | quote }}
  {{- end }}
{{- end }}
";
