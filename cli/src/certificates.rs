//! Loads the certificates of a command's options.
//!
//! Must not: fail if none were given. They are needed only for `ssl:` and `pssl:`.

use std::path::PathBuf;

use anyhow::{Context, Result};
use weft_stream::{Tls, TlsFiles};

use crate::arguments::{Certificates, NodesCertificates};

/// Loads the certificates for the northbound database, as its server or its client.
pub(crate) fn northbound(certificates: &Certificates) -> Result<Option<Tls>> {
    load(certificates, certificates.ca_cert.as_ref())
}

/// Loads the certificates for sessions with nodes.
pub(crate) fn nodes(certificates: &Certificates, nodes: &NodesCertificates) -> Result<Option<Tls>> {
    load(certificates, nodes.nodes_ca_cert.as_ref())
}

/// Returns `None` unless the key, the certificate and the CA are all given.
fn load(certificates: &Certificates, ca: Option<&PathBuf>) -> Result<Option<Tls>> {
    let own = (&certificates.private_key, &certificates.certificate);
    let ((Some(private_key), Some(certificate)), Some(ca)) = (own, ca) else {
        return Ok(None);
    };
    let files = TlsFiles {
        private_key: private_key.clone(),
        certificate: certificate.clone(),
        ca_certificate: ca.clone(),
    };
    Tls::load(files).map(Some).context("certificates")
}
