//! Flows for *hairpins*: connections through a load balancer whose sender is also the selected
//! endpoint. A machine would not accept its own address as source, so the *hairpin address*
//! replaces it, and the packet leaves by its ingress port.
//!
//! If the source is the endpoint's address, the reply's source shows where it belongs, so nothing
//! is tracked (`compile_set` in `flow.rs`). A port with several addresses may send from another
//! one, which connection tracking has to remember:
//!
//! ```text
//!   request   ls_in_lb_snat       to the endpoint, from another address   ct_snat(hairpin address)
//!             ls_in_hairpin       from the hairpin address                back out of the port
//!   reply     ls_in_pre_lb        from the endpoint to the hairpin address   ct_snat
//!             ls_in_pre_stateful  a reply of such a connection            back out of the port
//! ```
//!
//! Must not: return a packet for an address that another port may have.

use std::collections::BTreeSet;
use std::net::IpAddr;

use uuid::Uuid;
use weft_expr::{Action, NatSide, Symbol, inport};
use weft_schema::keys;

use super::{EVERY_SWITCH, hairpin_register, nodes_of, set_number};
use crate::cells::cell::{self, Reader};
use crate::network::unit::draft::Draft;
use crate::network::unit::host::{PORTS, out_again, restore_source};
use crate::output::expression::{ct_nat, destined_to, sent_from, source_field};
use crate::output::logical_flow::{Datapath, Scope};
use crate::pipeline::priority;
use crate::pipeline::register::balancing::{self, SET};
use crate::pipeline::stage::Stage;
use crate::service::balancer::model::Balancer;

/// Adds the flow for hairpins to one address of a port. They leave by the same port, with the
/// hairpin address as source.
pub(crate) fn of_address(draft: &mut Draft, datapath: Datapath, ip: IpAddr, here: &Scope) {
    let (source, register) = (source_field(ip), hairpin_register(ip));
    let matches = balancing::is_balanced().is(1) & source.is(ip) & destined_to(ip);
    let mut actions = vec![source.copy_from(register)];
    actions.extend(out_again());
    draft.flows(datapath, here)(Stage::LsInHairpin, priority::HAIRPIN, matches, actions);
}

/// Adds the flows for the endpoints that [`of_address`] does not serve alone: those that no bound
/// port lists, and those on ports with several addresses. The pods behind a Service are neither.
pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid, balancer: &Balancer) {
    let row = reader.read(cell::BalancerRow(uuid));
    if row.is_some_and(|row| row.external_ids.contains_key(keys::OWNER)) {
        return;
    }
    let mut pairs = BTreeSet::new();
    for it in &balancer.addresses {
        let hairpin = balancer
            .hairpin_for(it.vip.address)
            .unwrap_or(it.vip.address);
        pairs.extend(it.endpoints.iter().map(|it| (it.address, hairpin)));
    }
    let endpoints = BTreeSet::from_iter(pairs.iter().map(|it| it.0));
    for set in &balancer.sets {
        let switches = reader.members(cell::OpenSwitchesOf(*set));
        for ip in endpoints.iter().filter(|_| !switches.is_empty()) {
            let is_listed = switches.iter().any(|switch| {
                let claim = reader.first(cell::AddressClaims(*switch, *ip));
                claim.is_some_and(|it| reader.read(cell::Place(it.port())).is_some())
            });
            if !is_listed {
                of_address(draft, EVERY_SWITCH, *ip, &nodes_of(&[*set]));
            }
        }
        for switch in switches {
            for pair in pairs
                .iter()
                .filter(|(endpoint, hairpin)| endpoint != hairpin)
            {
                from_other_address(reader, draft, (*set, switch), *pair);
            }
        }
    }
}

/// Adds the flows of the header's table, if the endpoint is one of several addresses of a port.
fn from_other_address(
    reader: &mut Reader<'_>,
    draft: &mut Draft,
    (set, switch): (Uuid, Uuid),
    (endpoint, hairpin): (IpAddr, IpAddr),
) -> Option<()> {
    let [port] = reader.members(cell::PortsWithAlias(switch, endpoint))[..] else {
        return None;
    };
    let claim = reader.first(cell::AddressClaims(switch, endpoint));
    let number = set_number(reader, set).filter(|_| claim.is_none_or(|it| it.port() == port))?;
    let here = Scope::At(reader.read(cell::Place(port))?.node.clone());
    let of_port = inport(reader.read(cell::SwitchPort(port))?.name.clone());
    let mut flows = draft.flows(Datapath::switch(switch), &here);
    let mut add = |stage, priority, matches, actions| {
        flows(stage, priority, of_port.clone() & matches, actions);
    };
    let request = || balancing::is_balanced().is(1) & destined_to(endpoint);
    let (stage, plain) = (Stage::LsInLbSnat, request() & sent_from(endpoint));
    add(stage, priority::HAIRPIN_PLAIN, plain, vec![Action::next()]);
    let register = hairpin_register(hairpin);
    // With these source ports, no reply looks like that of an untracked hairpin.
    let translate = vec![ct_nat(NatSide::Source, Some(hairpin), Some(PORTS))];
    add(
        stage,
        priority::HAIRPIN,
        request() & register.is(hairpin),
        translate,
    );
    let translated = request() & sent_from(hairpin);
    add(
        Stage::LsInHairpin,
        priority::HAIRPIN,
        translated,
        out_again().into(),
    );

    let may_be_reply = Symbol::Reg0.bit(13);
    let restore = vec![SET.set(number), may_be_reply.set(1), restore_source()];
    let back = sent_from(endpoint) & destined_to(hairpin);
    add(Stage::LsInPreLb, priority::HAIRPIN_RESTORE, back, restore);
    let reply = may_be_reply.is(1) & Symbol::CtRpl.is(1) & sent_from(endpoint);
    add(
        Stage::LsInPreStateful,
        priority::HAIRPIN_RESTORED,
        reply,
        out_again().into(),
    );
    Some(())
}
