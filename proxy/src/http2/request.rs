//! Checks the head of a request in HTTP/2 (RFC 9113 §8), and writes it from its normal form.

use weft_requests::internal::{Field, Normal, is_token, normalise};

use super::hpack::{Header, List};
use crate::limits::HEADERS_MAX;
use crate::reply::Reply;

/// A well-formed request.
pub(super) struct Request<'a> {
    pub(super) normal: Normal<'a>,
    scheme: &'a str,
    list: &'a List,
}

impl<'a> Request<'a> {
    /// Returns the request, or the reply that refuses it.
    pub(super) fn parse(list: &'a List) -> Result<Self, Reply> {
        if list.is_too_large() {
            return Err(Reply::TOO_LARGE);
        }
        let (mut method, mut scheme, mut authority, mut path) = (None, None, None, None);
        let mut fields = Vec::with_capacity(16);
        for header in list.iter() {
            let pseudo = match header.name {
                b":method" => &mut method,
                b":scheme" => &mut scheme,
                b":authority" => &mut authority,
                b":path" => &mut path,
                _ => {
                    fields.push(field(header).ok_or(Reply::MALFORMED)?);
                    continue;
                }
            };
            let value = str::from_utf8(header.value).or(Err(Reply::MALFORMED))?;
            if pseudo.replace(value).is_some() || !fields.is_empty() {
                return Err(Reply::MALFORMED);
            }
        }
        if fields.len() > HEADERS_MAX {
            return Err(Reply::TOO_LARGE);
        }
        // A different `Host` makes two, which the normal form refuses.
        if let Some(value) = authority.map(str::as_bytes) {
            let host = Field {
                name: "host",
                value,
            };
            if !fields.contains(&host) {
                fields.push(host);
            }
        }
        let count = fields.len();
        // The normal form also accepts the absolute targets of HTTP/1.1.
        let path = path.filter(|it| it.starts_with('/')).unwrap_or_default();
        let normal = normalise(method.unwrap_or_default(), path, fields)?;
        match scheme {
            // The normal form removes only headers that HTTP/2 does not allow.
            Some(scheme @ ("http" | "https")) if normal.fields.len() == count => Ok(Self {
                normal,
                scheme,
                list,
            }),
            _ => Err(Reply::MALFORMED),
        }
    }

    /// Returns the headers to forward. Only `:authority` has the host.
    pub(super) fn headers(&self) -> impl Iterator<Item = Header<'_>> {
        let pseudo = [
            Header::new(":method", self.normal.method),
            Header::new(":scheme", self.scheme),
            Header::new(":authority", self.normal.host),
            Header::new(":path", &self.normal.target),
        ];
        let is_kept = |it: &Header<'_>| !it.name.starts_with(b":") && it.name != b"host";
        let regular = self.list.iter().filter(is_kept).map(|it| Header {
            value: it.value.trim_ascii(),
            ..it
        });
        pseudo.into_iter().chain(regular)
    }
}

/// Returns whether a request may end with these trailers.
pub(super) fn are_trailers(list: &List) -> bool {
    let is_valid = |it| field(it).is_some_and(|it| !matches!(it.name, "host" | "content-length"));
    !list.is_too_large() && list.iter().count() <= HEADERS_MAX && list.iter().all(is_valid)
}

/// Returns the header if HTTP/2 allows it (RFC 9113 §8.2). A server that translates a request to
/// HTTP/1.1 could take another one for several headers, or for the framing of the body.
fn field(Header { name, value, .. }: Header<'_>) -> Option<Field<'_>> {
    let name = str::from_utf8(name).ok()?;
    let is_allowed = match name {
        "connection" | "keep-alive" | "proxy-connection" | "transfer-encoding" | "upgrade" => false,
        "te" => value == b"trailers",
        _ => is_token(name) && !name.bytes().any(|it| it.is_ascii_uppercase()),
    };
    let has_control = value.iter().any(|it| it.is_ascii_control() && *it != b'\t');
    // Some clients send spaces around a value, as HTTP/1.1 allows.
    let value = value.trim_ascii();
    (is_allowed && !has_control).then_some(Field { name, value })
}
