//! How namespaces share the nodes: the blocks of pods' addresses, and the reach of floods.
//!
//! Must not: know where the settings are stored.

/// Settings for namespaces without subnets.
///
/// The default is the only layout that earlier versions of weft can serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Features {
    /// The blocks from which new pods get their addresses. Running pods keep theirs.
    pub pod_blocks: PodBlocks,
    /// True if broadcast and multicast reach other nodes, unless a namespace is annotated.
    pub has_multicast: bool,
}

/// The owner of the blocks from which pods get their addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodBlocks {
    /// All namespaces share the blocks of a node, and one gateway.
    OfNode,
    /// Each namespace has a /29 with a gateway of its own on each of its nodes.
    OfNamespace,
}

impl Default for Features {
    fn default() -> Self {
        Self {
            pod_blocks: PodBlocks::OfNamespace,
            has_multicast: true,
        }
    }
}
