//! Finds the names and addresses in a DNS answer. The crate `domain` parses the message.
//!
//! ```text
//!   question  www.example.com
//!   answer    www.example.com  CNAME  edge.example.net      ─▶ names: both
//!             edge.example.net A      203.0.113.5           ─▶ addresses
//!             other.example    A      198.51.100.1          ignored: no alias leads to it
//! ```
//!
//! Like the resolver of glibc, this reads the records once and in order. The first one that is
//! malformed ends the answer, so a truncated message still counts for what it has.
//!
//! Must not: read the sections for authority and additional records. No client connects to these.

use std::fmt::Write as _;
use std::net::IpAddr;

use domain::base::iana::{Class, Opcode, Rtype};
use domain::base::name::{Label, ToName as _};
use domain::base::{Message, ParsedName};
use domain::rdata::{A, Aaaa, Cname};

/// The addresses of a name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DnsAnswer {
    /// The name in the question, then each name that an alias leads to. All are in lower case and
    /// without a final dot. Bytes that no host name has are escaped, such as `\046` for a dot.
    pub names: Vec<String>,
    /// The addresses of the last name. At least one.
    pub addresses: Vec<IpAddr>,
    /// The lowest TTL of the aliases and addresses, in seconds.
    pub ttl: u32,
}

impl DnsAnswer {
    /// Most names in one answer. A longer chain of aliases counts for nothing.
    pub const NAMES_MAX: usize = 17;
    /// Most addresses in one answer. Later ones are ignored.
    pub const ADDRESSES_MAX: usize = 256;

    /// Parses a message. `None` unless it is a successful answer with an address.
    #[must_use]
    pub fn parse(message: &[u8]) -> Option<DnsAnswer> {
        let message = Message::from_slice(message).ok()?;
        let header = message.header();
        if !header.qr() || header.opcode() != Opcode::QUERY || !message.no_error() {
            return None;
        }
        let mut name = message.sole_question().ok()?.into_qname();
        let (mut names, mut addresses, mut ttl) = (vec![text(&name)], Vec::new(), u32::MAX);
        let records = message.answer().ok()?.map_while(Result::ok);
        for record in records.take(RECORDS_MAX) {
            if record.class() != Class::IN || !record.owner().name_eq(&name) {
                continue;
            }
            match record.rtype() {
                Rtype::CNAME if addresses.is_empty() && names.len() < DnsAnswer::NAMES_MAX => {
                    let alias = record.to_record::<Cname<_>>().ok()??;
                    name = alias.into_data().into_cname();
                    names.push(text(&name));
                }
                Rtype::A => {
                    let Ok(Some(it)) = record.to_record::<A>() else {
                        break;
                    };
                    addresses.push(it.data().addr().into());
                }
                Rtype::AAAA => {
                    let Ok(Some(it)) = record.to_record::<Aaaa>() else {
                        break;
                    };
                    addresses.push(it.data().addr().into());
                }
                _ => continue,
            }
            // A TTL with the highest bit means 0 (RFC 2181 §8).
            let seconds = record.ttl().as_secs();
            ttl = ttl.min(if seconds >> 31 == 0 { seconds } else { 0 });
        }
        addresses.truncate(DnsAnswer::ADDRESSES_MAX);
        (!addresses.is_empty()).then_some(DnsAnswer {
            names,
            addresses,
            ttl,
        })
    }
}

/// Returns a name as text in which a dot only separates labels, and which has no `*`.
pub(crate) fn text(name: &ParsedName<&[u8]>) -> String {
    let mut text = String::new();
    for label in name.iter().filter(|it| !it.is_root()).map(Label::as_slice) {
        text.extend((!text.is_empty()).then_some('.'));
        for byte in label {
            if byte.is_ascii_alphanumeric() || b"-_".contains(byte) {
                text.push(byte.to_ascii_lowercase().into());
            } else {
                let _ = write!(text, "\\{byte:03}");
            }
        }
    }
    text
}

/// Most records that are read of one message. Enough for the limits above, with signatures.
const RECORDS_MAX: usize = 320;
