//! Userdata and packets of probes.

use std::collections::BTreeSet;

use super::*;
use crate::interpret::frame::Frame;
use crate::network::model::ProbeOptions;
use crate::punts::punt::Request;

fn probes() -> [HostProbe; 2] {
    [("10.131.255.255", "100.64.0.5"), ("fd00::ffff", "fd64::5")].map(|(source, host)| HostProbe {
        mac: Mac([2, 0, 0, 0, 0, 9]),
        ofport: Ofport::new(9).unwrap(),
        ports: (30_000, 32_767),
        source: source.parse().unwrap(),
        host: host.parse().unwrap(),
    })
}

#[test]
fn a_probe_survives_encoding_and_other_userdata_is_none() {
    for probe in probes() {
        let bytes = probe.encode();
        assert!(HostProbe::is_answer(&bytes));
        assert!(Request::decode(&bytes).is_err());
        assert_eq!(HostProbe::decode(&bytes), Some(probe));
        for end in 0..bytes.len() {
            assert_eq!(HostProbe::decode(&bytes[..end]), None);
        }
    }
    let short = short_userdata();
    assert!(HostProbe::is_answer(&short) && HostProbe::decode(&short).is_none());
}

#[test]
fn frames_are_valid_and_each_step_of_a_probe_is_recognized() {
    for probe in probes() {
        let sent = probe.probe(30_007).expect("a frame");
        assert_eq!(probe.read(&sent), Some(Sighting::Sent(30_007)));
        // The host masquerades and translates the probe, and translates the answer back.
        let forwarded = HostProbe {
            source: probe.host,
            host: probe.node_ports(),
            ..probe.clone()
        };
        let forwarded = forwarded.probe(30_007).expect("a frame");
        assert_eq!(probe.read(&forwarded), Some(Sighting::Forwarded(30_007)));
        let answered = HostProbe {
            host: probe.source,
            ..probe.clone()
        };
        let answered = answered.datagram(probe.host, 30_007, PORT);
        let answered = answered.expect("a frame");
        assert_eq!(probe.read(&answered), Some(Sighting::Answered(30_007)));
        let answer = probe.answer(30_007).expect("a frame");
        assert_eq!(probe.read(&answer), None);
        for frame in [sent, forwarded, answered, answer, probe.ping().unwrap()] {
            // Parsing verifies checksums and lengths.
            Frame::parse(&frame).expect("a valid frame");
            for end in 0..frame.len() {
                let _no_panic = probe.read(&frame[..end]);
            }
        }
    }
}

#[test]
fn consecutive_probes_use_all_node_ports_in_turn() {
    let [mut probe, _] = probes();
    for (ports, count) in [((30_000, 32_767), 2768), ((31_000, 31_000), 1)] {
        probe.ports = ports;
        let used: BTreeSet<u16> = (0..count).map(|number| probe.port(number)).collect();
        assert_eq!(used.len(), usize::try_from(count).unwrap());
        assert!(used.iter().all(|port| (ports.0..=ports.1).contains(port)));
    }
}

#[test]
fn only_a_range_of_ports_with_addresses_is_an_option() {
    let options = ProbeOptions::parse("30000-32767 10.0.0.255 fd00::ffff").expect("valid");
    assert_eq!(
        (options.ports, options.sources.len()),
        ((30_000, 32_767), 2)
    );
    for text in ["", "30000", "2-1 10.0.0.255", "1-2 10.0.0.0/8", "1-70000"] {
        assert_eq!(ProbeOptions::parse(text), None, "{text}");
    }
}
