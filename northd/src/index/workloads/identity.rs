//! Identities: one number for the pods of a network that start with the same labels.
//!
//! ```text
//!   labels ─▶ Digest ─▶ annotation of the pod
//!               └─ with the network ─▶ identity in the port's row
//! ```
//!
//! Packets carry the identity of their sender, and policies match it on the receiver's node.
//!
//! A pod gets its identity with its address, and keeps it. Otherwise its node and all receivers
//! would have to change at the same moment. The annotation holds the digest, so a user who edits it
//! stays among the identities of the same network.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use uuid::Uuid;
use weft_schema::keys;

use crate::index::objects::id::NetworkId;
use crate::index::row::Row;

/// A hash of all labels of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Digest(Uuid);

impl Digest {
    pub(crate) fn of(labels: &BTreeMap<String, String>) -> Self {
        let text = serde_json::to_vec(labels).unwrap_or_default();
        Self(Uuid::new_v5(&Uuid::nil(), &text))
    }

    /// The value of [`keys::IDENTITY`] for ports on a network.
    pub(crate) fn identity(self, network: &NetworkId) -> String {
        let hash = Uuid::new_v5(&self.0, network.name().as_bytes());
        format!("{:012x}", hash.as_u128() >> 80)
    }
}

/// The source of a port's identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Identity {
    /// The labels that the pod had when it got its address.
    OfLabels(Digest),
    /// The port's row before a restart.
    OfRow(Box<str>),
}

impl Identity {
    /// The value for the row of a port on a network.
    pub(crate) fn text(&self, network: &NetworkId) -> String {
        match self {
            Self::OfLabels(digest) => digest.identity(network),
            Self::OfRow(text) => text.to_string(),
        }
    }

    /// The value for the pod's annotation.
    pub(crate) const fn digest(&self) -> Option<Digest> {
        match self {
            Self::OfLabels(digest) => Some(*digest),
            Self::OfRow(_) => None,
        }
    }
}

impl Row {
    /// UUID and identity of a pod's port. `None` for other rows.
    pub(crate) fn identity(&self) -> Option<(Uuid, String)> {
        let Self::LogicalSwitchPort(port) = self else {
            return None;
        };
        Some((port.uuid, port.external_ids.get(keys::IDENTITY)?.to_owned()))
    }
}
