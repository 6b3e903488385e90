//! Recordings of all events and effects of the sessions, which can be replayed as a test.
//!
//! ```text
//! session tasks ─Track─▶ lines (mpsc, bounded) ─▶ one thread ─▶ FILE          FILE ─▶ replay: same events, same effects?
//! ```
//!
//! Each line is a JSON object with the session (`node`, `life`, `side`), the nanoseconds since the recording started (`at`), an event, and its
//! effects. `life` distinguishes earlier and later sessions with a node. OpenFlow messages and flows are bytes in hexadecimal, and rows are OVSDB's
//! JSON (RFC 7047 §5.1).
//!
//! Invariants: the lines of a session are in order, and contain everything that its state depends on. A recording contains the
//! nodes' databases and flows, but no keys or certificates.
//!
//! Must not: affect the sessions, or be on by default, because the file grows without limit.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::Message;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use weft_compiler::NodeName;
use weft_compiler::internal::NodeLayers;

use crate::chassis::{self, Configuration};
use crate::mailbox::Delivery;
use crate::session;

use entries::Recorded;

pub use replay::{Difference, replay};

mod entries;
mod replay;

/// Writes a recording. It ends when the last [`Track`] is dropped.
#[derive(Debug)]
pub(crate) struct Recorder {
    lines: mpsc::Sender<Vec<u8>>,
    started: Instant,
    writer: JoinHandle<io::Result<()>>,
}

impl Recorder {
    /// Starts a recording. Overwrites an existing file.
    pub(crate) fn create(path: &Path) -> io::Result<Recorder> {
        let mut file = io::BufWriter::new(std::fs::File::create(path)?);
        // If it is full, the session waits for the disk. A recording with missing lines cannot be replayed.
        let (lines, mut taken) = mpsc::channel::<Vec<u8>>(LINES);
        let writer = tokio::task::spawn_blocking(move || {
            while let Some(line) = taken.blocking_recv() {
                file.write_all(&line)?;
                // Flushed while idle, so that the file is complete for readers, and after a crash.
                if taken.is_empty() {
                    file.flush()?;
                }
            }
            file.flush()
        });
        Ok(Recorder {
            lines,
            started: Instant::now(),
            writer,
        })
    }

    /// Returns the track of a session.
    pub(crate) fn track(&self, node: &NodeName, life: u64, side: Side) -> Track {
        Track {
            node: node.clone(),
            life,
            side,
            lines: self.lines.clone(),
            started: self.started,
        }
    }

    /// Waits until everything is written.
    pub(crate) async fn finish(self) -> io::Result<()> {
        drop(self.lines);
        self.writer.await.map_err(io::Error::other)?
    }
}

/// The two sessions of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Ovsdb,
    Openflow,
}

impl Side {
    fn name(self) -> &'static str {
        match self {
            Side::Ovsdb => "ovsdb",
            Side::Openflow => "openflow",
        }
    }
}

/// The part of a recording that belongs to one session.
#[derive(Clone, Debug)]
pub(crate) struct Track {
    node: NodeName,
    life: u64,
    side: Side,
    lines: mpsc::Sender<Vec<u8>>,
    started: Instant,
}

impl Track {
    /// Writes an event and its effects.
    pub(crate) async fn write(&self, now: Instant, event: Value, effects: Vec<Value>) {
        let since = now.saturating_duration_since(self.started).as_nanos();
        let (node, life, side) = (&self.node, self.life, self.side.name());
        let line = json!({
            "node": node.as_str(), "life": life, "side": side, "at": u64::try_from(since).unwrap_or(u64::MAX),
            "event": event, "effects": effects,
        });
        let mut bytes = line.to_string().into_bytes();
        bytes.push(b'\n');
        // Fails if the writer has ended, for example because the disk is full. `finish` reports this, and the sessions continue.
        let _disk_full = self.lines.send(bytes).await;
    }
}

/// Returns the first event of an OVSDB session: its configuration.
pub(crate) fn began(configuration: &Configuration) -> Value {
    let meeting = configuration.meeting.as_ref();
    json!({"began": {
        "encap_ip": configuration.encap_ip,
        "meeting": meeting.map(|meeting| json!([meeting.target, meeting.port, meeting.manager])),
        // Recorded, so that a replay with a later version of the pipeline has the same effects.
        "prefix_tables": configuration.prefix_tables,
        "term": configuration.term,
    }})
}

/// Encodes an event of an OVSDB session.
pub(crate) fn chassis_event(event: &chassis::Event) -> Value {
    let rows = |changes: &[weft_ovsdb::RowChange]| -> Vec<Value> {
        let one = |change: &weft_ovsdb::RowChange| {
            json!([&*change.table, change.uuid, change.row.as_deref()])
        };
        changes.iter().map(one).collect()
    };
    match event {
        chassis::Event::Database(weft_ovsdb::Event::Snapshot(changes)) => {
            json!({"snapshot": rows(changes)})
        }
        chassis::Event::Database(weft_ovsdb::Event::Changes(changes)) => {
            json!({"changes": rows(changes)})
        }
        chassis::Event::Database(weft_ovsdb::Event::Disconnected { reason }) => {
            json!({"disconnected": reason})
        }
        chassis::Event::Answers(answers) => {
            let one = |(row, answer): &(uuid::Uuid, Option<chassis::Answer>)| {
                let answer = answer.as_ref().map(|answer| {
                    json!({
                        "port": &*answer.port, "mac": answer.mac, "addresses": answer.addresses,
                        "gateways": answer.gateways, "further": answer.further, "peers": answer.peers, "mtu": answer.mtu, "installed_ms": answer.installed_ms,
                    })
                });
                json!([row, answer])
            };
            json!({"answers": answers.iter().map(one).collect::<Vec<_>>()})
        }
        chassis::Event::Localnets(localnets) => {
            let pairs = localnets.iter();
            let pairs: Vec<_> = pairs
                .map(|(port, network)| json!([&**port, &**network]))
                .collect();
            json!({"localnets": pairs})
        }
        chassis::Event::Believed(is) => json!({"believed": is}),
        chassis::Event::TransactionEnded(outcome) => json!({"ended": outcome.as_ref().err()}),
        chassis::Event::Tick => json!("tick"),
    }
}

/// Encodes an effect of an OVSDB session.
pub(crate) fn chassis_effect(effect: &chassis::Effect) -> Value {
    match effect {
        chassis::Effect::Transact(operations) => {
            let operations: Vec<Value> = operations.iter().map(|one| one.to_json()).collect();
            json!({"transact": operations})
        }
        // The debug format is sufficient, because effects are only compared.
        chassis::Effect::Facts(facts) => json!({"facts": format!("{facts:?}")}),
        chassis::Effect::Connected(is) => json!({"connected": is}),
        chassis::Effect::Complain(complaint) => json!({"complain": complaint}),
    }
}

/// Returns the first event of an OpenFlow session: its configuration.
pub(crate) fn session_began(probe: Duration, term: Option<u64>) -> Value {
    json!({"began": {"probe_ms": u64::try_from(probe.as_millis()).unwrap_or(u64::MAX), "term": term, "turns": true}})
}

/// Encodes an event of an OpenFlow session. `message` has the bytes of a received message.
/// `layers` are those of the session's last recorded delivery, and are updated.
pub(crate) fn session_event(
    event: &session::Event,
    message: Option<&Bytes>,
    layers: &mut Arc<NodeLayers>,
) -> Value {
    match event {
        session::Event::Connected => json!("connected"),
        session::Event::Disconnected => json!("disconnected"),
        session::Event::Received { .. } | session::Event::Garbled { .. } => {
            json!({"said": hexadecimal(message.map_or(&[], |bytes| bytes))})
        }
        session::Event::Delivered(delivery) => json!({"delivered": delivered(delivery, layers)}),
        session::Event::Tick => json!("tick"),
    }
}

fn delivered(delivery: &Delivery, layers: &mut Arc<NodeLayers>) -> Value {
    // Sorted, because the order in the map is random. The session does not depend on it.
    let flows = BTreeMap::from_iter(&delivery.flows);
    let flows = |is_wanted: bool| {
        let flows = flows.iter().filter(|(_, flow)| flow.is_some() == is_wanted);
        Value::from_iter(flows.map(|(key, flow)| Recorded::write(*key, flow.as_deref())))
    };
    let groups = delivery.groups.iter();
    let groups = groups.map(|(id, group)| Recorded::write(id, group.as_deref()));
    // The ID of a meter defines its contents.
    let meters = delivery.meters.iter();
    let meters: Vec<Value> = meters
        .map(|(id, meter)| json!([id, meter.is_some()]))
        .collect();
    let stale_zones = delivery.stale_zones.iter().map(|zone| zone.get());
    let mut delivered = json!({
        "flows": flows(true),
        "gone": flows(false),
        "groups": Value::from_iter(groups),
        "meters": meters,
        "stale_zones": stale_zones.collect::<Vec<_>>(),
        "generation": delivery.generation,
    });
    let mut set = |field: &str, value: Value| {
        let fields = delivered.as_object_mut();
        fields.map(|fields| fields.insert(field.to_owned(), value))
    };
    if !delivery.inherited.is_empty() {
        let flushes = delivery.inherited.iter().cloned().map(Message::CtFlush);
        let flushes = flushes.filter_map(|flush| flush.encode(0).ok());
        set("inherited", flushes.map(|it| hexadecimal(&it)).collect());
    }
    if let Some(latest) = &delivery.layers {
        let before = std::mem::replace(layers, Arc::clone(latest));
        set("layers", entries::write_layers(&before, latest));
    }
    if delivery.has_turn {
        set("turn", true.into());
    }
    if delivery.has_taps {
        set("taps", true.into());
    }
    if delivery.is_taking {
        set("taking", true.into());
    }
    delivered
}

/// Encodes an effect of an OpenFlow session.
pub(crate) fn session_effect(effect: &session::Effect) -> Value {
    match effect {
        session::Effect::Send(bytes) => json!({"send": hexadecimal(bytes)}),
        session::Effect::SendAll(messages) => json!({"send": hexadecimal(&messages.to_bytes())}),
        session::Effect::Answer(bytes) => json!({"answer": hexadecimal(bytes)}),
        session::Effect::Close(reason) => json!({"close": reason}),
        session::Effect::Acknowledged(generation) => json!({"acknowledged": generation}),
        session::Effect::Refused(refusals) => {
            let one = |refusal: &session::Refusal| json!([refusal.what, refusal.error]);
            json!({"refused": refusals.iter().map(one).collect::<Vec<_>>()})
        }
        session::Effect::Judged(endpoint, is_online) => {
            json!({"judged": [endpoint.port, endpoint.address, is_online]})
        }
        session::Effect::Host(status) => json!({"host": status}),
        session::Effect::Note(note) => json!({"note": format!("{note:?}")}),
    }
}

fn hexadecimal(bytes: &[u8]) -> String {
    use std::fmt::Write;
    let mut text = String::with_capacity(bytes.len().saturating_mul(2));
    for byte in bytes {
        let _never_fails = write!(text, "{byte:02x}");
    }
    text
}

const LINES: usize = 256;

#[cfg(test)]
mod tests;
