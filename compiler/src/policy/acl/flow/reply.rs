//! Applies a change of policies to open connections on which only the server sends.
//!
//! ACLs are evaluated for the client's packets, and replies pass as long as their connection is
//! allowed. If the client is silent, a new denial would never take effect. So each connection
//! stores the [generation](crate::output::compilation::generation) of the ACLs that were last
//! evaluated for it, which is a hash of the node's ACL flows. A connection with another generation
//! is *outdated*.
//!
//! The first reply of an outdated connection is evaluated in place of a packet from the client:
//!
//! ```text
//!   find_outdated   compares the connection's generation with the node's
//!   reverse         saves the reply's fields on the stack, and exchanges source and destination
//!   (the ACLs)      of the opposite direction evaluate it like a packet from the client
//!   restore         takes the reply's own fields from the stack
//!   store           commits the verdict and the current generation, and passes or drops the reply
//! ```
//!
//! This happens at both ends, because the server's port and the client's port each track the
//! connection in a conntrack zone of their own. Bits of [`mode`] record how far a packet has come.
//!
//! A reply lacks some fields of the client's packets, so the connection keeps them in `ct_label`:
//!
//! | zone | bits | value |
//! | --- | --- | --- |
//! | the server's | 0 to 47 | the client's identity |
//! | the client's, through a load balancer | 0 to 63, and 64 to 79 | the endpoint's address (the lower half for IPv6), and its port |
//!
//! A reversed packet takes the slow path of Open vSwitch, because its ports were rewritten. That
//! happens at most once for each connection and generation. These flows have no logical form,
//! because a trace never sees a change of generation.
//!
//! Must not: apply to a port with ACLs that users wrote. Those may match fields that a reply does
//! not show, and may use the label.

use openflow_rs::{Action as OfAction, Ct, Field, Flow, Match, Subfield};
use weft_expr::Symbol;
use weft_schema::internal::domain_name::LABEL_BIT;

use crate::output::logical_flow::Scope;
use crate::output::lowering::{port_zone, resubmit, subfield, with_free_port};
use crate::policy::acl::step::{Step, Tier};

use crate::network::unit::draft::{Draft, physical_flow};
use crate::output::physical::set_bits;
use crate::pipeline::ct_state::{ESTABLISHED, INVALID, RELATED, REPLY, TRACKED};
use crate::pipeline::register::access::LABEL;
use crate::pipeline::register::{self, BLOCKED, NATTED, generation, mode};
use crate::pipeline::stage::Stage;
use crate::pipeline::{TableId, priority, table};
use crate::punts::packet::{IP4, IP6};

/// Adds the flows that all ports of a node share.
pub(super) fn compile(draft: &mut Draft, scope: &Scope) {
    let mut add = draft.physical_flows(scope);
    for (acls, stateful) in [
        (Stage::LsInAclAfterLb, Stage::LsInStateful),
        (Stage::LsOutAcl, Stage::LsOutStateful),
    ] {
        find_outdated(&mut add, acls);
        let reversed = in_mode(Match::new(), mode::REVERSED, 0);
        let restore = vec![resubmit(table::RESTORE)];
        add(stateful.table(), priority::REVERSED, reversed, restore);
        for headers in Headers::all() {
            store(&mut add, stateful, &headers);
        }
    }
    for headers in Headers::all() {
        reverse(&mut add, &headers);
        restore(&mut add, &headers);
    }
}

/// Adds the flows that compare the generation of a packet's connection, once for each packet, and
/// that send outdated replies to [`table::REVERSE`].
fn find_outdated(add: &mut impl FnMut(TableId, u16, Match, Vec<OfAction>), stage: Stage) {
    let begin = || Step::Connection.limit(Match::new());
    let valid = begin().masked(Field::CtState, TRACKED, TRACKED | INVALID);
    let compare = vec![
        set_mode(mode::COMPARED, 0),
        resubmit(table::GENERATION),
        resubmit(stage.table()),
    ];
    let pending = in_mode(valid, mode::STORES, mode::COMPARED);
    add(stage.table(), priority::OUTDATED, pending, compare);
    for family in [IP4, IP6] {
        // In the userspace datapath, later fragments have no ports.
        let reply = outdated(begin().exact(Field::EthType, family))
            .exact(Field::IpFrag, 0u8)
            .masked(Field::CtState, KNOWN_REPLY, KNOWN_REPLY | INVALID)
            .masked(Field::CtMark, generation::PRESENT, generation::PRESENT);
        let at_client = match stage {
            Stage::LsOutAcl => mode::AT_CLIENT,
            _ => 0,
        };
        let actions = vec![
            set_mode(mode::REVERSED | at_client, 0),
            resubmit(table::REVERSE),
        ];
        add(stage.table(), priority::OUTDATED, reply, actions);
    }
}

/// Adds the flows that give a reply the fields of the client's packets, and evaluate the ACLs for
/// those. At the server these are the ACLs for received packets. At the client they are those for
/// sent packets, which must see the endpoint instead of a load balancer's virtual address.
fn reverse(add: &mut impl FnMut(TableId, u16, Match, Vec<OfAction>), headers: &Headers) {
    let [inport, outport] = [register::INPORT, register::OUTPORT].map(Field::Reg);
    let exchanged = || {
        let mut actions = Vec::from_iter(headers.changed().map(OfAction::Push));
        for [source, destination] in headers.pairs() {
            let pair = [source, destination].map(Subfield::whole);
            actions.extend(pair.map(OfAction::Push));
            actions.extend(pair.map(OfAction::Pop));
        }
        actions.push(Step::Tier(Tier::ADMIN).load());
        actions
    };
    let from_label = |(field, label)| OfAction::copy(label, field);
    let mut at_server = exchanged();
    at_server.push(OfAction::copy(inport, outport));
    at_server.extend(identity().map(from_label));
    at_server.push(resubmit(Stage::LsOutAcl.table()));
    let matches = in_mode(headers.matches(), 0, mode::AT_CLIENT);
    add(table::REVERSE, headers.rank(), matches, at_server);
    for (natted, hairpin) in [(0, 0), (NATTED, 0), (NATTED, mode::HAIRPIN)] {
        let mut actions = exchanged();
        actions.push(OfAction::copy(outport, inport));
        if natted != 0 {
            actions.extend(headers.endpoint().map(from_label));
            if headers.family == IP6 {
                let upper = Subfield::new(Field::Ipv6Dst, 64, 64);
                actions.push(OfAction::copy(Field::XReg(register::NETWORK), upper));
            }
        }
        actions.push(resubmit(match hairpin {
            0 => Stage::LsInAclAfterLb.table(),
            _ => Stage::LsOutAcl.table(),
        }));
        let (set, clear) = (mode::AT_CLIENT | hairpin, mode::HAIRPIN & !hairpin);
        let matches = in_mode(headers.matches(), set, clear).masked(Field::CtMark, natted, NATTED);
        add(table::REVERSE, headers.rank(), matches, actions);
    }
}

/// Adds the flows that give a reversed reply its own fields again, and continue in the stage
/// `stateful` of its own direction. The step still shows whether it was denied.
fn restore(add: &mut impl FnMut(TableId, u16, Match, Vec<OfAction>), headers: &Headers) {
    for (at_client, stage) in [
        (0, Stage::LsInStateful),
        (mode::AT_CLIENT, Stage::LsOutStateful),
    ] {
        let mut actions = Vec::from_iter(headers.changed().rev().map(OfAction::Pop));
        actions.push(set_mode(0, mode::REVERSED | mode::HAIRPIN));
        actions.push(resubmit(stage.table()));
        let matches = in_mode(headers.matches(), at_client, mode::AT_CLIENT & !at_client);
        add(table::RESTORE, headers.rank(), matches, actions);
    }
}

/// Adds the flows that commit an outdated connection with its verdict and the current generation.
/// Each flow has a priority just above the logical flow that commits the same verdict without a
/// generation. There are three cases, each with one flow that allows and one that blocks:
///
/// - A reply leaves `ct_label` unchanged.
/// - A packet from the client stores the client's identity, if this is the server's zone.
/// - A packet from the client that was load-balanced stores the endpoint, in the client's zone.
///   Only this case reads a port number, so only it needs a flow for each transport protocol.
fn store(
    add: &mut impl FnMut(TableId, u16, Match, Vec<OfAction>),
    stage: Stage,
    headers: &Headers,
) {
    let of_client = |fields: &mut dyn Iterator<Item = (Subfield, Subfield)>| {
        Vec::from_iter(fields.map(|(field, label)| OfAction::copy(field, label)))
    };
    let mut cases = Vec::new();
    let mut case = |rank, matches: Match, reply: u128, label| {
        let matches = matches.masked(Field::CtState, TRACKED | reply, TRACKED | RELATED | REPLY);
        cases.push((rank, outdated(matches), reply == 0, label));
    };
    if headers.ports.is_none() {
        case(0, headers.matches(), REPLY, Vec::new());
        let label = match stage {
            Stage::LsOutStateful => of_client(&mut identity()),
            _ => Vec::new(),
        };
        case(0, headers.matches(), 0, label);
    }
    if stage == Stage::LsInStateful {
        let balanced = headers.matches().masked(Field::CtMark, NATTED, NATTED);
        let label = of_client(&mut headers.endpoint());
        case(headers.rank() + 1, balanced, 0, label);
    }
    let (own, on) = (stage.table(), stage.next_table());
    for (rank, matches, is_request, label) in cases {
        let allow = match is_request && stage == Stage::LsInStateful && rank == 0 {
            true => with_free_port(commit(0, &label)),
            false => OfAction::Ct(commit(0, &label)),
        };
        let allow = vec![allow, resubmit(on)];
        add(own, priority::STORE_ALLOWED + rank, matches.clone(), allow);
        let state = matches
            .get(Field::CtState)
            .map_or((0, 0), |it| (it.value, it.mask));
        let denied = Step::Denied.limit(matches);
        let denied = denied.masked(Field::CtState, state.0 | ESTABLISHED, state.1 | ESTABLISHED);
        let block = vec![OfAction::Ct(commit(BLOCKED, &label))];
        add(own, priority::STORE_DENIED + rank, denied, block);
    }
}

/// Returns the flow that replaces one of [`store`] if a domain name has allowed a packet from the
/// client, and also stores the name's label. `sent` matches a port's packets of one IP version.
pub(super) fn store_label(sent: Match) -> Flow {
    let (register, label) = (
        subfield(LABEL.whole()),
        subfield(Symbol::CtAclLabel.whole()),
    );
    let matches = outdated(sent)
        .masked(Field::CtState, TRACKED, TRACKED | RELATED | REPLY)
        .masked(Field::CtMark, 0u32, NATTED)
        .masked(register.field, LABEL_BIT, LABEL_BIT);
    let stage = Stage::LsInStateful;
    let on = resubmit(stage.next_table());
    let actions = vec![
        with_free_port(commit(0, &[OfAction::copy(register, label)])),
        on,
    ];
    physical_flow(stage.table(), priority::STORE_LABEL, matches, actions)
}

/// Returns the action that commits a connection with the current generation. `blocked` is
/// [`BLOCKED`] or 0, and `label` has the actions that fill `ct_label`.
fn commit(blocked: u32, label: &[OfAction]) -> Ct {
    let mark = set_bits(Field::CtMark, blocked, BLOCKED);
    let current = generation::PARTS.map(|(low, width)| {
        let part = |field| Subfield::new(field, low, width);
        OfAction::copy(part(Field::Reg(generation::REGISTER)), part(Field::CtMark))
    });
    Ct {
        commit: true,
        zone: port_zone(),
        actions: [&[mark][..], &current, label].concat(),
        ..Ct::default()
    }
}

/// The address and port fields of one combination of IP version and transport protocol.
struct Headers {
    family: u16,
    /// Source and destination.
    addresses: [Field; 2],
    /// The protocol, with source and destination port. `None` for all other protocols.
    ports: Option<(u8, [Field; 2])>,
}

impl Headers {
    fn all() -> impl Iterator<Item = Headers> {
        let families = [
            (IP4, [Field::Ipv4Src, Field::Ipv4Dst]),
            (IP6, [Field::Ipv6Src, Field::Ipv6Dst]),
        ];
        let protocols = [
            None,
            Some((6, [Field::TcpSrc, Field::TcpDst])),
            Some((17, [Field::UdpSrc, Field::UdpDst])),
            Some((132, [Field::SctpSrc, Field::SctpDst])),
        ];
        families.into_iter().flat_map(move |(family, addresses)| {
            protocols.map(|ports| Headers {
                family,
                addresses,
                ports,
            })
        })
    }

    fn matches(&self) -> Match {
        let ip = Match::new().exact(Field::EthType, self.family);
        match self.ports {
            Some((protocol, _)) => ip.exact(Field::IpProto, protocol),
            None => ip,
        }
    }

    /// Returns a priority among the flows of one IP version: 1 for a protocol with ports, and 0 for
    /// the flow that takes all other protocols.
    fn rank(&self) -> u16 {
        self.ports.is_some().into()
    }

    /// Returns the fields to exchange, each as source and destination.
    fn pairs(&self) -> impl DoubleEndedIterator<Item = [Field; 2]> {
        let ports = self.ports.map(|(_, ports)| ports);
        [self.addresses].into_iter().chain(ports)
    }

    /// Returns all fields that [`reverse`] may change, in the order in which it saves them.
    fn changed(&self) -> impl DoubleEndedIterator<Item = Subfield> {
        use register::{INPORT, ORIGIN, OUTPORT, SENDER};
        let registers = [INPORT, OUTPORT, ORIGIN, SENDER].map(Field::Reg);
        self.pairs().flatten().chain(registers).map(Subfield::whole)
    }

    /// Returns the destination address and port of a packet, each with its place in the label.
    fn endpoint(&self) -> impl Iterator<Item = (Subfield, Subfield)> {
        let [_, address] = self.addresses;
        let address = stored(address, if self.family == IP4 { 32 } else { 64 }, 0);
        let port = self.ports.map(|(_, [_, port])| stored(port, 16, 64));
        [address].into_iter().chain(port)
    }
}

/// Returns the registers of the sender's [identity](crate::policy::identity), each with its place
/// in the label. An identity is a number that packets carry, and that ACLs match instead of the
/// addresses of pods with the same labels.
fn identity() -> impl Iterator<Item = (Subfield, Subfield)> {
    let low = stored(Field::Reg(register::SENDER), 32, 0);
    [low, stored(Field::Reg(register::ORIGIN), 16, 32)].into_iter()
}

/// Pairs the lowest `bits` of a field with their place in `ct_label`, which starts at `offset`.
fn stored(field: Field, bits: u16, offset: u16) -> (Subfield, Subfield) {
    let label = Subfield::new(Field::CtLabel, offset, bits);
    (Subfield::new(field, 0, bits), label)
}

/// Limits a match to connections that do not have the current generation.
fn outdated(matches: Match) -> Match {
    in_mode(matches, mode::STORES | mode::COMPARED, mode::CURRENT)
}

/// Limits a match to packets that have the [`mode`] bits `set`, and lack the bits `clear`.
pub(super) fn in_mode(matches: Match, set: u32, clear: u32) -> Match {
    matches.masked(Field::Reg(0), set, set | clear)
}

pub(super) fn set_mode(set: u32, clear: u32) -> OfAction {
    set_bits(Field::Reg(0), set, set | clear)
}

/// The state of a reply of a known connection.
pub(super) const KNOWN_REPLY: u128 = TRACKED | ESTABLISHED | REPLY;
