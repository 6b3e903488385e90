//! Access control lists (ACLs), from their rows to their flows.
//!
//! An ACL is one row of the table `ACL`: a match, a direction, a tier, a priority and an action.
//! Switches and port groups list ACLs. northd turns the policies of Kubernetes into the same rows.
//! `docs/design/network-policy.md` follows one NetworkPolicy through all of these files.
//!
//! | file | job |
//! | --- | --- |
//! | `step.rs` | the order in which a stage evaluates connections and tiers |
//! | `model.rs` | a parsed ACL, as a value |
//! | `row.rs` | parses the rows, and finds the members of the sets that they name |
//! | `flow.rs` | writes the flows |
//!
//! Must not: let a file of this table import one that is listed below it.

pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod row;
pub(crate) mod step;
