//! Parses `toPorts` and `icmps` of a rule.
//!
//! An entry of `toPorts` may limit what its connections carry. weft enforces such limits for DNS
//! queries and for HTTP requests (`http.rs`). The ports of any other such entry are *refused*:
//! their connections are dropped, unless another rule allows them.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;
use weft_requests::internal::Entry;
use weft_schema::internal::domain_name::Pattern;

use super::http::hash_of_peers;
use super::rule::{DROPPED, List, RuleReader};
use crate::index::objects::document::part;
use crate::index::objects::names::is_label;
use crate::index::objects::protocol::Protocol;
use crate::index::policies::spec::requests::{Requests, Written};
use crate::index::policies::spec::{Action, Peer, Port, Rule};

/// The ports of a rule.
#[derive(Default)]
pub(super) struct Ports {
    /// `None` if the rule names none, and so matches all protocols.
    pub(super) served: Option<Vec<Port>>,
    pub(super) refused: Vec<Port>,
    /// Ports to which only the DNS queries for some names may go.
    pub(super) filtered: Vec<(Vec<Port>, Box<[Pattern]>)>,
    /// Ports to which only some HTTP requests may go, each list with its place in `toPorts`.
    pub(super) proxied: Vec<(usize, Vec<Port>, Vec<Entry>)>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object")]
struct WrittenPort {
    port: Word,
    end_port: Option<u16>,
    protocol: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct WrittenIcmp {
    fields: Option<Vec<WrittenType>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct WrittenType {
    family: Option<String>,
    #[serde(rename = "type")]
    kind: Word,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "a name, or a number up to 65535")]
enum Word {
    Number(u16),
    Text(String),
}

impl Ports {
    /// Returns a rule for each way in which these ports are treated. `written` is the whole rule.
    pub(super) fn into_rules(
        self,
        action: Action,
        written: &Value,
        peers: Option<&[Peer]>,
    ) -> Vec<Rule> {
        if peers.map_or(self.served.is_none(), <[_]>::is_empty) {
            return Vec::new();
        }
        let rule = |action, ports| Rule {
            action,
            peers: peers.map(<[_]>::to_vec),
            ports,
            ..Rule::default()
        };
        let mut rules = vec![rule(action, self.served)];
        let refused = |ports| rule(Action::Refuse, Some(ports));
        rules.extend((!self.refused.is_empty()).then(|| refused(self.refused)));
        rules.extend(self.filtered.into_iter().map(|(ports, queries)| Rule {
            queries,
            ..refused(ports)
        }));
        for (part, ports, entries) in self.proxied {
            let written = Written {
                part,
                peers: hash_of_peers(written),
                entries,
            };
            rules.push(Rule {
                requests: Some(Arc::new(Requests::Written(written))),
                ..refused(ports)
            });
        }
        rules.retain(|it| !it.ports.as_ref().is_some_and(Vec::is_empty));
        rules
    }
}

impl Word {
    fn text(&self) -> String {
        match self {
            Self::Number(number) => number.to_string(),
            Self::Text(text) => text.to_ascii_lowercase(),
        }
    }
}

impl RuleReader<'_, '_> {
    pub(super) fn ports(&mut self, field: &str, list: List, rule: &Value) -> Option<Ports> {
        let icmps = format!("{field}.icmps");
        let types: Option<Vec<WrittenIcmp>> = self.reading.parse(&icmps, part(rule, "icmps"))?;
        let field = format!("{field}.toPorts");
        let entries = match part(rule, "toPorts") {
            Value::Null => &[],
            Value::Array(entries) if entries.iter().all(Value::is_object) => entries.as_slice(),
            _ => {
                return self
                    .reading
                    .reject(field, "is not a list of objects with ports");
            }
        };
        let mut all = Ports::default();
        for icmp in types.iter().flatten() {
            if !entries.is_empty() {
                let message = "excludes toPorts, and Cilium ignores a policy with both in one rule; write a rule for each";
                return self.reading.reject(icmps, message);
            }
            let served = all.served.get_or_insert_default();
            for written in icmp.fields.iter().flatten() {
                served.push(self.icmp(&icmps, written)?);
            }
        }
        // They are reported last, because an error replaces the whole rule.
        let mut notices = Vec::new();
        for (at, entry) in entries.iter().enumerate() {
            let field = format!("{field}[{at}]");
            let ports = self.port_list(&format!("{field}.ports"), part(entry, "ports"))?;
            let served = all.served.get_or_insert_default();
            match unserved(entry, list, self.around.has_proxy) {
                Ok(unserved) if unserved.is_empty() => {
                    if let Some(entries) = self.requests(&field, entry, &ports)? {
                        all.proxied.push((at, ports, entries));
                    } else if let Some(patterns) = self.queries(&field, list, entry)? {
                        all.filtered.push((ports, patterns));
                    } else {
                        served.extend(ports);
                    }
                }
                Ok(unserved) => {
                    all.refused.extend(ports);
                    let unserved = unserved.into_iter();
                    notices.extend(unserved.map(|(below, it)| (format!("{field}.{below}"), it)));
                }
                Err(below) => {
                    let message = "is unknown here; correct or remove it";
                    return self.reading.reject(format!("{field}.{below}"), message);
                }
            }
        }
        for (field, reason) in notices {
            self.reading.refuse(field, format!("{reason}{DROPPED}"));
        }
        Some(all)
    }

    /// Reads `rules.dns` of an entry. The inner `None` stands for all names.
    fn queries(
        &mut self,
        field: &str,
        list: List,
        entry: &Value,
    ) -> Option<Option<Box<[Pattern]>>> {
        let field = format!("{field}.rules.dns");
        let written: Option<Vec<Value>> =
            (self.reading).parse(&field, part(part(entry, "rules"), "dns"))?;
        let mut patterns = BTreeSet::new();
        for (at, entry) in written.iter().flatten().enumerate() {
            patterns.insert(self.pattern(&format!("{field}[{at}]"), entry)?);
        }
        if patterns.is_empty() || Pattern::of_cilium("*").is_some_and(|it| patterns.contains(&it)) {
            return Some(None);
        }
        if list.is_ingress {
            return self
                .reading
                .reject(field, "works only in egress; move or remove it");
        }
        Some(Some(patterns.into_iter().collect()))
    }

    fn port_list(&mut self, field: &str, written: &Value) -> Option<Vec<Port>> {
        let written: Option<Vec<WrittenPort>> = self.reading.parse(field, written)?;
        let mut ports = Vec::new();
        for (at, port) in written.iter().flatten().enumerate() {
            let protocol = port.protocol.as_deref().unwrap_or_default().to_uppercase();
            let only = Protocol::read(Some(&protocol)).filter(|_| !protocol.is_empty());
            if only.is_none() && !["", "ANY"].contains(&protocol.as_str()) {
                let message = format!("\"{protocol}\" is not served; write TCP, UDP, SCTP or ANY");
                return (self.reading).reject(format!("{field}[{at}].protocol"), message);
            }
            let protocols = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp].into_iter();
            let protocols = protocols.filter(|it| only.is_none_or(|only| only == *it));
            let (text, last) = (port.port.text(), port.end_port.unwrap_or(0));
            let is_name = is_label(&text) && text.contains(|it: char| it.is_ascii_lowercase());
            match text.parse::<u16>() {
                Ok(0) if last == 0 => ports.extend(protocols.map(Port::All)),
                Ok(first) => {
                    ports.extend(protocols.map(|it| Port::Range(it, first, last.max(first))))
                }
                Err(_) if is_name => ports.push(Port::Named(only, text)),
                Err(_) => {
                    let message = format!("\"{text}\" is no port; write a name, or 0 to 65535");
                    return self.reading.reject(format!("{field}[{at}].port"), message);
                }
            }
        }
        Some(ports)
    }

    fn icmp(&mut self, field: &str, written: &WrittenType) -> Option<Port> {
        let (is_ipv4, names) = match written.family.as_deref() {
            None | Some("" | "IPv4") => (true, ICMP4),
            Some("IPv6") => (false, ICMP6),
            Some(other) => {
                let message = format!("\"{other}\" is no family; write IPv4 or IPv6");
                return self.reading.reject(field, message);
            }
        };
        let text = written.kind.text().replace(' ', "");
        let named = names.iter().find(|it| it.0.eq_ignore_ascii_case(&text));
        let Some(number) = text.parse().ok().or(named.map(|it| it.1)) else {
            let message = format!("\"{text}\" is no type of its family; write a number up to 255");
            return self.reading.reject(field, message);
        };
        // Cilium stores the type as a port, and port 0 stands for all.
        Some(Port::Icmp(is_ipv4, Some(number).filter(|it| *it != 0)))
    }
}

/// Returns the fields of an entry of `toPorts` that weft cannot enforce, with the reasons. An error
/// is the path of an unknown field.
fn unserved(
    entry: &Value,
    list: List,
    has_proxy: bool,
) -> Result<Vec<(String, &'static str)>, String> {
    let rules = part(entry, "rules");
    let has_rules = rules.is_object() && !list.denies;
    let own = entry.as_object().into_iter().flatten();
    let own = own.filter(|it| it.0 != "ports" && !(it.0 == "rules" && has_rules));
    let inner = rules
        .as_object()
        .into_iter()
        .flatten()
        .filter(|_| has_rules);
    let inner = inner.map(|(key, value)| (format!("rules.{key}"), value));
    let mut found = Vec::new();
    for (path, value) in own.map(|(key, value)| (key.clone(), value)).chain(inner) {
        let entries = value.as_array().map(Vec::as_slice);
        let reason = match path.as_str() {
            _ if value.is_null() || value == "" || entries.is_some_and(<[_]>::is_empty) => continue,
            _ if list.denies => return Err(path),
            "rules.http" if !has_proxy => weft_schema::internal::cover::NEEDS_FULL_MODE,
            "rules.dns" | "rules.http" => continue,
            "rules.kafka" | "rules.l7proto" | "rules.l7" | "listener" => "weft has no such proxy",
            "terminatingTLS" | "originatingTLS" | "serverNames" => "weft reads no TLS",
            _ => return Err(path),
        };
        found.push((path, reason));
    }
    Ok(found)
}

/// Cilium's names for the types of ICMP.
const ICMP4: &[(&str, u8)] = &[
    ("EchoReply", 0),
    ("DestinationUnreachable", 3),
    ("Redirect", 5),
    ("Echo", 8),
    ("EchoRequest", 8),
    ("RouterAdvertisement", 9),
    ("RouterSelection", 10),
    ("TimeExceeded", 11),
    ("ParameterProblem", 12),
    ("Timestamp", 13),
    ("TimestampReply", 14),
    ("Photuris", 40),
    ("ExtendedEchoRequest", 42),
    ("ExtendedEchoReply", 43),
];
/// The same for ICMPv6.
const ICMP6: &[(&str, u8)] = &[
    ("DestinationUnreachable", 1),
    ("PacketTooBig", 2),
    ("TimeExceeded", 3),
    ("ParameterProblem", 4),
    ("EchoRequest", 128),
    ("EchoReply", 129),
    ("MulticastListenerQuery", 130),
    ("MulticastListenerReport", 131),
    ("MulticastListenerDone", 132),
    ("RouterSolicitation", 133),
    ("RouterAdvertisement", 134),
    ("NeighborSolicitation", 135),
    ("NeighborAdvertisement", 136),
    ("RedirectMessage", 137),
    ("RouterRenumbering", 138),
    ("ICMPNodeInformationQuery", 139),
    ("ICMPNodeInformationResponse", 140),
    ("InverseNeighborDiscoverySolicitation", 141),
    ("InverseNeighborDiscoveryAdvertisement", 142),
    ("HomeAgentAddressDiscoveryRequest", 144),
    ("HomeAgentAddressDiscoveryReply", 145),
    ("MobilePrefixSolicitation", 146),
    ("MobilePrefixAdvertisement", 147),
    ("DuplicateAddressRequestCodeSuffix", 157),
    ("DuplicateAddressConfirmationCodeSuffix", 158),
    ("ExtendedEchoRequest", 160),
    ("ExtendedEchoReply", 161),
];
