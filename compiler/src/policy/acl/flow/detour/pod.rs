//! The flows of the [detour](super) for one pod with rules: on its own node, and for each address
//! two on the nodes of the replicas.
//!
//! The proxy's packets enter the pod's switch as if the pod or its router had sent them.
//!
//! Must not: look up packets of TCP ports that have no HTTP rule.

use std::collections::BTreeSet;

use openflow_rs::{Action, Field, Match, Subfield};
use uuid::Uuid;
use weft_expr::Masked;
use weft_schema::internal::http::Direction;

use super::legs::{AddPhysical, valid_first_leg};
use super::replicas::lead_to;
use super::wire::{
    Junction, Leg, REPLICA, TCP, number_in, show_ticket, stored_number, stored_ticket, tcp,
    to_stored_replica,
};
use crate::cells::cell::{self, Reader};
use crate::network::unit::draft::{Draft, keys_of};
use crate::network::unit::entrance::as_sender;
use crate::output::logical_flow::{NodeSet, Scope};
use crate::output::lowering::resubmit;
use crate::output::physical::{forget_ingress_port, from_address, set_flag, to_address};
use crate::pipeline::ct_state::{INVALID, REPLY, TRACKED};
use crate::pipeline::register::{FLAGS, OFPORT, OUTPORT, detour};
use crate::pipeline::stage::Stage;
use crate::pipeline::{OPTION_FIELD, priority, table};
use crate::policy::acl::flow::port::terms_of;
use crate::policy::acl::model::Conditions;
use crate::policy::domain_name::rule::SendingPort;
use crate::punts::packet::{IP4, IP6};

/// Adds the flows of the port with this UUID. It has none without a node or a router, so its
/// connections with HTTP rules fail.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) -> Option<()> {
    let port = reader.read(cell::SwitchPort(uuid)).cloned()?;
    let place = reader.read(cell::Place(uuid)).cloned()?;
    let router = reader.first(cell::RouterPortsOn(port.switch))?;
    let router = reader.read(cell::RouterPort(router))?.mac;
    let (datapath, key) = keys_of(reader, port.switch, uuid)?;
    let macs = |source: weft_expr::Mac, destination: weft_expr::Mac| {
        vec![
            Action::CtClear,
            forget_ingress_port(),
            Action::set(Field::EthSrc, source.to_bits()),
            Action::set(Field::EthDst, destination.to_bits()),
        ]
    };
    let own = port.addresses.first()?.0;
    let mut pod = Pod {
        port: SendingPort::new(datapath, key),
        sends: macs(own, router),
        receives: macs(router, own),
    };
    // A router writes no Geneve option, so the packet would take its purpose to the next node.
    let option = Subfield::new(Field::TunMetadata(OPTION_FIELD), 0, 32);
    pod.sends.extend([
        Action::set(Field::Reg(OUTPORT), 0u8),
        Action::copy(Field::Reg(OUTPORT), option),
    ]);
    (pod.sends).extend(as_sender(reader, (port.switch, uuid), &place)?);
    pod.receives.extend([
        Action::set(Field::Metadata, datapath.get()),
        Action::set(REPLICA, 0u8),
        Action::set(Field::Reg(OUTPORT), key.get()),
        Action::set(Field::Reg(OFPORT), place.ofport.get()),
    ]);
    draft.own("Logical_Switch_Port", uuid, &port.name);
    let here = Scope::At(place.node.clone());
    let terms = terms_of(reader, uuid, &port, &place.node);
    for direction in Direction::ALL {
        let (mut tickets, mut ports) = (BTreeSet::new(), BTreeSet::new());
        for (acl, term) in &terms {
            if let Some((_, ticket)) = acl.ticket.filter(|it| it.0 == direction) {
                tickets.insert(ticket);
                ports.extend(server_ports(&term.conditions));
            }
        }
        if tickets.is_empty() {
            continue;
        }
        keep_tickets(&mut draft.physical_flows(&here), direction, &tickets);
        pod.intercept(&mut draft.physical_flows(&here), direction, &ports);
        // Without the group's row, so that a new replica does not recompile each pod.
        let groups =
            Vec::from_iter(reader.first(cell::PortGroupsNamed(direction.replicas().into())));
        let switches = Vec::new();
        let replicas = NodeSet::Grouped { groups, switches };
        for (_, address) in port.ips() {
            for leg in [Leg::First, Leg::Second] {
                let returned = match (direction == Direction::Ingress) == (leg == Leg::First) {
                    true => from_address(leg.returned(direction), address),
                    false => to_address(leg.returned(direction), address),
                };
                let to_pod = (table::TO_POD, returned.clone());
                lead_to(reader, draft, (&replicas, &place.node), to_pod, &[]);
                let add = &mut draft.physical_flows(&here);
                pod.admit(add, (direction, leg), returned, &ports);
            }
        }
    }
    Some(())
}

/// A pod with rules, on its own node.
struct Pod {
    port: SendingPort,
    /// The actions after which a packet looks as if the pod had sent it to its router.
    sends: Vec<Action>,
    /// The same for a packet from the router to the pod.
    receives: Vec<Action>,
}

impl Pod {
    /// Adds the flows that look up those packets of the pod which may belong to a leg.
    fn intercept(&self, add: &mut impl AddPhysical, direction: Direction, ports: &Ports) {
        let mut look_up = |junction: Junction, priority, matches: Match| {
            let matches = matches.masked(Field::Reg(FLAGS), 0u8, junction.passed);
            let actions = vec![junction.leg.look_up(direction, table::WHICH_LEG)];
            add(junction.stage.table(), priority, matches, actions);
        };
        let (of_replies, own, (of_errors, rank)) = match direction {
            Direction::Ingress => (
                Junction::SERVER,
                self.port.sent(),
                (Junction::ERRORS, priority::FIRST_LEG_ERROR),
            ),
            Direction::Egress => (
                Junction::CLIENT,
                self.port.received(),
                (Junction::CLIENT, priority::SECOND_LEG_REPLY),
            ),
        };
        for segment in tcp(&own) {
            for reply in with_ports(&segment, Field::TcpSrc, ports) {
                look_up(of_replies, priority::SECOND_LEG_REPLY, reply);
            }
        }
        // "Destination unreachable" and "packet too big".
        for (family, protocol, (field, kind)) in [
            (IP4, 1u8, (Field::IcmpType, 3u8)),
            (IP6, 58, (Field::Icmpv6Type, 1)),
            (IP6, 58, (Field::Icmpv6Type, 2)),
        ] {
            let error = self.port.received().exact(Field::EthType, family);
            let error = error.exact(Field::IpProto, protocol).exact(field, kind);
            look_up(of_errors, rank, error);
        }
    }

    /// Adds the flows that let the proxy's packets of one leg and address into the pod's switch.
    fn admit(
        &self,
        add: &mut impl AddPhysical,
        (direction, leg): (Direction, Leg),
        returned: Match,
        ports: &Ports,
    ) {
        let resume = |as_whom: &[Action], junction: Junction| {
            let rest = [junction.pass(), resubmit(junction.stage.table())];
            [as_whom, &rest].concat()
        };
        let actions = match (direction, leg) {
            (Direction::Ingress, Leg::First) => resume(&self.sends, Junction::SERVER),
            (Direction::Egress, Leg::First) => resume(&self.receives, Junction::CLIENT),
            (Direction::Ingress, Leg::Second) => {
                let label = vec![Action::copy(number_in(REPLICA), stored_number())];
                let past_acls = resubmit(Stage::LsOutQos.table());
                let commit = leg.commit(direction, label);
                [&[commit], &self.receives[..], &[past_acls]].concat()
            }
            (Direction::Egress, Leg::Second) => {
                let keep = Action::copy(REPLICA, Field::Reg(detour::REPLICA));
                let to_acls = [
                    Action::set(Field::Reg(OFPORT), leg.zone(direction)),
                    set_flag(Field::Reg(FLAGS), detour::SECOND_LEG),
                    resubmit(Stage::LsInPoliced.table()),
                ];
                [&[keep], &self.sends[..], &to_acls].concat()
            }
        };
        let (segment, reply) = (returned.exact(Field::IpProto, TCP), TRACKED | REPLY);
        let all = match leg {
            Leg::First => vec![segment.masked(Field::CtState, reply, reply | INVALID)],
            Leg::Second => with_ports(&segment, Field::TcpDst, ports),
        };
        for matches in all {
            add(table::FROM_PROXY, priority::ENTRY, matches, actions.clone());
        }
    }
}

/// Adds a flow for each ticket, which passes the first legs that have begun with it. OpenFlow
/// cannot compare two fields. Pods with the same ticket share its flow.
fn keep_tickets(add: &mut impl AddPhysical, direction: Direction, tickets: &BTreeSet<u32>) {
    for ticket in tickets.iter().copied() {
        let matches = valid_first_leg(direction)
            .exact(Field::Reg(detour::TICKET), ticket)
            .masked(Field::CtLabel, ticket, u32::MAX);
        let onwards = to_stored_replica(show_ticket(stored_ticket()));
        add(table::FIRST_LEG, priority::SAME_TICKET, matches, onwards);
    }
}

/// The TCP ports of servers. `None` stands for all.
type Ports = BTreeSet<Option<Masked>>;

/// Returns the ports that a term is limited to.
fn server_ports(conditions: &Conditions) -> Ports {
    let port = |fields: &[(weft_expr::Field, Masked)]| {
        let mut fields = fields.iter();
        (fields.find(|it| it.0 == weft_expr::Field::TcpDst)).map(|it| it.1)
    };
    match conditions {
        Conditions::Plain(fields) => Ports::from([port(fields)]),
        Conditions::Clauses(clauses) => (clauses.iter())
            .map(|clause| Ports::from_iter(clause.iter().map(|it| port(&it.fields))))
            .find(|ports| !ports.contains(&None))
            .unwrap_or_else(|| Ports::from([None])),
    }
}

fn with_ports(segment: &Match, field: Field, ports: &Ports) -> Vec<Match> {
    let limited = |port: &Option<Masked>| match port {
        Some(port) => segment.clone().masked(field, port.value, port.mask),
        None => segment.clone(),
    };
    ports.iter().map(limited).collect()
}
