//! NetworkPolicies as YAML for users to read and apply: those of `weft suggest` and `weft trace`.
//!
//! Invariant: no label, name or comment can end its line or its value.

pub(crate) mod denial;
pub(crate) mod http;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ipnet::IpNet;
use weft_schema::internal::staged::ANNOTATION;
use weft_untrusted::printable;

use crate::connections::Transport;

/// A NetworkPolicy.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    /// Its namespace.
    pub namespace: String,
    /// Its name. Characters that a name cannot have become `-`.
    pub name: String,
    /// True if weft must not enforce it.
    pub is_staged: bool,
    /// The pods that it applies to.
    pub selector: Selector,
    /// `None` if it does not limit the connections to these pods.
    pub ingress: Option<Vec<Rule>>,
    /// `None` if it does not limit the connections from these pods.
    pub egress: Option<Vec<Rule>>,
}

/// A rule that allows some ports.
#[derive(Clone, Debug)]
pub struct Rule {
    /// The text of a comment; empty for none.
    pub comment: String,
    /// The other ends. Must not be empty, because the rule would then allow all.
    pub peers: Vec<Peer>,
    /// The ports. Must not be empty either.
    pub ports: BTreeSet<(Transport, u16)>,
}

/// An entry of `from` or `to`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    /// Pods of the namespace with this name.
    Pods(String, Selector),
    /// A network, without some of its parts.
    Network(IpNet, Vec<IpNet>),
}

/// A selector of pods.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Selector {
    /// The labels that a pod must have.
    pub labels: BTreeMap<String, String>,
    /// For some keys, the values that it must not have.
    pub excluded: BTreeMap<String, BTreeSet<String>>,
}

impl Selector {
    /// Selects the pods with these labels, and those that will replace them.
    #[must_use]
    pub fn like(labels: &BTreeMap<String, String>) -> Selector {
        let mut labels = labels.clone();
        labels.retain(|key, _| !GENERATED.contains(&key.as_str()));
        Selector {
            labels,
            excluded: BTreeMap::new(),
        }
    }

    /// Returns whether it selects a pod with these labels.
    #[must_use]
    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        let mut excluded = self.excluded.iter();
        self.labels.iter().all(|it| labels.get(it.0) == Some(it.1))
            && !excluded.any(|(key, values)| labels.get(key).is_some_and(|it| values.contains(it)))
    }
}

/// Returns a line with a comment.
#[must_use]
pub fn comment(text: &str) -> String {
    format!("# {}\n", printable(text, COMMENT_MAX))
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, namespace) = (object_name(&self.name), scalar(&self.namespace));
        writeln!(f, "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy")?;
        write!(f, "metadata: {{name: {name}, namespace: {namespace}")?;
        if self.is_staged {
            write!(f, ", annotations: {{{ANNOTATION}: \"true\"}}")?;
        }
        writeln!(f, "}}")?;
        writeln!(f, "spec:\n  podSelector: {}", self.selector)?;
        let directions = [
            ("Ingress", "from", &self.ingress),
            ("Egress", "to", &self.egress),
        ];
        let types = directions.iter().filter(|it| it.2.is_some()).map(|it| it.0);
        writeln!(f, "  policyTypes: [{}]", Vec::from_iter(types).join(", "))?;
        for (direction, side, rules) in directions {
            if let Some(rules) = rules.as_ref().filter(|it| !it.is_empty()) {
                writeln!(f, "  {}:", direction.to_lowercase())?;
                rules
                    .iter()
                    .try_for_each(|it| self.write_rule(f, side, it))?;
            }
        }
        Ok(())
    }
}

impl Policy {
    fn write_rule(&self, f: &mut fmt::Formatter<'_>, side: &str, rule: &Rule) -> fmt::Result {
        if !rule.comment.is_empty() {
            write!(f, "  {}", comment(&rule.comment))?;
        }
        writeln!(f, "  - {side}:")?;
        for peer in &rule.peers {
            f.write_str("    - ")?;
            match peer {
                Peer::Pods(namespace, selector) if *namespace == self.namespace => {
                    writeln!(f, "podSelector: {selector}")?;
                }
                Peer::Pods(namespace, selector) => {
                    let label = format!("kubernetes.io/metadata.name: {}", scalar(namespace));
                    writeln!(f, "namespaceSelector: {{matchLabels: {{{label}}}}}")?;
                    writeln!(f, "      podSelector: {selector}")?;
                }
                Peer::Network(network, except) => {
                    write!(f, "ipBlock: {{cidr: \"{network}\"")?;
                    if !except.is_empty() {
                        let except = Vec::from_iter(except.iter().map(|it| format!("\"{it}\"")));
                        write!(f, ", except: [{}]", except.join(", "))?;
                    }
                    writeln!(f, "}}")?;
                }
            }
        }
        let ports = rule.ports.iter().map(|(protocol, port)| match protocol {
            Transport::Tcp => format!("{{port: {port}}}"),
            other => format!(
                "{{port: {port}, protocol: {}}}",
                other.name().to_uppercase()
            ),
        });
        writeln!(f, "    ports: [{}]", Vec::from_iter(ports).join(", "))
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let labels = self.labels.iter();
        let labels = labels.map(|(key, value)| format!("{}: {}", scalar(key), scalar(value)));
        write!(
            f,
            "{{matchLabels: {{{}}}",
            Vec::from_iter(labels).join(", ")
        )?;
        let excluded = Vec::from_iter(self.excluded.iter().map(|(key, values)| {
            let values = Vec::from_iter(values.iter().map(|it| scalar(it))).join(", ");
            format!(
                "{{key: {}, operator: NotIn, values: [{values}]}}",
                scalar(key)
            )
        }));
        if !excluded.is_empty() {
            write!(f, ", matchExpressions: [{}]", excluded.join(", "))?;
        }
        f.write_str("}")
    }
}

fn object_name(text: &str) -> String {
    let is_valid = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit();
    let name = text.chars().take(NAME_MAX);
    let name = String::from_iter(name.map(|it| if is_valid(it) { it } else { '-' }));
    scalar(name.trim_matches('-'))
}

/// Quotes a text unless YAML 1.1 reads it as this text.
fn scalar(text: &str) -> String {
    let words = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];
    let is_plain = text.starts_with(|it: char| it.is_ascii_alphabetic())
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "-._/".contains(it))
        && !words.iter().any(|it| it.eq_ignore_ascii_case(text));
    match is_plain {
        true => text.to_owned(),
        false => serde_json::Value::from(printable(text, usize::MAX)).to_string(),
    }
}

/// Labels that controllers give each pod, version or run.
const GENERATED: [&str; 10] = [
    "pod-template-hash",
    "pod-template-generation",
    "controller-revision-hash",
    "controller-uid",
    "job-name",
    "statefulset.kubernetes.io/pod-name",
    "apps.kubernetes.io/pod-index",
    "batch.kubernetes.io/controller-uid",
    "batch.kubernetes.io/job-name",
    "batch.kubernetes.io/job-completion-index",
];
/// Length of a policy's name in Kubernetes.
const NAME_MAX: usize = 253;
const COMMENT_MAX: usize = 500;
