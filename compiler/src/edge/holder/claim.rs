//! Detects another machine that uses a *held* address: one for which the first live node among
//! several *candidates* answers ARP and ND (`edge/holder.rs`).
//!
//! A *claim* is a frame in which such a machine states that it has the address. Clients believe the
//! last such frame, so the controller announces the address again. A machine that only replies to
//! clients stays unseen, so the controller also sends a *search*: a request for the address.
//!
//! A flow could reply by itself, but two machines that both do would flood their network.
//!
//! Userdata: version, opcode, family, the address, then the MAC of each candidate. Their frames
//! are no claims, because the address may be moving between them.

use std::net::{IpAddr, Ipv4Addr};

use openflow_rs::{Field, Flow, Match};
use weft_expr::Mac;

use crate::network::model::address::link_local;
use crate::network::node::Ofport;
use crate::network::unit::draft::physical_flow;
use crate::pipeline::{priority, table};
use crate::punts::packet::kind::Kind;
use crate::punts::packet::userdata::{family, put_address, take, take_address};
use crate::punts::packet::{Ethernet, arp_request, solicitation};

/// Returns the flow that sends `frames` from the host to the controller.
pub(super) fn flow(address: IpAddr, frames: Match, host: Ofport, candidates: &[Mac]) -> Flow {
    let mut userdata = Kind::Claim.userdata(&[family(address)]);
    put_address(&mut userdata, address);
    userdata.extend(candidates.iter().flat_map(|it| it.0));
    let claims = frames.exact(Field::InPort, host.get());
    let report = vec![Kind::Claim.action(userdata)];
    physical_flow(table::CLASSIFY, priority::CLAIM, claims, report)
}

/// Returns the address that a frame claims, and the MAC of its sender. `None` if a candidate has
/// sent it.
#[must_use]
pub fn read_claim(userdata: &[u8], frame: &[u8]) -> Option<(IpAddr, Mac)> {
    let mut rest = Kind::Claim.body(userdata)?;
    let [family] = take(&mut rest)?;
    let address = take_address(&mut rest, family)?;
    let sender = Ethernet::parse(frame)?.source;
    (!rest.as_chunks().0.contains(&sender.0)).then_some((address, sender))
}

/// Returns a search from the interface with this MAC. The reply goes only to that interface, so no
/// client learns from it. An ARP probe has no sender's address (RFC 5227 §2.1.1).
pub(super) fn search(address: IpAddr, mac: Mac) -> Option<Vec<u8>> {
    match address {
        IpAddr::V4(address) => Some(arp_request((mac, Ipv4Addr::UNSPECIFIED), address)),
        IpAddr::V6(address) => solicitation((mac, link_local(mac)), address),
    }
}
