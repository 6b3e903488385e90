//! Quality of service: `QoS` rows, which mark packets and limit their rate, and the option
//! `qos_max_rate` of switch ports.
//!
//! | file | job |
//! | --- | --- |
//! | `model.rs` | the values |
//! | `row.rs` | reads a `QoS` row |
//! | `flow.rs` | writes its flows |
//! | `port.rs` | reads the options of a port, and writes its flow |
//!
//! A limit is a [meter](crate::pipeline::meter), of which each node has its own.

pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod port;
pub(crate) mod row;
