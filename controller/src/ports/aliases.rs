//! Further values of `iface-id` by which interfaces claim a port: `options:weft-iface-ids`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Aliases {
    of_port: BTreeMap<Arc<str>, Vec<Arc<str>>>,
    /// Each alias with a port that lists it.
    ports: BTreeSet<(Arc<str>, Arc<str>)>,
}

impl Aliases {
    /// Replaces the aliases of a port. Returns the old and the new ones, if they differ.
    pub(super) fn set(&mut self, port: &Arc<str>, aliases: Vec<Arc<str>>) -> Vec<Arc<str>> {
        if self.of(port) == aliases {
            return Vec::new();
        }
        let mut changed = self.of_port.remove(port).unwrap_or_default();
        for alias in &changed {
            self.ports.remove(&(Arc::clone(alias), Arc::clone(port)));
        }
        for alias in &aliases {
            self.ports.insert((Arc::clone(alias), Arc::clone(port)));
        }
        changed.extend_from_slice(&aliases);
        if !aliases.is_empty() {
            self.of_port.insert(Arc::clone(port), aliases);
        }
        changed
    }

    pub(super) fn of(&self, port: &str) -> &[Arc<str>] {
        self.of_port.get(port).map_or(&[], Vec::as_slice)
    }

    /// Returns the ports that list an alias, sorted. The first one has it.
    pub(super) fn ports_with(&self, alias: &Arc<str>) -> impl Iterator<Item = &Arc<str>> {
        let first = (!self.ports.is_empty()).then(|| (Arc::clone(alias), Arc::from("")));
        let pairs = first.into_iter().flat_map(|it| self.ports.range(it..));
        let listed = pairs.take_while(move |(it, _)| it == alias);
        listed.map(|(_, port)| port)
    }
}
