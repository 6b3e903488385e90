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
    /// Bytes that `memory.rs` grants to all clients. The rest of the pod's 1 GiB is for the rules,
    /// the record, the allocator, and the queues of connections that are not stalled.
    pub memory: usize,
    /// Bytes that it grants to one address.
    pub memory_per_client: usize,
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
            memory: 640 << 20,
            memory_per_client: 96 << 20,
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
pub(crate) const STREAMS_MAX: u32 = 1024;
/// Bytes of a buffer for heads. Most connections never need a larger one.
pub(crate) const SMALL_BUFFER: usize = 4 << 10;
/// Bytes of a buffer for bodies.
pub(crate) const LARGE_BUFFER: usize = 32 << 10;
/// `SO_RCVBUF` of the second legs of a client's first connections, for distant servers.
pub(crate) const LARGE_QUEUE: u32 = 512 << 10;
/// Bytes of a client's memory from which its new connections get [`SMALL_QUEUE`].
pub(crate) const LARGE_QUEUES_BELOW: usize = 384 << 10;
/// `SO_RCVBUF` of all other sockets. It equals the size with which Linux starts a queue, which
/// would otherwise grow to several MiB.
pub(crate) const SMALL_QUEUE: u32 = 64 << 10;
/// Unsent bytes from which a socket takes no more (`TCP_NOTSENT_LOWAT`).
pub(crate) const UNSENT_MAX: u32 = 32 << 10;
/// Bytes in the send queue of a stalled socket. A write may exceed [`UNSENT_MAX`] by one segment.
pub(crate) const SEND_QUEUE_COST: usize = 96 << 10;
/// Bytes of a connection's task and sockets, and of what is too small for a charge.
pub(crate) const CONNECTION_COST: usize = 16 << 10;
/// Bytes that HTTP/2 adds to a connection, mostly for the two tables of HPACK.
pub(crate) const TABLES_COST: usize = 12 << 10;
/// Bytes of a stream of HTTP/2, without its path.
pub(crate) const STREAM_COST: usize = 640;
/// Connections that wait in a listener.
pub(crate) const BACKLOG: u32 = 4096;
/// Time that a closed connection waits for its peers to close too.
pub(crate) const LINGER: Duration = Duration::from_secs(5);
/// Idle time before TCP's first probe.
pub(crate) const KEEPALIVE: Duration = Duration::from_secs(60);
/// Time between TCP's probes. Linux gives up after nine.
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
