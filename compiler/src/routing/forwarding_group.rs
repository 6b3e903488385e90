//! Forwarding groups: a virtual address and MAC on a switch. A hash sends each frame to this MAC,
//! unchanged, to one of the group's ports.
//!
//! ```text
//!   ls_in_arp_rsp   an ARP request for the address          the reply
//!                   eth.dst == MAC                          reg1[0..15] = select(0, 1, …);
//!   ls_in_l2_lkup   eth.dst == MAC && reg1[0..15] == N      output to the port N
//! ```
//!
//! Routers on the switch get the MAC without asking, and need a flow for it. So their domain is not
//! *plain*: the destination address alone no longer determines a packet's node
//! (`network/topology/domain.rs`).

use std::net::Ipv4Addr;
use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{Action, Mac, Symbol, reply};
use weft_schema::{Table as _, nb};

use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::model::address::parse_mac;
use crate::network::node::NodeName;
use crate::network::unit::draft::{Draft, NewFlow, Target};
use crate::network::unit::gateway::resolve;
use crate::output::logical_flow::{Datapath, Scope};
use crate::pipeline::priority;
use crate::pipeline::stage::Stage;

/// Indexes a group by its address and its MAC. If two groups on a switch share one, only the first
/// is used.
pub(crate) fn claim(reader: &mut Reader<'_>, uuid: Uuid) {
    let row = reader.read(cell::ForwardingGroupRow(uuid)).cloned();
    if let Some(Ok((address, mac))) = row.as_deref().map(addresses) {
        for switch in reader.members(cell::SwitchesOfForwarding(uuid)) {
            reader.put(cell::ForwardingAt(switch, address.into()), uuid);
            reader.put(cell::ForwardingTo(switch, mac), uuid);
        }
    }
}

/// Writes the flows of a group, on all switches that list it.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
    let Some(row) = reader.read(cell::ForwardingGroupRow(uuid)).cloned() else {
        return;
    };
    draft.own(nb::ForwardingGroup::NAME, uuid, &row.name);
    for switch in reader.members(cell::SwitchesOfForwarding(uuid)) {
        if let Err((column, message)) = write(reader, draft, &row, switch) {
            report(
                reader,
                &row,
                column,
                format!("the group is ignored: {message}"),
            );
        }
    }
}

fn write(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    row: &nb::ForwardingGroup,
    switch: Uuid,
) -> Result<(), Fault> {
    let (address, mac) = addresses(row)?;
    if !reader.is_empty(cell::AddressClaims(switch, address.into()))
        || reader.first(cell::ForwardingAt(switch, address.into())) != Some(row.uuid)
    {
        return Err(("vip", format!("a port or another group has {address}")));
    }
    if !reader.is_empty(cell::MacClaims(switch, mac))
        || reader.first(cell::ForwardingTo(switch, mac)) != Some(row.uuid)
    {
        return Err(("vmac", format!("a port or another group has {mac}")));
    }
    if !reader.is_empty(cell::VxlanPorts) {
        return Err((
            "child_port",
            "it needs Geneve, and tunnels use VXLAN".to_owned(),
        ));
    }
    let ports = bound_ports(reader, row, switch);
    let (datapath, scope) = (Datapath::switch(switch), Scope::domain(switch));
    let (choice, to_group) = (Symbol::Reg1.bits(0, 15), || Symbol::EthDst.is(mac));
    let (request, answer) = (reply::arp_request(address), reply::arp_answer(mac, address));
    draft.flows(datapath, &scope)(Stage::LsInArpRsp, priority::ANSWER, request, answer);
    if let Ok(count @ 2..) = u16::try_from(ports.len()) {
        let select = vec![Action::select(choice, count)];
        draft.flows(datapath, &scope)(
            Stage::LsInArpRsp,
            priority::SELECT_CHILD,
            to_group(),
            select,
        );
    }
    let is_bridged = !reader.is_empty(cell::LocalnetsOf(switch));
    for ((name, node), number) in ports.into_iter().zip(0u16..) {
        // Packets from a physical network skip the selection, and go to the first port.
        let (priority, matches) = match number {
            0 => (priority::FIRST_CHILD, to_group()),
            _ => (priority::OTHER_CHILD, to_group() & choice.is(number)),
        };
        let flow = NewFlow {
            datapath,
            stage: Stage::LsInL2Lkup,
            priority,
            matches,
            actions: vec![Action::outport(name), Action::Output],
            scope: &scope,
        };
        // With a physical network, the flows of the output table choose the path.
        let target = if is_bridged {
            Target::Any
        } else {
            Target::OutputTo(node)
        };
        draft.add_to(flow, target);
    }
    for port in reader.members(cell::RouterPortsOn(switch)) {
        if let Some(port) = reader.read(cell::RouterPort(port)) {
            resolve(draft, port, mac, address.into(), &scope);
        }
    }
    Ok(())
}

/// Returns the group's ports that are on a node, and reports the first that the switch lacks.
fn bound_ports(
    reader: &mut Reader<'_>,
    row: &nb::ForwardingGroup,
    switch: Uuid,
) -> Vec<(Arc<str>, NodeName)> {
    let (mut bound, mut unknown) = (Vec::new(), None);
    for name in row
        .child_port
        .iter()
        .map(|it| Arc::<str>::from(it.as_str()))
    {
        let port = reader.first(cell::SwitchPortsNamed(Arc::clone(&name)));
        match port.filter(|port| reader.first(cell::SwitchesOf(*port)) == Some(switch)) {
            Some(port) => bound.extend(
                reader
                    .read(cell::Place(port))
                    .map(|it| (name, it.node.clone())),
            ),
            None => unknown = unknown.or(Some(name)),
        }
    }
    if let Some(name) = unknown {
        let message = format!("{name:?} is left out: the switch has no such port");
        report(reader, row, "child_port", message);
    }
    bound
}

fn addresses(row: &nb::ForwardingGroup) -> Result<(Ipv4Addr, Mac), Fault> {
    let (address, mac) = (&row.vip, &row.vmac);
    let unicast = parse_mac(mac).ok().filter(|it| it.to_bits() >> 40 & 1 == 0);
    Ok((
        (address.parse().ok()).ok_or_else(|| ("vip", format!("{address:?} is no IPv4 address")))?,
        unicast.ok_or_else(|| ("vmac", format!("{mac:?} is no unicast MAC address")))?,
    ))
}

fn report(
    reader: &mut Reader<'_>,
    row: &nb::ForwardingGroup,
    column: &'static str,
    message: String,
) {
    reader.diagnose(Diagnostic::of(row, &row.name, column, message));
}

/// The column with a fault, and the message.
type Fault = (&'static str, String);
