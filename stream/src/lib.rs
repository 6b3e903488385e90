//! Byte streams to and from peers: unix sockets, TCP and mutual TLS. Open vSwitch has this in
//! `lib/stream*.c`.
//!
//! ```text
//!  Remote ── dial ──▶ unix │ tcp │ tcp + TLS handshake ─▶ dyn Stream ─▶ OVSDB, OpenFlow
//!  Remote::Caller ── dial ──▶ callers ◀── the peer dials ─────▶ dyn Stream
//!  Passive ── Listener ──▶ Incoming ── finish ────────────────▶ dyn Stream
//!
//!  Authority (pki) ── issues ──▶ key, certificate and CA files ── Tls reads them, again after each change
//! ```
//!
//! OVSDB and OpenFlow both connect and listen through this crate. So certificates are verified in
//! one place, and their errors are explained in one place.
//!
//! Invariants:
//! - Over `ssl:`, data is exchanged only with a peer that has a certificate from a configured CA.
//! - Every wait for a peer has a timeout.
//! - No private key is ever printed.

#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

mod callers;
mod deadline;
mod dial;
mod lasting;
mod listen;
mod log_limit;
mod peer_clock;
pub mod pki;
mod places;
mod remote;
mod remotes;
mod tls;
mod trouble;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use dial::{DialError, Stream, dial};
pub use listen::{Incoming, Listener};
pub use log_limit::{LogLimit, Permit};
pub use places::{Place, Places};
pub use remote::{OPENFLOW_PORT, OVSDB_PORT, Passive, Remote, RemoteError};
pub use tls::{PeerName, PeerNameError, Tls, TlsClient, TlsError, TlsFailure, TlsFiles};
pub use trouble::Trouble;

/// Items for weft's other crates, which may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::deadline::sleep_until;
    pub use crate::lasting::{
        LastingProblems, Owner, forget_retries, lasting_problems, note_retry,
    };
    pub use crate::listen::admit;
    pub use crate::peer_clock::{PeerClock, wait_for_peer};
    pub use crate::remotes::Remotes;
    pub use crate::tls::{PeerCertificate, for_second_dials, give_way, guests::with_guests};
}

/// Locks a mutex, even if a thread has panicked while it held the lock.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
