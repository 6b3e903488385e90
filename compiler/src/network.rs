//! Switches, routers, ports and nodes: their values, their rows, and the units of their flows.

pub(crate) mod model;
pub mod node;
pub(crate) mod subject;
pub(crate) mod topology;
pub(crate) mod unit;
