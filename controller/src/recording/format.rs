//! The lines of a recording, and their events. serde writes and reads both.
//!
//! A *recording* has one JSON line for each event of a node's sessions (`recording.rs`). Events
//! mirror those of `chassis.rs` and `session.rs`, and `mailbox.rs` explains their fields.
//!
//! Must not: rename a key, or add one without a default. Stored recordings must still replay.

use std::net::IpAddr;

use bytes::Bytes;
use openflow_rs::{CtFlush, Message};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::directives::Form;

/// An event of a session, and its effects.
#[derive(Serialize, Deserialize)]
pub(super) struct Line<E> {
    /// Nanoseconds since the recording started.
    pub(super) at: u64,
    /// A replay only compares them, so they are never decoded.
    #[serde(default)]
    pub(super) effects: Vec<Value>,
    pub(super) event: E,
    /// Distinguishes earlier and later sessions with the same node.
    pub(super) life: u64,
    pub(super) node: String,
    pub(super) side: Side,
}

/// The two sessions of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Side {
    Ovsdb,
    Openflow,
}

/// An event of a [`Chassis`](crate::chassis::Chassis).
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OvsdbEvent {
    Began {
        encap_ip: Option<IpAddr>,
        /// Target, port and manager's port of the `Controller` row.
        meeting: Option<(Option<String>, u16, Option<u16>)>,
        /// Recorded, so that a replay with a later version of the pipeline has the same effects.
        prefix_tables: Vec<u8>,
        term: Option<u64>,
    },
    Snapshot(Vec<Change>),
    Changes(Vec<Change>),
    Disconnected(String),
    Answers(Vec<(Uuid, Option<Answer>)>),
    Localnets(Vec<(String, String)>),
    /// For each watch: the gateway, its number, and the interval in milliseconds.
    Watches(Vec<(String, u16, Option<u64>)>),
    /// For each tunnel of a mirror: true for ERSPAN, the receiver, and the key.
    Mirrors(Vec<(bool, std::net::IpAddr, u32)>),
    /// The step of encryption to record.
    Step(String),
    /// True if the node's identity is confirmed, so that its database may be written.
    Believed(bool),
    /// The error of a transaction, if it has failed.
    Ended(Option<String>),
    Tick,
}

/// Table, UUID and contents of a row. The contents of a deleted row are null.
pub(super) type Change = (String, Uuid, Value);

/// A [`chassis::Answer`](crate::chassis::Answer).
#[derive(Serialize, Deserialize)]
pub(crate) struct Answer {
    pub(super) port: String,
    pub(super) mac: Option<String>,
    pub(super) addresses: String,
    pub(super) gateways: String,
    #[serde(default)]
    pub(super) further: String,
    #[serde(default)]
    pub(super) peers: String,
    pub(super) mtu: u16,
    pub(super) installed_ms: Option<u64>,
}

/// An event of a [`Session`](crate::session::Session).
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OpenflowEvent {
    Began {
        probe_ms: u64,
        term: Option<u64>,
        #[serde(default)]
        turns: bool,
    },
    Connected,
    Disconnected,
    /// A message of the switch.
    Said(Hex),
    Delivered(Box<Delivered>),
    Tick,
}

/// A [`Delivery`](crate::mailbox::Delivery).
#[derive(Serialize, Deserialize)]
pub(crate) struct Delivered {
    pub(super) flows: Vec<Hex>,
    pub(super) gone: Vec<Hex>,
    pub(super) groups: Vec<Group>,
    /// By subject. `None`: the directives follow from the flows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) directives: Option<Vec<(String, Option<Form>)>>,
    /// The flag is false for a removal.
    pub(super) meters: Vec<(u32, bool)>,
    /// Number, rate and burst of each meter of QoS. The number alone defines any other meter.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) bandwidths: Vec<(u32, u32, u32)>,
    pub(super) stale_zones: Vec<u16>,
    pub(super) generation: Option<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) inherited: Vec<Hex>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) layers: Option<Layers>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) turn: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) taps: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) taking: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) reused: Vec<IpAddr>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) recovered: Vec<u16>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) absent: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) reads_record: bool,
}

/// The number of a group, the message that adds it, and the flush of its connections.
#[derive(Serialize, Deserialize)]
pub(super) struct Group(
    pub(super) u32,
    pub(super) Option<Hex>,
    #[serde(default)] pub(super) Option<Hex>,
);

#[derive(Serialize, Deserialize)]
pub(super) struct Layers {
    pub(super) flows: Vec<Layer<Hex>>,
    pub(super) groups: Vec<Layer<Group>>,
}

/// The ID of a layer, its changed entries, and its hidden keys.
pub(super) type Layer<T> = (u64, Vec<T>, Vec<T>);

/// OpenFlow messages, written in hexadecimal.
#[derive(Clone, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Hex(pub(super) Bytes);

impl Hex {
    pub(super) fn of_flush(flush: &CtFlush) -> Option<Hex> {
        Message::CtFlush(flush.clone()).encode(0).ok().map(Hex)
    }

    pub(super) fn flush(&self) -> Result<CtFlush, String> {
        match Message::decode(&self.0) {
            Ok((_, Message::CtFlush(flush))) => Ok(flush),
            _ => Err(format!("{:x} is not a flush of connections", self.0)),
        }
    }
}

impl From<Hex> for String {
    fn from(Hex(bytes): Hex) -> String {
        format!("{bytes:x}")
    }
}

impl TryFrom<String> for Hex {
    type Error = String;

    fn try_from(text: String) -> Result<Hex, String> {
        let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
        let bytes: Option<Bytes> = text.as_bytes().chunks(2).map(byte).collect();
        bytes
            .map(Hex)
            .ok_or_else(|| format!("{text:?} is not hexadecimal"))
    }
}
