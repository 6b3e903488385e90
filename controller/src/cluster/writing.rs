//! Reads changes of the northbound database, and writes the controller's columns, one transaction
//! at a time.

use std::time::{Duration, Instant};

use weft_compiler::NodeName;
use weft_compiler::internal::Update;
use weft_schema::health_check::Endpoint;
use weft_schema::internal::RowUpdate;

use crate::turn::Turn;

use super::{Cluster, ClusterEffect};

/// The state of the write-back.
#[derive(Debug, Default)]
pub(super) struct Writing {
    pub(super) turn: Turn,
    /// Error of the last transaction, while it has to be repeated.
    pub(super) error: Option<String>,
}

impl Cluster {
    /// Applies an event of the database. A port's `terms` limit which interface may have it.
    pub(super) fn northbound_spoke(&mut self, event: weft_ovsdb::Event) {
        let is_snapshot = matches!(event, weft_ovsdb::Event::Snapshot(_));
        let update = self.northbound.apply_event(event);
        for change in update.changes {
            if let RowUpdate::Bfd(uuid, row) = &change {
                self.next_hops.set_row(*uuid, row.as_deref());
            }
            self.compilations.push(Update::Nb(change));
        }
        for (port, terms) in update.terms {
            if terms.is_some() {
                self.stale.up.insert(port.clone());
            }
            if let Some(holder) = self.ports.holder(&port)
                && self.ports.terms(&port) != terms.as_ref()
            {
                self.memory.mark_dirty(&holder.node);
            }
            self.ports.set_terms(&port, terms);
            self.follow_localport(&port);
            let aliases = self.northbound.aliases(&port);
            self.ports.set_aliases(&port, aliases);
        }
        for (port, parent) in update.nested {
            if parent.is_some() {
                self.stale.up.insert(port.clone());
            }
            self.nested.set(&port, parent);
        }
        self.stale.answers.extend(update.answers);
        self.start.is_read |= is_snapshot;
        // A database without a file is empty after a reboot, until a client fills it. If a client
        // has set nb_cfg, an empty database is intended.
        let was_used = self.northbound.nb_cfg().is_some_and(|cfg| cfg != 0);
        self.start.is_filled |= was_used || !self.northbound.is_bare();
        if is_snapshot && !self.start.is_filled && !self.start.is_held {
            tracing::info!(
                "the northbound database has no network yet; nodes keep their flows until it does"
            );
        }
    }

    pub(super) fn set_endpoints(&mut self, node: &NodeName, endpoints: Vec<(Endpoint, bool)>) {
        for (endpoint, is_online) in endpoints {
            // Ignore the result of the previous node if the port has moved.
            let bound = self.bound.get(&self.ports.table, endpoint.port.as_str());
            if bound.is_some_and(|port| port.bound.node == *node) {
                self.northbound.set_endpoint(endpoint, is_online);
            }
        }
    }

    pub(super) fn written(&mut self, outcome: Result<(), String>, now: Instant) {
        if let Err(error) = &outcome {
            tracing::warn!(%error, "writing to the northbound database failed; retrying");
        }
        self.writing.error = outcome.err();
        self.writing.turn = Turn::ended(now, self.writing.error.as_ref().map(|_| WRITE_PAUSE));
    }

    pub(super) fn write_back(&mut self, now: Instant, effects: &mut Vec<ClusterEffect>) {
        if !self.writing.turn.is_free(now) {
            return;
        }
        self.writing.turn = Turn::Free;
        let mut operations = self.northbound.write_some(&self.goals.progress, PORTS_MAX);
        operations.extend(self.restore_ipsec());
        operations.extend(self.write_next_hops(now));
        operations.extend(self.write_records());
        if operations.is_empty() {
            self.writing.error = None;
        } else {
            self.writing.turn = Turn::InFlight;
            effects.push(ClusterEffect::Write(operations));
        }
    }
}

/// Pause after a refused transaction.
const WRITE_PAUSE: Duration = Duration::from_secs(2);
/// Most ports in a transaction. Each takes a kilobyte, and nodes wait while it runs.
const PORTS_MAX: usize = 512;
