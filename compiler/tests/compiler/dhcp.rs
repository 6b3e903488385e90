//! DHCP: from the rows, through the userdata of a port's flow, to the bytes of a reply.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use openflow_rs::Action;
use uuid::Uuid;
use weft_compiler::internal::{Update, apply_update, dhcp_reply};
use weft_compiler::interpret::frame::Frame;
use weft_compiler::{Compiler, Options};
use weft_expr::{Mac, Symbol};
use weft_ovsdb::RowChange;
use weft_schema::internal::RowUpdate;
use weft_schema::{Table as _, nb};

use crate::network::{Network, dump, node_name, set};
use crate::policies::follow;

const ROW: Uuid = Uuid::from_u128(4);
pub(crate) const CLIENT: Mac = Mac([0x0a, 0x58, 10, 0, 0, 5]);
const OWN: [u8; 4] = [10, 0, 0, 5];
const MANDATORY: [(&str, &str); 3] = [
    ("server_id", "10.0.0.1"),
    ("server_mac", "0a:00:00:00:00:01"),
    ("lease_time", "3600"),
];

/// The port `vm` on n1, which names [`ROW`], and the port `other` on n2.
fn lan() -> Network {
    let mut network = Network::default();
    (1..=2).for_each(|number| network.node(number));
    let switch = network.switch("lan");
    network.port(switch, "vm", &format!("{CLIENT} 10.0.0.5"), 1, 7);
    network.port(switch, "other", "0a:58:0a:00:00:06 10.0.0.6", 2, 1);
    vm(&mut network).dhcpv4_options = Some(ROW);
    network
}

pub(crate) fn vm(network: &mut Network) -> &mut nb::LogicalSwitchPort {
    let mut ports = network.ports.values_mut();
    ports.find(|row| row.name == "vm").expect("a port")
}

/// Writes a row of `DHCP_Options`, and compiles.
pub(crate) fn write(compiler: &mut Compiler, uuid: Uuid, cidr: &str, options: &[(&str, &str)]) {
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let row = nb::DhcpOptions {
        uuid,
        cidr: cidr.to_owned(),
        options: options.iter().map(owned).collect(),
        ..nb::DhcpOptions::default()
    };
    let change = RowChange {
        table: nb::DhcpOptions::NAME.into(),
        uuid,
        row: Some(Arc::new(row.to_row())),
    };
    let change = RowUpdate::from_row_change(&change).expect("it is served");
    apply_update(compiler, Update::Nb(change.expect("it is valid")));
    compiler.compile();
}

fn compile(network: &Network, options: &[(&str, &str)]) -> Compiler {
    let mut compiler = network.compile();
    let options = [&MANDATORY, options].concat();
    write(&mut compiler, ROW, "10.0.0.0/24", &options);
    compiler
}

/// Returns the userdata of all flows on n1 that use the meter of `vm`.
pub(crate) fn userdata(compiler: &Compiler) -> Vec<Vec<u8>> {
    let flows = compiler.desired(&node_name(1)).expect("a node").flows();
    let flows = flows.filter(|flow| flow.meter() == Some(0x3_0007));
    let actions = flows.flat_map(|flow| flow.flow().actions);
    Vec::from_iter(actions.filter_map(|action| match action {
        Action::Controller(controller) => Some(controller.userdata),
        _ => None,
    }))
}

pub(crate) fn messages(compiler: &Compiler) -> Vec<String> {
    Vec::from_iter(compiler.diagnostics().map(ToString::to_string))
}

/// Returns a broadcast of a client without an address.
fn request(kind: u8, options: &[u8]) -> Frame {
    let mut frame = Frame::default();
    frame.fields.set(Symbol::EthSrc, CLIENT);
    frame.fields.set(Symbol::EthDst, Mac::BROADCAST);
    frame.fields.set(Symbol::EthType, 0x800u16);
    frame.fields.set(Symbol::Ip4Dst, Ipv4Addr::BROADCAST);
    frame.fields.set(Symbol::IpTtl, 64u8);
    frame.fields.set(Symbol::IpProto, 17u8);
    frame.fields.set(Symbol::UdpSrc, 68u16);
    frame.fields.set(Symbol::UdpDst, 67u16);
    frame.payload = vec![1, 1, 6, 0, 0xde, 0xad, 0xbe, 0xef];
    frame.payload.resize(28, 0);
    frame.payload.extend(CLIENT.0);
    frame.payload.resize(236, 0);
    frame.payload.extend([99, 130, 83, 99, 53, 1, kind]);
    frame.payload.extend(options);
    frame.payload.push(255);
    frame
}

/// Returns a message of a client that has this address.
fn from(address: [u8; 4], kind: u8) -> Frame {
    let mut frame = request(kind, &[]);
    frame.fields.set(Symbol::Ip4Src, IpAddr::from(address));
    frame.fields.set(Symbol::Ip4Dst, Ipv4Addr::new(10, 0, 0, 1));
    frame.payload[12..16].copy_from_slice(&address);
    frame
}

#[derive(Debug)]
struct Reply {
    to: [u8; 4],
    given: [u8; 4],
    next_server: [u8; 4],
    /// The parts of a long option are joined.
    options: BTreeMap<u8, Vec<u8>>,
}

fn reply(compiler: &Compiler, request: &Frame) -> Option<Reply> {
    let bytes = dhcp_reply(userdata(compiler).first()?, &request.build())?;
    assert!(bytes.len() <= 14 + 1280);
    let Frame { fields, payload } = Frame::parse(&bytes).expect("a valid frame");
    assert_eq!(bytes[..12], [CLIENT.0, [10, 0, 0, 0, 0, 1]].concat());
    let ends = [Symbol::Ip4Src, Symbol::UdpSrc, Symbol::UdpDst];
    assert_eq!(ends.map(|it| fields.get(it)), [0x0a00_0001, 67, 68]);
    assert_eq!(payload[..8], [2, 1, 6, 0, 0xde, 0xad, 0xbe, 0xef]);
    assert_eq!(payload[28..240], request.payload[28..240]);
    let (mut options, mut rest) = (BTreeMap::<u8, Vec<u8>>::new(), &payload[240..]);
    while rest[0] != 255 {
        let (option, after) = rest.split_at(2 + usize::from(rest[1]));
        options.entry(option[0]).or_default().extend(&option[2..]);
        rest = after;
    }
    let address = |bytes: &[u8]| bytes[..4].try_into().expect("four bytes");
    Some(Reply {
        to: address(&bytes[30..]),
        given: address(&payload[16..]),
        next_server: address(&payload[20..]),
        options,
    })
}

#[test]
fn each_message_gets_the_reply_of_rfc_2131() {
    let compiler = compile(&lan(), &[("T1", "100"), ("mtu", "1400")]);
    let (all, none, foreign) = ([255; 4], [0; 4], [10, 0, 0, 6]);
    let asking = |address: [u8; 4]| request(3, &[&[50, 4], &address[..]].concat());
    let mut deaf = request(1, &[]);
    deaf.payload[10] = 0x80;
    let (lease, nak) = (&[1, 26, 51, 53, 54, 58][..], &[53, 54][..]);
    for (request, kind, to, given, codes) in [
        (request(1, &[]), 2, OWN, OWN, lease),
        (deaf, 2, all, OWN, lease),
        (request(1, &[50, 4, 10, 0, 0, 6]), 2, OWN, OWN, lease),
        (asking(OWN), 5, OWN, OWN, lease),
        (from(OWN, 3), 5, OWN, OWN, lease),
        (asking(foreign), 6, all, none, nak),
        (from(foreign, 3), 6, all, none, nak),
        (from(OWN, 8), 5, OWN, none, &[26, 53, 54]),
    ] {
        let reply = reply(&compiler, &request).expect("a reply");
        assert_eq!(reply.options[&53], [kind], "{reply:?}");
        assert_eq!((reply.to, reply.given), (to, given), "{reply:?}");
        assert!(reply.options.keys().eq(codes), "{reply:?}");
    }
    for (server, is_answered) in [(1, true), (9, false)] {
        let chosen = request(3, &[&[54, 4, 10, 0, 0, server, 50, 4], &OWN[..]].concat());
        assert_eq!(reply(&compiler, &chosen).is_some(), is_answered);
    }
    for kind in [0, 2, 4, 5, 6, 7, 9] {
        assert!(reply(&compiler, &request(kind, &[])).is_none(), "{kind}");
    }
    for end in 0..243 {
        let mut cut = request(1, &[]);
        cut.payload.truncate(end);
        assert!(reply(&compiler, &cut).is_none(), "{end}");
    }
}

#[test]
fn each_kind_of_value_has_its_form_on_the_wire() {
    let many = Vec::from_iter((0..40).map(|it| format!("10.{it}.0.0/16,10.0.0.9"))).join(", ");
    let many_bytes = Vec::from_iter((0..40).flat_map(|it| [16, 10, it, 10, 0, 0, 9]));
    let routes = "{169.254.169.254/32,10.0.0.2, 0.0.0.0/0,10.0.0.1}";
    let route_bytes = [32, 169, 254, 169, 254, 10, 0, 0, 2, 0, 10, 0, 0, 1];
    let cases: [(&str, &str, u8, &[u8]); _] = [
        (
            "dns_server",
            "{1.1.1.1, 8.8.8.8}",
            6,
            &[1, 1, 1, 1, 8, 8, 8, 8],
        ),
        ("router", "10.0.0.1", 3, &[10, 0, 0, 1]),
        ("T2", "4294967295", 1, &[255, 255, 255, 0]),
        ("netmask", "255.255.0.0", 1, &[255, 255, 0, 0]),
        ("ip_forward_enable", "0", 19, &[0]),
        ("tcp_ttl", "0x40", 37, &[64]),
        ("mtu", "1442", 26, &[5, 162]),
        ("arp_cache_timeout", "60", 35, &[0, 0, 0, 60]),
        ("domain_name", "\"example.org\"", 15, b"example.org"),
        ("path_prefix", r#""a\\b""#, 210, b"a\\b"),
        ("wpad", "http://proxy/", 252, b"http://proxy/"),
        ("tftp_server", "10.0.0.9", 66, &[10, 0, 0, 9]),
        ("tftp_server", "\"10.0.0.9\"", 66, b"10.0.0.9"),
        (
            "domain_search_list",
            "\"a.org, bc\"",
            119,
            b"\x01a\x03org\0\x02bc\0",
        ),
        ("classless_static_route", routes, 121, &route_bytes),
        ("ms_classless_static_route", &many, 249, &many_bytes),
    ];
    for (key, text, code, bytes) in cases {
        let compiler = compile(&lan(), &[(key, text), ("ntp_server", "{}")]);
        assert_eq!(messages(&compiler), [""; 0]);
        let offer = reply(&compiler, &request(1, &[])).expect("an offer");
        assert_eq!(offer.options[&code], bytes, "{key}");
        assert!(!offer.options.contains_key(&42));
    }
}

#[test]
fn firmware_gets_the_file_that_loads_ipxe_and_ipxe_gets_the_other() {
    let (usual, alt) = (("bootfile_name", "script"), ("bootfile_name_alt", "ipxe"));
    for (options, expected) in [
        (&[usual, alt][..], ["ipxe", "script"]),
        (&[usual], ["script"; 2]),
        (&[alt], ["ipxe"; 2]),
    ] {
        let compiler = compile(&lan(), &[options, &[("next_server", "10.0.0.9")]].concat());
        for (sent, file) in [&[][..], &[175, 1, 0]].into_iter().zip(expected) {
            let offer = reply(&compiler, &request(1, sent)).expect("an offer");
            assert_eq!(offer.options[&67], file.as_bytes());
            assert_eq!(offer.next_server, [10, 0, 0, 9]);
        }
    }
}

#[test]
fn a_port_gets_its_own_hostname_and_its_first_address_in_the_subnet() {
    let mut network = lan();
    let row = vm(&mut network);
    row.addresses = set([&format!("{CLIENT} 10.9.0.1 10.0.0.77 10.0.0.5")]);
    row.options = [("hostname".to_owned(), "\"own\"".to_owned())].into();
    let compiler = compile(&network, &[("hostname", "shared")]);
    let offer = reply(&compiler, &request(1, &[])).expect("an offer");
    assert_eq!(offer.given, [10, 0, 0, 77]);
    assert_eq!(offer.options[&12], b"own");
}

#[test]
fn a_malformed_option_is_reported_on_its_row_and_left_out() {
    let (long, huge) = ("x".repeat(256), "10.0.0.1,".repeat(100_000));
    for (key, text, remedy) in [
        ("router", "fd00::1", "write IPv4 addresses"),
        ("dns_server", "{1.1.1.1", "write IPv4 addresses"),
        ("netmask", "24", "write one IPv4 address"),
        ("mtu", "67", "from 68 to 65535"),
        ("router_discovery", "yes", "from 0 to 1"),
        ("domain_name", "\"open", "a string in quotes"),
        ("wpad", &long, "at most 255 bytes"),
        ("domain_search_list", "a..b", "write domain names"),
        ("classless_static_route", "{10.1.0.0/16}", "and next hops"),
        ("ntp_server", &huge, "1000 bytes"),
        ("dns", "1.1.1.1", "that ovn-nb(5) lists"),
    ] {
        let compiler = compile(&lan(), &[(key, text)]);
        let found = messages(&compiler);
        let start = format!("DHCP_Options {ROW} options: {key}=");
        let is_right = |it: &str| it.starts_with(&start) && it.contains(remedy) && it.len() < 300;
        assert!(matches!(&found[..], [it] if is_right(it)), "{found:?}");
        let offer = reply(&compiler, &request(1, &[])).expect("an offer");
        assert!(offer.options.keys().eq(&[1, 51, 53, 54]), "{key}");
    }
}

#[test]
fn a_row_that_cannot_serve_its_port_is_reported_and_has_no_flows() {
    let mut compiler = lan().compile();
    let [id, mac, time] = MANDATORY;
    for (cidr, options, expected) in [
        ("10.0.0.0/24", &[mac, time][..], "set server_id"),
        ("10.0.0.0/24", &[id, time], "set server_mac"),
        ("10.0.0.0/24", &[id, mac], "set lease_time"),
        ("10.0.0.0/33", &MANDATORY, "cidr=\"10.0.0.0/33\""),
        ("10.1.0.0/24", &MANDATORY, "no address in 10.1.0.0/24"),
    ] {
        write(&mut compiler, ROW, "10.0.0.0/24", &MANDATORY);
        assert_eq!(
            (userdata(&compiler).len(), messages(&compiler).len()),
            (2, 0)
        );
        write(&mut compiler, ROW, cidr, options);
        let found = messages(&compiler);
        assert!(
            matches!(&found[..], [it] if it.contains(expected)),
            "{found:?}"
        );
        assert!(userdata(&compiler).is_empty());
    }
}

#[test]
fn only_the_node_of_a_port_has_its_four_flows_and_they_leave_with_the_reference() {
    let (served, mut plain) = (lan(), lan());
    vm(&mut plain).dhcpv4_options = None;
    let dumps = |compiler: &Compiler| [1, 2].map(|node| dump(compiler, &node_name(node)));
    let mut compiler = compile(&plain, &[]);
    let before = dumps(&compiler);
    assert_eq!(before, dumps(&plain.compile()));
    follow(&mut compiler, &plain, &served);
    let after = dumps(&compiler);
    assert_eq!(
        after[0].matches("tp_dst=67").count(),
        before[0].matches("tp_dst=67").count() + 4
    );
    assert_eq!(after[1], before[1]);
    follow(&mut compiler, &served, &plain);
    assert_eq!(dumps(&compiler), before);
}

#[test]
fn in_a_trace_acls_apply_to_the_request_and_not_to_the_reply() {
    let mut foreign = request(1, &[]);
    foreign.fields.set(Symbol::EthSrc, 0x0a58_0a00_0006_u64);
    for (direction, request, expected) in [
        ("to-lport", request(1, &[]), &["vm"][..]),
        ("to-lport", from(OWN, 3), &["vm"]),
        ("to-lport", foreign, &[]),
        ("from-lport", request(1, &[]), &[]),
    ] {
        let mut network = lan();
        let rule = network.rule(direction, "ip || inport == \"vm\"", "drop");
        let switch = network.switches.values_mut().next().expect("a switch");
        switch.acls.push(rule);
        for derived_ports in [true, false] {
            let (mut compiler, _) = network.compile_with(Options {
                derived_ports,
                keeps_logical_flows: false,
                ..Options::default()
            });
            write(&mut compiler, ROW, "10.0.0.0/24", &MANDATORY);
            let (switch, _) = compiler.topology().find_port("vm").expect("a port");
            let outcome = compiler.trace(&node_name(1), switch, "vm", &request.fields);
            let ports = Vec::from_iter(outcome.deliveries.iter().map(|it| &*it.port));
            assert_eq!(ports, expected, "{}", outcome.trace);
        }
    }
}
