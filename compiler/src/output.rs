//! From logical flows to the OpenFlow of each node.

pub mod compilation;
pub(crate) mod directive;
pub(crate) mod expression;
pub(crate) mod logical_flow;
pub(crate) mod lowering;
pub(crate) mod physical;
