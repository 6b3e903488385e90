//! The flows of watches, and the groups that choose a holder.
//!
//! The *holder* of an address is the first live node among its *candidates*. A node that needs to
//! know it, a *user*, has a *watch* for each candidate: a port with BFD. The watched node is a
//! *gateway*.
//!
//! ```text
//!   user                                                    gateway
//!   port with BFD ─▶ its peer ─▶ classify ─▶ tunnel ──────▶ tunnel_in: one flow for all watchers
//!         ▲                                                     │
//!         └────── its peer ◀── tunnel_in ◀────── tunnel ◀───────┘
//! ```
//!
//! So the port talks BFD with itself, and is live only while the gateway is reachable, forwards,
//! and has its flows. A gateway's watch of itself runs no BFD, and is always live.
//!
//! A group has a bucket for each candidate, which watches that port. The first live bucket sets the
//! tunnel's destination to its candidate, and continues in the table `holder`. There the packet is
//! delivered if the destination is this node. Since a candidate is alive for itself, it passes
//! packets only to a preferred one, and no loop can form.
//!
//! All these packets have the datapath key 0, which no datapath has. Their egress port is a
//! [`Purpose`].

use std::net::IpAddr;

use openflow_rs::{Action, Bucket, Field, Group, GroupType, Match, PortNo};
use uuid::Uuid;

use crate::cells::cell::{self, Reader};
use crate::network::node::NodeName;
use crate::network::unit::draft::{Draft, tunnel_address};
use crate::output::logical_flow::Scope;
use crate::output::lowering::resubmit;
use crate::output::physical::{forget_ingress_port, set_tunnel, to_tunnel_address, tunnel_fields};
use crate::pipeline::{GroupId, TUNNEL_OFPORT, TableId, priority, register, table};
use crate::tunnel::vxlan::tunnel_with_purpose;

/// Why a packet with the datapath key 0 is on its way.
///
/// Must not: change a number, because nodes of two versions exchange them.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    /// A BFD packet on its way to the gateway. Its ingress port is the gateway's number.
    Watch = 1,
    /// The same packet on its way back.
    Returned = 2,
    /// A frame for the node's host. It is dropped unless this node is the holder.
    OnlyFromHolder = 3,
    /// An announcement, which the holder sends for any candidate.
    PassToHolder = 4,
    /// A packet of a port that leaves the cluster with an egress address.
    Egress = 5,
    /// A packet for a replica of the proxy. Its ingress port is the replica's number.
    ToProxy = 6,
    /// A packet from that replica.
    FromProxy = 7,
}

impl Purpose {
    /// Matches the packets with this purpose.
    pub(crate) fn matches(self) -> Match {
        let outside_datapaths = Match::new().exact(Field::Metadata, 0u8);
        outside_datapaths.exact(Field::Reg(register::OUTPORT), self as u8)
    }

    /// Returns the action that gives a packet this purpose.
    pub(crate) fn set(self) -> Action {
        Action::set(Field::Reg(register::OUTPORT), self as u8)
    }
}

/// Writes the flows with which `user` watches `gateway`. If both are one node, writes those that
/// every gateway has.
pub(crate) fn compile_watch(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    user: &NodeName,
    gateway: &NodeName,
) {
    let watch = reader.read(cell::Watch(gateway.clone())).copied();
    let Some((watch, address)) = watch.zip(tunnel_address(reader, gateway)) else {
        return;
    };
    let (here, tunnel) = (Scope::At(user.clone()), tunnel_with_purpose(reader));
    let mut add = draft.physical_flows(&here);
    if user == gateway {
        return serve(add, address, tunnel);
    }
    let number = Field::Reg(register::INPORT);
    let mut send = vec![Action::set(number, watch.number), Purpose::Watch.set()];
    send.push(set_tunnel(address));
    send.extend(tunnel);
    let sent = Match::new().exact(Field::InPort, watch.peer());
    add(table::CLASSIFY, priority::INGRESS_PORT, sent, send);
    let returned = Purpose::Returned.matches().exact(number, watch.number);
    let receive = vec![Action::Output(PortNo::from_u16(watch.peer()))];
    add(table::TUNNEL_IN, priority::NO_DATAPATH, returned, receive);
}

/// Adds the flows of a gateway with this tunnel address. `tunnel` sends a packet to another node.
fn serve(mut add: impl FnMut(TableId, u16, Match, Vec<Action>), own: IpAddr, tunnel: Vec<Action>) {
    let [source, destination] = tunnel_fields(own);
    let mut back = vec![
        Action::copy(source, destination),
        Purpose::Returned.set(),
        forget_ingress_port(),
    ];
    back.extend_from_slice(&tunnel);
    let watched = Purpose::Watch.matches();
    add(table::TUNNEL_IN, priority::NO_DATAPATH, watched, back);

    let is_holder = to_tunnel_address(Match::new(), own);
    let deliver = vec![resubmit(table::DELIVER)];
    add(table::HOLDER, priority::HELD_HERE, is_holder, deliver);
    let passed = || Purpose::PassToHolder.matches();
    add(table::HOLDER, priority::HELD_ELSEWHERE, passed(), tunnel);
    let announce = vec![Purpose::OnlyFromHolder.set(), resubmit(table::ANNOUNCE)];
    add(table::TUNNEL_IN, priority::NO_DATAPATH, passed(), announce);
}

/// Writes the group with which `users` choose the holder. Returns its number.
pub(crate) fn compile_group(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    group: Uuid,
    users: &Scope,
) -> Option<GroupId> {
    let resolved = reader.read(cell::HolderGroup(group)).cloned()?;
    choose_among(reader, draft, (group, &resolved.candidates), users)
}

/// Like [`compile_group`], with these candidates.
pub(crate) fn choose_among(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (group, candidates): (Uuid, &[NodeName]),
    users: &Scope,
) -> Option<GroupId> {
    let id = group_id(reader, group)?;
    let mut choices = Vec::new();
    for candidate in candidates {
        let watch = reader.read(cell::Watch(candidate.clone()));
        let port = watch.map(|watch| watch.port());
        choices.extend(port.zip(tunnel_address(reader, candidate)));
    }
    // If no candidate seems alive, the fault may be in this node's watches. So try the first one.
    // A bucket has to watch a port, and the tunnel is always live.
    let first = choices.first().map(|(_, first)| (TUNNEL_OFPORT, *first));
    let buckets = choices.into_iter().chain(first).zip(0..);
    let buckets = buckets.map(|((port, address), id)| Bucket {
        watch_port: Some(PortNo::from_u16(port)),
        ..Bucket::new(id, vec![set_tunnel(address), resubmit(table::HOLDER)])
    });
    let group = Group {
        id: id.get(),
        kind: GroupType::FastFailover,
        buckets: buckets.collect(),
        selection: None,
    };
    draft.group(users, group);
    Some(id)
}

/// Returns the number of the OpenFlow group that chooses the holder. `None` without candidates.
pub(crate) fn group_id(reader: &mut Reader<'_>, group: Uuid) -> Option<GroupId> {
    let number = reader.read(cell::HolderNumber(group));
    number.copied().map(GroupId::holder)
}
