//! Tests of the placeholders, the bounds, the reports and the replay.

use proptest::prelude::*;

use super::Recorded;
use super::replay::{Replay, Share};
use super::report::{Report, Reported};
use super::shape::path_pattern;
use super::tree::Requests;
use crate::entry::{Entry, Header};
use crate::normal::{Field, normalise};
use crate::pattern::Pattern;

fn record(requests: &mut Requests, target: &str, status: u16) {
    let (name, value) = ("host", b"shop");
    let normal = normalise("GET", target, vec![Field { name, value }]).unwrap();
    requests.add(&Recorded::of(&normal, status), true);
}

fn recorded<T: AsRef<str>>(targets: impl IntoIterator<Item = T>) -> Requests {
    let mut requests = Requests::default();
    (targets.into_iter()).for_each(|it| record(&mut requests, it.as_ref(), 200));
    requests
}

fn texts(requests: &Requests) -> Vec<String> {
    let text = |it: &Recorded| format!("{} {} {}", it.path, it.status, it.count);
    requests.lines().iter().map(text).collect()
}

fn entry(path: &str) -> Entry {
    Entry {
        path: path.to_owned(),
        ..Entry::default()
    }
}

#[test]
fn a_recorded_path_has_placeholders_and_no_query() {
    for (target, expected) in [
        ("/", "/"),
        ("/orders/7/?token=secret", "/orders/{number}/"),
        ("/v2/123e4567-e89b-12d3-A456-426614174000", "/v2/{uuid}"),
        (&format!("/reset/{}/now", "k".repeat(49)), "/reset/{id}/now"),
        ("/65a1f0c2e4b0d93f7c8a1b2e/a;session=x", "/{id}/{id}"),
        (
            "/v1beta1/ListOauth2Providers",
            "/v1beta1/ListOauth2Providers",
        ),
        ("/{any}", "/%7Bany%7D"),
        (&"/a".repeat(4000), &("/a".repeat(12) + "/{rest}")),
    ] {
        assert_eq!(texts(&recorded([target])), [format!("{expected} 200 1")]);
    }
}

#[test]
fn the_seventeenth_value_folds_a_segment_but_failed_requests_do_not() {
    let mut requests = recorded((0..16).map(|it| format!("/users/u{it}/cart")));
    record(&mut requests, "/users/", 200);
    (0..1000).for_each(|it| record(&mut requests, &format!("/users/x{it}"), 404));
    assert_eq!(requests.len(), 18);
    record(&mut requests, "/users/u16", 200);
    let expected = [
        "/users/ 200 1",
        "/users/{any} 200 1",
        "/users/{any} 404 1000",
        "/users/{any}/cart 200 16",
    ];
    assert_eq!(texts(&requests), expected);
    assert_eq!(requests.len(), expected.len());
}

#[test]
fn a_scan_stays_within_its_bound_and_leaves_room_for_paths_that_work() {
    let mut requests = Requests::default();
    for number in 0..4096 {
        let path = format!("/a{}/b{}/c{}", number >> 8, number >> 4 & 15, number & 15);
        record(&mut requests, &path, 404);
    }
    record(&mut requests, "/works", 200);
    let texts = texts(&requests);
    assert_eq!(texts.len(), 66);
    assert_eq!(texts[64..], ["/works 200 1", "/{rest} 400 4032"]);
}

#[test]
fn a_line_that_no_proxy_could_have_recorded_keeps_only_its_count() {
    let valid = recorded(["/a"]).lines().remove(0);
    let changes: [fn(&mut Recorded); _] = [
        |it| it.path = "/a\x1b[2J".to_owned(),
        |it| it.path = "/a?secret".to_owned(),
        |it| it.path.clear(),
        |it| it.host = "<b>".to_owned(),
        |it| it.method = "get".to_owned(),
    ];
    let mut requests = Requests::default();
    for change in changes {
        let mut line = valid.clone();
        change(&mut line);
        requests.add(&line.borrowed(), true);
    }
    assert_eq!(texts(&requests), ["/{rest} 200 5"]);
    assert!(requests.lines()[0].is_overflow());
}

#[test]
fn the_longest_line_fits_into_a_report() {
    let host = "h".repeat(255) + ":65535";
    let path = format!("/{}", "p".repeat(31)).repeat(20);
    let mut requests = Requests::default();
    let line = Recorded {
        path: &*path,
        method: "UNSUBSCRIBE",
        host: &host,
        status: u16::MAX,
        is_denied: true,
        count: u64::MAX,
        with_query: u64::MAX,
        last_ms: u64::MAX,
    };
    requests.add(&line, true);
    let count = Reported {
        client: [0xffff; 8].into(),
        server: ([0xffff_u16; 8], 65535).into(),
        line: requests.lines().remove(0),
    };
    assert_eq!(count.line.host, host);
    let mut report = Report {
        number: u64::MAX,
        uncounted: u64::MAX,
        ..Report::default()
    };
    let mut counts = vec![count; 2];
    report.fill(&mut counts);
    assert_eq!((report.counts.len(), counts.len()), (1, 1));
    assert_eq!(Report::decode(&report.encode()), Some(report));
}

#[test]
fn an_entry_matches_all_or_none_of_a_line_unless_it_depends_on_what_is_not_recorded() {
    let uuid = "/123e4567-e89b-12d3-a456-426614174000";
    for (targets, pattern, expected) in [
        (&["/a"][..], "/a", Share::All),
        (&["/a"], "/b", Share::None),
        (&["/a"], "", Share::All),
        (&["/a"], "/a|(", Share::None),
        (&["/a?x"], "/a", Share::None),
        (&["/a?x", "/a"], "/a", Share::Unknown),
        (&["/a?x", "/a"], "/a.*", Share::All),
        (&["/a?x"], r"/a\?x", Share::Unknown),
        (&["/7"], r"/\d+", Share::All),
        (&["/7"], "/[0-9]{1,30}", Share::Unknown),
        (&["/7"], "/7", Share::Unknown),
        (&["/7"], "/[a-z]+", Share::None),
        (&["/7/x"], "/7|/[0-9]+/x", Share::All),
        (&[uuid], "/[^/]+", Share::All),
        (&[uuid], "/[0-9]+", Share::None),
        (&["/7"], "/[01]*1[01]{20}", Share::Unknown),
    ] {
        let share = Replay::new(&entry(pattern)).share(&recorded(targets).lines()[0]);
        assert_eq!(share, expected, "{targets:?} with {pattern}");
    }
    let line = recorded(["/a"]).lines().remove(0);
    let changes: [(fn(&mut Entry), _); _] = [
        (|it| it.method = "GET|PUT".to_owned(), Share::All),
        (|it| it.method = "PUT".to_owned(), Share::None),
        (|it| it.host = "shop:80".to_owned(), Share::None),
        (
            |it| {
                let (name, value) = ("X-Key".to_owned(), None);
                it.headers.push(Header { name, value });
            },
            Share::Unknown,
        ),
    ];
    for (change, expected) in changes {
        let mut entry = entry("/a");
        change(&mut entry);
        assert_eq!(Replay::new(&entry).share(&line), expected, "{entry}");
    }
}

const TARGET: &str = r"(/([a-t]|[0-9]{1,3}|[a-c.$(+*]{2}x|z{49})){1,3}/?(\?[a-z/?]{0,3})?";

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn merged_records_keep_each_count_and_their_patterns_match_each_request(
        targets in prop::collection::vec(TARGET, 1..120),
    ) {
        let mut all = Requests::default();
        for part in targets.chunks(50) {
            for line in recorded(part).lines() {
                all.add(&line.borrowed(), true);
            }
        }
        let lines = all.lines();
        prop_assert_eq!(lines.len(), all.len());
        prop_assert_eq!(lines.iter().map(|it| it.count).sum::<u64>(), targets.len() as u64);
        let mut patterns = Vec::new();
        for line in &lines {
            let pattern = path_pattern(&line.path);
            prop_assert_eq!(Replay::new(&entry(&pattern)).share(line), Share::All);
            patterns.push(Pattern::new(&pattern).unwrap());
        }
        for target in &targets {
            prop_assert!(patterns.iter().any(|it| it.matches(target)), "{}", target);
        }
    }
}
