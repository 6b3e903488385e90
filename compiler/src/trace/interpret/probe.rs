//! Test packets that users name as `icmp`, `tcp:PORT` or `udp:PORT`.
//!
//! `weft trace` runs a probe through the interpreter. The demo and the tests send the same probe
//! between real pods.

use std::{fmt, str::FromStr};

/// Kind of test packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Probe {
    /// An echo request.
    Icmp,
    /// A connection to this port.
    Tcp(u16),
    /// A datagram to this port.
    Udp(u16),
}

impl Probe {
    /// The protocol's name.
    #[must_use]
    pub fn protocol(self) -> &'static str {
        match self {
            Probe::Icmp => "icmp",
            Probe::Tcp(_) => "tcp",
            Probe::Udp(_) => "udp",
        }
    }

    /// The port; ICMP has none.
    #[must_use]
    pub fn port(self) -> Option<u16> {
        match self {
            Probe::Icmp => None,
            Probe::Tcp(port) | Probe::Udp(port) => Some(port),
        }
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port() {
            None => f.write_str(self.protocol()),
            Some(port) => write!(f, "{}:{port}", self.protocol()),
        }
    }
}

/// Error for a text that is not a probe.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown probe {0:?}; write icmp, tcp:PORT or udp:PORT, with PORT from 1 to 65535")]
pub struct NotAProbe(String);

impl FromStr for Probe {
    type Err = NotAProbe;

    fn from_str(text: &str) -> Result<Probe, NotAProbe> {
        let port = |port: &str| match port.parse() {
            // `parse` also accepts a leading `+`.
            Ok(number) if number > 0 && !port.starts_with('+') => Ok(number),
            _ => Err(NotAProbe(text.to_owned())),
        };
        match text.split_once(':') {
            None if text == "icmp" => Ok(Probe::Icmp),
            Some(("tcp", number)) => port(number).map(Probe::Tcp),
            Some(("udp", number)) => port(number).map(Probe::Udp),
            _ => Err(NotAProbe(text.to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_probe_can_be_parsed_again() {
        for probe in [Probe::Icmp, Probe::Tcp(80), Probe::Udp(65535)] {
            assert_eq!(probe.to_string().parse(), Ok(probe));
        }
    }

    #[test]
    fn the_error_for_an_invalid_probe_quotes_it_and_names_the_valid_forms() {
        for text in [
            "",
            "icmp:1",
            "tcp",
            "tcp:",
            "tcp:0",
            "tcp:65536",
            "tcp:http",
            "sctp:80",
            "udp:-1",
        ] {
            let message = text.parse::<Probe>().unwrap_err().to_string();
            assert!(
                message.contains(text) && message.contains("tcp:PORT"),
                "{message}"
            );
        }
    }
}
