//! Evaluates rules for a request that a user describes, as the proxy would.

use std::str::FromStr;

use crate::entry::Matcher;
use crate::normal::{Field, is_token, normalise, split_authority};
use crate::pattern::Pattern;
use crate::rules::Rule;
use crate::target::Refusal;

/// A request, parsed from `GET /orders/7` or `GET http://shop/orders/7`.
///
/// Without a host in its target or its headers, the host is empty for matching.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The method.
    pub method: String,
    /// The target, before normalisation.
    pub target: String,
    /// Names and values of the headers.
    pub headers: Vec<(String, String)>,
}

/// Why a text describes no request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The text is not a method and a target.
    #[error("not a request; write a method and a path, such as 'GET /orders/7'")]
    Line,
    /// The text is not a header.
    #[error("not a header; write a name and a value, such as 'Accept: text/html'")]
    Header,
}

impl Request {
    /// Adds a header from text such as `Accept: text/html`.
    ///
    /// # Errors
    /// If the text has no colon, an invalid name, or a control character.
    pub fn add_header(&mut self, line: &str) -> Result<(), RequestError> {
        let (name, value) = line.split_once(':').ok_or(RequestError::Header)?;
        if !is_token(name) || value.contains(|it: char| it.is_ascii_control() && it != '\t') {
            return Err(RequestError::Header);
        }
        let value = value.trim_ascii().to_owned();
        self.headers.push((name.to_owned(), value));
        Ok(())
    }

    /// Returns whether the target or a header names a host.
    #[must_use]
    pub fn has_host(&self) -> bool {
        split_authority(&self.target).0.is_some() || self.fields().any(|field| field.is("host"))
    }

    fn fields(&self) -> impl Iterator<Item = Field<'_>> {
        self.headers.iter().map(|(name, value)| Field {
            name,
            value: value.as_bytes(),
        })
    }
}

impl FromStr for Request {
    type Err = RequestError;

    fn from_str(text: &str) -> Result<Self, RequestError> {
        let mut words = text.split_ascii_whitespace();
        match (words.next(), words.next(), words.next()) {
            (Some(method), Some(target), None) => Ok(Self {
                method: method.to_owned(),
                target: target.to_owned(),
                headers: Vec::new(),
            }),
            _ => Err(RequestError::Line),
        }
    }
}

/// The proxy's treatment of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The proxy forwards the request.
    Allowed {
        /// Index of the first rule that allows it.
        rule: usize,
        /// Index of the first matching entry in that rule.
        entry: usize,
    },
    /// No entry matches, and the client gets 403.
    Denied,
    /// The client gets 307 with this target.
    Redirected(String),
    /// The client gets this status under any rules.
    Refused(u16),
}

/// Returns the proxy's treatment of a request on a connection to which these rules apply.
#[must_use]
pub fn decide(rules: &[Rule], request: &Request) -> Decision {
    let mut fields = Vec::from_iter(request.fields());
    if !fields.iter().any(|field| field.is("host")) {
        let (name, value) = ("Host", b"unknown");
        fields.push(Field { name, value });
    }
    let mut normal = match normalise(&request.method, &request.target, fields) {
        Ok(normal) => normal,
        Err(Refusal::Status(status, _)) => return Decision::Refused(status),
        Err(Refusal::Redirect(target)) => return Decision::Redirected(target),
    };
    if !request.has_host() {
        normal.host = "";
    }
    let matches = |entry| Matcher::new(entry, Pattern::new).is_ok_and(|it| it.matches(&normal));
    let allowed = rules.iter().enumerate().find_map(|(rule, it)| {
        let entry = it.entries.iter().position(matches)?;
        Some(Decision::Allowed { rule, entry })
    });
    allowed.unwrap_or(Decision::Denied)
}
