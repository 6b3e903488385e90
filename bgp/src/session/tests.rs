//! Tests of a session and its table, against a router that is a map of the paths that it has read.

use std::collections::{BTreeMap, HashMap};

use ipnet::IpNet;
use netgauze_bgp_pkt::path_attribute::{MpReach, MpUnreach, PathAttributeValue as Value};
use netgauze_bgp_pkt::update::BgpUpdateMessage;
use netgauze_bgp_pkt::wire::deserializer::BgpParsingContext;
use netgauze_iana::address_family::AddressType::{Ipv4Unicast, Ipv6Unicast};
use netgauze_parse_utils::reader::SliceReader;
use netgauze_parse_utils::traits::ParseFromWithOneInput;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::peer::PeerAsn;
use crate::wire::update::{Path, Route};

#[test]
fn the_open_message_has_the_expected_bytes() {
    let session = Session::new(&graceful(), ip("192.0.2.2"), true, Instant::now());
    let body = [
        &[4, 0x5b, 0xa0, 0, 90, 192, 0, 2, 2, 44, 2, 42][..],
        BOTH_FAMILIES,
        &[2, 0],
        &[65, 4, 0, 1, 0, 0],
        &[69, 8, 0, 1, 1, 2, 0, 2, 1, 2],
        &[64, 10, 0xc0, 120, 0, 1, 1, 0x80, 0, 2, 1, 0x80],
    ];
    assert_eq!(session.output(), message(1, &body.concat()));
}

#[test]
fn a_peer_is_checked_against_the_expected_as_number() {
    use PeerAsn::{Exactly, External, Internal};
    for (my_asn, peer_asn, is_accepted) in [
        (1, Exactly(64_512), true),
        (1, Exactly(64_513), false),
        (1, External, true),
        (1, Internal, false),
        (64_512, External, false),
        (64_512, Internal, true),
    ] {
        let mut test = Test::open(
            &Peer {
                my_asn,
                peer_asn,
                ..peer()
            },
            &[],
        );
        let result = test.session.receive(&open(&[]), test.now);
        assert_eq!(result.is_ok(), is_accepted, "{my_asn} {peer_asn:?}");
        let answer = if is_accepted {
            message(4, &[])
        } else {
            message(3, &[2, 2])
        };
        assert_eq!(test.session.output(), answer);
    }
}

#[test]
fn an_internal_peer_with_the_same_router_id_is_refused() {
    let peer = Peer {
        my_asn: 64_512,
        router_id: Some([198, 51, 100, 1].into()),
        ..peer()
    };
    let mut test = Test::open(&peer, &[]);
    let problem = test.session.receive(&open(&[]), test.now).unwrap_err();
    assert!(problem.ends_with("set another router ID"), "{problem}");
}

#[test]
fn faults_end_the_session_with_their_notification() {
    let too_long = [&[0xff; 16][..], &[0x10, 0x01, 2]].concat();
    for (bytes, notification) in [
        (b"SSH-2.0".to_vec(), &[1, 1][..]),
        (too_long, &[1, 2, 0x10, 0x01]),
        (message(9, &[]), &[1, 3, 9]),
        (message(4, &[0]), &[1, 2, 0, 20]),
        (open(&[]), &[5, 3]),
    ] {
        let mut test = Test::established(&peer(), &[]);
        assert!(test.session.receive(&bytes, test.now).is_err());
        assert_eq!(test.session.output(), message(3, notification));
    }
}

#[test]
fn an_unreadable_update_is_ignored() {
    let mut test = Test::established(&peer(), &[]);
    let bytes = [
        message(2, &[0xff; 9]),
        message(2, &[0, 0, 0, 0, 8, 10, 8, 11]),
    ];
    assert_eq!(test.session.receive(&bytes.concat(), test.now), Ok(()));
    assert_eq!(test.session.received(), 2);
}

#[test]
fn a_notification_becomes_a_printable_sentence_and_gets_no_answer() {
    for (body, text) in [
        (
            &b"\x06\x02\x04a\nb\x1b"[..],
            r#"shut it down (notification 6/2, "a\nb\u{1b}")"#,
        ),
        (&[6, 9, 6, 1], "too many prefixes (notification 6/1)"),
        (&[6, 0], "(notification 6/0); see the router's log"),
        (&[], "(notification 0/0)"),
    ] {
        let mut test = Test::established(&peer(), &[]);
        let problem = test
            .session
            .receive(&message(3, body), test.now)
            .unwrap_err();
        assert!(problem.contains(text), "{problem}");
        assert_eq!(test.session.output(), b"");
    }
}

#[test]
fn keepalives_follow_the_shorter_hold_time() {
    for (hold, keepalive, expected) in [
        (9, None, 3),
        (300, None, 30),
        (9, Some(60), 3),
        (90, Some(5), 5),
    ] {
        let peer = Peer {
            hold_time: Duration::from_secs(hold),
            keepalive_time: keepalive.map(Duration::from_secs),
            ..peer()
        };
        let mut test = Test::established(&peer, &[]);
        let due = test.now + Duration::from_secs(expected);
        assert_eq!(test.session.deadline(), Some(due));
        test.session.tick(due).unwrap();
        assert_eq!(test.session.output(), message(4, &[]));
    }
    let hold_time = Duration::ZERO;
    let test = Test::established(
        &Peer {
            hold_time,
            ..peer()
        },
        &[],
    );
    assert_eq!(test.session.deadline(), None);
}

#[test]
fn silence_ends_the_session_with_a_notification_unless_that_would_cost_the_routes() {
    for (capabilities, expected) in [(&[][..], message(3, &[4, 0])), (RESTART, vec![])] {
        let mut test = Test::established(&graceful(), capabilities);
        let problem = test.session.tick(test.now + Duration::from_secs(90));
        assert!(problem.unwrap_err().contains("sent nothing for 90 s"));
        assert_eq!(test.session.output(), expected);
    }
}

#[test]
fn a_removed_peer_gets_a_notification_that_ends_graceful_restart() {
    let with_notification = [64, 2, 0x40, 120];
    for (capabilities, body) in [(RESTART, &[6, 3][..]), (&with_notification, &[6, 9, 6, 3])] {
        let mut test = Test::established(&graceful(), capabilities);
        test.session.end_for_good();
        assert_eq!(test.session.output(), message(3, body));
    }
}

#[test]
fn a_peer_that_does_not_read_costs_bounded_memory_and_is_dropped() {
    let mut test = Test::established(&peer(), &[]);
    test.set("10.0.0.0/24", &["192.0.2.11"]);
    test.session.fill(&mut test.table, test.now);
    let size = |test: &Test| {
        (
            test.session.output().len(),
            format!("{:?}", test.table).len(),
        )
    };
    let before = size(&test);
    for second in 1..=180 {
        test.set(&format!("10.1.{second}.0/24"), &["192.0.2.11"]);
        let now = test.now + Duration::from_secs(second);
        test.session.fill(&mut test.table, now);
        test.set(&format!("10.1.{second}.0/24"), &[]);
        test.session.receive(&message(4, &[]), now).unwrap();
        assert_eq!(test.session.tick(now).is_err(), second == 180);
        assert_eq!(size(&test), before);
    }
}

#[test]
fn end_of_rib_follows_the_first_routes_once_even_if_routes_keep_changing() {
    let mut test = Test::open(&peer(), BOTH_FAMILIES);
    for prefix in net("10.0.0.0/20").subnets(32).unwrap() {
        test.set(&prefix.to_string(), &["192.0.2.11"]);
    }
    test.greet();
    for round in 0..20 {
        for prefix in net("10.0.0.0/22").subnets(32).unwrap() {
            test.set(&prefix.to_string(), &[&format!("192.0.2.{}", 20 + round)]);
        }
        test.read_once();
    }
    assert_eq!(test.paths_at_end_of_rib, [4096, 4096]);
}

#[test]
fn a_changed_next_hop_leaves_the_other_paths_alone() {
    let mut test = Test::established(&peer(), &[BOTH_FAMILIES, ADD_PATH].concat());
    test.set("10.0.0.0/24", &["192.0.2.11", "192.0.2.12"]);
    test.read();
    test.set("10.0.0.0/24", &["192.0.2.13", "192.0.2.12"]);
    let changes = ["+10.0.0.0/24 192.0.2.13", "-10.0.0.0/24 192.0.2.11"];
    assert_eq!(test.read(), changes);
    test.set("10.0.0.1/24", &["192.0.2.12", "192.0.2.13", "192.0.2.12"]);
    assert_eq!(test.read(), [""; 0]);
}

#[test]
fn route_refresh_repeats_one_family_once_for_many_requests() {
    let mut test = Test::established(&peer(), BOTH_FAMILIES);
    test.set("10.0.0.0/24", &["192.0.2.11"]);
    test.set("fd01::/64", &["2001:db8::11"]);
    test.read();
    let requests = message(5, &[0, 2, 0, 1]).repeat(50);
    test.session.receive(&requests, test.now).unwrap();
    assert_eq!(test.read(), ["+fd01::/64 2001:db8::11"]);
}

#[test]
fn a_route_that_cannot_be_carried_is_withdrawn_and_reported() {
    let mut test = Test::established(&peer(), &[]);
    test.set("10.0.0.0/24", &["192.0.2.11"]);
    test.read();
    test.set("10.0.0.0/24", &["2001:db8::11", "0.0.0.0"]);
    test.set("224.0.0.0/24", &["192.0.2.11"]);
    assert_eq!(test.read(), ["-10.0.0.0/24 192.0.2.11"]);
    let problem = test.table.problem().unwrap();
    let text = "2 prefixes are not announced, such as 10.0.0.0/24: it has no next hop";
    assert!(problem.starts_with(text), "{problem}");
    assert_eq!(test.table.announced(), 0);
}

#[test]
fn the_most_communities_fit_into_messages_with_the_longest_paths() {
    let mut test = Test::established(&peer(), &[BOTH_FAMILIES, ADD_PATH].concat());
    for (count, announced) in [(320, 256), (321, 0)] {
        for prefix in net("fd01::/120").subnets(128).unwrap() {
            let route = Route {
                next_hops: vec![ip("2001:db8::11")],
                communities: vec![1; count],
                large_communities: vec![[1, 2, 3]; 64],
                ..Route::default()
            };
            test.table.set(prefix, Some(route));
        }
        test.read();
        assert_eq!(test.paths.len(), announced);
    }
}

#[test]
fn a_peer_with_two_byte_as_numbers_gets_as4_path_and_no_local_preference() {
    let mut test = Test::established(&peer(), &[]);
    test.set("10.0.0.0/24", &["192.0.2.11"]);
    test.session.fill(&mut test.table, test.now);
    let body = [
        &[0, 0, 0, 27, 0x40, 1, 1, 0][..],
        &[0x40, 2, 4, 2, 1, 0x5b, 0xa0],
        &[0x40, 3, 4, 192, 0, 2, 11],
        &[0xc0, 17, 6, 2, 1, 0, 1, 0, 0],
        &[24, 10, 0, 0],
    ];
    assert_eq!(test.session.output(), message(2, &body.concat()));
}

proptest! {
    #[test]
    fn the_router_ends_with_the_last_routes_whenever_it_reads(
        has_add_path: bool,
        steps in vec((0..6_u8, vec(1..5_u8, 0..4), 0..2_u32, any::<bool>()), 0..40),
    ) {
        let add_path = if has_add_path { ADD_PATH } else { &[] };
        let mut test = Test::established(&peer(), &[BOTH_FAMILIES, add_path].concat());
        let mut wanted = BTreeMap::new();
        for (number, nodes, community, reads) in steps {
            let address = |last: u8| match number % 2 {
                0 => ip(&format!("10.0.0.{last}")),
                _ => ip(&format!("fd01::{last}")),
            };
            let prefix = IpNet::from(address(100 + number));
            let mut next_hops = Vec::from_iter(nodes.into_iter().map(address));
            let route = Route { next_hops: next_hops.clone(), communities: vec![community], ..Route::default() };
            test.table.set(prefix, (!next_hops.is_empty()).then_some(route));
            next_hops.truncate(if has_add_path { 9 } else { 1 });
            wanted.insert(prefix, BTreeSet::from_iter(next_hops.into_iter().map(|it| (it, community))));
            if reads {
                test.read_once();
            }
        }
        test.read();
        let wanted = wanted.iter().flat_map(|(prefix, all)| all.iter().map(|it| (*prefix, *it)));
        let mut found = Vec::from_iter(test.paths.iter().map(|(path, it)| (path.0, *it)));
        found.sort_unstable();
        prop_assert_eq!(found, Vec::from_iter(wanted));
    }
}

struct Test {
    session: Session,
    table: Table,
    now: Instant,
    capabilities: Vec<u8>,
    /// The next hop and the first community of each path that the router has.
    paths: BTreeMap<Path, (IpAddr, u32)>,
    paths_at_end_of_rib: Vec<usize>,
}

impl Test {
    /// Returns a session that has sent its OPEN to a router with these capabilities.
    fn open(peer: &Peer, capabilities: &[u8]) -> Test {
        let now = Instant::now();
        let mut session = Session::new(peer, ip("192.0.2.2"), true, now);
        session.consume(session.output().len(), now);
        Test {
            session,
            table: Table::default(),
            now,
            capabilities: capabilities.to_vec(),
            paths: BTreeMap::new(),
            paths_at_end_of_rib: Vec::new(),
        }
    }

    fn established(peer: &Peer, capabilities: &[u8]) -> Test {
        let mut test = Test::open(peer, capabilities);
        test.greet();
        test.read();
        test
    }

    fn greet(&mut self) {
        let bytes = [open(&self.capabilities), message(4, &[])].concat();
        self.session.receive(&bytes, self.now).unwrap();
        self.session.consume(self.session.output().len(), self.now);
    }

    /// Sets a route, or removes it if there is no next hop.
    fn set(&mut self, prefix: &str, next_hops: &[&str]) {
        let route = (!next_hops.is_empty()).then(|| Route {
            next_hops: next_hops.iter().copied().map(ip).collect(),
            ..Route::default()
        });
        self.table.set(net(prefix), route);
    }

    /// Reads until the session is idle, and returns the announced and withdrawn paths.
    fn read(&mut self) -> Vec<String> {
        std::iter::from_fn(|| self.read_once()).flatten().collect()
    }

    fn read_once(&mut self) -> Option<Vec<String>> {
        self.session.fill(&mut self.table, self.now);
        let bytes = self.session.output().to_vec();
        self.session.consume(bytes.len(), self.now);
        let has_add_path = self.capabilities.ends_with(ADD_PATH);
        let add_path = HashMap::from([(Ipv4Unicast, has_add_path), (Ipv6Unicast, has_add_path)]);
        let mut strict =
            BgpParsingContext::new(false, HashMap::new(), add_path, true, true, true, true);
        let (mut reader, mut changes) = (SliceReader::new(&bytes), Vec::new());
        while !reader.is_empty() {
            let start = reader.offset();
            match BgpMessage::parse(&mut reader, &mut strict).unwrap() {
                BgpMessage::Update(update) => changes.extend(self.apply(&update)),
                other => panic!("{other:?}"),
            }
            assert!(reader.offset() - start <= 4096);
        }
        (!bytes.is_empty()).then_some(changes)
    }

    fn apply(&mut self, update: &BgpUpdateMessage) -> Vec<String> {
        macro_rules! paths {
            ($nlri:expr) => {
                Vec::from_iter(
                    $nlri
                        .iter()
                        .map(|it| (IpNet::from(it.network().address()), it.path_id())),
                )
            };
        }
        if update.end_of_rib().is_some() {
            self.paths_at_end_of_rib.push(self.paths.len());
        }
        let (mut added, mut removed) = (paths!(update.nlri()), paths!(update.withdraw_routes()));
        let (mut next_hop, mut community) = (None, 0);
        for attribute in update.path_attributes() {
            match attribute.value() {
                Value::NextHop(it) => next_hop = Some(IpAddr::from(it.next_hop())),
                Value::Communities(it) => community = it.communities()[0].value(),
                Value::MpReach(MpReach::Ipv6Unicast {
                    next_hop_global,
                    nlri,
                    ..
                }) => {
                    (next_hop, added) = (Some((*next_hop_global).into()), paths!(nlri));
                }
                Value::MpUnreach(MpUnreach::Ipv6Unicast { nlri }) => removed = paths!(nlri),
                _ => {}
            }
        }
        let mut changes = Vec::new();
        for path in removed {
            let (next_hop, _) = self.paths.remove(&path).expect("an announced path");
            changes.push(format!("-{} {next_hop}", path.0));
        }
        for path in added {
            self.paths.insert(path, (next_hop.unwrap(), community));
            changes.push(format!("+{} {}", path.0, next_hop.unwrap()));
        }
        changes
    }
}

fn peer() -> Peer {
    Peer::new(
        ([192, 0, 2, 1], 179).into(),
        65_536,
        PeerAsn::Exactly(64_512),
    )
}

fn graceful() -> Peer {
    Peer {
        restart_time: Some(Duration::from_secs(120)),
        ..peer()
    }
}

/// The OPEN of a router in AS 64512, with a hold time of 90 s.
fn open(capabilities: &[u8]) -> Vec<u8> {
    let length = u8::try_from(capabilities.len()).unwrap();
    let head = [4, 252, 0, 0, 90, 198, 51, 100, 1, length + 2, 2, length];
    message(1, &[&head, capabilities].concat())
}

fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    let length = u16::try_from(19 + body.len()).unwrap().to_be_bytes();
    [&[0xff; 16][..], &length, &[kind], body].concat()
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn net(text: &str) -> IpNet {
    text.parse().unwrap()
}

const BOTH_FAMILIES: &[u8] = &[1, 4, 0, 1, 0, 1, 1, 4, 0, 2, 0, 1];
const ADD_PATH: &[u8] = &[69, 8, 0, 1, 1, 1, 0, 2, 1, 1];
const RESTART: &[u8] = &[64, 2, 0, 120];
