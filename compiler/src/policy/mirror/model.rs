//! The parsed form of a `Mirror` row.

use std::collections::BTreeSet;
use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{Expr, PortSymbol};
use weft_schema::internal::mirror::Tunnel;

/// The tunnels that the mirrors of a node's ports need.
pub type Tunnels = BTreeSet<Tunnel>;

/// A mirror, which any number of ports may list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Mirror {
    pub(crate) name: Arc<str>,
    /// `inport` if it copies what a port sends, and `outport` if it copies what a port receives.
    pub(crate) directions: &'static [PortSymbol],
    pub(crate) sink: Sink,
    /// The lowest priority first. A packet that matches none is copied.
    pub(crate) rules: Vec<Rule>,
}

/// The receiver of the copies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Sink {
    /// A switch port.
    Port(Uuid),
    /// The interface with this `mirror-id`, on the node of the mirrored port.
    Local(Arc<str>),
    Tunnel(Tunnel),
}

/// A row of `Mirror_Rule`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Rule {
    /// The match, with address sets and port groups replaced by their members.
    pub(crate) matches: Expr,
    /// False for `skip`.
    pub(crate) copies: bool,
}
