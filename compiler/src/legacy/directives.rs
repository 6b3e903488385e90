//! Derives directives from flows. A [`NodeDelta`](crate::NodeDelta) has no directives, and neither
//! has a recording of commit 7a71c02e.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use openflow_rs::{Action, Field, Match};
use weft_expr::Mac;

use crate::edge::announcement::{Announcement, IS_ROUTER};
use crate::guest::advertisement::model::Advertisement;
use crate::output::compilation::CompiledFlow;
use crate::output::directive::Directive;
use crate::pipeline::{DatapathKey, PortKey, register, table};
use crate::punts::host_probe::HostProbe;
use crate::service::health_check::HealthCheck;

/// Returns the announcement, health check, host probe or advertisements that a flow implies.
#[must_use]
pub fn directive_of(flow: &CompiledFlow) -> Option<Directive> {
    if let Some(announcement) = Announcement::of(flow) {
        return Some(Directive::Announce {
            announcement,
            takeover: None,
            localnet: None,
        });
    }
    // Few flows have a meter, and only those are decoded.
    let flow = flow.meter().map(|_| flow.flow())?;
    let userdata = Vec::from_iter(flow.actions.iter().filter_map(|action| match action {
        Action::Controller(it) => Some(&it.userdata[..]),
        _ => None,
    }));
    let first = userdata.first()?;
    let check = HealthCheck::decode(first).map(Directive::Check);
    check
        .or(HostProbe::decode(first).map(Directive::Probe))
        .or_else(|| {
            let all = Vec::from_iter(userdata.iter().copied().filter_map(Advertisement::decode));
            let value = |field| flow.matches.exact_value(field);
            let switch = DatapathKey::new(value(Field::Metadata)?.try_into().ok()?)?;
            let port = PortKey::port(value(Field::Reg(register::INPORT))?.try_into().ok()?)?;
            (!all.is_empty()).then_some(Directive::Advertise(switch, port, all))
        })
}

impl Announcement {
    /// Returns the announcement that a flow sends. `None` for all other flows.
    #[must_use]
    pub fn of(flow: &CompiledFlow) -> Option<Announcement> {
        let matches = (flow.key().table() == table::ANNOUNCE.get()).then(|| flow.flow().matches)?;
        let value = |field| matches.exact_value(field);
        let mac = value(Field::ArpSha).or(value(Field::NdTll))?;
        Some(Announcement {
            switch: DatapathKey::new(value(Field::Metadata)?.try_into().ok()?)?,
            mac: Mac::from_bits(mac.try_into().ok()?),
            address: address_in(&matches)?,
            is_router: value(IS_ROUTER).is_some(),
        })
    }
}

fn address_in(matches: &Match) -> Option<IpAddr> {
    Some(match matches.exact_value(Field::ArpSpa) {
        Some(bits) => Ipv4Addr::from_bits(bits.try_into().ok()?).into(),
        None => Ipv6Addr::from_bits(matches.exact_value(Field::NdTarget)?).into(),
    })
}
