//! Converts the value of an option from its text in a row to its bytes in a packet.
//!
//! The syntax is OVN's: `10.0.0.1`, `{10.0.0.1, 10.0.0.2}`, `1400` and `"text"`. Text may also lack
//! the quotes. Each function returns the remedy as its error.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use domain::base::Name;
use domain::dep::octseq::Array;
use ipnet::Ipv4Net;

/// Converts one kind of value. No bytes mean that the option is not sent.
pub(super) type Convert = fn(&str) -> Result<Vec<u8>, String>;

pub(super) fn address4(text: &str) -> Result<Vec<u8>, String> {
    let one = addresses4(text).ok().filter(|bytes| bytes.len() == 4);
    one.ok_or_else(|| "write one IPv4 address".to_owned())
}

pub(super) fn addresses4(text: &str) -> Result<Vec<u8>, String> {
    let all = list::<Ipv4Addr>(text).ok_or("write IPv4 addresses, such as {10.0.0.1, 10.0.0.2}")?;
    Ok(all.iter().flat_map(Ipv4Addr::octets).collect())
}

pub(crate) fn addresses6(text: &str) -> Result<Vec<u8>, String> {
    let all = list::<Ipv6Addr>(text).ok_or("write IPv6 addresses, such as {fd00::1, fd00::2}")?;
    Ok(all.iter().flat_map(Ipv6Addr::octets).collect())
}

/// Converts pairs of a prefix and a next hop (RFC 3442).
pub(super) fn routes(text: &str) -> Result<Vec<u8>, String> {
    const REMEDY: &str =
        "write prefixes and next hops, such as {10.1.0.0/16,10.0.0.9, 0.0.0.0/0,10.0.0.1}";
    let (mut bytes, mut words) = (Vec::new(), words(text));
    while let Some(prefix) = words.next() {
        let host = || prefix.parse::<Ipv4Addr>().ok().map(Ipv4Net::from);
        let prefix: Ipv4Net = prefix.parse().ok().or_else(host).ok_or(REMEDY)?;
        let hop: Ipv4Addr = words.next().and_then(|it| it.parse().ok()).ok_or(REMEDY)?;
        let significant = prefix.prefix_len().div_ceil(8).into();
        bytes.push(prefix.prefix_len());
        bytes.extend(prefix.network().octets().into_iter().take(significant));
        bytes.extend(hop.octets());
    }
    Ok(bytes)
}

/// Converts a number from `MIN` to `MAX` to as many bytes as `MAX` needs.
pub(crate) fn number<const MIN: u32, const MAX: u32>(text: &str) -> Result<Vec<u8>, String> {
    let number = match text.trim().strip_prefix("0x") {
        Some(digits) => u32::from_str_radix(digits, 16),
        None => text.trim().parse(),
    };
    let number = number.ok().filter(|it| (MIN..=MAX).contains(it));
    let number = number.ok_or_else(|| format!("write a number from {MIN} to {MAX}"))?;
    let unused = MAX.to_be_bytes().into_iter().take_while(|it| *it == 0);
    Ok(Vec::from_iter(
        number.to_be_bytes().into_iter().skip(unused.count()),
    ))
}

/// Checks a flag, which the caller reads itself.
pub(crate) fn flag(text: &str) -> Result<Vec<u8>, String> {
    match text.to_ascii_lowercase().parse::<bool>() {
        Ok(_) => Ok(Vec::new()),
        Err(_) => Err("write true or false".to_owned()),
    }
}

pub(super) fn string(text: &str) -> Result<Vec<u8>, String> {
    let bytes = unquoted(text)?.into_bytes();
    // Boot firmware does not join the parts of a longer option.
    match u8::try_from(bytes.len()) {
        Ok(_) => Ok(bytes),
        Err(_) => Err("write at most 255 bytes".to_owned()),
    }
}

/// Converts an address without quotes to its 4 bytes, as OVN does, and anything else to text.
pub(super) fn host(text: &str) -> Result<Vec<u8>, String> {
    address4(text).or_else(|_| string(text))
}

/// Converts domain names to their form in DNS, without compression (RFC 1035 §3.1).
pub(crate) fn domains(text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    for word in words(&unquoted(text)?) {
        let name = Name::<Array<255>>::from_str(word);
        let name = name.map_err(|_| "write domain names with commas between them")?;
        bytes.extend(name.as_slice());
    }
    Ok(bytes)
}

fn unquoted(text: &str) -> Result<String, &'static str> {
    match text.starts_with('"') {
        true => weft_expr::internal::unquote(text).ok_or("write a string in quotes, as in JSON"),
        false => Ok(text.to_owned()),
    }
}

fn list<T: FromStr>(text: &str) -> Option<Vec<T>> {
    words(text).map(|word| word.parse().ok()).collect()
}

/// Splits a list, with or without braces, at commas and spaces.
pub(crate) fn words(text: &str) -> impl Iterator<Item = &str> {
    let text = text.trim();
    let inner = text.strip_prefix('{').and_then(|it| it.strip_suffix('}'));
    let words = inner.unwrap_or(text).split([',', ' ']);
    words.filter(|word| !word.is_empty())
}

/// Returns the message about a value that cannot be converted. It quotes only the value's start.
pub(crate) fn ignored(key: &str, text: &str, remedy: &str) -> String {
    let start = |text: &str| String::from_iter(text.chars().take(QUOTED));
    format!(
        "{}={:?} is ignored; {remedy}",
        start(key).escape_debug(),
        start(text)
    )
}

/// Most characters that a message quotes.
const QUOTED: usize = 60;
