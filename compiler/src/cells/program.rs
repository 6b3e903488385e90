//! Connects the generic [engine](crate::engine) to weft's [table of cells](crate::cells::cell).
//!
//! The engine knows no particular cell. This file implements its `Program` trait, and generates
//! from the table a `match` that calls the right function for each kind of cell.

use uuid::Uuid;

use crate::cells::cell::{Context, Contribution, Key, Member, Reader, Value, table};
use crate::diagnostic::Diagnostic;
use crate::edge::{gateway_port, holder};
use crate::engine::{CellId, Column, Consequence, Kind, Program, Upkeep};
use crate::guest::dns;
use crate::guest::{advertisement, dhcp};
use crate::network::topology::{
    claims, domain, enrolment, external, flood, localnet, localport, named_sets, neighbour, place,
    residence, router_port, row, switch_port, unserved,
};
use crate::network::unit;
use crate::policy::{acl, identity, mirror, qos};
use crate::routing::{forwarding_group, host_route, nat, next_hop, route, router_policy};
use crate::service::balancer;
use crate::tunnel::direct;

impl Program for Context {
    type Key = Key;
    type Subject = Uuid;
    type Value = Value;
    type Member = Member;
    type Contribution = Contribution;
    type Diagnostic = Diagnostic;

    const LEVELS: usize = Key::ROWS;

    fn level(key: &Key) -> usize {
        key.row()
    }

    fn kind(key: &Key) -> Kind {
        key.kind()
    }

    fn subject(key: &Key) -> Option<Uuid> {
        key.subject()
    }

    fn upkeep(key: &Key) -> Upkeep {
        key.upkeep()
    }

    fn arbiter(relation: &Key) -> Option<Key> {
        claims::contest_of(relation)
    }

    fn column(key: &Key) -> Column<Context> {
        key.column()
    }

    fn compute(reader: &mut Reader<'_>, key: &Key) -> Option<Value> {
        compute(reader, key)
    }

    fn contribute(
        &mut self,
        contribution: &Contribution,
        is_added: bool,
    ) -> Vec<Consequence<Context>> {
        self.change(contribution, is_added)
    }

    fn replaced(&mut self, cell: (CellId, &Key), old: Option<&Value>, new: Option<&Value>) {
        self.replace(cell, old, new);
    }
}

macro_rules! define_compute {
    ($(
        $(#[$doc:meta])*
        $form:ident $name:ident $(($($field:ident: $type:ty),+))? -> $value:ty $(= $function:path)?;
    )+) => {
        fn compute(reader: &mut Reader<'_>, key: &Key) -> Option<Value> {
            match key {
                $(Key::$name $(($($field),+))? => {
                    call!(reader $name [$($($field)+)?] $($function)?)
                })+
            }
        }
    };
}

/// Calls the function that computes a kind of cell, with the fields of the key as arguments. The
/// function may return the value or an `Option` of it. Kinds without a function yield `None`.
macro_rules! call {
    ($reader:ident $name:ident [$($field:ident)*] $function:path) => {
        Option::from($function($reader $(, Clone::clone($field))*)).map(Value::$name)
    };
    ($reader:ident $name:ident [$($field:ident)*]) => {{
        $(let _ = $field;)*
        None
    }};
}

table!(define_compute);
