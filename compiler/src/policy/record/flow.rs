//! The constant flows of the [record](crate::policy::record). They find the first packets of
//! connections, and pass them through table `seen` with their [`Point`] in `flags`.
//!
//! | point | where | how |
//! | --- | --- | --- |
//! | delivered | table `deliver` | its flows call [`count_delivery`] |
//! | ongoing | table `deliver` | the same call, for a client's later packets |
//! | balanced | `ls_in_lb_snat` | a detour: a flow above all others counts, and repeats the stage |
//! | denied | `ls_in_stateful`, `ls_out_stateful` | a detour just above the flow that drops |
//!
//! Table `opening` passes first packets to table `seen`, and later ones to table `ongoing`. There a
//! flow that the controller has added counts the packet, or else the packet is reported and noted.
//!
//! These flows have no logical form, because they do not change a packet's way.
//!
//! Must not: track a packet. Ports without ACLs would lose 6 % of their UDP exchanges.

use openflow_rs::{Action, Field, Match, PortNo};

use super::entry::NEW;
use super::model::{Point, Transport};
use super::note;
use crate::cells::cell::{self, Reader};
use crate::network::unit::draft::Draft;
use crate::output::logical_flow::{NodeSet, Scope};
use crate::output::lowering::resubmit;
use crate::output::physical::{MULTICAST, set_bits};
use crate::pipeline::ct_state::{DNAT, ESTABLISHED, REPLY, TRACKED};
use crate::pipeline::register::{FLAGS, OPENS, POINT};
use crate::pipeline::stage::Stage;
use crate::pipeline::tcp_flags::{ACK, SYN};
use crate::pipeline::{TableId, priority, table};
use crate::policy::acl::step::Step;
use crate::punts::packet::kind::Kind;

/// Adds the flows that all nodes have, and those of nodes with ACLs.
pub(crate) fn compile_common(reader: &mut Reader<'_>, draft: &mut Draft) {
    if reader.is(cell::RecordIsOff) {
        return;
    }
    everywhere(&mut draft.physical_flows(&Scope::Everywhere));
    ongoing(&mut draft.physical_flows(&Scope::Everywhere));
    note::compile(&mut draft.physical_flows(&Scope::Everywhere));
    let policed = Scope::on(NodeSet::Policed);
    with_acls(&mut draft.physical_flows(&policed));
}

/// Returns the actions that count a packet before it leaves by the port in `reg13`. Empty if the
/// record is off.
pub(crate) fn count_delivery(reader: &mut Reader<'_>) -> Vec<Action> {
    match reader.is(cell::RecordIsOff) {
        true => Vec::new(),
        false => delivery().into(),
    }
}

/// Like [`count_delivery`], for flows that cannot depend on rows. If the record is off, the table
/// that they call is empty.
pub(crate) fn delivery() -> [Action; 2] {
    [
        set_flags(Point::Delivered.flags(), POINT),
        resubmit(table::OPENING),
    ]
}

/// Adds the flows of all nodes: those of table `opening`, the detour for balanced packets, and the
/// report. Without connection tracking, a datagram counts if it goes to a port below 32768.
fn everywhere(add: &mut impl FnMut(TableId, u16, Match, Vec<Action>)) {
    let mut ignore = |priority, matches| add(table::OPENING, priority, matches, Vec::new());
    let of_controller = Match::new().exact(Field::InPort, PortNo::CONTROLLER.0);
    ignore(priority::NOT_RECORDED, of_controller);
    let multicast = Match::new().masked(Field::EthDst, MULTICAST, MULTICAST);
    ignore(priority::NOT_RECORDED, multicast);
    let state = TRACKED | ESTABLISHED;
    let known = Match::new().masked(Field::CtState, state, state);
    ignore(priority::KNOWN_DATAGRAM, known);

    let mut count = |priority, matches| {
        add(
            table::OPENING,
            priority,
            matches,
            vec![resubmit(table::SEEN)],
        );
    };
    for (is_ipv6, echo) in [
        (false, (Field::IcmpType, 8u8)),
        (true, (Field::Icmpv6Type, 128)),
    ] {
        let syn = Transport::Tcp
            .matches(is_ipv6)
            .masked(Field::TcpFlags, SYN, SYN | ACK);
        count(priority::OPENS, syn);
        let ping = Transport::Icmp.matches(is_ipv6).exact(echo.0, echo.1);
        count(priority::OPENS, ping);
    }
    for (datagram, port) in datagrams() {
        count(
            priority::TO_SERVER_PORT,
            datagram.masked(port, 0u8, CLIENT_PORT),
        );
    }

    let stage = Stage::LsInLbSnat.table();
    let translated = Match::new()
        .masked(Field::CtState, NEW | DNAT, NEW | DNAT)
        .masked(Field::Reg(FLAGS), 0u8, POINT);
    add(
        stage,
        priority::COUNT_BALANCED,
        translated,
        detour(Point::Balanced, stage),
    );

    let missed = [vec![note::report(Kind::Connection)], note::take(0)].concat();
    add(table::SEEN, priority::DEFAULT, Match::new(), missed);
}

/// Adds the flows that find a client's later packets where they are delivered. A client has a port
/// from 32768. Without connection tracking, a TCP server must have a lower one, and datagrams
/// between two such ports count in both directions.
fn ongoing(add: &mut impl FnMut(TableId, u16, Match, Vec<Action>)) {
    let sources = [
        (Transport::Tcp, Field::TcpSrc),
        (Transport::Udp, Field::UdpSrc),
        (Transport::Sctp, Field::SctpSrc),
    ];
    for (is_ipv6, (protocol, source)) in [false, true]
        .map(|it| sources.map(|own| (it, own)))
        .concat()
    {
        let of_client = protocol
            .matches(is_ipv6)
            .masked(Field::Reg(FLAGS), Point::Delivered.flags(), POINT)
            .masked(source, CLIENT_PORT, CLIENT_PORT);
        let mut count = |priority, matches| {
            add(
                table::OPENING,
                priority,
                matches,
                vec![resubmit(table::ONGOING)],
            );
        };
        let state = TRACKED | ESTABLISHED;
        let tracked = of_client
            .clone()
            .masked(Field::CtState, state, state | REPLY);
        count(priority::OF_CLIENT, tracked);
        if protocol == Transport::Tcp {
            let later = of_client.masked(Field::TcpFlags, ACK, SYN | ACK);
            count(
                priority::TO_SERVER_PORT,
                later.masked(Field::TcpDst, 0u8, CLIENT_PORT),
            );
        } else if let Some(port) = protocol.port_field() {
            let first = of_client.masked(Field::IpFrag, 0u8, LATER);
            count(
                priority::TO_SERVER_PORT,
                first.masked(port, CLIENT_PORT, CLIENT_PORT),
            );
        }
    }
    let missed = note::take(Point::Ongoing.flags());
    add(table::ONGOING, priority::DEFAULT, Match::new(), missed);
}

/// Adds the detours for denied packets. Ports with ACLs track connections, so their new datagrams
/// get the flag `OPENS`, and count with any destination port.
fn with_acls(add: &mut impl FnMut(TableId, u16, Match, Vec<Action>)) {
    for (point, stage) in [
        (Point::DeniedAtSender, Stage::LsInStateful.table()),
        (Point::DeniedAtReceiver, Stage::LsOutStateful.table()),
    ] {
        // Both points of denial have this bit.
        let is_counted = Point::DeniedAtSender.flags();
        let denied = Step::Denied.limit(Match::new().masked(Field::Reg(FLAGS), 0u8, is_counted));
        // A denied datagram is no reply, whatever its port.
        let actions = [vec![set_flags(OPENS, OPENS)], detour(point, stage)].concat();
        add(stage, priority::COUNT_DENIED, denied, actions);
    }
    // A commit clears the state of the connection, so a flag has to keep it until the delivery.
    let stage = Stage::LsOutStateful.table();
    let new = Match::new()
        .masked(Field::CtState, NEW, NEW)
        .masked(Field::Reg(FLAGS), 0u8, OPENS);
    let actions = vec![set_flags(OPENS, OPENS), resubmit(stage)];
    add(stage, priority::NOTE_NEW, new, actions);
    for (datagram, _) in datagrams() {
        let opens = datagram.masked(Field::Reg(FLAGS), OPENS, OPENS);
        add(
            table::OPENING,
            priority::OPENS,
            opens,
            vec![resubmit(table::SEEN)],
        );
    }
}

/// Returns the actions that count a packet, and then repeat a table.
fn detour(point: Point, table: TableId) -> Vec<Action> {
    vec![
        set_flags(point.flags(), POINT),
        resubmit(table::OPENING),
        resubmit(table),
    ]
}

/// Returns a match for each kind of datagram, with the field of its destination port. Later
/// fragments do not match.
fn datagrams() -> impl Iterator<Item = (Match, Field)> {
    let kinds = [Transport::Udp, Transport::Sctp].into_iter();
    let kinds = kinds.flat_map(|protocol| [(protocol, false), (protocol, true)]);
    kinds.filter_map(|(protocol, is_ipv6)| {
        let first = protocol.matches(is_ipv6).masked(Field::IpFrag, 0u8, LATER);
        Some((first, protocol.port_field()?))
    })
}

fn set_flags(value: u32, mask: u32) -> Action {
    set_bits(Field::Reg(FLAGS), value, mask)
}

/// The bit of a port number that Linux gives clients (`net.ipv4.ip_local_port_range`).
const CLIENT_PORT: u16 = 1 << 15;
/// The bit of `ip_frag` for all fragments but the first.
const LATER: u8 = 1 << 1;
