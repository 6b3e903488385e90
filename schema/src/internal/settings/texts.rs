//! Parses and checks the kinds of text that several settings and options have.

use std::ops::RangeInclusive;

use ipnet::IpNet;

/// Parses networks that are separated by commas.
///
/// # Errors
/// A message for the user.
pub fn networks(text: &str) -> Result<Vec<IpNet>, String> {
    let network = |text: &str| {
        let network = text.parse::<IpNet>();
        network.map_err(|_| format!("\"{text}\" is not a network; write one such as 10.128.0.0/14"))
    };
    let texts = text.split(',').map(str::trim);
    texts.filter(|text| !text.is_empty()).map(network).collect()
}

/// Parses a range of ports, such as `30000-32767`.
///
/// # Errors
/// A message for the user.
pub fn port_range(text: &str) -> Result<RangeInclusive<u16>, String> {
    let port = |text: &str| text.parse::<u16>().ok().filter(|port| *port != 0);
    match text
        .split_once('-')
        .map(|(first, last)| (port(first), port(last)))
    {
        Some((Some(first), Some(last))) if first <= last => Ok(first..=last),
        _ => Err("expected a first and a last port, such as 30000-32767".to_owned()),
    }
}

/// Returns whether a text is `https://HOST` or `https://HOST:PORT`, without a path.
#[must_use]
pub fn is_api_server(url: &str) -> bool {
    let host = url.strip_prefix("https://").unwrap_or_default();
    !host.is_empty() && !host.contains(|it: char| it.is_whitespace() || it == '/')
}

pub(super) fn is_label(text: &str) -> bool {
    let is_plain = |it: u8| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-');
    (1..=63).contains(&text.len()) && text.bytes().all(is_plain)
}

pub(super) fn require(is_valid: bool, text: &str, expected: &str) -> Result<(), String> {
    match is_valid {
        true => Ok(()),
        false => Err(format!("\"{text}\" is not valid; write {expected}")),
    }
}
