//! Replays a recording: each session gets the recorded events, and must return the recorded effects.
//!
//! Must not: need anything but the recording.
#![allow(
    clippy::indexing_slicing,
    reason = "only JSON values are indexed, which return null for missing entries"
)]

use std::collections::BTreeMap;
use std::io::BufRead;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::Message;
use serde_json::Value;
use uuid::Uuid;
use weft_compiler::internal::NodeLayers;
use weft_compiler::{CompiledFlow, CompiledGroup, CompiledMeter, Ofport};
use weft_ovsdb::{Row, RowChange, TableSchema};
use weft_schema::Table;
use weft_schema::vswitch::{Bridge, Controller, FlowTable, Interface, OpenVSwitch, Port};

use super::entries::{Recorded as _, read_layers};
use super::{chassis_effect, session_effect};
use crate::chassis::{self, Answer, Chassis, Configuration};
use crate::mailbox::Delivery;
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
    let mut sessions: BTreeMap<String, Player> = BTreeMap::new();
    let began = Instant::now();
    let mut played = 0;
    for (index, line) in recording.lines().enumerate() {
        let line_number = index.saturating_add(1);
        let fault = |what: String| Difference {
            line: line_number,
            what,
        };
        let line = line.map_err(|error| fault(error.to_string()))?;
        let line: Value = serde_json::from_str(&line).map_err(|error| fault(error.to_string()))?;
        let at = line["at"]
            .as_u64()
            .ok_or_else(|| fault("no time \"at\"".to_owned()))?;
        let now = began
            .checked_add(Duration::from_nanos(at))
            .ok_or_else(|| fault("the time \"at\" is too large".to_owned()))?;
        let name = format!("{} {} {}", line["node"], line["life"], line["side"]);
        let event = &line["event"];
        let effects = match sessions.get_mut(&name) {
            None => {
                let player = Player::begin(&line["side"], event, now).map_err(fault)?;
                sessions.insert(name, player);
                Vec::new()
            }
            Some(player) => player.play(event, now).map_err(fault)?,
        };
        let expected = line["effects"].as_array().cloned().unwrap_or_default();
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
    /// With the layers of its last delivery.
    Openflow(Box<Session>, Arc<NodeLayers>),
}

impl Player {
    fn begin(side: &Value, event: &Value, now: Instant) -> Result<Player, String> {
        let began = event
            .get("began")
            .ok_or("the first line of a session must have \"began\"")?;
        match side.as_str() {
            Some("openflow") => {
                let probe = Duration::from_millis(number(&began["probe_ms"])?);
                let mut session = Session::new(probe, began["term"].as_u64(), now);
                if began["turns"] == true {
                    session.take_turns();
                }
                Ok(Player::Openflow(Box::new(session), Arc::default()))
            }
            Some("ovsdb") => {
                let encap_ip = match &began["encap_ip"] {
                    Value::Null => None,
                    ip => Some(
                        text(ip)?
                            .parse()
                            .map_err(|_| format!("{ip} is not an address"))?,
                    ),
                };
                let meeting = match &began["meeting"] {
                    Value::Null => None,
                    meeting => Some(ControllerTarget {
                        target: meeting[0].as_str().map(str::to_owned),
                        port: number(&meeting[1])?,
                        manager: meeting[2].as_u64().and_then(|port| port.try_into().ok()),
                    }),
                };
                let mut configuration = Configuration::new(encap_ip, meeting);
                let tables = list(&began["prefix_tables"])?.iter().map(number);
                configuration.prefix_tables = tables.collect::<Result<_, _>>()?;
                configuration.term = began["term"].as_u64();
                Ok(Player::Ovsdb(Box::new(Chassis::new(configuration))))
            }
            _ => Err(format!("{side} is not a valid side")),
        }
    }

    fn play(&mut self, event: &Value, now: Instant) -> Result<Vec<Value>, String> {
        match self {
            Player::Ovsdb(chassis) => {
                let effects = chassis.handle(chassis_event(event)?, now);
                Ok(effects.iter().map(chassis_effect).collect())
            }
            Player::Openflow(session, layers) => {
                let effects = session.handle(session_event(event, layers)?, now);
                Ok(effects.iter().map(session_effect).collect())
            }
        }
    }
}

fn session_event(event: &Value, layers: &mut Arc<NodeLayers>) -> Result<session::Event, String> {
    match event.as_str() {
        Some("connected") => return Ok(session::Event::Connected),
        Some("disconnected") => return Ok(session::Event::Disconnected),
        Some("tick") => return Ok(session::Event::Tick),
        _ => {}
    }
    if let Some(message) = event.get("said") {
        let bytes = bytes(message)?;
        let xid = bytes.get(4..8).and_then(|xid| xid.try_into().ok());
        let xid = u32::from_be_bytes(xid.ok_or("a message without a header")?);
        return Ok(match Message::decode(&bytes) {
            Ok((_, message)) => session::Event::Received { xid, message },
            Err(error) => session::Event::Garbled {
                xid,
                error: error.to_string(),
            },
        });
    }
    let Some(delivered) = event.get("delivered") else {
        return Err(format!("{event} is not an event of an OpenFlow session"));
    };
    let mut delivery = Delivery {
        generation: delivered["generation"].as_u64(),
        has_turn: delivered["turn"] == true,
        has_taps: delivered["taps"] == true,
        is_taking: delivered["taking"] == true,
        ..Delivery::default()
    };
    for flow in list(&delivered["flows"])?
        .iter()
        .chain(list(&delivered["gone"])?)
    {
        delivery.flows.extend([CompiledFlow::read(flow)?]);
    }
    for group in list(&delivered["groups"])? {
        delivery.groups.extend([CompiledGroup::read(group)?]);
    }
    if let Some(latest) = delivered.get("layers") {
        *layers = Arc::new(read_layers(layers, latest)?);
        delivery.layers = Some(Arc::clone(layers));
    }
    for meter in list(&delivered["meters"])? {
        let id = number(&meter[0])?;
        let wanted = meter[1].as_bool() == Some(true);
        let compiled = wanted.then(|| CompiledMeter::numbered(id).map(Arc::new));
        let unknown = || format!("there is no meter {id}");
        let compiled = compiled
            .map(|meter| meter.ok_or_else(unknown))
            .transpose()?;
        delivery.meters.insert(id, compiled);
    }
    for zone in list(&delivered["stale_zones"])? {
        let zone = Ofport::new(number(zone)?).ok_or_else(|| format!("{zone} is not a port"))?;
        delivery.stale_zones.insert(zone);
    }
    for inherited in delivered["inherited"].as_array().into_iter().flatten() {
        delivery.inherited.insert(flush(inherited)?);
    }
    Ok(session::Event::Delivered(delivery))
}

pub(super) fn flush(text: &Value) -> Result<openflow_rs::CtFlush, String> {
    match Message::decode(&bytes(text)?) {
        Ok((_, Message::CtFlush(connections))) => Ok(connections),
        _ => Err(format!("{text} is not a flush of connections")),
    }
}

fn chassis_event(event: &Value) -> Result<chassis::Event, String> {
    if event.as_str() == Some("tick") {
        return Ok(chassis::Event::Tick);
    }
    let (kind, content) = event
        .as_object()
        .and_then(|object| object.iter().next())
        .ok_or_else(|| format!("{event} is not an event"))?;
    let database = chassis::Event::Database;
    Ok(match kind.as_str() {
        "snapshot" => database(weft_ovsdb::Event::Snapshot(rows(content)?)),
        "changes" => database(weft_ovsdb::Event::Changes(rows(content)?)),
        "disconnected" => database(weft_ovsdb::Event::Disconnected {
            reason: text(content)?.to_owned(),
        }),
        "answers" => {
            let answers = list(content)?.iter();
            let answers = answers.map(|entry| Ok((uuid(&entry[0])?, answer(&entry[1])?)));
            chassis::Event::Answers(answers.collect::<Result<_, String>>()?)
        }
        "localnets" => {
            let pairs = list(content)?.iter();
            let pairs = pairs.map(|pair| Ok((text(&pair[0])?.into(), text(&pair[1])?.into())));
            chassis::Event::Localnets(Arc::new(pairs.collect::<Result<_, String>>()?))
        }
        "believed" => chassis::Event::Believed(content.as_bool() == Some(true)),
        "ended" => chassis::Event::TransactionEnded(match content {
            Value::Null => Ok(()),
            error => Err(text(error)?.to_owned()),
        }),
        _ => return Err(format!("{kind} is not an event of an OVSDB session")),
    })
}

fn rows(content: &Value) -> Result<Vec<RowChange>, String> {
    let mut changes = Vec::new();
    for entry in list(content)? {
        let table = text(&entry[0])?;
        let row = match &entry[2] {
            Value::Null => None,
            row => Some(Arc::new(
                Row::from_json(row, &schema(table)?).map_err(|error| error.to_string())?,
            )),
        };
        changes.push(RowChange {
            table: table.into(),
            uuid: uuid(&entry[1])?,
            row,
        });
    }
    Ok(changes)
}

fn schema(table: &str) -> Result<TableSchema, String> {
    Ok(match table {
        Bridge::NAME => Bridge::schema(),
        Controller::NAME => Controller::schema(),
        FlowTable::NAME => FlowTable::schema(),
        Interface::NAME => Interface::schema(),
        OpenVSwitch::NAME => OpenVSwitch::schema(),
        Port::NAME => Port::schema(),
        _ => return Err(format!("table {table} is not monitored")),
    })
}

fn answer(entry: &Value) -> Result<Option<Answer>, String> {
    if entry.is_null() {
        return Ok(None);
    }
    Ok(Some(Answer {
        port: text(&entry["port"])?.into(),
        mac: entry["mac"].as_str().map(str::to_owned),
        addresses: text(&entry["addresses"])?.to_owned(),
        gateways: text(&entry["gateways"])?.to_owned(),
        further: entry["further"].as_str().unwrap_or_default().to_owned(),
        peers: entry["peers"].as_str().unwrap_or_default().to_owned(),
        mtu: number(&entry["mtu"])?,
        installed_ms: entry["installed_ms"].as_u64(),
    }))
}

pub(super) fn list(value: &Value) -> Result<&Vec<Value>, String> {
    value
        .as_array()
        .ok_or_else(|| format!("{value} is not a list"))
}

fn text(value: &Value) -> Result<&str, String> {
    value
        .as_str()
        .ok_or_else(|| format!("{value} is not a string"))
}

pub(super) fn number<T: TryFrom<u64>>(value: &Value) -> Result<T, String> {
    let number = value.as_u64().and_then(|number| number.try_into().ok());
    number.ok_or_else(|| format!("{value} is not a number in range"))
}

fn uuid(value: &Value) -> Result<Uuid, String> {
    text(value)?
        .parse()
        .map_err(|_| format!("{value} is not a UUID"))
}

pub(super) fn bytes(value: &Value) -> Result<Bytes, String> {
    let digits = text(value)?.as_bytes().chunks(2);
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    let bytes: Option<Vec<u8>> = digits.map(byte).collect();
    bytes
        .map(Bytes::from)
        .ok_or_else(|| format!("{value} is not hexadecimal"))
}
