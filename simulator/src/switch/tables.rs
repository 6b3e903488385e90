//! The flows, groups and meters of one switch, and their changes (OpenFlow 1.5 §6.4, §7.3.4).
//!
//! Invariant: the groups and meters that a flow uses exist. Deleting one deletes these flows.

use std::collections::BTreeMap;

use openflow_rs::{
    ALL_METERS, ALL_TABLES, ANY_GROUP, Action, FlowCommand, FlowMod, FlowRequest, HEADER_LENGTH,
    Match, MatchField, Message, Meter, MeterCommand, MeterMod, PortNo, VERSION,
};

use super::groups::GroupChange;
use super::pool::{EntryId, Held, Needed, Pool};
use super::{FLOW_MOD, GROUP_MOD, Refusal, decode, short};

#[derive(Clone, Default)]
pub(super) struct Tables {
    pub(super) flows: BTreeMap<u8, Held>,
    pub(super) groups: Held,
    pub(super) meters: BTreeMap<u32, Meter>,
}

/// A message that a bundle may contain.
pub(super) enum Change {
    AddFlow(u8, EntryId),
    /// The key is `None` unless the deletion is strict.
    DeleteFlows(Box<(FlowRequest, Option<Vec<u8>>)>),
    Group(GroupChange),
}

impl Change {
    pub(super) fn parse(message: &[u8], pool: &mut Pool) -> Result<Change, Refusal> {
        let body = &message[HEADER_LENGTH..];
        if message[1] == GROUP_MOD {
            return GroupChange::parse(message, pool).map(Change::Group);
        }
        if message[1] == FLOW_MOD
            && let Some(table) = body.get(TABLE_AT)
            && let Some(id) = pool.flows.get(table).and_then(|shelf| shelf.find(body))
        {
            return Ok(Change::AddFlow(*table, id));
        }
        let Message::FlowMod(change) = decode(message)? else {
            let kind = message[1];
            return Err(Refusal::Unsupported(format!("type {kind} in a bundle")));
        };
        let key = [&body[PRIORITY_AT..][..2], &body[MATCH_AT..match_end(body)]].concat();
        let deletion = |key| Ok(Change::DeleteFlows(Box::new((selection(&change), key))));
        match change.command {
            FlowCommand::Add if change.flow.table >= TABLES => Err(BAD_TABLE),
            FlowCommand::Add => {
                let (flow, mut needs) = (&change.flow, Vec::new());
                find_needs(&flow.actions, &mut needs);
                let shelf = pool.flows.entry(flow.table).or_default();
                let id = shelf.add(body, &key, flow.cookie, &needs);
                for needed in needs {
                    pool.users.entry(needed).or_default().push((flow.table, id));
                }
                Ok(Change::AddFlow(flow.table, id))
            }
            FlowCommand::Delete => deletion(None),
            FlowCommand::DeleteStrict => deletion(Some(key)),
            other => Err(Refusal::Unsupported(format!("flow command {other:?}"))),
        }
    }

    /// Returns the table of a change of flows.
    pub(super) fn table(&self) -> Option<u8> {
        match self {
            Change::AddFlow(table, _) => Some(*table),
            Change::DeleteFlows(deletion) => Some(deletion.0.table),
            Change::Group(_) => None,
        }
    }

    /// Returns a header that stands for the message in an error.
    pub(super) fn header(&self, xid: u32) -> Vec<u8> {
        let kind = self.table().map_or(GROUP_MOD, |_| FLOW_MOD);
        [[VERSION, kind, 0, 8], xid.to_be_bytes()].concat()
    }
}

impl Tables {
    /// Applies a change. After a refusal the tables are unchanged.
    pub(super) fn apply(&mut self, change: &Change, pool: &mut Pool) -> Result<(), Refusal> {
        match change {
            Change::AddFlow(table, id) => {
                let shelf = &pool.flows[table];
                for needed in &shelf.entry(*id).needs {
                    match needed {
                        Needed::Group(id) if self.group(*id, pool).is_none() => {
                            return Err(BAD_OUT_GROUP);
                        }
                        Needed::Meter(id) if !self.meters.contains_key(id) => {
                            return Err(INVALID_METER);
                        }
                        _ => {}
                    }
                }
                self.flows.entry(*table).or_default().put(*id, shelf);
            }
            Change::DeleteFlows(deletion) => {
                for (table, id) in self.select(&deletion.0, deletion.1.as_deref(), pool)? {
                    self.remove_flow(table, id, pool);
                }
            }
            Change::Group(change) => self.change_group(change, pool)?,
        }
        Ok(())
    }

    /// Returns the flows that a request selects. With a key, only flows with that key qualify.
    pub(super) fn select(
        &self,
        request: &FlowRequest,
        key: Option<&[u8]>,
        pool: &Pool,
    ) -> Result<Vec<(u8, EntryId)>, Refusal> {
        if request.out_port != PortNo::ANY {
            return Err(Refusal::Unsupported("flows by output port".to_owned()));
        }
        let tables = match request.table {
            ALL_TABLES => self.flows.range(..),
            table => self.flows.range(table..=table),
        };
        let (mut selected, group) = (Vec::new(), Needed::Group(request.out_group));
        let takes_any_match = key.is_some() || request.matches.is_empty();
        for (table, held) in tables {
            let shelf = &pool.flows[table];
            let is_selected = |id: &EntryId| {
                let entry = shelf.entry(*id);
                (entry.cookie ^ request.cookie) & request.cookie_mask == 0
                    && (request.out_group == ANY_GROUP || entry.needs.contains(&group))
                    && (takes_any_match || is_within(&entry.bytes, &request.matches))
            };
            let with_table = |id| (*table, id);
            match key {
                Some(key) => {
                    let found = shelf.find_key(key).and_then(|key| held.get(key, shelf));
                    selected.extend(found.filter(is_selected).map(with_table));
                }
                None => selected.extend(held.iter(shelf).filter(is_selected).map(with_table)),
            }
        }
        Ok(selected)
    }

    pub(super) fn change_meter(&mut self, change: MeterMod, pool: &Pool) -> Result<(), Refusal> {
        let id = change.meter.id;
        match (change.command, self.meters.contains_key(&id)) {
            (MeterCommand::Add, true) => return Err(METER_EXISTS),
            (MeterCommand::Modify, false) => return Err(UNKNOWN_METER),
            (MeterCommand::Add | MeterCommand::Modify, _) => {
                self.meters.insert(id, change.meter);
            }
            (MeterCommand::Delete, _) => {
                let is_named = |known: &u32, _: &mut Meter| id == ALL_METERS || id == *known;
                let deleted: Vec<_> = self.meters.extract_if(.., is_named).collect();
                for (id, _) in deleted {
                    self.remove_users(Needed::Meter(id), pool);
                }
            }
        }
        Ok(())
    }

    pub(super) fn remove_users(&mut self, needed: Needed, pool: &Pool) {
        for (table, id) in pool.users.get(&needed).into_iter().flatten() {
            self.remove_flow(*table, *id, pool);
        }
    }

    /// Removes a flow if this switch has exactly this entry.
    fn remove_flow(&mut self, table: u8, id: EntryId, pool: &Pool) {
        let shelf = &pool.flows[&table];
        let key = shelf.entry(id).key;
        if let Some(held) = self.flows.get_mut(&table)
            && held.get(key, shelf) == Some(id)
        {
            held.remove(key);
        }
    }
}

/// Returns the offset of the instructions in the body of a flow mod.
pub(super) fn match_end(body: &[u8]) -> usize {
    MATCH_AT + usize::from(short(body, MATCH_AT + 2)).next_multiple_of(8)
}

fn selection(change: &FlowMod) -> FlowRequest {
    FlowRequest {
        table: change.flow.table,
        out_port: change.out_port,
        out_group: change.out_group,
        cookie: change.flow.cookie,
        cookie_mask: change.cookie_mask,
        matches: change.flow.matches.clone(),
    }
}

fn find_needs(actions: &[Action], needs: &mut Vec<Needed>) {
    for action in actions {
        match action {
            Action::Group(id) => needs.push(Needed::Group(*id)),
            Action::Meter(id) => needs.push(Needed::Meter(*id)),
            Action::Clone(inner) | Action::WriteActions(inner) => find_needs(inner, needs),
            _ => {}
        }
    }
}

/// Returns whether the match of a stored flow is at least as specific as `wider`.
fn is_within(body: &[u8], wider: &Match) -> bool {
    let length = u16::try_from(HEADER_LENGTH + body.len()).unwrap_or_default();
    let header = [[VERSION, FLOW_MOD], length.to_be_bytes(), [0; 2], [0; 2]];
    let Ok(Message::FlowMod(added)) = decode(&[header.as_flattened(), body].concat()) else {
        return false;
    };
    wider.iter().all(|wide| {
        let fits = |own: MatchField| {
            own.mask & wide.mask == wide.mask && own.value & wide.mask == wide.value
        };
        added.flow.matches.get(wide.field).is_some_and(fits)
    })
}

/// Number of tables that Open vSwitch offers.
pub(super) const TABLES: u8 = 254;
/// Offsets in the body of a flow mod (`ofp_flow_mod`).
pub(super) const TABLE_AT: usize = 16;
pub(super) const PRIORITY_AT: usize = 22;
pub(super) const MATCH_AT: usize = 40;
/// `OFPBAC_BAD_OUT_GROUP`
const BAD_OUT_GROUP: Refusal = Refusal::Error(2, 9);
/// `OFPBRC_EPERM`: the last table is internal.
const BAD_TABLE: Refusal = Refusal::Error(1, 5);
/// `OFPMMFC_METER_EXISTS`
const METER_EXISTS: Refusal = Refusal::Error(12, 1);
/// `OFPMMFC_INVALID_METER`
const INVALID_METER: Refusal = Refusal::Error(12, 2);
/// `OFPMMFC_UNKNOWN_METER`
const UNKNOWN_METER: Refusal = Refusal::Error(12, 3);
