//! The words for the typed facts about nodes and paths. No verdict depends on them.

use std::fmt;

use crate::facts::{Fault, Hop, Trouble};

/// A sentence.
impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Trouble::Pending => "The controller has not read its switch yet.",
            Trouble::DatabaseDown(None) => "Its ovsdb-server does not answer.",
            Trouble::DatabaseDown(Some(reason)) => {
                return write!(f, "Its ovsdb-server does not answer: {reason}.");
            }
            Trouble::SwitchDown => {
                "Its ovsdb-server answers, but ovs-vswitchd does not. If it runs, a firewall may block TCP port 6653 (firewall-cmd --add-port=6653/tcp, or ufw allow 6653/tcp), or its kernel may lack the module openvswitch."
            }
            Trouble::SwitchSilent => "Its ovs-vswitchd is connected, but does not answer.",
            Trouble::Other(sentence) => sentence,
        })
    }
}

/// A line of the log.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Database(text) => f.write_str(text),
            Fault::Host(text) => write!(f, "host: {text}"),
            Fault::Encryption(text) => write!(f, "host: encryption: {text}"),
        }
    }
}

impl Fault {
    /// Returns a sentence that follows one about the node.
    pub(super) fn sentence(&self) -> String {
        match self {
            Fault::Database(text) => format!("Its database: {text}."),
            // No full stop, because the text may end with a command.
            Fault::Host(text) => format!("Its host: {text}"),
            Fault::Encryption(text) => format!("Its host: encryption: {text}"),
        }
    }
}

impl fmt::Display for Hop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Hop::Sender { name, node } => write!(f, "{name} on {node}"),
            Hop::Tunnel(node) => write!(f, "tunnel to {node}"),
            Hop::Direct(node) => write!(f, "directly to {node}"),
            Hop::Named(name) => f.write_str(name),
        }
    }
}

impl Hop {
    /// Returns the words for a picture, in which the node has its own label.
    pub(crate) fn label(&self) -> String {
        match self {
            Hop::Sender { name, .. } => name.clone(),
            other => other.to_string(),
        }
    }
}
