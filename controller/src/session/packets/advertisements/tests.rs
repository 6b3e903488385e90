//! The schedule of periodic advertisements.

use openflow_rs::{Action, Controller, Field, Flow, Match};
use weft_compiler::internal::Kind;

use super::*;

/// Returns the flow of a port, with a router for each interval.
fn flow(intervals: &[(u8, u8)]) -> CompiledFlow {
    let punt = |(shortest, longest): &(u8, u8)| {
        let body = [
            2, 0, 0, 0, 0, 1, 0, *shortest, 0, *longest, 255, 0, 255, 255,
        ];
        Action::Controller(Controller {
            userdata: Kind::RouterSolicitation.userdata(&body),
            meter: Some(0x3_0001),
            ..Controller::default()
        })
    };
    let flow = Flow {
        table: 28,
        priority: 70,
        cookie: 0,
        matches: Match::new()
            .exact(Field::Metadata, 5u8)
            .exact(Field::Reg(14), 3u8),
        actions: intervals.iter().map(punt).collect(),
    };
    CompiledFlow::new(flow).unwrap()
}

#[test]
fn advertisements_start_at_once_and_then_vary_within_their_interval() {
    let (mut all, mut now) = (Advertisements::default(), Instant::now());
    let flow = flow(&[(0, 0), (100, 200)]);
    all.flow_changed(flow.key(), Some(&flow));
    assert_eq!(all.deadline(), None);
    all.start(now);
    let mut pauses = Vec::new();
    for _ in 0..50 {
        let mut effects = Vec::new();
        all.run(now, &mut effects);
        assert!(matches!(&effects[..], [Effect::Send(_)]), "{effects:?}");
        all.start(now);
        let due = all.deadline().unwrap();
        pauses.push((due - now).as_secs());
        now = due;
    }
    assert_eq!(pauses[..2], [16, 16]);
    let later = BTreeSet::from_iter(&pauses[2..]);
    let are_within = later.iter().all(|it| (100..=200).contains(*it));
    assert!(later.len() > 10 && are_within, "{later:?}");
}

#[test]
fn advertisements_pause_without_a_switch_and_end_with_their_flow() {
    let (mut all, now) = (Advertisements::default(), Instant::now());
    let (two, one) = (flow(&[(3, 4), (3, 4)]), flow(&[(3, 4)]));
    all.flow_changed(two.key(), Some(&two));
    all.start(now);
    all.stop();
    assert_eq!(all.deadline(), None);
    all.start(now);
    assert_eq!(all.schedule.len(), 2);
    all.flow_changed(one.key(), Some(&one));
    all.start(now);
    assert_eq!(all.schedule.len(), 1);
    all.flow_changed(one.key(), None);
    all.start(now);
    assert_eq!((all.deadline(), all.series.len()), (None, 0));
}
