//! Invalid bytes and text: truncated, with changed bits, nested too deep, too long.

use openflow_rs::{
    Action, DEPTH_MAX, DecodeError, EncodeError, Field, Flow, Group, Match, Message, Part,
    Reassembly,
};

use crate::{bytes, decode_and_check, flows, messages, with_length};

fn all() -> Vec<(&'static str, Vec<u8>)> {
    flows().into_iter().chain(messages()).collect()
}

#[test]
fn a_truncated_message_is_an_error() {
    for (what, golden) in all() {
        for length in 0..golden.len() {
            assert!(
                Message::decode(&golden[..length]).is_err(),
                "{what} cut to {length} bytes"
            );
        }
    }
}

#[test]
fn the_error_for_a_truncated_message_contains_its_whole_length() {
    let error = Message::decode(&bytes("0614000a00000001")).expect_err("two bytes are missing");
    assert_eq!(
        error,
        DecodeError::Truncated {
            what: "message",
            needed: 10,
            available: 8
        }
    );
}

/// Types of messages that end with data of any length, so that a shorter message is also valid:
/// errors, packet-ins and packet-outs.
const OPEN_ENDED: [u8; 3] = [1, 10, 13];

#[test]
fn a_truncated_message_with_the_right_length_is_an_error_or_a_shorter_message() {
    let mut shorter = 0;
    for (what, golden) in all() {
        for length in 8..golden.len() {
            let decoded = decode_and_check(&with_length(golden[..length].to_vec()));
            let is_list = length % 8 == 0 || decoded.is_err() || OPEN_ENDED.contains(&golden[1]);
            assert!(
                is_list,
                "{what} cut to {length} bytes was decoded as {decoded:?}"
            );
            shorter += usize::from(decoded.is_ok());
        }
    }
    assert!(
        shorter > 0,
        "messages cut between two entries of a list must be valid"
    );
}

#[test]
fn a_message_with_any_flipped_bit_causes_no_panic() {
    for (_, golden) in all() {
        for bit in 0..golden.len() * 8 {
            let mut flipped = golden.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let _ = decode_and_check(&flipped);
        }
    }
}

#[test]
fn a_message_with_any_byte_at_a_limit_causes_no_panic() {
    for (_, golden) in all() {
        for place in 8..golden.len() {
            for value in [0x00, 0x7f, 0x80, 0xff] {
                let mut changed = golden.clone();
                changed[place] = value;
                let _ = decode_and_check(&changed);
            }
        }
    }
}

#[test]
fn another_version_is_refused_and_the_error_contains_the_remedy() {
    let error = Message::decode(&bytes("0414000800000001")).expect_err("OpenFlow 1.3");
    assert_eq!(error, DecodeError::Version { version: 4 });
    assert!(
        error.to_string().contains("protocols=OpenFlow15"),
        "{error}"
    );
    assert!(
        Message::decode(&bytes("0400000800000001")).is_ok(),
        "a hello may have any version"
    );
}

#[test]
fn bytes_after_a_message_are_an_error() {
    let error = Message::decode(&bytes("061400080000000100")).expect_err("one byte too many");
    assert_eq!(
        error,
        DecodeError::Trailing {
            what: "message",
            bytes: 1
        }
    );
    let error = Message::decode(&bytes("061400090000000100")).expect_err("a barrier has no body");
    assert_eq!(
        error,
        DecodeError::Trailing {
            what: "message",
            bytes: 1
        }
    );
}

fn nested(depth: usize) -> Action {
    (0..depth).fold(Action::DecTtl, |action, _| Action::Clone(vec![action]))
}

fn flow_of(actions: Vec<Action>) -> Flow {
    Flow {
        table: 0,
        priority: 0,
        cookie: 0,
        matches: Match::new(),
        actions,
    }
}

#[test]
fn nesting_is_limited_in_both_directions() {
    let deep = flow_of(vec![nested(DEPTH_MAX)]);
    let encoded = deep.add().expect("the maximum depth is allowed");
    assert!(Message::decode(&encoded).is_ok());
    assert!(matches!(
        flow_of(vec![nested(DEPTH_MAX + 1)]).add(),
        Err(EncodeError::Misplaced { .. })
    ));
    // 2,000 nested clones, which the encoder would refuse.
    let mut actions = Vec::new();
    for left in (1..=2000_u16).rev() {
        actions.extend(bytes(&format!(
            "ffff{:04x}00002320002a000000000000",
            left * 16
        )));
    }
    let length = u16::try_from(actions.len() + 8)
        .expect("fits")
        .to_be_bytes();
    let mut message = bytes(
        "060e000000000000000000000000000000000000000000000000000000008000ffffffffffffffffffffffff00000000",
    );
    message.extend(bytes("00010004000000000004"));
    message.extend(length);
    message.extend(bytes("00000000"));
    message.extend(actions);
    let error = Message::decode(&with_length(message)).expect_err("too deep");
    assert_eq!(
        error,
        DecodeError::Depth {
            what: "action",
            limit: DEPTH_MAX
        }
    );
    let text = format!(
        "actions={}drop{}",
        "clone(".repeat(20_000),
        ")".repeat(20_000)
    );
    let error = text.parse::<Flow>().expect_err("too deep");
    assert!(error.message.contains("8 levels"), "{error}");
}

#[test]
fn a_message_that_is_too_long_is_not_encoded() {
    let longest = flow_of(vec![Action::DecTtl; 8179]);
    let encoded = longest.add().expect("the message is short enough");
    assert!(encoded.len() > 65_000, "{}", encoded.len());
    let error = flow_of(vec![Action::DecTtl; 8190])
        .add()
        .expect_err("too long");
    assert!(
        matches!(error, EncodeError::TooLong { limit: 65535, .. }),
        "{error}"
    );
}

#[test]
fn a_value_wider_than_its_field_is_not_encoded() {
    let error = flow_of(vec![Action::SetField {
        field: Field::Reg(0),
        value: 1 << 32,
        mask: u128::MAX,
    }])
    .add();
    let error = error.expect_err("33 bits");
    assert_eq!(
        error,
        EncodeError::TooWide {
            field: "reg0".to_owned(),
            value: 1 << 32,
            bits: 32
        }
    );
}

#[test]
fn misplaced_instructions_are_not_encoded() {
    for text in [
        "goto_table:3,output:1",
        "goto_table:3,goto_table:4",
        "clone(goto_table:3)",
        "goto_table:3,clear_actions",
    ] {
        let flow: Flow = format!("actions={text}").parse().expect("a valid flow");
        assert!(
            matches!(flow.add(), Err(EncodeError::Misplaced { .. })),
            "{text}"
        );
    }
}

#[test]
fn a_reply_with_too_many_entries_is_dropped() {
    let (_, golden) = messages()
        .into_iter()
        .find(|(what, _)| what.contains("dump-flows: reply"))
        .expect("a dump");
    let (_, Message::MultipartReply(part)) = Message::decode(&golden).expect("a dump") else {
        panic!()
    };
    let part = Part { more: true, ..part };
    let mut reassembly = Reassembly::new();
    for _ in 0..3 {
        assert_eq!(reassembly.push(part.clone(), 6), Ok(None));
    }
    assert!(matches!(
        reassembly.push(part.clone(), 6),
        Err(DecodeError::Count { limit: 6, .. })
    ));
    assert_eq!(
        reassembly.push(part.clone(), 6),
        Ok(None),
        "the next reply must start empty"
    );
    let whole = reassembly
        .push(Part::last(part.body), 6)
        .expect("a reply")
        .expect("the last part");
    let openflow_rs::MultipartReply::Flows(flows) = whole else {
        panic!("{whole:?}")
    };
    assert_eq!(flows.len(), 4);
}

#[test]
fn parts_of_different_types_are_refused() {
    let flows = openflow_rs::MultipartReply::Flows(Vec::new());
    let groups = openflow_rs::MultipartReply::Groups(Vec::new());
    let mut reassembly = Reassembly::new();
    assert_eq!(
        reassembly.push(
            Part {
                more: true,
                body: flows
            },
            9
        ),
        Ok(None)
    );
    assert!(reassembly.push(Part::last(groups), 9).is_err());
}

#[test]
fn invalid_flow_text_is_refused_with_its_column() {
    for (text, column, what) in [
        ("table=3", 1, "actions= is missing"),
        ("table=300 actions=drop", 7, "too large"),
        ("reg16=1 actions=drop", 1, "unknown match field"),
        ("tp_dst=80 actions=drop", 1, "needs tcp, udp or sctp"),
        ("ip,nw_src=10.0.0.300 actions=drop", 11, "IPv4 address"),
        ("ip,nw_src=10.0.0.0/33 actions=drop", 20, "IPv4 address"),
        ("dl_src=1:2:3:4:5 actions=drop", 8, "Ethernet address"),
        ("ct_state=+new-nonsense actions=drop", 10, "unknown flag"),
        ("actions=outptu:1", 9, "unknown action"),
        (
            "actions=output:1)",
            17,
            "closing bracket without an opening one",
        ),
        ("actions=clone(output:1", 9, "missing closing bracket"),
        (
            "actions=move:NXM_NX_REG0[0..40]->NXM_NX_REG1[]",
            14,
            "32 bits",
        ),
        ("actions=conjunction(1,3/2)", 21, "CLAUSE"),
        ("actions=set_field:1", 19, "->"),
        ("actions=set_field:0x100000000->reg0", 19, "larger"),
        ("actions=controller(colour=red)", 20, "max_len"),
        ("actions=ct(zone=70000)", 17, "too large"),
    ] {
        let error = text.parse::<Flow>().expect_err(text);
        assert!(
            error.message.contains(what) && error.column == column,
            "{text}: {error}"
        );
    }
    for text in [
        "type=all",
        "group_id=1,type=some",
        "group_id=1,type=all,bucket=colour:red",
        "group_id=x",
    ] {
        assert!(text.parse::<Group>().is_err(), "{text}");
    }
}
