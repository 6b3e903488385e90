//! The owner of a part of a router's address space: a node or a network.

use std::fmt;
use std::sync::Arc;

use crate::index::objects::id::NetworkId;

/// The use of a part of the address space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// Pods of this node.
    Node(Arc<str>),
    /// A subnet of this network.
    Network(NetworkId),
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => f.write_str(node),
            Self::Network(network) => write!(f, "{network}"),
        }
    }
}
