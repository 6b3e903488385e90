//! Recordings of all events and effects of the sessions, which can be replayed as a test.
//!
//! ```text
//! session tasks ─Track─▶ lines (mpsc, bounded) ─▶ one thread ─▶ FILE          FILE ─▶ replay: same events, same effects?
//! ```
//!
//! Each line is a JSON object with the session (`node`, `life`, `side`), the nanoseconds since the
//! recording started (`at`), an event, and its effects. `life` distinguishes earlier and later
//! sessions with a node. OpenFlow messages and flows are bytes in hexadecimal, and rows are OVSDB's
//! JSON (RFC 7047 §5.1).
//!
//! Invariants: the lines of a session are in order, and contain everything that its state depends
//! on. A recording contains the nodes' databases and flows, but no keys or certificates.
//!
//! Must not: affect the sessions, or be on by default, because the file grows without limit.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use weft_compiler::NodeName;
use weft_compiler::internal::{
    DirectiveKey, MirrorTunnels, NodeLayers, Watches, is_bandwidth_meter,
};
use weft_schema::internal::encryption::Step;

use crate::chassis::{self, Configuration};
use crate::mailbox::Delivery;
use crate::session;

use directives::Form;
use entries::Recorded;
use format::{Delivered, Hex, Line, OpenflowEvent};

pub(crate) use format::{OvsdbEvent, Side};
pub use replay::{Difference, replay};

mod directives;
mod entries;
mod format;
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
        // If it is full, the session waits for the disk. A recording with missing lines cannot be
        // replayed.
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
    pub(crate) async fn write(&self, now: Instant, event: impl Serialize, effects: Vec<Value>) {
        let since = now.saturating_duration_since(self.started).as_nanos();
        let line = Line {
            at: u64::try_from(since).unwrap_or(u64::MAX),
            effects,
            event,
            life: self.life,
            node: self.node.to_string(),
            side: self.side,
        };
        let mut bytes = serde_json::to_vec(&line).expect("all keys of a line are strings");
        bytes.push(b'\n');
        // Fails if the writer has ended, for example because the disk is full. `finish` reports
        // this, and the sessions continue.
        let _disk_full = self.lines.send(bytes).await;
    }
}

/// Returns the first event of an OVSDB session: its configuration.
pub(crate) fn began(configuration: &Configuration) -> OvsdbEvent {
    OvsdbEvent::Began {
        encap_ip: configuration.encap_ip,
        meeting: (configuration.meeting.clone()).map(|it| (it.target, it.port, it.manager)),
        prefix_tables: configuration.prefix_tables.clone(),
        term: configuration.term,
    }
}

/// Encodes the tunnels of mirrors that an OVSDB session has got.
pub(crate) fn mirrors(tunnels: &MirrorTunnels) -> OvsdbEvent {
    let all = tunnels.iter().map(|it| (it.is_erspan, it.remote, it.key));
    OvsdbEvent::Mirrors(all.collect())
}

/// Encodes the watches that an OVSDB session has got.
pub(crate) fn watches(watches: &Watches) -> OvsdbEvent {
    let ms = |interval: Duration| u64::try_from(interval.as_millis()).unwrap_or(u64::MAX);
    let all = watches.iter();
    let all = all.map(|(gateway, it)| (gateway.to_string(), it.number, it.interval.map(ms)));
    OvsdbEvent::Watches(all.collect())
}

/// Encodes the step of encryption that an OVSDB session has got.
pub(crate) fn step(step: Step) -> OvsdbEvent {
    OvsdbEvent::Step(step.word().to_owned())
}

/// Encodes an event of an OVSDB session.
pub(crate) fn chassis_event(event: &chassis::Event) -> OvsdbEvent {
    use chassis::Event::{Answers, Believed, Database, Localnets, Tick, TransactionEnded};
    use weft_ovsdb::Event::{Changes, Disconnected, Snapshot};
    let row =
        |it: &weft_ovsdb::RowChange| (it.table.to_string(), it.uuid, json!(it.row.as_deref()));
    let answer = |it: chassis::Answer| format::Answer {
        port: it.port.to_string(),
        mac: it.mac,
        addresses: it.addresses,
        gateways: it.gateways,
        further: it.further,
        peers: it.peers,
        mtu: it.mtu,
        installed_ms: it.installed_ms,
    };
    match event {
        Database(Snapshot(changes)) => OvsdbEvent::Snapshot(changes.iter().map(row).collect()),
        Database(Changes(changes)) => OvsdbEvent::Changes(changes.iter().map(row).collect()),
        Database(Disconnected { reason }) => OvsdbEvent::Disconnected(reason.clone()),
        Answers(all) => {
            let all = all.iter().map(|(row, it)| (*row, it.clone().map(answer)));
            OvsdbEvent::Answers(all.collect())
        }
        Localnets(all) => {
            let all = all.iter().map(|it| (it.0.to_string(), it.1.to_string()));
            OvsdbEvent::Localnets(all.collect())
        }
        Believed(is) => OvsdbEvent::Believed(*is),
        TransactionEnded(outcome) => OvsdbEvent::Ended(outcome.clone().err()),
        Tick => OvsdbEvent::Tick,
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
pub(crate) fn session_began(probe: Duration, term: Option<u64>) -> OpenflowEvent {
    OpenflowEvent::Began {
        probe_ms: u64::try_from(probe.as_millis()).unwrap_or(u64::MAX),
        term,
        turns: true,
    }
}

/// Encodes an event of an OpenFlow session. `message` has the bytes of a received message.
/// `layers` are those of the session's last recorded delivery, and are updated.
pub(crate) fn session_event(
    event: &session::Event,
    message: Option<&Bytes>,
    layers: &mut Arc<NodeLayers>,
) -> OpenflowEvent {
    match event {
        session::Event::Connected => OpenflowEvent::Connected,
        session::Event::Disconnected => OpenflowEvent::Disconnected,
        session::Event::Received { .. } | session::Event::Garbled { .. } => {
            OpenflowEvent::Said(Hex(message.cloned().unwrap_or_default()))
        }
        session::Event::Delivered(it) => OpenflowEvent::Delivered(delivered(it, layers).into()),
        session::Event::Tick => OpenflowEvent::Tick,
    }
}

fn delivered(delivery: &Delivery, layers: &mut Arc<NodeLayers>) -> Delivered {
    // Sorted, because the order in the map is random. The session does not depend on it.
    let flows = BTreeMap::from_iter(delivery.own_flows());
    let flows = |is_wanted: bool| {
        let flows = flows.iter().filter(|(_, flow)| flow.is_some() == is_wanted);
        Vec::from_iter(flows.map(|(key, flow)| Recorded::write(*key, flow.map(Arc::as_ref))))
    };
    let (groups, meters) = (delivery.groups.iter(), delivery.meters.iter());
    let bandwidths = delivery.meters.values().flatten().filter_map(|it| {
        let (meter, band) = (&it.meter, it.meter.bands.first()?);
        is_bandwidth_meter(meter.id).then_some((meter.id, band.rate, band.burst))
    });
    let directive = |(key, directive): (&DirectiveKey, &Option<Arc<_>>)| match key {
        DirectiveKey::Subject(it) => {
            Some((it.to_string(), directive.as_deref().and_then(Form::of)))
        }
        DirectiveKey::Flow(_) => None,
    };
    let directives = delivery.directives.as_ref();
    Delivered {
        directives: directives.map(|all| all.iter().filter_map(directive).collect()),
        flows: flows(true),
        gone: flows(false),
        groups: Vec::from_iter(groups.map(|(id, it)| Recorded::write(id, it.as_deref()))),
        meters: meters.map(|(id, it)| (*id, it.is_some())).collect(),
        bandwidths: bandwidths.collect(),
        stale_zones: delivery.stale_zones.iter().map(|it| it.get()).collect(),
        generation: delivery.generation,
        inherited: Vec::from_iter(delivery.inherited.iter().filter_map(Hex::of_flush)),
        layers: delivery.layers.as_ref().map(|latest| {
            let before = std::mem::replace(layers, Arc::clone(latest));
            entries::write_layers(&before, latest)
        }),
        turn: delivery.has_turn,
        taps: delivery.has_taps,
        taking: delivery.is_taking,
        reused: delivery.reused.iter().copied().collect(),
        recovered: delivery.recovered.iter().copied().collect(),
        absent: delivery.was_absent,
        reads_record: delivery.reads_record,
    }
}

/// Encodes an effect of an OpenFlow session.
pub(crate) fn session_effect(effect: &session::Effect) -> Value {
    match effect {
        session::Effect::Send(bytes) => json!({"send": format!("{bytes:x}")}),
        session::Effect::SendAll(messages) => json!({"send": format!("{:x}", messages.to_bytes())}),
        session::Effect::Answer(bytes) => json!({"answer": format!("{bytes:x}")}),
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

const LINES: usize = 256;

#[cfg(test)]
mod tests;
