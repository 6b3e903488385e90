//! The *direct path*, on which packets between pods cross nodes without a tunnel.
//!
//! ```text
//!   pod ─▶ router ─▶ weft1 ─▶ interface ═══ underlay ═══ interface ─▶ weft1 ─▶ lr_out_locate ─▶ pod
//! ```
//!
//! `weft1` is the port of the bridge for this path. On the plain path
//! (`network/topology/domain.rs`), a routed packet carries only its router's key and its sender's
//! identity through the tunnel. So one router can do without the tunnel, if ACLs match addresses.
//!
//! | file | job |
//! | --- | --- |
//! | `model.rs` | the router and its networks, as a value |
//! | `row.rs` | finds that router |
//! | `flow.rs` | chooses between the direct path and the tunnel, and limits packets for the tunnel |

pub(crate) mod flow;
pub(crate) mod model;
pub(crate) mod row;
