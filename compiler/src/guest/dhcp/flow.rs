//! The flows that send a port's DHCP requests to the controller. Only the port's node has them,
//! or the nodes that serve an [external port](crate::network::topology::external).
//!
//! They are in `ls_in_dhcp_options`, so a request has passed port security and the port's
//! `from-lport` ACLs, as in OVN. It reaches no other port. The flow passes the whole lease to the
//! controller as userdata. Traces cannot run the controller, so the flow's logical actions describe
//! the reply instead.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use uuid::Uuid;
use weft_expr::{Action, Expr, Mac, Symbol, inport};
use weft_schema::internal::PortRow;
use weft_schema::{Table as _, nb};

use super::model::{Lease, Subnet};
use super::{row, v4, v6, value};
use crate::cells::cell::{self, Reader};
use crate::network::model::{PortKind, SwitchPort};
use crate::network::topology::external::servers;
use crate::network::topology::localport::places;
use crate::network::topology::switch_port::diagnostic;
use crate::network::unit::draft::{Draft, NewFlow, Target};
use crate::network::unit::responder::to_asker;
use crate::output::logical_flow::{Datapath, Scope};
use crate::pipeline::priority;
use crate::pipeline::stage::Stage;
use crate::policy::acl::step::Step;
use crate::punts::packet::kind::REQUESTS;

/// Adds the flows of a port with `dhcpv4_options` or `dhcpv6_options`.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
    let row = reader.read(cell::SwitchPortRow(uuid)).cloned();
    let port = reader.read(cell::SwitchPort(uuid)).cloned();
    let (Some(row), Some(port)) = (row, port) else {
        return;
    };
    // An entrance is the name of the port by which requests enter the switch, and its interface.
    let entrances = match port.kind {
        PortKind::External => servers(reader, uuid, &port),
        _ => {
            let places = places(reader, uuid).into_iter();
            places.map(|place| (port.name.clone(), place)).collect()
        }
    };
    for (column, options) in [(COLUMN4, row.dhcpv4_options), (COLUMN6, row.dhcpv6_options)] {
        let Some(options) = options else { continue };
        let Some(subnet) = reader.read(cell::DhcpSubnet(options)).cloned() else {
            continue;
        };
        if subnet.cidr.addr().is_ipv4() != (column == COLUMN4) {
            let message = format!(
                "the port gets no reply: {} is of the other family; name another row",
                subnet.cidr
            );
            reader.diagnose(diagnostic(&row, column, message));
            continue;
        }
        let leases = leases(reader, (&row, &port), column, &subnet);
        if entrances.is_empty() {
            continue;
        }
        draft.own(nb::DhcpOptions::NAME, options, "");
        let leases = leases.iter();
        let all = leases.flat_map(|lease| entrances.iter().map(move |it| (lease, it)));
        for ((mac, lease), (entrance, place)) in all {
            let (request, reply) = exchange(lease);
            let request = inport(entrance.clone()) & Symbol::EthSrc.is(*mac) & request;
            let datapath = Datapath::switch(port.switch);
            let here = Scope::At(place.node.clone());
            skip_receivers_acls(draft, (datapath, &here), request.clone());
            let flow = NewFlow {
                datapath,
                stage: Stage::LsInDhcpOptions,
                priority: priority::ENTRY,
                matches: request,
                actions: reply,
                scope: &here,
            };
            let punt = REQUESTS.action(place.ofport.get(), lease.encode());
            draft.add_to(flow, Target::Controller(vec![punt]));
        }
    }
}

/// Lets requests skip the `to-lport` ACLs that are evaluated at the sender. A renewal has the
/// router's MAC, but neither the router nor a port receives it. The flow moves the stage from its
/// first step straight to the sender's own ACLs (`policy/acl/step.rs`).
fn skip_receivers_acls(draft: &mut Draft, (datapath, here): (Datapath, &Scope), request: Expr) {
    let (stage, matches) = (Stage::LsInAclAfterLb, Step::Connection.matches() & request);
    let own_acls = Step::FIRST_TIER.enter(stage);
    draft.flows(datapath, here)(stage, priority::DHCP_TIERS, matches, own_acls);
}

/// Returns a lease for each MAC of a port that has an address in the subnet.
fn leases(
    reader: &mut Reader<'_>,
    (row, port): (&PortRow, &SwitchPort),
    column: &'static str,
    subnet: &Subnet,
) -> Vec<(Mac, Lease)> {
    let mut options = subnet.options.clone();
    if let Some(text) = row.options.get("hostname").filter(|_| column == COLUMN4)
        && let Err(remedy) = row::add(&mut options, v4::HOSTNAME, value::string(text))
    {
        let message = value::ignored("hostname", text, &remedy);
        reader.diagnose(diagnostic(row, "options", message));
    }
    // Ports that weft's northd has written get the MTU of the tunnels. northd cannot put it into
    // the row, because it follows from the nodes.
    let is_of_northd = row.external_ids.contains_key(weft_schema::keys::OWNER);
    if is_of_northd
        && column == COLUMN4
        && let Some(mtu) = reader.read(cell::TunnelMtu)
    {
        let _fits = options.insert(v4::MTU, mtu.to_be_bytes().to_vec());
    }
    let mut leases = Vec::new();
    // The row has the addresses in the user's order. As in OVN, the first one is offered.
    let texts = row.addresses.iter().chain(row.dynamic_addresses.as_deref());
    let words = texts.flat_map(|text| text.split([' ', '/']));
    let listed = words.filter_map(|word| word.parse::<IpAddr>().ok());
    let positions = BTreeMap::from_iter(listed.zip(0usize..));
    for (mac, ips) in &port.addresses {
        let within = ips.iter().filter(|ip| subnet.cidr.contains(*ip));
        let first = within.min_by_key(|ip| positions.get(*ip));
        let lease = |address: &IpAddr| Lease {
            server: subnet.server,
            address: match subnet.is_stateless {
                true => Ipv6Addr::UNSPECIFIED.into(),
                false => *address,
            },
            options: options.clone(),
        };
        leases.extend(first.map(|address| (*mac, lease(address))));
    }
    // A port with `dynamic` gets its address a moment after its row is written.
    let is_waiting =
        port.addresses.is_empty() && row.addresses.iter().any(|it| it.contains("dynamic"));
    if leases.is_empty() && !is_waiting {
        let message = format!(
            "the port gets no reply: it has no address in {}; add one to addresses, or name another row",
            subnet.cidr
        );
        reader.diagnose(diagnostic(row, column, message));
    }
    leases
}

/// Returns the match of requests, and the actions that stand for the controller's reply.
fn exchange(lease: &Lease) -> (Expr, Vec<Action>) {
    let (mac, server) = lease.server;
    let mut reply = vec![
        Symbol::EthDst.copy_from(Symbol::EthSrc),
        Symbol::EthSrc.set(mac),
        Action::exchange(Symbol::UdpSrc, Symbol::UdpDst),
    ];
    let between = |from: u16, to: u16| Symbol::UdpSrc.is(from) & Symbol::UdpDst.is(to);
    let request = if server.is_ipv4() {
        reply.push(Symbol::Ip4Dst.set(lease.address));
        reply.push(Symbol::Ip4Src.set(server));
        // Any source matches, so that a client with an outdated address gets a NAK.
        Symbol::Ip4Dst.one_of([server, Ipv4Addr::BROADCAST.into()]) & between(68, 67)
    } else {
        reply.push(Symbol::Ip6Dst.copy_from(Symbol::Ip6Src));
        reply.push(Symbol::Ip6Src.set(server));
        Symbol::Ip6Dst.is(v6::SERVERS) & between(v6::CLIENT_PORT, v6::SERVER_PORT)
    };
    reply.extend(to_asker());
    (request, reply)
}

const COLUMN4: &str = "dhcpv4_options";
const COLUMN6: &str = "dhcpv6_options";
