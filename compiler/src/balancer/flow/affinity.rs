//! Client affinity: a client keeps its endpoint until it has opened no connection for a while.
//!
//! ```text
//!   ls_in_lb ─▶ affinity   learned flows: client and virtual address     reg2 = number of the client's endpoint
//!           └─▶ endpoint   reg2 is an endpoint's                         ct(commit, nat(dst = endpoint))
//!                          else                                          group ─▶ reg2 = number of the chosen endpoint ─▶ learn
//!                 ▲        learn   client and virtual address            adds a flow to table affinity, or replaces it
//!                 └────────┘
//! ```
//!
//! On a router `lr_in_dnat` does the same, with the router as the set.
//!
//! A learned flow contains the number of an endpoint, not its address. The number of a removed endpoint matches nothing, and its clients get another
//! endpoint.
//!
//! Must not: require that a switch keeps its learned flows. If they are lost, it chooses again.

use std::net::IpAddr;
use std::num::NonZeroU16;

use openflow_rs::{Action as OfAction, Field, Learn, LearnPart, LearnSource, Match};
use weft_expr::{Backend, Part};

use super::buckets;
use crate::balancer::model::{Protocol, Vip};
use crate::logical_flow::Scope;
use crate::lowering::resubmit;
use crate::pipeline::{Cookie, GroupId, Stage, register, table};
use crate::unit::draft::{Draft, physical_flow};

/// A virtual address on the switches of one set, or on a router.
#[derive(Clone, Copy)]
pub(super) struct Affinity {
    pub(super) vip: Vip,
    /// The set's number.
    pub(super) set: u32,
    /// The stage that it belongs to.
    pub(super) stage: Stage,
    pub(super) timeout: NonZeroU16,
    /// Parts of `ct_mark` that are set for its connections.
    pub(super) marks: &'static [Part],
}

impl Affinity {
    /// Adds the flow that learns the endpoint of a client.
    pub(super) fn learn(self, draft: &mut Draft, scope: &Scope) {
        let vip = self.vip;
        let (kind, source, destination) = family(vip);
        let mut parts = vec![
            LearnPart::same(Field::Reg(register::BALANCER_SET)),
            LearnPart::exact(Field::EthType, kind),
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
            // The switch deletes learned flows with this one: when the virtual address is removed, or the timeout changes.
            delete_learned: true,
            cookie: Cookie::of(&[&"affinity", &vip, &self.set, &self.timeout])
                .get()
                .into(),
            limit: CLIENTS,
            parts,
            ..Learn::default()
        };
        let actions = vec![OfAction::Learn(Box::new(learn)), resubmit(table::ENDPOINT)];
        let flow = physical_flow(table::LEARN, 100, self.matches(), actions);
        draft.physical(scope, flow);
    }

    /// Adds the flows that send clients to their endpoint, and the flow for clients without one. `above` raises the priority, so that a node's own flows
    /// take precedence over the common ones.
    pub(super) fn choose(
        self,
        draft: &mut Draft,
        scope: &Scope,
        above: u16,
        (group, endpoints): (GroupId, &[Backend]),
    ) {
        let above = above.saturating_mul(20);
        let actions = vec![OfAction::Group(group.get())];
        let flow = physical_flow(table::ENDPOINT, 100 + above, self.matches(), actions);
        draft.physical(scope, flow);
        for (endpoint, number) in endpoints.iter().zip(buckets::ids(endpoints)) {
            let field = Field::Reg(register::ENDPOINT);
            let matches = self.matches().exact(field, number);
            let actions = vec![buckets::to_endpoint(*endpoint, self.marks, self.stage)];
            let flow = physical_flow(table::ENDPOINT, 110 + above, matches, actions);
            draft.physical(scope, flow);
        }
    }

    fn matches(self) -> Match {
        let (kind, _, destination) = family(self.vip);
        let address = match self.vip.address {
            IpAddr::V4(address) => u128::from(address.to_bits()),
            IpAddr::V6(address) => address.to_bits(),
        };
        let matches = Match::new()
            .exact(Field::Reg(register::BALANCER_SET), self.set)
            .exact(Field::EthType, kind)
            .exact(destination, address);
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

/// `eth_type`, and the fields of source and destination.
const fn family(vip: Vip) -> (u16, Field, Field) {
    match vip.address {
        IpAddr::V4(_) => (0x0800, Field::Ipv4Src, Field::Ipv4Dst),
        IpAddr::V6(_) => (0x86dd, Field::Ipv6Src, Field::Ipv6Dst),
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

/// Maximum number of clients that a node remembers for one virtual address. Further clients have no affinity. This many flows take about 16 MB in a
/// switch.
const CLIENTS: u32 = 16_384;
