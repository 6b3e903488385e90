//! DNS records: from the rows, through the flows that list them, to the bytes of a reply.

use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::Compiler;
use weft_compiler::internal::{Directive, Update, apply_update, compile_updates, dns_reply};
use weft_compiler::interpret::frame::Frame;
use weft_expr::Symbol;
use weft_ovsdb::RowChange;
use weft_schema::internal::RowUpdate;
use weft_schema::{Table as _, nb};

use crate::dhcp::messages;
use crate::localports::{X, Y, check, lan, udp};
use crate::network::{Network, directives, dump, node_name};
use crate::policies::follow;

const A: u8 = 1;
const PTR: u8 = 12;
const MX: u8 = 15;
const AAAA: u8 = 28;
const ANY: u8 = 255;

/// Returns [`lan`], which lists the rows 1 and 2, and the node n4 without ports.
fn listing() -> Network {
    let (mut network, lan) = lan();
    network.node(4);
    let switch = network.switches.get_mut(&lan).expect("a switch");
    switch.dns_records = [2, 1].map(Uuid::from_u128).into();
    network
}

/// Writes a row of `DNS`, and compiles. Row 2 has `ovn-owned`. Returns the number of changed
/// directives.
fn write(compiler: &mut Compiler, number: u128, records: &[(&str, &str)]) -> usize {
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let row = nb::Dns {
        uuid: Uuid::from_u128(number),
        records: records.iter().map(owned).collect(),
        options: [("ovn-owned".to_owned(), (number == 2).to_string())].into(),
        ..nb::Dns::default()
    };
    let change = RowChange {
        table: nb::Dns::NAME.into(),
        uuid: row.uuid,
        row: Some(Arc::new(row.to_row())),
    };
    let change = RowUpdate::from_row_change(&change).expect("it is served");
    apply_update(compiler, Update::Nb(change.expect("it is valid")));
    let (_, updates) = compile_updates(compiler);
    assert!(
        updates.values().all(|it| it.delta.is_empty()),
        "a record is no flow"
    );
    updates.values().map(|it| it.directives.len()).sum()
}

fn labels(name: &str) -> Vec<u8> {
    let label = |it: &str| [&[it.len() as u8], it.as_bytes()].concat();
    name.split('.').chain([""]).flat_map(label).collect()
}

fn query(name: &str, kind: u8) -> Frame {
    let mut fields = udp(X, Y);
    fields.set(Symbol::UdpSrc, 40_000u16);
    fields.set(Symbol::UdpDst, 53u16);
    let header = [0xab, 0xcd, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    let payload = [&header[..], &labels(name), &[0, kind, 0, 1]].concat();
    Frame { fields, payload }
}

/// Returns the data of each record in the reply of n1. `None` if the query continues.
fn reply(compiler: &Compiler, query: &Frame) -> Option<Vec<Vec<u8>>> {
    let records = Vec::from_iter(directives(compiler, 1).filter_map(|it| match it {
        Directive::Dns(_, record) => Some(record),
        _ => None,
    }));
    let find = |name| records.iter().find(|it| it.name == name);
    let reply = dns_reply(&query.build(), find)?;
    let Frame { fields, payload } = Frame::parse(&reply).expect("a valid frame");
    for [one, other] in [
        [Symbol::EthSrc, Symbol::EthDst],
        [Symbol::Ip4Src, Symbol::Ip4Dst],
        [Symbol::UdpSrc, Symbol::UdpDst],
    ] {
        assert_eq!(fields.get(one), query.fields.get(other));
        assert_eq!(fields.get(other), query.fields.get(one));
    }
    assert_eq!(payload[..4], [0xab, 0xcd, 0x81, 0x80]);
    let (question, mut rest) = payload.split_at(query.payload.len());
    assert_eq!(question[12..], query.payload[12..]);
    let mut data = Vec::new();
    for _ in 0..payload[7] {
        let (record, after) = rest.split_at(12 + usize::from(rest[11]));
        assert_eq!(record[..2], [0xc0, 12], "it names the question");
        data.push(record[12..].to_vec());
        rest = after;
    }
    assert!(rest.is_empty() && payload.len() <= 512);
    Some(data)
}

#[test]
fn a_query_gets_the_records_of_its_name_and_type_or_continues() {
    let mut compiler = listing().compile();
    let (reverse, many) = ("5.0.9.10.in-addr.arpa", "fd00::1,".repeat(32));
    let shared = [
        ("VM.example.", "10.9.0.5, fd00::5 10.9.0.6"),
        ("four", "10.9.0.4"),
        ("many", &many),
        (reverse, "vm.example"),
    ];
    write(&mut compiler, 1, &shared);
    write(&mut compiler, 2, &[("own", "10.9.0.7"), ("four", "::4")]);
    assert_eq!(messages(&compiler), [""; 0]);
    let four = |last| vec![10, 9, 0, last];
    let six = |last| [vec![0xfd], vec![0; 14], vec![last]].concat();
    for (name, kind, expected) in [
        ("vm.EXAMPLE", A, Some(vec![four(5), four(6)])),
        ("vm.example", AAAA, Some(vec![six(5)])),
        ("vm.example", ANY, Some(vec![four(5), six(5), four(6)])),
        ("vm.example", MX, None),
        ("vm", A, None),
        ("four", AAAA, None),
        ("own", AAAA, Some(vec![])),
        ("own", MX, None),
        ("many", AAAA, Some(vec![six(1); 17])),
        (reverse, PTR, Some(vec![labels("vm.example")])),
        (reverse, A, None),
    ] {
        let found = reply(&compiler, &query(name, kind));
        assert_eq!(found, expected, "{name} {kind}");
    }
    // A response, an update, two questions, and another class.
    for (at, byte) in [(2, 0x81), (2, 0x28), (5, 2), (21, 3)] {
        let mut odd = query("four", A);
        odd.payload[at] = byte;
        assert_eq!(reply(&compiler, &odd), None, "{at}");
    }
    for end in 0..22 {
        let mut cut = query("four", A);
        cut.payload.truncate(end);
        assert_eq!(reply(&compiler, &cut), None, "{end}");
    }
}

#[test]
fn a_malformed_record_is_reported_and_harms_no_other() {
    let (long, many) = ("x".repeat(64), "10.0.0.1 ".repeat(33));
    for (name, value, remedy) in [
        ("a b", "10.0.0.1", "write a key"),
        ("", "10.0.0.1", "write a key"),
        (&long, "10.0.0.1", "write a key"),
        ("a", "", "IP addresses"),
        ("a", "10.0.0.1 b", "IP addresses"),
        ("a", &many, "IP addresses"),
        ("1.ip6.arpa", "a\nb", "one host name"),
    ] {
        let mut compiler = listing().compile();
        write(&mut compiler, 1, &[(name, value), ("good", "10.0.0.9")]);
        let found = messages(&compiler);
        let is_right = |it: &str| it.starts_with("DNS ") && it.contains(remedy);
        assert!(matches!(&found[..], [it] if is_right(it)), "{found:?}");
        assert!(reply(&compiler, &query("good", A)).is_some());
    }
}

#[test]
fn a_record_is_one_directive_on_each_node_of_its_switch_and_leaves_with_the_reference() {
    let (listing, mut plain) = (listing(), listing());
    (plain.switches.values_mut()).for_each(|it| it.dns_records.clear());
    let dumps = |compiler: &Compiler| [1, 4].map(|node| dump(compiler, &node_name(node)));
    let mut compiler = plain.compile();
    let before = dumps(&compiler);
    let records = [("a", "10.0.0.1"), ("b", "10.0.0.2")];
    assert_eq!(write(&mut compiler, 1, &records[..1]), 0);
    follow(&mut compiler, &plain, &listing);
    assert_eq!(write(&mut compiler, 1, &records), 3);
    assert_eq!(dumps(&compiler)[1], before[1]);
    follow(&mut compiler, &listing, &plain);
    assert_eq!(dumps(&compiler), before);
    assert_eq!(directives(&compiler, 1).count(), 0);
    check(&listing, ("x", 1), &query("a", A).fields, &["y on n2"]);
}
