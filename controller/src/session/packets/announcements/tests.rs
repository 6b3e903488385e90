//! When each kind of address is announced.

use openflow_rs::{Message, PortDesc, PortNo};

use super::*;

const OF_PORT: &str =
    "table=117,arp,metadata=0x7,arp_spa=10.0.0.1,arp_sha=0a:00:00:00:00:01 actions=drop";
const FIRST: &str = "table=117,arp,metadata=0,arp_spa=192.0.2.7 actions=note:00.00,group:9";
/// Its preferred candidate has the watch port 0x80ea.
const STANDBY: &str = "table=117,arp,metadata=0,arp_spa=192.0.2.7 actions=note:80.ea,group:9";
const WATCH_PORT: u16 = 0x80ea;

fn flow(text: &str) -> CompiledFlow {
    CompiledFlow::new(text.parse().expect("a flow")).expect("it is short")
}

fn with(text: &str) -> Announcements {
    let (mut announcements, flow) = (Announcements::default(), flow(text));
    announcements.flow_changed(flow.key(), Some(&flow));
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
fn the_address_of_a_port_is_announced_five_times_unless_its_flow_is_removed() {
    let (mut announcements, start) = (with(OF_PORT), Instant::now());
    assert_eq!(announcements.deadline(), None, "the switch lacks the flow");
    announcements.start(start);
    let expected = [0, 1, 3, 7, 15].map(|second| (second * 1_000, false));
    assert_eq!(schedule(&mut announcements, start), expected);
    let mut announcements = with(OF_PORT);
    announcements.start(start);
    announcements.flow_changed(flow(OF_PORT).key(), None);
    assert_eq!(announcements.deadline(), None);
}

#[test]
fn the_first_candidate_announces_at_once_and_a_standby_after_its_watch_has_settled() {
    let start = Instant::now();
    for (text, first) in [(FIRST, 0), (STANDBY, 5)] {
        let mut announcements = with(text);
        for _connection in 0..2 {
            announcements.start(start);
            let expected = [0, 1, 2, 62, 122, 182].map(|second| ((first + second) * 1_000, false));
            assert_eq!(schedule(&mut announcements, start), expected);
            announcements.stop();
        }
    }
}

#[test]
fn only_a_change_of_a_preferred_candidate_makes_the_holder_announce_again() {
    let (mut announcements, start) = (with(STANDBY), Instant::now());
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
fn only_the_first_candidate_searches_for_rivals() {
    let outlet = format!(
        "set_field:0a:00:00:00:00:01->eth_src,set_field:3->reg{},group",
        weft_compiler::pipeline::register::OFPORT
    );
    for (text, seconds) in [
        (FIRST, [0, 1, 2, 10, 62, 70]),
        (STANDBY, [5, 6, 7, 67, 127, 187]),
    ] {
        let (mut announcements, start) = (with(&text.replace("group", &outlet)), Instant::now());
        announcements.start(start);
        let expected = seconds.map(|second| (second * 1_000, false));
        assert_eq!(schedule(&mut announcements, start), expected);
    }
}

#[test]
fn the_standby_of_a_router_waits_for_its_group_when_the_holder_appears() {
    for (position, is_live, first) in [(1, true, 0), (2, true, 1_000), (2, false, 0)] {
        let text = OF_PORT.replace("drop", &format!("note:00.0{position}.80.ea"));
        let (mut announcements, start) = (with(&text), Instant::now());
        announcements.start(start);
        announcements.port_changed(&status(PortReason::Modify, WATCH_PORT, is_live), start);
        let expected = [0, 100, 300, 1_000, 2_000, 4_000].map(|time| (first + time, false));
        assert_eq!(schedule(&mut announcements, start), expected);
    }
}

#[test]
fn the_holder_of_a_router_announces_again_after_a_false_alarm_of_its_standby() {
    let router = OF_PORT.replace("drop", "note:00.01.80.ea");
    for (text, port, is_repeated) in [
        (&*router, WATCH_PORT, true),
        (&*router, 7, false),
        (STANDBY, WATCH_PORT, false),
    ] {
        let (mut announcements, start) = (with(text), Instant::now());
        announcements.start(start);
        schedule(&mut announcements, start);
        let now = announcements.deadline().expect("a repetition") - Duration::from_secs(30);
        announcements.reclaim(port, now);
        assert_eq!(announcements.deadline() == Some(now), is_repeated, "{text}");
    }
}
