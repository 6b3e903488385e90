//! TLS errors, each with a text that names the cause and the remedy.
//!
//! A peer that refuses this process's certificate sends an alert and closes the connection. In TLS
//! 1.3 the alert arrives after the handshake has succeeded here. An alert alone does not name the
//! cause, so it is explained with the validity of this process's own certificate
//! ([`OwnCertificate`]).

use std::io;
use std::path::PathBuf;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};
use time::OffsetDateTime;
use tracing::warn;

use super::files::{TlsFiles, Validity};
use super::{is_closed, rustls_error};

/// Why a TLS connection with a peer failed.
///
/// Each text says what the peer does ("shows no certificate …"). The caller puts the peer's name
/// before it.
#[derive(Debug, thiserror::Error)]
pub enum TlsFailure {
    /// The peer has no certificate, or does not send it.
    #[error(
        "shows no certificate; give it one that a CA in {} has signed", ca_certificate.display()
    )]
    NoCertificate {
        /// File with the CA certificates that this process trusts.
        ca_certificate: PathBuf,
    },
    /// An unknown CA signed the peer's certificate.
    #[error(
        "shows a certificate that no CA in {} has signed; check that this file holds the peer's CA, and that the peer's address is right",
        ca_certificate.display()
    )]
    UnknownCa {
        /// File with the CA certificates that this process trusts.
        ca_certificate: PathBuf,
    },
    /// The peer's certificate does not contain the expected name.
    #[error(
        "shows a certificate for {presented}, not for {expected}; check that the address belongs to {expected}"
    )]
    WrongName {
        /// Name that the certificate had to contain.
        expected: String,
        /// Names in the certificate.
        presented: String,
    },
    /// The peer's certificate has expired.
    #[error("shows a certificate that expired on {since}; give it a new one")]
    Expired {
        /// Date and time of expiry.
        since: String,
    },
    /// The peer's certificate is not valid yet.
    #[error(
        "shows a certificate that is not valid before {from}; check the clocks of both machines"
    )]
    NotYetValid {
        /// Date and time from which it is valid.
        from: String,
    },
    /// The peer's certificate is malformed, or not meant for TLS.
    #[error("shows a certificate that cannot be used: {0}")]
    Unfit(String),
    /// The peer does not trust the CA that signed this process's certificate.
    #[error(
        "refuses {}: it trusts another CA; give it the CA that signed this certificate", certificate.display()
    )]
    OurCaUnknown {
        /// File of this process's certificate.
        certificate: PathBuf,
    },
    /// The peer refuses this process's certificate, which has expired.
    #[error("refuses {}, which expired on {since}; replace it with a new one", certificate.display())]
    OursExpired {
        /// File of this process's certificate.
        certificate: PathBuf,
        /// Date and time of expiry.
        since: String,
    },
    /// The peer refuses this process's certificate, which is not valid yet.
    #[error("refuses {}, which is not valid before {from}; check this machine's clock", certificate.display())]
    OursNotYetValid {
        /// File of this process's certificate.
        certificate: PathBuf,
        /// Date and time from which it is valid.
        from: String,
    },
    /// The peer refuses this process's certificate for another reason.
    #[error("refuses {} (alert {alert})", certificate.display())]
    OursRefused {
        /// File of this process's certificate.
        certificate: PathBuf,
        /// Name of the TLS alert that the peer sent.
        alert: String,
    },
    /// The peer sent something that is not TLS.
    #[error(
        "speaks no TLS; check that both ends are set to TLS (ssl: and pssl:, not tcp: and ptcp:)"
    )]
    NotTls,
    /// Both ends support TLS, but no common version.
    #[error(
        "speaks neither TLS 1.2 nor 1.3; enable one of them there (Open vSwitch: --ssl-protocols)"
    )]
    Version,
    /// The peer closed the connection before the handshake was complete.
    #[error(
        "closed the connection during the TLS handshake; check that it speaks TLS, and has a key and a certificate (ovs-vsctl get-ssl)"
    )]
    Closed,
    /// The peer closed the connection after the handshake without sending data. It may have refused
    /// this process's certificate.
    #[error(
        "closed the connection right after the TLS handshake; it may have refused {}: check that it trusts the CA that signed this certificate",
        certificate.display()
    )]
    ClosedAtOnce {
        /// File of this process's certificate.
        certificate: PathBuf,
    },
    /// Any other TLS error.
    #[error("TLS: {0}")]
    Other(String),
    /// An error of the connection below TLS.
    #[error(transparent)]
    Io(io::Error),
}

/// This process's certificate, as far as it explains why a peer refused it.
#[derive(Debug)]
pub(super) struct OwnCertificate {
    pub(super) files: TlsFiles,
    pub(super) validity: Validity,
}

impl OwnCertificate {
    /// Logs a warning if the certificate has expired, or will within [`EXPIRY_WARNING`].
    pub(super) fn warn_if_expiring(&self) {
        let soon = OffsetDateTime::now_utc().saturating_add(EXPIRY_WARNING);
        if self.validity.until < soon {
            let until = date(self.validity.until);
            warn!(certificate = %self.files.certificate.display(), %until, "certificate expires soon; replace it with a new one");
        }
    }
}

impl TlsFailure {
    /// Explains why a handshake failed.
    pub(super) fn from_handshake(error: io::Error, own: &OwnCertificate) -> TlsFailure {
        match rustls_error(&error) {
            Some(cause) => TlsFailure::from_rustls(cause, own),
            None if is_closed(&error) => TlsFailure::Closed,
            None => TlsFailure::Io(error),
        }
    }

    /// Explains an error that rustls reported.
    pub(super) fn from_rustls(error: &Error, own: &OwnCertificate) -> TlsFailure {
        match error {
            Error::NoCertificatesPresented => TlsFailure::NoCertificate {
                ca_certificate: own.files.ca_certificate.clone(),
            },
            Error::InvalidCertificate(error) => TlsFailure::from_certificate(error, own),
            Error::AlertReceived(alert) => TlsFailure::from_alert(*alert, own),
            // A TLS peer does not send malformed records, so these bytes come from another
            // protocol.
            Error::InvalidMessage(_) => TlsFailure::NotTls,
            Error::PeerIncompatible(
                PeerIncompatible::ServerDoesNotSupportTls12Or13
                | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig
                | PeerIncompatible::Tls12NotOffered
                | PeerIncompatible::Tls12NotOfferedOrEnabled
                | PeerIncompatible::SupportedVersionsExtensionRequired,
            ) => TlsFailure::Version,
            other => TlsFailure::Other(other.to_string()),
        }
    }

    fn from_certificate(error: &CertificateError, own: &OwnCertificate) -> TlsFailure {
        match error {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                TlsFailure::UnknownCa {
                    ca_certificate: own.files.ca_certificate.clone(),
                }
            }
            CertificateError::NotValidForNameContext {
                expected,
                presented,
            } => TlsFailure::WrongName {
                expected: expected.to_str().into_owned(),
                presented: names(presented),
            },
            CertificateError::ExpiredContext { not_after, .. } => TlsFailure::Expired {
                since: unix_date(*not_after),
            },
            CertificateError::NotValidYetContext { not_before, .. } => TlsFailure::NotYetValid {
                from: unix_date(*not_before),
            },
            other => TlsFailure::Unfit(other.to_string()),
        }
    }

    fn from_alert(alert: AlertDescription, own: &OwnCertificate) -> TlsFailure {
        let is_about_own_certificate = matches!(
            alert,
            AlertDescription::BadCertificate
                | AlertDescription::CertificateExpired
                | AlertDescription::CertificateRevoked
                | AlertDescription::CertificateUnknown
                | AlertDescription::UnknownCA
                | AlertDescription::UnsupportedCertificate
                | AlertDescription::CertificateRequired
                | AlertDescription::AccessDenied
        );
        if !is_about_own_certificate {
            return match alert {
                AlertDescription::ProtocolVersion => TlsFailure::Version,
                alert => TlsFailure::Other(format!("the peer sent alert {}", alert_name(alert))),
            };
        }
        let certificate = own.files.certificate.clone();
        let (now, validity) = (OffsetDateTime::now_utc(), own.validity);
        // The dates count before the alert, because peers send different alerts for them. Open
        // vSwitch reports a certificate that is not valid yet as a bad one.
        if now > validity.until {
            let since = date(validity.until);
            TlsFailure::OursExpired { certificate, since }
        } else if now < validity.from {
            let from = date(validity.from);
            TlsFailure::OursNotYetValid { certificate, from }
        } else if alert == AlertDescription::UnknownCA {
            TlsFailure::OurCaUnknown { certificate }
        } else {
            let alert = alert_name(alert);
            TlsFailure::OursRefused { certificate, alert }
        }
    }
}

/// Lists the names in a certificate as users write them. rustls gives them as `DnsName("n2")`.
pub(super) fn names(presented: &[String]) -> String {
    let name = |text: &String| match text.split_once("(\"") {
        Some((_, rest)) => rest.trim_end_matches("\")").to_owned(),
        None => text.clone(),
    };
    match presented.iter().map(name).collect::<Vec<_>>() {
        none if none.is_empty() => "no name (it has no subject alternative name)".to_owned(),
        some => some.join(", "),
    }
}

fn alert_name(alert: AlertDescription) -> String {
    alert
        .as_str()
        .map_or_else(|| format!("{:?}", alert), ToOwned::to_owned)
}

fn unix_date(at: UnixTime) -> String {
    let seconds = i64::try_from(at.as_secs()).unwrap_or(i64::MAX);
    OffsetDateTime::from_unix_timestamp(seconds).map_or_else(|_| seconds.to_string(), date)
}

/// `2026-11-25 03:15 UTC`.
pub(crate) fn date(at: OffsetDateTime) -> String {
    let (year, month, day) = (at.year(), u8::from(at.month()), at.day());
    let (hour, minute) = (at.hour(), at.minute());
    format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02} UTC")
}

const EXPIRY_WARNING: time::Duration = time::Duration::days(14);
