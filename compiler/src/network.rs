//! Switches, routers, ports and nodes.
//!
//! `topology` parses northbound rows into the values of `model`, and `unit` writes flows from them,
//! for one piece of the network at a time. `node` has the types that the controller reports, and
//! `subject` finds the row behind a flow.

pub(crate) mod model;
pub mod node;
pub(crate) mod subject;
pub(crate) mod topology;
pub(crate) mod unit;
