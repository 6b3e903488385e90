//! The record of connections in a switch: which addresses connect to which, and how often.

pub(crate) mod model;
