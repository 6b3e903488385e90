//! Parses the heads of requests and responses in HTTP/1.1, and writes them for the other leg.

use httparse::{EMPTY_HEADER, Header, Status};
use tokio::net::tcp::WriteHalf;
use weft_requests::internal::{Field, Framing, Normal, content_length, normalise, tokens};

use super::wire::Sink;
use crate::limits::{HEADERS_MAX, RESPONSE_HEADERS_MAX};
use crate::reply::Reply;

/// Returns the normal form of a request, or the reply that refuses it.
pub(super) fn parse_request(head: &[u8]) -> Result<Normal<'_>, Reply> {
    let mut headers = [EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    match request.parse(head) {
        Ok(Status::Complete(length)) if length == head.len() => {}
        Err(httparse::Error::TooManyHeaders) => return Err(Reply::TOO_LARGE),
        _ => return Err(Reply::MALFORMED),
    }
    let (Some(method), Some(target), Some(1)) = (request.method, request.path, request.version)
    else {
        return Err(Reply::TOO_OLD);
    };
    Ok(normalise(method, target, fields(request.headers))?)
}

/// Writes a request's head from its normal form. No other byte of the client's head is forwarded.
pub(super) fn push_request(request: &Normal<'_>, to: &mut Sink<'_, WriteHalf<'_>>) {
    let (method, target) = (request.method.as_bytes(), request.target.as_bytes());
    to.push(&[method, b" ", target, b" HTTP/1.1\r\n"]);
    request.fields.iter().for_each(|it| to.push_field(it));
    to.push(&[b"\r\n"]);
}

/// The head of a response.
pub(super) struct Response<'a> {
    pub(super) status: u16,
    is_http10: bool,
    head: &'a [u8],
    fields: Vec<Field<'a>>,
}

/// The extent of a response's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Body {
    Framed(Framing),
    UntilClosed,
}

impl<'a> Response<'a> {
    pub(super) fn parse(head: &'a [u8]) -> Option<Self> {
        let mut headers = [EMPTY_HEADER; RESPONSE_HEADERS_MAX];
        let mut response = httparse::Response::new(&mut headers);
        (response.parse(head) == Ok(Status::Complete(head.len()))).then_some(())?;
        Some(Self {
            status: response.code?,
            is_http10: response.version? == 0,
            head,
            fields: fields(response.headers),
        })
    }

    /// Returns the extent of the body after a request with this method (RFC 9112 §6.3). `None` if
    /// it is ambiguous.
    pub(super) fn body(&self, method: &str) -> Option<Body> {
        if method == "HEAD" || matches!(self.status, 204 | 304) {
            return Some(Body::Framed(Framing::Length(0)));
        }
        let mut lengths = tokens(&self.fields, "content-length").map(content_length);
        let coding = tokens(&self.fields, "transfer-encoding").last();
        match (lengths.next(), coding) {
            (Some(_), Some(_)) => None,
            (Some(length), None) => {
                let is_unique = lengths.all(|other| other == length);
                is_unique.then_some(Body::Framed(Framing::Length(length?)))
            }
            (None, Some(coding)) if coding.eq_ignore_ascii_case(b"chunked") => {
                Some(Body::Framed(Framing::Chunked))
            }
            (None, _) => Some(Body::UntilClosed),
        }
    }

    /// Returns whether the server closes the connection after this response.
    pub(super) fn is_last(&self) -> bool {
        self.has("connection", "close") || self.is_http10 && !self.has("connection", "keep-alive")
    }

    pub(super) fn is_websocket(&self) -> bool {
        self.has("upgrade", "websocket")
    }

    pub(super) fn push(&self, to: &mut Sink<'_, WriteHalf<'_>>) {
        to.push(&[self.head]);
    }

    /// Writes the head with `Connection: close`.
    pub(super) fn push_as_last(&self, to: &mut Sink<'_, WriteHalf<'_>>) {
        let status_line = self.head.split_inclusive(|byte| *byte == b'\n').next();
        to.push(status_line.as_slice());
        let is_kept = |field: &&Field<'_>| !field.is("connection") && !field.is("keep-alive");
        for field in self.fields.iter().filter(is_kept) {
            to.push_field(field);
        }
        to.push(&[b"Connection: close\r\n\r\n"]);
    }

    fn has(&self, name: &str, token: &str) -> bool {
        tokens(&self.fields, name).any(|it| it.eq_ignore_ascii_case(token.as_bytes()))
    }
}

fn fields<'a>(headers: &[Header<'a>]) -> Vec<Field<'a>> {
    let field = |&Header { name, value }| Field { name, value };
    headers.iter().map(field).collect()
}
