//! The flows that return the packets of a [host probe](super) to the controller, and the directive
//! that lets the node's session send it.

use std::net::IpAddr;

use etherparse::IpNumber;
use openflow_rs::{Field, Match};
use weft_expr::Mac;

use super::{HostProbe, PORT, short_userdata};
use crate::network::model::{Place, ProbeOptions, SwitchPort};
use crate::network::unit::draft::{Draft, physical_flow};
use crate::output::directive::Directive;
use crate::output::logical_flow::Scope;
use crate::output::physical::{from_address, to_address};
use crate::pipeline::{priority, table};
use crate::punts::packet::kind::Kind;

/// Adds the flows that send a host's answers to the controller: two for each family.
pub(crate) fn add_flows(draft: &mut Draft, port: &SwitchPort, place: &Place) {
    let has_enough = |options: &&ProbeOptions| {
        let (first, last) = options.ports;
        last.saturating_sub(first) >= PORTS_MIN
    };
    let options = port.probes.as_deref().filter(|_| port.is_host);
    let Some(options) = options.filter(has_enough) else {
        return;
    };
    for source in &options.sources {
        let is_of_family = |(_, ip): &(Mac, IpAddr)| ip.is_ipv4() == source.is_ipv4();
        let Some((mac, host)) = port.ips().find(is_of_family) else {
            continue;
        };
        let probe = HostProbe {
            mac,
            ofport: place.ofport,
            ports: options.ports,
            source: *source,
            host,
        };
        let forwarded = Match::new()
            .exact(Field::IpProto, IpNumber::UDP.0)
            .exact(Field::UdpSrc, PORT);
        let forwarded = to_address(from_address(forwarded, host), probe.node_ports());
        let answered = to_address(Match::new(), *source);
        for (matches, userdata) in [
            (forwarded, short_userdata()),
            (answered, probe.encode().to_vec()),
        ] {
            let matches = matches.exact(Field::InPort, place.ofport.get());
            let flow = physical_flow(
                table::CLASSIFY,
                priority::CHECK_REPLY,
                matches,
                vec![Kind::HostProbe.action(userdata)],
            );
            draft.physical(&Scope::At(place.node.clone()), flow);
        }
        draft.directive(&Scope::At(place.node.clone()), Directive::Probe(probe));
    }
}

/// Smallest range of node ports for probes, less one. In a smaller one, a port would be used again
/// while the host's connection tracking remembers it.
const PORTS_MIN: u16 = 31;
