//! Proxy ARP and ND: a switch answers in a router's name for the addresses and networks in
//! `options:arp_proxy="[MAC] ADDRESS|NETWORK…"` of its port to that router.
//!
//! Must not: answer for an address that the switch answers for a port.

use std::sync::Arc;

use ipnet::IpNet;
use weft_expr::{Action, Mac, Predicate, Symbol, reply};

use super::draft::Draft;
use super::{derived, gateway};
use crate::cells::cell::{self, Reader};
use crate::guest::dhcp::value::{ignored, words};
use crate::network::model::address::{parse_mac, parse_prefix};
use crate::network::model::{Link, RouterPort};
use crate::network::topology::switch_port::diagnostic;
use crate::output::logical_flow::{Datapath, NodeSet, Scope};
use crate::pipeline::priority;
use crate::pipeline::stage::Stage;

pub(super) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, router_port: &RouterPort) {
    let Link::Switch { switch, port, name } = &router_port.link else {
        return;
    };
    let Some(row) = reader.read(cell::SwitchPortRow(*port)).cloned() else {
        return;
    };
    let Some(text) = row.options.get(OPTION) else {
        return;
    };
    let scope = Scope::on(NodeSet::Switch(*switch));
    let datapath = Datapath::switch(*switch);
    let mut proxy = router_port.clone();
    let mut words = words(text).peekable();
    if let Some(mac) = words.peek().and_then(|word| parse_mac(word).ok()) {
        words.next();
        proxy.mac = mac;
        // The priority is below that of a port with the same MAC.
        let actions = vec![Action::outport(Arc::clone(name)), Action::Output];
        let (stage, matches) = (Stage::LsInL2Lkup, Symbol::EthDst.is(mac));
        draft.flows(datapath, &scope)(stage, priority::PROXY_MAC, matches, actions);
    }
    for word in words {
        match parse_prefix(word) {
            Some(network) if network.prefix_len() < network.max_prefix_len() => {
                answer_network(draft, (datapath, &scope), proxy.mac, network);
            }
            Some(host) if reader.is_empty(cell::AddressClaims(*switch, host.addr())) => {
                let askers = NodeSet::Switch(*switch);
                gateway::answer(reader, draft, &proxy, *switch, askers, host.addr());
            }
            Some(_) => {}
            None => {
                let remedy = "write addresses and networks, after an optional MAC";
                reader.diagnose(diagnostic(&row, "options", ignored(OPTION, word, remedy)));
            }
        }
    }
}

/// Adds the reply for the addresses of a network. It follows the look-up of derived ports, which is
/// the last one for a request.
fn answer_network(draft: &mut Draft, at: (Datapath, &Scope), mac: Mac, network: IpNet) {
    let (address, length) = (network.addr(), network.prefix_len());
    let (request, actions) = match network {
        IpNet::V4(_) => {
            let mut answer = vec![
                Symbol::EthDst.copy_from(Symbol::EthSrc),
                Symbol::EthSrc.set(mac),
                Symbol::ArpOp.set(2),
                Symbol::ArpTha.copy_from(Symbol::ArpSha),
                Symbol::ArpSha.set(mac),
                Action::exchange(Symbol::ArpSpa, Symbol::ArpTpa),
            ];
            answer.extend(reply::turn_back());
            let about = Symbol::ArpTpa.in_prefix(address, length);
            (Predicate::Arp & about, answer)
        }
        IpNet::V6(_) => {
            let stage = Stage::LsInArpRsp;
            let turn = reply::nd_turn(mac, reply::ND_ROUTER, stage.pipeline(), stage.number());
            let about = Symbol::NdTarget.in_prefix(address, length);
            (Predicate::NdNs & about, turn)
        }
    };
    let (stage, matches) = (Stage::LsInPortLkup, derived::is_request() & request);
    draft.flows(at.0, at.1)(stage, priority::ANSWER_PROXY, matches, actions);
}

const OPTION: &str = "arp_proxy";
