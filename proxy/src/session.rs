//! The state that both versions of HTTP need for one connection.

use std::net::IpAddr;

use tokio_util::sync::CancellationToken;

use crate::clients::Clients;
use crate::limits::Limits;
use crate::policy::Policy;

/// The rules and limits of one connection.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) client: IpAddr,
    /// The open streams of all clients.
    pub(crate) streams: Clients,
    pub(crate) policy: Policy,
    pub(crate) limits: Limits,
    /// Cancelled when the shutdown starts.
    pub(crate) stop: CancellationToken,
}

/// The way in which both legs end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// Both peers receive all data, and then a FIN.
    Close,
    /// Both peers receive a reset, so neither takes a partial message for a complete one.
    Reset,
}
