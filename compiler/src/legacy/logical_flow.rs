//! Logical flows: the rules of a logical switch or router (a *datapath*), in OVN's language.
//!
//! A logical flow refers to ports and nodes by name, and does not depend on the node that runs it.
//! Its [`Scope`] describes the nodes that need it.

use std::collections::BTreeSet;

pub use super::flows::LogicalFlow;
use crate::network::node::NodeName;
pub use crate::output::logical_flow::{Datapath, DatapathRef, Names, NodeSet, Owner, Scope};
use crate::trace::view::View;

impl<'a> View<'a> {
    /// Every logical flow, in the order of a listing.
    pub fn flows(&self) -> impl Iterator<Item = &'a LogicalFlow> + '_ {
        self.frozen_flows().iter()
    }

    /// The nodes a logical flow is placed on.
    #[must_use]
    pub fn nodes(&self, flow: &LogicalFlow) -> BTreeSet<NodeName> {
        self.nodes_of(&flow.scope)
    }
}
