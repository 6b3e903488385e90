//! CAs and the certificates that they sign.
//!
//! ```text
//! controllers' CA ── signs ──▶ controllers' certificates     nodes trust only this CA
//! nodes' CA       ── signs ──▶ one certificate per node      controllers trust only this CA
//! ```
//!
//! Open vSwitch does not check names: it obeys every peer with a certificate from its CA. With a
//! single CA, each node could control all others. So no node trusts the CA that signs for nodes.
//!
//! Keys are ECDSA over P-256. A handshake with them costs a switch a tenth of the CPU time that RSA
//! takes.
//!
//! Must not: print a key; read or write files, except in `directory`.

mod address;
mod directory;
mod request;

use std::fmt;
use std::net::IpAddr;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use time::{Duration, OffsetDateTime};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::tls::{PeerName, date};

pub use directory::{Directory, DirectoryError, Existing, Made};
pub use request::{Request, Requested};

/// A text, such as a private key, that debug output replaces by `***`.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

/// A new certificate and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issued {
    /// The certificate, as PEM.
    pub certificate: String,
    /// The private key, as PEM.
    pub private_key: Secret,
    /// End of the certificate's validity, for messages: `2026-11-25 03:15 UTC`.
    pub until: String,
}

/// A certificate authority with its private key.
#[derive(Debug)]
pub struct Authority {
    certificate: String,
    until: OffsetDateTime,
    issuer: Issuer<'static, KeyPair>,
}

/// Validity of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    from: OffsetDateTime,
    until: OffsetDateTime,
}

/// The holder of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A node. Its name becomes the subject alternative name, which controllers check.
    Node(PeerName),
    /// A controller, or a client of the northbound database. The name has up to 64 characters, and
    /// no peer checks it.
    Controller(String),
}

/// Why a certificate could not be issued.
#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    /// The given certificate and key are not those of a CA.
    #[error("no CA: {0}; give the certificate and key that weft pki init created")]
    NoAuthority(String),
    /// The certificate could not be created.
    #[error("certificate cannot be created: {0}")]
    Making(#[from] rcgen::Error),
    /// The name of a CA or a controller is empty, too long, or has control characters.
    #[error(
        "{0:?} cannot be the common name in a certificate: give one of 1 to 64 printable characters"
    )]
    Name(String),
    /// The text is not a valid request for a node's certificate.
    #[error("no request for a node's certificate: {0}")]
    NoRequest(String),
}

impl Authority {
    /// Creates a CA. Returns it with its certificate and key, so that they can be stored.
    ///
    /// # Errors
    /// If `name` is not a valid common name, or no random numbers are available.
    pub fn create(name: &str, period: Period) -> Result<(Authority, Issued), PkiError> {
        let mut params = params(name, period)?;
        // It may sign peers' certificates, but no other CA.
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![
            KeyUsagePurpose::KeyCertSign,
            KeyUsagePurpose::CrlSign,
            KeyUsagePurpose::DigitalSignature,
        ];
        let key = new_key()?;
        let certificate = params.self_signed(&key)?.pem();
        let issued = Issued {
            certificate: certificate.clone(),
            private_key: Secret(key.serialize_pem()),
            until: date(period.until),
        };
        let issuer = Issuer::new(params, key);
        Ok((
            Authority {
                certificate,
                until: period.until,
                issuer,
            },
            issued,
        ))
    }

    /// Loads a CA from its certificate and key, both PEM.
    ///
    /// # Errors
    /// If one of the two cannot be parsed, they do not belong together, or the certificate is not
    /// that of a CA.
    pub fn load(certificate: &str, private_key: &Secret) -> Result<Authority, PkiError> {
        let no = |error: &dyn fmt::Display| PkiError::NoAuthority(error.to_string());
        let key = KeyPair::from_pem(&private_key.0).map_err(|error| no(&error))?;
        let der =
            CertificateDer::from_pem_slice(certificate.as_bytes()).map_err(|error| no(&error))?;
        let (_, parsed) = X509Certificate::from_der(&der).map_err(|error| no(&error))?;
        if !parsed.is_ca() {
            return Err(no(&"the certificate may not sign others"));
        }
        if parsed.public_key().subject_public_key.data != key.public_key_raw() {
            return Err(no(&"the key belongs to another certificate"));
        }
        let issuer = Issuer::from_ca_cert_pem(certificate, key).map_err(|error| no(&error))?;
        Ok(Authority {
            certificate: certificate.to_owned(),
            until: parsed.validity().not_after.to_datetime(),
            issuer,
        })
    }

    /// The CA's certificate, as PEM. Peers need it to verify what this CA has signed.
    #[must_use]
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Creates a key and signs a certificate for it. The certificate expires with the CA at the
    /// latest.
    ///
    /// # Errors
    /// If the name is not valid in a certificate, or no random numbers are available.
    pub fn issue(&self, subject: &Subject, period: Period) -> Result<Issued, PkiError> {
        self.issue_at(subject, None, period)
    }

    /// Like [`Authority::issue`], with the tunnel address of a node.
    fn issue_at(
        &self,
        subject: &Subject,
        address: Option<IpAddr>,
        period: Period,
    ) -> Result<Issued, PkiError> {
        let period = self.within(period);
        let mut params = leaf(subject, period)?;
        address::add(&mut params, address);
        let key = new_key()?;
        Ok(Issued {
            certificate: params.signed_by(&key, &self.issuer)?.pem(),
            private_key: Secret(key.serialize_pem()),
            until: date(period.until),
        })
    }

    /// Signs a requested certificate and returns it as PEM. Only the public key and the node's name
    /// are taken from the request.
    ///
    /// # Errors
    /// If the name is not valid in a certificate.
    pub fn sign(&self, request: &Request, period: Period) -> Result<String, PkiError> {
        self.sign_at(request, None, period)
    }

    /// Like [`Authority::sign`], with the tunnel address of the node.
    ///
    /// # Errors
    /// If the name is not valid in a certificate.
    #[doc(hidden)]
    pub fn sign_at(
        &self,
        request: &Request,
        address: Option<IpAddr>,
        period: Period,
    ) -> Result<String, PkiError> {
        let subject = Subject::Node(request.node().clone());
        let mut params = leaf(&subject, self.within(period))?;
        address::add(&mut params, address);
        Ok(params.signed_by(request.public_key(), &self.issuer)?.pem())
    }

    /// Shortens a period so that it ends with the CA's own validity.
    fn within(&self, period: Period) -> Period {
        Period {
            until: period.until.min(self.until),
            ..period
        }
    }
}

impl Period {
    /// A period of this many days from now. It begins an hour earlier, because clocks differ.
    #[must_use]
    pub fn days(days: u16) -> Period {
        let now = OffsetDateTime::now_utc();
        Period {
            from: now.saturating_sub(CLOCK_SKEW),
            until: now.saturating_add(Duration::days(days.into())),
        }
    }

    /// A period that starts and ends this many days from now. Negative numbers are in the past.
    #[must_use]
    pub fn days_from_now(from: i16, until: i16) -> Period {
        let now = OffsetDateTime::now_utc();
        let after = |days: i16| now.saturating_add(Duration::days(days.into()));
        Period {
            from: after(from),
            until: after(until),
        }
    }
}

impl Secret {
    /// Wraps a text.
    #[must_use]
    pub fn new(text: String) -> Secret {
        Secret(text)
    }

    /// Returns the text, to store or send it.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// Returns a key on P-256. rcgen's default is P-384, whose handshakes take several times as long.
fn new_key() -> Result<KeyPair, PkiError> {
    Ok(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?)
}

/// Returns the content of a node's or a controller's certificate.
fn leaf(subject: &Subject, period: Period) -> Result<CertificateParams, PkiError> {
    let mut params = match subject {
        Subject::Node(name) => {
            let text = name.to_string();
            // A common name has at most 64 characters. No peer checks it, so it may be cut.
            let common: String = text.chars().take(64).collect();
            let mut params = params(&common, period)?;
            params.subject_alt_names = vec![match text.parse() {
                Ok(address) => SanType::IpAddress(address),
                Err(_) => SanType::DnsName(text.try_into()?),
            }];
            params
        }
        Subject::Controller(name) => params(name, period)?,
    };
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // Both nodes and controllers may listen, and both may connect.
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

fn params(name: &str, period: Period) -> Result<CertificateParams, PkiError> {
    if !(1..=64).contains(&name.chars().count()) || name.chars().any(char::is_control) {
        return Err(PkiError::Name(name.to_owned()));
    }
    let mut params = CertificateParams::new(Vec::new())?;
    params.distinguished_name.remove(DnType::CommonName);
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = (period.from, period.until);
    Ok(params)
}

/// Tolerance for a peer with a slow clock.
const CLOCK_SKEW: Duration = Duration::hours(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_new_key_is_on_the_curve_p256() {
        let (authority, own) = Authority::create("nodes", Period::days(2)).unwrap();
        let node = PeerName::new("n1").unwrap();
        let issued = authority.issue(&Subject::Node(node.clone()), Period::days(1));
        let requested = Requested::new(node).unwrap();
        for key in [
            own.private_key,
            issued.unwrap().private_key,
            requested.private_key,
        ] {
            let key = KeyPair::from_pem(key.reveal()).unwrap();
            assert_eq!(key.algorithm(), &PKCS_ECDSA_P256_SHA256);
        }
    }

    #[test]
    fn no_certificate_is_valid_for_longer_than_its_authority() {
        let (authority, issued) = Authority::create("nodes", Period::days(2)).unwrap();
        let loaded = Authority::load(authority.certificate(), &issued.private_key).unwrap();
        let subject = Subject::Controller("weft".to_owned());
        for authority in [authority, loaded] {
            let of = |days| authority.issue(&subject, Period::days(days)).unwrap().until;
            assert_eq!(of(365), issued.until);
            assert_ne!(of(1), issued.until);
        }
    }
}
