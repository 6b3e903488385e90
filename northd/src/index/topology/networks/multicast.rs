//! The annotation `weft.dev/multicast`: whether the floods of a namespace reach other nodes.
//!
//! *Floods* are broadcast and multicast packets. Without the annotation, that of ovn-kubernetes can
//! let them cross nodes. Otherwise the cluster's setting decides, except that the floods of a
//! network with subnets always cross nodes.
//!
//! Unlike subnets and router, it takes effect at once, so it is no part of a network's
//! specification.
//!
//! Must not: remove a network or refuse a namespace.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Networks;
use crate::diagnostic::{Diagnostic, IGNORED};
use crate::index::objects::annotations::MULTICAST;
use crate::index::objects::id::NetworkId;
use crate::index::topology::network_spec::NetworkSpec;

impl Networks {
    /// Reads the annotations of a namespace. A deleted one has none.
    pub(crate) fn set_multicast(
        &mut self,
        name: &Arc<str>,
        annotations: &BTreeMap<String, String>,
    ) {
        let value_of = |key| annotations.get(key).map(|value: &String| value.trim());
        let value = value_of(MULTICAST).or(value_of(OF_OVN_KUBERNETES).filter(|it| *it == "true"));
        if self.multicast.get(name).map(String::as_str) == value {
            return;
        }
        match value {
            Some(value) => self.multicast.insert(Arc::clone(name), value.to_owned()),
            None => self.multicast.remove(name),
        };
        let networks = [NetworkId::Namespace, NetworkId::Tenant].map(|id| id(Arc::clone(name)));
        let networks = networks.into_iter();
        let known = networks.filter(|network| self.entries.contains_key(network));
        self.dirty.extend(known);
    }

    /// Returns whether broadcast and multicast of a network stay on the sender's node.
    pub(crate) fn floods_locally(&self, network: &NetworkId) -> bool {
        match network {
            NetworkId::Namespace(name) | NetworkId::Tenant(name) => {
                match self.multicast.get(name).map(String::as_str) {
                    Some("true") => false,
                    Some("false") => true,
                    _ => {
                        let has_subnets = |spec: &NetworkSpec| !spec.subnets.is_empty();
                        !self.settings.features.has_multicast
                            && !self.spec(network).is_some_and(has_subnets)
                    }
                }
            }
            NetworkId::Attachment { .. } => false,
        }
    }

    /// Reports an invalid value, once for each namespace.
    pub(super) fn multicast_problem(&self, network: &NetworkId) -> Option<Diagnostic> {
        let NetworkId::Namespace(name) = network else {
            return None;
        };
        let value = self.multicast.get(name)?;
        let message = || format!("\"{value}\" is neither true nor false{IGNORED}");
        (value != "true" && value != "false").then(|| network.problem(MULTICAST, message()))
    }
}

const OF_OVN_KUBERNETES: &str = "k8s.ovn.org/multicast-enabled";
