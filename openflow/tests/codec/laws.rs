//! Properties of all flows and groups: encoding and printing lose nothing.

use openflow_rs::{BundleAdd, DecodeError, Field, Flow, Group, Match, Message};
use proptest::prelude::*;
use proptest::sample::Index;

use crate::arbitrary::{flow, group, matches};
use crate::decode_and_check;

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn a_flow_survives_encoding_and_decoding(flow in flow()) {
        let flow = flow.canonical();
        let bytes = flow.add().expect("it fits");
        let (_, message) = Message::decode(&bytes).expect("an encoded message can be decoded");
        let Message::FlowMod(decoded) = message else { panic!("{message:?}") };
        prop_assert_eq!(decoded.flow, flow);
    }

    #[test]
    fn a_flow_survives_printing_and_parsing(flow in flow()) {
        let flow = flow.canonical();
        let text = flow.to_string();
        let parsed: Flow = text.parse().unwrap_or_else(|error| panic!("{text}: {error}"));
        prop_assert_eq!(&parsed, &flow, "{}", text);
    }

    #[test]
    fn the_canonical_form_of_a_canonical_flow_is_the_flow(flow in flow()) {
        let once = flow.canonical();
        prop_assert_eq!(once.clone().canonical(), once);
    }

    #[test]
    fn a_bundled_flow_is_unchanged(flow in flow(), xid: u32) {
        let flow = flow.canonical();
        let inner = flow.add().expect("it fits");
        let wrapped = BundleAdd::wrap(7, xid, &inner).expect("it fits");
        let (_, message) = Message::decode(&wrapped).expect("an encoded message can be decoded");
        let Message::BundleAdd(add) = message else { panic!("{message:?}") };
        let (header, message) = Message::decode(&add.message).expect("the bundled message can be decoded");
        let Message::FlowMod(decoded) = message else { panic!("{message:?}") };
        prop_assert_eq!((header.xid, decoded.flow), (xid, flow));
    }

    #[test]
    fn a_group_survives_encoding_and_printing(group in group()) {
        let bytes = group.add().expect("it fits");
        let (_, message) = Message::decode(&bytes).expect("an encoded message can be decoded");
        let Message::GroupMod(decoded) = message else { panic!("{message:?}") };
        prop_assert_eq!(&decoded.group, &group);
        let text = group.to_string();
        let parsed: Group = text.parse().unwrap_or_else(|error| panic!("{text}: {error}"));
        prop_assert_eq!(&parsed, &group, "{}", text);
    }

    #[test]
    fn a_match_does_not_depend_on_the_order_of_its_fields(one in matches(), other in matches()) {
        let disjoint: Vec<_> = other.iter().filter(|entry| one.get(entry.field).is_none()).copied().collect();
        let forwards: Match = one.iter().copied().chain(disjoint.iter().copied()).collect();
        let backwards: Match = disjoint.iter().rev().copied().chain(one.iter().rev().copied()).collect();
        prop_assert_eq!(forwards, backwards);
    }

    /// Random bytes alone would fail the first check of a length.
    #[test]
    fn a_flow_or_group_with_any_bytes_in_it_causes_no_panic(flow in flow(), group in group(), at: Index, noise: [u8; 3]) {
        for valid in [flow.canonical().add(), group.add()] {
            let mut bytes = valid.expect("it fits").to_vec();
            let at = at.index(bytes.len());
            bytes.iter_mut().skip(at).zip(noise).for_each(|(byte, noise)| *byte = noise);
            let _ = decode_and_check(&bytes);
        }
    }

    /// Random text alone would fail at its first word.
    #[test]
    fn a_flow_or_group_with_any_text_in_it_causes_no_panic(
        flow in flow(),
        group in group(),
        at: Index,
        removed in 0..8usize,
        noise in "[a-z0-9_=,.:()\\[\\]/> é-]{0,8}",
    ) {
        let damaged = |mut text: String| {
            let at = at.index(text.len());
            text.replace_range(at..text.len().min(at + removed), &noise);
            text
        };
        let _ = damaged(flow.canonical().to_string()).parse::<Flow>();
        let _ = damaged(group.to_string()).parse::<Group>();
    }
}

#[test]
fn fields_have_unique_numbers_and_names() {
    let mut numbers = std::collections::BTreeSet::new();
    let mut names = std::collections::BTreeSet::new();
    for first in Field::ALL {
        let spec = first.spec();
        for index in 0..spec.count {
            let field = first.with_index(index);
            assert_eq!(field.index(), index);
            assert_eq!(Field::from_name(&field.to_string()), Some(field));
            assert_eq!(Field::from_name(&field.header_name()), Some(field));
            assert!(names.insert(field.to_string()), "{field}");
            for (class, number) in [spec.oxm, spec.nxm].into_iter().flatten() {
                let number = number + index;
                assert!(
                    numbers.insert((class, number)),
                    "{field}: {class:#x} {number}"
                );
                assert_eq!(Field::from_number(class, number), Some(field));
            }
        }
    }
    assert_eq!(Field::from_name("reg16"), None);
    assert_eq!(Field::from_name("reg01"), None);
    assert_eq!(Field::from_name(""), None);
}

#[test]
fn a_match_keeps_a_field_that_is_not_in_the_table() {
    // NXOXM_NSH_SPI=5: `ovs-ofctl -O OpenFlow15 add-flow SWITCH
    // dl_type=0x894f,nsh_spi=5,actions=drop`.
    let flow: Flow = "dl_type=0x894f,oxm(0xffff0808,00.5a.d6.50.00.00.00.05) actions=drop"
        .parse()
        .expect("a valid flow");
    assert_eq!(flow.matches.unknown().len(), 1);
    let (_, message) = Message::decode(&flow.add().expect("it fits")).expect("it decodes");
    let Message::FlowMod(decoded) = message else {
        panic!()
    };
    assert_eq!(decoded.flow, flow);
    assert_eq!(decoded.flow.to_string(), flow.to_string());
}

#[test]
fn registers_of_any_width_give_the_same_match() {
    let narrow = Match::new()
        .exact(Field::Reg(4), 1_u8)
        .exact(Field::Reg(5), 2_u8);
    let wide = Match::new().exact(Field::XReg(2), (1_u64 << 32) | 2);
    let widest = Match::new().masked(
        Field::XxReg(1),
        ((1_u128 << 32) | 2) << 64,
        u128::from(u64::MAX) << 64,
    );
    assert_eq!(narrow, wide);
    assert_eq!(narrow, widest);
    assert_eq!(narrow.to_string(), "reg4=0x1,reg5=0x2");
}

#[test]
fn a_bundled_message_with_another_transaction_id_is_refused() {
    let flow: Flow = "actions=drop".parse().expect("a valid flow");
    let wrapped = BundleAdd::wrap(7, 3, &flow.add().expect("it fits")).expect("it fits");
    let mut bytes = wrapped.to_vec();
    bytes[7] = 4;
    assert!(matches!(
        Message::decode(&bytes),
        Err(DecodeError::Value {
            what: "bundled transaction ID",
            ..
        })
    ));
}
