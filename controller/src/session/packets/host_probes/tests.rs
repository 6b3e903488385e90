//! Timing of probes, and the misses after which a host counts as silent.

use weft_compiler::Ofport;

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The probes of a host, with a simulated clock and kernel.
struct Bench {
    probes: HostProbes,
    began: Instant,
    now: Instant,
    /// Whether the switch executes packet-outs.
    is_switch_alive: bool,
    host: Host,
}

/// What the simulated host still does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Host {
    Works,
    LacksRoute,
    LacksFilter,
    DoesNotForward,
    LacksAddress,
}

fn probe(source: &str, host: &str) -> HostProbe {
    HostProbe {
        mac: weft_expr::Mac([2, 0, 0, 0, 0, 9]),
        ofport: Ofport::new(9).unwrap(),
        ports: (30_000, 32_767),
        source: source.parse().unwrap(),
        host: host.parse().unwrap(),
    }
}

impl Bench {
    fn new(probes: &[HostProbe]) -> Bench {
        let now = Instant::now();
        let mut bench = Bench {
            probes: HostProbes::new(TIMEOUT),
            began: now,
            now,
            is_switch_alive: true,
            host: Host::Works,
        };
        for probe in probes {
            let it = Directive::Probe(probe.clone());
            bench.probes.directive_changed(&it.key(), Some(&it));
        }
        assert_eq!(bench.probes.deadline(), None, "the switch lacks flows yet");
        bench.probes.start(now);
        bench
    }

    /// Advances the clock to the next deadline, and lets switch and host answer. Returns the
    /// results.
    fn step(&mut self) -> Vec<HostStatus> {
        self.now = self.probes.deadline().expect("something to do");
        let mut effects = Vec::new();
        self.probes.run(self.now, &mut effects);
        if self.is_switch_alive {
            for index in 0..self.probes.targets.len() {
                self.answer(index, &mut effects);
            }
        }
        let results = effects.into_iter().filter_map(|effect| match effect {
            Effect::Host(status) => Some(status),
            _ => None,
        });
        results.collect()
    }

    fn answer(&mut self, index: usize, effects: &mut Vec<Effect>) {
        let target = &self.probes.targets[index];
        let (probe, misses) = (target.probe.clone(), target.misses);
        let Some(port) = target.pending.as_ref().map(|pending| pending.port) else {
            return;
        };
        if probe.host.is_ipv6() {
            // The switch returns its copy, and the simulated host has no IPv6.
            let frame = probe.probe(port).expect("a frame");
            return self.probes.respond(&packet_in(frame), self.now, effects);
        }
        let datagram = |from: &str, from_port: u16, to: &str, to_port: u16| {
            packet(
                from,
                to,
                17,
                &[from_port.to_be_bytes(), to_port.to_be_bytes()].concat(),
            )
        };
        let (source, host) = (probe.source.to_string(), probe.host.to_string());
        let mut packets = vec![datagram(&source, 285, &host, port)];
        if self.host != Host::LacksAddress && self.host != Host::LacksRoute && misses > 0 {
            packets.push(packet(&host, &source, 1, &[0, 0]));
        }
        match self.host {
            Host::Works => packets.extend([
                datagram(&host, 285, "169.254.77.2", port),
                datagram(&host, port, &source, 285),
            ]),
            Host::LacksRoute => packets.push(datagram(&host, 285, "169.254.77.2", port)),
            Host::LacksFilter => packets.push(packet(&host, &source, 1, &[3, 3])),
            Host::DoesNotForward | Host::LacksAddress => {}
        }
        for packet in packets {
            self.probes.respond(&packet, self.now, effects);
        }
    }

    fn seconds(&self) -> u64 {
        (self.now - self.began).as_secs()
    }
}

/// Returns an IPv4 packet with this message as the controller receives it, without valid checksums.
fn packet(from: &str, to: &str, protocol: u8, message: &[u8]) -> PacketIn2 {
    let address = |text: &str| text.parse::<std::net::Ipv4Addr>().map(|it| it.octets());
    let mut bytes = vec![0; 12];
    bytes.extend([8, 0, 0x45, 0, 0, 0, 0, 0, 0, 0, 1, protocol, 0, 0]);
    bytes.extend(address(from).expect("IPv4"));
    bytes.extend(address(to).expect("IPv4"));
    bytes.extend(message);
    bytes.extend([0; 6]);
    bytes[17] = u8::try_from(bytes.len() - 14).expect("a short packet");
    packet_in(bytes)
}

fn packet_in(bytes: Vec<u8>) -> PacketIn2 {
    PacketIn2 {
        packet: bytes.into(),
        full_length: None,
        buffer_id: openflow_rs::NO_BUFFER,
        table: 0,
        cookie: 0,
        reason: 1,
        metadata: openflow_rs::Match::new(),
        userdata: vec![1, 8].into(),
        continuation: None,
    }
}

fn host() -> Bench {
    Bench::new(&[probe("10.131.255.255", "100.64.0.255")])
}

#[test]
fn a_host_that_answers_is_probed_at_its_interval() {
    let mut bench = host();
    for expected in [0, 15, 30, 45] {
        assert_eq!(bench.step(), [HostStatus::Answers]);
        assert_eq!(bench.seconds(), expected);
    }
}

#[test]
fn a_host_is_silent_after_four_misses_in_a_row_and_the_reason_names_what_is_missing() {
    for (fault, reason) in [
        (Host::LacksAddress, "address or the routes"),
        (Host::DoesNotForward, "forwards no IPv4"),
        (Host::LacksFilter, "nftables"),
        (Host::LacksRoute, "route to the pods' network"),
    ] {
        let mut bench = host();
        assert_eq!(bench.step(), [HostStatus::Answers]);
        bench.host = fault;
        // The first probe is sent at 15 s, and each has 5 s.
        for _ in 0..4 {
            assert_eq!(bench.step(), []);
        }
        let found = bench.step();
        let [HostStatus::Silent(found)] = &found[..] else {
            panic!("{found:?}")
        };
        assert!(found.contains(reason), "{found}");
        assert_eq!(bench.seconds(), 35);
        // The host is repaired.
        bench.host = Host::Works;
        let found = bench.step();
        assert_eq!(found.last(), Some(&HostStatus::Answers), "{found:?}");
    }
}

#[test]
fn three_misses_are_forgotten_after_an_answer_and_after_a_disconnect() {
    let mut bench = host();
    for _ in 0..3 {
        bench.host = Host::LacksAddress;
        for _ in 0..3 {
            assert_eq!(bench.step(), []);
        }
        bench.host = Host::Works;
        assert_eq!(bench.step(), [HostStatus::Answers]);
    }
    for _ in 0..3 {
        bench.host = Host::LacksAddress;
        for _ in 0..4 {
            assert_eq!(bench.step(), []);
        }
        bench.probes.stop();
        assert_eq!(bench.probes.deadline(), None);
        bench.probes.start(bench.now + SECOND);
    }
}

#[test]
fn a_family_that_stays_silent_is_reported_again_after_the_other_was_repaired() {
    let two = [
        probe("10.131.255.255", "100.64.0.255"),
        probe("fd00::ffff", "fd64::ff"),
    ];
    let mut bench = Bench::new(&two);
    bench.host = Host::LacksAddress;
    let mut results = Vec::new();
    for step in 0..20 {
        if step == 6 {
            bench.host = Host::Works;
        }
        // The switch sends the IPv6 probes too, and the host answers none.
        results.extend(bench.step());
    }
    results.dedup();
    let families = results.iter().map(|status| match status {
        HostStatus::Silent(reason) if reason.contains("IPv4") => 4,
        HostStatus::Silent(reason) if reason.contains("IPv6") => 6,
        other => panic!("{other:?}"),
    });
    assert_eq!(families.collect::<Vec<_>>(), [4, 6]);
}

#[test]
fn a_switch_that_sends_no_packets_does_not_make_its_host_silent() {
    let mut bench = host();
    bench.is_switch_alive = false;
    for _ in 0..20 {
        assert_eq!(bench.step(), []);
    }
    bench.is_switch_alive = true;
    assert_eq!(bench.step(), [HostStatus::Answers]);
}

#[test]
fn a_host_answers_only_if_all_of_its_addresses_do() {
    let two = [
        probe("10.131.255.255", "100.64.0.255"),
        probe("fd00::ffff", "fd64::ff"),
    ];
    let mut bench = Bench::new(&two);
    // The simulated host has no IPv6.
    assert_eq!(bench.step(), []);
    let it = Directive::Probe(two[1].clone());
    bench.probes.directive_changed(&it.key(), None);
    assert_eq!(bench.step(), [HostStatus::Answers]);
    assert_eq!(bench.probes.targets.len(), 1);
}
