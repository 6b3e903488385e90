//! Addresses that outlive a node: switches choose the first live node of an `HA_Chassis_Group`,
//! without the controller. docs/design/edge.md gives the reasons.
//!
//! - A *candidate* is a node of such a group, and the *holder* is the first one that is alive.
//! - A *user* is a node that has to know the holder. Every candidate is one.
//! - A user has a *watch* for each candidate: a port that is live while the candidate returns its
//!   BFD packets. A node with such watchers is a *gateway*.
//!
//! | file | job |
//! | --- | --- |
//! | `model.rs` | the values |
//! | `row.rs` | reads the rows, and finds which node watches which |
//! | `flow.rs` | writes the flows of watches, and the groups that choose the holder |
//! | `address.rs` | answers ARP and neighbour discovery on the holder, and announces addresses |
//! | `claim.rs` | detects another machine that uses such an address |
//!
//! Must not: import `flow.rs` or `address.rs` from `row.rs`.

pub(crate) mod address;
pub(crate) mod claim;
pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod row;
