//! The name in a node's certificate.
//!
//! The certificate of node `n1` has the subject alternative name `DNS:n1`. In some clouds a node's
//! name is an IP address; its certificate then has `IP:192.0.2.1`. The common name is ignored.
//!
//! Names follow Kubernetes' rule for nodes (RFC 1123 subdomain). It allows no upper-case letters,
//! so two different names are never equal to TLS, which ignores case.

use std::fmt;
use std::net::IpAddr;

use rustls::pki_types::ServerName;

/// A name that a certificate can contain: an RFC 1123 subdomain or an IP address.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PeerName(ServerName<'static>);

/// A name that a certificate cannot contain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} cannot be the name in a certificate: use lower-case letters, digits, - and ., with a letter or digit first and last; at most 253 characters, and 63 between dots"
)]
pub struct PeerNameError(pub String);

impl PeerName {
    /// Checks the name of a node.
    ///
    /// # Errors
    /// If the name is neither an RFC 1123 subdomain nor an IP address.
    pub fn new(name: &str) -> Result<PeerName, PeerNameError> {
        let bad = || PeerNameError(name.to_owned());
        if let Ok(address) = name.parse::<IpAddr>() {
            return Ok(PeerName(ServerName::from(address)));
        }
        let is_label = |label: &str| {
            (1..=63).contains(&label.len())
                && !label.starts_with('-')
                && !label.ends_with('-')
                && label
                    .bytes()
                    .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        };
        if name.len() > 253 || !name.split('.').all(is_label) {
            return Err(bad());
        }
        let name = ServerName::try_from(name.to_owned()).map_err(|_| bad())?;
        Ok(PeerName(name))
    }

    pub(super) fn server_name(&self) -> &ServerName<'static> {
        &self.0
    }
}

impl fmt::Display for PeerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.to_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_names_of_kubernetes_are_accepted_and_ambiguous_names_refused() {
        let long = "a".repeat(63);
        for name in [
            "n1",
            "ip-10-0-0-1.eu-west-1.compute.internal",
            "10.0.0.1",
            "fd00::1",
            &long,
        ] {
            let parsed = PeerName::new(name).expect(name);
            assert_eq!(parsed.to_string(), name);
        }
        for name in [
            "",
            "N1",
            "a_b",
            "-a",
            "a-",
            "a..b",
            "a.",
            "*.a",
            "a b",
            "ä",
            &"a".repeat(64),
            &[long.as_str(); 5].join("."),
        ] {
            let error = PeerName::new(name).expect_err(name);
            assert!(error.to_string().contains("lower-case"), "{error}");
        }
    }
}
