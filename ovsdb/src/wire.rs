//! OVSDB's wire format, and both ends of a connection without a socket: bytes in, bytes out.
//!
//! ```text
//! bytes ─▶ Framer ─▶ Message ─▶ session of a server (ServerEnd) or of a client (ClientEnd) ─▶ bytes
//! ```
//!
//! Sockets use the same framing, decoding and sessions. Through this module, fuzzers and tests of
//! hostile peers feed them any bytes. The sessions belong to the feature `io`.

#[cfg(feature = "io")]
pub use crate::client::ClientEnd;
pub use crate::framing::{Framer, FramingError, Limits};
pub use crate::jsonrpc::{Message, MessageError};
#[cfg(feature = "io")]
pub use crate::server::ServerEnd;
