//! The packets that a session exchanges with its switch, apart from flows.
//!
//! ```text
//!   packet-in ─▶ Kind of its userdata ─▶ allowance ─▶ Responder ─▶ packet-out, log line or result
//!   directives, the time ───────────────────────────▶ Sender ────▶ packet-outs
//! ```
//!
//! The *userdata* of a packet-in are bytes from the flow that has sent it. An *allowance* limits
//! the packets per second. A *directive* is data that the compiler has for this session.
//!
//! A [`Responder`] handles the packets of one [`Kind`]. A [`Sender`] sends packets on a schedule.
//! Health checks, probes of the host, announcements, router advertisements, DNS and domain names
//! are both. Each learns all that it needs from userdata or from directives. A new protocol is a
//! row in `compiler/src/punts/packet/kind.rs`, a file beside the ones below, and an entry in
//! [`Packets::responder`] or [`Packets::senders`].
//!
//! Invariants: packets go only to the session's own switch, so a node that forges packet-ins harms
//! only itself. The time is an argument, so a replayed recording has the same packets.
//!
//! Must not: depend on the logical network, or queue a packet that exceeds its allowance.

mod acl_logs;
mod advertisements;
mod announcements;
mod bfd;
mod dhcp;
mod dns;
mod domain_names;
mod filtered_queries;
mod health_checks;
mod host_probes;
mod neighbours;
mod proxy_reports;
mod replies;
mod standby;
mod virtual_parents;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::{
    Action, Field, Match, Message, NO_BUFFER, PacketIn2, PacketOut, PortNo, PortStatus,
};
use weft_compiler::Ofport;
use weft_compiler::internal::{Directive, DirectiveKey, Kind, Limit};
use weft_compiler::pipeline::meter;
use weft_untrusted::Allowance;

use super::Effect;
use crate::maps::SetOrRemove as _;

pub(super) use domain_names::BARRIER_XID;

/// Handles packets from the switch.
trait Responder {
    /// Handles a packet at once. A reply is an [`Effect::Answer`], which a slow switch loses.
    fn respond(&mut self, packet: &PacketIn2, now: Instant, effects: &mut Vec<Effect>);
}

/// Sends packets on a schedule. The node's directives define what it sends.
pub(super) trait Sender {
    /// Handles a changed directive. `None`: it was removed.
    fn directive_changed(&mut self, key: &DirectiveKey, new: Option<&Directive>);

    /// Schedules the packets of new directives. Called whenever the switch has all of its flows.
    fn start(&mut self, now: Instant);

    /// Pauses until the next start, because the switch has disconnected.
    fn stop(&mut self);

    /// Returns the next time at which [`Sender::run`] must be called.
    fn deadline(&self) -> Option<Instant>;

    /// Sends the packets that are due, and handles timeouts.
    fn run(&mut self, now: Instant, effects: &mut Vec<Effect>);
}

/// All responders and senders of a session.
#[derive(Debug)]
pub(super) struct Packets {
    replies: replies::Replies,
    neighbours: neighbours::Neighbours,
    acl_logs: acl_logs::AclLogs,
    dhcp: dhcp::Dhcp,
    advertisements: advertisements::Advertisements,
    bfd: bfd::Bfd,
    pub(super) dns: dns::Dns,
    pub(super) virtual_parents: virtual_parents::VirtualParents,
    health_checks: health_checks::HealthChecks,
    host_probes: host_probes::HostProbes,
    announcements: announcements::Announcements,
    pub(super) standby: standby::Standby,
    pub(super) domain_names: domain_names::DomainNames,
    filtered_queries: filtered_queries::FilteredQueries,
    pub(super) proxy_reports: proxy_reports::ProxyReports,
    /// The allowance of [`Limit::Shared`].
    shared: Allowance,
    /// The allowance of [`Limit::Logs`].
    logs: Allowance,
    /// The allowance of [`Limit::Ports`].
    ports: Allowance,
    /// Rates of the node's meters for ACL logs, by meter.
    log_rates: BTreeMap<u32, u32>,
    /// The earliest deadline of the senders after the last [`Packets::run`].
    pub(super) deadline: Option<Instant>,
}

impl Packets {
    /// `probe` is the probe interval of the session.
    pub(super) fn new(probe: Duration) -> Packets {
        Packets {
            replies: replies::Replies,
            neighbours: neighbours::Neighbours::default(),
            acl_logs: acl_logs::AclLogs,
            dhcp: dhcp::Dhcp,
            advertisements: advertisements::Advertisements::default(),
            bfd: bfd::Bfd::new(),
            dns: dns::Dns::new(),
            virtual_parents: virtual_parents::VirtualParents::new(),
            health_checks: health_checks::HealthChecks::new(),
            host_probes: host_probes::HostProbes::new(probe),
            announcements: announcements::Announcements::default(),
            standby: standby::Standby::default(),
            domain_names: domain_names::DomainNames::default(),
            filtered_queries: filtered_queries::FilteredQueries::default(),
            proxy_reports: proxy_reports::ProxyReports::new(),
            shared: Allowance::new(Limit::SHARED_RATE, SECOND),
            logs: Allowance::new(0, SECOND),
            ports: Allowance::new(Limit::PORTS_RATE, SECOND),
            log_rates: BTreeMap::new(),
            deadline: None,
        }
    }

    fn responder(&mut self, kind: Kind) -> Option<&mut dyn Responder> {
        Some(match kind {
            Kind::Icmp4 | Kind::Icmp6 | Kind::TcpReset | Kind::Reject => &mut self.replies,
            Kind::Arp | Kind::NeighbourSolicitation => &mut self.neighbours,
            Kind::StaleNeighbour | Kind::NeighbourReply => &mut self.neighbours,
            Kind::DnsAnswer | Kind::Held => &mut self.domain_names,
            Kind::HealthCheck => &mut self.health_checks,
            Kind::HostProbe => &mut self.host_probes,
            Kind::AclLog => &mut self.acl_logs,
            Kind::Claim => &mut self.announcements,
            Kind::VirtualParent => &mut self.virtual_parents,
            Kind::Bfd => &mut self.bfd,
            Kind::Dhcp => &mut self.dhcp,
            Kind::DnsQuery => &mut self.dns,
            Kind::FilteredQuery => &mut self.filtered_queries,
            Kind::ProxyReport => &mut self.proxy_reports,
            Kind::RouterSolicitation => &mut self.advertisements,
            // `taps.rs` takes them before the session, so that no recording contains a capture.
            Kind::Tap => return None,
            // `session/record.rs` takes them, because it also exchanges flows with the switch.
            Kind::Connection | Kind::Ongoing => return None,
        })
    }

    pub(super) fn senders(&mut self) -> impl Iterator<Item = &mut dyn Sender> {
        let all: [&mut dyn Sender; _] = [
            &mut self.health_checks,
            &mut self.host_probes,
            &mut self.announcements,
            &mut self.standby,
            &mut self.advertisements,
            &mut self.dns,
            &mut self.domain_names,
            &mut self.filtered_queries,
        ];
        all.into_iter()
    }

    /// Passes a packet to its responder, unless its kind is unknown or its allowance is used up.
    pub(super) fn receive(&mut self, packet: &PacketIn2, now: Instant, effects: &mut Vec<Effect>) {
        let kind = Kind::of(&packet.userdata).filter(|kind| match kind.limit() {
            Limit::Shared => self.shared.take(1, now),
            Limit::Logs => self.logs.take(1, now) && self.shared.take(1, now),
            Limit::Ports => self.ports.take(1, now),
            Limit::Own => true,
        });
        if let Some(responder) = kind.and_then(|kind| self.responder(kind)) {
            responder.respond(packet, now, effects);
        }
    }

    /// Returns the port of the node's host, if it has one.
    pub(super) fn host(&self) -> Option<Ofport> {
        self.host_probes.ofport()
    }

    /// Handles a port that the switch has added, changed or removed.
    pub(super) fn port_changed(&mut self, status: &PortStatus, now: Instant) {
        self.announcements.port_changed(status, now);
        self.standby.observe([&status.port], now);
    }

    /// Announces the addresses of routers again, because other gateways had taken this node for
    /// dead. `ports` are the ports on which this node runs BFD with them.
    pub(super) fn reclaim(&mut self, ports: &BTreeSet<u16>, now: Instant) {
        for port in ports {
            self.announcements.reclaim(*port, now);
        }
    }

    /// Sends the packets that are due. The session calls it after every event.
    pub(super) fn run(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        self.senders().for_each(|it| it.run(now, effects));
        self.deadline = self.senders().filter_map(|it| it.deadline()).min();
    }

    /// Notes whether the node should have a meter. The allowance of logs follows the meters for
    /// ACLs.
    pub(super) fn meter_changed(&mut self, id: u32, is_wanted: bool) {
        let Some(rate) = meter::rate_of_reports(id) else {
            return;
        };
        self.log_rates.set_or_remove(id, is_wanted.then_some(rate));
        // In one second a meter passes its burst and its rate, which are equal.
        let most = self.log_rates.values().map(|rate| *rate as usize * 2);
        self.logs = Allowance::new(most.sum(), SECOND);
    }
}

/// Returns the message that makes a switch apply actions to a packet. `None` if the actions cannot
/// be encoded.
fn packet_out(actions: Vec<Action>, packet: Vec<u8>) -> Option<Bytes> {
    let message = Message::PacketOut(PacketOut {
        buffer_id: NO_BUFFER,
        metadata: Match::new().exact(Field::InPort, PortNo::CONTROLLER.0),
        actions,
        packet: packet.into(),
    });
    // No request has the transaction ID 0, so an error about this message is not taken for theirs.
    message.encode(0).ok()
}

const SECOND: Duration = Duration::from_secs(1);
/// `OFPPS_LIVE`
const LIVE: u32 = 1 << 2;

#[cfg(test)]
mod tests;
