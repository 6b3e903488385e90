//! Taps: temporary flows that copy packets to the controller, for `weft capture`,
//! `weft drops --sample` and `weft doctor`.
//!
//! Each function returns flows that treat all packets but probes as the pipeline does without them.
//! The controller puts the action that copies in front, and adds cookie and timeout.
//!
//! Must not: return a flow with the table, priority and match of a compiled flow, or repeat actions
//! that depend on rows. Rows may change while a tap exists.

pub(crate) mod direct_probe;
mod syn_probe;
pub(crate) mod tunnel_probe;

use openflow_rs::{Action, Field, Flow, Match, PacketOut, Subfield};

use crate::cells::cell;
use crate::compiler::Compiler;
use crate::network::node::NodeName;
use crate::network::unit::draft::physical_flow;
use crate::output::lowering::resubmit;
use crate::output::physical::set_flag;
use crate::pipeline::priority;
use crate::pipeline::register::{FLAGS, OFPORT, STEP, TAPPED, access};
use crate::pipeline::table::{self, TableId};
use crate::policy::record;
use crate::tunnel::encryption;

pub use syn_probe::SynProbe;
use tunnel_probe::{HEADER, PROBE_TYPE};

/// Returns flows for the packets from and to an OpenFlow port. `transport_port`: only TCP, UDP and
/// SCTP from or to this port.
#[must_use]
pub fn of_port(ofport: u16, transport_port: Option<u16>) -> Vec<Flow> {
    let filters = transport_port.map_or_else(|| vec![Match::new()], with_port);
    let flows = filters.into_iter().flat_map(|filter| {
        let sent =
            filter
                .clone()
                .exact(Field::InPort, ofport)
                .masked(Field::Reg(FLAGS), 0u8, TAPPED);
        // A copied packet passes the first table again. The mark keeps it from this tap then.
        let mark = set_flag(Field::Reg(FLAGS), TAPPED);
        let received = filter.masked(Field::Reg(OFPORT), ofport, u16::MAX);
        let output = Action::OutputField(Subfield::new(Field::Reg(OFPORT), 0, 16));
        [
            physical_flow(
                table::CLASSIFY,
                priority::TAP_SENT,
                sent,
                vec![mark, resubmit(table::CLASSIFY)],
            ),
            // Only the default flow is below it, which has the same actions.
            physical_flow(
                table::DELIVER,
                priority::TAP_RECEIVED,
                received,
                record::flow::delivery()
                    .into_iter()
                    .chain([output])
                    .collect(),
            ),
        ]
    });
    flows.collect()
}

fn with_port(port: u16) -> Vec<Match> {
    let fields = [
        (6u8, Field::TcpSrc),
        (6, Field::TcpDst),
        (17, Field::UdpSrc),
        (17, Field::UdpDst),
        (132, Field::SctpSrc),
        (132, Field::SctpDst),
    ];
    let of_family = |family: u16| {
        fields.map(|(protocol, field)| {
            Match::new()
                .exact(Field::EthType, family)
                .exact(Field::IpProto, protocol)
                .exact(field, port)
        })
    };
    [of_family(0x0800), of_family(0x86dd)].concat()
}

/// Returns the flow for probes of tunnels. Their tunnel ID is 0, which no logical switch or router
/// has, so a node without this flow drops them.
#[must_use]
pub fn of_probes() -> Flow {
    let probes = Match::new()
        .exact(Field::Metadata, 0u8)
        .exact(Field::EthType, PROBE_TYPE);
    physical_flow(table::TUNNEL_IN, u16::MAX, probes, Vec::new())
}

/// Returns the node that has sent a probe, and the length of the probe's payload.
#[must_use]
pub fn read_probe(frame: &[u8]) -> Option<(&str, usize)> {
    let payload = frame.get(HEADER..)?;
    let name = payload.split(|byte| *byte == 0).next()?;
    Some((std::str::from_utf8(name).ok()?, payload.len()))
}

impl Compiler {
    /// Returns flows for the packets that a node drops: those that match nothing in the tables
    /// `misses`, and those that ACLs deny in the tables `denials`.
    #[must_use]
    pub fn drop_taps(&self, node: &NodeName, misses: &[TableId], denials: &[TableId]) -> Vec<Flow> {
        let mut taps = Vec::from_iter(
            misses
                .iter()
                .map(|it| physical_flow(*it, priority::DEFAULT, Match::new(), Vec::new())),
        );
        let flows = self
            .desired(node)
            .into_iter()
            .flat_map(|state| state.flows());
        let is_in = |tables: &[TableId], number| tables.contains(&TableId::new(number));
        let tables = [misses, denials].concat();
        let flows = Vec::from_iter(
            flows
                .filter(|it| is_in(&tables, it.key().table()))
                .map(|it| it.flow()),
        );
        let denied = Match::new().exact(Field::Reg(STEP), access::DENIED);
        let drops = flows
            .iter()
            .filter(|it| is_in(denials, it.table) && it.actions.is_empty() && it.matches == denied);
        taps.extend(drops.map(|it| Flow {
            priority: it.priority.saturating_add(1),
            ..it.clone()
        }));
        for flow in &flows {
            taps = taps.into_iter().flat_map(|tap| beside(tap, flow)).collect();
        }
        taps
    }

    /// Returns a probe with a payload of at least `length` bytes. `None` if the receiver has no
    /// tunnel address.
    #[must_use]
    pub fn tunnel_probe(&self, from: &NodeName, to: &NodeName, length: u16) -> Option<PacketOut> {
        let address = self.engine().get(cell::Node(to.clone()))?.encap_ip;
        let is_encrypted = self.engine().get(cell::SendsEncrypted).is_some();
        let mut probe = tunnel_probe::probe(from, address, length);
        encryption::divert(&mut probe.actions, || is_encrypted);
        Some(probe)
    }
}

/// Narrows a tap to packets that differ from a flow in a bit of a register. Among flows of one
/// priority, a switch may choose any.
fn beside(tap: Flow, flow: &Flow) -> Vec<Flow> {
    if (tap.table, tap.priority) != (flow.table, flow.priority) {
        return vec![tap];
    }
    let mut narrowed = Vec::new();
    let is_free = |field| matches!(field, Field::Reg(_)) && tap.matches.get(field).is_none();
    for taken in flow.matches.iter().filter(|it| is_free(it.field)) {
        let bits = (0..32)
            .map(|bit| 1u128 << bit)
            .filter(|bit| taken.mask & bit != 0);
        narrowed.extend(bits.map(|bit| Flow {
            matches: tap.matches.clone().masked(taken.field, !taken.value, bit),
            ..tap.clone()
        }));
    }
    narrowed
}

/// Number of the first meter for taps. It follows those of ACLs.
pub const FIRST_METER: u32 = 2_001;
/// Number of taps that a node may have at once. Each has its own meter.
pub const TAPS_MAX: u32 = 4;
