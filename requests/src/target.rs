//! The normal form of a request's target: its path, followed by its query.
//!
//! ```text
//!   /a/%62\c//./d/../e?q=%62
//!   /a/b/c//./d/../e           1. decode unreserved characters, and replace `\` with `/`
//!   /a/b/c//e                  2. resolve dot segments
//!   /a/b/c/e?q=%62             3. merge slashes, and append the unchanged query
//! ```
//!
//! Envoy takes the same steps with Cilium's settings. A path that servers read in several ways is
//! refused: one with `..;`, `%00`, or a `%` that starts no escape.
//!
//! Invariant: the normal form of a normal form is the same text.

use std::borrow::Cow;

/// Why a request is not compared with any rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The status of the response, and a reason that quotes nothing of the request.
    Status(u16, &'static str),
    /// The path has an escaped slash or backslash. The client gets 307 with this target.
    Redirect(String),
}

impl Refusal {
    pub(crate) const fn bad(reason: &'static str) -> Self {
        Self::Status(400, reason)
    }
}

/// Returns the normal form of a target that starts with its path.
pub(crate) fn normal_target(target: &str) -> Result<Cow<'_, str>, Refusal> {
    if target.len() > TARGET_MAX {
        return Err(TOO_LONG);
    }
    if !target.starts_with('/') {
        return Err(Refusal::bad("The path must start with /"));
    }
    if !target.bytes().all(|it| it.is_ascii_graphic() && it != b'#') {
        return Err(Refusal::bad(
            "The target has a character that needs an escape",
        ));
    }
    let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
    if is_plain(path) {
        return Ok(Cow::Borrowed(target));
    }
    let (decoded, has_escaped_separator) = decode(path)?;
    let normal = resolve(&decoded)? + query;
    if normal.len() > TARGET_MAX {
        return Err(TOO_LONG);
    }
    match has_escaped_separator {
        true => Err(Refusal::Redirect(normal)),
        false => Ok(Cow::Owned(normal)),
    }
}

/// Returns whether no step would change a path. Most paths are plain, and need no copy.
fn is_plain(path: &str) -> bool {
    let mut previous = 0;
    path.bytes().all(|byte| {
        let starts_segment = std::mem::replace(&mut previous, byte) == b'/';
        match byte {
            b'/' | b'.' => !starts_segment,
            b'%' | b'\\' => false,
            _ => !needs_escape(byte),
        }
    })
}

/// Takes step 1. Also returns whether the path has `%2F` or `%5C`.
fn decode(path: &str) -> Result<(String, bool), Refusal> {
    let mut decoded = String::with_capacity(path.len());
    let mut has_escaped_separator = false;
    let mut bytes = path.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'%' => {
                let digits = [bytes.next(), bytes.next()].map(|it| char::from(it.unwrap_or(0)));
                match unescape(digits) {
                    None | Some('\0') => {
                        return Err(Refusal::bad("The path has an invalid escape"));
                    }
                    Some('/' | '\\') => {
                        has_escaped_separator = true;
                        decoded.push('/');
                    }
                    Some(it) if it.is_ascii_alphanumeric() || "-._~".contains(it) => {
                        decoded.push(it);
                    }
                    Some(_) => decoded.extend(['%'].into_iter().chain(digits)),
                }
            }
            b'\\' => decoded.push('/'),
            _ if needs_escape(byte) => decoded.push_str(&format!("%{byte:02X}")),
            _ => decoded.push(char::from(byte)),
        }
    }
    Ok((decoded, has_escaped_separator))
}

fn unescape([high, low]: [char; 2]) -> Option<char> {
    char::from_u32(high.to_digit(16)? << 4 | low.to_digit(16)?)
}

fn needs_escape(byte: u8) -> bool {
    matches!(byte, b'"' | b'<' | b'>' | b'^' | b'`' | b'{' | b'|' | b'}')
}

/// Takes steps 2 and 3.
fn resolve(path: &str) -> Result<String, Refusal> {
    let mut segments = Vec::new();
    let mut is_directory = false;
    for segment in path.split('/').skip(1) {
        is_directory = matches!(segment, "" | "." | "..");
        match segment {
            "." => {}
            ".." => drop(segments.pop()),
            _ if is_dot_with_parameter(segment) => {
                return Err(Refusal::bad("The path has a dot segment with a parameter"));
            }
            _ => segments.push(segment),
        }
    }
    let names = segments.into_iter().filter(|segment| !segment.is_empty());
    let mut normal = String::from_iter(names.flat_map(|name| ["/", name]));
    if is_directory {
        normal.push('/');
    }
    Ok(normal)
}

/// Servlet containers read `..;x` as `..`, and other servers as a name.
fn is_dot_with_parameter(segment: &str) -> bool {
    let rest = segment.strip_prefix("..").or(segment.strip_prefix('.'));
    rest.is_some_and(|rest| [";", "%3B", "%3b"].iter().any(|it| rest.starts_with(it)))
}

/// Limit for the path and the query together, in bytes.
const TARGET_MAX: usize = 16 << 10;
const TOO_LONG: Refusal = Refusal::Status(414, "The path and the query are too long");
