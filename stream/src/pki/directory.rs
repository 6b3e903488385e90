//! A directory with both CAs and all certificates that they signed, for use without Kubernetes.
//!
//! ```text
//! DIR/controllers-ca.pem, .key                     DIR/nodes-ca.pem, .key
//! DIR/controllers/NAME/key.pem, cert.pem           DIR/nodes/NAME/key-1.pem, cert-1.pem
//!     and nodes-ca.pem, controllers-ca.pem             and controllers-ca.pem
//! ```
//!
//! Each machine has one folder with all that it needs, the CA certificate that it trusts included.
//!
//! A node's files are numbered, because Open vSwitch does not notice when a file's content changes:
//! a new certificate needs a new name. weft notices it, so a controller's files keep their names.
//!
//! Invariants:
//! - Key files are readable only by their owner (0600), from the moment of their creation.
//! - Keys and certificates are not overwritten, except those of a controller when they are renewed.
//!   Copies of a CA's certificate are replaced when the CA has changed.
//!
//! Must not: sign a node's certificate with the controllers' CA, or the reverse.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::{Authority, Issued, Period, PkiError, Secret, Subject};
use crate::tls::{PeerName, TlsFiles};

/// See the [module](self).
#[derive(Clone, Debug)]
pub struct Directory {
    root: PathBuf,
}

/// What to do if the machine already has a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// Return an error.
    Refuse,
    /// Issue a new certificate.
    Renew,
}

/// The certificate issued for one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Made {
    /// The machine's key and certificate, and the CA certificate for verifying its peers.
    pub files: TlsFiles,
    /// End of the certificate's validity, for messages: `2026-11-25 03:15 UTC`.
    pub until: String,
}

/// Why an operation on a [`Directory`] failed.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// A file or folder cannot be read or written.
    #[error("{}: {source}; {advice}", path.display())]
    File {
        /// The file or folder.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
        /// The remedy.
        advice: &'static str,
    },
    /// A file exists that would have to be overwritten.
    #[error("{} exists already and is not overwritten; {advice}", path.display())]
    Exists {
        /// The file or folder.
        path: PathBuf,
        /// The remedy.
        advice: &'static str,
    },
    /// A CA cannot be used, or a certificate not be issued.
    #[error("{}: {source}", path.display())]
    Pki {
        /// The file of the CA.
        path: PathBuf,
        /// The cause.
        #[source]
        source: PkiError,
    },
}

impl Directory {
    /// Creates both CAs in a directory. The directory is created if it does not exist.
    ///
    /// # Errors
    /// If the directory already has a CA, or a file cannot be written.
    pub fn init(root: &Path, period: Period) -> Result<Directory, DirectoryError> {
        let directory = Directory::open(root);
        for side in [Side::Controllers, Side::Nodes] {
            for path in [directory.certificate(side), directory.key(side)] {
                if path.exists() {
                    let advice = "use the existing CAs, or give another directory";
                    return Err(DirectoryError::Exists { path, advice });
                }
            }
        }
        make_folder(root)?;
        for side in [Side::Controllers, Side::Nodes] {
            let path = directory.certificate(side);
            let made = Authority::create(side.authority_name(), period);
            let (_, issued) = made.map_err(|source| pki(&path, source))?;
            write_key(&directory.key(side), &issued.private_key)?;
            write_new(&path, &issued.certificate, PUBLIC)?;
        }
        Ok(directory)
    }

    /// Uses a directory that [`Directory::init`] has created. No file is read yet.
    #[must_use]
    pub fn open(root: &Path) -> Directory {
        let root = root.to_owned();
        Directory { root }
    }

    /// Issues a certificate for a node, in files with new names.
    ///
    /// # Errors
    /// If the node has a certificate and `existing` is [`Existing::Refuse`], if the directory has
    /// no CAs, or if a file cannot be written.
    pub fn node(
        &self,
        name: &PeerName,
        period: Period,
        existing: Existing,
    ) -> Result<Made, DirectoryError> {
        self.node_at(name, None, period, existing)
    }

    /// Like [`Directory::node`]. With a tunnel address, the certificate is valid for encryption
    /// too, and the node's folder also gets the certificate of the nodes' CA.
    ///
    /// # Errors
    /// The same.
    #[doc(hidden)]
    pub fn node_at(
        &self,
        name: &PeerName,
        address: Option<IpAddr>,
        period: Period,
        existing: Existing,
    ) -> Result<Made, DirectoryError> {
        let folder = self.root.join("nodes").join(name.to_string());
        let pair = |number: u32| {
            (
                folder.join(format!("key-{number}.pem")),
                folder.join(format!("cert-{number}.pem")),
            )
        };
        let free = (1..u32::MAX).find(|number| {
            let (key, certificate) = pair(*number);
            !key.exists() && !certificate.exists()
        });
        let number = free.unwrap_or(u32::MAX);
        if number > 1 && existing == Existing::Refuse {
            return Err(has_certificate(folder));
        }
        let issued = self.issue(Side::Nodes, &Subject::Node(name.clone()), address, period)?;
        make_folder(&folder)?;
        if address.is_some() {
            self.copy_authority(Side::Nodes, &folder)?;
        }
        let ca_certificate = self.copy_authority(Side::Controllers, &folder)?;
        let (private_key, certificate) = pair(number);
        write_key(&private_key, &issued.private_key)?;
        write_new(&certificate, &issued.certificate, PUBLIC)?;
        Ok(Made {
            files: TlsFiles {
                private_key,
                certificate,
                ca_certificate,
            },
            until: issued.until,
        })
    }

    /// Issues a certificate for a controller, or for a client of the northbound database.
    ///
    /// The returned files contain the nodes' CA certificate. The controllers' one is in the same
    /// folder, for connections to a northbound database.
    ///
    /// # Errors
    /// If there is a certificate and `existing` is [`Existing::Refuse`], if the directory has no
    /// CAs, or if a file cannot be written.
    pub fn controller(
        &self,
        name: &PeerName,
        period: Period,
        existing: Existing,
    ) -> Result<Made, DirectoryError> {
        let folder = self.root.join("controllers").join(name.to_string());
        let (private_key, certificate) = (folder.join("key.pem"), folder.join("cert.pem"));
        if private_key.exists() && existing == Existing::Refuse {
            return Err(has_certificate(folder));
        }
        let subject = Subject::Controller(name.to_string());
        let issued = self.issue(Side::Controllers, &subject, None, period)?;
        make_folder(&folder)?;
        let ca_certificate = self.copy_authority(Side::Nodes, &folder)?;
        self.copy_authority(Side::Controllers, &folder)?;
        // Each file is replaced atomically. A process that reads them between the two renames finds
        // a mismatch and keeps the old pair (see `Tls`).
        let (new_key, new_certificate) = (folder.join("key.new"), folder.join("cert.new"));
        for left_over in [&new_key, &new_certificate] {
            // An interrupted run may have left these files behind.
            let _ = fs::remove_file(left_over);
        }
        write_key(&new_key, &issued.private_key)?;
        write_new(&new_certificate, &issued.certificate, PUBLIC)?;
        for (from, to) in [(&new_key, &private_key), (&new_certificate, &certificate)] {
            fs::rename(from, to).map_err(|source| file(to, source))?;
        }
        Ok(Made {
            files: TlsFiles {
                private_key,
                certificate,
                ca_certificate,
            },
            until: issued.until,
        })
    }

    /// Path of the certificate of the controllers' CA. Nodes and clients of the northbound database
    /// trust this CA.
    #[must_use]
    pub fn controllers_ca(&self) -> PathBuf {
        self.certificate(Side::Controllers)
    }

    /// Path of the certificate of the nodes' CA. Controllers trust this CA.
    #[must_use]
    pub fn nodes_ca(&self) -> PathBuf {
        self.certificate(Side::Nodes)
    }

    fn issue(
        &self,
        side: Side,
        subject: &Subject,
        address: Option<IpAddr>,
        period: Period,
    ) -> Result<Issued, DirectoryError> {
        let (path, key) = (self.certificate(side), self.key(side));
        let authority = Authority::load(&read(&path)?, &Secret::new(read(&key)?));
        authority
            .and_then(|authority| authority.issue_at(subject, address, period))
            .map_err(|source| pki(&path, source))
    }

    /// Copies a CA's certificate into a machine's folder, and replaces an older one.
    fn copy_authority(&self, side: Side, folder: &Path) -> Result<PathBuf, DirectoryError> {
        let (from, to) = (self.certificate(side), folder.join(side.file_name()));
        let text = read(&from)?;
        if fs::read_to_string(&to).is_ok_and(|known| known == text) {
            return Ok(to);
        }
        fs::write(&to, text).map_err(|source| file(&to, source))?;
        Ok(to)
    }

    fn certificate(&self, side: Side) -> PathBuf {
        self.root.join(side.file_name())
    }

    fn key(&self, side: Side) -> PathBuf {
        self.certificate(side).with_extension("key")
    }
}

/// The machines that a CA signs certificates for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Controllers,
    Nodes,
}

impl Side {
    fn authority_name(self) -> &'static str {
        match self {
            Side::Controllers => "weft controllers' CA",
            Side::Nodes => "weft nodes' CA",
        }
    }

    fn file_name(self) -> &'static str {
        match self {
            Side::Controllers => "controllers-ca.pem",
            Side::Nodes => "nodes-ca.pem",
        }
    }
}

fn make_folder(path: &Path) -> Result<(), DirectoryError> {
    let mut builder = fs::DirBuilder::new();
    builder.recursive(true).mode(0o700);
    builder.create(path).map_err(|source| file(path, source))
}

fn write_key(path: &Path, key: &Secret) -> Result<(), DirectoryError> {
    write_new(path, key.reveal(), PRIVATE)
}

fn write_new(path: &Path, text: &str, mode: u32) -> Result<(), DirectoryError> {
    let mut options = OpenOptions::new();
    let opened = options.write(true).create_new(true).mode(mode).open(path);
    opened
        .and_then(|mut opened| opened.write_all(text.as_bytes()))
        .map_err(|source| file(path, source))
}

fn read(path: &Path) -> Result<String, DirectoryError> {
    fs::read_to_string(path).map_err(|source| DirectoryError::File {
        path: path.to_owned(),
        source,
        advice: "give a readable directory that weft pki init created",
    })
}

fn file(path: &Path, source: io::Error) -> DirectoryError {
    DirectoryError::File {
        path: path.to_owned(),
        source,
        advice: "give a writable directory",
    }
}

fn has_certificate(path: PathBuf) -> DirectoryError {
    let advice = "--renew issues a new certificate";
    DirectoryError::Exists { path, advice }
}

fn pki(path: &Path, source: PkiError) -> DirectoryError {
    DirectoryError::Pki {
        path: path.to_owned(),
        source,
    }
}

const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;
