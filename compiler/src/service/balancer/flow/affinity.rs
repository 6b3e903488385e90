//! Client affinity: a client keeps its endpoint until it has opened no connection for a while.
//!
//! The switch remembers each client in a flow that it learns itself. A new connection passes three
//! tables:
//!
//! ```text
//!   affinity   learned flow for client and virtual address    reg2 = number of its endpoint
//!   endpoint   reg2 is the number of an endpoint              ct(commit, nat(dst = endpoint))
//!              otherwise                                      group: reg2 = a selected endpoint
//!   learn      after the group                                learn the flow; endpoint again
//! ```
//!
//! A learned flow holds the number of an endpoint, not its address. If the endpoint is removed, no
//! flow matches its number, and its clients get another one.
//!
//! Switches enter these tables from `ls_in_lb`, and routers from `lr_in_dnat`. `reg3` keeps them
//! apart: it holds the number of the router, or of the switch's set of load balancers.
//!
//! Must not: require that a switch keeps its learned flows. If they are lost, it selects again.

use std::num::NonZeroU16;

use openflow_rs::{Action as OfAction, Field, Learn, LearnPart, LearnSource, Match};
use weft_expr::{Action, Backend, Part};

use super::buckets;
use crate::network::unit::draft::{Draft, physical_flow};
use crate::output::logical_flow::Scope;
use crate::output::lowering::resubmit;
use crate::output::physical::{ethernet_type, ip_fields, to_address};
use crate::pipeline::stage::Stage;
use crate::pipeline::{Cookie, GroupId, priority, register, table};
use crate::service::balancer::model::{Balancer, Protocol, Vip};

/// The affinity of one virtual address, on the switches of one set or on a router.
#[derive(Clone, Copy)]
pub(super) struct Affinity {
    vip: Vip,
    /// The number of the set or router.
    set: u32,
    /// The stage that selects endpoints.
    stage: Stage,
    /// Seconds without a new connection after which a client is forgotten.
    timeout: NonZeroU16,
    /// Parts of `ct_mark` that are set for its connections.
    marks: &'static [Part],
}

impl Affinity {
    /// Returns `None` if the clients of the load balancer do not keep their endpoint.
    pub(super) fn of(balancer: &Balancer, vip: Vip, set: u32, stage: Stage) -> Option<Affinity> {
        Some(Affinity {
            vip,
            set,
            stage,
            timeout: balancer.affinity?,
            marks: buckets::marks(balancer),
        })
    }

    /// Adds the flow that learns the endpoint of a client.
    pub(super) fn learn(self, draft: &mut Draft, scope: &Scope) {
        let vip = self.vip;
        let [source, destination] = ip_fields(vip.address);
        let mut parts = vec![
            LearnPart::same(Field::Reg(register::BALANCER_SET)),
            LearnPart::exact(Field::EthType, ethernet_type(vip.address)),
            LearnPart::same(source),
            LearnPart::same(destination),
        ];
        if let Some((protocol, _)) = vip.port {
            let (number, port) = ports(protocol);
            parts.push(LearnPart::exact(Field::IpProto, number));
            parts.push(LearnPart::same(port));
        }
        let endpoint = Field::Reg(register::ENDPOINT);
        parts.push(LearnPart::Load {
            destination: endpoint.into(),
            source: LearnSource::Packet(endpoint.into()),
        });
        let learn = Learn {
            table: table::AFFINITY.get(),
            idle_timeout: self.timeout.get(),
            // The switch deletes the learned flows together with this one: when the virtual address
            // is removed, or the timeout changes.
            delete_learned: true,
            cookie: Cookie::of(&[&"affinity", &vip, &self.set, &self.timeout])
                .get()
                .into(),
            limit: CLIENTS,
            parts,
            ..Learn::default()
        };
        let actions = vec![OfAction::Learn(Box::new(learn)), resubmit(table::ENDPOINT)];
        let flow = physical_flow(table::LEARN, priority::ENTRY, self.matches(), actions);
        draft.physical(scope, flow);
    }

    /// Fills table `endpoint`: a flow for each endpoint, and one that sends all other clients to
    /// the group. `is_of_node`: the endpoints are one node's own list, and replace those of all
    /// nodes. Returns the action that looks the client up.
    pub(super) fn select(
        self,
        draft: &mut Draft,
        scope: &Scope,
        is_of_node: bool,
        (group, endpoints): (GroupId, &[Backend]),
    ) -> Action {
        let (unknown, known) = match is_of_node {
            true => (priority::NEW_CLIENT_HERE, priority::KNOWN_CLIENT_HERE),
            false => (priority::NEW_CLIENT, priority::KNOWN_CLIENT),
        };
        let actions = vec![OfAction::Group(group.get())];
        let flow = physical_flow(table::ENDPOINT, unknown, self.matches(), actions);
        draft.physical(scope, flow);
        for (endpoint, number) in endpoints.iter().zip(buckets::ids(endpoints)) {
            let field = Field::Reg(register::ENDPOINT);
            let matches = self.matches().exact(field, number);
            let actions = vec![buckets::to_endpoint(*endpoint, self.marks, self.stage)];
            let flow = physical_flow(table::ENDPOINT, known, matches, actions);
            draft.physical(scope, flow);
        }
        let timeout = self.timeout;
        Action::Affinity { timeout }
    }

    fn matches(self) -> Match {
        let of_set = Match::new().exact(Field::Reg(register::BALANCER_SET), self.set);
        let matches = to_address(of_set, self.vip.address);
        match self.vip.port {
            None => matches,
            Some((protocol, number)) => {
                let (protocol, port) = ports(protocol);
                let matches = matches.exact(Field::IpProto, protocol);
                matches.exact(port, number)
            }
        }
    }
}

/// `nw_proto`, and the field of the destination port.
const fn ports(protocol: Protocol) -> (u8, Field) {
    match protocol {
        Protocol::Tcp => (6, Field::TcpDst),
        Protocol::Udp => (17, Field::UdpDst),
        Protocol::Sctp => (132, Field::SctpDst),
    }
}

/// Maximum number of clients that a node remembers for one virtual address. Further clients have no
/// affinity. This many flows take about 16 MB in a switch.
const CLIENTS: u32 = 16_384;
