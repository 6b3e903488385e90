//! A container runtime of the caller's, for pods that another pod network attaches.

use std::{collections::BTreeSet, fmt::Debug, sync::Arc};

use futures::future::BoxFuture;
use weft_cni::{Attached, netns::Netns};

/// The network namespace of a pod, with its interface.
pub trait Sandbox: Debug + Send + Sync {
    /// The namespace.
    fn netns(&self) -> &Netns;

    /// The configuration of the interface.
    fn attached(&self) -> &Attached;

    /// Detaches the pod, and removes the namespace.
    fn remove(&self) -> BoxFuture<'_, anyhow::Result<()>>;
}

/// A pod that is scheduled to a node.
#[derive(Clone, Debug)]
pub struct Scheduled {
    /// `namespace/name`.
    pub name: String,
    /// Its UID.
    pub uid: String,
    /// Name of the node.
    pub node: String,
    /// The addresses that it asks for. Empty if any will do.
    pub addresses: BTreeSet<String>,
}

/// Creates the sandbox of a pod.
pub type Runtime =
    Arc<dyn Fn(Scheduled) -> BoxFuture<'static, anyhow::Result<Box<dyn Sandbox>>> + Send + Sync>;
