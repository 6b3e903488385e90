//! The flows of the [detour](super) that lead to and from each replica of a proxy.
//!
//! A replica that is not ready gets no new connections, but keeps its flows. So a rollout ends no
//! connection by itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use openflow_rs::{Action, Bucket, Field, Group, GroupType, Match, PortNo};
use uuid::Uuid;
use weft_schema::internal::held::PortGroup;
use weft_schema::internal::http::Direction;

use super::length;
use super::wire::{Leg, REPLICA, REPLICAS, TCP, direction_bit, tcp};
use crate::cells::cell::{self, Reader};
use crate::edge::holder::flow::Purpose;
use crate::network::model::Place;
use crate::network::node::NodeName;
use crate::network::unit::draft::{Draft, physical_flow, tunnel_address};
use crate::network::unit::entrance::as_sender;
use crate::output::logical_flow::{NodeSet, Scope};
use crate::output::lowering::resubmit;
use crate::output::physical::{forget_ingress_port, from_address, set_tunnel};
use crate::pipeline::stage::Stage;
use crate::pipeline::{GroupId, TableId, priority, table};
use crate::punts::proxy_report;
use crate::tunnel::vxlan::tunnel_with_purpose;

/// `users` are the nodes of the pods with rules.
pub(super) fn compile(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    direction: Direction,
    users: &NodeSet,
) {
    let [all, ready] = [direction.replicas(), direction.ready_replicas()]
        .map(|name| group_named(reader, name).map_or_else(Vec::new, |it| it.ports.to_vec()));
    let mut buckets = Vec::new();
    for (number, port) in numbered(all) {
        let number = number | direction_bit(direction);
        let Some(place) = reader.read(cell::Place(port)).cloned() else {
            continue;
        };
        let to_it = (table::TO_PROXY, Match::new().exact(REPLICA, number));
        let purpose = vec![Action::set(Field::Metadata, 0u8), Purpose::ToProxy.set()];
        lead_to(reader, draft, (users, &place.node), to_it, &purpose);
        if let Some(mtu) = place.enforced_mtu {
            let here = Scope::At(place.node.clone());
            length::compile(&mut draft.physical_flows(&here), number, mtu);
        }
        if attach(reader, draft, (port, &place), number).is_some() && ready.contains(&port) {
            let choose = vec![Action::set(REPLICA, number), resubmit(table::CHOSEN)];
            buckets.push(Bucket {
                weight: 1,
                ..Bucket::new(number.into(), choose)
            });
        }
    }
    // Without a bucket, the group drops its packets.
    let group = Group {
        id: GroupId::proxy(direction).get(),
        kind: GroupType::Select,
        buckets,
        selection: None,
    };
    draft.group(&Scope::on(users.clone()), group);
}

fn group_named(reader: &mut Reader<'_>, name: &str) -> Option<Arc<PortGroup>> {
    let group = reader.first(cell::PortGroupsNamed(Arc::from(name)))?;
    reader.read(cell::PortGroupRow(group)).cloned()
}

/// Gives each port a number from 1 to [`REPLICAS`], exclusive. It follows from the port's UUID, so
/// it stays when other replicas come and go, unless two collide.
fn numbered(mut ports: Vec<Uuid>) -> BTreeMap<u16, Uuid> {
    ports.sort();
    let mut numbers = BTreeMap::new();
    for port in ports.into_iter().take(REPLICAS_MAX) {
        let [.., high, low] = *port.as_bytes();
        let first = u16::from_be_bytes([high, low]) % REPLICAS;
        let mut candidates = (first.max(1)..REPLICAS).chain(1..first);
        let free = candidates.find(|it| !numbers.contains_key(it));
        numbers.extend(free.map(|number| (number, port)));
    }
    numbers
}

/// Adds the flows that run `first` for the packets of a match, and bring them from the nodes
/// `senders` to the table `tunnel_in` of `node`.
pub(super) fn lead_to(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (senders, node): (&NodeSet, &NodeName),
    (table, matches): (TableId, Match),
    first: &[Action],
) {
    let Some(address) = tunnel_address(reader, node) else {
        return;
    };
    let far = [vec![set_tunnel(address)], tunnel_with_purpose(reader)].concat();
    for (scope, way) in [
        (Scope::all_but(senders.clone(), node.clone()), far),
        (Scope::At(node.clone()), vec![resubmit(table::TUNNEL_IN)]),
    ] {
        // The packet may have come from the tunnel.
        let actions = [first, &[forget_ingress_port()], &way].concat();
        let flow = physical_flow(table, priority::ENTRY, matches.clone(), actions);
        draft.physical(&scope, flow);
    }
}

/// Adds the flows of a replica's own node. `None` if its port has no MAC or no key.
fn attach(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (uuid, place): (Uuid, &Place),
    number: u16,
) -> Option<()> {
    let port = reader.read(cell::SwitchPort(uuid)).cloned()?;
    let mac = port.addresses.first()?.0;
    let mut as_any_pod = as_sender(reader, (port.switch, uuid), place)?;
    as_any_pod.push(resubmit(Stage::LsInCheckPortSec.table()));
    let (here, ofport) = (Scope::At(place.node.clone()), place.ofport.get());
    let mut add = draft.physical_flows(&here);
    let deliver = vec![
        Action::copy(Field::EthDst, Field::EthSrc),
        Action::set(Field::EthDst, mac.to_bits()),
        Action::Output(PortNo::from_u16(ofport)),
    ];
    let arrived = Purpose::ToProxy.matches().exact(REPLICA, number);
    add(table::TUNNEL_IN, priority::NO_DATAPATH, arrived, deliver);

    let mut classify =
        |priority, matches, actions| add(table::CLASSIFY, priority, matches, actions);
    for (report, actions) in proxy_report::flows(ofport) {
        classify(priority::PROXY_REPORT, report, actions);
    }
    let sent = Match::new().exact(Field::InPort, ofport);
    for (_, address) in port.ips() {
        let own = from_address(sent.clone(), address).exact(Field::IpProto, TCP);
        classify(priority::PROXY_ITSELF, own, as_any_pod.clone());
    }
    let back = |leg: Leg| {
        vec![
            Action::set(Field::EthDst, leg.mac()),
            Action::set(REPLICA, number),
            Purpose::FromProxy.set(),
            resubmit(table::TO_POD),
        ]
    };
    for segment in tcp(&sent) {
        let second = segment.clone().exact(Field::EthDst, Leg::Second.mac());
        classify(priority::PROXY_REQUEST, second, back(Leg::Second));
        classify(priority::PROXY_REPLY, segment, back(Leg::First));
    }
    Some(())
}

/// Most replicas of one direction. Open vSwitch selects among more buckets only in its slow path.
const REPLICAS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_whose_uuids_end_alike_get_different_numbers_and_none_gets_0() {
        let ports = [0x1_0000, 0x2_0000, 0x1_3fff, 0x2_3fff].map(Uuid::from_u128);
        let numbers = Vec::from_iter(numbered(ports.to_vec()));
        let expected = [(1, 0), (2, 1), (3, 3), (0x3fff, 2)].map(|it| (it.0, ports[it.1]));
        assert_eq!(numbers, expected);
    }
}
