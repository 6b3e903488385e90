//! `cargo xtask manifests`: everything that is generated from the kustomizations.
//!
//! ```text
//! manifests/base ──────▶ manifests/weft.yaml ─▶ manifests/chart (Helm)
//! manifests/uninstall ─▶ manifests/weft-uninstall.yaml
//! ```
//!
//! The chart's template is the text of `weft.yaml` with a few places replaced by values. Its default values are the
//! replaced texts. That step needs no other program, so tidy repeats it to find a stale chart.
//!
//! Must not: define an object or a default of its own.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::tasks::output;

/// Writes all generated manifests and the chart.
pub fn write(root: &Path) -> Result<()> {
    let folder = root.join("manifests");
    for (source, file) in [("base", "weft.yaml"), ("uninstall", "weft-uninstall.yaml")] {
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
pub fn chart(root: &Path) -> Result<[(&'static str, String); 3]> {
    let manifests = fs::read_to_string(root.join("manifests/weft.yaml"))?;
    let (_, manifests) = manifests.split_once('\n').context("weft.yaml is empty")?;
    let images = images(root)?;
    let mut template = String::new();
    let mut defaults = String::new();
    for text in manifests.split("\n---\n") {
        let object: Value = serde_saphyr::from_str(text)?;
        let mut text = format!("---\n{}\n", text.trim_end().replace("{{", "{{ \"{{\" }}"));
        for (key, image) in &images {
            let value = format!("image: {{{{ .Values.images.{key} | quote }}}}\n");
            text = text.replace(&format!("image: {image}\n"), &value);
        }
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
                    "{{ if .Values.openvswitch.install -}}\n",
                    &text,
                    "{{ end -}}\n",
                ]
                .concat();
            }
            _ => {}
        }
        template += &text;
    }
    let images = images
        .iter()
        .map(|(key, image)| format!("  {key}: {image}\n"));
    let images: String = images.collect();
    let values = format!("{HEADER}{VALUES}\nimages:\n{images}\ncontroller:\n{defaults}");
    Ok([
        ("manifests/chart/Chart.yaml", format!("{HEADER}{CHART}")),
        ("manifests/chart/values.yaml", values),
        (
            "manifests/chart/templates/weft.yaml",
            format!("{HEADER}{template}"),
        ),
    ])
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

/// Replaces the only field with this indentation and key by the value `controller.KEY`. Returns its lines for
/// `values.yaml`.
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
# Keys of the ConfigMap weft (docs/configuration.md), such as mtu: 1400 or loadBalancerPools: [192.0.2.0/24].
config: {}

openvswitch:
  # false: the nodes run their own Open vSwitch.
  install: true
";
const CONFIGURATION: &str = "{{- with .Values.config }}
data:
  {{- range $key, $value := . }}
  {{ $key | quote }}: {{ include \"weft.setting\" $value | quote }}
  {{- end }}
{{- end }}
";
