//! OVN's match and action language: symbols, expressions, actions, their text and their normal
//! forms.
//!
//! ```text
//!   text ──parse──▶ Expr ──normalize──▶ [Conjunct] ──(weft-compiler)──▶ OpenFlow matches
//!        ◀─Display─  │                      │
//!                    └────── eval ──────────┘   both hold for the same packets
//! ```
//!
//! The language is that of the columns `match` and `actions` of `Logical_Flow` in ovn-sb(5), so an
//! ACL match written for OVN has the same meaning here. weft adds a few symbols and actions;
//! [`symbol`] and [`action`] list them.
//!
//! Rust code builds expressions without text:
//!
//! ```
//! use weft_expr::{Action, Expr, Predicate, Symbol, inport};
//! use std::net::Ipv4Addr;
//!
//! let matches = inport("web") & Predicate::Arp & Symbol::ArpOp.is(1) & Symbol::ArpTpa.is(Ipv4Addr::new(10, 0, 0, 9));
//! assert_eq!(matches.to_string(), r#"inport == "web" && arp && arp.op == 1 && arp.tpa == 10.0.0.9"#);
//! assert_eq!(Action::list(&[Symbol::EthDst.copy_from(Symbol::EthSrc), Action::next()]), "eth.dst = eth.src; next;");
//! ```
//!
//! Must not: do IO, read the clock, or know the tables, registers and ports of OpenFlow. The
//! compiler knows those.
#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

pub mod action;
mod address;
pub mod conjunct;
pub mod eval;
pub mod expr;
mod lexer;
pub mod normal;
pub mod parser;
mod print;
mod replacement;
pub mod reply;
mod residence;
mod simplify;
pub mod symbol;
mod type_check;

pub use action::{Action, Backend, HashField, NatSide, Pipeline, Replacement, Severity, Verdict};
pub use address::{Mac, MacError};
pub use conjunct::{Conjunct, Masked, Reference};
pub use eval::{Applied, NoSets, Packet, Sets};
pub use expr::{Constant, Expr, Operand, PortOperand, Relation, inport, outport};
pub use normal::{NormalForm, NormalizeError, Product, factor, factor_both, normalize};
pub use parser::{ParseError, parse_actions, parse_match};
pub use symbol::{Field, Part, PortSymbol, Predicate, Symbol};
pub use type_check::TypeError;

/// Items that only weft's other crates use. They may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::lexer::unquote;
}
