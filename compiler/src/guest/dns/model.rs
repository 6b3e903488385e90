//! One entry of `DNS.records`.

use std::net::IpAddr;

use crate::guest::dhcp::value::words;

/// A name and what it resolves to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DnsRecord {
    /// The name in lower case, without a final dot.
    pub name: String,
    pub(super) value: Value,
    /// True if no other server has an address for the name (`options:ovn-owned`).
    pub is_owned: bool,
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

    /// Returns the value in the form of `DNS.records`.
    #[must_use]
    pub fn value(&self) -> String {
        match &self.value {
            Value::Addresses(all) => Vec::from_iter(all.iter().map(IpAddr::to_string)).join(" "),
            Value::Pointer(target) => target.clone(),
        }
    }
}

/// Returns a name in lower case and without a final dot. `None` if no host can have it.
fn host_name(text: &str) -> Option<String> {
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(is_plain);
    (name.len() <= 253 && name.split('.').all(is_label)).then(|| name.to_ascii_lowercase())
}

/// A reply of 512 bytes has room for fewer.
const ADDRESSES_MAX: usize = 32;
