//! The flows of a port whose ACLs allow [domain names](crate::policy::domain_name), and the
//! directive that lists the names for its session.
//!
//! | table | flow |
//! | --- | --- |
//! | `ls_out_policed` | copies the answers of the cluster's DNS to the controller, and passes them on |
//! | `ls_in_stateful` | pauses a denied first packet, because its answer may still be on the way |
//! | `ls_in_acl_after_lb` | sends a packet that the controller returns as denied to its drop |
//! | `ls_in_stateful` | stores the name's label with an allowed connection |
//!
//! Each *term* of such an ACL (`acl/model.rs`) is a conjunctive match (ovs-fields(7)). The node's
//! *session* in the controller adds the addresses that the port resolves to its last clause. The
//! *label* is a hash of the name. A connection that has it meets that clause without an address, so
//! it stays open after the address has expired.
//!
//! A *step* is the state of a packet in the stage with ACLs (`acl/step.rs`), and `Step::limit`
//! narrows a match to one. The *mode* is a set of flags in `reg0` (`pipeline/register.rs`).
//! `in_mode` matches them and `set_mode` changes them. Both take the set bits, then the clear ones.
//!
//! These flows have no logical form. They change no verdict, and a trace knows no DNS answers.
//!
//! Must not: add a flow for a port without such an ACL, or make an answer wait for the controller.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use openflow_rs::{Action as OfAction, Controller, Field, Flow, Match};

use super::reply::{KNOWN_REPLY, in_mode, set_mode, store_label};
use crate::cells::cell::{self, Reader};
use crate::network::model::Place;
use crate::network::node::Ofport;
use crate::network::unit::draft::{Draft, physical_flow};
use crate::output::directive::Directive;
use crate::output::logical_flow::Scope;
use crate::output::lowering::resubmit;
use crate::output::physical::from_address;
use crate::pipeline::ct_state::{INVALID, NEW, TRACKED};
use crate::pipeline::priority;
use crate::pipeline::register::{BLOCKED, NATTED, mode};
use crate::pipeline::stage::Stage;
use crate::policy::acl::model::{Acl, Conditions, Term};
use crate::policy::acl::step::Step;
use crate::policy::domain_name::rule::{Clause, DomainRules, SendingPort};
use crate::punts::packet::kind::{DNS_ANSWERS, HELD_PACKETS, Kind};
use crate::punts::packet::{IP4, IP6};

/// Adds the flows of a port. `terms` are those that apply to it.
pub(super) fn compile(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (port, place): (SendingPort, &Place),
    terms: &[(Arc<Acl>, Term)],
) {
    let (mut rules, mut servers) = (Vec::new(), BTreeSet::new());
    for (acl, term) in terms {
        if let (Some(domain), Conditions::Clauses(others)) = (&acl.domain, &term.conditions)
            && let Some(id) = reader.read(cell::TermNumber(term.uuid)).copied()
        {
            // `id` names the conjunctive match, and `n` counts its clauses. The port is one too.
            let n = u8::try_from(others.len() + 1).unwrap_or(u8::MAX);
            let priority = acl.priority;
            rules.push((domain.pattern.clone(), Clause { priority, id, n }));
            servers.extend(domain.servers.iter().copied());
        }
    }
    if rules.is_empty() {
        return;
    }
    let directive = Directive::Domains(DomainRules { port, rules });
    draft.directive(&Scope::At(place.node.clone()), directive);
    let mut flows = Vec::new();
    for server in servers {
        flows.extend(copy_answers(port, place.ofport, server));
    }
    for family in [IP4, IP6] {
        let sent = || port.sent().exact(Field::EthType, family);
        flows.extend([hold(sent(), place.ofport), store_label(sent())]);
    }
    let (table, denied) = (
        Stage::LsInAclAfterLb.table(),
        Step::Denied.limit(port.sent()),
    );
    let drop = vec![resubmit(Stage::LsInStateful.table())];
    flows.push(physical_flow(table, priority::HELD_DENIED, denied, drop));
    let here = Scope::At(place.node.clone());
    for flow in flows {
        draft.physical(&here, flow);
    }
}

/// Returns the flows that copy the answers of a server. They match only replies on connections that
/// the port has opened to the server's virtual address, so no other pod can send one.
fn copy_answers(port: SendingPort, ofport: Ofport, server: IpAddr) -> [Flow; 2] {
    let from_server = from_address(port.received(), server);
    let reply = in_mode(from_server, 0, mode::COPIED)
        .masked(Field::CtState, KNOWN_REPLY, KNOWN_REPLY | INVALID)
        .masked(Field::CtMark, NATTED, NATTED | BLOCKED);
    let table = Stage::LsOutPoliced.table();
    [(TCP, Field::TcpSrc), (UDP, Field::UdpSrc)].map(|(protocol, source)| {
        let matches = reply
            .clone()
            .exact(Field::IpProto, protocol)
            .exact(source, DNS_PORT);
        // As an argument of the action, the meter drops only copies.
        let copy = DNS_ANSWERS.action(ofport.get(), Kind::DnsAnswer.userdata(&[]));
        let actions = vec![copy, set_mode(mode::COPIED, 0), resubmit(table)];
        physical_flow(table, priority::DNS_ANSWER, matches, actions)
    })
}

/// Returns the flow that pauses a denied first packet, once. The packet resumes in the stage with
/// the ACLs. The controller either resets its step to `Connection`, so that it is evaluated again,
/// or leaves it at `Denied`.
///
/// `port.rs` sets `MAY_WAIT` for ports with names, and this flow clears it. `HAIRPIN` packets go
/// through a load balancer to the port itself, and are not paused.
fn hold(sent: Match, ofport: Ofport) -> Flow {
    let matches = in_mode(Step::Denied.limit(sent), mode::MAY_WAIT, mode::HAIRPIN)
        .masked(Field::CtState, TRACKED | NEW, TRACKED | NEW)
        .exact(Field::IpFrag, 0u8);
    let actions = vec![
        // Open vSwitch ignores the meter of a `controller` action that pauses.
        OfAction::Meter(HELD_PACKETS.of(ofport.get())),
        set_mode(0, mode::MAY_WAIT),
        OfAction::Controller(Controller {
            userdata: Kind::Held.userdata(&[]),
            pause: true,
            ..Controller::default()
        }),
        resubmit(Stage::LsInAclAfterLb.table()),
    ];
    physical_flow(
        Stage::LsInStateful.table(),
        priority::HOLD,
        matches,
        actions,
    )
}

const TCP: u8 = 6;
const UDP: u8 = 17;
const DNS_PORT: u16 = 53;
