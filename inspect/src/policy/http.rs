//! CiliumNetworkPolicies with HTTP rules as YAML, for `weft suggest --http`.

use std::collections::BTreeSet;
use std::fmt;

use weft_requests::internal::Entry;

use super::{Selector, comment, object_name, scalar};

/// A CiliumNetworkPolicy with rules for ingress from pods.
#[derive(Clone, Debug)]
pub struct HttpPolicy {
    /// Its namespace.
    pub namespace: String,
    /// Its name. Characters that a name cannot have become `-`.
    pub name: String,
    /// The pods that it applies to.
    pub selector: Selector,
    /// Must not be empty.
    pub rules: Vec<HttpRule>,
}

/// A rule that allows some requests to a TCP port.
#[derive(Clone, Debug)]
pub struct HttpRule {
    /// The text of a comment.
    pub comment: String,
    /// The clients, each with its namespace. Must not be empty.
    pub peers: BTreeSet<(String, Selector)>,
    /// The port.
    pub port: u16,
    /// Must not be empty, because the rule would then allow all. Only methods and paths are
    /// written.
    pub entries: Vec<Entry>,
}

impl fmt::Display for HttpPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, namespace) = (object_name(&self.name), scalar(&self.namespace));
        writeln!(f, "apiVersion: cilium.io/v2\nkind: CiliumNetworkPolicy")?;
        writeln!(f, "metadata: {{name: {name}, namespace: {namespace}}}")?;
        writeln!(f, "spec:\n  endpointSelector: {}", self.selector)?;
        writeln!(f, "  ingress:")?;
        for rule in &self.rules {
            writeln!(f, "  {}  - fromEndpoints:", comment(&rule.comment))?;
            for (namespace, selector) in &rule.peers {
                let mut selector = selector.clone();
                if *namespace != self.namespace {
                    (selector.labels).insert(NAMESPACE.to_owned(), namespace.clone());
                }
                writeln!(f, "    - {selector}")?;
            }
            writeln!(f, "    toPorts:")?;
            writeln!(
                f,
                "    - ports: [{{port: \"{}\", protocol: TCP}}]",
                rule.port
            )?;
            writeln!(f, "      rules:\n        http:")?;
            for entry in &rule.entries {
                match entry.allows_all() {
                    true => writeln!(f, "        - {{}}")?,
                    false => {
                        let (method, path) = (scalar(&entry.method), scalar(&entry.path));
                        writeln!(f, "        - {{method: {method}, path: {path}}}")?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// The label with which Cilium selects the namespace of a peer.
const NAMESPACE: &str = "io.kubernetes.pod.namespace";
