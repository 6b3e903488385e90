//! Addresses on physical networks: which node holds each, and how neighbours learn that.

pub mod announcement;
pub(crate) mod gateway_port;
pub(crate) mod holder;
