//! The responses that the proxy writes itself, for both versions of HTTP.

use http::StatusCode;
use weft_requests::internal::Refusal;

/// A response of the proxy.
#[derive(Clone, Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    /// The body, without its line end.
    pub(crate) text: &'static str,
    location: Option<String>,
}

impl Reply {
    pub(crate) const DENIED: Self = Self::new(403, "Access denied");
    pub(crate) const UNKNOWN_TICKET: Self = Self::new(503, "The HTTP rules are not loaded yet");
    pub(crate) const EXHAUSTED: Self = Self::new(503, "The proxy has no memory for the request");
    pub(crate) const MALFORMED: Self = Self::new(400, "The request is malformed");
    pub(crate) const TOO_SLOW: Self = Self::new(408, "The headers have taken too long");
    pub(crate) const TOO_OLD: Self = Self::new(426, "Use HTTP/1.1 or HTTP/2");
    pub(crate) const TOO_LARGE: Self = Self::new(431, "The headers are too large or too many");
    pub(crate) const BAD_RESPONSE: Self = Self::new(502, "The server's response is malformed");

    const fn new(status: u16, text: &'static str) -> Self {
        Self {
            status,
            text,
            location: None,
        }
    }

    /// Returns the response in HTTP/1.1 to a request with this method.
    pub(crate) fn to_http1(&self, method: &str, persistence: Persistence) -> String {
        let Self { status, text, .. } = self;
        let reason = self.code().canonical_reason().unwrap_or_default();
        let length = text.len().saturating_add(2);
        let mut message = format!(
            "HTTP/1.1 {status} {reason}\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\n"
        );
        if let Some(location) = &self.location {
            message.extend(["Location: ", location, "\r\n"]);
        }
        if persistence == Persistence::Close {
            message.push_str("Connection: close\r\n");
        }
        message.push_str("\r\n");
        if method != "HEAD" {
            message.extend([text, "\r\n"]);
        }
        message
    }

    /// Returns the headers and the body in HTTP/2, for a request with this `Content-Type`. A gRPC
    /// client gets a status of gRPC.
    pub(crate) fn to_http2(&self, content_type: &[u8]) -> (Vec<(&'static str, String)>, String) {
        let subtype = content_type.strip_prefix(b"application/grpc");
        if matches!(subtype, Some([] | [b'+' | b';', ..])) {
            let code = match self.status {
                403 => PERMISSION_DENIED,
                503 => UNAVAILABLE,
                _ => INTERNAL,
            };
            let headers = vec![
                (":status", "200".to_owned()),
                ("content-type", "application/grpc".to_owned()),
                ("grpc-status", code.to_string()),
                ("grpc-message", self.text.to_owned()),
            ];
            return (headers, String::new());
        }
        let mut headers = vec![
            (":status", self.status.to_string()),
            ("content-type", "text/plain".to_owned()),
        ];
        headers.extend(self.location.clone().map(|it| ("location", it)));
        (headers, format!("{}\r\n", self.text))
    }

    fn code(&self) -> StatusCode {
        StatusCode::from_u16(self.status).unwrap_or(StatusCode::BAD_REQUEST)
    }
}

impl From<Refusal> for Reply {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Status(status, text) => Self::new(status, text),
            Refusal::Redirect(target) => Self {
                location: Some(target),
                ..Self::new(307, "The path has an escaped slash")
            },
        }
    }
}

/// The fate of a connection of HTTP/1.1 after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Persistence {
    KeepAlive,
    Close,
}

const PERMISSION_DENIED: u16 = 7;
const INTERNAL: u16 = 13;
const UNAVAILABLE: u16 = 14;
