//! One entry of `DNS.records`, and the flow that lists it for the controller's connection to a
//! node.
//!
//! The flow's only action is a `note`, which stores the line `NAME owned|shared VALUE…`. Its match
//! has a hash of the name, so that each record is a separate flow.

use std::net::IpAddr;

use openflow_rs::{Action, EncodedKey, Field, Flow, Match};
use uuid::Uuid;

use crate::guest::dhcp::value::words;
use crate::output::compilation::CompiledFlow;
use crate::pipeline::{DatapathKey, priority, table};

/// A name and what it resolves to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DnsRecord {
    /// The name in lower case, without a final dot.
    pub name: String,
    pub(super) value: Value,
    /// True if no other server has an address for the name (`options:ovn-owned`).
    pub(super) is_owned: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Value {
    /// At least one, of either family.
    Addresses(Vec<IpAddr>),
    /// The target of a PTR record, in the form of [`DnsRecord::name`].
    Pointer(String),
}

impl DnsRecord {
    /// Parses an entry of `DNS.records`.
    ///
    /// # Errors
    /// The remedy, if it is malformed.
    pub fn parse(name: &str, value: &str, is_owned: bool) -> Result<DnsRecord, &'static str> {
        let name = host_name(name).ok_or("write a key such as vm1.example.org")?;
        let value = match name.ends_with(".in-addr.arpa") || name.ends_with(".ip6.arpa") {
            true => Value::Pointer(host_name(value.trim()).ok_or("write one host name")?),
            false => {
                let addresses = words(value).map(|word| word.parse().ok());
                let addresses = addresses.collect::<Option<Vec<_>>>();
                let addresses = addresses.filter(|it| (1..=ADDRESSES_MAX).contains(&it.len()));
                Value::Addresses(addresses.ok_or("write 1 to 32 IP addresses")?)
            }
        };
        Ok(DnsRecord {
            name,
            value,
            is_owned,
        })
    }

    /// Returns the flow that lists the record for a switch. No packet meets it.
    pub(super) fn flow(&self, switch: DatapathKey) -> Flow {
        let value = match &self.value {
            Value::Addresses(all) => Vec::from_iter(all.iter().map(IpAddr::to_string)).join(" "),
            Value::Pointer(target) => target.clone(),
        };
        let kind = if self.is_owned { OWNED } else { "shared" };
        let line = format!("{} {kind} {value}\n", self.name);
        let hash = Uuid::new_v5(&Uuid::NAMESPACE_DNS, self.name.as_bytes()).as_u128();
        let matches = Match::new().exact(Field::Metadata, switch.get());
        let flow = Flow {
            table: table::DNS_RECORDS.get(),
            priority: priority::ENTRY,
            cookie: 0,
            matches: matches.exact(Field::XxReg(0), hash),
            actions: vec![Action::Note(line.into_bytes())],
        };
        flow.canonical()
    }

    /// Returns whether the flow with this key lists a record.
    #[must_use]
    pub fn is_in(key: &EncodedKey) -> bool {
        key.table() == table::DNS_RECORDS.get()
    }

    /// Returns the record that a flow lists, and the key of its switch. `None` for other flows.
    #[must_use]
    pub fn of(flow: &CompiledFlow) -> Option<(u128, DnsRecord)> {
        let flow = DnsRecord::is_in(flow.key()).then(|| flow.flow())?;
        let [Action::Note(note)] = flow.actions.as_slice() else {
            return None;
        };
        // Padding follows the line.
        let (name, rest) = str::from_utf8(note).ok()?.lines().next()?.split_once(' ')?;
        let (kind, value) = rest.split_once(' ')?;
        let record = DnsRecord::parse(name, value, kind == OWNED).ok()?;
        Some((flow.matches.exact_value(Field::Metadata)?, record))
    }
}

/// Returns a name in lower case and without a final dot. `None` if no host can have it.
fn host_name(text: &str) -> Option<String> {
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(is_plain);
    (name.len() <= 253 && name.split('.').all(is_label)).then(|| name.to_ascii_lowercase())
}

const OWNED: &str = "owned";
/// A reply of 512 bytes has room for fewer.
const ADDRESSES_MAX: usize = 32;
