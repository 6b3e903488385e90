//! Addresses to connect to (`unix:…`, `tcp:…`, `ssl:…`) and to listen on (`punix:…`, `ptcp:…`,
//! `pssl:…`), in the notation of `ovsdb(7)`.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;

/// Address of a peer.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Remote {
    /// `unix:PATH`
    Unix(PathBuf),
    /// `tcp:HOST:PORT`, with an IPv6 address in brackets
    Tcp {
        /// A host name or an IP address, without brackets.
        host: String,
        /// The port.
        port: u16,
    },
    /// `ssl:HOST:PORT`: same as `tcp:`, with mutual TLS
    Ssl {
        /// A host name or an IP address, without brackets.
        host: String,
        /// The port.
        port: u16,
    },
    /// `pssl:PORT[:ADDRESS]`: the peer connects to this process there, and is identified by the
    /// name in its certificate. Only [`Remote::parse_either_way`] accepts it.
    Caller {
        /// The port, which many peers can share.
        port: u16,
        /// The local address. `None` listens on all addresses.
        address: Option<IpAddr>,
    },
}

/// Address to listen on.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Passive {
    /// `punix:PATH`
    Unix(PathBuf),
    /// `ptcp:PORT[:ADDRESS]`
    Tcp {
        /// The port. 0 takes any free port.
        port: u16,
        /// The local address. `None` listens on all addresses.
        address: Option<IpAddr>,
    },
    /// `pssl:PORT[:ADDRESS]`: same as `ptcp:`, with mutual TLS
    Ssl {
        /// The port. 0 takes any free port.
        port: u16,
        /// The local address. `None` listens on all addresses.
        address: Option<IpAddr>,
    },
}

/// Why a text is not a valid [`Remote`] or [`Passive`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} {problem}")]
pub struct RemoteError {
    /// The text.
    pub text: String,
    /// The mistake, and the correct notation.
    pub problem: String,
}

impl RemoteError {
    fn new(text: &str, problem: impl Into<String>) -> RemoteError {
        let (text, problem) = (text.to_owned(), problem.into());
        RemoteError { text, problem }
    }
}

impl Remote {
    /// Parses an address to connect to. If the text has no port, `default_port` is used. If that is
    /// `None`, the port is required.
    ///
    /// # Errors
    /// If the text is not a valid remote.
    pub fn parse(text: &str, default_port: Option<u16>) -> Result<Remote, RemoteError> {
        let refuse = |problem: String| RemoteError::new(text, problem);
        let (scheme, rest) = match text.split_once(':') {
            Some(("unix", path)) if !path.is_empty() => return Ok(Remote::Unix(path.into())),
            Some((scheme @ ("tcp" | "ssl"), rest)) => (scheme, rest),
            _ => {
                return Err(refuse(
                    "is no remote; write unix:PATH, tcp:HOST:PORT or ssl:HOST:PORT".to_owned(),
                ));
            }
        };
        let (host, port) = match rest.strip_prefix('[') {
            Some(rest) => match rest.split_once(']') {
                Some((host, "")) => (host, None),
                Some((host, port)) => (host, Some(port.strip_prefix(':').unwrap_or_default())),
                None => return Err(refuse("has no closing bracket".to_owned())),
            },
            None => match rest.rsplit_once(':') {
                Some((host, port)) => (host, Some(port)),
                None => (rest, None),
            },
        };
        let port = port.map_or(default_port, |port| port.parse().ok());
        let Some(port) = port.filter(|port| *port != 0) else {
            return Err(refuse(format!(
                "has no port from 1 to 65535; write {scheme}:HOST:PORT"
            )));
        };
        if host.is_empty() {
            return Err(refuse(format!("names no host; write {scheme}:HOST:PORT")));
        }
        let host = host.to_owned();
        Ok(match scheme {
            "ssl" => Remote::Ssl { host, port },
            _ => Remote::Tcp { host, port },
        })
    }

    /// Same as [`Remote::parse`], but also accepts `pssl:…` for a peer that connects to this
    /// process ([`Remote::Caller`]).
    ///
    /// # Errors
    /// If the text is neither.
    pub fn parse_either_way(text: &str, default_port: Option<u16>) -> Result<Remote, RemoteError> {
        if !["pssl:", "ptcp:", "punix:"]
            .iter()
            .any(|scheme| text.starts_with(scheme))
        {
            return Remote::parse(text, default_port);
        }
        match text.parse()? {
            Passive::Ssl { port, address } if port != 0 => Ok(Remote::Caller { port, address }),
            Passive::Ssl { .. } => Err(RemoteError::new(
                text,
                "has no port from 1 to 65535; write pssl:PORT or pssl:PORT:ADDRESS",
            )),
            _ => Err(RemoteError::new(
                text,
                "cannot identify the peer; write pssl:PORT, where each peer shows its certificate",
            )),
        }
    }
}

impl FromStr for Remote {
    type Err = RemoteError;

    /// Uses OVSDB's port if the text has none.
    fn from_str(text: &str) -> Result<Remote, RemoteError> {
        Remote::parse(text, Some(OVSDB_PORT))
    }
}

impl FromStr for Passive {
    type Err = RemoteError;

    /// Uses OVSDB's port if the text has none, as in `ptcp:`.
    fn from_str(text: &str) -> Result<Passive, RemoteError> {
        let refuse = |problem: String| RemoteError::new(text, problem);
        let (scheme, rest) = match text.split_once(':') {
            Some(("punix", path)) if !path.is_empty() => return Ok(Passive::Unix(path.into())),
            Some((scheme @ ("ptcp" | "pssl"), rest)) => (scheme, rest),
            _ => {
                return Err(refuse(
                    "is no listener; write punix:PATH, ptcp:PORT[:ADDRESS] or pssl:PORT[:ADDRESS]"
                        .to_owned(),
                ));
            }
        };
        let (port, address) = match rest.split_once(':') {
            Some((port, address)) => (
                port,
                Some(address.trim_start_matches('[').trim_end_matches(']')),
            ),
            None => (rest, None),
        };
        let port = if port.is_empty() {
            Ok(OVSDB_PORT)
        } else {
            port.parse()
        };
        let Ok(port) = port else {
            return Err(refuse(format!(
                "has no port from 0 to 65535; write {scheme}:PORT or {scheme}:PORT:ADDRESS"
            )));
        };
        let Ok(address) = address.map(str::parse).transpose() else {
            return Err(refuse(format!(
                "has no IP address after the port; write {scheme}:PORT:ADDRESS"
            )));
        };
        Ok(match scheme {
            "pssl" => Passive::Ssl { port, address },
            _ => Passive::Tcp { port, address },
        })
    }
}

impl fmt::Display for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scheme, host, port) = match self {
            Remote::Unix(path) => return write!(f, "unix:{}", path.display()),
            Remote::Tcp { host, port } => ("tcp", host, port),
            Remote::Ssl { host, port } => ("ssl", host, port),
            Remote::Caller { port, address } => {
                let (port, address) = (*port, *address);
                return Passive::Ssl { port, address }.fmt(f);
            }
        };
        if host.contains(':') {
            write!(f, "{scheme}:[{host}]:{port}")
        } else {
            write!(f, "{scheme}:{host}:{port}")
        }
    }
}

impl fmt::Display for Passive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scheme, port, address) = match self {
            Passive::Unix(path) => return write!(f, "punix:{}", path.display()),
            Passive::Tcp { port, address } => ("ptcp", port, address),
            Passive::Ssl { port, address } => ("pssl", port, address),
        };
        match address {
            None => write!(f, "{scheme}:{port}"),
            Some(IpAddr::V4(address)) => write!(f, "{scheme}:{port}:{address}"),
            Some(IpAddr::V6(address)) => write!(f, "{scheme}:{port}:[{address}]"),
        }
    }
}

/// Port that IANA assigned to OVSDB.
pub const OVSDB_PORT: u16 = 6640;
/// Port that IANA assigned to OpenFlow.
pub const OPENFLOW_PORT: u16 = 6653;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remotes_print_in_the_notation_that_they_are_parsed_from() {
        for text in [
            "unix:/run/x.sock",
            "tcp:127.0.0.1:6640",
            "tcp:[fd00::1]:6641",
            "tcp:example.org:1",
            "ssl:example.org:1",
            "ssl:[fd00::1]:6641",
        ] {
            assert_eq!(
                text.parse::<Remote>()
                    .map(|remote| remote.to_string())
                    .as_deref(),
                Ok(text)
            );
        }
        for text in [
            "punix:/run/x.sock",
            "ptcp:6640",
            "ptcp:0:127.0.0.1",
            "ptcp:6640:[fd00::1]",
            "pssl:6640",
            "pssl:0:127.0.0.1",
        ] {
            assert_eq!(
                text.parse::<Passive>()
                    .map(|passive| passive.to_string())
                    .as_deref(),
                Ok(text)
            );
        }
    }

    #[test]
    fn the_error_for_an_invalid_remote_quotes_it() {
        for text in [
            "",
            "unix:",
            "tcp:",
            "tcp:h:99999",
            "tcp:h:x",
            "tcp:h:0",
            "tcp:[fd00::1",
            "tcp:[fd00::1]6640",
            "ssl:",
            "ssl::6640",
            "pssl:6640",
            "/run/x.sock",
        ] {
            let error = text.parse::<Remote>().expect_err(text);
            assert!(
                error.to_string().starts_with(&format!("{text:?} ")),
                "{error}"
            );
        }
        for text in [
            "",
            "punix:",
            "ptcp:x",
            "ptcp:70000",
            "ptcp:1:host",
            "pssl:1:host",
            "ssl:h:1",
            "unix:/x",
        ] {
            text.parse::<Passive>().expect_err(text);
        }
    }

    #[test]
    fn a_remote_without_a_port_gets_the_default_or_is_refused() {
        for (text, whole) in [
            ("ssl:h", "ssl:h:6653"),
            ("tcp:[2001:db8::1]", "tcp:[2001:db8::1]:6653"),
            ("tcp:[2001:db8::1]:66", "tcp:[2001:db8::1]:66"),
        ] {
            let remote = Remote::parse(text, Some(OPENFLOW_PORT)).expect(text);
            assert_eq!(remote.to_string(), whole);
        }
        Remote::parse("ssl:h", None).expect_err("there is no default port");
    }
}
