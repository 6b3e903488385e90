//! From logical flows to the OpenFlow of each node.

pub mod compilation;
pub mod logical_flow;
pub mod lowering;
