//! The bits of `tcp_flags` (RFC 9293 §3.1).

/// The sender has no more data.
pub(crate) const FIN: u16 = 1;
/// The segment belongs to the opening of a connection.
pub(crate) const SYN: u16 = 1 << 1;
/// The sender resets the connection.
pub(crate) const RST: u16 = 1 << 2;
/// The segment has an acknowledgement number.
pub(crate) const ACK: u16 = 1 << 4;
