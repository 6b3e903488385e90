//! Fixtures: both CAs, the files of nodes and controllers, and a connection between two of them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use weft_stream::pki::{Authority, Issued, Period, Subject};
use weft_stream::{Listener, Passive, PeerName, Remote, Stream, Tls, TlsClient, TlsFiles, dial};

pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

pub(crate) struct World {
    pub directory: TempDir,
    pub controllers: Authority,
    pub nodes: Authority,
}

impl World {
    pub(crate) fn new() -> World {
        let period = Period::days(10);
        let authority = |name| Authority::create(name, period).expect("a CA").0;
        World {
            directory: TempDir::new().expect("a directory"),
            controllers: authority("controllers' CA"),
            nodes: authority("nodes' CA"),
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, issued: &Issued, ca: &str) -> TlsFiles {
        let files = TlsFiles {
            private_key: self.path(&format!("{name}.key")),
            certificate: self.path(&format!("{name}.pem")),
            ca_certificate: self.path(&format!("{name}-ca.pem")),
        };
        write(&files.private_key, issued.private_key.reveal());
        write(&files.certificate, &issued.certificate);
        write(&files.ca_certificate, ca);
        files
    }

    /// Issues a node's files. It trusts the controllers' CA.
    pub(crate) fn node(&self, name: &str, period: Period) -> TlsFiles {
        let issued = self.nodes.issue(&node(name), period).expect("issued");
        self.write(name, &issued, self.controllers.certificate())
    }

    /// Issues a controller's files. It trusts the nodes' CA.
    pub(crate) fn controller(&self, period: Period) -> TlsFiles {
        let subject = Subject::Controller("controller".to_owned());
        let issued = self.controllers.issue(&subject, period).expect("issued");
        self.write("controller", &issued, self.nodes.certificate())
    }
}

pub(crate) fn node(name: &str) -> Subject {
    Subject::Node(PeerName::new(name).expect("a name"))
}

pub(crate) fn write(path: &Path, text: &str) {
    std::fs::write(path, text).expect("written");
}

pub(crate) fn load(files: &TlsFiles) -> Tls {
    Tls::load(files.clone()).expect("good files")
}

pub(crate) fn to(tls: &Tls, name: &str) -> TlsClient {
    tls.to(PeerName::new(name).expect("a name"))
}

/// Connects two ends and sends a word each way. Returns the outcome of the dialling end, then that
/// of the accepting end.
pub(crate) async fn meet(
    dialling: TlsClient,
    accepting: Tls,
) -> (Result<(), String>, Result<(), String>) {
    meet_and(dialling, accepting, async |mut it| exchange(&mut it).await).await
}

/// Like [`meet`], and each end passes its stream to `talk`.
pub(crate) async fn meet_and<T>(
    dialling: TlsClient,
    accepting: Tls,
    talk: impl AsyncFn(Box<dyn Stream>) -> Result<T, String>,
) -> (Result<T, String>, Result<T, String>) {
    let local = Passive::Ssl {
        port: 0,
        address: Some([127, 0, 0, 1].into()),
    };
    let listener = Listener::bind(&local, Some(accepting))
        .await
        .expect("bound");
    let Passive::Ssl { port, .. } = listener.address(&local) else {
        unreachable!("the listener was bound to pssl:");
    };
    let host = "127.0.0.1".to_owned();
    let remote = Remote::Ssl { host, port };
    let dials = async {
        let stream = dial(&remote, Some(&dialling), PATIENCE).await;
        talk(stream.map_err(|error| error.to_string())?).await
    };
    let accepts = async {
        let (incoming, peer) = listener.accept().await.expect("a connection");
        assert!(peer.starts_with("ssl:127.0.0.1:"), "{peer}");
        talk(incoming.finish().await.map_err(|error| error.to_string())?).await
    };
    tokio::join!(dials, accepts)
}

pub(crate) async fn exchange(stream: &mut Box<dyn Stream>) -> Result<(), String> {
    let both = async {
        stream.write_all(b"word").await?;
        stream.flush().await?;
        let mut received = [0; 4];
        stream.read_exact(&mut received).await?;
        assert_eq!(&received, b"word");
        std::io::Result::Ok(())
    };
    both.await.map_err(|error| error.to_string())
}
