//! A port that migrates from n1 to n2: who gets its packets, what that costs, and bad options.

use weft_compiler::internal::{Update, apply_update};
use weft_compiler::interpret::{Event, Outlet, interpret};
use weft_compiler::{Binding, Compiler, Ofport, Options};
use weft_expr::{Mac, Packet, Symbol};

use crate::dhcp::{messages, vm};
use crate::network::{Network, dump, node_name};
use crate::policies::follow;

/// The port `vm` on n1, and a port on each node of its own switch and of another one.
fn network(mac: &str) -> Network {
    let mut network = Network::default();
    (1..=3).for_each(|number| network.node(number));
    let router = network.router("r");
    for (subnet, name) in ["lan", "far"].into_iter().enumerate() {
        let switch = network.switch(name);
        let gateway = format!("10.0.{subnet}.1/24");
        network.join(router, switch, ROUTER, [&gateway]);
        for node in 1..=3 {
            let addresses = format!("0a:58:0a:00:0{subnet}:1{node} 10.0.{subnet}.{}", 16 + node);
            let ofport = 1 + u16::from(name == "far");
            network.port(switch, &format!("{name}{node}"), &addresses, node, ofport);
        }
    }
    let lan = network.switch_named("lan");
    let port = network.port(lan, "vm", &format!("{mac} 10.0.0.9"), 1, 7);
    network.group("machines", &[port]);
    let rule = network.rule("to-lport", "outport == @machines && tcp", "drop");
    network.list_rule("machines", rule);
    network
}

fn request(network: &mut Network, nodes: &str, strategy: &str) {
    let options = [
        ("requested-chassis", nodes),
        ("activation-strategy", strategy),
    ];
    vm(network).options = options.map(|(key, it)| (key.into(), it.into())).into();
}

fn set_target(compiler: &mut Compiler, node: Option<usize>) {
    let binding = node.map(|node| Binding {
        node: node_name(node),
        ofport: Ofport::new(9).expect("in range"),
        enforced_mtu: None,
    });
    apply_update(compiler, Update::Target("vm".into(), binding));
    compiler.compile();
}

/// Returns the nodes on which `vm` receives a packet of a sender, once for each copy.
fn receivers(compiler: &Compiler, network: &Network, sender: &str, to: (&str, u8)) -> Vec<String> {
    let mut rows = network.ports.values();
    let row = rows.find(|it| it.name == sender).expect("a port");
    let addresses = row.addresses.first().expect("an address");
    let (mac, ip) = addresses.split_once(' ').expect("two words");
    let mut packet = Packet::default();
    packet.set(Symbol::EthSrc, mac.parse::<Mac>().expect("a MAC"));
    packet.set(Symbol::EthDst, to.0.parse::<Mac>().expect("a MAC"));
    packet.set(Symbol::EthType, 0x800u16);
    packet.set(
        Symbol::Ip4Src,
        ip.parse::<std::net::Ipv4Addr>().expect("IPv4"),
    );
    packet.set(Symbol::Ip4Dst, std::net::Ipv4Addr::new(10, 0, 0, 9));
    packet.set(Symbol::IpTtl, 64u8);
    packet.set(Symbol::IpProto, to.1);
    let view = compiler.view();
    let Some((switch, Outlet::Bound(node))) = view.find_port(sender) else {
        panic!("{sender} is not bound");
    };
    let outcome = interpret(&view, &node, switch, sender, &packet);
    let delivered = outcome.trace.iter().filter_map(|event| match event {
        Event::Delivered { node, port } if &**port == "vm" => Some(node.to_string()),
        _ => None,
    });
    let mut nodes = Vec::from_iter(delivered);
    nodes.sort();
    nodes
}

#[test]
fn each_open_interface_gets_one_copy_of_what_the_acls_allow() {
    for (mac, plain_path) in [(OWN, true), (OWN, false), (DERIVED, true)] {
        for (strategy, expected) in [("", &["n1", "n2"][..]), ("rarp", &["n1"])] {
            let mut network = network(mac);
            request(&mut network, "n1,n2", strategy);
            let options = Options {
                plain_path,
                ..Options::default()
            };
            let (mut compiler, _) = network.compile_with(options);
            set_target(&mut compiler, Some(2));
            assert_eq!(messages(&compiler), [""; 0]);
            for node in 1..=3 {
                for (switch, to) in [("lan", mac), ("lan", "ff:ff:ff:ff:ff:ff"), ("far", ROUTER)] {
                    let sender = format!("{switch}{node}");
                    let case = format!("{sender} to {to}, {mac} {plain_path} {strategy}");
                    let udp = receivers(&compiler, &network, &sender, (to, 17));
                    assert_eq!(udp, expected, "{case}");
                    let tcp = receivers(&compiler, &network, &sender, (to, 6));
                    assert_eq!(tcp, [""; 0], "{case}");
                }
            }
        }
    }
}

#[test]
fn a_migration_has_flows_only_while_both_interfaces_exist() {
    let before = network(OWN);
    let mut compiler = before.compile();
    let all = |compiler: &Compiler| [1, 2, 3].map(|node| dump(compiler, &node_name(node)));
    let without = all(&compiler);
    let mut migrating = before.clone();
    request(&mut migrating, "n1,n2", "garp,na");
    follow(&mut compiler, &before, &migrating);
    assert_eq!(all(&compiler), without);
    set_target(&mut compiler, Some(2));
    let learned = all(&compiler).map(|it| it.matches("learn(table=7").count());
    assert_eq!(learned, [0, 2, 0]);
    set_target(&mut compiler, None);
    assert_eq!(all(&compiler), without);
}

#[test]
fn a_third_node_and_an_unknown_strategy_are_reported() {
    let mut network = network(OWN);
    request(&mut network, "n1,n2,n3", "rarp,dhcp");
    let messages = messages(&network.compile()).join("\n");
    for part in [r#"cannot be on "n3""#, r#""dhcp" in activation-strategy"#] {
        assert!(messages.contains(part), "{messages}");
    }
}

#[test]
fn an_unknown_target_is_reported() {
    let mut network = network(OWN);
    request(&mut network, "n1,n9", "rarp");
    let messages = messages(&network.compile()).join("\n");
    assert!(messages.contains(r#"cannot migrate to "n9""#), "{messages}");
}

const ROUTER: &str = "0a:00:00:00:00:01";
const OWN: &str = "fa:16:3e:00:00:09";
const DERIVED: &str = "0a:58:0a:00:00:09";
