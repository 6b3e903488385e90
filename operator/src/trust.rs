//! The two CAs, which are stored in the Secret `weft-authorities` (see `storage`).
//!
//! The first replica that starts creates them. Each controller issues its own certificate at every
//! start, into a folder in memory. Nodes request theirs (see `signing`). The CAs can be replaced
//! without an interruption (see `change`).
//!
//! Must not: log a key.

mod change;
mod old;
mod storage;

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Client, ResourceExt as _};
use thiserror::Error;
use tokio::time::Instant;
use tracing::{debug, info};
use weft_stream::TlsFiles;
use weft_stream::pki::{Authority, Period, PkiError, Request, Secret, Subject};

use self::change::Data;
pub(crate) use self::old::{TrustedUntil, time_text};
use self::storage::Storage;
use crate::events::warn_of_retry;

/// The controllers' CA and the nodes' CA.
pub struct Trust {
    storage: Storage,
    controllers: Authority,
    nodes: Authority,
    /// CA certificates that nodes trust, as PEM. Two of them while the CAs are being replaced.
    trusted_by_nodes: String,
    /// CA certificates that controllers trust, likewise.
    trusted_by_controllers: String,
    is_changing: bool,
    /// Resource version of the Secret when it was read last.
    version: Mutex<Option<String>>,
    /// Hash of the Secret's data. If it differs later, the CAs have changed.
    digest: String,
}

/// Why the CAs cannot be used.
#[derive(Debug, Error)]
pub enum TrustError {
    /// The Secret cannot be read or created.
    #[error("Secret {AUTHORITIES}: {0}")]
    Api(#[from] kube::Error),
    /// The Secret lacks a key.
    #[error("Secret {AUTHORITIES}: {0} is missing; delete the Secret, and weft creates new CAs")]
    Missing(&'static str),
    /// A CA in the Secret cannot be used, or a certificate not be issued.
    #[error("Secret {AUTHORITIES}: {0}")]
    Pki(#[from] PkiError),
    /// A file cannot be written.
    #[error("{}: {source}; choose a writable folder", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
}

impl Trust {
    /// Loads the CAs, and creates them if there are none. `namespace` is that of weft's pods, where
    /// earlier versions stored them.
    ///
    /// `edition` is any text that identifies the wanted CAs. If the stored CAs have another
    /// edition, new CAs are created, and the change to them begins. An empty text accepts every
    /// edition.
    ///
    /// # Errors
    /// If the API server cannot be reached, or the Secret does not contain two valid CAs.
    pub async fn open(client: &Client, namespace: &str, edition: &str) -> Result<Self, TrustError> {
        let storage = Storage::new(client, namespace);
        let mut secret = match storage.read().await? {
            Some(secret) => secret,
            None => {
                let new = secret_of(change::new()?, edition);
                match storage.create(&new).await {
                    // Another replica created it first.
                    Err(kube::Error::Api(status)) if status.code == 409 => {
                        storage.read().await?.ok_or(MISSING)?
                    }
                    created => created?,
                }
            }
        };
        let mut data = texts(&secret);
        let stored = secret.annotations().get(EDITION);
        let is_other = !edition.is_empty() && stored.map_or("", String::as_str) != edition;
        if is_other && !change::is_under_way(&data) {
            data = change::begin(data, change::new()?);
            secret = match replace(&storage, secret, data, Some(edition)).await {
                Ok(secret) => {
                    info!(
                        "new CAs created; the old ones stay trusted until every node has a new certificate"
                    );
                    secret
                }
                // Another replica began the change first, or moved the Secret.
                Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {
                    storage.read().await?.ok_or(MISSING)?
                }
                Err(error) => return Err(error.into()),
            };
            data = texts(&secret);
        }
        let text = |key: &'static str| data.get(key).ok_or(TrustError::Missing(key));
        let [controllers, nodes] = [CONTROLLERS, NODES].map(|(certificate, key)| {
            let (certificate, key) = (text(certificate)?, Secret::new(text(key)?.clone()));
            Ok::<_, TrustError>(Authority::load(certificate, &key)?)
        });
        let (controllers, nodes) = (controllers?, nodes?);
        let [next, before] = [change::NEXT.0, change::BEFORE];
        let with = |one: &Authority, other| {
            let other = data.get(other).map_or("", String::as_str);
            format!("{}{other}", one.certificate())
        };
        Ok(Self {
            trusted_by_nodes: with(&controllers, next),
            trusted_by_controllers: with(&nodes, before),
            is_changing: change::is_under_way(&data),
            version: Mutex::new(secret.resource_version()),
            digest: digest_of(&data),
            storage,
            controllers,
            nodes,
        })
    }

    /// Renews the controller's own certificate in `folder` every month. Returns when the stored CAs
    /// have changed: this replica must then restart with the new ones.
    pub async fn keep(&self, folder: &Path) {
        tokio::select! {
            () = self.renew(folder) => {}
            // Moves the Secret out of the namespace in which earlier versions stored it.
            never = self.storage.take_over() => match never {},
        }
        info!("CA certificates changed; this replica restarts with the new ones");
    }

    /// Renews the controller's own certificate until the stored CAs have changed.
    async fn renew(&self, folder: &Path) {
        let mut issued = Instant::now();
        while self.is_current().await {
            tokio::time::sleep(POLL_PERIOD).await;
            if issued.elapsed() > RENEWAL_PERIOD {
                match self.write_controller(folder) {
                    Ok(_) => issued = Instant::now(),
                    Err(error) => {
                        warn_of_retry("renew the controller's certificate", &error);
                    }
                }
            }
        }
    }

    /// Returns whether the stored CAs are still these. Retries until the API server answers.
    pub async fn is_current(&self) -> bool {
        loop {
            match self.try_is_current().await {
                Ok(is_current) => return is_current,
                Err(error) => debug!(%error, "cannot read Secret {AUTHORITIES}; retrying"),
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
    }

    async fn try_is_current(&self) -> Result<bool, kube::Error> {
        let Some(stored) = self.storage.read_metadata().await? else {
            return Ok(false);
        };
        let is_known = |version: &Option<String>| *version == stored.resource_version;
        if self.version.lock().is_ok_and(|version| is_known(&version)) {
            return Ok(true);
        }
        // The Secret was written since. The CAs may be the same: a new label also changes the
        // version.
        let Some(secret) = self.storage.read().await? else {
            return Ok(false);
        };
        if let Ok(mut version) = self.version.lock() {
            *version = secret.resource_version();
        }
        Ok(digest_of(&texts(&secret)) == self.digest)
    }

    /// Returns whether the CAs are being replaced. Old and new ones are trusted meanwhile.
    pub(crate) fn is_changing(&self) -> bool {
        self.is_changing
    }

    /// Removes the old CAs. Call this only when all nodes have certificates of the new CA. This
    /// process must restart afterwards, because its own certificate is from the old one.
    pub(crate) async fn end_change(&self) -> Result<(), kube::Error> {
        let Some(secret) = self.storage.read().await? else {
            return Ok(());
        };
        let data = change::end(texts(&secret));
        replace(&self.storage, secret, data, None).await.map(drop)
    }

    /// Issues a certificate for a controller. Writes it to `folder` with its key and the nodes' CA
    /// certificate, and replaces existing files.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn write_controller(&self, folder: &Path) -> Result<TlsFiles, TrustError> {
        let issued = self
            .controllers
            .issue(&Subject::Controller("weft".to_owned()), Period::days(VALID))?;
        let files = TlsFiles {
            private_key: folder.join("key.pem"),
            certificate: folder.join("cert.pem"),
            ca_certificate: folder.join("nodes-ca.pem"),
        };
        write(&files.private_key, issued.private_key.reveal())?;
        write(&files.certificate, &issued.certificate)?;
        write(&files.ca_certificate, &self.trusted_by_controllers)?;
        Ok(files)
    }

    /// Signs a node's certificate, and returns it as PEM.
    pub(crate) fn sign(
        &self,
        request: &Request,
        address: Option<IpAddr>,
    ) -> Result<String, PkiError> {
        self.nodes.sign_at(request, address, Period::days(VALID))
    }

    /// CA certificates that sign for nodes, as PEM. Two of them while the CAs are being replaced.
    pub(crate) fn trusted_by_controllers(&self) -> &str {
        &self.trusted_by_controllers
    }

    /// CA certificates that nodes trust, as PEM.
    pub(crate) fn trusted_by_nodes(&self) -> &str {
        &self.trusted_by_nodes
    }

    /// Certificate of the CA that signs for nodes, as PEM.
    pub(crate) fn nodes_ca(&self) -> &str {
        self.nodes.certificate()
    }
}

fn secret_of(data: Data, edition: &str) -> core::Secret {
    core::Secret {
        metadata: ObjectMeta {
            name: Some(AUTHORITIES.to_owned()),
            annotations: Some([(EDITION.to_owned(), edition.to_owned())].into()),
            ..ObjectMeta::default()
        },
        string_data: Some(data),
        ..core::Secret::default()
    }
}

fn texts(secret: &core::Secret) -> Data {
    let data = secret.data.iter().flatten();
    data.filter_map(|(key, bytes)| Some((key.clone(), String::from_utf8(bytes.0.clone()).ok()?)))
        .collect()
}

fn digest_of(data: &Data) -> String {
    let texts = data.iter().flat_map(|(key, value)| [key, value]);
    digest(texts.map(String::as_str))
}

/// Returns the SHA-1 of a list of texts, in hexadecimal digits.
pub(crate) fn digest<'a>(texts: impl IntoIterator<Item = &'a str>) -> String {
    let mut digest = sha1_smol::Sha1::new();
    for text in texts {
        digest.update(text.as_bytes());
        digest.update(&[0]);
    }
    digest.digest().to_string()
}

/// Writes the Secret's data. The API server refuses it (409) if the Secret was written since it was
/// read.
async fn replace(
    storage: &Storage,
    mut secret: core::Secret,
    data: Data,
    edition: Option<&str>,
) -> Result<core::Secret, kube::Error> {
    secret.data = None;
    secret.string_data = Some(data);
    let annotations = secret.annotations_mut();
    // The data changes when a change of the CAs begins or ends, and the time belongs to one change.
    annotations.remove(old::TRUSTED_UNTIL);
    if let Some(edition) = edition {
        annotations.insert(EDITION.to_owned(), edition.to_owned());
    }
    storage.replace(&secret).await
}

/// Writes a file atomically, readable only by its owner.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), TrustError> {
    try_write(path, text).map_err(|source| TrustError::File {
        path: path.to_owned(),
        source,
    })
}

fn try_write(path: &Path, text: &str) -> io::Result<()> {
    let next = path.with_extension("next");
    match fs::remove_file(&next) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    options.open(&next)?.write_all(text.as_bytes())?;
    fs::rename(&next, path)
}

/// The Secret that holds both CAs with their private keys.
const AUTHORITIES: &str = "weft-authorities";
/// Keys in the Secret, for the certificate and the private key of each CA.
const CONTROLLERS: (&str, &str) = ("controllers-ca.pem", "controllers-ca.key");
const NODES: (&str, &str) = ("nodes-ca.pem", "nodes-ca.key");
/// The Secret was deleted right after another replica wrote it.
const MISSING: TrustError = TrustError::Missing(CONTROLLERS.0);
/// Annotation with the edition that the CAs were created for: `certificateAuthorities` in the
/// configuration.
const EDITION: &str = "weft.dev/edition";
/// Maximum time until a change of the stored CAs is noticed.
const POLL_PERIOD: Duration = Duration::from_secs(5);
/// Age at which the controller's certificate is renewed: a month.
const RENEWAL_PERIOD: Duration = Duration::from_secs(30 * 86_400);
/// Validity of a certificate, in days.
pub(crate) const VALID: u16 = 365;
