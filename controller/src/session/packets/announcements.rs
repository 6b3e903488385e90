//! Announces addresses by gratuitous ARP and unsolicited neighbour advertisements. Each is sent
//! several times, since some may be lost.
//!
//! A *held* address has an ordered list of nodes, its *candidates*. The first live one is the
//! *holder* and answers for it, and the others are *standbys*. A *watch* is a port that is live
//! while another candidate answers BFD. In a *false alarm*, a standby takes the holder for dead.
//!
//! | address | first packet | pauses, in seconds |
//! | --- | --- | --- |
//! | of a port on a physical network | when the switch has its flow | 1, 2, 4, 8 |
//! | held, on the first candidate | when the switch has its flow | 1, 1, then 60 for ever |
//! | held, on another candidate | [`SETTLING`] later | the same |
//! | held, after a preferred candidate has gone or returned | at once | 0.1, 0.2, 0.7, 1, then 60 for ever |
//! | held, after another machine has announced it | [`DEFENCE`] later | as before |
//!
//! The first candidate also searches for other machines with a held address: after
//! [`FIRST_SEARCH`], and then every minute.
//!
//! The addresses of a router with several candidates count as held. They are announced after any
//! other candidate has gone, has returned, or sees this node again. That lasts eight seconds, and
//! they are never passed on.
//!
//! The switch drops the announcement of a held address unless it is the holder. Only the first ones
//! after a change are passed on: the holder then sends them. So it takes its clients back after a
//! false alarm, of which it knows nothing. A switch reports a watch before its groups follow it, so
//! the very first one may still go to the dead holder.

mod rival;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::{Action, PacketIn2, PortReason, PortStatus};
use weft_compiler::announcement::Announcement;
use weft_compiler::internal::{Directive, DirectiveKey, HeldAddress, Takeover, read_claim};

use self::rival::Rival;
use super::{Effect, LIVE, Responder, Sender, packet_out};

/// The announcements that are not finished.
#[derive(Debug, Default)]
pub(super) struct Announcements {
    pending: BTreeMap<DirectiveKey, Pending>,
    /// For the watch ports of other candidates: whether each was last reported as live.
    is_live: BTreeMap<u16, bool>,
}

#[derive(Debug)]
struct Pending {
    address: Address,
    /// `None` until the switch has the flow.
    due: Option<Instant>,
    /// Number of announcements in the current series.
    sent: usize,
    /// True if a watch has caused the current series.
    is_after_change: bool,
    /// Time of the next search for a *rival*, another machine with the address. `None` if this node
    /// sends none.
    search: Option<Instant>,
    rival: Option<Rival>,
}

#[derive(Debug)]
enum Address {
    OfPort(Announcement),
    Held(HeldAddress),
    OfRouter(Announcement, Takeover),
}

impl Announcements {
    /// Announces the addresses again that a preferred candidate loses or regains with this port.
    pub(super) fn port_changed(&mut self, status: &PortStatus, now: Instant) {
        let Some(port) = status.port.port.to_u16() else {
            return;
        };
        let is_affected = |pending: &&mut Pending| pending.watches().contains(&port);
        let mut affected = self.pending.values_mut().filter(is_affected).peekable();
        if affected.peek().is_none() {
            self.is_live.remove(&port);
            return;
        }
        let is_live = status.port.state & LIVE != 0;
        let is_same = self.is_live.insert(port, is_live) == Some(is_live);
        if is_same || status.reason != PortReason::Modify {
            return;
        }
        affected.for_each(|pending| pending.begin_again(is_live, now));
    }

    /// Announces the addresses of routers again, because the candidate behind this watch port had
    /// taken this node for dead. It may have moved their MACs, unnoticed by this node's watches.
    pub(super) fn reclaim(&mut self, port: u16, now: Instant) {
        for pending in self.pending.values_mut() {
            if matches!(&pending.address, Address::OfRouter(_, it) if it.watches.contains(&port)) {
                pending.begin_again(true, now);
            }
        }
    }
}

impl Responder for Announcements {
    fn respond(&mut self, packet: &PacketIn2, now: Instant, _: &mut Vec<Effect>) {
        let Some((claimed, mac)) = read_claim(&packet.userdata, &packet.packet) else {
            return;
        };
        // Before its first announcement, a standby may still take itself for the holder.
        for pending in self.pending.values_mut().filter(|it| it.sent > 0) {
            if matches!(&pending.address, Address::Held(it) if it.address == claimed) {
                pending.due = pending.due.map(|due| due.min(now + DEFENCE));
                // During the first announcements, the sender may be the previous holder.
                if pending.sent > HELD_PAUSES.len() {
                    pending.rival = Some(Rival::report(claimed, mac, now));
                }
            }
        }
    }
}

impl Sender for Announcements {
    fn directive_changed(&mut self, key: &DirectiveKey, new: Option<&Directive>) {
        self.pending.remove(key);
        let address = match new {
            Some(Directive::Announce {
                announcement,
                takeover,
                ..
            }) => match takeover {
                Some(takeover) => Address::OfRouter(*announcement, takeover.clone()),
                None => Address::OfPort(*announcement),
            },
            Some(Directive::Hold(held)) => Address::Held(held.clone()),
            _ => return,
        };
        let pending = Pending {
            address,
            due: None,
            sent: 0,
            is_after_change: false,
            search: None,
            rival: None,
        };
        self.pending.insert(key.clone(), pending);
    }

    fn start(&mut self, now: Instant) {
        for pending in self.pending.values_mut().filter(|it| it.due.is_none()) {
            let is_first = match &pending.address {
                Address::OfRouter(_, takeover) => takeover.is_first,
                Address::OfPort(_) | Address::Held(_) => pending.watches().is_empty(),
            };
            pending.due = Some(if is_first { now } else { now + SETTLING });
            pending.search = pending.search().map(|_| now + FIRST_SEARCH);
        }
    }

    fn stop(&mut self) {
        self.is_live.clear();
        for pending in self.pending.values_mut() {
            (pending.due, pending.search, pending.rival) = (None, None, None);
            // The holder may change before the switch is back.
            if let Address::Held(_) | Address::OfRouter(..) = pending.address {
                (pending.sent, pending.is_after_change) = (0, false);
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let times = self.pending.values().flat_map(|it| [it.due, it.search]);
        times.flatten().min()
    }

    fn run(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let mut messages = Vec::new();
        self.pending.retain(|_, pending| {
            if pending.search.is_some_and(|due| due <= now) {
                messages.extend(pending.search());
                pending.search = Some(now + Duration::from_millis(REPETITION));
            }
            if pending.due.is_none_or(|due| due > now) {
                return true;
            }
            pending.rival.take_if(|it| it.is_gone(now));
            let (actions, frame, pause) = pending.next();
            messages.extend(packet_out(actions, frame));
            pending.due = pause.map(|it| now + Duration::from_millis(it));
            pending.sent = pending.sent.saturating_add(1);
            pending.due.is_some()
        });
        effects.extend((!messages.is_empty()).then(|| Effect::Send(messages.concat().into())));
    }
}

impl Pending {
    /// Starts the series that follows a change of another candidate, unless the switch lacks the
    /// flow.
    fn begin_again(&mut self, is_other_alive: bool, now: Instant) {
        let Some(due) = self.due else { return };
        // The group of a standby may not know yet that the holder is alive.
        let is_standby = matches!(&self.address, Address::OfRouter(_, it) if !it.is_first);
        let first = match is_other_alive && is_standby {
            true => now + YIELDING,
            false => now,
        };
        (self.due, self.sent, self.is_after_change) = (Some(due.min(first)), 0, true);
    }

    /// Returns the watch ports whose change causes announcements.
    fn watches(&self) -> &[u16] {
        match &self.address {
            Address::OfPort(_) => &[],
            Address::Held(held) => &held.preferred,
            Address::OfRouter(_, takeover) => &takeover.watches,
        }
    }

    /// Returns the message that searches for a rival.
    fn search(&self) -> Option<Bytes> {
        let Address::Held(held) = &self.address else {
            return None;
        };
        let (actions, frame) = held.search()?;
        packet_out(actions, frame)
    }

    /// Returns the next packet with its actions, and the milliseconds until another one follows.
    fn next(&self) -> (Vec<Action>, Vec<u8>, Option<u64>) {
        let pauses = match self.is_after_change {
            true if matches!(self.address, Address::OfRouter(..)) => &PAUSES_OF_ROUTER[..],
            true => &PAUSES_AFTER_CHANGE,
            false => &HELD_PAUSES,
        };
        let pause = Some(pauses.get(self.sent).copied().unwrap_or(REPETITION));
        match &self.address {
            Address::OfPort(it) => (it.actions(), it.frame(), PAUSES.get(self.sent).copied()),
            Address::OfRouter(it, _) => (it.actions(), it.frame(), pause),
            Address::Held(held) if self.is_after_change && self.sent <= pauses.len() => {
                (HeldAddress::by_holder(), held.frame(), pause)
            }
            Address::Held(held) => (HeldAddress::if_held(), held.frame(), pause),
        }
    }
}

/// Pauses in milliseconds.
const PAUSES: [u64; 4] = [1_000, 2_000, 4_000, 8_000];
const HELD_PAUSES: [u64; 2] = [1_000, 1_000];
const PAUSES_AFTER_CHANGE: [u64; 4] = [100, 200, 700, 1_000];
/// They outlast the time in which a standby's new watch may come up.
const PAUSES_OF_ROUTER: [u64; 6] = [100, 200, 700, 1_000, 2_000, 4_000];
/// Time in which the groups of a switch follow a watch.
const YIELDING: Duration = Duration::from_secs(1);
/// Physical switches forget a MAC after five minutes.
const REPETITION: u64 = 60_000;
/// A new watch needs about two seconds to come up. Until then its node takes itself for the holder.
const SETTLING: Duration = Duration::from_secs(5);
/// A previous holder that is no candidate any more must have lost its flows by then.
const FIRST_SEARCH: Duration = Duration::from_secs(10);
/// The delay limits the rate of a fight. It also lets a node learn that it is no candidate any
/// more, if the new holder is faster.
const DEFENCE: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests;
