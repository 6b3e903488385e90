//! The flows of all router policies except those of egress addresses, which `flow.rs` writes. In
//! their stage `lr_in_policy`, a packet has its route, and its TTL has been decremented.
//!
//! The *main chain* has the policies with an empty column `chain`, and is evaluated first. A named
//! chain is evaluated only after a `jump` to it.
//!
//! ```text
//!   main chain   reg9[7] == 0 && MATCH   ─┬─ allow    reg9[7] = 1; reg6 = 0; next
//!   chain C      reg6 == C && MATCH      ─┼─ jump D   reg9[7] = 1; reg6 = D; this stage again
//!                                         ├─ reroute  sets the next hop and the egress port
//!                                         └─ drop
//! ```
//!
//! With several next hops, the policy selects one by a hash, and stores its own number in `reg5`.
//! The following stage then has a flow for each next hop.

use std::collections::BTreeMap;
use std::sync::Arc;

use ipnet::IpNet;
use uuid::Uuid;
use weft_expr::{Action, Constant, Expr, Sets, Symbol};
use weft_schema::internal::holder::{HOST_ADDRESSES, TUNNEL_ADDRESSES};

use super::flow::{is_decided, keep_route, nodes_of, rank, undecided};
use super::model::{Effect, Rule, Verdict};
use super::row::{self, TABLE};
use crate::cells::cell::{self, Reader};
use crate::network::unit::draft::{Draft, tunnel_address};
use crate::network::unit::packet_length::check_or_skip;
use crate::output::logical_flow::Datapath;
use crate::pipeline::priority;
use crate::pipeline::stage::Stage;
use crate::policy::acl::row::listed_sets;
use crate::policy::rule_match::{by_residence, nodes_of_router};
use crate::routing::route::flow::towards;
use crate::routing::route::model::NextHop;

/// Writes the flows of a policy, or reports the problems of its egress addresses.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
    let Some(policy) = reader.read(cell::RouterPolicy(uuid)).cloned() else {
        return;
    };
    let (router, rule) = match &policy.effect {
        Effect::Reroute(hops) => return row::check(reader, (uuid, policy.router), hops),
        Effect::Rule(rule) => (policy.router, rule),
    };
    let matches = match with_members(reader, &rule.matches) {
        Ok(matches) => matches,
        Err(error) => return row::ignore(reader, uuid, ("match", error)),
    };
    draft.own(TABLE, uuid, "");
    let (scope, pending) = match rule.chain {
        // The router has only egress addresses and bare `allow`s. So this policy can only be an
        // exception to them, and only the nodes with a rerouted port need it.
        None if !reader.is(cell::HasOwnPolicies(router)) => (nodes_of(reader, router), undecided()),
        None => (nodes_of_router(reader, router), is_decided().is(0)),
        Some(chain) => (
            nodes_of_router(reader, router),
            CHAIN.is(number(reader, chain)),
        ),
    };
    let actions = actions(reader, uuid, rule);
    for (scope, matches) in by_residence(reader, scope.clone(), &(pending & matches)) {
        let mut add = draft.flows(Datapath::router(router), &scope);
        add(
            Stage::LrInPolicy,
            rank(policy.priority),
            matches,
            actions.clone(),
        );
    }
    if let Verdict::Reroute(hops) = &rule.verdict
        && hops.len() > 1
    {
        let own = number(reader, uuid);
        for (hop, choice) in hops.iter().zip(0u16..) {
            let chosen = CHOOSER.is(own) & Symbol::Reg8.bits(16, 31).is(choice);
            let actions = [vec![CHOOSER.set(0)], way(reader, hop)].concat();
            let mut add = draft.flows(Datapath::router(router), &scope);
            add(
                Stage::LrInIpRoutingEcmp,
                priority::POLICY_HOP,
                chosen,
                actions,
            );
        }
    }
}

fn actions(reader: &mut Reader<'_>, uuid: Uuid, rule: &Rule) -> Vec<Action> {
    let mut actions = Vec::from_iter(rule.mark.map(|mark| Symbol::PktMark.set(mark)));
    actions.extend(rule.chain.map(|_| CHAIN.set(0)));
    match &rule.verdict {
        Verdict::Drop => return vec![Action::Drop],
        Verdict::Allow => actions.extend(keep_route()),
        Verdict::Jump(chain) => {
            actions.push(CHAIN.set(number(reader, *chain)));
            actions.extend([is_decided().set(1), Stage::LrInPolicy.enter()]);
        }
        Verdict::Reroute(hops) => {
            actions.push(is_decided().set(1));
            match &hops[..] {
                [hop] => actions.extend(way(reader, hop)),
                _ => {
                    let choices = u16::try_from(hops.len()).unwrap_or(u16::MAX);
                    actions.push(CHOOSER.set(number(reader, uuid)));
                    actions.push(Action::select(Symbol::Reg8.bits(16, 31), choices));
                }
            }
        }
    }
    actions
}

/// Returns the actions that send a packet to a next hop. There are none if its port does not exist,
/// so the packet is dropped.
fn way(reader: &mut Reader<'_>, hop: &NextHop) -> Vec<Action> {
    let Some(port) = reader.read(cell::RouterPort(hop.port)) else {
        return Vec::new();
    };
    let mut actions = towards(port, hop.address);
    // Replaces the final `next`, so that a port without an MTU skips the check of the length.
    actions.pop();
    actions.push(match port.mtu {
        Some(_) => Stage::LrInChkPktLen.enter(),
        None => check_or_skip(None),
    });
    actions
}

/// Returns the number of a policy or chain. If all are in use, returns one that no other has.
fn number(reader: &mut Reader<'_>, of: Uuid) -> u32 {
    let number = reader.read(cell::RuleNumber(of));
    number.copied().unwrap_or(u32::MAX)
}

/// Replaces the sets in a match by their members. Two built-in sets have no row: the nodes' tunnel
/// addresses, and their hosts' further addresses.
fn with_members(reader: &mut Reader<'_>, matches: &Expr) -> Result<Expr, String> {
    let (text, mut built_in) = (matches.to_string(), BTreeMap::new());
    if text.contains(TUNNEL_ADDRESSES) {
        let nodes = reader.members(cell::Nodes).into_iter();
        let all = nodes.filter_map(|node| tunnel_address(reader, &node));
        built_in.insert(TUNNEL_ADDRESSES, all.map(IpNet::from).collect());
    }
    if text.contains(HOST_ADDRESSES) {
        let all = reader.each(cell::HostAddresses).copied().map(IpNet::from);
        built_in.insert(HOST_ADDRESSES, IpNet::aggregate(&all.collect()));
    }
    let matches = matches.with_members(&WithBuiltIn(listed_sets(reader), built_in));
    matches.map_err(|error| error.to_string())
}

/// Other sets, and the members of the sets without a row.
struct WithBuiltIn<S>(S, BTreeMap<&'static str, Vec<IpNet>>);

impl<S: Sets> Sets for WithBuiltIn<S> {
    fn address_set(&self, name: &str, width: u8) -> Option<Vec<Constant>> {
        let Some(all) = self.1.get(name) else {
            return self.0.address_set(name, width);
        };
        let fitting = all.iter().filter(|it| it.max_prefix_len() == width);
        Some(Vec::from_iter(
            fitting.map(|it| Constant::prefix(it.addr(), it.prefix_len())),
        ))
    }

    /// Always returns `None`, because port groups contain no ports of routers.
    fn port_group(&self, _name: &str) -> Option<Vec<Arc<str>>> {
        None
    }
}

/// The number of the policy that has selected one of its next hops.
const CHOOSER: Symbol = Symbol::Reg5;
/// The number of the chain that is evaluated next.
const CHAIN: Symbol = Symbol::Reg6;
