//! The OpenFlow groups and flows by which one node floods the packets of a switch.
//!
//! A flood uses two groups. The *remote* group sends one copy through the tunnel to each other node
//! with a port of the switch. The *local* group sends one copy to each port on this node. The
//! receivers do not flood to other nodes again, because Open vSwitch sends no packet out of its
//! ingress port, the tunnel. A second pair of groups serves the ports that accept unknown MACs.
//!
//! Usually all nodes share the remote group, so that it is compiled and stored once. It then
//! includes the sending node itself, and the table `copy` drops that copy.
//!
//! If the node is connected to a physical network of the switch, one copy goes to that network. It
//! reaches all nodes that are connected to it, so the remote group leaves these out.
//!
//! Must not: flood to nodes that hold no port of the switch.

use openflow_rs::{Action as OfAction, Bucket, Field, Group, GroupType};
use uuid::Uuid;

use super::draft::{
    Draft, datapath_key, datapath_name, keys_of, port_flow, port_key, tunnel_address,
};
use super::{neighbour, tunnel_entry};
use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::model::FloodReach;
use crate::network::node::NodeName;
use crate::output::logical_flow::{NodeSet, Scope};
use crate::output::lowering::resubmit;
use crate::output::physical::set_tunnel;
use crate::pipeline::{DatapathKey, GroupId, PortKey, priority, register, table};
use crate::tunnel::vxlan;

/// Adds the remote group that all nodes of the switch share.
pub(super) fn compile_shared(reader: &mut Reader<'_>, draft: &mut Draft, switch: Uuid) {
    let Some(datapath) = begin(reader, draft, switch) else {
        return;
    };
    let nodes = reader.members(cell::NodesOfSwitch(switch));
    let all = Scope::on(NodeSet::Switch(switch));
    let mut flood = Multicast::new(draft, all, datapath);
    flood.add(GroupId::remote(datapath), copies(reader, nodes));
}

/// Adds the groups and flows that are specific to `node`.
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
    // Write the sender's identity once, before the group, and not in each bucket. Open vSwitch
    // limits the number of table look-ups for a packet.
    let to_others = flood.others.clone().filter(|_| is_plain);
    let to_others = to_others.map(|group| vec![resubmit(table::SENDER), group]);
    if let Some(actions) = &to_others {
        flood.others = Some(OfAction::Clone(actions.clone()));
    }
    flood.here = flood.add(GroupId::local(datapath), ports);
    flood.finish(PortKey::FLOOD, uplink.is_some());
    // Nodes with a router that learns MACs from the switch's ports get copies of ARP and ND.
    if let Some(asking) = reader.read(cell::AskingNodes(switch)).cloned() {
        let mut nodes = remote_buckets(reader, asking.iter().cloned(), node, None);
        // With VXLAN, the receiver would take the copy for the message itself.
        if !nodes.is_empty() && vxlan::is_used(reader) {
            nodes.clear();
            if has_ports {
                report_unlearned(reader, switch);
            }
        }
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

/// Like [`compile`], if floods on `node` reach this port alone. That needs no group.
pub(super) fn compile_for_one(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (switch, port): (Uuid, Uuid),
    node: &NodeName,
) {
    if let Some((datapath, port)) = keys_of(reader, switch, port) {
        // As in a bucket, the actions work on a copy of the packet.
        let actions = vec![OfAction::Clone(to_port(port.get()))];
        let flow = port_flow(table::OUTPUT, datapath, PortKey::FLOOD, actions);
        draft.physical(&Scope::At(node.clone()), flow);
    }
}

fn report_unlearned(reader: &mut Reader<'_>, switch: Uuid) {
    let name = datapath_name(reader, switch).to_string();
    reader.diagnose(Diagnostic {
        table: "Logical_Switch",
        uuid: switch,
        name,
        column: "ports",
        message: "with VXLAN, a router does not learn hosts behind the ports of other nodes; list \
            their addresses in the ports, or add Static_MAC_Binding rows"
            .to_owned(),
    });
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
    // Otherwise the frame is probably for a machine on the physical network, and needs no tunnel.
    if uplink.is_none()
        && let Some(group) = &mut unknown.others
    {
        let actions = tunnel_entry::measured(reader, switch, vec![group.clone()]);
        if actions.len() > 1 {
            *group = OfAction::Clone(actions);
        }
    }
    unknown.here = unknown.add(GroupId::local_unknown(datapath), ports);
    unknown.finish(PortKey::UNKNOWN, is_bridged);
}

/// The localnet port of a switch that is in use on a node.
struct Uplink {
    port: Uuid,
    takes_unknown: bool,
    /// The nodes that are connected to the same physical network.
    receivers: Vec<NodeName>,
}

impl Uplink {
    fn of(reader: &mut Reader<'_>, switch: Uuid, node: &NodeName) -> Option<Uplink> {
        // Reading the cell of this node would create one for each pair of switch and node. Most
        // switches have no localnet port, so check that first.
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

    /// Adds the flow that sends packets for the multicast key `port` to both groups. `is_bridged`
    /// is true if the switch has physical networks. Packets from those reach only the local group.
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
            flow.priority = priority::EGRESS_BY_SENDER;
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
        .map(|key| Bucket::new(u32::from(key), to_port(key)))
        .collect()
}

/// Returns actions that send a flooded packet to the port with this key.
fn to_port(key: u16) -> Vec<OfAction> {
    let to_port = OfAction::set(Field::Reg(register::OUTPORT), key);
    vec![to_port, resubmit(table::OUTPUT)]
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
