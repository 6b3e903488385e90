//! Endpoints as buckets of select groups.
//!
//! | endpoints | chosen by |
//! | --- | --- |
//! | 1 | nothing: the hash covers only the destination, which all connections share |
//! | 2 to 256 | the datapath's hash of the 5-tuple, see [`slots`] |
//! | more, or the row names fields | Open vSwitch's hash of the fields, a datapath flow for each connection |
//!
//! For the last kind, Open vSwitch hashes the packet's fields together with each bucket's ID, and takes the highest result. So an additional bucket moves
//! only its own share of new connections. An ID follows from the endpoint alone, unless two endpoints of a group would have the same.
//!
//! Many endpoints are divided by hash into a power of two of groups, and a group above them chooses one. All of these have the same weight. A weight
//! multiplies the hash, which favours heavier buckets by more than their weight. The datapath's hash cannot serve two levels: both would use the same bits.
//!
//! Invariant: buckets follow from the set of endpoints.
//! Must not: create a group with more buckets than a dump can contain.

use std::collections::BTreeMap;

use openflow_rs::{
    Action as OfAction, Bucket, CtFlush, CtTuple, Field, Group, GroupType, Selection,
    SelectionField,
};
use uuid::Uuid;
use weft_expr::{Backend, HashField, Part, Symbol};

use super::slots;
use crate::balancer::model::{Balancer, BalancerGroups, Protocol, Vip};
use crate::cell::{self, Reader};
use crate::key_table::{KeyTable, first_choice};
use crate::logical_flow::Scope;
use crate::lowering::{resubmit, translate};
use crate::pipeline::{GroupId, Stage, register, table};
use crate::unit::draft::Draft;

/// Adds the groups of a virtual address. Returns the one that chooses, or `None` if there are no numbers left.
pub(super) fn add(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    groups: BalancerGroups,
    endpoints: &[Backend],
    choice: &Choice,
    scope: &Scope,
) -> Option<GroupId> {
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
            let group = select(id, below, choice.by_fields(endpoints.len()));
            draft.balancer_group(scope, group, ends_with_endpoint(groups.vip()));
            let bucket = u32::try_from(part).map_or(u32::MAX, |part| part + 1);
            buckets.push(Bucket::new(bucket, vec![OfAction::Group(id.get())]));
        }
    }
    let group = match parts == 0 && choice.is_by_datapath(buckets.len()) {
        true => select(top, slots::distribute(buckets), Method::Datapath),
        false => {
            let method = choice.by_fields(buckets.len());
            select(top, buckets, method)
        }
    };
    draft.balancer_group(scope, group, ends_with_endpoint(groups.vip()));
    Some(top)
}

/// Selects the connections to delete from conntrack when an endpoint is removed. `None` for TCP, because its clients notice the removal. For an address
/// without a port, these are the UDP connections.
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
    /// Fields that are hashed, if Open vSwitch hashes fields.
    fields: Vec<Field>,
    /// True if they decide, and not the datapath's hash.
    is_by_fields: bool,
    /// The field of the virtual address.
    destination: Field,
    /// Parts of `ct_mark` that are set.
    marks: &'static [Part],
    /// True if the clients of endpoints are remembered.
    is_remembered: bool,
}

impl Choice {
    pub(super) fn new(vip: Vip, balancer: &Balancer) -> Choice {
        let is_remembered = balancer.affinity.is_some();
        // Connections that follow the first one at once may pass before the switch knows the client's endpoint. So they must choose the same one.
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
            destination: match vip.address.is_ipv4() {
                true => Field::Ipv4Dst,
                false => Field::Ipv6Dst,
            },
            marks: marks(balancer),
            is_remembered: false,
        }
    }

    /// Returns whether the datapath's hash chooses among this number of buckets.
    const fn is_by_datapath(&self, buckets: usize) -> bool {
        !self.is_by_fields && buckets > 1
    }

    /// The method that hashes fields. A single bucket needs none, and each hashed field multiplies the flows of the datapath.
    fn by_fields(&self, buckets: usize) -> Method<'_> {
        match buckets {
            1 => Method::Fields(std::slice::from_ref(&self.destination)),
            _ => Method::Fields(&self.fields),
        }
    }
}

/// How a select group chooses a bucket.
enum Method<'a> {
    /// By the datapath's hash of the 5-tuple.
    Datapath,
    /// By a hash of these fields.
    Fields(&'a [Field]),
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

/// The fields that are hashed: `wanted`, or if it is empty those that distinguish connections.
fn selection(vip: Vip, wanted: &[HashField]) -> Vec<Field> {
    let (source, destination) = match vip.address.is_ipv4() {
        true => (Field::Ipv4Src, Field::Ipv4Dst),
        false => (Field::Ipv6Src, Field::Ipv6Dst),
    };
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

fn select(id: GroupId, buckets: Vec<Bucket>, method: Method<'_>) -> Group {
    let field = |field: &Field| SelectionField {
        field: *field,
        mask: field.all_ones(),
    };
    let selection = match method {
        Method::Datapath => Selection {
            method: "dp_hash".to_owned(),
            parameter: 0,
            fields: Vec::new(),
        },
        Method::Fields(fields) => Selection {
            method: "hash".to_owned(),
            // Hashed too, so that a group and those below it choose differently.
            parameter: u64::from(id.get()),
            fields: fields.iter().map(field).collect(),
        },
    };
    Group {
        id: id.get(),
        kind: GroupType::Select,
        buckets,
        selection: Some(selection),
    }
}

/// Divides endpoints into groups by hash. There is one group if `parts` is 0. If a group is full, the next one takes the endpoint.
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
    translate(endpoint, marks, stage.following().unwrap_or(stage).table())
}

/// Buckets for connections that are new in a stage. `numbers`: the endpoints with remembered clients.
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

/// Actions of a bucket if clients keep their endpoint: the switch learns a flow with the endpoint's number.
fn remember(number: u32) -> Vec<OfAction> {
    vec![
        OfAction::set(Field::Reg(register::ENDPOINT), number),
        resubmit(table::LEARN),
    ]
}

/// A number for each endpoint. It follows from the endpoint alone, unless two endpoints would get the same.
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
    let address = match endpoint.address {
        std::net::IpAddr::V4(address) => u128::from(address.to_bits()),
        std::net::IpAddr::V6(address) => address.to_bits(),
    };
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
