//! The gateway port of a rule, and the hairpin packets that get their source from it.
//!
//! A *gateway port* is a router port that leads outside through one node (`edge/gateway_port.rs`).
//! A *hairpin* packet goes from an inside host to an outside address of the same router. It needs
//! SNAT too, or the reply would bypass the router.
//!
//! Each gateway port may have its own NAT rule for the same inside prefix. A hairpin packet gets
//! the source that belongs to the port of its destination. If that port has no rule, the first one
//! applies.

use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{Action, Expr, Part, Symbol};

use crate::cells::cell::{self, Reader};
use crate::pipeline::register::balancing::turns_back;
use crate::routing::nat::model::Nat;
use crate::routing::nat::row::gateway_port;
use crate::routing::route::model::Side;

/// The gateway port by which the translated packets of a rule leave.
pub(super) struct Gateway {
    pub(super) name: Arc<str>,
    /// The match of the rule's hairpin packets.
    pub(super) hairpins: Expr,
    /// Its position among the gateway ports of the router.
    number: u8,
}

impl Gateway {
    /// Describes `port` for a rule. If other ports have rules for the same prefix, the rule takes
    /// only the hairpins to this port. The first rule also takes those to ports without a rule.
    pub(super) fn of(
        reader: &mut Reader<'_>,
        (uuid, nat): (Uuid, &Nat),
        port: Uuid,
    ) -> Option<Gateway> {
        let rules = reader.by_precedence(cell::NatClaims(nat.router, Side::Source, nat.logical));
        let others = rules.iter().filter_map(|it| port_of(reader, *it)?);
        let others = Vec::from_iter(others.filter(|it| *it != port));
        let ports = Vec::from_iter((0..NUMBERS).zip(reader.members(cell::GatewaysOf(nat.router))));
        let mut hairpins = turns_back().is(1);
        if nat.condition.is_none() && !others.is_empty() {
            let is_first = rules.first() == Some(&uuid);
            let served = ports
                .iter()
                .filter(|it| it.1 == port || is_first && !others.contains(&it.1));
            hairpins = hairpins & Expr::any(served.map(|it| number().is(u128::from(it.0))));
        }
        Some(Gateway {
            name: Arc::clone(&reader.read(cell::RouterPort(port))?.name),
            hairpins,
            number: ports.iter().find(|it| it.1 == port).map_or(0, |it| it.0),
        })
    }

    /// Returns the actions for a packet from inside to an address of this port.
    pub(super) fn mark_hairpin(&self) -> Vec<Action> {
        let mut actions = vec![turns_back().set(1u8)];
        actions.extend((self.number > 0).then(|| number().set(self.number)));
        actions
    }
}

/// Like [`gateway_port`], for the UUID of a rule. `None` if that is invalid.
pub(super) fn port_of(reader: &mut Reader<'_>, nat: Uuid) -> Option<Option<Uuid>> {
    let row = reader.read(cell::NatRow(nat)).cloned()?;
    let read = reader.read(cell::Nat(nat)).cloned()?;
    gateway_port(reader, &row, &read).ok()
}

/// Returns the register bits with the position of the gateway port that a hairpin packet is for.
fn number() -> Part {
    Symbol::Reg9.bits(9, 15)
}

/// The values of that register. Further ports count as the first.
const NUMBERS: u8 = 128;
