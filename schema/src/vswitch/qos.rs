//! `QoS`, and the columns of `Interface` and `Port` that limit the rate of packets.
//!
//! weft writes these columns and never reads them. So [`Policing`] and [`Shaping`] are separate
//! from [`super::Interface`] and [`super::Port`], which contain only monitored columns.
//!
//! Must not: be monitored.

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::table::table;

table! {
    /// Queueing of packets that leave by a port.
    "Open_vSwitch", "QoS" as Qos: root();

    /// `linux-htb`, `linux-hfsc`, …
    kind = "type": String;
    /// `max-rate` in bits per second.
    other_config: BTreeMap<String, String>;
    /// Free for clients.
    external_ids: BTreeMap<String, String>;
}

table! {
    /// Rate limit for packets that come in by an interface. Packets above it are dropped.
    "Open_vSwitch", "Interface" as Policing;

    /// Rate in kilobits per second. 0 means no limit.
    ingress_policing_rate: i64, at_least(0);
    /// Burst in kilobits.
    ingress_policing_burst: i64, at_least(0);
}

table! {
    /// Rate limit for packets that leave by a port.
    "Open_vSwitch", "Port" as Shaping;

    /// The row with the limit.
    qos: Option<Uuid>, strong("QoS");
}
