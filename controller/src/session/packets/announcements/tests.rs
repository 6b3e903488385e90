//! When each kind of address is announced.

use openflow_rs::{Message, PortDesc, PortNo};
use weft_compiler::pipeline::DatapathKey;
use weft_expr::Mac;

use super::*;

const WATCH_PORT: u16 = 0x80ea;
const MAC: Mac = Mac([10, 0, 0, 0, 0, 1]);

fn announce(takeover: Option<Takeover>) -> Directive {
    let switch = DatapathKey::new(7).expect("it is not 0");
    let announcement = Announcement::from_parts(switch, MAC, [10, 0, 0, 1].into(), false);
    Directive::Announce {
        announcement,
        takeover,
        localnet: None,
    }
}

fn of_router(is_first: bool) -> Directive {
    announce(Some(Takeover {
        is_first,
        watches: vec![WATCH_PORT],
    }))
}

/// Returns an address on its first candidate, or on a standby that watches that one.
fn held(is_first: bool) -> Directive {
    Directive::Hold(HeldAddress {
        address: [192, 0, 2, 7].into(),
        preferred: Vec::from_iter((!is_first).then_some(WATCH_PORT)),
        outlet: (MAC, 3),
    })
}

fn with(directive: &Directive) -> Announcements {
    let mut announcements = Announcements::default();
    announcements.directive_changed(&directive.key(), Some(directive));
    announcements
}

/// Returns the milliseconds after `start` of up to six packets, each with whether it is passed on
/// to the holder.
fn schedule(announcements: &mut Announcements, start: Instant) -> Vec<(u128, bool)> {
    let next = || {
        let (due, mut effects) = (announcements.deadline()?, Vec::new());
        announcements.run(due, &mut effects);
        let [Effect::Send(bytes)] = &effects[..] else {
            panic!("{effects:?}");
        };
        let Ok((_, Message::PacketOut(packet))) = Message::decode(bytes) else {
            panic!("{bytes:?}");
        };
        let is_passed = packet.actions == HeldAddress::by_holder();
        Some(((due - start).as_millis(), is_passed))
    };
    std::iter::from_fn(next).take(6).collect()
}

fn status(reason: PortReason, port: u16, is_live: bool) -> PortStatus {
    let port = PortDesc {
        port: PortNo::from_u16(port),
        address: [0; 6],
        name: "patch-watch-1".into(),
        config: 0,
        state: if is_live { LIVE } else { 0 },
        properties: bytes::Bytes::new(),
    };
    PortStatus { reason, port }
}

#[test]
fn the_address_of_a_port_is_announced_five_times_unless_its_directive_is_removed() {
    let (mut announcements, start) = (with(&announce(None)), Instant::now());
    assert_eq!(announcements.deadline(), None, "the switch lacks the flow");
    announcements.start(start);
    let expected = [0, 1, 3, 7, 15].map(|second| (second * 1_000, false));
    assert_eq!(schedule(&mut announcements, start), expected);
    let mut announcements = with(&announce(None));
    announcements.start(start);
    announcements.directive_changed(&announce(None).key(), None);
    assert_eq!(announcements.deadline(), None);
}

#[test]
fn the_first_candidate_announces_at_once_and_searches_and_a_standby_waits_for_its_watch() {
    let start = Instant::now();
    // The packets after 10 and 70 seconds search for rivals.
    for (is_first, seconds) in [
        (true, [0, 1, 2, 10, 62, 70]),
        (false, [5, 6, 7, 67, 127, 187]),
    ] {
        let mut announcements = with(&held(is_first));
        for _connection in 0..2 {
            announcements.start(start);
            let expected = seconds.map(|second| (second * 1_000, false));
            assert_eq!(schedule(&mut announcements, start), expected);
            announcements.stop();
        }
    }
}

#[test]
fn only_a_change_of_a_preferred_candidate_makes_the_holder_announce_again() {
    let (mut announcements, start) = (with(&held(false)), Instant::now());
    announcements.start(start);
    for harmless in [
        status(PortReason::Add, WATCH_PORT, false),
        status(PortReason::Modify, WATCH_PORT, false),
        status(PortReason::Modify, 7, true),
    ] {
        announcements.port_changed(&harmless, start);
        assert_eq!(announcements.deadline(), Some(start + SETTLING));
    }
    for is_live in [true, false] {
        announcements.port_changed(&status(PortReason::Modify, WATCH_PORT, is_live), start);
        let expected = [0, 100, 300, 1_000, 2_000, 62_000].map(|time| (time, time <= 2_000));
        assert_eq!(schedule(&mut announcements, start), expected);
    }
}

#[test]
fn the_standby_of_a_router_waits_for_its_group_when_the_holder_appears() {
    for (position, is_live, first) in [(1, true, 0), (2, true, 1_000), (2, false, 0)] {
        let (mut announcements, start) = (with(&of_router(position == 1)), Instant::now());
        announcements.start(start);
        announcements.port_changed(&status(PortReason::Modify, WATCH_PORT, is_live), start);
        let expected = [0, 100, 300, 1_000, 2_000, 4_000].map(|time| (first + time, false));
        assert_eq!(schedule(&mut announcements, start), expected);
    }
}

#[test]
fn the_holder_of_a_router_announces_again_after_a_false_alarm_of_its_standby() {
    for (directive, port, is_repeated) in [
        (of_router(true), WATCH_PORT, true),
        (of_router(true), 7, false),
        (held(false), WATCH_PORT, false),
    ] {
        let (mut announcements, start) = (with(&directive), Instant::now());
        announcements.start(start);
        schedule(&mut announcements, start);
        let now = announcements.deadline().expect("a repetition") - Duration::from_secs(30);
        announcements.reclaim(port, now);
        assert_eq!(
            announcements.deadline() == Some(now),
            is_repeated,
            "{directive:?}"
        );
    }
}
