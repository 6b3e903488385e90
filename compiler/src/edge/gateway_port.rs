//! Routers with a *gateway port*: a port that lists candidate nodes in `gateway_chassis` or
//! `ha_chassis_group`. docs/design/gateways.md gives the reasons.
//!
//! Such a router is *split*. Every node routes its own packets between the inside switches. All
//! other packets are *redirected* to the [holder](crate::edge::holder), which runs the router from
//! its first stage, with translations and load balancers.
//!
//! | file | job |
//! | --- | --- |
//! | `model.rs` | the values |
//! | `row.rs` | finds the candidates, and which nodes watch them |
//! | `flow.rs` | redirects packets, and keeps a standby off the physical network |
//! | `floating.rs` | translates an address with `external_mac` on the node of its port |
//! | `takeover.rs` | tells a session when a candidate has to announce the router |
//!
//! Must not: import `flow.rs` or `floating.rs` from `row.rs`.

pub(crate) mod floating;
pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod row;
pub(crate) mod takeover;
