//! The state that both versions of HTTP need for one connection.

use tokio_util::sync::CancellationToken;

use crate::limits::Limits;
use crate::memory::Account;
use crate::policy::Policy;

/// The rules and limits of one connection.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) account: Account,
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
