//! Requests for a node's certificate (PKCS #10, RFC 2986). The private key never leaves the node.
//!
//! ```text
//!  node: Requested ── request (PEM) ──▶ Request: signature checked, names one node ──▶ Authority::sign
//! ```
//!
//! Must not: decide whether a node may have the certificate. A request proves only that its sender
//! has the private key, not that the sender is the node that it names.

use rcgen::{CertificateSigningRequestParams, PublicKey, SanType};

use super::{Period, PkiError, Secret, Subject, leaf, new_key};
use crate::tls::PeerName;

/// A new private key, and the request for its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requested {
    /// The request, as PEM.
    pub request: String,
    /// The private key, as PEM.
    pub private_key: Secret,
}

/// A valid request: it names one node, and is signed with the key that it contains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    node: PeerName,
    public_key: PublicKey,
}

impl Requested {
    /// Creates a private key for a node, and the request.
    ///
    /// # Errors
    /// If no random numbers are available.
    pub fn new(node: PeerName) -> Result<Requested, PkiError> {
        // `leaf` needs a period, but a request does not contain it. The CA chooses the validity.
        let mut params = leaf(&Subject::Node(node), Period::days(1))?;
        params.use_authority_key_identifier_extension = false;
        let key = new_key()?;
        Ok(Requested {
            request: params.serialize_request(&key)?.pem()?,
            private_key: Secret(key.serialize_pem()),
        })
    }
}

impl Request {
    /// Parses and checks a request (PEM).
    ///
    /// # Errors
    /// If the text is not a request, its signature does not match its key, or it does not name
    /// exactly one node.
    pub fn read(request: &str) -> Result<Request, PkiError> {
        let no = |why: String| PkiError::NoRequest(why);
        let read = CertificateSigningRequestParams::from_pem(request);
        let read = read.map_err(|error| no(error.to_string()))?;
        let name = match read.params.subject_alt_names.as_slice() {
            [SanType::DnsName(name)] => name.to_string(),
            [SanType::IpAddress(address)] => address.to_string(),
            others => return Err(no(format!("it has {} names, not one", others.len()))),
        };
        Ok(Request {
            node: PeerName::new(&name).map_err(|error| no(error.to_string()))?,
            public_key: read.public_key,
        })
    }

    /// The node that it names.
    #[must_use]
    pub fn node(&self) -> &PeerName {
        &self.node
    }

    pub(super) fn public_key(&self) -> &PublicKey {
        &self.public_key
    }
}

#[cfg(test)]
mod tests {
    use rcgen::KeyPair;

    use super::*;
    use crate::pki::Authority;

    #[test]
    fn a_signed_request_yields_a_certificate_for_its_own_key_and_node() {
        let (authority, _) = Authority::create("nodes", Period::days(2)).unwrap();
        for name in ["n1", "192.0.2.1"] {
            let node = PeerName::new(name).unwrap();
            let requested = Requested::new(node.clone()).unwrap();
            let request = Request::read(&requested.request).unwrap();
            assert_eq!(*request.node(), node);
            let certificate = authority.sign(&request, Period::days(1)).unwrap();
            let key = KeyPair::from_pem(requested.private_key.reveal()).unwrap();
            let der = pem_of(&certificate);
            let (_, parsed) = x509_parser::parse_x509_certificate(&der).unwrap();
            assert_eq!(
                parsed.public_key().subject_public_key.data,
                key.public_key_raw()
            );
            assert!(!parsed.is_ca());
        }
    }

    #[test]
    fn a_request_that_was_altered_or_does_not_name_one_node_is_refused() {
        let requested = Requested::new(PeerName::new("n1").unwrap()).unwrap();
        let key = new_key().unwrap();
        let nameless = rcgen::CertificateParams::new(Vec::new()).unwrap();
        let two = rcgen::CertificateParams::new(["n1".to_owned(), "n2".to_owned()]).unwrap();
        let pem = |params: rcgen::CertificateParams| {
            params.serialize_request(&key).unwrap().pem().unwrap()
        };
        let (begin, end) = requested.request.split_at(requested.request.len() / 2);
        let altered = format!("{begin}{}", end.replacen(['a', 'b', 'c', 'd', 'e'], "f", 1));
        for wrong in ["", "x", &pem(nameless), &pem(two), &altered] {
            let error = Request::read(wrong).unwrap_err().to_string();
            assert!(error.starts_with("no request"), "{error}");
        }
    }

    fn pem_of(text: &str) -> Vec<u8> {
        use rustls::pki_types::{CertificateDer, pem::PemObject as _};
        CertificateDer::from_pem_slice(text.as_bytes())
            .unwrap()
            .to_vec()
    }
}
