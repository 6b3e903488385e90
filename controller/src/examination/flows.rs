//! Compares the flows and groups of a switch with the compiled ones.
//!
//! A difference is called *drift*. The *object* of a flow names what it was compiled for.
//!
//! Must not: rely on the session's list of installed flows. The comparison also checks the session.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use openflow_rs::internal::PackedFlow;
use openflow_rs::{Action, Flow, FlowDesc, Group, MultipartReply};
use rustc_hash::FxHashMap;
use weft_compiler::internal::{Stage, is_address_flow, packed};
use weft_compiler::pipeline::table;
use weft_compiler::{CompiledFlow, CompiledGroup};
use weft_inspect::exam::{Drift, Entry};

use crate::record::Pattern;
use crate::session::is_marker;

/// The entries that a node should have, and the selection to return.
#[derive(Debug, Default)]
pub(crate) struct Compiled {
    /// Each flow with its object, if it has one.
    pub(crate) flows: Vec<(Arc<CompiledFlow>, Option<String>)>,
    pub(crate) groups: BTreeMap<u32, Arc<CompiledGroup>>,
    /// If set, only the entries of this object are returned.
    pub(crate) object: Option<String>,
    pub(crate) is_drift_only: bool,
}

impl Compiled {
    pub(super) fn compare(&self, replies: Vec<MultipartReply>) -> Vec<Entry> {
        let (mut flows, mut groups) = (Vec::new(), Vec::new());
        for reply in replies {
            match reply {
                MultipartReply::Flows(part) => flows.extend(part),
                MultipartReply::Groups(part) => groups.extend(part),
                _ => {}
            }
        }
        let mut entries = self.compare_flows(flows);
        entries.extend(self.compare_groups(groups));
        entries
    }

    fn selects(&self, object: Option<&String>, drift: Option<Drift>) -> bool {
        (drift.is_some() || !self.is_drift_only)
            && (self.object.is_none() || self.object.as_ref() == object)
    }

    fn compare_flows(&self, found: Vec<FlowDesc>) -> Vec<Entry> {
        let mut unseen = FxHashMap::from_iter(self.flows.iter().map(|it| (it.0.key().clone(), it)));
        let mut entries = Vec::new();
        let mut add = |flow: Flow, object: Option<&String>, packets, drift| {
            if self.selects(object, drift) {
                let (stage, order) = (stage_of(flow.table), (flow.table, Reverse(flow.priority)));
                let text = Flow { cookie: 0, ..flow }.to_string();
                entries.push((
                    order,
                    Entry {
                        stage,
                        object: object.cloned(),
                        packets,
                        text,
                        drift,
                    },
                ));
            }
        };
        for entry in found {
            let encoded = PackedFlow::alone(entry.flow.clone()).ok();
            let wanted = encoded.as_ref().and_then(|it| unseen.remove(it.key()));
            let lasts = entry.idle_timeout == 0 && entry.hard_timeout == 0;
            let drift = match wanted.zip(encoded) {
                Some((wanted, found)) if lasts && *packed(&wanted.0) == found => None,
                Some(_) => Some(Drift::Changed),
                // Not compiled, but expected: learnt flows, and those that the session adds for
                // counting connections, for domain names, and as markers.
                None if is_marker(&entry.flow) => None,
                None if table::is_learnt(entry.flow.table) => None,
                None if Pattern::of_entry(&entry.flow).is_some() => None,
                None if is_address_flow(&entry.flow) => None,
                None => Some(Drift::Extra),
            };
            add(
                entry.flow,
                wanted.and_then(|it| it.1.as_ref()),
                entry.stats.packets,
                drift,
            );
        }
        for (flow, object) in unseen.into_values() {
            add(flow.flow(), object.as_ref(), None, Some(Drift::Missing));
        }
        entries.sort_by(|one, two| (one.0, &one.1.text).cmp(&(two.0, &two.1.text)));
        entries.into_iter().map(|it| it.1).collect()
    }

    /// A group belongs to the object of a flow that uses it.
    fn compare_groups(&self, found: Vec<Group>) -> Vec<Entry> {
        let mut objects = BTreeMap::new();
        let is_wanted = |object: &Option<String>| {
            object.is_some() && (self.object.is_none() || *object == self.object)
        };
        for (flow, object) in self.flows.iter().filter(|it| is_wanted(&it.1)) {
            for action in flow.flow().actions {
                if let (Action::Group(id), Some(object)) = (action, object) {
                    objects.insert(id, object);
                }
            }
        }
        let mut all = BTreeMap::from_iter(
            self.groups
                .iter()
                .map(|(id, it)| (*id, (it.group(), Some(Drift::Missing)))),
        );
        for group in found.into_iter().map(Group::canonical) {
            let drift = match all.get(&group.id) {
                Some((wanted, _)) => (*wanted != group).then_some(Drift::Changed),
                None => Some(Drift::Extra),
            };
            all.insert(group.id, (group, drift));
        }
        let entries = all.into_iter().filter_map(|(id, (group, drift))| {
            let object = objects.get(&id).copied();
            self.selects(object, drift).then(|| Entry {
                stage: "group".to_owned(),
                object: object.cloned(),
                packets: None,
                text: group.to_string(),
                drift,
            })
        });
        entries.collect()
    }
}

fn stage_of(number: u8) -> String {
    let stages = Stage::ALL.iter().map(|it| (it.table(), it.name()));
    let mut tables = stages.chain(table::ALL.iter().map(|it| (it.id, it.name)));
    tables
        .find(|it| it.0.get() == number)
        .map_or_else(|| format!("table_{number}"), |it| it.1.to_owned())
}

#[cfg(test)]
mod tests {
    use openflow_rs::FlowStats;

    use super::*;

    #[test]
    fn missing_changed_and_extra_flows_are_drift_and_learned_ones_are_not() {
        let flow = |table: u8, port: u8| {
            format!("table={table} actions=output:{port}")
                .parse()
                .unwrap()
        };
        let flows =
            [1, 2, 3, 4].map(|table| (Arc::new(CompiledFlow::new(flow(table, 1)).unwrap()), None));
        let found = [
            (1, 1, 0),
            (2, 9, 0),
            (3, 1, 60),
            (5, 1, 0),
            (table::AFFINITY.get(), 1, 60),
        ];
        let found = found.map(|(table, port, hard_timeout)| FlowDesc {
            flow: flow(table, port),
            idle_timeout: 0,
            hard_timeout,
            flags: 0,
            importance: 0,
            stats: FlowStats::default(),
        });
        let compiled = Compiled {
            flows: flows.into(),
            is_drift_only: true,
            ..Compiled::default()
        };
        let drift = Vec::from_iter(
            compiled
                .compare_flows(found.into())
                .iter()
                .map(|it| it.drift),
        );
        assert_eq!(
            drift,
            [Drift::Changed, Drift::Changed, Drift::Missing, Drift::Extra].map(Some)
        );
    }
}
