//! Timing of health checks, and the number of results that change an endpoint's state.

use weft_compiler::Ofport;
use weft_compiler::pipeline::{DatapathKey, PortKey};
use weft_schema::health_check::{Endpoint, Pace};

use super::*;

/// Health checks of one endpoint, with a simulated clock.
struct Bench {
    checks: HealthChecks,
    check: HealthCheck,
    now: Instant,
    began: Instant,
}

impl Bench {
    fn new(protocol: Protocol, success_count: u16, failure_count: u16) -> Bench {
        let check = HealthCheck {
            pace: Pace {
                interval: Duration::from_secs(5),
                timeout: Duration::from_secs(3),
                success_count,
                failure_count,
            },
            mac: weft_expr::Mac([2, 0, 0, 0, 0, 9]),
            datapath: DatapathKey::new(7).unwrap(),
            port: PortKey::port(8).unwrap(),
            ofport: Ofport::new(9).unwrap(),
            source: "10.0.0.2".parse().unwrap(),
            endpoint: Endpoint {
                port: "p1".to_owned(),
                protocol,
                address: "10.0.0.4:80".parse().unwrap(),
            },
        };
        let now = Instant::now();
        let mut bench = Bench {
            checks: HealthChecks::new(),
            check,
            now,
            began: now,
        };
        bench.direct("first", true);
        assert_eq!(bench.checks.deadline(), None, "the switch lacks flows yet");
        bench.checks.start(now);
        bench
    }

    /// Gives or removes the directive of a load balancer for the check.
    fn direct(&mut self, balancer: &str, is_given: bool) {
        let directive = is_given.then(|| Directive::Check(self.check.clone()));
        let key = DirectiveKey::Subject(balancer.into());
        self.checks.directive_changed(&key, directive.as_ref());
    }

    /// Advances the clock to the next deadline. Returns the time in seconds since the start, and
    /// the effects.
    fn step(&mut self) -> (u64, Vec<Effect>) {
        self.now = self.checks.deadline().expect("something to do");
        let mut effects = Vec::new();
        self.checks.run(self.now, &mut effects);
        ((self.now - self.began).as_secs(), effects)
    }

    fn expect_probe(&mut self, at: u64) {
        let (when, effects) = self.step();
        assert!(matches!(effects[..], [Effect::Send(_)]), "{effects:?}");
        assert_eq!(when, at);
    }

    /// Delivers an answer to the pending probe.
    fn answer(&mut self, said: Response) -> Vec<Effect> {
        let target = target_of(&self.check);
        let (token, _) = self.checks.all[&target].open.expect("an open question");
        self.hand_over(token, said)
    }

    /// Delivers an endpoint's answer to a probe.
    fn hand_over(&mut self, token: Token, said: Response) -> Vec<Effect> {
        let frame = self.check.probe(token).expect("a frame");
        let packet = answer_to(&frame, said);
        let mut effects = Vec::new();
        let metadata = openflow_rs::Match::new()
            .exact(Field::Metadata, 7u8)
            .exact(Field::Reg(register::INPORT), 8u8);
        let packet = PacketIn2 {
            packet: packet.into(),
            full_length: None,
            buffer_id: openflow_rs::NO_BUFFER,
            table: 0,
            cookie: 0,
            reason: 1,
            metadata,
            userdata: self.check.encode(),
            continuation: None,
        };
        self.checks.respond(&packet, self.now, &mut effects);
        effects
    }
}

/// Returns the answer of an endpoint's kernel to a probe, without valid checksums.
fn answer_to(frame: &[u8], said: Response) -> Vec<u8> {
    let mut answer = frame.to_vec();
    for (left, right, length) in [(26, 30, 4), (34, 36, 2)] {
        answer[left..left + length].copy_from_slice(&frame[right..right + length]);
        answer[right..right + length].copy_from_slice(&frame[left..left + length]);
    }
    if frame[23] == 6 {
        let sequence = u32::from_be_bytes(frame[38..42].try_into().unwrap());
        answer[42..46].copy_from_slice(&sequence.wrapping_add(1).to_be_bytes());
        answer[47] = match said {
            Response::Refused => 0x14,
            _ => 0x12,
        };
    } else if said == Response::Refused {
        answer[23] = 1;
        answer.truncate(34);
        answer.extend([3, 3, 0, 0, 0, 0, 0, 0]);
        answer.extend(&frame[14..]);
        answer[17] = u8::try_from(answer.len() - 14).expect("a short packet");
    }
    answer
}

fn judged(effects: &[Effect]) -> Option<bool> {
    effects.iter().find_map(|effect| match effect {
        Effect::Judged(_, is_online) => Some(*is_online),
        _ => None,
    })
}

#[test]
fn an_endpoint_is_probed_at_its_interval_and_changes_state_after_enough_equal_results() {
    let mut bench = Bench::new(Protocol::Tcp, 2, 2);
    bench.expect_probe(0);
    let effects = bench.answer(Response::Accepted(0));
    // The accepted connection is closed.
    assert!(matches!(effects[..], [Effect::Answer(_)]), "{effects:?}");
    bench.expect_probe(5);
    assert_eq!(judged(&bench.answer(Response::Accepted(0))), Some(true));
    bench.expect_probe(10);
    assert_eq!(judged(&bench.answer(Response::Refused)), None);
    bench.expect_probe(15);
    assert_eq!(
        judged(&bench.answer(Response::Accepted(0))),
        None,
        "no change"
    );
    bench.expect_probe(20);
    assert_eq!(judged(&bench.answer(Response::Refused)), None);
    bench.expect_probe(25);
    // A timeout counts like a refusal.
    assert_eq!(
        bench.step(),
        (
            28,
            vec![Effect::Judged(bench.check.endpoint.clone(), false)]
        )
    );
    bench.expect_probe(30);
}

#[test]
fn a_udp_endpoint_is_online_unless_it_refuses_the_datagram() {
    let mut bench = Bench::new(Protocol::Udp, 1, 1);
    bench.expect_probe(0);
    let (at, effects) = bench.step();
    assert_eq!((at, judged(&effects)), (3, Some(true)));
    bench.expect_probe(5);
    assert_eq!(judged(&bench.answer(Response::Refused)), Some(false));
    bench.expect_probe(10);
    assert_eq!(judged(&bench.answer(Response::Something)), Some(true));
}

#[test]
fn a_timeout_during_a_flood_of_unexpected_answers_is_ignored() {
    let mut bench = Bench::new(Protocol::Tcp, 1, 1);
    for (strays, judgement) in [(10, Some(false)), (500, None)] {
        bench.step();
        let (port, sequence) = (0, 1);
        for _ in 0..strays {
            let token = Token { port, sequence };
            assert_eq!(judged(&bench.hand_over(token, Response::Accepted(0))), None);
        }
        let (_, effects) = bench.step();
        assert_eq!(judged(&effects), judgement, "{strays} strays");
        // Afterwards, the endpoint is online in any case.
        bench.step();
        bench.answer(Response::Accepted(0));
    }
}

#[test]
fn checks_pause_while_the_switch_is_disconnected_and_start_again_later() {
    let mut bench = Bench::new(Protocol::Tcp, 1, 1);
    bench.expect_probe(0);
    bench.checks.stop();
    assert_eq!(bench.checks.deadline(), None);
    bench.now += Duration::from_secs(60);
    bench.checks.start(bench.now);
    bench.expect_probe(60);
    assert_eq!(judged(&bench.answer(Response::Accepted(0))), Some(true));
}

#[test]
fn an_endpoint_is_probed_as_long_as_a_directive_has_its_check() {
    let mut bench = Bench::new(Protocol::Tcp, 1, 1);
    bench.direct("second", true);
    bench.direct("first", false);
    bench.expect_probe(0);
    // A changed interval applies from the next probe on.
    bench.check.pace.interval = Duration::from_secs(9);
    bench.direct("second", true);
    bench.answer(Response::Accepted(0));
    bench.expect_probe(9);
    bench.direct("second", false);
    assert_eq!(bench.checks.deadline(), None);
    assert!(bench.checks.all.is_empty() && bench.checks.by_key.is_empty());
}
