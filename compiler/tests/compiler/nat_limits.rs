//! Options that limit a translation: to a gateway port, to external addresses, to a match, and to
//! ports.

use uuid::Uuid;
use weft_compiler::interpret::Connections;
use weft_schema::nb::Nat;

use crate::nat::{HOST, HOST4, INSIDE, OUTSIDE, by_gateway_port, check, gateway, packet};
use crate::network::{Network, dump, node_name};

const A: &str = "0a:00:00:00:08:0a";
const B: &str = "0a:00:00:00:08:0b";
const C: &str = "0a:00:00:00:09:0c";
const OTHER_INSIDE: &str = "0a:00:00:00:00:03";

/// Adds a second internal switch with the port `c` on n2.
fn with_another_network(mut network: Network) -> Network {
    let router = *network.routers.keys().next().expect("one");
    let other = network.switch("other");
    network.join(router, other, OTHER_INSIDE, ["10.9.0.1/24"]);
    network.port(other, "c", "0a:00:00:00:09:0c 10.9.0.12", 2, 3);
    network
}

/// Returns the NAT row of this type for an IPv4 address.
fn row<'a>(network: &'a mut Network, kind: &str) -> &'a mut Nat {
    let mut rows = network.nats.values_mut();
    let row = rows.find(|row| row.kind == kind && row.external_ip.contains('.'));
    row.expect("there")
}

#[track_caller]
fn sees(network: &Network, from: (&str, usize), sent: (&str, &str, &str, &str), end: &str) {
    let (mac, gateway, source, target) = sent;
    let packet = packet((mac, gateway), source, target);
    check(network, from, &packet, &[end], Connections::default());
}

#[test]
fn with_a_gateway_port_only_packets_that_leave_by_it_get_a_new_source() {
    let network = with_another_network(by_gateway_port());
    let to_c = (A, INSIDE, "10.8.0.10", "10.9.0.12");
    sees(&network, ("a", 1), to_c, "c on n2: 10.8.0.10 -> 10.9.0.12");
    let to_b = (C, OTHER_INSIDE, "10.9.0.12", "10.8.0.11");
    sees(&network, ("c", 2), to_b, "b on n2: 10.9.0.12 -> 10.8.0.11");
    let out = (A, INSIDE, "10.8.0.10", HOST4);
    sees(&network, ("a", 1), out, "ln on n1: 192.0.2.1 -> 192.0.2.50");
    // A router that options:chassis binds to its node translates every packet.
    let network = with_another_network(gateway());
    sees(&network, ("a", 1), to_c, "c on n2: 192.0.2.1 -> 10.9.0.12");
}

#[test]
fn with_a_gateway_port_an_external_address_can_be_reached_from_inside() {
    let mut network = by_gateway_port();
    for is_stateless in [false, true] {
        let options = &mut row(&mut network, "dnat_and_snat").options;
        options.insert("stateless".to_owned(), is_stateless.to_string());
        let known = check(
            &network,
            ("a", 1),
            &packet((A, INSIDE), "10.8.0.10", "192.0.2.11"),
            &["b on n2: 192.0.2.1 -> 10.8.0.11"],
            Connections::default(),
        );
        check(
            &network,
            ("b", 2),
            &packet((B, INSIDE), "10.8.0.11", "192.0.2.1"),
            &["a on n1: 192.0.2.11 -> 10.8.0.10"],
            known,
        );
    }
}

#[test]
fn a_stateless_translation_needs_no_connection_in_either_direction() {
    for mut network in [gateway(), by_gateway_port()] {
        let options = &mut row(&mut network, "dnat_and_snat").options;
        options.insert("stateless".to_owned(), "true".to_owned());
        let answer = packet((HOST, OUTSIDE), HOST4, "192.0.2.11");
        let nothing = Connections::default();
        let end = ["b on n2: 192.0.2.50 -> 10.8.0.11"];
        let known = check(&network, ("ln", 1), &answer, &end, nothing.clone());
        assert_eq!(known, nothing);
        let out = (B, INSIDE, "10.8.0.11", HOST4);
        sees(
            &network,
            ("b", 2),
            out,
            "ln on n1: 192.0.2.11 -> 192.0.2.50",
        );
    }
}

#[test]
fn a_translation_can_be_limited_to_external_addresses_or_exempt_them() {
    for others in [
        ["192.0.2.48/29", "2001:db8::50"],
        ["192.0.2.9", "10.0.0.0/8"],
    ] {
        let has_host = others[0].contains("48");
        for is_allowed in [false, true] {
            let mut network = gateway();
            let set = network.address_set("others", &others);
            for kind in ["snat", "dnat_and_snat"] {
                let row = row(&mut network, kind);
                let column = match is_allowed {
                    true => &mut row.allowed_ext_ips,
                    false => &mut row.exempted_ext_ips,
                };
                *column = Some(set);
            }
            let is_translated = has_host == is_allowed;
            let source = if is_translated {
                "192.0.2.1"
            } else {
                "10.8.0.10"
            };
            let out = (A, INSIDE, "10.8.0.10", HOST4);
            let end = format!("ln on n1: {source} -> {HOST4}");
            sees(&network, ("a", 1), out, &end);
            let request = packet((HOST, OUTSIDE), HOST4, "192.0.2.11");
            let end: &[&str] = match is_translated {
                true => &["b on n2: 192.0.2.50 -> 10.8.0.11"],
                false => &[],
            };
            check(&network, ("ln", 1), &request, end, Connections::default());
        }
    }
}

#[test]
fn translations_with_a_match_share_internal_addresses_and_the_highest_priority_wins() {
    let out = (A, INSIDE, "10.8.0.10", HOST4);
    for mut network in [gateway(), by_gateway_port()] {
        let router = row(&mut network, "snat").uuid;
        let router = network
            .routers
            .values()
            .find(|one| one.nat.contains(&router));
        let router = router.expect("it has the row").uuid;
        let partners = network.address_set("partners", &["192.0.2.48/29", "2001:db8::50"]);
        for (external, matches, priority) in [
            ("192.0.2.7", "ip4.dst == $partners", 1),
            ("192.0.2.8", "ip4 && ip.ttl == 1", 5),
        ] {
            let added = network.nat(router, "snat", external, "10.8.0.0/24");
            let added = network.nats.get_mut(&added).expect("just made");
            (added.match_expression, added.priority) = (matches.to_owned(), priority);
        }
        sees(&network, ("a", 1), out, "ln on n1: 192.0.2.7 -> 192.0.2.50");
        let mut above = network.clone();
        let other = above.nats.values_mut().find(|row| row.priority == 5);
        other.expect("added").match_expression = "ip4.src == 10.8.0.8/29".to_owned();
        sees(&above, ("a", 1), out, "ln on n1: 192.0.2.8 -> 192.0.2.50");
        let set = network.address_sets.get_mut(&partners).expect("just made");
        set.addresses = ["192.0.2.9".to_owned()].into();
        sees(&network, ("a", 1), out, "ln on n1: 192.0.2.1 -> 192.0.2.50");
    }
}

#[test]
fn external_port_range_limits_the_source_ports() {
    for (text, expected) in [("1000-2000", ":1000-2000"), ("7-7", ":7)"), ("7", ":7)")] {
        let mut network = gateway();
        row(&mut network, "snat").external_port_range = text.to_owned();
        let flows = dump(&network.compile(), &node_name(1));
        let expected = format!("nat(src=192.0.2.1{expected}");
        assert!(flows.contains(&expected), "no {expected} in {flows}");
    }
}

#[test]
fn invalid_and_unsupported_values_are_reported_with_their_column() {
    type Change = fn(&mut Nat);
    let cases: [(&str, Change, &str); 9] = [
        (
            "snat",
            |row| row.match_expression = "ip4.dst = 1".to_owned(),
            "match",
        ),
        (
            "dnat_and_snat",
            |row| row.match_expression = "ip4.src == $missing".to_owned(),
            "match",
        ),
        (
            "snat",
            |row| row.external_port_range = "0-9".to_owned(),
            "external_port_range",
        ),
        (
            "snat",
            |row| row.external_port_range = "9-1".to_owned(),
            "external_port_range",
        ),
        (
            "snat",
            |row| row.external_port_range = "1-65536".to_owned(),
            "external_port_range",
        ),
        (
            "snat",
            |row| row.gateway_port = Some(Uuid::nil()),
            "gateway_port",
        ),
        (
            "dnat_and_snat",
            |row| drop(row.options.insert("add_route".into(), "true".into())),
            "options",
        ),
        (
            "dnat_and_snat",
            |row| (row.external_mac, row.logical_port) = (Some("x".into()), Some("b".into())),
            "external_mac",
        ),
        (
            "snat",
            |row| {
                (row.allowed_ext_ips, row.exempted_ext_ips) = (Some(Uuid::nil()), Some(Uuid::nil()))
            },
            "exempted_ext_ips",
        ),
    ];
    for (kind, change, column) in cases {
        let mut network = by_gateway_port();
        change(row(&mut network, kind));
        let compiler = network.compile();
        let found: Vec<_> = compiler.diagnostics().collect();
        assert!(
            matches!(found.as_slice(), [one] if one.table == "NAT" && one.column == column),
            "{kind} {column}: {found:?}"
        );
    }
}

#[test]
fn a_second_gateway_port_that_is_bound_to_another_node_is_reported() {
    for (chassis, problem) in [("n1", None), ("n2", Some("on n")), ("n9", Some("known"))] {
        let mut network = with_another_network(by_gateway_port());
        network.gateway("lrp-other", chassis, 2);
        if problem.is_none() {
            network.gateway("lrp-other", "n2", 1);
        }
        let compiler = network.compile();
        let found: Vec<_> = compiler.diagnostics().collect();
        let is_gateway = |table| table == "Logical_Router_Port";
        match (problem, found.as_slice()) {
            (None, []) => {}
            (Some(part), [one]) if is_gateway(one.table) && one.message.contains(part) => {}
            _ => panic!("{chassis}: {found:?}"),
        }
    }
}
