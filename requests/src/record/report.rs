//! The UDP datagrams in which a proxy reports its counts.
//!
//! ```text
//!   proxy ──Report, to PORT──▶ its node's switch ──▶ controller
//!         ◀──────────────────── the report's number, in decimal
//! ```
//!
//! The switch takes them only from a proxy's port, so they need no credentials and no route. The
//! proxy repeats a report until it has the *receipt*, and sends no other before.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::Recorded;

/// Counts that a proxy has not reported before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Differs from the number of the proxy's previous report.
    pub number: u64,
    /// True for the proxy for egress rules.
    pub is_egress: bool,
    /// Number of requests that the proxy had no room to count.
    pub uncounted: u64,
    /// The counts.
    pub counts: Vec<Reported>,
}

/// A line with the addresses of its connections.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reported {
    /// The client.
    pub client: IpAddr,
    /// The server. For a connection to a Service, it is the endpoint.
    pub server: SocketAddr,
    /// The requests.
    pub line: Recorded,
}

impl Report {
    /// The UDP port to which reports go, at any address.
    pub const PORT: u16 = 8098;

    /// Moves counts from the end of a list into the report, while it fits into the smallest MTU.
    pub fn fill(&mut self, counts: &mut Vec<Reported>) {
        let mut length = self.encode().len();
        let mut fits = |count: &mut Reported| {
            let own = serde_json::to_vec(count).map_or(0, |it| it.len());
            length = length.saturating_add(own).saturating_add(1);
            length <= LENGTH_MAX
        };
        self.counts
            .extend(std::iter::from_fn(|| counts.pop_if(&mut fits)));
    }

    /// Returns the datagram.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Reads a datagram. `None` if it is no report.
    #[must_use]
    pub fn decode(datagram: &[u8]) -> Option<Report> {
        let datagram = Some(datagram).filter(|it| it.len() <= LENGTH_MAX)?;
        serde_json::from_slice(datagram).ok()
    }

    /// Returns the datagram with which the controller confirms it.
    #[must_use]
    pub fn receipt(&self) -> Vec<u8> {
        self.number.to_string().into_bytes()
    }
}

/// Most bytes of a report. The longest line of `Requests` leaves about 300 of them free.
const LENGTH_MAX: usize = 1200;
