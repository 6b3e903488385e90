//! Packets that switches send to the controller, and those that it sends back.

pub mod host_probe;
pub(crate) mod packet;
pub(crate) mod proxy_report;
pub mod punt;
pub mod tap;
