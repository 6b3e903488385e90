//! Directives in a recording, in both directions. A *directive* is data that the compiler has for a
//! session, such as a DNS record.
//!
//! Must not: rename a variant, or change its fields. Stored recordings must still replay.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use weft_compiler::announcement::Announcement;
use weft_compiler::health_check::HealthCheck;
use weft_compiler::host_probe::HostProbe;
use weft_compiler::internal::{
    Advertisement, Clause, Directive, DnsRecord, DomainRules, HeldAddress, QueryRules, SendingPort,
    Takeover,
};
use weft_compiler::pipeline::{DatapathKey, PortKey};
use weft_expr::Mac;
use weft_schema::internal::domain_name::Pattern;

/// A [`Directive`]. The fields have its order. Bytes are the userdata of the directive's packets.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Form {
    Check(Vec<u8>),
    Probe(Vec<u8>),
    Announce(u32, u64, IpAddr, bool, Option<(bool, Vec<u16>)>),
    Hold(IpAddr, Vec<u16>, u64, u16),
    Translate(u16, IpAddr),
    Advertise(u32, u16, Vec<Vec<u8>>),
    Dns(u32, String, String, bool),
    Domains((u32, u16), Vec<(String, u16, u32, u8)>),
    Queries((u32, u16), Vec<(String, BTreeSet<u32>)>),
}

impl Form {
    /// Encodes a directive. `None` for a meter, which no session gets as a directive.
    pub(super) fn of(directive: &Directive) -> Option<Form> {
        Some(match directive.clone() {
            Directive::Check(it) => Form::Check(it.encode().into()),
            Directive::Probe(it) => Form::Probe(it.encode().into()),
            Directive::Announce {
                announcement,
                takeover,
                ..
            } => {
                let (switch, mac, address, is_router) = announcement.parts();
                let takeover = takeover.map(|it| (it.is_first, it.watches));
                Form::Announce(switch.get(), mac.to_bits(), address, is_router, takeover)
            }
            Directive::Hold(it) => {
                Form::Hold(it.address, it.preferred, it.outlet.0.to_bits(), it.outlet.1)
            }
            Directive::Translate(zone, address) => Form::Translate(zone, address),
            Directive::Advertise(switch, port, all) => {
                let all = all.iter().map(Advertisement::encode).collect();
                Form::Advertise(switch.get(), port.get(), all)
            }
            Directive::Dns(switch, it) => {
                Form::Dns(switch.get(), it.name.clone(), it.value(), it.is_owned)
            }
            Directive::Domains(it) => {
                let rule =
                    |(name, it): (Pattern, Clause)| (name.to_string(), it.priority, it.id, it.n);
                Form::Domains(it.port.numbers(), it.rules.into_iter().map(rule).collect())
            }
            Directive::Queries(it) => {
                let names = it.tickets.into_iter().map(|it| (it.0.to_string(), it.1));
                Form::Queries(it.port.numbers(), names.collect())
            }
            Directive::Meter(_) => return None,
        })
    }

    /// Decodes a directive. `None` if a value is invalid.
    pub(super) fn directive(self) -> Option<Directive> {
        Some(match self {
            Form::Check(bytes) => Directive::Check(HealthCheck::decode(&bytes)?),
            Form::Probe(bytes) => Directive::Probe(HostProbe::decode(&bytes)?),
            Form::Announce(switch, mac, address, is_router, takeover) => {
                let (switch, mac) = (DatapathKey::new(switch)?, Mac::from_bits(mac));
                Directive::Announce {
                    announcement: Announcement::from_parts(switch, mac, address, is_router),
                    takeover: takeover.map(|(is_first, watches)| Takeover { is_first, watches }),
                    localnet: None,
                }
            }
            Form::Hold(address, preferred, mac, host) => {
                let outlet = (Mac::from_bits(mac), host);
                Directive::Hold(HeldAddress {
                    address,
                    preferred,
                    outlet,
                })
            }
            Form::Translate(zone, address) => Directive::Translate(zone, address),
            Form::Advertise(switch, port, all) => {
                let all = all
                    .iter()
                    .map(|it| Advertisement::decode(it))
                    .collect::<Option<_>>()?;
                Directive::Advertise(DatapathKey::new(switch)?, PortKey::port(port)?, all)
            }
            Form::Dns(switch, name, value, is_owned) => {
                let record = DnsRecord::parse(&name, &value, is_owned).ok()?;
                Directive::Dns(DatapathKey::new(switch)?, record)
            }
            Form::Domains((switch, port), rules) => {
                let port = SendingPort::new(DatapathKey::new(switch)?, PortKey::port(port)?);
                let rules = rules.into_iter().map(|(name, priority, id, n)| {
                    Some((Pattern::stored(&name)?, Clause { priority, id, n }))
                });
                let rules = rules.collect::<Option<_>>()?;
                Directive::Domains(DomainRules { port, rules })
            }
            Form::Queries((switch, port), names) => {
                let port = SendingPort::new(DatapathKey::new(switch)?, PortKey::port(port)?);
                let names = names
                    .into_iter()
                    .map(|it| Some((Pattern::stored(&it.0)?, it.1)));
                let tickets = names.collect::<Option<_>>()?;
                Directive::Queries(QueryRules { port, tickets })
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_directive_is_recorded_as_it_was_read() {
        for text in [
            r#"{"announce":[7,2,"fd00::1",true,[false,[9]]]}"#,
            r#"{"hold":["192.0.2.7",[9,8],2,3]}"#,
            r#"{"translate":[33100,"192.0.2.7"]}"#,
            r#"{"dns":[7,"vm1","10.0.0.1 fd00::1",true]}"#,
            r#"{"domains":[[7,3],[["*.example.com",60000,100,3]]]}"#,
            r#"{"queries":[[7,3],[["pattern:*.example.com",[5,6]]]]}"#,
        ] {
            let read: Form = serde_json::from_str(text).expect("it is valid");
            let written = Form::of(&read.directive().expect("a directive"));
            assert_eq!(
                serde_json::to_string(&written).expect("it has no map"),
                text
            );
        }
    }
}
