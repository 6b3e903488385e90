//! The OpenFlow groups that select an endpoint for a new connection. Each endpoint is a *bucket*,
//! whose action commits the connection and translates its destination.
//!
//! | endpoints | selected by |
//! | --- | --- |
//! | 1 | nothing: the group is indirect |
//! | 2 to 256 | the datapath's hash of the 5-tuple, see [`slots`] |
//! | more, or the row names fields | `ovs-vswitchd`'s hash of fields, once for each connection |
//!
//! `ovs-vswitchd` hashes the fields together with each bucket's ID, and takes the highest result.
//! An ID follows from its endpoint alone, unless two collide. So a new endpoint takes only its own
//! share of connections from the others.
//!
//! More than 256 endpoints are divided by hash into a power of two of groups, and a group above
//! them selects one. Its buckets have equal weights, although the groups differ in size: a weight
//! multiplies the hash, which favours a heavy bucket far more than its size justifies. The
//! datapath's hash cannot serve two levels, because both would use the same bits.
//!
//! Invariant: the same endpoints give the same buckets, in whatever order they came.
//! Must not: create a group with more buckets than fit into one message of a dump.

use std::collections::BTreeMap;
use std::sync::Arc;

use openflow_rs::{
    Action as OfAction, Bucket, CtFlush, CtTuple, Field, Group, GroupType, Selection,
    SelectionField,
};
use uuid::Uuid;
use weft_expr::{Action, Backend, HashField, Part, Symbol};

use super::slots;
use crate::cells::cell::{self, Reader};
use crate::cells::key_table::{KeyTable, first_choice};
use crate::network::unit::draft::Draft;
use crate::output::logical_flow::Scope;
use crate::output::lowering::{resubmit, translate};
use crate::output::physical::{address_bits, ip_fields};
use crate::pipeline::stage::Stage;
use crate::pipeline::{GroupId, register, table};
use crate::service::balancer::model::{Balancer, BalancerGroups, Protocol, Vip};

/// Adds the groups of a virtual address, and returns the one that flows use. `None` if there are no
/// endpoints, or no group numbers are left.
pub(super) fn add(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    groups: BalancerGroups,
    endpoints: &[Backend],
    choice: &Choice,
    scope: &Scope,
) -> Option<GroupId> {
    if endpoints.is_empty() {
        return None;
    }
    let numbers = match choice.is_remembered {
        true => endpoints.iter().copied().zip(ids(endpoints)).collect(),
        false => BTreeMap::new(),
    };
    let top = number(reader, groups, 0)?;
    let parts = BalancerGroups::parts(endpoints.len());
    let mut buckets = Vec::new();
    for (part, endpoints) in share_out(endpoints, parts).into_iter().enumerate() {
        if parts == 0 {
            buckets = buckets_of(&endpoints, choice, &numbers, groups.stage());
        } else if !endpoints.is_empty() {
            let id = number(reader, groups, part + 1)?;
            let below = buckets_of(&endpoints, choice, &numbers, groups.stage());
            let group = by_fields(id, below, &choice.fields);
            draft.balancer_group(scope, group, ends_with_endpoint(groups.vip()));
            let bucket = u32::try_from(part).map_or(u32::MAX, |part| part + 1);
            buckets.push(Bucket::new(bucket, vec![OfAction::Group(id.get())]));
        }
    }
    let group = match parts == 0 && !choice.is_by_fields && buckets.len() > 1 {
        true => by_datapath(top, buckets, groups.vip()),
        false => by_fields(top, buckets, &choice.fields),
    };
    draft.balancer_group(scope, group, ends_with_endpoint(groups.vip()));
    Some(top)
}

/// Returns the logical action that stands for such a group.
pub(super) fn action(balancer: &Balancer, endpoints: &Arc<[Backend]>) -> Action {
    Action::CtLbTo {
        backends: Arc::clone(endpoints),
        fields: balancer.fields.clone(),
        skips_snat: balancer.skips_snat,
    }
}

/// Returns the connections that the controller deletes when their endpoint is removed. `None` for
/// TCP, whose clients notice the removal. For an address without a port, these are the UDP ones.
fn ends_with_endpoint(vip: Vip) -> Option<CtFlush> {
    let protocol = match vip.port {
        Some((Protocol::Tcp, _)) => return None,
        Some((Protocol::Sctp, _)) => SCTP,
        Some((Protocol::Udp, _)) | None => UDP,
    };
    let original = CtTuple {
        destination: Some(vip.address),
        destination_port: vip.port.map(|(_, port)| port),
        ..CtTuple::default()
    };
    Some(CtFlush {
        protocol,
        original,
        ..CtFlush::default()
    })
}

/// The way in which endpoints are chosen, and the marks of their connections.
pub(super) struct Choice {
    /// The fields that `ovs-vswitchd` hashes, if it selects.
    fields: Vec<Field>,
    /// True if it always selects. Otherwise it does only among more than 256 endpoints.
    is_by_fields: bool,
    /// Parts of `ct_mark` that are set.
    marks: &'static [Part],
    /// True if the switch remembers the endpoint of each client (affinity).
    is_remembered: bool,
}

impl Choice {
    pub(super) fn new(vip: Vip, balancer: &Balancer) -> Choice {
        let is_remembered = balancer.affinity.is_some();
        // A client's second connection may pass before the switch has learned the endpoint of the
        // first. A hash of the client's address gives both the same one.
        let by_client = [HashField::IpSrc];
        let fields = match is_remembered && balancer.fields.is_empty() {
            true => &by_client[..],
            false => &balancer.fields,
        };
        Choice {
            is_remembered,
            ..Choice::by(vip, balancer, fields)
        }
    }

    /// The choice for clients that do not keep their endpoint.
    pub(super) fn without_affinity(vip: Vip, balancer: &Balancer) -> Choice {
        Choice::by(vip, balancer, &balancer.fields)
    }

    /// The choice by these fields. Without any, the datapath's hash decides.
    fn by(vip: Vip, balancer: &Balancer, fields: &[HashField]) -> Choice {
        Choice {
            fields: selection(vip, fields),
            is_by_fields: !fields.is_empty(),
            marks: marks(balancer),
            is_remembered: false,
        }
    }
}

/// Parts of `ct_mark` that are set for connections to a load balancer.
pub(super) const fn marks(balancer: &Balancer) -> &'static [Part] {
    const TRANSLATED: &[Part] = &[Symbol::CtNatted.whole()];
    const KEPT: &[Part] = &[Symbol::CtNatted.whole(), Symbol::CtSkipSnat.whole()];
    match balancer.skips_snat {
        true => KEPT,
        false => TRANSLATED,
    }
}

/// Returns the fields to hash: `wanted`, or if that is empty, those that distinguish connections.
fn selection(vip: Vip, wanted: &[HashField]) -> Vec<Field> {
    let [source, destination] = ip_fields(vip.address);
    let ports = [
        (Protocol::Tcp, [Field::TcpSrc, Field::TcpDst]),
        (Protocol::Udp, [Field::UdpSrc, Field::UdpDst]),
        (Protocol::Sctp, [Field::SctpSrc, Field::SctpDst]),
    ];
    if wanted.is_empty() {
        let protocol = vip.port.map(|(protocol, _)| protocol);
        let is_wanted = |known: Protocol| protocol.is_none_or(|protocol| protocol == known);
        let mut fields = vec![source, destination];
        fields.extend(protocol.is_none().then_some(Field::IpProto));
        let ports = ports.into_iter().filter(|(known, _)| is_wanted(*known));
        fields.extend(ports.flat_map(|(_, ports)| ports));
        return fields;
    }
    let field = |field: &HashField| match field {
        HashField::EthSrc => Field::EthSrc,
        HashField::EthDst => Field::EthDst,
        HashField::IpSrc => source,
        HashField::IpDst => destination,
        HashField::TcpSrc => Field::TcpSrc,
        HashField::TcpDst => Field::TcpDst,
        HashField::UdpSrc => Field::UdpSrc,
        HashField::UdpDst => Field::UdpDst,
        HashField::SctpSrc => Field::SctpSrc,
        HashField::SctpDst => Field::SctpDst,
    };
    wanted.iter().map(field).collect()
}

fn number(reader: &mut Reader<'_>, groups: BalancerGroups, part: usize) -> Option<GroupId> {
    let key = cell::GroupNumber(groups.identity(part));
    let number = reader.read(key).copied();
    number.and_then(GroupId::balancer)
}

/// Returns a group that selects by the datapath's hash.
fn by_datapath(id: GroupId, buckets: Vec<Bucket>, vip: Vip) -> Group {
    // A group that names no method is 40 bytes shorter. Open vSwitch then uses the datapath's hash
    // too, but with fewer slots, and in userspace without the ports of UDP.
    let is_tcp = matches!(vip.port, Some((Protocol::Tcp, _)));
    let is_default = is_tcp && slots::count(buckets.len()) <= slots::WITHOUT_METHOD;
    Group {
        id: id.get(),
        kind: GroupType::Select,
        buckets: slots::distribute(buckets),
        selection: (!is_default).then(|| Selection {
            method: "dp_hash".to_owned(),
            parameter: 0,
            fields: Vec::new(),
        }),
    }
}

/// Returns a group that selects by a hash of fields. A single bucket needs no hash, which would
/// cost a datapath flow for each value of the fields.
fn by_fields(id: GroupId, buckets: Vec<Bucket>, fields: &[Field]) -> Group {
    let field = |field: &Field| SelectionField {
        field: *field,
        mask: field.all_ones(),
    };
    let selection = Selection {
        method: "hash".to_owned(),
        // Hashed too, so that a group and those below it select independently.
        parameter: u64::from(id.get()),
        fields: fields.iter().map(field).collect(),
    };
    let (kind, selection) = match buckets.len() {
        1 => (GroupType::Indirect, None),
        _ => (GroupType::Select, Some(selection)),
    };
    Group {
        id: id.get(),
        kind,
        buckets,
        selection,
    }
}

/// Divides endpoints into groups by hash. There is one group if `parts` is 0. If a group is full,
/// the next one takes the endpoint.
fn share_out(endpoints: &[Backend], parts: usize) -> Vec<Vec<Backend>> {
    let Ok(count) = u32::try_from(parts.max(1)) else {
        return Vec::new();
    };
    let mut shares = vec![Vec::new(); parts.max(1)];
    for endpoint in endpoints {
        let choice = first_choice(part_name(*endpoint), count) - 1;
        let choice = usize::try_from(choice).unwrap_or(0);
        let places = (choice..shares.len()).chain(0..choice);
        let free = places
            .into_iter()
            .find(|place| shares[*place].len() < BalancerGroups::BUCKETS);
        shares[free.unwrap_or(choice)].push(*endpoint);
    }
    shares
}

/// Sends the connection to an endpoint, and continues after the stage.
pub(super) fn to_endpoint(endpoint: Backend, marks: &[Part], stage: Stage) -> OfAction {
    translate(endpoint, marks, stage.next_table())
}

/// Returns a bucket for each endpoint. With affinity, `numbers` has the number of each endpoint.
fn buckets_of(
    endpoints: &[Backend],
    choice: &Choice,
    numbers: &BTreeMap<Backend, u32>,
    stage: Stage,
) -> Vec<Bucket> {
    let ids = ids(endpoints);
    let buckets = endpoints.iter().zip(ids).map(|(endpoint, id)| {
        let actions = match numbers.get(endpoint) {
            Some(number) => remember(*number),
            None => vec![to_endpoint(*endpoint, choice.marks, stage)],
        };
        Bucket::new(id, actions)
    });
    buckets.collect()
}

/// Returns the actions of a bucket with affinity: the switch learns a flow with the endpoint's
/// number.
fn remember(number: u32) -> Vec<OfAction> {
    vec![
        OfAction::set(Field::Reg(register::ENDPOINT), number),
        resubmit(table::LEARN),
    ]
}

/// Returns a number for each endpoint. It follows from the endpoint alone, unless two collide.
pub(super) fn ids(endpoints: &[Backend]) -> Vec<u32> {
    let names: Vec<Uuid> = endpoints.iter().map(|endpoint| name(*endpoint)).collect();
    let mut table = KeyTable::new(IDS);
    let mut ids = std::collections::BTreeMap::new();
    for name in &names {
        ids.extend(table.change(*name, true));
    }
    let id = |name: &Uuid| ids.get(name).copied().flatten();
    names.iter().map(|name| id(name).unwrap_or(IDS)).collect()
}

/// The UUID from which an endpoint's number is derived.
fn name(endpoint: Backend) -> Uuid {
    let address = address_bits(endpoint.address);
    let port = u128::from(endpoint.port.unwrap_or(0));
    Uuid::from_u128(address ^ (port << 80))
}

/// The UUID from which an endpoint's group is derived. It differs from that of its number.
fn part_name(endpoint: Backend) -> Uuid {
    Uuid::from_u128(!name(endpoint).as_u128())
}

/// Highest bucket ID. Those above have special meanings.
const IDS: u32 = 0xffff_ff00;
/// IP protocols.
const UDP: u8 = 17;
const SCTP: u8 = 132;

#[cfg(test)]
mod tests;
