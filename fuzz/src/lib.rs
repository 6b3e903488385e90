//! Properties that every decoder must have for any input: it does not panic, and a round trip loses
//! nothing.
//!
//! ```text
//! fuzz_targets/NAME.rs ── libFuzzer, `make fuzz` ──▶ NAME::check(bytes) ◀── `make test`:
//!                                                                           altered seeds
//! ```
//!
//! Each target is a module with two functions. `check` panics if a property does not hold. `seeds`
//! returns the inputs that fuzzing starts from. If a format is canonical, decoding and encoding
//! must give the same bytes. For other formats, decoding, encoding and decoding must give the same
//! value.
//!
//! When a fuzzer finds a panic, add a named test next to the faulty code.
#![forbid(unsafe_code)]

mod bfd;
mod bgp;
mod dhcp;
mod dns;
pub mod expr_match;
pub mod frame;
mod hpack;
mod http_request;
pub mod nb_row;
pub mod openflow_message;
pub mod openflow_text;
pub mod ovsdb_message;
pub mod ovsdb_reply;
pub mod ovsdb_schema;
pub mod ovsdb_transact;
pub mod punt;
mod zoo;

/// Items for the fuzzers, which may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::bfd::check as check_bfd;
    pub use crate::bgp::check as check_bgp;
    pub use crate::dhcp::check as check_dhcp;
    pub use crate::dns::check as check_dns;
    pub use crate::hpack::check as check_hpack;
    pub use crate::http_request::check as check_http_request;
}

/// A fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// Name of its file in `fuzz/fuzz_targets/`, without the extension.
    pub name: &'static str,
    /// Panics if a property does not hold for the input.
    pub check: fn(&[u8]),
    /// Inputs to start from.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

macro_rules! targets {
    ($( $name:ident, )*) => {
        /// All targets.
        pub const TARGETS: &[Target] = &[$( Target {
            name: stringify!($name),
            check: $name::check,
            seeds: $name::seeds,
        }, )*];
    };
}

targets! {
    bfd,
    bgp,
    dhcp,
    dns,
    expr_match,
    frame,
    hpack,
    http_request,
    nb_row,
    openflow_message,
    openflow_text,
    ovsdb_message,
    ovsdb_reply,
    ovsdb_schema,
    ovsdb_transact,
    punt,
}

/// Reads a golden file. Its lines come in pairs: a description, and the bytes in hexadecimal
/// digits.
fn golden(text: &'static str) -> impl Iterator<Item = (&'static str, Vec<u8>)> {
    let mut lines = text.lines();
    std::iter::from_fn(move || {
        let description = lines.next()?;
        let digits: Vec<u8> = lines.next()?.bytes().collect();
        let bytes = digits.chunks(2).map(|pair| {
            let pair = std::str::from_utf8(pair).expect("a golden file is ASCII");
            u8::from_str_radix(pair, 16).expect("hexadecimal digits")
        });
        Some((description, bytes.collect()))
    })
}
