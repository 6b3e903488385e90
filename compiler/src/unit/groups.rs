//! The multicast groups of a switch, on one node that holds ports of it, or a router that asks them for MACs.
//!
//! A group sends one copy to each other node, and one to each port here. Packets from a tunnel enter no tunnel, because Open vSwitch sends no packet
//! out of its ingress port.
//!
//! The group of nodes is usually the same on all of them, so it is compiled and stored once. It
//! then has a bucket for the node itself too, which the table `copy` drops.
//!
//! If the node is connected to a physical network of the switch, one copy goes there, for all nodes that share it. Other nodes get theirs by the tunnel.
//!
//! Must not: flood to nodes that hold no port of the switch.

use openflow_rs::{Action as OfAction, Bucket, Field, Group, GroupType};
use uuid::Uuid;

use super::draft::{
    Draft, datapath_key, datapath_name, port_flow, port_key, set_tunnel, tunnel_address,
};
use super::neighbour;
use crate::cell::{self, Reader};
use crate::logical_flow::{NodeSet, Scope};
use crate::lowering::resubmit;
use crate::model::FloodReach;
use crate::node::NodeName;
use crate::pipeline::{DatapathKey, GroupId, PortKey, register, table};

/// Adds the group of nodes that all nodes of the switch share.
pub(super) fn compile_shared(reader: &mut Reader<'_>, draft: &mut Draft, switch: Uuid) {
    let Some(datapath) = begin(reader, draft, switch) else {
        return;
    };
    let nodes = reader.members(cell::NodesOfSwitch(switch));
    let all = Scope::On {
        nodes: NodeSet::Switch(switch),
        except: None,
    };
    let mut flood = Multicast::new(draft, all, datapath);
    flood.add(GroupId::remote(datapath), copies(reader, nodes));
}

pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, switch: Uuid, node: &NodeName) {
    let Some(datapath) = begin(reader, draft, switch) else {
        return;
    };
    let uplink = Uplink::of(reader, switch, node);
    let mut ports = reader.members(cell::PortsAt(switch, node.clone()));
    let has_ports = !ports.is_empty();
    ports.extend(uplink.as_ref().map(|uplink| uplink.port));
    let ports = local_buckets(reader, switch, ports);
    let mut flood = Multicast::new(draft, Scope::At(node.clone()), datapath);
    let remote = GroupId::remote(datapath);
    flood.others = match reader.read(cell::FloodReach(switch)).copied() {
        None | Some(FloodReach::OwnNode) => None,
        Some(FloodReach::SharedList) if has_ports => Some(OfAction::Group(remote.get())),
        Some(FloodReach::SharedList | FloodReach::ListOfEachNode) => {
            let nodes = reader.members(cell::NodesOfSwitch(switch));
            flood.add(remote, remote_buckets(reader, nodes, node, uplink.as_ref()))
        }
    };
    let is_plain = flood.others.is_some() && reader.read(cell::PlainRouter(switch)).is_some();
    // Once for all buckets, because Open vSwitch limits the look-ups of a packet.
    let to_others = flood.others.clone().filter(|_| is_plain);
    let to_others = to_others.map(|group| vec![resubmit(table::SENDER), group]);
    if let Some(actions) = &to_others {
        flood.others = Some(OfAction::Clone(actions.clone()));
    }
    flood.here = flood.add(GroupId::local(datapath), ports);
    flood.finish(PortKey::FLOOD, uplink.is_some());
    if let Some(asking) = reader.read(cell::AskingNodes(switch)).cloned() {
        let nodes = remote_buckets(reader, asking.iter().cloned(), node, None);
        let mut learners = Multicast::new(draft, Scope::At(node.clone()), datapath);
        let to_others = learners.add(GroupId::learners(datapath), nodes);
        neighbour::learn_from_ports(reader, draft, (switch, datapath), node, to_others);
    }
    if let Some(actions) = to_others {
        let flow = port_flow(table::OUTPUT, datapath, PortKey::ELSEWHERE, actions);
        draft.physical(&Scope::At(node.clone()), flow);
    }
    let uplink = uplink.filter(|uplink| uplink.takes_unknown);
    unknown(reader, draft, switch, node, datapath, uplink.as_ref());
}

/// Makes the switch the owner of a draft, and returns its key.
fn begin(reader: &mut Reader<'_>, draft: &mut Draft, switch: Uuid) -> Option<DatapathKey> {
    let name = datapath_name(reader, switch);
    draft.own("Logical_Switch", switch, &name);
    datapath_key(reader, switch)
}

/// Adds the groups and flows for ports that take unknown MACs.
fn unknown(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    switch: Uuid,
    node: &NodeName,
    datapath: DatapathKey,
    uplink: Option<&Uplink>,
) {
    let nodes = reader.members(cell::NodesOfUnknown(switch));
    let mut ports = match nodes.contains(node) {
        true => reader.members(cell::UnknownPortsAt(switch, node.clone())),
        false => Vec::new(),
    };
    ports.extend(uplink.map(|uplink| uplink.port));
    let ports = local_buckets(reader, switch, ports);
    let nodes = remote_buckets(reader, nodes, node, uplink);
    let is_bridged = !reader.is_empty(cell::LocalnetsOf(switch));
    let mut unknown = Multicast::new(draft, Scope::At(node.clone()), datapath);
    unknown.others = unknown.add(GroupId::remote_unknown(datapath), nodes);
    unknown.here = unknown.add(GroupId::local_unknown(datapath), ports);
    unknown.finish(PortKey::UNKNOWN, is_bridged);
}

/// The localnet port of a switch that is in use on a node.
struct Uplink {
    port: Uuid,
    takes_unknown: bool,
    /// The nodes that receive packets by its physical network.
    receivers: Vec<NodeName>,
}

impl Uplink {
    fn of(reader: &mut Reader<'_>, switch: Uuid, node: &NodeName) -> Option<Uplink> {
        // Each read keeps a cell alive, so ask first what all nodes of the switch share.
        if reader.is_empty(cell::LocalnetsOf(switch)) {
            return None;
        }
        let port = reader.first(cell::Uplink(switch, node.clone()))?;
        let read = reader.read(cell::SwitchPort(port));
        Some(Uplink {
            port,
            takes_unknown: read.is_some_and(|read| read.takes_unknown),
            receivers: reader.members(cell::NodesOfLocalnet(port)),
        })
    }
}

struct Multicast<'a> {
    draft: &'a mut Draft,
    at: Scope,
    datapath: DatapathKey,
    /// Action that sends to other nodes.
    others: Option<OfAction>,
    /// Action that sends to ports of this node.
    here: Option<OfAction>,
}

impl<'a> Multicast<'a> {
    fn new(draft: &'a mut Draft, at: Scope, datapath: DatapathKey) -> Multicast<'a> {
        Multicast {
            draft,
            at,
            datapath,
            others: None,
            here: None,
        }
    }

    /// Adds a group, and returns the action that uses it. `None` if there are no buckets.
    fn add(&mut self, id: GroupId, buckets: Vec<Bucket>) -> Option<OfAction> {
        if buckets.is_empty() {
            return None;
        }
        let (id, kind) = (id.get(), GroupType::All);
        self.draft.group(
            &self.at,
            Group {
                id,
                kind,
                buckets,
                selection: None,
            },
        );
        Some(OfAction::Group(id))
    }

    /// Adds the flows that send to all. `is_bridged`: true if the switch has physical networks. Packets from these go to no other node.
    fn finish(self, port: PortKey, is_bridged: bool) {
        let here: Vec<OfAction> = self.here.into_iter().collect();
        let has_others = self.others.is_some();
        let all: Vec<OfAction> = self.others.into_iter().chain(here.clone()).collect();
        if all.is_empty() {
            return;
        }
        let flow = port_flow(table::OUTPUT, self.datapath, port, all);
        self.draft.physical(&self.at, flow);
        if is_bridged && has_others {
            let mut flow = port_flow(table::OUTPUT, self.datapath, port, here);
            flow.priority = 110;
            let (flags, outside) = (Field::Reg(register::FLAGS), register::FROM_OUTSIDE);
            flow.matches = flow.matches.masked(flags, outside, outside);
            self.draft.physical(&self.at, flow);
        }
    }
}

fn local_buckets(reader: &mut Reader<'_>, switch: Uuid, ports: Vec<Uuid>) -> Vec<Bucket> {
    let mut keys: Vec<u16> = ports
        .into_iter()
        .filter_map(|port| port_key(reader, switch, port))
        .map(PortKey::get)
        .collect();
    keys.sort_unstable();
    keys.into_iter()
        .map(|key| {
            let to_port = OfAction::set(Field::Reg(register::OUTPORT), key);
            let output = OfAction::Resubmit {
                table: table::OUTPUT.get(),
            };
            Bucket::new(u32::from(key), vec![to_port, output])
        })
        .collect()
}

fn remote_buckets(
    reader: &mut Reader<'_>,
    nodes: impl IntoIterator<Item = NodeName>,
    here: &NodeName,
    uplink: Option<&Uplink>,
) -> Vec<Bucket> {
    // These nodes receive the packet by the physical network.
    let is_reached = |node: &NodeName| uplink.is_some_and(|it| it.receivers.contains(node));
    let nodes = nodes.into_iter();
    copies(
        reader,
        nodes.filter(|node| node != here && !is_reached(node)),
    )
}

/// Returns a bucket for each node, which sends a copy through the tunnel.
fn copies(reader: &mut Reader<'_>, nodes: impl IntoIterator<Item = NodeName>) -> Vec<Bucket> {
    let addresses = nodes
        .into_iter()
        .filter_map(|it| tunnel_address(reader, &it));
    let bucket = |(address, id)| Bucket::new(id, vec![set_tunnel(address), resubmit(table::COPY)]);
    addresses.zip(1u32..).map(bucket).collect()
}
