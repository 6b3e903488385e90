//! Nodes that have not reported since this controller started. Their switches continue to forward,
//! so other nodes must keep their flows to them.
//!
//! The state of such a node is assumed: it has the ports that `options:requested-chassis` reserves
//! for it, its address in the nodes file, and all that its [record](super::memory) has. With a
//! record, a reserved port counts only if the previous controller has seen its interface. The
//! assumption ends with the node's first report. Nothing is sent to the node before that.
//!
//! Must not: assume anything about a node that has reported.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use uuid::Uuid;
use weft_compiler::internal::{Update, Uplinks};
use weft_compiler::{Node, NodeName, Ofport, pipeline};

use super::Cluster;
use super::answers::Underlay;
use super::memory::Record;
use super::tally::Tally;
use crate::chassis::SMALLEST_MTU;
use crate::ports::{Claim, Requested};

/// What the first compilation waits for.
#[derive(Debug, Default)]
pub(super) struct Start {
    /// True once the northbound database was read.
    pub(super) is_read: bool,
    /// See [`Cluster::hold`].
    pub(super) is_held: bool,
    /// True once the northbound database has its contents: it has contained a network, a client has
    /// set `nb_cfg`, or the hold has ended.
    pub(super) is_filled: bool,
    /// False while the first compilation waits for nodes that have not reported yet.
    pub(super) has_stopped_waiting: bool,
    /// Nodes that have never reported.
    pub(super) unreported: BTreeSet<NodeName>,
    /// The `expected_by` of all members.
    pub(super) expected: Tally<Instant>,
}

impl Start {
    /// Returns whether the controller has all rows of the northbound database.
    pub(super) fn has_all_rows(&self) -> bool {
        self.is_read && self.is_filled && !self.is_held
    }
}

impl Cluster {
    /// Returns whether a node that has never reported may still do so in time.
    pub(super) fn awaits_reports(&self, now: Instant) -> bool {
        let names = self.start.unreported.iter();
        let mut silent = names.filter_map(|it| self.members.get(it));
        silent.any(|member| member.is_expected(now))
    }

    /// Ends the wait for the first reports, once all nodes have reported or failed.
    pub(super) fn stop_waiting(&mut self, now: Instant) {
        let is_known = self.start.has_all_rows() && !self.members.is_empty();
        if self.start.has_stopped_waiting || !is_known || self.awaits_reports(now) {
            return;
        }
        self.start.has_stopped_waiting = true;
        for (name, wanted) in self.ports.requested_by_each(&self.start.unreported) {
            self.assume_ports(&name, wanted);
        }
    }

    /// Passes the assumed state of a node to the compiler, if the node has not reported and the
    /// wait is over.
    pub(super) fn assume(&mut self, name: &NodeName) {
        if self.start.has_stopped_waiting && self.start.unreported.contains(name) {
            self.assume_ports(name, self.ports.requested_by(name));
        }
    }

    fn assume_ports(&mut self, name: &NodeName, mut wanted: Requested) {
        let record = self.recall(name);
        if let Some(record) = &record {
            wanted.retain(|(port, _)| self.had_interface(name, record, port));
        }
        let own = record.as_ref().map(|it| it.encap_ip);
        let own = own.or(self.identities.address_of(name));
        let Some(member) = self.members.get_mut(name) else {
            return;
        };
        // Other nodes do not use the port numbers, so any value is valid.
        let Some(ofport) = Ofport::new(pipeline::TUNNEL_OFPORT) else {
            return;
        };
        let Some(encap_ip) = member.spec.encap_ip.or(own) else {
            tracing::error!(
                node = %name,
                "no session yet, and its tunnel address is unknown: other nodes cannot reach its ports; set encapIp in the nodes file"
            );
            return;
        };
        let recorded = record.iter().flat_map(|it| &it.ports).filter(|(port, _)| {
            let terms = self.ports.terms(port);
            terms.is_some_and(|it| it.requested_chassis.is_none())
        });
        let recorded =
            recorded.map(|(port, it)| (Arc::from(&**port), it.as_deref().map(Arc::from)));
        let localports = record.iter().flat_map(|it| &it.localports);
        let localports = localports.filter(|port| self.northbound.is_localport(port));
        let recorded = recorded.chain(localports.map(|port| (Arc::from(&**port), None)));
        // A recorded port counts as installed, so that no old interface on another node takes it.
        let wanted = wanted.into_iter().map(|it| (it, false));
        let claims: BTreeMap<Uuid, Claim> = (1..)
            .map(Uuid::from_u128)
            .zip(wanted.chain(recorded.map(|it| (it, true))))
            .map(|(row, ((port, version), is_installed))| {
                let claim = Claim {
                    iface_id: port,
                    version,
                    interface: "(not reported yet)".into(),
                    ofport,
                    enforced_mtu: None,
                    is_installed,
                };
                (row, claim)
            })
            .collect();
        tracing::warn!(
            node = %name, %encap_ip, ports = claims.len(),
            "no session yet: assuming that it has the ports that options:requested-chassis reserves for it"
        );
        self.ports.set_claims(name, &claims);
        let node = Node {
            encap_ip,
            tunnel_ofport: ofport,
        };
        member.compiled = Some(node.clone());
        self.compilations
            .push(Update::Node(name.clone(), Some(node)));
        self.set_uplinks(name, Some(Uplinks::Unknown));
        if let Some(record) = record {
            self.assume_record(name, record, ofport);
        }
    }

    /// Returns whether a node had the interface of a port that is reserved for it. `up` covers
    /// most ports, so the record need not change with each of them.
    fn had_interface(&self, name: &NodeName, record: &Record, port: &str) -> bool {
        match self.ports.terms(port).is_some_and(|it| it.has_target(name)) {
            true => record.ports.contains_key(port),
            false => self.northbound.is_up(port) == Some(true),
        }
    }

    fn assume_record(&mut self, name: &NodeName, record: Record, ofport: Ofport) {
        let id = record.system_id.map(Arc::from);
        if !self.members.iter().any(|(_, it)| it.system_id == id) {
            self.set_system_id(name, id);
        }
        let localnets = self.northbound.localnets().iter();
        let plugged = localnets.filter(|(_, network)| record.offer.has_network(network));
        let plugs = plugged
            .map(|(port, _)| (Arc::clone(port), ofport))
            .collect();
        self.set_plugs(name, &plugs);
        if let Some(member) = self.members.get_mut(name) {
            let underlay = Underlay {
                mtu: record.underlay_mtu.max(SMALLEST_MTU),
                is_ipv6: record.encap_ip.is_ipv6(),
            };
            self.mtus
                .underlays
                .set(&mut member.underlay, Some(underlay));
            if member.offer.is_none() {
                self.set_offer(name, record.offer);
            }
        }
    }

    /// Takes a `system-id` from the silent node that had it, because `reporter` has it now.
    pub(super) fn withdraw_assumed_id(&mut self, reporter: &NodeName, id: Option<&Arc<str>>) {
        let has_it = |node: &NodeName| {
            self.members
                .get(node)
                .is_some_and(|it| it.system_id.as_ref() == id)
        };
        if self.start.has_stopped_waiting
            && !has_it(reporter)
            && let Some(silent) = self.start.unreported.iter().find(|it| has_it(it)).cloned()
        {
            self.set_system_id(&silent, None);
        }
    }
}
