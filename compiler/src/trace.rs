//! Traces: the path of a packet through the logical flows, for `weft trace` and the tests.
//!
//! | file | job |
//! | --- | --- |
//! | `interpret.rs` | runs logical flows on a packet |
//! | `view.rs` | the network for the interpreter, if the compiler keeps its logical flows |
//! | `excerpt.rs` | the same if it does not: writes again those flows that the packet may match |
//! | `index.rs` | finds the units of these flows |
//! | `remote.rs` | finds those that only the controller of another node compiles |
//!
//! Must not: change a cell.

pub(crate) mod excerpt;
pub(crate) mod index;
pub(crate) mod interpret;
pub(crate) mod remote;
mod rule;
pub(crate) mod view;
