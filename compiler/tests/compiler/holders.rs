//! Groups of candidates for addresses: the watches between nodes, their cost, and bad rows.

use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::internal::{Directive, Update, Uplinks, apply_update, take_holder_changes};
use weft_compiler::{Compiler, NodeName};
use weft_schema::internal::holder::ROUTED_ADDRESSES;
use weft_schema::nb::{HaChassis, HaChassisGroup};
use weft_schema::{RowId, keys};

use crate::network::{Network, directives, dump, node_name};

const NODES: usize = 5;
const CONNECTED: &str = "192.0.2.0/24 02:00:00:00:00:01 connected";

/// Returns nodes with a host each.
fn hosts() -> Network {
    let mut network = Network::default();
    let switch = network.switch("join");
    for number in 1..=NODES {
        network.node(number);
        let addresses = format!("0a:58:64:40:00:0{number} 100.64.0.{number}");
        let port = network.port(switch, &format!("host{number}"), &addresses, number, 1);
        let row = network.ports.get_mut(&port).expect("just added");
        row.options.insert(keys::HOST.into(), "true".into());
    }
    network
}

/// Adds or replaces a group. Its nodes are in the order of preference.
pub(crate) fn group(network: &mut Network, name: &str, addresses: &str, nodes: &[usize]) -> Uuid {
    let uuid = RowId::<HaChassisGroup>::derived(name).uuid();
    let members = nodes
        .iter()
        .rev()
        .zip(1..)
        .map(|(node, priority)| HaChassis {
            uuid: RowId::<HaChassis>::derived(&format!("{name}/{node}")).uuid(),
            chassis_name: node_name(*node).to_string(),
            priority,
            ..HaChassis::default()
        });
    let members = Vec::from_iter(members);
    let row = HaChassisGroup {
        uuid,
        name: name.to_owned(),
        ha_chassis: members.iter().map(|it| it.uuid).collect(),
        external_ids: [(keys::ADDRESSES.to_owned(), addresses.to_owned())].into(),
    };
    network
        .ha_chassis
        .extend(members.into_iter().map(|it| (it.uuid, it)));
    network.ha_chassis_groups.insert(uuid, row);
    uuid
}

fn compile(network: &Network) -> Compiler {
    let mut compiler = network.compile();
    for number in 1..=NODES {
        set_uplinks(&mut compiler, number, Uplinks::parse(CONNECTED));
    }
    compiler
}

fn set_uplinks(compiler: &mut Compiler, node: usize, uplinks: Option<Uplinks>) {
    apply_update(compiler, Update::Uplinks(node_name(node), uplinks));
    compiler.compile();
}

/// Applies the difference between two networks. Returns the nodes that it touches.
fn change(compiler: &mut Compiler, before: &Network, after: &Network) -> Vec<NodeName> {
    let inputs = after.changes_since(before).into_iter();
    inputs.for_each(|input| compiler.apply(input));
    compiler.compile().changed.into_keys().collect()
}

fn candidates(compiler: &mut Compiler, group: Uuid) -> Vec<NodeName> {
    let resolved = take_holder_changes(compiler).groups.remove(&group);
    let resolved = resolved.expect("it has changed").expect("it exists");
    Arc::unwrap_or_clone(resolved).candidates
}

fn messages(compiler: &Compiler) -> String {
    Vec::from_iter(compiler.diagnostics().map(ToString::to_string)).join("\n")
}

fn size(compiler: &Compiler, node: usize) -> usize {
    dump(compiler, &node_name(node)).lines().count()
}

#[test]
fn a_routed_address_costs_only_watches_and_may_be_held_too() {
    let mut network = hosts();
    let empty = size(&compile(&network), 1);
    let routed = group(&mut network, "a", "192.0.2.7", &[1, 2, 3]);
    let row = network.ha_chassis_groups.get_mut(&routed);
    row.expect("just added").external_ids = [(ROUTED_ADDRESSES.into(), "192.0.2.7".into())].into();
    let held = group(&mut network, "b", "192.0.2.7", &[4]);
    let mut compiler = compile(&network);
    let (gateway, watches) = (4, 2 * 2);
    assert_eq!(size(&compiler, 1), empty + gateway + watches);
    assert_eq!(messages(&compiler), "");
    let groups = take_holder_changes(&mut compiler).groups;
    let counts = [routed, held].map(|it| groups[&it].as_ref().map(|it| it.candidates.len()));
    assert_eq!(counts, [Some(3), Some(1)]);
}

#[test]
fn an_address_costs_its_candidates_three_flows_and_a_group_and_other_nodes_nothing() {
    let none = hosts();
    let mut compiler = compile(&none);
    let (empty, mut one) = (size(&compiler, 1), none.clone());
    group(&mut one, "a", "192.0.2.7", &[1, 2, 3]);
    assert_eq!(change(&mut compiler, &none, &one), [1, 2, 3].map(node_name));
    let (address, gateway, watches) = (4, 4, 2 * 2);
    assert_eq!(size(&compiler, 1), empty + address + gateway + watches);
    let changes = take_holder_changes(&mut compiler);
    assert_eq!(
        Vec::from_iter(changes.watches.keys().cloned()),
        [1, 2, 3].map(node_name)
    );
    let of_first = changes.watches[&node_name(1)].as_ref().expect("watches");
    let runs_bfd = Vec::from_iter(of_first.values().map(|it| it.interval.is_some()));
    assert_eq!(runs_bfd, [false, true, true]);

    let mut two = one.clone();
    group(&mut two, "b", "192.0.2.8", &[2, 1]);
    assert_eq!(change(&mut compiler, &one, &two), [1, 2].map(node_name));
    assert_eq!(size(&compiler, 1), empty + 2 * address + gateway + watches);
    assert!(take_holder_changes(&mut compiler).watches.is_empty());
    for number in 1..=NODES {
        let node = node_name(number);
        assert_eq!(dump(&compiler, &node), dump(&compile(&two), &node));
    }

    change(&mut compiler, &two, &none);
    assert_eq!(size(&compiler, 1), empty);
    let gone = take_holder_changes(&mut compiler).watches;
    assert_eq!(Vec::from_iter(gone.into_values()), [None, None, None]);
}

#[test]
fn a_candidate_announces_when_the_watch_of_a_preferred_one_changes() {
    let mut network = hosts();
    group(&mut network, "a", "192.0.2.7", &[3, 1, 2]);
    let mut compiler = compile(&network);
    let watches = take_holder_changes(&mut compiler).watches;
    let watches = watches[&node_name(2)].as_ref().expect("watches");
    let port = |node| watches[&node_name(node)].port();
    for (node, expected) in [(3, vec![]), (1, vec![port(3)]), (2, vec![port(3), port(1)])] {
        let held = directives(&compiler, node).filter_map(|it| match it {
            Directive::Hold(it) => Some(it),
            _ => None,
        });
        assert_eq!(Vec::from_iter(held.map(|it| it.preferred)), [expected]);
    }
}

#[test]
fn a_node_without_the_network_is_skipped_and_one_that_has_not_reported_is_not() {
    let mut network = hosts();
    let row = group(&mut network, "a", "192.0.2.7", &[1, 2, 9]);
    let mut compiler = compile(&network);
    assert_eq!(candidates(&mut compiler, row), [1, 2].map(node_name));
    let routed = Uplinks::parse("192.0.2.0/24 02:00:00:00:00:01 routed");
    for (uplinks, reason) in [(None, "--external-cidr"), (routed.clone(), "no interface")] {
        set_uplinks(&mut compiler, 1, uplinks);
        assert_eq!(candidates(&mut compiler, row), [node_name(2)]);
        let messages = messages(&compiler);
        assert!(messages.contains("n1 cannot hold 192.0.2.7"), "{messages}");
        assert!(messages.contains(reason), "{messages}");
        set_uplinks(&mut compiler, 1, Some(Uplinks::Unknown));
        assert_eq!(candidates(&mut compiler, row), [1, 2].map(node_name));
    }
    // The clients are in the subnet, although only nodes outside the group have it.
    set_uplinks(&mut compiler, 1, routed.clone());
    set_uplinks(&mut compiler, 2, routed.clone());
    assert_eq!(candidates(&mut compiler, row), []);
    // If no node has the subnet, a router must take the pool to be on the nodes' link.
    (3..=NODES).for_each(|node| set_uplinks(&mut compiler, node, routed.clone()));
    assert_eq!(candidates(&mut compiler, row), [1, 2].map(node_name));
    assert_eq!(messages(&compiler), "");
}

#[test]
fn bad_addresses_are_reported_and_harm_no_other() {
    let mut network = hosts();
    group(&mut network, "a", "192.0.2.7 224.0.0.1 web 192.0.2.8", &[1]);
    let row = group(&mut network, "b", "192.0.2.7,192.0.2.9", &[2]);
    let ids = &mut network
        .ha_chassis_groups
        .get_mut(&row)
        .expect("a row")
        .external_ids;
    ids.insert("weft-watch-interval".into(), "1".into());
    let mut compiler = compile(&network);
    let messages = messages(&compiler);
    for part in [
        "\"224.0.0.1\" is ignored",
        "\"web\" is ignored",
        "has 192.0.2.7 too",
        "50 to 10000",
    ] {
        assert!(messages.contains(part), "{part} is not in {messages}");
    }
    let groups = take_holder_changes(&mut compiler)
        .groups
        .into_values()
        .flatten();
    let mut held = Vec::from_iter(groups.flat_map(|it| it.addresses.clone()));
    held.sort();
    assert_eq!(
        held,
        [7, 8, 9].map(|host| std::net::IpAddr::from([192, 0, 2, host]))
    );
}
