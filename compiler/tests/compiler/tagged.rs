//! Frames with a VLAN tag, on switches with and without `vlan-passthru`.

use weft_expr::{Packet, Symbol};

use crate::localports::{ALL, X, Y, Z, arp, check, lan, udp};
use crate::network::Network;

fn passing() -> Network {
    let (mut network, lan) = lan();
    let switch = network.switches.get_mut(&lan).expect("a switch");
    switch.other_config = [("vlan-passthru".into(), "true".into())].into();
    network
}

fn tagged(mut packet: Packet) -> Packet {
    packet.set(Symbol::VlanTci, 0x1007u16);
    packet
}

#[test]
fn only_a_switch_with_passthru_delivers_tagged_frames() {
    let (network, frame) = (passing(), tagged(udp(X, Y)));
    check(&lan().0, ("x", 1), &frame, &[]);
    let delivered = check(&network, ("x", 1), &frame, &["y on n2"]);
    assert_eq!(delivered, [frame]);
    check(&network, ("y", 2), &tagged(udp(Y, X)), &["x on n1"]);
    let others = ["y on n2", "z on n3"];
    check(&network, ("x", 1), &tagged(udp(X, ALL)), &others);
    check(&network, ("x", 1), &tagged(arp(X, Y)), &others);
    check(&network, ("x", 1), &arp(X, Y), &["x on n1"]);
    let routed = udp(X, "0a:00:00:00:00:01 10.9.0.12");
    check(&network, ("x", 1), &routed, &["y on n2"]);
    check(&network, ("x", 1), &tagged(routed), &[]);
}

#[test]
fn a_tag_gets_no_frame_past_port_security_or_an_acl() {
    let mut network = passing();
    for (port, forged) in [
        (("x", 1), "0a:58:0a:09:00:0b 10.9.0.77"),
        (("x", 1), "0a:58:0a:09:00:77 10.9.0.11"),
        (("y", 2), "fa:16:3e:00:00:0c 10.9.0.77"),
    ] {
        check(&network, port, &tagged(udp(forged, Z)), &[]);
    }
    (network.ports.values_mut()).for_each(|row| row.port_security.clear());
    check(&network, ("x", 1), &tagged(udp(X, Z)), &["z on n3"]);
    let mut twice = tagged(udp(X, Z));
    twice.set(Symbol::EthType, 0x8100u16);
    check(&network, ("x", 1), &twice, &[]);
    let rule = network.rule("to-lport", "udp", "drop");
    (network.switches.values_mut()).for_each(|row| row.acls.push(rule));
    check(&network, ("x", 1), &tagged(udp(X, Z)), &[]);
}
