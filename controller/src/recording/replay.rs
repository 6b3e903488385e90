//! Replays a recording: each session gets the recorded events, and must return the recorded
//! effects.
//!
//! A *recording* has one JSON line for each event (`recording.rs`). Each node has two sessions,
//! which are pure state machines: `Chassis` for OVSDB, and `Session` for OpenFlow.

use std::collections::BTreeMap;
use std::io::BufRead;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openflow_rs::Message;
use serde::Deserialize;
use serde_json::Value;
use weft_compiler::internal::{DirectiveKey, NodeLayers, Watch};
use weft_compiler::{CompiledFlow, CompiledGroup, CompiledMeter, Ofport};
use weft_ovsdb::{Row, RowChange, TableSchema};
use weft_schema::Table;
use weft_schema::internal::encryption::Step;
use weft_schema::internal::holder::{AnyInterface, InterfaceBfd};
use weft_schema::internal::mirror::Tunnel;
use weft_schema::vswitch::{Bridge, Controller, FlowTable, Interface, Manager, OpenVSwitch, Port};

use super::entries::{Recorded as _, read_layers};
use super::format::{self, Change, Delivered, Hex, Line, OpenflowEvent, OvsdbEvent, Side};
use super::{chassis_effect, session_effect};
use crate::chassis::{self, Answer, Chassis, Configuration};
use crate::mailbox::{Delivery, Directives};
use crate::nodes::ControllerTarget;
use crate::session::{self, Session};

/// A replay differs from its recording.
#[derive(Debug, thiserror::Error)]
#[error("line {line} of the recording: {what}")]
pub struct Difference {
    /// Line number, from 1.
    pub line: usize,
    /// The recorded and the actual effects, or why the line is invalid.
    pub what: String,
}

/// Replays a recording. Returns the number of events.
///
/// # Errors
/// The first line that is invalid, or has other effects now.
pub fn replay(recording: impl BufRead) -> Result<usize, Difference> {
    let mut sessions: BTreeMap<_, Player> = BTreeMap::new();
    let began = Instant::now();
    let mut played = 0;
    for (index, line) in recording.lines().enumerate() {
        let line_number = index.saturating_add(1);
        let fault = |what: String| Difference {
            line: line_number,
            what,
        };
        let line = line.map_err(|error| fault(error.to_string()))?;
        let Line {
            at,
            effects: expected,
            event,
            life,
            node,
            side,
        } = serde_json::from_str::<Line<Value>>(&line).map_err(|error| fault(error.to_string()))?;
        let now = began
            .checked_add(Duration::from_nanos(at))
            .ok_or_else(|| fault("the time \"at\" is too large".to_owned()))?;
        let name = (node, life, side);
        let effects = match sessions.get_mut(&name) {
            None => {
                sessions.insert(name, Player::begin(side, &event, now).map_err(fault)?);
                Vec::new()
            }
            Some(player) => player.play(&event, now).map_err(fault)?,
        };
        if effects != expected {
            let text = |effects: Vec<Value>| Value::from(effects).to_string();
            return Err(fault(format!(
                "{event} has other effects now:\n recorded {}\n now      {}",
                text(expected),
                text(effects)
            )));
        }
        played = line_number;
    }
    Ok(played)
}

enum Player {
    Ovsdb(Box<Chassis>),
    /// With its latest layers (flows that nodes share), because a line has only their differences.
    Openflow(Box<Session>, Arc<NodeLayers>),
}

impl Player {
    fn begin(side: Side, event: &Value, now: Instant) -> Result<Player, String> {
        let missing = || Err("the first line of a session must have \"began\"".to_owned());
        if side == Side::Openflow {
            let OpenflowEvent::Began {
                probe_ms,
                term,
                turns,
            } = decode(event)?
            else {
                return missing();
            };
            let mut session = Session::new(Duration::from_millis(probe_ms), term, now);
            if turns {
                session.take_turns();
            }
            return Ok(Player::Openflow(Box::new(session), Arc::default()));
        }
        let OvsdbEvent::Began {
            encap_ip,
            meeting,
            prefix_tables,
            term,
        } = decode(event)?
        else {
            return missing();
        };
        let meeting = meeting.map(|(target, port, manager)| ControllerTarget {
            target,
            port,
            manager,
        });
        let mut configuration = Configuration::new(encap_ip, meeting);
        (configuration.prefix_tables, configuration.term) = (prefix_tables, term);
        Ok(Player::Ovsdb(Box::new(Chassis::new(configuration))))
    }

    fn play(&mut self, event: &Value, now: Instant) -> Result<Vec<Value>, String> {
        match self {
            Player::Ovsdb(chassis) => {
                let effects = match chassis_event(decode(event)?, chassis)? {
                    Some(event) => chassis.handle(event, now),
                    None => Vec::new(),
                };
                Ok(effects.iter().map(chassis_effect).collect())
            }
            Player::Openflow(session, layers) => {
                let effects = session
                    .step(session_event(decode(event)?, layers)?, now)
                    .effects;
                Ok(effects.iter().map(session_effect).collect())
            }
        }
    }
}

fn decode<'a, E: Deserialize<'a>>(event: &'a Value) -> Result<E, String> {
    E::deserialize(event)
        .map_err(|error| format!("{event} is not an event of this session: {error}"))
}

fn session_event(
    event: OpenflowEvent,
    layers: &mut Arc<NodeLayers>,
) -> Result<session::Event, String> {
    Ok(match event {
        OpenflowEvent::Began { .. } => return Err(BEGAN_TWICE.to_owned()),
        OpenflowEvent::Connected => session::Event::Connected,
        OpenflowEvent::Disconnected => session::Event::Disconnected,
        OpenflowEvent::Tick => session::Event::Tick,
        OpenflowEvent::Delivered(it) => session::Event::Delivered(delivery(*it, layers)?),
        OpenflowEvent::Said(Hex(bytes)) => {
            let xid = bytes.get(4..8).and_then(|xid| xid.try_into().ok());
            let xid = u32::from_be_bytes(xid.ok_or("a message without a header")?);
            match Message::decode(&bytes).map_err(|error| error.to_string()) {
                Ok((_, message)) => session::Event::Received { xid, message },
                Err(error) => session::Event::Garbled { xid, error },
            }
        }
    })
}

fn delivery(delivered: Delivered, layers: &mut Arc<NodeLayers>) -> Result<Delivery, String> {
    let mut delivery = Delivery {
        generation: delivered.generation,
        has_turn: delivered.turn,
        has_taps: delivered.taps,
        is_taking: delivered.taking,
        reused: delivered.reused.into_iter().collect(),
        recovered: delivered.recovered.into_iter().collect(),
        was_absent: delivered.absent,
        reads_record: delivered.reads_record,
        ..Delivery::default()
    };
    if let Some(directives) = delivered.directives {
        let all = delivery.directives.insert(Directives::new());
        for (subject, form) in directives {
            let invalid = || format!("the directive {subject:?} is invalid");
            let directive = form
                .map(|it| it.directive().ok_or_else(invalid))
                .transpose()?;
            all.insert(
                DirectiveKey::Subject(subject.into()),
                directive.map(Arc::new),
            );
        }
    }
    for flow in delivered.flows.iter().chain(&delivered.gone) {
        delivery.flows.extend([CompiledFlow::read(flow)?]);
    }
    for group in &delivered.groups {
        delivery.groups.extend([CompiledGroup::read(group)?]);
    }
    if let Some(latest) = &delivered.layers {
        *layers = Arc::new(read_layers(layers, latest)?);
        delivery.layers = Some(Arc::clone(layers));
    }
    for (id, is_wanted) in delivered.meters {
        let meter = match delivered.bandwidths.iter().find(|it| it.0 == id) {
            Some((_, rate, burst)) => weft_compiler::internal::bandwidth_meter(id, *rate, *burst),
            None => CompiledMeter::numbered(id),
        };
        let meter = || meter.ok_or(format!("there is no meter {id}"));
        let meter = is_wanted.then(meter).transpose()?;
        delivery.meters.insert(id, meter.map(Arc::new));
    }
    for zone in delivered.stale_zones {
        let zone = Ofport::new(zone).ok_or_else(|| format!("{zone} is not a port"))?;
        delivery.stale_zones.insert(zone);
    }
    for flush in &delivered.inherited {
        delivery.inherited.insert(flush.flush()?);
    }
    Ok(delivery)
}

/// Returns `None` for watches, mirrors or a step, which it passes to the chassis itself.
fn chassis_event(
    event: OvsdbEvent,
    chassis: &mut Chassis,
) -> Result<Option<chassis::Event>, String> {
    use chassis::Event::{Answers, Believed, Database, Localnets, Tick, TransactionEnded};
    use weft_ovsdb::Event::{Changes, Disconnected, Snapshot};
    let rows = |changes: Vec<Change>| changes.into_iter().map(row).collect::<Result<_, _>>();
    let answer = |it: format::Answer| Answer {
        port: it.port.into(),
        mac: it.mac,
        addresses: it.addresses,
        gateways: it.gateways,
        further: it.further,
        peers: it.peers,
        mtu: it.mtu,
        installed_ms: it.installed_ms,
    };
    Ok(Some(match event {
        OvsdbEvent::Began { .. } => return Err(BEGAN_TWICE.to_owned()),
        OvsdbEvent::Step(word) => {
            chassis.set_step(Step::of(&word));
            return Ok(None);
        }
        OvsdbEvent::Mirrors(all) => {
            let all = all.into_iter().map(|(is_erspan, remote, key)| Tunnel {
                is_erspan,
                remote,
                key,
            });
            chassis.set_mirrors(Arc::new(all.collect()));
            return Ok(None);
        }
        OvsdbEvent::Watches(all) => {
            let all = all.into_iter().map(|(gateway, number, ms)| {
                let interval = ms.map(Duration::from_millis);
                (gateway.into(), Watch { number, interval })
            });
            chassis.set_watches(Arc::new(all.collect()));
            return Ok(None);
        }
        OvsdbEvent::Snapshot(changes) => Database(Snapshot(rows(changes)?)),
        OvsdbEvent::Changes(changes) => Database(Changes(rows(changes)?)),
        OvsdbEvent::Disconnected(reason) => Database(Disconnected { reason }),
        OvsdbEvent::Answers(all) => {
            let all = all.into_iter().map(|(row, it)| (row, it.map(answer)));
            Answers(all.collect())
        }
        OvsdbEvent::Localnets(all) => {
            let all = all.into_iter().map(|it| (it.0.into(), it.1.into()));
            Localnets(Arc::new(all.collect()))
        }
        OvsdbEvent::Believed(is) => Believed(is),
        OvsdbEvent::Ended(error) => TransactionEnded(error.map_or(Ok(()), Err)),
        OvsdbEvent::Tick => Tick,
    }))
}

fn row((table, uuid, row): Change) -> Result<RowChange, String> {
    let row = match row {
        Value::Null => None,
        row => Some(Row::from_json(&row, &schema(&table)?).map_err(|error| error.to_string())?),
    };
    let (table, row) = (table.into(), row.map(Arc::new));
    Ok(RowChange { table, uuid, row })
}

fn schema(table: &str) -> Result<TableSchema, String> {
    Ok(match table {
        Bridge::NAME => Bridge::schema(),
        Controller::NAME => Controller::schema(),
        FlowTable::NAME => FlowTable::schema(),
        Interface::NAME => {
            let mut schema = Interface::schema();
            schema.columns.extend(InterfaceBfd::schema().columns);
            schema.columns.extend(AnyInterface::schema().columns);
            schema
        }
        Manager::NAME => Manager::schema(),
        OpenVSwitch::NAME => OpenVSwitch::schema(),
        Port::NAME => Port::schema(),
        _ => return Err(format!("table {table} is not monitored")),
    })
}

const BEGAN_TWICE: &str = "only the first line of a session may have \"began\"";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_reads_every_monitored_column() {
        for monitored in Chassis::monitored() {
            let schema = schema(&monitored.table).unwrap();
            for column in monitored.columns.unwrap() {
                let table = &monitored.table;
                assert!(schema.columns.contains_key(&column), "{table}: {column}");
            }
        }
    }
}
