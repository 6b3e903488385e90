//! The logical topology as values: what the cells of ports, routes, load balancers and places hold.
//!
//! ```text
//!   model (values)  ◀──  cell (the table)  ◀──  topology (computes them)  ◀──  unit (makes flows of them)
//! ```
//!
//! Must not: read cells.

mod acl;
pub(crate) mod address;
mod balancer;
mod derived;
mod identity;
mod location;
mod nat;
mod place;
mod route;
mod router_port;
mod switch_port;
mod unserved;

pub(crate) use acl::{
    Acl, AddressSet, Alternative, Case, IPV4, IPV6, PortSet, Recognition, Residence, Rest, Term,
};
pub(crate) use balancer::{
    Balancer, BalancerGroups, Protocol, Responder, Variant, Vip, VirtualAddress, set_of_row,
};
pub(crate) use derived::{DERIVED_MAC_HIGH, Derived, derived_mac, encoded_address};
pub(crate) use identity::{Identified, Identity, Sender};
pub(crate) use location::{Fact, LocationChange, Locations};
pub(crate) use nat::{Nat, Others};
pub(crate) use place::{FloodReach, Place, SubnetPlacement};
pub(crate) use route::{NextHop, Route, RouteTable, Side};
pub(crate) use router_port::{HostRoutes, Link, ParsedRouterPort, PlainRouter, RouterPort};
pub(crate) use switch_port::{
    Localnet, Nest, ParsedSwitchPort, PortKind, ProbeOptions, SwitchPort,
};
pub(crate) use unserved::UnservedSettings;
