//! Confirms the reports in which replicas of the proxy count requests, and passes each on once.

use std::collections::BTreeMap;
use std::time::Instant;

use openflow_rs::{Action, PacketIn2, PortNo};
use weft_compiler::Ofport;
use weft_compiler::internal::ProxyDatagram;
use weft_requests::internal::Report;
use weft_untrusted::Allowance;

use super::{Effect, Responder, SECOND, packet_out};

#[derive(Debug)]
pub(in crate::session) struct ProxyReports {
    /// The reports that the session has not passed on yet, each with its replica's port.
    pub(in crate::session) received: Vec<(Ofport, Report)>,
    /// The number of each port's last report. A replica repeats it if the receipt was lost.
    last: BTreeMap<Ofport, u64>,
    allowance: Allowance,
}

impl ProxyReports {
    pub(super) fn new() -> ProxyReports {
        ProxyReports {
            received: Vec::new(),
            last: BTreeMap::new(),
            allowance: Allowance::new(RATE, SECOND),
        }
    }

    fn confirm(&mut self, packet: &PacketIn2, now: Instant) -> Option<Effect> {
        self.allowance.take(1, now).then_some(())?;
        let datagram = ProxyDatagram::of(packet)?;
        let (ofport, report) = (datagram.ofport, Report::decode(datagram.payload)?);
        let receipt = datagram.reply(&report.receipt())?;
        if self.last.len() >= PORTS_MAX {
            self.last.retain(|it, _| *it == ofport);
        }
        if self.last.insert(ofport, report.number) != Some(report.number) {
            self.received.push((ofport, report));
        }
        let back = vec![Action::Output(PortNo::from_u16(ofport.get()))];
        packet_out(back, receipt).map(Effect::Answer)
    }
}

impl Responder for ProxyReports {
    fn respond(&mut self, packet: &PacketIn2, now: Instant, effects: &mut Vec<Effect>) {
        effects.extend(self.confirm(packet, now));
    }
}

/// Reports of a node in a second: the meters of two replicas, with their bursts.
const RATE: usize = 2000;
/// Most ports with a remembered report. Each new replica has another port.
const PORTS_MAX: usize = 256;
