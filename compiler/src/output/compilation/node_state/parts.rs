//! Combines the `conjunction` actions of flows that have the same match.
//!
//! A flow with such an action (a *part*) serves one clause of a conjunctive match (ovs-fields(7)).
//! For example, if 100 ACLs name the same address, the flow for that address needs 100 parts. A
//! switch holds only one flow for each match and priority, so they have to be combined.
//!
//! A flow also has a maximum size. So very many parts are divided among flows that match the same
//! packets. Their matches differ only in which bits of `metadata` they test, and these bits are
//! always 0. Open vSwitch evaluates all of these flows.
//!
//! Invariant: adding or removing a part changes one flow, unless the number of flows doubles or
//! halves.

use std::sync::Arc;

use openflow_rs::{Action, Field, Flow, Match};

use crate::output::compilation::CompiledFlow;

/// Returns flows that together have all `conjunction` actions of `flows`, which have the same key.
pub(super) fn combined<'a>(
    flows: impl Iterator<Item = &'a Arc<CompiledFlow>>,
) -> Vec<Arc<CompiledFlow>> {
    let mut flows = flows.peekable();
    let Some(first) = flows.peek().map(|it| it.flow()) else {
        return Vec::new();
    };
    let mut parts: Vec<(u32, u8, u8)> = Vec::new();
    for action in flows.flat_map(|flow| flow.packed.actions()) {
        if let Action::Conjunction { id, clause, n } = action {
            parts.push((id, clause, n));
        }
    }
    parts.sort_unstable();
    parts.dedup();
    let mut bits = parts
        .len()
        .div_ceil(USUAL_PARTS)
        .next_power_of_two()
        .ilog2();
    loop {
        if let Some(flows) = divided(&first, &parts, bits) {
            return flows;
        }
        bits = bits.saturating_add(1);
    }
}

/// Divides the parts among 2 to the power of `bits` flows. Returns `None` if one of them gets too
/// long.
fn divided(first: &Flow, parts: &[(u32, u8, u8)], bits: u32) -> Option<Vec<Arc<CompiledFlow>>> {
    let mut shares = vec![Vec::new(); 1usize.checked_shl(bits).unwrap_or(1)];
    for (id, clause, n) in parts.iter().copied() {
        // Multiplication spreads numbers that follow each other.
        let spread = id.wrapping_mul(0x9e37_79b1);
        let share = spread.checked_shr(u32::BITS - bits).unwrap_or(0);
        let share = usize::try_from(share).ok();
        if let Some(share) = share.and_then(|share| shares.get_mut(share)) {
            share.push(Action::Conjunction { id, clause, n });
        }
    }
    if shares.iter().any(|parts| parts.len() > MAX_PARTS) {
        return None;
    }
    let shares = (0u32..).zip(shares).filter(|(_, parts)| !parts.is_empty());
    let flow = |(number, actions)| {
        let matches = variant(&first.matches, number);
        let flow = CompiledFlow::new(Flow {
            matches,
            actions,
            ..first.clone()
        });
        flow.ok().map(Arc::new)
    };
    Some(shares.filter_map(flow).collect())
}

/// Returns a match for the same packets as `matches`. Each `number` gives another mask for
/// `metadata`, so the switch stores a separate flow for it.
fn variant(matches: &Match, number: u32) -> Match {
    let differing = u128::from(number) << KEY_BITS;
    let (value, mask) = matches
        .get(Field::Metadata)
        .map_or((0, 0), |key| (key.value, key.mask));
    let others = matches
        .iter()
        .filter(|entry| entry.field != Field::Metadata);
    others
        .copied()
        .collect::<Match>()
        .masked(Field::Metadata, value, mask ^ differing)
}

/// Bits of `metadata` that may differ from 0.
const KEY_BITS: u32 = 32;
/// Average number of parts of a flow, if there are more than that.
const USUAL_PARTS: usize = 1_000;
/// Maximum number of parts of a flow. They have 16 bytes each, and a message has at most 64 KiB.
pub(crate) const MAX_PARTS: usize = 4_000;
