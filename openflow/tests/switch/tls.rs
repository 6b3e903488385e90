//! Mutual TLS with a real switch, in both directions and with both versions of TLS.

use std::path::Path;

use openflow_rs::Message;
use openflow_rs::connection::{Connection, Remote};
use weft_stream::pki::{Directory, Existing, Period};
use weft_stream::{Listener, Passive, PeerName, Tls, TlsFiles};

use crate::harness::{Switch, TIMEOUT};

/// Options for TLS 1.2, and for TLS 1.3, which is the default of Open vSwitch.
const VERSIONS: [&[&str]; 2] = [&["--ssl-protocols=TLSv1.2"], &[]];

struct Certificates {
    /// Contains the files, and deletes them when dropped.
    _folder: tempfile::TempDir,
    node: TlsFiles,
    controller: TlsFiles,
}

impl Certificates {
    fn new() -> Certificates {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let period = Period::days(30);
        let directory = Directory::init(&folder.path().join("pki"), period).expect("CAs");
        let node = directory.node(&name("n1"), period, Existing::Refuse);
        let controller = directory.controller(&name("c"), period, Existing::Refuse);
        Certificates {
            node: node.expect("a certificate").files,
            controller: controller.expect("a certificate").files,
            _folder: folder,
        }
    }

    fn controller(&self) -> Tls {
        Tls::load(self.controller.clone()).expect("valid files")
    }
}

/// Options of `ovs-vswitchd` for a key and its certificates.
fn options(files: &TlsFiles, version: &[&str]) -> Vec<String> {
    let flag = |flag: &str, path: &Path| format!("--{flag}={}", path.display());
    let mut options = vec![
        flag("private-key", &files.private_key),
        flag("certificate", &files.certificate),
        flag("ca-cert", &files.ca_certificate),
    ];
    options.extend(version.iter().map(ToString::to_string));
    options
}

fn name(text: &str) -> PeerName {
    PeerName::new(text).expect("a name")
}

/// Checks that the switch answers a request, which it does only for a controller that it accepts.
async fn assert_answers(mut connection: Connection) {
    let request = connection.send(7, &Message::FeaturesRequest);
    request.await.expect("sent");
    loop {
        let received = tokio::time::timeout(TIMEOUT, connection.receive()).await;
        let received = received.expect("in time").expect("a whole message");
        let received = received.expect("the connection stays");
        if let (7, Ok(Message::FeaturesReply(features))) = (received.header.xid, received.message) {
            assert_ne!(features.datapath_id, 0);
            return;
        }
    }
}

#[tokio::test]
async fn a_listening_switch_must_have_a_certificate_with_the_expected_name() {
    for version in VERSIONS {
        let certificates = Certificates::new();
        let switch = Switch::start_with(&options(&certificates.node, version));
        // Each test process has its own loopback address, so the port is free.
        let [_, b, c, d] = std::process::id().to_be_bytes();
        let host = format!("127.{}.{c}.{d}", b | 64);
        let listen = format!("pssl:6653:{host}");
        switch.vsctl(&["set-controller", "br0", &listen]);
        let remote = Remote::Ssl { host, port: 6653 };
        let tls = certificates.controller().to(name("n1"));
        let connection = loop {
            match Connection::connect(&remote, Some(&tls), TIMEOUT).await {
                Ok(connection) => break connection,
                // ovs-vsctl returns shortly before the switch listens.
                Err(error) if error.to_string().contains("refused") => {}
                Err(error) => panic!("{version:?}: {error}"),
            }
        };
        assert_answers(connection).await;
        let other = certificates.controller().to(name("n2"));
        let error = Connection::connect(&remote, Some(&other), TIMEOUT).await;
        let error = error.expect_err("the certificate is for n1").to_string();
        assert!(error.contains("for n1, not for n2"), "{error}");
        // The switch notices the closed connection while it reads or while it writes, and logs
        // different messages.
        switch.audit(&[
            "SSL_accept",
            "|rconn|",
            "|stream_ssl|",
            "|vconn|",
            "|vconn_stream|",
        ]);
    }
}

#[tokio::test]
async fn a_switch_that_dials_must_have_a_certificate_from_the_ca_of_the_nodes() {
    for version in VERSIONS {
        let certificates = Certificates::new();
        // A node with a certificate that is signed by another CA.
        let other = Certificates::new();
        let signed_by_other = TlsFiles {
            ca_certificate: certificates.node.ca_certificate.clone(),
            ..other.node.clone()
        };
        for (files, is_accepted) in [(&certificates.node, true), (&signed_by_other, false)] {
            let local: Passive = "pssl:0:127.0.0.1".parse().expect("a listener");
            let listener = Listener::bind(&local, Some(certificates.controller())).await;
            let listener = listener.expect("a free port");
            let Passive::Ssl { port, .. } = listener.address(&local) else {
                unreachable!("the listener was opened for TLS")
            };
            let switch = Switch::start_with(&options(files, version));
            let target = format!("ssl:127.0.0.1:{port}");
            switch.vsctl(&["set-controller", "br0", &target]);
            let accepted = tokio::time::timeout(TIMEOUT, listener.accept()).await;
            let (incoming, peer) = accepted.expect("in time").expect("an incoming connection");
            match incoming.finish().await {
                Ok(stream) if is_accepted => {
                    let connection = Connection::over(stream, &peer, TIMEOUT).await;
                    assert_answers(connection.expect("OpenFlow 1.5")).await;
                }
                Err(error) if !is_accepted => {
                    assert!(error.to_string().contains("no CA in "), "{error}");
                }
                other => panic!("{version:?}: {:?}", other.err()),
            }
        }
    }
}
