//! The options and operands of one command.
//!
//! Must not: know the table of commands, which names the functions that take a call.

use std::collections::BTreeMap;

/// The arguments that a command was given.
#[derive(Debug, Default)]
pub(super) struct Call {
    /// The name of the command.
    pub(super) name: &'static str,
    pub(super) operands: Vec<String>,
    pub(super) options: BTreeMap<&'static str, String>,
}

impl Call {
    /// The first operand; empty if there is none.
    pub(super) fn subject(&self) -> &str {
        self.operands.first().map_or("", String::as_str)
    }

    /// The value of an option that was given; empty for a flag.
    pub(super) fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }
}
