//! Errors of decoding messages, encoding messages, and parsing flow text.
//!
//! Every error contains the structure and the value that was found, so that one log line is enough
//! to find the place in a packet capture.
//!
//! Must not: contain the invalid bytes (up to 64 KiB).

use thiserror::Error;

/// Why bytes could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The bytes end before the structure is complete.
    #[error("{what}: truncated; {needed} bytes are needed, {available} are left")]
    Truncated {
        /// The structure being read.
        what: &'static str,
        /// Number of bytes that are needed.
        needed: usize,
        /// Number of bytes that are left.
        available: usize,
    },
    /// Bytes follow after the end of the structure.
    #[error("{what}: {bytes} unexpected bytes after its end")]
    Trailing {
        /// The structure that was read.
        what: &'static str,
        /// Number of bytes after the end.
        bytes: usize,
    },
    /// A length member contradicts the structure.
    #[error("{what}: found a length of {length} bytes, expected {rule}")]
    Length {
        /// The structure being read.
        what: &'static str,
        /// The length that was found, in bytes.
        length: usize,
        /// The allowed lengths.
        rule: &'static str,
    },
    /// A member has an invalid value.
    #[error("{what}: found {value:#x}, expected {rule}")]
    Value {
        /// The member being read.
        what: &'static str,
        /// The value that was found.
        value: u64,
        /// The allowed values.
        rule: &'static str,
    },
    /// The field table does not list a match field, and the field cannot be kept unchanged in this
    /// place.
    #[error(
        "{what}: unknown match field, class {class:#06x} number {number}; add it to the table in field.rs"
    )]
    UnknownField {
        /// The structure being read.
        what: &'static str,
        /// OXM class, as in `nxm_class`.
        class: u16,
        /// Field number within the class, 7 bits.
        number: u8,
    },
    /// The nesting is so deep that decoding could exhaust the stack.
    #[error("{what}: nested deeper than {limit} levels")]
    Depth {
        /// The structure being read.
        what: &'static str,
        /// Maximum number of levels.
        limit: usize,
    },
    /// There are more entries than this crate accepts from a peer.
    #[error("{what}: more than {limit} entries or bytes")]
    Count {
        /// The structure being read.
        what: &'static str,
        /// Maximum number of entries or bytes.
        limit: usize,
    },
    /// The message has another OpenFlow version.
    #[error(
        "message: found OpenFlow wire version {version:#04x}, expected 0x06 (OpenFlow 1.5); set `protocols=OpenFlow15` on the bridge"
    )]
    Version {
        /// The version byte that was found.
        version: u8,
    },
}

/// Why a message could not be encoded.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EncodeError {
    /// A length member cannot hold the length.
    #[error("{what}: {length} bytes are too long, the maximum is {limit}; shorten or split it")]
    TooLong {
        /// The structure being written.
        what: &'static str,
        /// Its length in bytes.
        length: usize,
        /// Maximum length in bytes.
        limit: usize,
    },
    /// A value has more bits than its field.
    #[error("{field}: value {value:#x} does not fit into {bits} bits")]
    TooWide {
        /// Name of the field, as `ovs-ofctl` spells it.
        field: String,
        /// The value that was found.
        value: u128,
        /// Width of the field in bits.
        bits: u16,
    },
    /// The protocol does not allow an item, or not in this place.
    #[error("{what} cannot be used here: {rule}")]
    Misplaced {
        /// The item that is misplaced or invalid.
        what: &'static str,
        /// The rule that it breaks.
        rule: &'static str,
    },
}

/// Why flow text could not be parsed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{found:?} at column {column}: {message}")]
pub struct TextError {
    /// The problem, or the text that is expected.
    pub message: String,
    /// 1-based column, in bytes, of the text that was found.
    pub column: usize,
    /// The text that was found there, cut to 40 characters.
    pub found: String,
}

impl DecodeError {
    pub(crate) fn value(what: &'static str, value: impl Into<u64>, rule: &'static str) -> Self {
        let value = value.into();
        DecodeError::Value { what, value, rule }
    }

    pub(crate) fn length(what: &'static str, length: usize, rule: &'static str) -> Self {
        DecodeError::Length { what, length, rule }
    }
}

impl EncodeError {
    pub(crate) fn too_long(what: &'static str, length: usize, limit: usize) -> Self {
        EncodeError::TooLong {
            what,
            length,
            limit,
        }
    }

    pub(crate) fn misplaced(what: &'static str, rule: &'static str) -> Self {
        EncodeError::Misplaced { what, rule }
    }
}

impl TextError {
    pub(crate) fn new(message: impl Into<String>, column: usize, found: &str) -> TextError {
        TextError {
            message: message.into(),
            column,
            found: found.chars().take(40).collect(),
        }
    }
}
