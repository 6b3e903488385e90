//! The schedule of periodic advertisements.

use weft_compiler::internal::Kind;
use weft_compiler::pipeline::{DatapathKey, PortKey};

use super::*;

/// Returns the directive of a port, with a router for each interval.
fn advertise(intervals: &[(u8, u8)]) -> Directive {
    let router = |(shortest, longest): &(u8, u8)| {
        let body = [
            2, 0, 0, 0, 0, 1, 0, *shortest, 0, *longest, 255, 0, 255, 255,
        ];
        Advertisement::decode(&Kind::RouterSolicitation.userdata(&body)).unwrap()
    };
    let (switch, port) = (DatapathKey::new(5).unwrap(), PortKey::port(3).unwrap());
    Directive::Advertise(switch, port, intervals.iter().map(router).collect())
}

#[test]
fn advertisements_start_at_once_and_then_vary_within_their_interval() {
    let (mut all, mut now) = (Advertisements::default(), Instant::now());
    let directive = advertise(&[(0, 0), (100, 200)]);
    all.directive_changed(&directive.key(), Some(&directive));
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
fn advertisements_pause_without_a_switch_and_end_with_their_directive() {
    let (mut all, now) = (Advertisements::default(), Instant::now());
    let (two, one) = (advertise(&[(3, 4), (3, 4)]), advertise(&[(3, 4)]));
    all.directive_changed(&two.key(), Some(&two));
    all.start(now);
    all.stop();
    assert_eq!(all.deadline(), None);
    all.start(now);
    assert_eq!(all.schedule.len(), 2);
    all.directive_changed(&one.key(), Some(&one));
    all.start(now);
    assert_eq!(all.schedule.len(), 1);
    all.directive_changed(&one.key(), None);
    all.start(now);
    assert_eq!((all.deadline(), all.series.len()), (None, 0));
}
