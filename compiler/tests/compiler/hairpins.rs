//! Connections that a load balancer returns to their sender.

use weft_compiler::interpret::Connections;

use crate::balancers::{both_paths, group, packet, pods, send, service, side};

#[test]
fn a_port_reaches_itself_through_a_service() {
    for hairpin in [None, Some("169.254.77.4 fd69:77::4")] {
        let (mut network, balancers) = service();
        if let Some(hairpin) = hairpin {
            for balancer in balancers {
                let row = network.balancers.get_mut(&balancer).expect("a row");
                let (key, value) = ("hairpin_snat_ip".to_owned(), hairpin.to_owned());
                row.options.insert(key, value);
            }
        }
        for options in both_paths() {
            let (compiler, _) = network.compile_with(options);
            let families = [
                ("10.1.0.9", "10.96.0.1", "169.254.77.4"),
                ("fd00:1::9", "fd96::1", "fd69:77::4"),
            ];
            for (own, service, source) in families {
                let source = hairpin.map_or(service, |_| source);
                let to_service = packet((1, 9), 6, side(own, 1234), side(service, 80));
                let (found, known) = send(&compiler, "a1", &to_service, Connections::default());
                let [own, source, service] = [own, source, service].map(|text| side(text, 0).0);
                let socket = |address, port| std::net::SocketAddr::new(address, port);
                let itself = format!("a1: {} > {}", socket(source, 1234), socket(own, 8080));
                assert!(found.contains(&itself), "{found:?}");
                assert_eq!(found.len(), 2, "{found:?}");
                let answer = packet((1, 9), 6, (own, 8080), (source, 1234));
                let (found, _) = send(&compiler, "a1", &answer, known);
                let expected = format!("a1: {} > {}", socket(service, 80), socket(own, 1234));
                assert_eq!(found, [expected].into());
            }
        }
    }
}

#[test]
fn a_port_reaches_its_second_address_from_the_first_unless_another_port_may_have_it() {
    let mut network = pods();
    let balancer = network.balancer("svc", "tcp", &[("10.96.0.1:80", "10.1.0.10:8080")]);
    group(&mut network, &[balancer]);
    let request = packet((1, 9), 6, side("10.1.0.9", 5000), side("10.96.0.1", 80));
    let mut allow = |name: &str| {
        let row = network
            .ports
            .values_mut()
            .find(|it| it.name == name)
            .expect("a port");
        row.port_security = row
            .addresses
            .iter()
            .map(|it| format!("{it} 10.1.0.10"))
            .collect();
        network.compile()
    };
    let compiler = allow("a1");
    let (found, known) = send(&compiler, "a1", &request, Connections::default());
    assert_eq!(
        Vec::from_iter(found),
        ["a1: 10.96.0.1:5000 > 10.1.0.10:8080"]
    );
    let reply = packet((1, 9), 6, side("10.1.0.10", 8080), side("10.96.0.1", 5000));
    let (found, _) = send(&compiler, "a1", &reply, known);
    assert_eq!(Vec::from_iter(found), ["a1: 10.96.0.1:80 > 10.1.0.9:5000"]);
    let (found, _) = send(&allow("a2"), "a1", &request, Connections::default());
    assert!(
        found.is_empty(),
        "the router has to ask for the address: {found:?}"
    );
}
