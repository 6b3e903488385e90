//! Each reason for a failed TLS connection has its own error text, at both ends.

use std::net::Ipv4Addr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use weft_stream::pki::Period;
use weft_stream::{Listener, Passive, Remote, TlsFiles, dial};

use crate::world::{PATIENCE, World, load, meet, node, to};

/// Connects two ends and compares their errors. `expected` has a part of each text, the dialling
/// end's first; `None` means success.
async fn check(
    dialling: &TlsFiles,
    name: &str,
    accepting: &TlsFiles,
    expected: (Option<&str>, Option<&str>),
) {
    let (dialled, accepted) = meet(to(&load(dialling), name), load(accepting)).await;
    for (end, found, expected) in [
        ("dialling end", dialled, expected.0),
        ("accepting end", accepted, expected.1),
    ] {
        match (&found, expected) {
            (Ok(()), None) => {}
            (Err(text), Some(part)) if text.contains(part) => {}
            _ => panic!("{end}: expected {expected:?}, got {found:?}"),
        }
    }
}

#[tokio::test]
async fn a_controller_connects_to_the_node_that_it_dialled() {
    let world = World::new();
    let controller = world.controller(Period::days(1));
    for name in ["n1", "192.0.2.1", "ip-10-0-0-1.eu.internal"] {
        let node = world.node(name, Period::days(1));
        check(&controller, name, &node, (None, None)).await;
    }
}

#[tokio::test]
async fn a_node_refuses_another_nodes_certificate() {
    let world = World::new();
    let (n1, n2) = (
        world.node("n1", Period::days(1)),
        world.node("n2", Period::days(1)),
    );
    // n2 trusts the CA of n1's certificate here, so the refusal comes from n1.
    let n2 = TlsFiles {
        ca_certificate: world.controller(Period::days(1)).ca_certificate,
        ..n2
    };
    let expected = (Some("n2.pem: it trusts another CA"), Some("no CA in "));
    check(&n2, "n1", &n1, expected).await;
}

#[tokio::test]
async fn a_controller_refuses_any_certificate_but_that_of_the_dialled_node() {
    let world = World::new();
    let controller = world.controller(Period::days(1));
    let n2 = world.node("n2", Period::days(1));
    let expected = (Some("a certificate for n2, not for n1"), Some("refuses"));
    check(&controller, "n1", &n2, expected).await;
    // The right name, but signed by the controllers' CA.
    let issued = world.controllers.issue(&node("n1"), Period::days(1));
    let own = world.write(
        "own",
        &issued.expect("issued"),
        world.controllers.certificate(),
    );
    let expected = (Some("no CA in "), Some("own.pem: it trusts another CA"));
    check(&controller, "n1", &own, expected).await;
    // A certificate without a subject alternative name.
    let subject = weft_stream::pki::Subject::Controller("n1".to_owned());
    let issued = world
        .nodes
        .issue(&subject, Period::days(1))
        .expect("issued");
    let nameless = world.write("nameless", &issued, world.controllers.certificate());
    let expected = (Some("no subject alternative name"), Some("refuses"));
    check(&controller, "n1", &nameless, expected).await;
}

#[tokio::test]
async fn both_ends_report_the_date_of_an_invalid_certificate() {
    let world = World::new();
    let controller = world.controller(Period::days(1));
    let (past, future) = (Period::days_from_now(-9, -1), Period::days_from_now(1, 9));
    let old = world.node("n1", past);
    let expected = (Some("that expired on 20"), Some("which expired on 20"));
    check(&controller, "n1", &old, expected).await;
    let new = world.node("n1", future);
    let expected = (
        Some("a certificate that is not valid before 20"),
        Some("n1.pem, which is not valid before 20"),
    );
    check(&controller, "n1", &new, expected).await;
    let node = world.node("n1", Period::days(1));
    let expected = (Some("which expired on 20"), Some("that expired on 20"));
    check(&world.controller(past), "n1", &node, expected).await;
    let expected = (
        Some("which is not valid before"),
        Some("that is not valid before"),
    );
    check(&world.controller(future), "n1", &node, expected).await;
}

#[tokio::test]
async fn the_error_for_missing_certificates_names_the_command_that_creates_them() {
    let remote: Remote = "ssl:127.0.0.1:1".parse().expect("a remote");
    let error = dial(&remote, None, PATIENCE).await.err().expect("no files");
    assert!(error.to_string().contains("weft pki"), "{error}");
    let passive: Passive = "pssl:0".parse().expect("a listener");
    let error = Listener::bind(&passive, None).await.expect_err("no files");
    assert!(error.to_string().contains("weft pki"), "{error}");
}

/// Dials a peer that behaves like `peer`, and returns the error.
async fn dial_error<F: Future<Output = ()>>(
    limit: Duration,
    peer: impl FnOnce(TcpStream) -> F,
) -> String {
    let world = World::new();
    let client = to(&load(&world.controller(Period::days(1))), "n1");
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .expect("bound");
    let port = listener.local_addr().expect("bound").port();
    let remote = Remote::Ssl {
        host: "127.0.0.1".to_owned(),
        port,
    };
    let serve = async {
        let (stream, _) = listener.accept().await.expect("a connection");
        peer(stream).await;
    };
    let (dialled, ()) = tokio::join!(dial(&remote, Some(&client), limit), serve);
    let error = dialled.err().expect("an error: the peer speaks no TLS");
    error.to_string()
}

#[tokio::test]
async fn a_peer_with_another_protocol_is_distinguished_from_a_silent_one() {
    let text = dial_error(PATIENCE, async |mut stream: TcpStream| {
        // An OpenFlow 1.5 hello, which a switch sends first.
        stream
            .write_all(&[6, 0, 0, 8, 0, 0, 0, 1])
            .await
            .expect("written");
        let _ = stream.read(&mut [0; 4096]).await;
    })
    .await;
    assert!(text.contains("speaks no TLS"), "{text}");
    let text = dial_error(PATIENCE, async |mut stream: TcpStream| {
        let _ = stream.read(&mut [0; 4096]).await;
    })
    .await;
    assert!(
        text.contains("closed the connection during the TLS handshake"),
        "{text}"
    );
    let text = dial_error(Duration::from_millis(300), async |mut stream: TcpStream| {
        // Reads without answering until the other end closes.
        while stream.read(&mut [0; 4096]).await.is_ok_and(|read| read > 0) {}
    })
    .await;
    assert!(
        text.contains("no answer to the TLS handshake within 300ms"),
        "{text}"
    );
}

#[tokio::test]
async fn a_client_without_tls_is_distinguished_from_one_without_a_certificate() {
    let world = World::new();
    let tls = load(&world.node("n1", Period::days(1)));
    let local = Passive::Ssl {
        port: 0,
        address: Some([127, 0, 0, 1].into()),
    };
    let listener = Listener::bind(&local, Some(tls)).await.expect("bound");
    let Passive::Ssl { port, .. } = listener.address(&local) else {
        unreachable!("the listener was bound to pssl:");
    };
    // The first message of an OVSDB client without TLS.
    let mut plain = TcpStream::connect((Ipv4Addr::LOCALHOST, port))
        .await
        .expect("connected");
    plain
        .write_all(br#"{"method":"list_dbs","params":[],"id":0}"#)
        .await
        .expect("written");
    let (incoming, _) = listener.accept().await.expect("a connection");
    let error = incoming
        .finish()
        .await
        .err()
        .expect("an error: the client speaks no TLS")
        .to_string();
    assert!(error.contains("speaks no TLS"), "{error}");
    let anonymous = std::thread::spawn(move || {
        std::process::Command::new("openssl")
            .args(["s_client", "-connect", &format!("127.0.0.1:{port}")])
            .stdin(std::process::Stdio::null())
            .output()
    });
    let (incoming, _) = listener.accept().await.expect("a connection");
    let error = incoming
        .finish()
        .await
        .err()
        .expect("an error: the client has no certificate")
        .to_string();
    assert!(error.contains("shows no certificate"), "{error}");
    let _ended = anonymous.join();
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_begin_the_handshake_is_disconnected() {
    let world = World::new();
    let tls = load(&world.node("n1", Period::days(1)));
    let local = Passive::Ssl {
        port: 0,
        address: Some([127, 0, 0, 1].into()),
    };
    let listener = Listener::bind(&local, Some(tls)).await.expect("bound");
    let Passive::Ssl { port, .. } = listener.address(&local) else {
        unreachable!("the listener was bound to pssl:");
    };
    let silent = std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("connected");
    let (incoming, _) = listener.accept().await.expect("a connection");
    let error = incoming
        .finish()
        .await
        .err()
        .expect("an error: the client is silent")
        .to_string();
    assert!(error.contains("no TLS handshake within"), "{error}");
    drop(silent);
}
