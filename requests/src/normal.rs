//! The normal form of a request's head, which entries match and the proxy forwards.
//!
//! Only a head with one meaning is accepted: it has one host, and one way to find the end of its
//! body (RFC 9112 §6). Headers that concern only the client's connection are removed before
//! matching, so an entry never matches a header that the server does not receive.

use std::borrow::Cow;
use std::net::Ipv6Addr;

use crate::target::{Refusal, normal_target};

/// One header of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field<'a> {
    /// The name, in the sender's case.
    pub name: &'a str,
    /// The value, without the spaces around it.
    pub value: &'a [u8],
}

impl Field<'_> {
    /// Returns whether the header has this name, in any case.
    #[must_use]
    pub fn is(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
    }
}

/// How the end of a body is found in HTTP/1.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// The body has this number of bytes.
    Length(u64),
    /// The body ends with an empty chunk.
    Chunked,
}

/// A request in normal form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Normal<'a> {
    /// The method.
    pub method: &'a str,
    /// The host and its optional port. Equal to the value of `Host` in `fields`.
    pub host: &'a str,
    /// The path and the query.
    pub target: Cow<'a, str>,
    /// The headers to forward, in the client's order.
    pub fields: Vec<Field<'a>>,
    /// The framing of the body.
    pub framing: Framing,
    /// True if the client asks for a WebSocket.
    pub is_websocket: bool,
    /// True if the client closes the connection after this request.
    pub is_last: bool,
}

/// Returns the normal form of a request. For HTTP/2, `fields` has the authority as `Host`.
///
/// # Errors
/// If the request is malformed or ambiguous, or asks for a tunnel other than a WebSocket.
pub fn normalise<'a>(
    method: &'a str,
    target: &'a str,
    mut fields: Vec<Field<'a>>,
) -> Result<Normal<'a>, Refusal> {
    if method == "CONNECT" {
        return Err(Refusal::Status(403, "CONNECT is not supported"));
    }
    if !METHODS.contains(&method) {
        return Err(Refusal::bad("The method is unknown"));
    }
    let framing = framing(&fields)?;
    let (authority, target) = split_authority(target);
    let host = settle_host(authority, &mut fields)?;
    let (is_websocket, is_last) = remove_hop_by_hop(&mut fields)?;
    if is_websocket && (method != "GET" || framing != Framing::Length(0)) {
        return Err(Refusal::bad("A WebSocket needs GET without a body"));
    }
    Ok(Normal {
        method,
        host,
        target: normal_target(target)?,
        fields,
        framing,
        is_websocket,
        is_last,
    })
}

/// Returns the items of all headers with this name. Their values are lists with commas.
pub fn tokens<'a>(fields: &[Field<'a>], name: &str) -> impl Iterator<Item = &'a [u8]> {
    let lists = fields.iter().filter(move |field| field.is(name));
    lists
        .flat_map(|field| field.value.split(|byte| *byte == b','))
        .map(<[u8]>::trim_ascii)
        .filter(|token| !token.is_empty())
}

/// Parses the value of `Content-Length`. `None` unless it has 1 to 18 digits and nothing else.
#[must_use]
pub fn content_length(value: &[u8]) -> Option<u64> {
    let is_number = value.len() <= 18 && value.iter().all(u8::is_ascii_digit);
    str::from_utf8(value)
        .ok()
        .filter(|_| is_number)?
        .parse()
        .ok()
}

/// Returns whether a text can be the name of a header (RFC 9110 §5.6.2).
#[must_use]
pub fn is_token(text: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(it);
    !text.is_empty() && text.chars().all(is_allowed)
}

/// Splits `http://host/path`. Any other target has no authority.
pub(crate) fn split_authority(target: &str) -> (Option<&str>, &str) {
    let Some(rest) = target.strip_prefix("http://") else {
        return (None, target);
    };
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    (Some(authority), if path.is_empty() { "/" } else { path })
}

fn framing(fields: &[Field<'_>]) -> Result<Framing, Refusal> {
    let is_framing = |it: &&Field<'_>| it.is("content-length") || it.is("transfer-encoding");
    let mut found = fields.iter().filter(is_framing);
    match (found.next(), found.next()) {
        (None, _) => Ok(Framing::Length(0)),
        (Some(_), Some(_)) => Err(Refusal::bad("The body has several lengths")),
        (Some(field), None) if field.is("content-length") => content_length(field.value)
            .map(Framing::Length)
            .ok_or(Refusal::bad("Content-Length is invalid")),
        (Some(field), None) if field.value.eq_ignore_ascii_case(b"chunked") => Ok(Framing::Chunked),
        (Some(_), None) => Err(Refusal::Status(501, "Transfer-Encoding must be chunked")),
    }
}

/// Returns the host. An authority in the target replaces the value of `Host` (RFC 9112 §3.2.2).
fn settle_host<'a>(
    authority: Option<&'a str>,
    fields: &mut [Field<'a>],
) -> Result<&'a str, Refusal> {
    let mut found = fields.iter_mut().filter(|field| field.is("host"));
    let (Some(field), None) = (found.next(), found.next()) else {
        return Err(Refusal::bad("The request needs exactly one Host"));
    };
    let sent = str::from_utf8(field.value).ok().filter(|it| is_host(it));
    let host = sent
        .and_then(|sent| authority.map_or(Some(sent), |it| is_host(it).then_some(it)))
        .ok_or(Refusal::bad("The host is invalid"))?;
    field.value = host.as_bytes();
    Ok(host)
}

pub(crate) fn is_host(text: &str) -> bool {
    let is_port = |port: &str| port.bytes().all(|it| it.is_ascii_digit()) && port.len() <= 5;
    let name = match text.rsplit_once(':') {
        Some((name, port)) if !port.is_empty() && is_port(port) => name,
        _ => text,
    };
    match name.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => {
            let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b"-._~".contains(&it);
            (1..=NAME_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
        }
    }
}

/// Removes the headers that `Connection` names, and any upgrade except to a WebSocket. Returns
/// whether the request asks for a WebSocket, and whether it is the last one.
fn remove_hop_by_hop(fields: &mut Vec<Field<'_>>) -> Result<(bool, bool), Refusal> {
    let options = Vec::from_iter(tokens(fields, "connection").take(OPTIONS_REFUSED));
    let names = |name: &str| {
        options
            .iter()
            .any(|it| name.as_bytes().eq_ignore_ascii_case(it))
    };
    let is_valid = |option: &&[u8]| str::from_utf8(option).is_ok_and(is_token);
    if options.len() == OPTIONS_REFUSED
        || !options.iter().all(is_valid)
        || END_TO_END.into_iter().any(names)
    {
        return Err(Refusal::bad("Connection is invalid"));
    }
    let is_websocket = names("upgrade") && asks_for_websocket(fields)?;
    let is_last = names("close");
    let kept = match (is_websocket, is_last) {
        (true, _) => Some("Upgrade"),
        (false, true) => Some("close"),
        (false, false) => names("keep-alive").then_some("keep-alive"),
    };
    let mut kept = kept.map(str::as_bytes);
    fields.retain_mut(|field| {
        if field.is("connection") {
            let Some(value) = kept.take() else {
                return false;
            };
            if !field.value.eq_ignore_ascii_case(value) {
                field.value = value;
            }
            true
        } else if field.is("upgrade") {
            is_websocket
        } else {
            !names(field.name) && !field.is("http2-settings") && !field.is("proxy-connection")
        }
    });
    Ok((is_websocket, is_last))
}

/// An upgrade to HTTP/2 is optional for the client, so such a request continues without it.
fn asks_for_websocket(fields: &[Field<'_>]) -> Result<bool, Refusal> {
    let mut found = fields.iter().filter(|field| field.is("upgrade"));
    match (found.next(), found.next()) {
        (None, _) => Ok(false),
        (Some(field), None) if field.value.eq_ignore_ascii_case(b"h2c") => Ok(false),
        (Some(field), None) if field.value.eq_ignore_ascii_case(b"websocket") => Ok(true),
        _ => Err(Refusal::Status(403, "Upgrade must be websocket")),
    }
}

/// The methods of HTTP, WebDAV and UPnP, the most frequent first. Some servers ignore the case of a
/// method, or treat an unknown one as GET.
#[rustfmt::skip]
pub(crate) const METHODS: [&str; 33] = [
    "GET", "POST", "PUT", "DELETE", "HEAD", "PATCH", "OPTIONS", "TRACE", "ACL", "BIND", "CHECKOUT",
    "COPY", "LINK", "LOCK", "M-SEARCH", "MERGE", "MKACTIVITY", "MKCALENDAR", "MKCOL", "MOVE",
    "NOTIFY", "PROPFIND", "PROPPATCH", "PURGE", "REBIND", "REPORT", "SEARCH", "SOURCE", "SUBSCRIBE",
    "UNBIND", "UNLINK", "UNLOCK", "UNSUBSCRIBE",
];
/// Headers that `Connection` must not remove, because the request would change its meaning.
const END_TO_END: [&str; 6] = [
    "host",
    "content-length",
    "transfer-encoding",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-proto",
];
/// The smallest number of items in `Connection` that is refused.
const OPTIONS_REFUSED: usize = 10;
/// Limit for the name of a host, in bytes.
const NAME_MAX: usize = 255;
