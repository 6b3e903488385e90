//! Sends the gratuitous ARP requests of new flows: when the switch has its flows, and again after 1, 2, 4 and 8 s, since some may be lost.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use openflow_rs::EncodedKey;
use weft_compiler::CompiledFlow;
use weft_compiler::announcement::Announcement;

use super::packet_out;
use crate::session::Effect;

/// The announcements that are not finished.
#[derive(Debug, Default)]
pub(crate) struct Announcements(BTreeMap<EncodedKey, Pending>);

#[derive(Debug)]
struct Pending {
    announcement: Announcement,
    /// `None` until the switch has the flow.
    due: Option<Instant>,
    sent: u8,
}

impl Announcements {
    /// Handles a changed flow. `None`: it was removed.
    pub(crate) fn flow_changed(&mut self, key: &EncodedKey, flow: Option<&CompiledFlow>) {
        self.0.remove(key);
        if let Some(announcement) = flow.and_then(Announcement::of) {
            let pending = Pending {
                announcement,
                due: None,
                sent: 0,
            };
            self.0.insert(key.clone(), pending);
        }
    }

    /// Starts the new announcements, because the switch has all of its flows.
    pub(crate) fn start(&mut self, now: Instant) {
        for pending in self.0.values_mut() {
            pending.due.get_or_insert(now);
        }
    }

    /// Pauses until the next start, because the switch has disconnected.
    pub(crate) fn stop(&mut self) {
        self.0.values_mut().for_each(|pending| pending.due = None);
    }

    /// Returns the next time at which [`Announcements::run`] must be called.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.0.values().filter_map(|pending| pending.due).min()
    }

    /// Sends the announcements that are due.
    pub(crate) fn run(&mut self, now: Instant) -> Option<Effect> {
        let mut messages = Vec::new();
        self.0.retain(
            |_,
             Pending {
                 announcement,
                 due,
                 sent,
             }| {
                if due.is_some_and(|due| due <= now) {
                    messages.extend(packet_out(announcement.actions(), announcement.frame(), 0));
                    *due = Some(now + Duration::from_secs(1 << *sent));
                    *sent += 1;
                }
                *sent < TIMES
            },
        );
        (!messages.is_empty()).then(|| Effect::Send(messages.concat().into()))
    }
}

/// Number of packets for each address.
const TIMES: u8 = 5;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_announced_five_times_unless_its_flow_is_removed() {
        let text =
            "table=117,arp,metadata=0x7,arp_spa=10.0.0.1,arp_sha=0a:00:00:00:00:01 actions=drop";
        let flow = CompiledFlow::new(text.parse().expect("a flow")).expect("it is short");
        let (mut announcements, start) = (Announcements::default(), Instant::now());
        announcements.flow_changed(flow.key(), Some(&flow));
        assert_eq!(announcements.run(start), None, "the switch lacks the flow");
        announcements.start(start);
        let mut seconds = Vec::new();
        while let Some(due) = announcements.deadline() {
            assert!(announcements.run(due).is_some());
            seconds.push((due - start).as_secs());
        }
        assert_eq!(seconds, [0, 1, 3, 7, 15]);
        announcements.flow_changed(flow.key(), Some(&flow));
        announcements.start(start);
        announcements.flow_changed(flow.key(), None);
        assert_eq!(announcements.run(start), None);
    }
}
