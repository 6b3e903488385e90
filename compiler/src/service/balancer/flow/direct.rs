//! Lets one UDP socket use a virtual address and an endpoint's own address at the same time.
//!
//! The replies of both exchanges would look the same, and all would get the virtual address as
//! source. So a datagram to the port number of any endpoint is committed to connection tracking
//! too, like one to the virtual address. Connection tracking then gives the later exchange another
//! source port. Ports with ACLs commit every connection anyway, and never reach these flows.
//!
//! All load balancers with the same port number share its flow.
//!
//! Must not: commit a first fragment. The later ones have no port, so it would wait for them.

use std::collections::BTreeSet;

use etherparse::IpNumber;
use openflow_rs::{Ct, Field, Match};

use crate::network::unit::draft::{Draft, physical_flow};
use crate::output::logical_flow::Scope;
use crate::output::lowering::{port_zone, resubmit, subfield, with_free_port};
use crate::output::physical::ethernet_type;
use crate::pipeline::ct_state::TRACKED;
use crate::pipeline::priority;
use crate::pipeline::register::balancing::SET;
use crate::pipeline::stage::Stage;
use crate::service::balancer::model::{Protocol, VirtualAddress};

/// Adds the flows for the endpoints of a virtual address, if it has a UDP port.
pub(super) fn compile(draft: &mut Draft, scope: &Scope, address: &VirtualAddress) {
    let Some((Protocol::Udp, own)) = address.vip.port else {
        return;
    };
    let family = ethernet_type(address.vip.address);
    let onwards = || resubmit(Stage::LsInQos.table());
    let mut add = |priority, matches, actions| {
        let table = Stage::LsInPoliced.table();
        draft.physical(scope, physical_flow(table, priority, matches, actions));
    };
    // `SET` is 0 if the packet's switch lists no load balancers. Such packets are not committed.
    let without_set = Match::new().exact(subfield(SET.whole()).field, 0u8);
    add(priority::NO_BALANCERS, without_set, vec![onwards()]);
    let ports = address.endpoints.iter().map(|it| it.port.unwrap_or(own));
    for port in BTreeSet::from_iter(ports) {
        // Packets to a virtual address are tracked already.
        let datagrams = Match::new()
            .masked(Field::CtState, 0u8, TRACKED)
            .exact(Field::EthType, family)
            .exact(Field::IpProto, IpNumber::UDP.0)
            .masked(Field::IpFrag, 0u8, ANY_FRAGMENT)
            .exact(Field::UdpDst, port);
        let commit = with_free_port(Ct {
            commit: true,
            zone: port_zone(),
            ..Ct::default()
        });
        add(priority::TO_ENDPOINT, datagrams, vec![commit, onwards()]);
    }
}

/// The bit of `ip_frag` that all fragments have.
const ANY_FRAGMENT: u8 = 1;
