//! The limits that bound the memory and the time that a client can use.
//!
//! An idle connection has no deadline, because its client and its server choose one. TCP's
//! keepalive ends it if either has disappeared.

use std::time::Duration;

/// The limits that tests change. The program uses the default values.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Open connections of all clients. A further one is reset.
    pub connections: usize,
    /// Open connections from one address.
    pub connections_per_client: usize,
    /// Those of them that use HTTP/2, which can hold more memory.
    pub http2_per_client: usize,
    /// Forwarded streams of HTTP/2 that one address has open. A further one is refused.
    pub streams_per_client: usize,
    /// Time from the first byte of a head to its last, and for the body of a denied request.
    pub head: Duration,
    /// Time to open the second leg.
    pub connect: Duration,
    /// Time that a request waits for the rules of an unknown ticket.
    pub unknown_ticket: Duration,
    /// In a shutdown, the least time to accept connections, and the time that one may be idle.
    pub grace: Duration,
    /// In a shutdown, the time after which the remaining connections are reset.
    pub shutdown: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 16_384,
            connections_per_client: 2048,
            http2_per_client: 64,
            streams_per_client: 2048,
            head: Duration::from_secs(10),
            connect: Duration::from_secs(10),
            unknown_ticket: Duration::from_secs(2),
            grace: Duration::from_secs(5),
            shutdown: Duration::from_secs(30),
        }
    }
}

/// Limit for the head of a message, in bytes.
pub(crate) const HEAD_MAX: u16 = 60 << 10;
/// Limit for the number of headers of a request.
pub(crate) const HEADERS_MAX: usize = 100;
/// Limit for the number of headers of a response in HTTP/1.1.
pub(crate) const RESPONSE_HEADERS_MAX: usize = 256;
/// The largest body of a denied request after which the connection stays usable, in bytes.
pub(crate) const DISCARD_MAX: u64 = 1 << 20;
/// Limit for the open streams of one connection of HTTP/2.
pub(crate) const STREAMS_MAX: u16 = 128;
/// Bytes that a peer may send ahead on one stream.
pub(crate) const STREAM_WINDOW: u32 = 64 << 10;
/// Bytes that a peer may send ahead on all streams of a connection.
pub(crate) const CONNECTION_WINDOW: u32 = 2 << 20;
/// Bytes of one stream that wait for the socket.
pub(crate) const STREAM_BUFFER: usize = 16 << 10;
/// Time that a closed connection waits for its peers to close too.
pub(crate) const LINGER: Duration = Duration::from_secs(5);
/// Idle time before TCP's first probe.
pub(crate) const KEEPALIVE: Duration = Duration::from_secs(60);
/// Time between TCP's probes. Linux gives up after nine.
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
