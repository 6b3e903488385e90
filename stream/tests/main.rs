//! Connects two ends of this crate with each other, with good and with faulty certificates, and
//! with hostile peers.
//!
//! Tests against real Open vSwitch are in the crates that start its daemons (`ovsdb/`, `openflow/`,
//! `e2e/`).

mod callers;
mod directory;
mod failures;
mod files;
mod handshakes;
mod world;
