//! The flows of [covered](weft_schema::internal::cover) ports, whose packets another pod network
//! carries. The switch only checks and balances them, and returns each by the port that it came in.
//!
//! ```text
//!   from the pod      no tag ─▶ classify ─▶ ingress pipeline, up to ls_in_arp_rsp ─▶ output ─▶ tag
//!   from the network  tag ────▶ classify ─▶ arrival ─▶ egress pipeline ─▶ deliver ──────────▶ no tag
//! ```
//!
//! A packet between two covered pods takes the first way on the node of its sender, and the second
//! on that of its receiver, even if that is the same node.
//!
//! Must not: give another node a flow for the port, or deliver a frame with a tag. The filters on
//! the node would take it for one that the pod has sent.

use openflow_rs::{Action as OfAction, Field, Match, Subfield};
use uuid::Uuid;
use weft_expr::{Action, Pipeline, inport};
use weft_schema::internal::cover::{HOST_IDENTITY, OF_HOST, OF_NETWORK};

use super::defaults::{shared, to_group4, to_group6};
use super::draft::{Draft, VLAN_MASK, VLAN_PRESENT, keys_of, physical_flow, start};
use crate::cells::cell::{self, Reader};
use crate::network::model::{Place, SwitchPort};
use crate::output::logical_flow::{Datapath, Scope};
use crate::output::lowering::resubmit;
use crate::output::physical::{
    ethernet_type, forget_ingress_port, in_network, ip_fields, set_flag,
};
use crate::pipeline::stage::Stage;
use crate::pipeline::{DatapathKind, OTHER_NETWORK, PortKey, TUNNEL_OFPORT};
use crate::pipeline::{priority, register, table};
use crate::policy::record;
use crate::punts::packet::{IP4, IP6};

/// Adds the flows by which the packets of one port come from the other network, and go there.
pub(super) fn compile_port(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (uuid, port): (Uuid, &SwitchPort),
    place: &Place,
) {
    let Some((datapath, key)) = keys_of(reader, port.switch, uuid) else {
        return;
    };
    let (here, ofport) = (Scope::At(place.node.clone()), place.ofport.get());
    let tagged = Match::new().exact(Field::InPort, ofport);
    let tagged = tagged.masked(Field::VlanTci, VLAN_PRESENT, VLAN_PRESENT);
    let actions = vec![
        OfAction::set(Field::Metadata, datapath.get()),
        OfAction::set(Field::Reg(register::OUTPORT), key.get()),
        OfAction::set(Field::Reg(register::OFPORT), ofport),
        resubmit(table::ARRIVAL),
    ];
    let own = port.addresses.iter().map(|it| it.0.to_bits());
    let own = own.map(|mac| tagged.clone().exact(Field::EthDst, mac));
    for to_pod in own.chain([tagged.clone().masked(Field::EthDst, GROUP, GROUP)]) {
        let arrive = physical_flow(
            table::CLASSIFY,
            priority::NESTED_PORT,
            to_pod,
            actions.clone(),
        );
        draft.physical(&here, arrive);
    }
    leave(draft, (port, &here), Stage::LsInArpRsp);
}

/// Adds the flow that passes a port's packets from a stage to the other network.
pub(crate) fn leave(draft: &mut Draft, (port, here): (&SwitchPort, &Scope), stage: Stage) {
    let leave = vec![Action::outport(OTHER_NETWORK), Action::Output];
    let mut add = draft.flows(Datapath::switch(port.switch), here);
    let priority = match stage {
        Stage::LsInL2Lkup => priority::REFUSAL_TO_NETWORK,
        _ => priority::TO_OTHER_NETWORK,
    };
    add(stage, priority, inport(port.name.clone()), leave);
}

/// Adds the flows that all covered ports share.
pub(super) fn compile_shared(reader: &mut Reader<'_>, draft: &mut Draft) {
    // Port security lets every pod receive these. A packet from the other network has no `inport`.
    let to_group = inport("") & (to_group4() | to_group6());
    let output = vec![Action::Output];
    shared(draft, Stage::LsOutCheckPortSec).add(priority::TO_GROUP, to_group, output);

    let mut add = draft.physical_flows(&Scope::Everywhere);
    // A bridge floods the frames for a pod that has ended. They are no drops of other pods.
    let tagged = Match::new().masked(Field::VlanTci, VLAN_PRESENT, VLAN_PRESENT);
    add(table::CLASSIFY, priority::FLOODED, tagged, Vec::new());
    let of_type = |kind: u16| Match::new().exact(Field::EthType, kind);
    // A host sends a redirect if it routes a packet back to the bridge that it came from. After one
    // for a Service, the pod would send to one endpoint's MAC, whichever the switch has selected.
    let redirects = [
        (IP4, ICMP, Field::IcmpType, 5u8),
        (IP6, ICMPV6, Field::Icmpv6Type, 137),
    ];
    for (family, protocol, field, kind) in redirects {
        let redirect = of_type(family).exact(Field::IpProto, protocol);
        let redirect = redirect.exact(field, kind);
        add(table::ARRIVAL, priority::REDIRECT, redirect, Vec::new());
    }
    for vlan in [OF_NETWORK, OF_HOST] {
        let mut actions = vec![OfAction::PopVlan, forget_ingress_port()];
        if vlan == OF_HOST {
            actions.push(set_flag(Field::Reg(register::ORIGIN), register::OF_HOST));
            actions.push(OfAction::set(Field::Reg(register::SENDER), HOST_IDENTITY));
        }
        actions.extend(start(DatapathKind::Switch, Pipeline::Egress));
        for kind in [IP4, IP6, ARP] {
            let tagged = of_type(kind).masked(Field::VlanTci, VLAN_PRESENT | vlan, VLAN_MASK);
            add(table::ARRIVAL, priority::ARRIVED, tagged, actions.clone());
        }
    }

    let leaving = || Match::new().exact(Field::Reg(register::OUTPORT), PortKey::OTHER.get());
    let send = [
        forget_ingress_port(),
        OfAction::PushVlan(0x8100),
        OfAction::set(Field::VlanVid, VLAN_PRESENT | OF_NETWORK),
        OfAction::OutputField(Subfield::new(Field::Reg(register::OFPORT), 0, 16)),
    ];
    // The record counts a connection at its receiver. Other receivers than pods have no port, so
    // theirs are counted here, under a number that no port has.
    let mut count = record::flow::count_delivery(reader);
    if !count.is_empty() {
        let ofport = Subfield::new(Field::Reg(register::OFPORT), 0, 16);
        let nowhere = OfAction::set(Field::Reg(register::OFPORT), TUNNEL_OFPORT);
        count.splice(..0, [OfAction::Push(ofport), nowhere]);
        count.push(OfAction::Pop(ofport));
    }
    count.extend(send.clone());
    add(table::OUTPUT, priority::EGRESS_PORT, leaving(), count);
    let networks = reader.read(cell::CoveredNetworks).cloned();
    for pods in networks.iter().flat_map(|it| &it.pods) {
        let [_, destination] = ip_fields(pods.addr());
        let family = leaving().exact(Field::EthType, ethernet_type(pods.addr()));
        let to_pod = in_network(family, destination, *pods);
        add(
            table::OUTPUT,
            priority::EGRESS_BY_SENDER,
            to_pod,
            send.to_vec(),
        );
    }
}

/// Returns false beside another pod network, where nodes have no tunnels.
#[must_use]
pub fn has_tunnels(compiler: &crate::Compiler) -> bool {
    compiler
        .engine()
        .all(cell::PodNetworkSwitches)
        .next()
        .is_none()
}

/// The bit of multicast and broadcast in an Ethernet address.
const GROUP: u64 = 1 << 40;
const ARP: u16 = etherparse::EtherType::ARP.0;
const ICMP: u8 = 1;
const ICMPV6: u8 = 58;
