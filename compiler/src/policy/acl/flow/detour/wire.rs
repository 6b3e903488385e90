//! The numbers, MACs and zones of the [detour](super).
//!
//! Between nodes, a packet has the datapath key 0 and a [`Purpose`]. Its ingress port is the number
//! of its replica. Its destination MAC has the ticket or the leg, because VXLAN needs the source
//! MAC for the purpose. The replica's node moves that value into the source MAC.
//!
//! Must not: change a value. Nodes of two versions exchange them, and `manifests/base/proxy.sh`
//! compares the MACs.

use openflow_rs::{Action, Ct, Field, Match, Subfield, Zone};
use weft_schema::internal::http::Direction;

use crate::edge::holder::flow::Purpose;
use crate::output::lowering::resubmit;
use crate::output::physical::set_flag;
use crate::pipeline::register::{FLAGS, INPORT, detour};
use crate::pipeline::stage::Stage;
use crate::pipeline::{TableId, table, zone};
use crate::punts::packet::{IP4, IP6};

/// One of the two connections that a proxied connection consists of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Leg {
    /// From the client to the proxy.
    First,
    /// From the proxy to the server.
    Second,
}

impl Leg {
    /// Returns the destination MAC of the packets that a replica sends on this leg.
    pub(super) const fn mac(self) -> u64 {
        match self {
            Leg::First => 0x0e78_0000_0001,
            Leg::Second => 0x0e78_0000_0002,
        }
    }

    pub(super) const fn zone(self, direction: Direction) -> u16 {
        zone::of_proxy(direction)[self as usize]
    }

    /// Returns the action that looks a packet up among these legs, and continues in `table`.
    pub(super) fn look_up(self, direction: Direction, table: TableId) -> Action {
        Action::Ct(Ct {
            zone: Zone::Number(self.zone(direction)),
            table: Some(table.get()),
            ..Ct::default()
        })
    }

    /// Returns the action that commits a leg. `label` has the actions that fill its label.
    pub(super) fn commit(self, direction: Direction, label: Vec<Action>) -> Action {
        Action::Ct(Ct {
            commit: true,
            zone: Zone::Number(self.zone(direction)),
            actions: label,
            ..Ct::default()
        })
    }

    /// Matches the packets that replicas have sent on this leg.
    pub(super) fn returned(self, direction: Direction) -> Match {
        of_direction(Purpose::FromProxy.matches(), direction).exact(Field::EthDst, self.mac())
    }
}

/// A place in the pipeline of a pod with rules, where packets may belong to a leg.
#[derive(Clone, Copy)]
pub(super) struct Junction {
    pub(super) direction: Direction,
    pub(super) leg: Leg,
    pub(super) stage: Stage,
    /// The bit of `flags` for packets that have passed the junction.
    pub(super) passed: u32,
}

impl Junction {
    /// For the replies that a server with rules sends.
    pub(super) const SERVER: Junction = Junction {
        direction: Direction::Ingress,
        leg: Leg::Second,
        stage: Stage::LsInPreAcl,
        passed: detour::PASSED,
    };
    /// For the replies and ICMP errors that a client with rules receives.
    pub(super) const CLIENT: Junction = Junction {
        direction: Direction::Egress,
        leg: Leg::Second,
        stage: Stage::LsOutUnsnat,
        passed: detour::PASSED << 1,
    };
    /// For the ICMP errors about the replies of a server with rules. The proxy has sent those.
    pub(super) const ERRORS: Junction = Junction {
        direction: Direction::Ingress,
        leg: Leg::First,
        stage: Stage::LsOutUnsnat,
        passed: detour::PASSED << 2,
    };

    /// Returns the action after which a packet passes the junction without a look-up.
    pub(super) fn pass(self) -> Action {
        set_flag(Field::Reg(FLAGS), self.passed)
    }
}

/// Returns the bit that the numbers of a direction's replicas have.
pub(super) const fn direction_bit(direction: Direction) -> u16 {
    direction as u16 * REPLICAS
}

/// Limits a match to packets with the number of one of a direction's replicas.
pub(super) fn of_direction(matches: Match, direction: Direction) -> Match {
    matches.masked(REPLICA, direction_bit(direction), REPLICAS)
}

/// Returns the place of a replica's number in a register.
pub(super) fn number_in(register: Field) -> Subfield {
    Subfield::new(register, 0, 15)
}

/// Returns its place in the label of a leg. ACLs use other bits in the zone of a second leg.
pub(super) fn stored_number() -> Subfield {
    Subfield::new(Field::CtLabel, 80, 15)
}

/// Returns the place of the ticket in the label of a first leg.
pub(super) fn stored_ticket() -> Subfield {
    Subfield::new(Field::CtLabel, 0, 32)
}

/// Returns the actions that give a packet the MAC with the ticket from `source`.
pub(super) fn show_ticket(source: Subfield) -> Vec<Action> {
    vec![
        Action::set(Field::EthDst, TICKETED),
        Action::copy(source, Subfield::new(Field::EthDst, 0, 32)),
    ]
}

/// Returns `mac`, followed by the actions that send a tracked packet to the replica of its leg.
pub(super) fn to_stored_replica(mut mac: Vec<Action>) -> Vec<Action> {
    mac.extend([
        Action::copy(stored_number(), number_in(REPLICA)),
        resubmit(table::TO_PROXY),
    ]);
    mac
}

/// Returns a match for TCP in each family, within `matches`.
pub(super) fn tcp(matches: &Match) -> [Match; 2] {
    let segments = matches.clone().exact(Field::IpProto, TCP);
    [IP4, IP6].map(|family| segments.clone().exact(Field::EthType, family))
}

/// The register with the number of a packet's replica. Tunnels carry its lower 15 bits.
pub(super) const REPLICA: Field = Field::Reg(INPORT);
/// One more than the highest number of a replica, without the bit of its direction.
pub(super) const REPLICAS: u16 = 1 << 14;
/// The MAC by which a replica knows that it has to reset a first leg.
pub(super) const RESET: u64 = 0x0e79_0000_0000;
/// A MAC with which a replica accepts an ICMP error about either leg. Tickets have bit 31.
pub(super) const ANY_TICKET: u64 = TICKETED | 1 << 31;
/// The start of a MAC with a ticket.
const TICKETED: u64 = 0x0e77_0000_0000;
pub(super) const TCP: u8 = 6;
