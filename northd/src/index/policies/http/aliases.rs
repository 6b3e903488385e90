//! Reports HTTP rules that name one port differently, such as `http` and `web` for 8080.
//!
//! These rules do not add up. Their combination would need the pods that give both names one
//! number, and every pair of names would take room in the plan, although few pods have such a pair.
//!
//! Must not: change the plan. It would then depend on pods.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::scope::{Exhausted, Scope, Steps};
use super::source::Source;
use crate::diagnostic::{Diagnostic, IGNORED};
use crate::index::objects::protocol::Protocol;
use crate::index::policies::Selectors;
use crate::index::policies::named_ports::NamedPorts;

/// Returns the port names of a scope, by the numbers that its receiving pods give them.
pub(super) fn names_by_number(
    scope: &Scope,
    selectors: &Selectors,
    named_ports: &NamedPorts,
) -> BTreeMap<u16, BTreeSet<String>> {
    let mut all: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for name in scope.names() {
        let receivers = scope.receivers();
        let receivers = receivers.iter().filter_map(|it| selectors.get(it));
        let ports = receivers.flat_map(|it| named_ports.numbers(*it, (Some(Protocol::Tcp), name)));
        for number in ports.flat_map(|it| it.numbers) {
            all.entry(number).or_default().insert(name.to_owned());
        }
    }
    all
}

/// Compares each of `sources` from the place `first` with the earlier ones. Returns at most one
/// problem for each.
pub(super) fn problems(
    sources: &[Arc<Source>],
    first: usize,
    mut steps: Steps,
) -> Vec<(Arc<Source>, Diagnostic)> {
    let named = sources.iter().enumerate();
    let named = Vec::from_iter(named.filter(|it| !it.1.names.is_empty()));
    let own = named.iter().filter(|it| it.0 >= first);
    let found = own.filter_map(|&(at, source)| {
        let earlier = named.iter().take_while(|it| it.0 < at);
        let messages = earlier.map_while(|it| compare(source, it.1, &mut steps).ok());
        let message = messages.flatten().next()?;
        Some((Arc::clone(source), source.problem(message)))
    });
    found.collect()
}

/// Returns a message if both rules may match a connection only by different names.
fn compare(own: &Source, other: &Source, steps: &mut Steps) -> Result<Option<String>, Exhausted> {
    steps.take(own.names.len(), 1)?;
    let alias = own.names.iter().find_map(|(number, names)| {
        let others = other.names.get(number).filter(|it| it.is_disjoint(names))?;
        let adds_up = own.scope.has_number(*number) || other.scope.has_number(*number);
        (!adds_up).then_some((number, names.first()?, others.first()?))
    });
    let Some((number, name, alias)) = alias else {
        return Ok(None);
    };
    let overlap = (own.scope.on_all_ports()).and(&other.scope.on_all_ports(), steps)?;
    let other = &other.rule.name;
    Ok((overlap.scope.is_some() || overlap.is_partial).then(|| format!(
        "calls port {number} \"{name}\", and {other} calls it \"{alias}\"; in a pod with both names, only one rule applies, and the other cannot add to it{IGNORED} there; write the same name or the number in both"
    )))
}
