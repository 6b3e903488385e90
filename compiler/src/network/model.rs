//! The types that describe the logical topology: ports, addresses, and the nodes that they are on.
//!
//! They are plain values. `topology` computes them from rows, cells store them, and units read
//! them:
//!
//! ```text
//!   model (values)  ◀──  cell (the table)  ◀──  topology (computes them)  ◀──  unit (makes flows of them)
//! ```

mod activation;
pub(crate) mod address;
mod derived;
mod enrolment;
mod location;
mod place;
mod router_port;
mod switch_port;
mod unserved;

pub(crate) use activation::Activation;
pub(crate) use derived::{DERIVED_MAC_HIGH, Derived, derived_mac, encoded_address};
pub(crate) use enrolment::{Enrolment, PortUnits};
pub(crate) use location::{Fact, LocationChange, Locations};
pub(crate) use place::{FloodReach, Place, SubnetPlacement};
pub(crate) use router_port::{
    Domains, HostRoutes, Link, ParsedRouterPort, PlainRouter, RouterPort,
};
pub(crate) use switch_port::{
    Localnet, Nest, PortKind, ProbeOptions, QOS_MAX_RATE, RareSettings, SwitchPort,
};
pub(crate) use unserved::UnservedSettings;
