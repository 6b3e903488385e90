//! The record with a simulated switch and clock. The switch looks packets up in the flows that it
//! was sent, and has a meter. `e2e/tests/cases/record.rs` tests against the real one.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use openflow_rs::{
    BundleControl, Field, FlowDesc, FlowStats, Match, MultipartRequest, NO_BUFFER, PortDesc,
};

use super::entries::{ENTRIES_MAX, PORT_BUDGET, SOURCE_BUDGET};
use super::*;

/// A first packet.
#[derive(Clone, Copy)]
struct Syn {
    ofport: u16,
    /// The bits of `flags` for the point.
    point: u32,
    identity: u64,
    source: IpAddr,
    destination: IpAddr,
    port: u16,
    service: Option<SocketAddr>,
}

impl Syn {
    /// From the pod with the address 10.0.0.`from` to port 80 of the pod with this OpenFlow port.
    fn between(from: u8, ofport: u8) -> Syn {
        Syn {
            ofport: ofport.into(),
            point: 0,
            identity: 1 << 40 | u64::from(from),
            source: Ipv4Addr::new(10, 0, 0, from).into(),
            destination: Ipv4Addr::new(10, 0, 0, ofport).into(),
            port: 80,
            service: None,
        }
    }

    /// From the pod 10.0.0.`from` to an outside address, by the host's port.
    fn outwards(from: u8, to: u32) -> Syn {
        Syn {
            destination: Ipv4Addr::from_bits(11 << 24 | to).into(),
            ..Syn::between(from, HOST)
        }
    }

    fn field(&self, field: Field) -> u128 {
        let bits = |address| match address {
            IpAddr::V4(it) => u128::from(it.to_bits()),
            IpAddr::V6(it) => it.to_bits(),
        };
        match field {
            Field::Reg(10) => (self.point << 26).into(),
            Field::Reg(11) => (self.identity >> 32).into(),
            Field::Reg(12) => (self.identity & 0xffff_ffff).into(),
            Field::Reg(13) => self.ofport.into(),
            Field::EthType if self.source.is_ipv4() => 0x0800,
            Field::EthType => 0x86dd,
            Field::Ipv4Src | Field::Ipv6Src => bits(self.source),
            Field::Ipv4Dst | Field::Ipv6Dst => bits(self.destination),
            Field::IpProto | Field::CtNwProto => 6,
            Field::TcpDst => self.port.into(),
            Field::CtState => 0x21,
            Field::CtNwDst | Field::CtIpv6Dst => self.service.map_or(0, |it| bits(it.ip())),
            Field::CtTpDst => self.service.map_or(0, |it| it.port().into()),
            other => panic!("an entry matches {other:?}"),
        }
    }

    fn report(&self) -> PacketIn2 {
        let (ip, service) = match (self.source, self.destination) {
            (IpAddr::V6(from), IpAddr::V6(to)) => {
                let header = [0x86, 0xdd, 0x60, 0, 0, 0, 0, 20, 6, 64];
                (
                    [&header[..], &from.octets(), &to.octets()].concat(),
                    Field::CtIpv6Dst,
                )
            }
            (IpAddr::V4(from), IpAddr::V4(to)) => {
                let header = [8, 0, 0x45, 0, 0, 40, 0, 0, 0, 0, 64, 6, 0, 0];
                (
                    [&header[..], &from.octets(), &to.octets()].concat(),
                    Field::CtNwDst,
                )
            }
            _ => panic!("two families"),
        };
        let packet = [
            &[2; 12][..],
            &ip,
            &[200, 0],
            &self.port.to_be_bytes(),
            &[0; 16],
        ];
        let fields = [10, 11, 12, 13].map(Field::Reg).into_iter();
        let fields = fields
            .chain([service, Field::CtTpDst])
            .filter(|it| self.field(*it) != 0);
        PacketIn2 {
            packet: packet.concat().into(),
            full_length: None,
            buffer_id: NO_BUFFER,
            table: Pattern::TABLE,
            cookie: 0,
            reason: 1,
            metadata: fields.fold(Match::new(), |all, it| all.exact(it, self.field(it))),
            userdata: Kind::Connection.userdata(&[]).into(),
            continuation: None,
        }
    }

    fn pattern(&self) -> Pattern {
        Pattern::of_report(&self.report()).expect("a valid report")
    }
}

struct Installed {
    flow: Flow,
    packets: u64,
    added: Instant,
    used: Instant,
}

/// A record, its switch, and the sum of its tallies.
struct Node {
    record: Record,
    now: Instant,
    is_connected: bool,
    refuses: bool,
    /// The numbers of its ports.
    ports: BTreeSet<u16>,
    /// In the order of their priorities.
    flows: Vec<Installed>,
    /// True if it takes notes.
    learns: bool,
    notes: Vec<Flow>,
    /// The ports with a gap.
    gaps: BTreeSet<u16>,
    meter: Allowance,
    metered: u64,
    bundles: usize,
    counts: BTreeMap<Pattern, u64>,
    inherited: u64,
    missed: u64,
}

impl Node {
    fn new() -> Node {
        let mut node = Node {
            record: Record::new(),
            now: Instant::now(),
            is_connected: true,
            refuses: false,
            ports: (1..=u8::MAX.into()).collect(),
            flows: Vec::new(),
            learns: false,
            notes: Vec::new(),
            gaps: BTreeSet::new(),
            meter: Allowance::new(100, SECOND),
            metered: 0,
            bundles: 0,
            counts: BTreeMap::new(),
            inherited: 0,
            missed: 0,
        };
        node.restart();
        node.run();
        node
    }

    /// Replaces the controller. The new one has not read the switch yet.
    fn restart(&mut self) {
        (self.record, self.counts) = (Record::new(), BTreeMap::new());
        self.switch(true);
    }

    fn switch(&mut self, is_on: bool) {
        let meter = Kind::Connection.meter().expect("it has one");
        self.record.meter_changed(meter, is_on, self.now);
    }

    fn send(&mut self, syn: Syn) {
        let is_hit = |it: &&mut Installed| {
            let mut fields = it.flow.matches.iter();
            fields.all(|it| syn.field(it.field) & it.mask == it.value)
        };
        if let Some(hit) = self.flows.iter_mut().find(is_hit) {
            (hit.packets, hit.used) = (hit.packets + 1, self.now);
            return;
        }
        self.metered += 1;
        if self.learns {
            self.note(syn);
        }
        if self.meter.take(1, self.now) && self.is_connected {
            self.record
                .report(&syn.report(), Ofport::new(HOST.into()), self.now);
        }
    }

    fn note(&mut self, syn: Syn) {
        let mut note = Note::covered_by(&syn.pattern());
        if self.notes.len() >= Note::LIMIT as usize {
            let of_port = Pattern {
                source: None,
                destination: None,
                protocol: None,
                port: None,
                ..syn.pattern()
            };
            note = Note::covered_by(&of_port);
            note.priority = 70;
        }
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    /// Sends packets at this rate for each second.
    fn stream(&mut self, syns: impl Iterator<Item = Syn>, rate: u32) {
        for syn in syns {
            self.send(syn);
            self.pass(SECOND / rate);
        }
    }

    fn pass(&mut self, time: Duration) {
        let until = self.now + time;
        while let Some(at) = self
            .record
            .deadline()
            .filter(|at| *at <= until && self.is_connected)
        {
            self.now = self.now.max(at);
            self.run();
        }
        self.now = until;
    }

    /// Waits until all entries are installed, and requests a reading.
    fn read(&mut self) {
        self.pass(SECOND * 3);
        self.record.request(self.now);
        self.run();
        assert!(!self.record.is_requested());
    }

    /// Exchanges messages until nothing is due.
    fn run(&mut self) {
        let mut sent = self.record.run(self.now);
        while let Some(messages) = sent.take() {
            for reply in self.execute(&messages) {
                assert!(self.record.awaits(XID));
                sent = self
                    .record
                    .receive(&reply, Ofport::new(HOST.into()), self.now);
            }
            sent = sent.or_else(|| self.record.run(self.now));
        }
        if let Some(tally) = self.record.tally.take() {
            self.missed = tally.uncounted;
            self.gaps
                .extend(tally.gaps.iter().map(|it| it.pattern.ofport.get()));
            for count in tally.counts {
                *self.counts.entry(count.pattern).or_default() += count.rise;
                self.inherited += count.rise * u64::from(count.is_inherited);
            }
        }
    }

    fn execute(&mut self, mut bytes: &[u8]) -> Vec<Message> {
        let mut replies = Vec::new();
        while let [_, _, high, low, ..] = *bytes {
            let one;
            (one, bytes) = bytes.split_at(u16::from_be_bytes([high, low]).into());
            match Message::decode(one).expect("a valid message").1 {
                Message::BundleAdd(add) if !self.refuses => match Message::decode(&add.message) {
                    Ok((_, Message::FlowMod(it))) if it.flow.table != Note::TABLE => {
                        self.change(*it)
                    }
                    other => panic!("a bundle has {other:?}"),
                },
                Message::FlowMod(it) if it.flow.table == Note::TABLE => self.change(*it),
                Message::BundleControl(it) if it.step == BundleStep::CommitRequest => {
                    self.bundles += 1;
                    let done = BundleControl::new(it.id, BundleStep::CommitReply);
                    replies.extend((!self.refuses).then_some(Message::BundleControl(done)));
                }
                Message::MultipartRequest(Part {
                    body: MultipartRequest::Ports(_),
                    ..
                }) => replies.extend(self.list_ports().map(Message::MultipartReply)),
                Message::MultipartRequest(request) => {
                    replies.push(Message::MultipartReply(Part::last(
                        self.list(&request.body),
                    )));
                }
                Message::BarrierRequest => replies.push(Message::BarrierReply),
                _ => {}
            }
        }
        replies
    }

    fn change(&mut self, FlowMod { command, flow, .. }: FlowMod) {
        if flow.table == Note::TABLE {
            let covers = |note: &Flow| {
                flow.matches
                    .iter()
                    .all(|it| note.matches.get(it.field) == Some(*it))
            };
            return self.notes.retain(|it| match command {
                FlowCommand::Delete => !covers(it),
                _ => *it != flow,
            });
        }
        self.flows.retain(|it| match command {
            FlowCommand::Delete => {
                it.flow.matches.get(Field::EthType) != flow.matches.get(Field::EthType)
            }
            _ => (it.flow.priority, &it.flow.matches) != (flow.priority, &flow.matches),
        });
        if command == FlowCommand::Add {
            let at = self
                .flows
                .partition_point(|it| it.flow.priority >= flow.priority);
            let (added, used) = (self.now, self.now);
            self.flows.insert(
                at,
                Installed {
                    flow,
                    packets: 0,
                    added,
                    used,
                },
            );
        }
    }

    /// Returns a part for each port.
    fn list_ports(&self) -> impl Iterator<Item = Part<MultipartReply>> {
        self.ports.iter().map(|number| Part {
            more: Some(number) != self.ports.last(),
            body: MultipartReply::Ports(vec![PortDesc {
                port: PortNo::from_u16(*number),
                address: [0; 6],
                name: Bytes::new(),
                config: 0,
                state: 0,
                properties: Bytes::new(),
            }]),
        })
    }

    fn list(&self, request: &MultipartRequest) -> MultipartReply {
        if let MultipartRequest::Unknown { kind, .. } = request {
            let words = [6 << 32 | 56 << 16, 0, self.metered, 0, 0, 0, 0];
            let body = words.into_iter().flat_map(u64::to_be_bytes).collect();
            return MultipartReply::Unknown { kind: *kind, body };
        }
        let since = |time: Instant| Some(((self.now - time).as_secs().try_into().ok()?, 0));
        let flows = self.flows.iter().map(|it| FlowDesc {
            flow: it.flow.clone(),
            idle_timeout: 0,
            hard_timeout: 0,
            flags: 0,
            importance: 0,
            stats: FlowStats {
                duration: since(it.added),
                idle: since(it.used),
                packets: Some(it.packets),
                ..FlowStats::default()
            },
        });
        let notes = self.notes.iter().map(|flow| FlowDesc {
            flow: flow.clone(),
            idle_timeout: 0,
            hard_timeout: 0,
            flags: 0,
            importance: 0,
            stats: FlowStats::default(),
        });
        let MultipartRequest::Flows(request) = request else {
            panic!("{request:?}");
        };
        let listed = flows
            .chain(notes)
            .filter(|it| it.flow.table == request.table);
        MultipartReply::Flows(listed.collect())
    }

    fn count(&self, syn: Syn) -> u64 {
        self.counts.get(&syn.pattern()).copied().unwrap_or(0)
    }

    /// Runs an attack of `sent` packets. Checks that each is counted or missed, and that a known
    /// and a new pair of other pods stay exact. Returns the patterns of the attack.
    fn attack(sent: u64, attack: impl FnOnce(&mut Node)) -> Vec<Pattern> {
        let mut node = Node::new();
        let (known, new) = (
            [Syn::between(2, 3), Syn::outwards(2, 7)],
            Syn::outwards(3, 7),
        );
        node.stream(known.into_iter(), 1);
        node.pass(SECOND * 2);
        let began = node.now;
        attack(&mut node);
        assert!(node.bundles as u64 <= (node.now - began).as_secs() + 3);
        node.pass(SECOND);
        node.stream(known.into_iter().chain([new]), 1);
        node.read();
        let others = [known[0], known[1], new].map(|it| node.counts.remove(&it.pattern()));
        assert_eq!(others, [Some(2), Some(2), Some(1)]);
        assert_eq!(node.counts.values().sum::<u64>() + node.missed, sent);
        assert!(node.flows.len() <= PORT_BUDGET + 4, "{}", node.flows.len());
        node.counts.into_keys().collect()
    }
}

#[test]
fn each_connection_is_counted_once_and_a_new_controller_reads_all_of_them() {
    let address = |last| IpAddr::from(Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, last));
    let plain = Syn::between(2, 3);
    let ipv6 = Syn {
        source: address(2),
        destination: address(3),
        ..plain
    };
    let balanced = Syn {
        point: 1,
        service: Some((address(96), 443).into()),
        ..ipv6
    };
    // Tenants have the same addresses on other ports.
    let all = [
        plain,
        ipv6,
        balanced,
        Syn { point: 3, ..plain },
        Syn { ofport: 9, ..plain },
    ];
    assert_eq!(balanced.pattern().service, balanced.service);
    assert_eq!(all[3].pattern().point, Point::DeniedAtReceiver);
    let mut node = Node::new();
    for _ in 0..2 {
        node.stream(all.into_iter().cycle().take(15), 100);
        node.read();
    }
    assert_eq!(all.map(|it| node.count(it)), [6; 5]);
    assert_eq!((node.bundles, node.inherited, node.missed), (1, 0, 0));
    node.restart();
    node.send(plain);
    node.run();
    assert_eq!(all.map(|it| node.count(it)), [7, 6, 6, 6, 6]);
    assert_eq!((node.bundles, node.inherited, node.missed), (1, 31, 0));
}

#[test]
fn a_sweep_of_all_ports_becomes_one_entry() {
    let ports = (1..=u16::MAX).map(|port| Syn {
        port,
        ..Syn::between(4, 3)
    });
    let patterns = Node::attack(65_535, |node| node.stream(ports, 5_000));
    let folded = Pattern {
        port: None,
        ..Syn::between(4, 3).pattern()
    };
    assert_eq!(patterns, [folded]);
}

#[test]
fn a_sweep_of_any_speed_costs_the_switch_17_notes() {
    for rate in [10, 40, 5_000] {
        let (mut node, syn) = (Node::new(), Syn::between(4, 3));
        node.learns = true;
        node.stream((1..=5_000).map(|port| Syn { port, ..syn }), rate);
        assert_eq!((node.metered, node.notes.len()), (17, 0), "{rate}");
    }
}

#[test]
fn a_sweep_of_a_network_becomes_one_entry() {
    let addresses = (0..1 << 24).step_by(256).map(|to| Syn::outwards(4, to));
    let patterns = Node::attack(65_536, |node| node.stream(addresses, 5_000));
    let folded = Pattern {
        destination: None,
        ..Syn::outwards(4, 0).pattern()
    };
    assert_eq!(patterns, [folded]);
}

#[test]
fn a_sweep_that_repeats_neither_address_nor_port_uses_up_only_its_own_budget() {
    let all = (1..10_000).map(|it| Syn {
        port: it,
        ..Syn::outwards(4, it.into())
    });
    let patterns = Node::attack(9_999, |node| node.stream(all, 1_000));
    let folded = Vec::from_iter(patterns.iter().filter(|it| it.is_folded()));
    assert_eq!((patterns.len(), folded.len()), (PORT_BUDGET + 1, 1));
    assert_eq!(folded[0].source, Some(Syn::outwards(4, 0).source));
}

#[test]
fn a_sweep_of_all_pods_of_a_node_leaves_room_for_other_sources() {
    let (mut node, pods) = (Node::new(), 10..250);
    let to_all = |port| {
        pods.clone().map(move |pod| Syn {
            port,
            ..Syn::between(4, pod)
        })
    };
    node.stream((1..=20).flat_map(to_all), 90);
    let new = Syn::between(2, 10);
    node.send(new);
    node.read();
    assert_eq!((node.count(new), node.missed), (1, 0));
    assert_eq!(node.counts.values().sum::<u64>(), 20 * 240 + 1);
    assert_eq!(node.flows.len(), SOURCE_BUDGET + pods.len() + 1);
}

#[test]
fn a_million_outside_clients_become_one_entry_that_hides_no_pod() {
    let client = |number: u32| Syn {
        identity: 0,
        source: Ipv4Addr::from_bits(11 << 24 | number).into(),
        ..Syn::between(0, 3)
    };
    let clients = (0..1_000_000).map(client);
    let patterns = Node::attack(1_000_000, |node| node.stream(clients, 10_000));
    assert_eq!(
        patterns,
        [Pattern {
            source: None,
            ..client(0).pattern()
        }]
    );
}

#[test]
fn a_folded_entry_ends_after_ten_minutes_and_an_idle_one_after_an_hour() {
    let (mut node, syn) = (Node::new(), Syn::between(4, 3));
    node.stream((1..=17).map(|port| Syn { port, ..syn }), 100);
    node.stream(std::iter::repeat_n(syn, 590), 1);
    assert_eq!(node.count(syn), 0);
    node.stream(std::iter::repeat_n(syn, 110), 1);
    node.pass(SECOND * 3_500);
    assert!(node.count(syn) > 0);
    assert_eq!((node.flows.len(), node.counts.values().sum()), (1, 717u64));
    node.pass(SECOND * 200);
    assert_eq!(node.flows.len(), 0);
}

#[test]
fn entries_are_read_before_they_leave_with_their_port_or_address() {
    let all = [Syn::between(2, 3), Syn::between(4, 5), Syn::between(6, 7)];
    let mut node = Node::new();
    node.stream(all.into_iter().cycle().take(12), 1);
    node.record.ports_left(&BTreeSet::from_iter(Ofport::new(3)));
    node.record.addresses_reused(&[all[1].source].into());
    node.run();
    assert_eq!(
        (all.map(|it| node.count(it)), node.flows.len()),
        ([4; 3], 1)
    );
    // The port was bound again while no controller ran, so the entry is another pod's.
    node.restart();
    node.record.ports_left(&BTreeSet::from_iter(Ofport::new(7)));
    node.run();
    assert_eq!((node.counts.len(), node.flows.len()), (0, 0));
}

#[test]
fn no_entry_stays_after_a_late_report_a_late_note_or_a_port_that_left_unnoticed() {
    let [kept, unnoticed, reported, noted] = [3, 5, 7, 9].map(|port| Syn::between(2, port));
    let mut node = Node::new();
    node.learns = true;
    node.stream([kept, unnoticed].into_iter().cycle().take(8), 1);
    node.ports.retain(|it| ![5, 7, 9].contains(it));
    let left = [7, 9].into_iter().filter_map(Ofport::new);
    node.record.ports_left(&left.collect());
    node.send(reported);
    node.note(noted);
    node.pass(READ_INTERVAL * 2);
    let counts = [kept, unnoticed, reported, noted].map(|it| node.count(it));
    assert_eq!(counts, [4, 4, 1, 1]);
    assert_eq!((node.flows.len(), node.notes.len()), (1, 0));
}

#[test]
fn new_pairs_are_missed_while_the_switch_is_disconnected_and_known_ones_are_counted() {
    let (mut node, known, new) = (Node::new(), Syn::between(2, 3), Syn::between(4, 3));
    node.send(known);
    node.read();
    node.record.disconnected();
    node.is_connected = false;
    node.stream([known, new, new].into_iter(), 1);
    node.is_connected = true;
    node.run();
    assert_eq!((node.count(known), node.count(new)), (2, 0));
    assert_eq!((node.missed, node.inherited), (2, 0));
}

#[test]
fn a_pair_is_found_by_its_note_after_a_burst_and_without_a_controller() {
    let (mut node, pool) = (Node::new(), Syn::between(2, 3));
    let [beside, meanwhile] = [81, 82].map(|port| Syn { port, ..pool });
    node.learns = true;
    std::iter::repeat_n(pool, 5_000).for_each(|syn| node.send(syn));
    node.send(beside);
    node.read();
    node.record.disconnected();
    node.is_connected = false;
    node.send(meanwhile);
    node.is_connected = true;
    node.run();
    node.read();
    let counts = [pool, beside, meanwhile].map(|it| node.count(it));
    assert_eq!((counts, node.flows.len()), ([100, 1, 1], 3));
    assert_eq!((node.notes.len(), node.gaps.len()), (0, 0));
}

#[test]
fn a_pair_outlives_a_controller_that_ends_between_a_reading_and_the_next_bundle() {
    let (mut node, reported) = (Node::new(), Syn::between(2, 3));
    let noted = Syn::between(2, 4);
    node.learns = true;
    node.pass(SECOND);
    node.send(reported);
    node.note(noted);
    for _ in 0..2 {
        node.record.request(node.now);
        node.run();
        let counts = [reported, noted].map(|it| node.count(it));
        assert_eq!((counts, node.flows.len()), ([1, 1], 0));
        node.restart();
    }
}

#[test]
fn a_last_entry_is_not_installed_before_the_entries_that_it_covers() {
    let mut node = Node::new();
    let all = (1..).map(|it| Syn {
        port: it,
        ..Syn::outwards(4, it.into())
    });
    node.stream(all.take(PORT_BUDGET + 1), 10);
    assert_eq!(node.flows.len(), PORT_BUDGET + 1);
}

#[test]
fn a_new_controller_frees_a_full_table_of_notes_at_once() {
    let (mut node, syn) = (Node::new(), Syn::between(2, 3));
    (1..=2_000).for_each(|port| node.note(Syn { port, ..syn }));
    node.restart();
    node.run();
    assert_eq!((node.flows.len(), node.notes.len()), (1, 0));
}

#[test]
fn a_note_and_its_late_report_count_as_one_connection() {
    let (mut node, syn) = (Node::new(), Syn::between(2, 3));
    node.note(syn);
    node.read();
    node.send(syn);
    node.send(syn);
    node.read();
    assert_eq!(node.count(syn), 2);
}

#[test]
fn only_the_ports_whose_pairs_found_no_room_for_a_note_have_a_gap() {
    let (mut node, syn) = (Node::new(), Syn::between(2, 3));
    node.learns = true;
    node.send(Syn::between(2, 5));
    (1..=3_000).for_each(|port| node.send(Syn { port, ..syn }));
    node.send(Syn::between(2, 4));
    node.read();
    assert_eq!((&node.gaps, node.notes.len()), (&[3, 4].into(), 0));
}

#[test]
fn an_entry_waits_for_a_pause_in_its_ports_reports_but_not_for_ever() {
    let (mut node, syn) = (Node::new(), Syn::between(2, 3));
    node.stream(std::iter::repeat_n(syn, 50), 10);
    assert_eq!((node.flows.len(), node.count(syn)), (0, 50));
    node.stream(std::iter::repeat_n(syn, 70), 10);
    assert_eq!(node.flows.len(), 1);
}

#[test]
fn reports_are_counted_while_the_switch_refuses_entries() {
    let (mut node, syn) = (Node::new(), Syn::between(2, 3));
    node.refuses = true;
    node.stream(std::iter::repeat_n(syn, 5), 1);
    node.refuses = false;
    node.stream(std::iter::repeat_n(syn, 5), 1);
    node.read();
    assert_eq!((node.flows.len(), node.count(syn), node.missed), (1, 10, 0));
}

#[test]
fn a_node_that_ignores_its_meter_gets_a_bounded_number_of_entries() {
    let mut node = Node::new();
    node.meter = Allowance::new(usize::MAX, SECOND);
    let mut ports = (10..60_000).map(|ofport| Syn {
        ofport,
        ..Syn::between(2, 3)
    });
    for second in 1..=20 {
        ports.by_ref().take(400).for_each(|syn| node.send(syn));
        node.pass(SECOND);
        assert_eq!(node.flows.len(), ENTRIES_MAX.min(second * REPORTS_MAX));
    }
}

#[test]
fn switching_the_record_off_deletes_its_entries() {
    let mut node = Node::new();
    node.send(Syn::between(2, 3));
    node.read();
    node.switch(false);
    assert_eq!(node.record.tally, Some(Tally::default()));
    node.run();
    assert_eq!((node.flows.len(), node.record.deadline()), (0, None));
}

#[test]
fn only_a_flow_that_a_pattern_describes_completely_is_an_entry() {
    let pattern = Syn::between(2, 3).pattern();
    assert_eq!(Pattern::of_entry(&pattern.entry(7)), Some((pattern, 7)));
    let changes: [fn(&mut Flow); 4] = [
        |it| it.priority += 1,
        |it| it.cookie = 7,
        |it| it.matches.insert(Field::TcpSrc, 1, 0xffff),
        |it| it.actions.push(openflow_rs::Action::DecTtl),
    ];
    for change in changes {
        let mut flow = pattern.entry(7);
        change(&mut flow);
        assert_eq!(Pattern::of_entry(&flow), None, "{flow}");
    }
}

/// The OpenFlow port of the host.
const HOST: u8 = 1;
