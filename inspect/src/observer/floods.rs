//! Finds the ports that send more DHCP or DNS requests than their meters pass.

use std::collections::{BTreeMap, BTreeSet};

use weft_compiler::NodeName;

use super::Observer;
use crate::directory::name_of;

/// Requests that the meters of a switch have dropped, by OpenFlow port. Omits ports without any.
pub type DroppedRequests = BTreeMap<u16, u64>;

#[derive(Debug, Default)]
pub(super) struct Floods {
    /// `None` before the first counters, which are only the base.
    dropped: Option<DroppedRequests>,
    /// The ports with more drops in the last counters than in those before.
    ports: BTreeSet<u16>,
}

/// Takes the dropped requests of a node, which are read with its counters.
pub fn dropped_requests(observer: &mut Observer, node: &NodeName, dropped: DroppedRequests) {
    let Some(floods) = observer.nodes.get_mut(node).map(|it| &mut it.floods) else {
        return;
    };
    if let Some(before) = &floods.dropped {
        let risen = dropped.iter();
        let risen = risen.filter(|(port, now)| before.get(port).is_none_or(|it| it < now));
        floods.ports = risen.map(|it| *it.0).collect();
    }
    floods.dropped = Some(dropped);
}

impl Observer {
    /// Returns each flooding port as `PORT on NODE`.
    pub(super) fn flooding_ports(&self) -> BTreeSet<String> {
        let nodes = self.nodes.iter();
        let nodes =
            nodes.filter(|(_, it)| !it.floods.ports.is_empty() && !it.drop_rates.is_empty());
        let nodes = BTreeMap::from_iter(nodes.map(|(name, it)| (name, &it.floods.ports)));
        if nodes.is_empty() {
            return BTreeSet::new();
        }
        let bindings = self.directory.by_name.bindings();
        let names = bindings.filter_map(|(port, binding)| {
            nodes.get(&binding.node)?.get(&binding.ofport.get())?;
            let name = name_of(self.directory.port(port)?);
            Some(format!("{name} on {}", binding.node))
        });
        names.collect()
    }
}
