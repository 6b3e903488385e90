//! The parsed form of `options:activation-strategy`.
//!
//! While a virtual machine migrates, its port passes no traffic on the *target* node until the
//! machine announces itself there (`guest/live_migration.rs`).

/// The kinds of packet that open a port on its target node. Without any, it is open at once.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Activation {
    pub(crate) rarp: bool,
    pub(crate) garp: bool,
    /// A neighbour advertisement.
    pub(crate) na: bool,
}

impl Activation {
    /// Returns true if the port is closed until one of these packets arrives.
    pub(crate) const fn is_awaited(self) -> bool {
        self.rarp || self.garp || self.na
    }
}
