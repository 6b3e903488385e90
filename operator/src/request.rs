//! The node's side of certificate signing: it creates a key, requests a certificate and waits for
//! it.
//!
//! This runs on the node, once in each node setup. The private key never leaves the node. The pod's
//! service account token authenticates the request.

use std::path::Path;
use std::time::Duration;

use k8s_openapi::ByteString;
use k8s_openapi::api::certificates::v1::{
    CertificateSigningRequest, CertificateSigningRequestSpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::PostParams;
use kube::{Api, Client, ResourceExt as _};
use thiserror::Error;
use tracing::info;
use weft_stream::PeerName;
use weft_stream::pki::{PkiError, Requested};

use crate::signing::SIGNER;
use crate::trust::{TrustError, VALID, write};

/// Why a node got no certificate.
#[derive(Debug, Error)]
pub enum RequestError {
    /// The API server refuses the request, or cannot be reached.
    #[error("certificate request: {0}")]
    Api(#[from] kube::Error),
    /// The private key could not be created.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// The files cannot be written.
    #[error(transparent)]
    File(#[from] TrustError),
    /// The controller denied the request.
    #[error("certificate request {name}: denied: {why}")]
    Denied {
        /// Name of the CertificateSigningRequest.
        name: String,
        /// The controller's reason.
        why: String,
    },
    /// The controller did not answer the request in time.
    #[error(
        "certificate request {0}: not signed within {SIGNING_MAX:?}; check that a weft controller is running"
    )]
    Unanswered(String),
}

/// Creates a private key for this node, has its certificate signed, and writes both to `key.pem`
/// and `cert.pem` in `folder`.
///
/// # Errors
/// If the request is denied, is not answered within two minutes, or the files cannot be written.
pub async fn request_certificate(
    client: Client,
    node: &PeerName,
    folder: &Path,
) -> Result<(), RequestError> {
    let requested = Requested::new(node.clone())?;
    let requests = Api::<CertificateSigningRequest>::all(client);
    let usages = ["digital signature", "server auth", "client auth"];
    let request = CertificateSigningRequest {
        metadata: ObjectMeta {
            generate_name: Some("weft-node-".to_owned()),
            ..ObjectMeta::default()
        },
        spec: CertificateSigningRequestSpec {
            request: ByteString(requested.request.into_bytes()),
            signer_name: SIGNER.to_owned(),
            usages: Some(usages.map(str::to_owned).to_vec()),
            expiration_seconds: Some(i32::from(VALID).saturating_mul(86_400)),
            ..CertificateSigningRequestSpec::default()
        },
        status: None,
    };
    let created = requests.create(&PostParams::default(), &request).await?;
    let name = created.name_any();
    info!(request = name, %node, "certificate requested");
    let answered = tokio::time::timeout(SIGNING_MAX, answer(&requests, &name)).await;
    let certificate = answered.map_err(|_| RequestError::Unanswered(name))??;
    write(&folder.join("key.pem"), requested.private_key.reveal())?;
    write(&folder.join("cert.pem"), &certificate)?;
    Ok(())
}

/// Polls until the request is answered. A watch would need permission to read the requests of all
/// nodes.
async fn answer(
    requests: &Api<CertificateSigningRequest>,
    name: &str,
) -> Result<String, RequestError> {
    let mut polls = tokio::time::interval(POLL_PERIOD);
    loop {
        polls.tick().await;
        let status = requests.get(name).await?.status.unwrap_or_default();
        if let Some(certificate) = status.certificate {
            return Ok(String::from_utf8_lossy(&certificate.0).into_owned());
        }
        let mut conditions = status.conditions.into_iter().flatten();
        if let Some(refusal) = conditions.find(|it| matches!(&*it.type_, "Denied" | "Failed")) {
            return Err(RequestError::Denied {
                name: name.to_owned(),
                why: refusal.message.unwrap_or_default(),
            });
        }
    }
}

/// Maximum time to wait for the controller's answer. After that, this process ends with an error,
/// and the kubelet restarts it.
const SIGNING_MAX: Duration = Duration::from_secs(120);
const POLL_PERIOD: Duration = Duration::from_millis(300);
