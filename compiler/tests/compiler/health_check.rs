//! Health checks: the node of an endpoint's port probes it, and an endpoint that is offline gets no
//! connections.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use uuid::Uuid;
use weft_compiler::health_check::HealthCheck;
use weft_compiler::{NodeState, Options};
use weft_schema::health_check::set_offline;
use weft_schema::nb::LoadBalancerHealthCheck;

use crate::network::{Network, dump, node_name};

/// Returns a service with a health check, on the switch of its two endpoints. Each endpoint is on a
/// node of its own.
fn network() -> (Network, Uuid) {
    let mut network = Network::default();
    (1..=2).for_each(|node| network.node(node));
    let (router, switch) = (network.router("r"), network.switch("s"));
    network.join(router, switch, "0a:58:00:00:00:01", ["10.1.0.1/24"]);
    for node in 1..=2u8 {
        let addresses = format!("0a:58:0a:01:00:0{node} 10.1.0.1{node}");
        network.port(
            switch,
            &format!("p{node}"),
            &addresses,
            node.into(),
            node.into(),
        );
    }
    let vips = [("10.96.0.1:80", "10.1.0.11:80,10.1.0.12:80")];
    let balancer = network.balancer("web", "tcp", &vips);
    let check = Uuid::from_u128(77);
    let row = network.balancers.get_mut(&balancer).expect("just made");
    row.health_check = vec![check];
    row.options.insert("reject".to_owned(), "true".to_owned());
    // The first is probed from an address that no port has, the second from the router's address.
    row.ip_port_mappings = [("10.1.0.11", "p1:10.1.0.99"), ("10.1.0.12", "p2:10.1.0.1")]
        .map(|(address, value)| (address.to_owned(), value.to_owned()))
        .into();
    let row = network.switches.get_mut(&switch).expect("just made");
    row.load_balancer = vec![balancer];
    let row = LoadBalancerHealthCheck {
        uuid: check,
        vip: "10.96.0.1:80".to_owned(),
        ..LoadBalancerHealthCheck::default()
    };
    network.health_checks = BTreeMap::from([(check, row)]);
    (network, check)
}

fn health_checks(state: &NodeState) -> Vec<HealthCheck> {
    let actions = state.flows().flat_map(|flow| flow.flow().actions);
    let userdata = actions.filter_map(|action| match action {
        openflow_rs::Action::Controller(controller) => Some(controller.userdata),
        _ => None,
    });
    userdata
        .filter_map(|userdata| HealthCheck::decode(&userdata))
        .collect()
}

#[test]
fn an_endpoint_is_probed_on_its_own_node_and_can_resolve_the_source() {
    let (network, _) = network();
    let compiler = network.compile();
    for (node, source) in [(1, "10.1.0.99"), (2, "10.1.0.1")] {
        let state = compiler.desired(&node_name(node)).expect("a node");
        let [check] = &health_checks(state)[..] else {
            panic!("{:?}", health_checks(state))
        };
        assert_eq!(check.endpoint.port, format!("p{node}"));
        assert_eq!(check.source.to_string(), source);
        assert_eq!(usize::from(check.ofport.get()), node);
        let text = dump(&compiler, &node_name(node));
        // The router answers for its own address, so only the other one needs a flow.
        let answers = text
            .lines()
            .filter(|line| line.contains("arp_tpa=10.1.0.99"));
        assert_eq!(answers.count(), 2 - node, "{text}");
    }
    assert_eq!(compiler.diagnostics().count(), 0);
}

#[test]
fn an_endpoint_that_is_offline_has_no_bucket() {
    let (mut network, check) = network();
    let mut compiler = network.compile();
    let endpoints = ["10.1.0.11:80", "10.1.0.12:80"];
    for count in [1, 2, 0] {
        let before = network.clone();
        let offline = endpoints[..count].iter();
        let offline = offline.map(|text| text.parse::<SocketAddr>().expect("an address"));
        let row = network.health_checks.get_mut(&check).expect("a row");
        set_offline(row, &offline.collect());
        let changes = network.changes_since(&before);
        changes
            .into_iter()
            .for_each(|change| compiler.apply(change));
        let compilation = compiler.compile();
        assert_eq!(
            compilation.statistics.units_compiled, 1,
            "only the load balancer is compiled"
        );
        let (whole, _) = network.compile_with(Options::default());
        for node in 1..=2 {
            let text = dump(&compiler, &node_name(node));
            assert_eq!(text, dump(&whole, &node_name(node)));
            let online = endpoints.iter().filter(|endpoint| {
                let bucket = format!("nat(dst={endpoint})");
                text.contains(&bucket)
            });
            assert_eq!(online.count(), 2 - count, "{text}");
        }
    }
}

#[test]
fn a_port_that_does_not_exist_is_reported() {
    let (mut network, _) = network();
    let balancer = network.balancers.values_mut().next().expect("one");
    let mapping = "p3:10.1.0.99".to_owned();
    balancer
        .ip_port_mappings
        .insert("10.1.0.11".to_owned(), mapping);
    let (compiler, _) = network.compile_with(Options::default());
    let messages: Vec<String> = compiler.diagnostics().map(ToString::to_string).collect();
    assert!(
        matches!(&messages[..], [message] if message.contains("there is no switch port \"p3\"")),
        "{messages:?}"
    );
}
