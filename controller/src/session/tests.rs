//! Timeouts, refusals and merged changes, with a simulated switch and clock. The simulation answers
//! like Open vSwitch. `controller/tests` and the packet cases test against the real one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use openflow_rs::{
    BundleControl, BundleStep, EncodedKey, ErrorMessage, Features, MultipartReply,
    MultipartRequest, Part, TlvTableReply,
};

use weft_compiler::Ofport;

use super::turn::RECHECK;
use super::*;

mod domain_names;
mod hostile;
mod layers;
mod short_read;

/// A session with a simulated switch.
struct Peer {
    session: Session,
    now: Instant,
    /// Destinations of flows that the switch refuses.
    refused: BTreeSet<&'static str>,
    /// Number of flows in a bundle that fit into the table.
    space: usize,
    /// Messages without an answer yet.
    answers: VecDeque<(u32, Message)>,
    bundle: Vec<(u32, String)>,
    /// Flows of each received bundle, even if it was refused.
    committed: Vec<Vec<String>>,
    reads: usize,
    /// Meters on the switch, by number, and the steps in their order.
    meters: Vec<openflow_rs::Meter>,
    steps: Vec<String>,
    reported: Vec<Effect>,
    /// Zones to flush with the next delivery.
    stale_zones: BTreeSet<Ofport>,
    /// The flows that were added outside of bundles, and the packets that were resumed.
    unbundled: domain_names::Unbundled,
}

impl Peer {
    /// Returns a session that is connected to an empty switch, and has read it.
    fn ready() -> Peer {
        let now = Instant::now();
        let mut peer = Peer {
            session: Session::new(Duration::from_secs(5), None, now),
            now,
            refused: BTreeSet::new(),
            space: usize::MAX,
            answers: VecDeque::new(),
            bundle: Vec::new(),
            committed: Vec::new(),
            reads: 0,
            meters: Vec::new(),
            steps: Vec::new(),
            reported: Vec::new(),
            stale_zones: BTreeSet::new(),
            unbundled: domain_names::Unbundled::default(),
        };
        peer.deliver(&[], 1);
        peer.event(Event::Connected);
        peer.answer();
        peer.reported.clear();
        peer
    }

    fn event(&mut self, event: Event) {
        for effect in self.session.handle(event, self.now) {
            match effect {
                Effect::Send(bytes) => self.hear(&bytes),
                Effect::SendAll(messages) => self.hear(&messages.to_bytes()),
                Effect::Note(_) => {}
                effect => self.reported.push(effect),
            }
        }
    }

    fn deliver(&mut self, destinations: &[&str], generation: u64) {
        let flows = destinations.iter().map(|destination| {
            let text = format!("table=8,ip,nw_dst={destination},actions=drop");
            let flow = CompiledFlow::new(text.parse().expect("a flow")).expect("encodes");
            (flow.key().clone(), Some(Arc::new(flow)))
        });
        let flows = flows.collect();
        let stale_zones = std::mem::take(&mut self.stale_zones);
        self.event(Event::Delivered(Delivery {
            flows,
            stale_zones,
            generation: Some(generation),
            ..Delivery::default()
        }));
    }

    /// Answers all messages, and those that the session sends in reply.
    fn answer(&mut self) {
        while let Some((xid, message)) = self.answers.pop_front() {
            self.event(Event::Received { xid, message });
        }
    }

    /// Advances the clock without other events.
    fn pass(&mut self, time: Duration) {
        let until = self.now + time;
        while let Some(at) = self.session.deadline().filter(|at| *at <= until) {
            self.now = at;
            self.event(Event::Tick);
            self.answer();
        }
        self.now = until;
    }

    fn hear(&mut self, mut bytes: &[u8]) {
        while let [_, _, high, low, ..] = *bytes {
            let (one, rest) = bytes.split_at(usize::from(u16::from_be_bytes([high, low])));
            let (header, message) = Message::decode(one).expect("sessions send valid messages");
            self.take_in(header.xid, message);
            bytes = rest;
        }
    }

    fn take_in(&mut self, xid: u32, message: Message) {
        let answer = match message {
            Message::FeaturesRequest => Message::FeaturesReply(Features {
                datapath_id: 1,
                buffers: 0,
                tables: 254,
                auxiliary_id: 0,
                capabilities: 0,
                reserved: 0,
            }),
            Message::TlvTableRequest => Message::TlvTableReply(TlvTableReply {
                space_max: 256,
                fields_max: 64,
                mappings: Vec::new(),
            }),
            Message::EchoRequest(data) => Message::EchoReply(data),
            Message::BarrierRequest => Message::BarrierReply,
            Message::MultipartRequest(request) => {
                let body = match request.body {
                    MultipartRequest::Flows(_) => {
                        self.reads += 1;
                        MultipartReply::Flows(self.unbundled.listed())
                    }
                    MultipartRequest::Groups(_) => MultipartReply::Groups(Vec::new()),
                    MultipartRequest::Meters(_) => MultipartReply::Meters(self.meters.clone()),
                    _ => return,
                };
                Message::MultipartReply(Part::last(body))
            }
            Message::BundleAdd(add) => {
                if let Ok((_, Message::FlowMod(change))) = Message::decode(&add.message) {
                    self.bundle.push((xid, change.flow.to_string()));
                }
                return;
            }
            Message::BundleControl(control) => {
                self.steps.push(format!("{:?}", control.step));
                return self.control(xid, control);
            }
            Message::CtFlushZone(zone) => {
                self.steps.push(format!("Flush {zone}"));
                return;
            }
            Message::CtFlush(flush) if flush.zone == Some(FLUSHED_ZONE) => {
                self.steps.push("Flush an address".to_owned());
                return;
            }
            Message::MeterMod(change) => {
                self.steps
                    .push(format!("{:?} {}", change.command, change.meter.id));
                self.meters.retain(|meter| meter.id != change.meter.id);
                if change.command != openflow_rs::MeterCommand::Delete {
                    self.meters.push(change.meter);
                }
                return;
            }
            other => return self.unbundled.take_in(other),
        };
        self.answers.push_back((xid, answer));
    }

    fn control(&mut self, xid: u32, control: BundleControl) {
        let step = match control.step {
            BundleStep::OpenRequest => BundleStep::OpenReply,
            _ => {
                let flows = std::mem::take(&mut self.bundle);
                // The first refused flow makes the commit fail, and nothing is applied.
                let refused = flows.iter().find(|(_, flow)| {
                    let mut refused = self.refused.iter();
                    refused.any(|destination| flow.contains(&format!("nw_dst={destination} ")))
                });
                // OFPFMFC_UNKNOWN or OFPFMFC_TABLE_FULL, then OFPBFC_MSG_FAILED.
                let refused = refused.map(|(flow, _)| (*flow, 5, 0));
                let refused = refused.or(flows.get(self.space).map(|(flow, _)| (*flow, 5, 1)));
                let errors: Vec<_> = refused
                    .into_iter()
                    .flat_map(|error| [error, (xid, 17, 8)])
                    .collect();
                self.committed
                    .push(flows.into_iter().map(|(_, flow)| flow).collect());
                for (xid, kind, code) in &errors {
                    let error = ErrorMessage {
                        kind: *kind,
                        code: *code,
                        experimenter: None,
                        data: Bytes::new(),
                    };
                    self.answers.push_back((*xid, Message::Error(error)));
                }
                if !errors.is_empty() {
                    return;
                }
                BundleStep::CommitReply
            }
        };
        let control = BundleControl { step, ..control };
        self.answers
            .push_back((xid, Message::BundleControl(control)));
    }

    /// Number of flows in each bundle.
    fn bundles(&self) -> Vec<usize> {
        self.committed.iter().map(Vec::len).collect()
    }

    /// Reports a change of a flow by another program.
    fn disturb(&mut self) {
        let body = MultipartReply::Unknown {
            kind: 16,
            body: Bytes::from_static(&[0, 4, 0, 1]),
        };
        let message = Message::MultipartReply(Part::last(body));
        self.event(Event::Received { xid: 0, message });
        self.answer();
    }
}

/// Refused destinations in each report.
fn refused(reported: &[Effect]) -> Vec<Vec<String>> {
    let tellings = reported.iter().filter_map(|effect| match effect {
        Effect::Refused(refusals) => Some(refusals),
        _ => None,
    });
    let destination = |refusal: &Refusal| {
        let (_, rest) = refusal
            .what
            .split_once("nw_dst=")
            .expect("it names the flow");
        assert!(
            refusal.error.starts_with("OFPFMFC_"),
            "it names the error: {}",
            refusal.error
        );
        rest.split(' ').next().expect("a destination").to_owned()
    };
    tellings
        .map(|refusals| refusals.iter().map(destination).collect())
        .collect()
}

fn acknowledged(reported: &[Effect]) -> Vec<u64> {
    let generations = reported.iter().filter_map(|effect| match effect {
        Effect::Acknowledged(generation) => Some(*generation),
        _ => None,
    });
    generations.collect()
}

#[test]
fn changes_during_a_bundle_are_merged_into_the_next_one() {
    let mut peer = Peer::ready();
    peer.deliver(&["10.0.0.1"], 2);
    for generation in 3..1000 {
        // Two flows change many times, while the bundle is not answered.
        let destination = if generation % 2 == 0 {
            "10.0.0.2"
        } else {
            "10.0.0.3"
        };
        peer.deliver(&[destination], generation);
    }
    assert_eq!(peer.bundles(), [1], "more than one is in flight");
    peer.answer();
    assert_eq!(peer.bundles(), [1, 2]);
    assert_eq!(acknowledged(&peer.reported), [2, 999]);
}

#[test]
fn a_switch_that_another_program_keeps_changing_is_read_at_most_twice_a_second() {
    let mut peer = Peer::ready();
    peer.pass(Duration::from_secs(10));
    let before = peer.reads;
    for _ in 0..1000 {
        peer.disturb();
        peer.pass(Duration::from_millis(10));
    }
    let reads = peer.reads - before;
    assert!((15..=21).contains(&reads), "{reads} reads in ten seconds");
    // After the last change, it is read once more at most, and then every five minutes.
    let before = peer.reads;
    peer.pass(Duration::from_secs(1000));
    let reads = peer.reads - before;
    assert!((3..=4).contains(&reads), "{reads} reads in 1000 seconds");
}

#[test]
fn refused_flows_are_reported_once_and_all_others_are_applied_and_acknowledged() {
    let mut peer = Peer::ready();
    peer.refused.extend(["10.0.0.2", "10.0.0.4"]);
    peer.deliver(&["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"], 2);
    peer.answer();
    // One more bundle for each refused flow.
    assert_eq!(peer.bundles(), [4, 3, 2]);
    assert_eq!(refused(&peer.reported), [["10.0.0.2", "10.0.0.4"]]);
    assert!(
        matches!(
            peer.reported[..],
            [Effect::Refused(_), Effect::Acknowledged(2)]
        ),
        "{:?}",
        peer.reported
    );
    let (flows, _) = peer.session.counts();
    assert_eq!((flows.installed, flows.refused), (2, 2));
    // Later flows are applied, and known refusals are not reported again.
    peer.deliver(&["10.0.0.5"], 3);
    peer.answer();
    assert_eq!(peer.bundles(), [4, 3, 2, 1]);
    assert_eq!(acknowledged(&peer.reported), [2, 3]);
    assert_eq!(refused(&peer.reported).len(), 1);
}

#[test]
fn a_full_table_costs_one_more_bundle_however_many_flows_do_not_fit() {
    let mut peer = Peer::ready();
    peer.space = 3;
    let destinations: Vec<String> = (0..200).map(|host| format!("10.0.1.{host}")).collect();
    let destinations: Vec<&str> = destinations.iter().map(String::as_str).collect();
    peer.deliver(&destinations, 2);
    peer.answer();
    assert_eq!(peer.bundles(), [200, 3]);
    assert_eq!(refused(&peer.reported)[0].len(), 197);
    assert_eq!(acknowledged(&peer.reported), [2]);
}

#[test]
fn refused_flows_are_retried_alone_and_with_increasing_delays() {
    let mut peer = Peer::ready();
    peer.refused.insert("10.0.0.2");
    peer.deliver(&["10.0.0.1", "10.0.0.2"], 2);
    peer.answer();
    peer.committed.clear();
    peer.pass(Duration::from_secs(3));
    // The refused flow is retried after one second, and after two more.
    assert_eq!(peer.bundles(), [1, 1]);
    peer.committed.clear();
    peer.pass(Duration::from_secs(3600));
    // This switch always reports no flows, so each read sends the other flow again.
    let is_try = |flows: &&Vec<String>| flows.iter().any(|flow| flow.contains("10.0.0.2"));
    let tries = peer.committed.iter().filter(is_try).count();
    // The delays are 4 s, 8 s, …, 256 s, and then always 300 s.
    assert!((15..=20).contains(&tries), "{tries} in an hour");
    assert_eq!(
        refused(&peer.reported).len(),
        1,
        "reported again: {:?}",
        peer.reported
    );
    // The switch accepts the flow again, and does not report that.
    peer.refused.clear();
    peer.pass(Duration::from_secs(300));
    assert_eq!(
        refused(&peer.reported),
        [vec!["10.0.0.2".to_owned()], Vec::new()]
    );
    let (flows, _) = peer.session.counts();
    assert_eq!((flows.installed, flows.refused), (2, 0));
    // A new refusal starts with a short delay again.
    peer.refused.insert("10.0.0.9");
    peer.deliver(&["10.0.0.9"], 3);
    peer.answer();
    peer.committed.clear();
    peer.pass(Duration::from_secs(3));
    assert_eq!(peer.bundles(), [1, 1]);
    // A removed flow is no longer reported as refused.
    let flow = "table=8,ip,nw_dst=10.0.0.9,actions=drop".parse();
    let key = EncodedKey::of(&flow.expect("a flow")).expect("encodes");
    peer.event(Event::Delivered(Delivery {
        flows: [(key, None)].into_iter().collect(),
        groups: BTreeMap::new(),
        generation: Some(4),
        ..Delivery::default()
    }));
    peer.answer();
    assert_eq!(refused(&peer.reported).last(), Some(&Vec::new()));
    assert_eq!(acknowledged(&peer.reported), [2, 3, 4]);
}

#[test]
fn a_meter_is_added_before_the_flows_that_use_it_and_deleted_after_them() {
    let mut peer = Peer::ready();
    let flow: openflow_rs::Flow =
        "table=8,ip,nw_dst=10.0.0.1,actions=controller(reason=action,meter_id=1)"
            .parse()
            .expect("a flow");
    let flow = Arc::new(CompiledFlow::new(flow).expect("encodes"));
    assert_eq!(flow.meter(), Some(1));
    let meter = CompiledMeter::numbered(1).map(Arc::new);
    let deliver = |peer: &mut Peer, is_wanted: bool, generation| {
        peer.event(Event::Delivered(Delivery {
            flows: [(flow.key().clone(), is_wanted.then(|| Arc::clone(&flow)))]
                .into_iter()
                .collect(),
            meters: BTreeMap::from([(1, meter.clone().filter(|_| is_wanted))]),
            generation: Some(generation),
            ..Delivery::default()
        }));
        peer.answer();
        std::mem::take(&mut peer.steps)
    };
    let bundle = ["OpenRequest", "CommitRequest"];
    let steps = deliver(&mut peer, true, 2);
    assert_eq!(steps, [&["Add 1"][..], &bundle].concat());
    assert_eq!(acknowledged(&peer.reported), [2]);
    // A manual change is reverted without a bundle.
    peer.meters[0].bands[0].rate = 7;
    peer.disturb();
    peer.pass(Duration::from_secs(1));
    assert!(
        peer.steps.contains(&"Modify 1".to_owned()),
        "{:?}",
        peer.steps
    );
    assert_eq!(peer.meters[0].bands[0].rate, 100);
    peer.steps.clear();
    let steps = deliver(&mut peer, false, 3);
    assert_eq!(steps, [&bundle[..], &["Delete 1"]].concat());
    assert_eq!(acknowledged(&peer.reported), [2, 3]);
}

#[test]
fn a_zone_is_flushed_before_the_flows_of_its_port_and_again_if_the_switch_disconnects() {
    let mut peer = Peer::ready();
    peer.steps.clear();
    peer.stale_zones = [5, 7].into_iter().filter_map(Ofport::new).collect();
    peer.deliver(&["10.0.0.1"], 2);
    let steps = ["Flush 5", "Flush 7", "OpenRequest", "CommitRequest"];
    assert_eq!(peer.steps, steps);
    // The result of the bundle is unknown.
    peer.answers.clear();
    peer.event(Event::Disconnected);
    peer.steps.clear();
    peer.event(Event::Connected);
    peer.answer();
    assert_eq!(peer.steps, steps);
    peer.steps.clear();
    peer.deliver(&["10.0.0.2"], 3);
    peer.answer();
    assert_eq!(peer.steps, steps[2..]);
    assert_eq!(acknowledged(&peer.reported), [2, 3]);
}

#[test]
fn an_address_is_flushed_again_only_if_the_switch_has_disconnected_without_an_answer() {
    for (is_cut_off, expected) in [(true, 2), (false, 1)] {
        let mut peer = Peer::ready();
        let mut flush = openflow_rs::CtFlush::default();
        (flush.zone, flush.original.source) = (Some(FLUSHED_ZONE), Some([10, 0, 0, 7].into()));
        peer.event(Event::Delivered(Delivery {
            inherited: [flush].into_iter().collect(),
            ..Delivery::default()
        }));
        if is_cut_off {
            peer.answers.clear();
        }
        peer.answer();
        // After a partition, the switch's own probe arrives just before it closes the connection.
        peer.now += Duration::from_secs(10);
        peer.event(Event::Received {
            xid: 0,
            message: Message::EchoRequest(Bytes::new()),
        });
        peer.event(Event::Disconnected);
        peer.event(Event::Connected);
        peer.answer();
        let flushes = peer.steps.iter().filter(|it| *it == "Flush an address");
        assert_eq!(flushes.count(), expected, "cut off: {is_cut_off}");
    }
}

#[test]
fn the_time_for_an_answer_begins_when_the_switch_has_taken_a_long_bundle() {
    let mut peer = Peer::ready();
    peer.deliver(&["10.0.0.1"], 2);
    peer.answers.clear();
    for _ in 0..100 {
        peer.now += Duration::from_secs(4);
        peer.event(Event::Delivered(Delivery {
            is_taking: true,
            ..Delivery::default()
        }));
    }
    assert_eq!(peer.reported, []);
    peer.pass(peer.session.timeout());
    assert!(matches!(peer.reported[..], [Effect::Close(_)]));
}

/// The zone in which a test flushes an address.
const FLUSHED_ZONE: u16 = 65_006;
