//! Stores what each node has last reported, for a controller that starts while the node is
//! [silent](super::silent).
//!
//! A *record* is JSON in `NB_Global.external_ids`, under the key `weft-node:NAME`. Replicas on
//! Kubernetes keep none: their database ends with them, and the API server has these facts.
//!
//! Must not: write a record again because a client has changed it. Two controllers that share a
//! database by mistake would never stop.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use weft_compiler::NodeName;
use weft_compiler::internal::Update;
use weft_ovsdb::Operation;
use weft_schema::Table as _;
use weft_schema::nb::NbGlobal;

use super::Cluster;
use crate::chassis::Offer;
use crate::external_ids::set_keys;
use crate::nodes::Keeper;
use crate::northbound::NODE_RECORD;

/// The facts of a node that the flows of other nodes, and the southbound view, depend on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) system_id: Option<String>,
    pub(super) encap_ip: IpAddr,
    pub(super) underlay_mtu: u16,
    pub(super) offer: Offer,
    /// Its ports whose rows request no node, or request it as the target of a migration. Each has
    /// its incarnation.
    pub(super) ports: BTreeMap<String, Option<String>>,
    /// The localports that it has an interface for.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) localports: BTreeSet<String>,
}

/// The records that may have to be written.
#[derive(Debug, Default)]
pub(super) struct Memory {
    dirty: BTreeSet<NodeName>,
    /// True once the records of nodes that left while no controller ran were looked for.
    is_swept: bool,
}

impl Memory {
    pub(super) fn mark_dirty(&mut self, node: &NodeName) {
        self.dirty.insert(node.clone());
    }
}

impl Cluster {
    /// Replaces what a node offers, and passes its dead networks to the compiler.
    pub(super) fn set_offer(&mut self, node: &NodeName, offer: Offer) {
        let Some(member) = self.members.get_mut(node) else {
            return;
        };
        let dead = offer.dead_networks.clone();
        let before = member.offer.replace(offer).unwrap_or_default();
        if before.dead_networks != dead {
            let update = Update::DeadNetworks(node.clone(), dead);
            self.compilations.push(update);
        }
        self.memory.mark_dirty(node);
    }

    /// Returns the stored record of a node. `None` if it is missing or damaged.
    pub(super) fn recall(&self, node: &NodeName) -> Option<Record> {
        serde_json::from_str(self.northbound.global_ids()?.get(&key(node))?).ok()
    }

    /// Returns the operation that updates the records of dirty nodes, until the row has them.
    pub(super) fn write_records(&mut self) -> Option<Operation> {
        let stored = self
            .northbound
            .global_ids()
            .filter(|_| self.start.has_stopped_waiting)?;
        if !std::mem::replace(&mut self.memory.is_swept, true) {
            let names = stored.keys().filter_map(|it| it.strip_prefix(NODE_RECORD));
            self.memory.dirty.extend(names.map(NodeName::from));
        }
        let mut changed = Vec::new();
        for node in std::mem::take(&mut self.memory.dirty) {
            let (key, record) = (key(&node), self.record(&node));
            let text = record.and_then(|it| serde_json::to_string(&it).ok());
            let is_silent = text.is_none() && self.has_member(&node);
            if !is_silent && stored.get(&key) != text.as_ref() {
                changed.push((key, text));
                self.memory.dirty.insert(node);
            }
        }
        (!changed.is_empty()).then(|| set_keys(NbGlobal::NAME, Vec::new(), changed))
    }

    /// Returns `None` unless the node has reported, and is trusted.
    fn record(&self, node: &NodeName) -> Option<Record> {
        let member = self.members.get(node);
        let member = member.filter(|it| it.is_trusted && it.spec.charge == Keeper::Alone)?;
        let (facts, offer) = (member.facts.as_ref()?, member.offer.clone()?);
        let ports = self
            .bound
            .on_node(&self.ports.table, node)
            .chain(self.targets.on_node(&self.ports.table, node));
        let ports = ports.filter_map(|(port, _)| {
            let terms = self.ports.terms(port);
            let terms = terms.filter(|it| it.requested_chassis.is_none() || it.has_target(node))?;
            Some((
                port.to_string(),
                terms.version.as_deref().map(str::to_owned),
            ))
        });
        let localports = self.localports.iter();
        let localports = localports.filter(|(_, interfaces)| interfaces.contains_key(node));
        let system_id = facts.system_id.as_deref().filter(|it| it.len() <= ID_MAX);
        Some(Record {
            system_id: system_id.map(str::to_owned),
            encap_ip: facts.encap_ip?,
            underlay_mtu: facts.underlay_mtu,
            offer,
            ports: ports.collect(),
            localports: localports.map(|(port, _)| port.to_string()).collect(),
        })
    }
}

fn key(node: &NodeName) -> String {
    format!("{NODE_RECORD}{node}")
}

/// Longest `system-id` in a record, in bytes.
const ID_MAX: usize = 255;
