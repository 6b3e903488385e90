//! Router advertisements: from `ipv6_ra_configs`, through the userdata of a port's flow, to bytes.

use weft_compiler::Compiler;
use weft_compiler::internal::Advertisement;
use weft_compiler::interpret::frame::Frame;
use weft_expr::Symbol;

use crate::dhcp::{CLIENT, messages, userdata};
use crate::dhcpv6::{lan, multicast};
use crate::network::{Network, dump, node_name};
use crate::policies::follow;

const SLAAC: (&str, &str) = ("address_mode", "slaac");

/// Adds a router with this number and these settings to the switch `lan`.
fn add_router(network: &mut Network, number: u8, configs: &[(&str, &str)]) {
    let (router, switch) = (
        network.router(&format!("r{number}")),
        network.switch_named("lan"),
    );
    let (name, mac) = (format!("p{number}"), format!("0a:00:00:00:00:{number:02x}"));
    let networks = [
        format!("10.0.0.1{number}/24"),
        format!("fd00::1{number}/64"),
    ];
    let port = network.router_port(router, &name, &mac, [&networks[0], &networks[1]]);
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let row = network.router_ports.get_mut(&port).expect("just made");
    row.ipv6_ra_configs = configs.iter().map(owned).collect();
    let side = network.loose_port(switch, &format!("to-{name}"), "router", 0, 0);
    let row = network.ports.get_mut(&side).expect("just made");
    row.kind = "router".to_owned();
    row.options = [("router-port".to_owned(), name)].into();
}

fn routed(configs: &[(&str, &str)]) -> Network {
    let mut network = lan();
    add_router(&mut network, 1, configs);
    network
}

fn solicitation() -> Frame {
    let mut frame = multicast("ff02::2");
    frame.fields.set(Symbol::IpProto, 58u8);
    frame.fields.set(Symbol::Icmp6Type, 133u8);
    frame.payload = vec![0; 4];
    frame
}

fn advertisement(compiler: &Compiler) -> Option<Advertisement> {
    Advertisement::decode(userdata(compiler).first()?)
}

/// Returns the flags and the options of the reply to a solicitation.
fn reply(compiler: &Compiler) -> (u8, Vec<Vec<u8>>) {
    let bytes = advertisement(compiler).and_then(|it| it.reply(&solicitation().build()));
    let bytes = bytes.expect("a reply");
    assert!(Frame::parse(&bytes).is_ok() && bytes.len() <= 14 + 1280);
    assert_eq!(
        (&bytes[..6], bytes[21], bytes[54]),
        (&CLIENT.0[..], 255, 134)
    );
    let (mut options, mut rest) = (Vec::new(), &bytes[70..]);
    while !rest.is_empty() {
        let (option, after) = rest.split_at(8 * usize::from(rest[1]));
        options.push(option.to_vec());
        rest = after;
    }
    (bytes[59], options)
}

#[test]
fn the_mode_decides_the_flags_and_whether_hosts_form_addresses() {
    for (mode, flags, prefix_flags) in [
        ("slaac", 0, 0xc0),
        ("dhcpv6_stateless", 0x40, 0xc0),
        ("dhcpv6_stateful", 0x80, 0x80),
    ] {
        let compiler = routed(&[("address_mode", mode), ("mtu", "1279")]).compile();
        let prefix = [
            &[3, 4, 64, prefix_flags][..],
            &[255; 8],
            &[0; 4],
            &[0xfd],
            &[0; 15],
        ];
        let options = vec![vec![1, 1, 10, 0, 0, 0, 0, 1], prefix.concat()];
        assert_eq!(reply(&compiler), (flags, options));
        assert_eq!(messages(&compiler), [""; 0]);
    }
}

#[test]
fn each_key_has_its_option() {
    let compiler = routed(&[
        SLAAC,
        ("router_preference", "LOW"),
        ("mtu", "1442"),
        ("rdnss", "fd00::"),
        ("dnssl", "a.org, b"),
        ("route_info", "HIGH-fd01::11/16"),
    ])
    .compile();
    let (flags, mut options) = reply(&compiler);
    options.retain(|it| ![1, 3].contains(&it[0]));
    let expected = [
        vec![5, 1, 0, 0, 0, 0, 5, 162],
        [&[25, 3, 0, 0, 255, 255, 255, 255, 0xfd][..], &[0; 15]].concat(),
        [
            &[31, 3, 0, 0, 255, 255, 255, 255][..],
            b"\x01a\x03org\0\x01b",
            &[0; 7],
        ]
        .concat(),
        [&[24, 2, 16, 8, 255, 255, 255, 255, 0xfd, 1][..], &[0; 6]].concat(),
    ];
    assert_eq!((flags, &options[..]), (0x18, &expected[..]));
}

#[test]
fn intervals_keep_to_the_bounds_of_rfc_4861() {
    let periodic = ("send_periodic", "true");
    for (configs, expected) in [
        (&[][..], None),
        (&[periodic], Some((200, 600))),
        (&[periodic, ("max_interval", "0")], Some((3, 4))),
        (&[periodic, ("min_interval", "9000")], Some((450, 600))),
    ] {
        let compiler = routed(&[&[SLAAC], configs].concat()).compile();
        let found = advertisement(&compiler).expect("a flow");
        assert_eq!(found.interval, expected);
    }
}

#[test]
fn a_malformed_key_is_reported_and_left_out() {
    let plain = reply(&routed(&[SLAAC]).compile());
    let many = "LOW-fd01::/48,".repeat(100);
    for (key, text, remedy) in [
        ("mtu", "-1", "write a number"),
        ("rdnss", "10.0.0.1", "write IPv6 addresses"),
        ("route_info", "fd01::/48", "write routes"),
        ("route_info", &many, "do not fit"),
        ("router_preference", "high", "write HIGH"),
        ("send_periodic", "yes", "true or false"),
        ("lifetime", "60", "that ovn-nb(5) lists"),
    ] {
        let compiler = routed(&[SLAAC, (key, text)]).compile();
        let found = messages(&compiler);
        assert!(
            matches!(&found[..], [it] if it.contains(remedy)),
            "{found:?}"
        );
        assert_eq!(reply(&compiler), plain);
    }
    let compiler = routed(&[("address_mode", "dhcp")]).compile();
    assert!(messages(&compiler)[0].contains("set address_mode"));
    assert_eq!(advertisement(&compiler), None);
}

#[test]
fn flows_follow_ports_and_routers_and_equal_a_compilation_from_scratch() {
    let dumps = |compiler: &Compiler| [1, 2].map(|node| dump(compiler, &node_name(node)));
    let mut before = routed(&[]);
    let mut compiler = before.compile();
    let (one, mut joined, mut crowded) = (routed(&[SLAAC]), routed(&[SLAAC]), routed(&[SLAAC]));
    let switch = joined.switch_named("lan");
    joined.port(switch, "new", "0a:00:00:00:01:06 fd00::6", 2, 1);
    (2..=9).for_each(|number| add_router(&mut crowded, number, &[SLAAC]));
    for (network, punts, problems) in [
        (one, [1, 0], 0),
        (joined, [1, 1], 0),
        (crowded, [8, 0], 1),
        (routed(&[]), [0, 0], 0),
    ] {
        follow(&mut compiler, &before, &network);
        let found = dumps(&compiler);
        assert_eq!(found, dumps(&network.compile()));
        assert_eq!(found.map(|it| it.matches("userdata=01.0f").count()), punts);
        assert_eq!(messages(&compiler).len(), problems);
        before = network;
    }
}

#[test]
fn in_a_trace_a_solicitation_gets_its_reply_and_still_reaches_other_ports() {
    let mut network = routed(&[SLAAC]);
    let switch = network.switch_named("lan");
    network.port(switch, "radvd", "0a:00:00:00:01:06 fd00::6", 1, 1);
    let mut compiler = network.compile();
    let (switch, _) = compiler.topology().find_port("vm").expect("a port");
    let outcome = compiler.trace(&node_name(1), switch, "vm", &solicitation().fields);
    let all = outcome.deliveries.iter();
    let all = Vec::from_iter(all.map(|it| (&*it.port, it.packet.get(Symbol::Icmp6Type))));
    assert_eq!(all, [("radvd", 133), ("vm", 134)], "{}", outcome.trace);
}
