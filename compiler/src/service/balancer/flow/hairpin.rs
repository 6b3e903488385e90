//! Flows for *hairpins*: connections through a load balancer whose sender is also the selected
//! endpoint. A machine would not accept its own address as source, so the *hairpin address*
//! replaces it, and the packet leaves by its ingress port.
//!
//! If the source is the endpoint's address, the reply's source shows where it belongs, so nothing
//! is tracked (`compile_set` in `flow.rs`). A port with several addresses may send from another
//! one, which connection tracking has to remember. Such a request is recognized by the one of its
//! two addresses that only the port can have:
//!
//! ```text
//!   the endpoint   ls_in_lb_snat       to it, from another address      ct_snat(hairpin address)
//!                  ls_in_hairpin       from the hairpin address         back out of the port
//!   the source     ls_out_unsnat       routed back to its own port      ct_snat(hairpin address)
//!   reply          ls_in_pre_lb        to the hairpin address           ct_snat
//!                  ls_in_pre_stateful  a reply of such a connection     back out of the port
//! ```
//!
//! Must not: return a packet for an address that another port may have. Nor may a request skip the
//! ACLs because of its source, which others can forge.

use std::collections::BTreeSet;
use std::net::IpAddr;

use uuid::Uuid;
use weft_expr::{Action, Expr, NatSide, Symbol, inport, outport};
use weft_schema::keys;

use super::{EVERY_SWITCH, hairpin_register, nodes_of, set_number};
use crate::cells::cell::{self, Reader};
use crate::network::model::SwitchPort;
use crate::network::unit::draft::Draft;
use crate::network::unit::host::{PORTS, out_again, restore_source};
use crate::output::expression::{ct_nat, destined_to, sent_from, source_field};
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::pipeline::priority;
use crate::pipeline::register::balancing::{self, SET};
use crate::pipeline::stage::Stage;
use crate::service::balancer::model::Balancer;

/// Adds the flows for hairpins of a port that is on `here`.
pub(crate) fn of_port(draft: &mut Draft, port: &SwitchPort, here: &Scope) {
    let (datapath, stage) = (Datapath::switch(port.switch), Stage::LsOutUnsnat);
    for (_, ip) in port.ips() {
        of_address(draft, datapath, ip, here);
        if port.may_have_others() {
            let is_new = Symbol::FlagsLoopback.is(0) & balancing::has_returned().is(0);
            let matches = outport(port.name.clone()) & sent_from(ip) & is_new;
            let mark = vec![balancing::has_returned().set(1), stage.enter()];
            draft.flows(datapath, here)(stage, priority::HAIRPIN_ROUTED, matches, mark);
        }
    }
}

/// Adds the flow for hairpins to one address of a port. They leave by the same port, with the
/// hairpin address as source.
fn of_address(draft: &mut Draft, datapath: Datapath, ip: IpAddr, here: &Scope) {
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
    let pairs = balancer.hairpins();
    let endpoints = BTreeSet::from_iter(pairs.iter().map(|it| it.0));
    for set in &balancer.sets {
        let switches = reader.members(cell::OpenSwitchesOf(*set));
        let Some(number) = set_number(reader, *set).filter(|_| !switches.is_empty()) else {
            continue;
        };
        let mut unlisted = endpoints.clone();
        unlisted.retain(|ip| {
            !switches.iter().any(|switch| {
                let claim = reader.first(cell::AddressClaims(*switch, *ip));
                claim.is_some_and(|it| reader.read(cell::Place(it.port())).is_some())
            })
        });
        for ip in &unlisted {
            of_address(draft, EVERY_SWITCH, *ip, &nodes_of(&[*set]));
        }
        for switch in switches {
            for &(endpoint, hairpin) in pairs.iter().filter(|it| it.0 != it.1) {
                let tracked = Tracked {
                    switch,
                    set: (*set, number),
                    endpoint,
                    hairpin,
                };
                if let Some(port) = tracked.owner(reader) {
                    tracked.by_endpoint(reader, draft, port);
                }
                if unlisted.contains(&endpoint) {
                    tracked.by_source(reader, draft);
                }
            }
        }
    }
}

/// The hairpins to one endpoint from other addresses of its port.
struct Tracked {
    switch: Uuid,
    /// The switch's set of load balancers, and its number.
    set: (Uuid, u32),
    endpoint: IpAddr,
    hairpin: IpAddr,
}

impl Tracked {
    /// Returns the only port that names the endpoint, if that port has further addresses.
    fn owner(&self, reader: &mut Reader<'_>) -> Option<Uuid> {
        let [port] = reader.members(cell::PortsWithAlias(self.switch, self.endpoint))[..] else {
            return None;
        };
        let claim = reader.first(cell::AddressClaims(self.switch, self.endpoint));
        claim.is_none_or(|it| it.port() == port).then_some(port)
    }

    /// Adds the flows for requests of the endpoint's [owner](Self::owner).
    fn by_endpoint(&self, reader: &mut Reader<'_>, draft: &mut Draft, port: Uuid) -> Option<()> {
        let here = Scope::At(reader.read(cell::Place(port))?.node.clone());
        let of_port = inport(reader.read(cell::SwitchPort(port))?.name.clone());
        let mut flows = draft.flows(Datapath::switch(self.switch), &here);
        let mut add = |stage, priority, matches, actions| {
            flows(stage, priority, of_port.clone() & matches, actions);
        };
        let request = || balancing::is_balanced().is(1) & destined_to(self.endpoint);
        let (stage, plain) = (Stage::LsInLbSnat, request() & sent_from(self.endpoint));
        add(stage, priority::HAIRPIN_PLAIN, plain, vec![Action::next()]);
        let other = request() & hairpin_register(self.hairpin).is(self.hairpin);
        add(stage, priority::HAIRPIN, other, self.translate());
        let (stage, translated) = (Stage::LsInHairpin, request() & sent_from(self.hairpin));
        add(stage, priority::HAIRPIN, translated, out_again().into());
        self.return_replies(add);
        Some(())
    }

    /// Adds the flows for an endpoint that any port may have. The router finds that port, and
    /// [`of_port`] marks a request that has come from there.
    fn by_source(&self, reader: &mut Reader<'_>, draft: &mut Draft) {
        if reader.is_empty(cell::UnlistedHosts(self.switch)) {
            return;
        }
        let nodes = Scope::on(NodeSet::Switch(self.switch));
        let mut add = draft.flows(Datapath::switch(self.switch), &nodes);
        // The router has cleared the registers, so all load balancers share one hairpin address.
        let all = reader.members(cell::HairpinsTo(self.set.0, self.endpoint));
        if all.first() == Some(&self.hairpin) {
            let returned = balancing::has_returned().is(1) & destined_to(self.endpoint);
            let stage = Stage::LsOutUnsnat;
            add(
                stage,
                priority::HAIRPIN_RETURNED,
                returned,
                self.translate(),
            );
        }
        self.return_replies(add);
    }

    fn translate(&self) -> Vec<Action> {
        // With these source ports, no reply looks like that of an untracked hairpin.
        vec![ct_nat(NatSide::Source, Some(self.hairpin), Some(PORTS))]
    }

    fn return_replies(&self, mut add: impl FnMut(Stage, u16, Expr, Vec<Action>)) {
        let (mark, from_endpoint) = (balancing::may_be_reply(), sent_from(self.endpoint));
        let restore = vec![SET.set(self.set.1), mark.set(1), restore_source()];
        let back = from_endpoint.clone() & destined_to(self.hairpin);
        add(Stage::LsInPreLb, priority::HAIRPIN_RESTORE, back, restore);
        let reply = mark.is(1) & Symbol::CtRpl.is(1) & from_endpoint;
        let stage = Stage::LsInPreStateful;
        add(stage, priority::HAIRPIN_RESTORED, reply, out_again().into());
    }
}
