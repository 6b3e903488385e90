//! DHCPv6: from the rows, through the userdata of a port's flow, to the bytes of a reply.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use uuid::Uuid;
use weft_compiler::Compiler;
use weft_compiler::internal::dhcp_reply;
use weft_compiler::interpret::frame::Frame;
use weft_expr::Symbol;

use crate::dhcp::{CLIENT, messages, userdata, vm, write};
use crate::network::{Network, node_name};

const ROW: Uuid = Uuid::from_u128(6);
const OWN: [u8; 16] = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 5).octets();
const OTHER: [u8; 16] = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 6).octets();
const SERVER: [u8; 10] = [0, 3, 0, 1, 10, 0, 0, 0, 0, 1];

/// The port `vm` on n1, on the switch `lan`.
pub(crate) fn lan() -> Network {
    let mut network = Network::default();
    (1..=2).for_each(|number| network.node(number));
    let switch = network.switch("lan");
    network.port(switch, "vm", &format!("{CLIENT} 10.0.0.5 fd00::5"), 1, 7);
    network
}

fn compile(options: &[(&str, &str)]) -> Compiler {
    let mut network = lan();
    vm(&mut network).dhcpv6_options = Some(ROW);
    let mut compiler = network.compile();
    let options = [&[("server_id", "0a:00:00:00:00:01")], options].concat();
    write(&mut compiler, ROW, "fd00::/64", &options);
    compiler
}

/// Returns a multicast from the link-local address of `vm`, without its protocol.
pub(crate) fn multicast(group: &str) -> Frame {
    let address = |text: &str| text.parse::<Ipv6Addr>().expect("an address");
    let mut frame = Frame::default();
    frame.fields.set(Symbol::EthSrc, CLIENT);
    frame.fields.set(Symbol::EthDst, 0x3333_0000_0002_u64);
    frame.fields.set(Symbol::EthType, 0x86ddu16);
    frame
        .fields
        .set(Symbol::Ip6Src, address("fe80::858:aff:fe00:5"));
    frame.fields.set(Symbol::Ip6Dst, address(group));
    frame.fields.set(Symbol::IpTtl, 255u8);
    frame
}

fn option(code: u8, value: &[u8]) -> Vec<u8> {
    [&[0, code, 0, value.len() as u8], value].concat()
}

/// Returns the value of an `IA_NA` with the ID 0. All its times consist of one byte.
fn addresses(times: u8, all: &[([u8; 16], u8)]) -> Vec<u8> {
    let one = |(it, times): &([u8; 16], u8)| option(5, &[&it[..], &[*times; 8]].concat());
    let inner = Vec::from_iter(all.iter().flat_map(one));
    [&[0; 4][..], &[times; 8], &inner].concat()
}

fn request(kind: u8, options: &[u8]) -> Frame {
    let mut frame = multicast("ff02::1:2");
    frame.fields.set(Symbol::IpProto, 17u8);
    frame.fields.set(Symbol::UdpSrc, 546u16);
    frame.fields.set(Symbol::UdpDst, 547u16);
    frame.payload = [&[kind, 1, 2, 3], &option(1, b"client")[..], options].concat();
    frame
}

/// Returns the type of the reply, and its options other than the two identifiers.
fn reply(compiler: &Compiler, request: &Frame) -> Option<(u8, BTreeMap<u8, Vec<u8>>)> {
    let bytes = dhcp_reply(userdata(compiler).first()?, &request.build())?;
    let Frame { fields, payload } = Frame::parse(&bytes).expect("a valid frame");
    assert_eq!(
        fields.get(Symbol::Ip6Dst),
        request.fields.get(Symbol::Ip6Src)
    );
    assert_eq!(
        (fields.get(Symbol::UdpDst), &payload[1..4]),
        (546, &[1, 2, 3][..])
    );
    let (mut options, mut rest) = (BTreeMap::new(), &payload[4..]);
    while !rest.is_empty() {
        let (option, after) = rest.split_at(4 + usize::from(rest[3]));
        options.insert(option[1], option[4..].to_vec());
        rest = after;
    }
    assert_eq!(options.remove(&1).as_deref(), Some(&b"client"[..]));
    assert_eq!(options.remove(&2).as_deref(), Some(&SERVER[..]));
    Some((payload[0], options))
}

#[test]
fn each_message_gets_the_reply_of_rfc_8415() {
    let compiler = compile(&[]);
    let holding = |address| option(3, &addresses(0, &[(address, 0)]));
    let given = (3, addresses(0xff, &[(OWN, 0xff)]));
    let replaced = (3, addresses(0xff, &[(OWN, 0xff), (OTHER, 0)]));
    let (success, not_on_link) = ((13, vec![0, 0]), (13, vec![0, 4]));
    for (kind, address, reply_kind, options) in [
        (1, OTHER, 2, vec![given.clone()]),
        (3, OTHER, 7, vec![given.clone()]),
        (4, OWN, 7, vec![given.clone(), success.clone()]),
        (4, OTHER, 7, vec![not_on_link]),
        (5, OWN, 7, vec![given]),
        (6, OTHER, 7, vec![replaced]),
        (8, OWN, 7, vec![success]),
        (11, OWN, 7, vec![]),
    ] {
        let expected = (reply_kind, BTreeMap::from_iter(options));
        let found = reply(&compiler, &request(kind, &holding(address)));
        assert_eq!(found, Some(expected), "{kind}");
    }
    let for_server = |id: &[u8]| request(3, &[holding(OWN), option(2, id)].concat());
    assert!(reply(&compiler, &for_server(&SERVER)).is_some());
    assert_eq!(reply(&compiler, &for_server(b"another")), None);
    assert_eq!(reply(&compiler, &request(12, &holding(OWN))), None);
    let mut cut = request(3, &holding(OWN));
    while cut.payload.pop().is_some() {
        assert_eq!(reply(&compiler, &cut), None, "{cut:?}");
    }
}

#[test]
fn a_stateless_server_gives_its_options_and_no_address() {
    let compiler = compile(&[
        ("dhcpv6_stateless", "true"),
        ("dns_server", "{fd00::5, fd00::6}"),
        ("domain_search", "\"a.org\""),
        ("fqdn", "\"vm.org\""),
        ("bootfile_name", "\"http://script\""),
        ("bootfile_name_alt", "\"tftp://ipxe\""),
    ]);
    assert_eq!(messages(&compiler), [""; 0]);
    let mut expected = BTreeMap::from([
        (23, [OWN, OTHER].concat()),
        (24, b"\x01a\x03org\0".to_vec()),
        (59, b"tftp://ipxe".to_vec()),
    ]);
    let solicit = request(1, &option(3, &addresses(0, &[])));
    assert_eq!(reply(&compiler, &solicit), Some((2, expected.clone())));
    expected.insert(39, b"\x06\x02vm\x03org\0".to_vec());
    expected.insert(59, b"http://script".to_vec());
    let ipxe = request(11, &[option(15, b"\0\x04iPXE"), option(39, &[1])].concat());
    assert_eq!(reply(&compiler, &ipxe), Some((7, expected)));
}

#[test]
fn a_row_of_the_other_family_and_options_of_dhcpv4_are_reported() {
    let mut compiler = compile(&[("router", "10.0.0.1")]);
    let has =
        |compiler: &Compiler, part| matches!(&messages(compiler)[..], [it] if it.contains(part));
    assert!(has(
        &compile(&[("dhcpv6_stateless", "yes")]),
        "write true or false"
    ));
    assert!(has(&compiler, "router=\"10.0.0.1\" is ignored"));
    write(
        &mut compiler,
        ROW,
        "fd00::/64",
        &[("server_id", "10.0.0.1")],
    );
    assert!(has(&compiler, "set server_id to the unicast MAC"));
    let of_ipv4 = [
        ("server_id", "10.0.0.1"),
        ("server_mac", "0a:00:00:00:00:01"),
        ("lease_time", "60"),
    ];
    write(&mut compiler, ROW, "10.0.0.0/24", &of_ipv4);
    assert!(has(&compiler, "10.0.0.0/24 is of the other family"));
    assert!(userdata(&compiler).is_empty());
}

#[test]
fn a_trace_returns_the_reply_to_the_port() {
    let mut compiler = compile(&[]);
    let (switch, _) = compiler.topology().find_port("vm").expect("a port");
    let outcome = compiler.trace(&node_name(1), switch, "vm", &request(1, &[]).fields);
    let all = outcome.deliveries.iter();
    let all = Vec::from_iter(all.map(|it| (&*it.port, it.packet.get(Symbol::UdpDst))));
    assert_eq!(all, [("vm", 546)], "{}", outcome.trace);
}
