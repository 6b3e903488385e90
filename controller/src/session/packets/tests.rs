//! Answers to packet-ins, and their rate limit.

use weft_compiler::acl_log::AclLog;
use weft_compiler::punt::{Opcode, Request};

use super::*;
use crate::session::Note;

fn effects(packets: &mut Packets, packet: &PacketIn2, now: Instant) -> Vec<Effect> {
    let mut effects = Vec::new();
    packets.receive(packet, now, &mut effects);
    effects
}

fn packet_in(userdata: Bytes) -> PacketIn2 {
    let packet = [
        &[2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 2, 8, 0][..],
        // 10.0.0.2 to 10.1.0.2, a datagram with a TTL of 1.
        &[
            0x45, 0, 0, 28, 0, 0, 0, 0, 1, 17, 0xa5, 0xcd, 10, 0, 0, 2, 10, 1, 0, 2,
        ],
        &[0x0f, 0xa0, 0, 80, 0, 8, 0, 0],
    ];
    PacketIn2 {
        packet: packet.concat().into(),
        full_length: None,
        buffer_id: NO_BUFFER,
        table: 96,
        cookie: 7,
        reason: 1,
        metadata: Match::new()
            .exact(Field::Metadata, 5u8)
            .exact(Field::Reg(14), 3u8)
            .exact(Field::TunId, 5u8)
            .exact(Field::InPort, 65_000u32),
        userdata,
        continuation: None,
    }
}

fn request() -> Bytes {
    let request = Request {
        opcode: Opcode::Icmp4,
        message: (11, 0),
        frag_mtu: 0,
        actions: vec![Action::Resubmit { table: 51 }],
    };
    request.encode().unwrap()
}

#[test]
fn an_answer_continues_with_the_actions_of_the_flow_and_its_registers() {
    let now = Instant::now();
    let effects = effects(&mut Packets::new(SECOND), &packet_in(request()), now);
    let [Effect::Answer(answer)] = &effects[..] else {
        panic!("{effects:?}");
    };
    let (_, message) = Message::decode(answer).unwrap();
    let Message::PacketOut(out) = message else {
        panic!("{message:?}");
    };
    assert_eq!(
        out.metadata,
        Match::new().exact(Field::InPort, PortNo::CONTROLLER.0)
    );
    let flow = openflow_rs::Flow {
        table: 0,
        priority: 0,
        cookie: 0,
        matches: Match::new(),
        actions: out.actions,
    };
    let text = flow.to_string();
    assert!(
        text.ends_with("actions=set_field:0x3->reg14,set_field:0x5->metadata,resubmit(,51)")
            || text.ends_with("actions=set_field:0x5->metadata,set_field:0x3->reg14,resubmit(,51)"),
        "{text}"
    );
    assert_eq!(out.packet[34..36], [11, 0]);
}

#[test]
fn a_packet_in_without_a_valid_request_is_not_answered() {
    let now = Instant::now();
    let mut packets = Packets::new(SECOND);
    for userdata in [
        Bytes::new(),
        Bytes::from_static(&[1, 1, 0, 0, 0, 0, 0, 0, 9]),
    ] {
        assert_eq!(effects(&mut packets, &packet_in(userdata), now), []);
    }
    let mut other = packet_in(request());
    other.packet = Bytes::from_static(&[0; 9]);
    assert_eq!(effects(&mut packets, &other, now), []);
}

#[test]
fn packet_ins_above_the_rate_limit_are_dropped() {
    let began = Instant::now();
    let mut packets = Packets::new(SECOND);
    let mut answered = |now| {
        (0..10_000)
            .flat_map(|_| effects(&mut packets, &packet_in(request()), now))
            .count()
    };
    assert_eq!(answered(began), 800);
    assert_eq!(answered(began), 0);
    assert_eq!(answered(began + Duration::from_millis(999)), 0);
    assert_eq!(answered(began + SECOND), 800);
    assert_eq!(answered(began + Duration::from_secs(3600)), 800);
}

#[test]
fn a_node_logs_no_more_reports_of_acls_than_its_meters_let_pass() {
    let report = AclLog {
        name: "x".repeat(60_000),
        severity: weft_expr::Severity::Alert,
        verdict: weft_expr::Verdict::Drop,
        pipeline: weft_expr::Pipeline::Egress,
    };
    let packet = packet_in(report.encode().into());
    let mut now = Instant::now();
    let mut packets = Packets::new(SECOND);
    let (usual, slow) = (meter::Punt::Log.meter(), meter::meter_of_rate(7));
    for (id, is_wanted, expected) in [
        (meter::Punt::Reject.meter(), true, 0),
        (usual, true, 200),
        (slow, true, 214),
        (usual, false, 14),
    ] {
        now += SECOND;
        packets.meter_changed(id, is_wanted);
        let notes = Vec::from_iter((0..500).flat_map(|_| effects(&mut packets, &packet, now)));
        assert_eq!(notes.len(), expected);
        let is_short =
            |note: &Effect| matches!(note, Effect::Note(Note::Acl(_, line)) if line.len() < 200);
        assert!(notes.iter().all(is_short));
    }
}
