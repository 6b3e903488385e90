//! Sends the gratuitous ARP requests of new flows: when the switch has its flows, and again after
//! 1, 2, 4 and 8 s, since some may be lost.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use openflow_rs::EncodedKey;
use weft_compiler::CompiledFlow;
use weft_compiler::announcement::Announcement;

use super::{Effect, Sender, packet_out};

/// The announcements that are not finished.
#[derive(Debug, Default)]
pub(super) struct Announcements(BTreeMap<EncodedKey, Pending>);

#[derive(Debug)]
struct Pending {
    announcement: Announcement,
    /// `None` until the switch has the flow.
    due: Option<Instant>,
    sent: u8,
}

impl Sender for Announcements {
    fn flow_changed(&mut self, key: &EncodedKey, flow: Option<&CompiledFlow>) {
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

    fn start(&mut self, now: Instant) {
        for pending in self.0.values_mut() {
            pending.due.get_or_insert(now);
        }
    }

    fn stop(&mut self) {
        self.0.values_mut().for_each(|pending| pending.due = None);
    }

    fn deadline(&self) -> Option<Instant> {
        self.0.values().filter_map(|pending| pending.due).min()
    }

    fn run(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let mut messages = Vec::new();
        self.0.retain(|_, pending| {
            if pending.due.is_some_and(|due| due <= now) {
                let announcement = pending.announcement;
                messages.extend(packet_out(announcement.actions(), announcement.frame()));
                pending.due = Some(now + Duration::from_secs(1 << pending.sent));
                pending.sent += 1;
            }
            pending.sent < TIMES
        });
        effects.extend((!messages.is_empty()).then(|| Effect::Send(messages.concat().into())));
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
        let sent = |announcements: &mut Announcements, now| {
            let mut effects = Vec::new();
            announcements.run(now, &mut effects);
            effects.len()
        };
        assert_eq!(
            sent(&mut announcements, start),
            0,
            "the switch lacks the flow"
        );
        announcements.start(start);
        let mut seconds = Vec::new();
        while let Some(due) = announcements.deadline() {
            assert_eq!(sent(&mut announcements, due), 1);
            seconds.push((due - start).as_secs());
        }
        assert_eq!(seconds, [0, 1, 3, 7, 15]);
        announcements.flow_changed(flow.key(), Some(&flow));
        announcements.start(start);
        announcements.flow_changed(flow.key(), None);
        assert_eq!(sent(&mut announcements, start), 0);
    }
}
