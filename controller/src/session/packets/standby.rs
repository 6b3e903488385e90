//! Flushes the tracked connections of an egress address that another node holds, or has held.
//!
//! An *egress address* replaces the source of pods' packets to the outside. It has an ordered list
//! of nodes, its *candidates*. The first live one is the *holder*, and translates the packets. A
//! *standby* is a candidate that sees a preferred one alive, by a *watch*: a port that runs BFD.
//!
//! A node that has held the address would keep these entries for days, because the connections end
//! elsewhere. At its next takeover, another pod may have the source port of such an entry. That
//! connection would get another port and break, and its replies would reach the wrong pod.
//!
//! A standby translates no packet, so the flush harms no connection. A node that was cut off is no
//! standby, and holds the address again as soon as it is back. So after such an *absence*
//! (`main_loop/absences.rs`), all its addresses are flushed when its switch first answers.
//!
//! Must not: flush on any other node that may be the holder. Its idle connections need their
//! entries if the server sends first.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use openflow_rs::{CtFlush, MultipartRequest, PortDesc, PortNo};
use weft_compiler::internal::{Directive, DirectiveKey, HeldAddress};

use super::{Effect, LIVE, Sender};
use crate::session::request;

/// See the [module](self).
#[derive(Debug, Default)]
pub(in crate::session) struct Standby {
    /// The egress addresses, each after the conntrack zone that translates to it.
    translations: BTreeMap<DirectiveKey, (u16, IpAddr)>,
    /// The held addresses that have preferred candidates.
    deferring: BTreeMap<DirectiveKey, HeldAddress>,
    /// The ports of the switch that are live.
    live: BTreeSet<u16>,
    /// True once the ports were requested on this connection.
    has_asked: bool,
    /// True if flows have changed since the switch last had all of them.
    has_other_flows: bool,
    /// The addresses that were flushed, and that this node has not held since.
    clean: BTreeSet<IpAddr>,
    /// The progress of the flush after an absence.
    absence: Option<Absence>,
    /// Time of the next look for addresses to flush.
    due: Option<Instant>,
    /// Flushes that the session has not taken yet.
    pub(in crate::session) flushes: Vec<CtFlush>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Absence {
    Noted,
    /// The ports were requested. A flush into a connection that is about to end would be lost.
    Calling,
}

impl Standby {
    /// Notes that other nodes have taken over this node's addresses.
    pub(in crate::session) fn note_absence(&mut self) {
        self.absence.get_or_insert(Absence::Noted);
    }

    /// Takes the reply to a request for the ports. Unlike a report of a change, which may have
    /// waited in the network, it shows that the connection works.
    pub(in crate::session) fn listed(&mut self, ports: &[PortDesc], now: Instant) {
        if self.absence.take_if(|it| *it == Absence::Calling).is_some() {
            let all = self.all_flushes().into_iter();
            self.flushes.extend(all.map(|(_, flush)| flush));
        }
        self.observe(ports, now);
    }

    /// Notes the state of ports that the switch has listed or changed.
    pub(in crate::session) fn observe<'a>(
        &mut self,
        ports: impl IntoIterator<Item = &'a PortDesc>,
        now: Instant,
    ) {
        for port in ports {
            let Some(number) = port.port.to_u16() else {
                continue;
            };
            let has_changed = match port.state & LIVE {
                0 => self.live.remove(&number),
                _ => self.live.insert(number),
            };
            let is_watch = |held: &HeldAddress| held.preferred.contains(&number);
            if has_changed && self.deferring.values().any(is_watch) {
                self.look_again(now);
            }
        }
    }

    fn look_again(&mut self, now: Instant) {
        self.clean = &self.clean & &self.held_elsewhere();
        let has_work = !self.translations.is_empty() && !self.deferring.is_empty();
        self.due = has_work.then(|| now + DELAY);
    }

    /// Returns each egress address with its flush. That covers the whole zone, unless another
    /// address shares it. The userspace datapath skips some entries if it has to select many.
    fn all_flushes(&self) -> Vec<(IpAddr, CtFlush)> {
        let mut addresses_in: BTreeMap<u16, BTreeSet<IpAddr>> = BTreeMap::new();
        for (zone, address) in self.translations.values() {
            addresses_in.entry(*zone).or_default().insert(*address);
        }
        let flush = |&(zone, address): &(u16, IpAddr)| {
            let mut flush = CtFlush {
                zone: Some(zone),
                ..CtFlush::default()
            };
            let is_shared = addresses_in.get(&zone).is_some_and(|it| it.len() > 1);
            flush.reply.destination = is_shared.then_some(address);
            (address, flush)
        };
        self.translations.values().map(flush).collect()
    }

    /// Returns the addresses for which this node is a standby now.
    fn held_elsewhere(&self) -> BTreeSet<IpAddr> {
        let defers = |held: &&HeldAddress| held.preferred.iter().any(|it| self.live.contains(it));
        let all = self.deferring.values().filter(defers);
        all.map(|held| held.address).collect()
    }
}

impl Sender for Standby {
    fn directive_changed(&mut self, key: &DirectiveKey, new: Option<&Directive>) {
        let was_known =
            self.translations.remove(key).is_some() | self.deferring.remove(key).is_some();
        match new {
            Some(&Directive::Translate(zone, address)) => {
                self.translations.insert(key.clone(), (zone, address));
            }
            Some(Directive::Hold(held)) if !held.preferred.is_empty() => {
                self.deferring.insert(key.clone(), held.clone());
            }
            _ if was_known => {}
            _ => return,
        }
        self.has_other_flows = true;
    }

    fn start(&mut self, now: Instant) {
        if std::mem::take(&mut self.has_other_flows) {
            self.look_again(now);
        }
    }

    fn stop(&mut self) {
        // The node may hold an address before the switch is back.
        self.clean.clear();
        self.live.clear();
        self.absence = self.absence.and(Some(Absence::Noted));
        (self.has_asked, self.has_other_flows, self.due) = (false, true, None);
    }

    fn deadline(&self) -> Option<Instant> {
        self.due
    }

    fn run(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let is_ready = !self.has_other_flows && !self.translations.is_empty();
        if is_ready && self.absence == Some(Absence::Noted) {
            self.absence = Some(Absence::Calling);
            effects.push(list_ports());
        }
        // Until the switch has its new flows, the old order of candidates applies.
        if self.due.take_if(|due| *due <= now).is_none() || self.has_other_flows {
            return;
        }
        // The address may have returned while no session was connected.
        if !std::mem::replace(&mut self.has_asked, true) {
            effects.push(list_ports());
        }
        let elsewhere = self.held_elsewhere();
        for (address, flush) in self.all_flushes() {
            if elsewhere.contains(&address) && self.clean.insert(address) {
                self.flushes.push(flush);
            }
        }
    }
}

fn list_ports() -> Effect {
    let list = request::multipart(MultipartRequest::Ports(PortNo::ANY));
    Effect::Send(request::encode(0, list))
}

/// Time for which the watches must be stable. The groups of a switch follow them a moment later.
const DELAY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
