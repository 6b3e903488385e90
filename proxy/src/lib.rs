//! The transparent proxy that enforces HTTP rules.
//!
//! ```text
//!   client ══first leg══▶ pod ─▶ server.rs ─▶ http1.rs ──┬─▶ pod ══second leg══▶ server
//!                                   │           └▶ http2.rs
//!   Rules ─▶ policy.rs ◀────────────┴── each request, with the ticket of its connection
//!   controller ◀─ record.rs ◀───────── each response
//!                 memory.rs ◀────── each connection, buffer and stream
//! ```
//!
//! The switch sends the client's connection, the *first leg*, to the proxy's pod. Its *ticket*
//! names the rules that apply. The proxy opens one *second leg* from the client's address to the
//! original destination, and forwards the allowed requests in their normal form.
//!
//! Invariant: a server receives only requests that a rule has matched, until it accepts a
//! WebSocket.
//!
//! Must not: choose a destination by `Host`, retry a request, or log a query or a header's value.
#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

mod clients;
mod http1;
mod http2;
mod limits;
mod memory;
mod network;
mod pod;
mod policy;
mod record;
mod reply;
mod server;
mod session;
mod source;

/// Items for weft's other crates, which may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::http2::hpack::Decoder as HpackDecoder;
    pub use crate::limits::Limits;
    pub use crate::network::{FirstLeg, Loopback, Network};
    pub use crate::pod::{ListenError, PROBE_PORT, PortMask, run};
    pub use crate::record::Collector;
    pub use crate::server::serve;
}
