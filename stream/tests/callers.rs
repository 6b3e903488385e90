//! Several peers dial one port and are distinguished by their certificates.

use std::net::{IpAddr, Ipv4Addr};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use weft_stream::pki::Period;
use weft_stream::{Remote, Stream, Tls, dial};

use crate::world::{PATIENCE, World, load, to};

#[tokio::test]
async fn a_connection_goes_to_the_session_of_its_peer_in_any_order() {
    let world = World::new();
    let day = Period::days(1);
    let controller = load(&world.controller(day));
    let port = free_port().await;
    let address = Some(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let here = Remote::Caller { port, address };
    // Keeps the port open during the whole test.
    let other = to(&controller, "n0");
    other.expect(&here).await;
    let await_call = async |name: &str| {
        let stream = dial(&here, Some(&to(&controller, name)), PATIENCE).await;
        receive(stream.expect("a connection")).await
    };
    let first = async {
        assert_eq!(await_call("n2").await, "n2");
        // n1 dialled before n2, and its connection was held.
        assert_eq!(await_call("n1").await, "n1");
    };
    let nodes = async {
        for name in ["n1", "n2"] {
            call(port, &load(&world.node(name, day)), name).await;
        }
    };
    tokio::join!(first, nodes);
    // Neither a certificate of an unknown CA nor one with another name is accepted as n1.
    let foreign = World::new();
    let foreign = foreign.node("n1", day);
    let foreign = weft_stream::TlsFiles {
        ca_certificate: world.node("n3", day).ca_certificate,
        ..foreign
    };
    let others = async {
        call(port, &load(&foreign), "foreign").await;
        call(port, &load(&world.node("n3", day)), "n3").await;
        call(port, &load(&world.node("n1", day)), "n1 again").await;
    };
    let (received, ()) = tokio::join!(await_call("n1"), others);
    assert_eq!(received, "n1 again");
}

#[tokio::test]
async fn a_peer_that_dials_again_and_again_has_a_limited_number_of_connections() {
    let world = World::new();
    let day = Period::days(1);
    let controller = load(&world.controller(day));
    let port = free_port().await;
    let address = Some(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let here = Remote::Caller { port, address };
    let session = to(&controller, "n1");
    session.expect(&here).await;
    let node = load(&world.node("n1", day)).to_anyone();
    let host = "127.0.0.1".to_owned();
    let remote = Remote::Ssl { host, port };
    let mut calls = JoinSet::new();
    for _ in 0..=PLACES_PER_ADDRESS {
        let call = dial(&remote, Some(&node), PATIENCE).await;
        let mut call = call.expect("a connection");
        // Returns when the other end closes the connection, with or without an error.
        calls.spawn(async move { call.read_u8().await.map(drop) });
    }
    let closed = calls.join_next().await.expect("a task").expect("no panic");
    closed.expect_err("nothing was sent");
    // The others are still held, so the session finds one of them.
    let taken = dial(&here, Some(&session), PATIENCE).await;
    taken.expect("a connection that is held");
}

#[tokio::test]
async fn a_port_closes_when_its_last_client_is_dropped() {
    let world = World::new();
    let controller = load(&world.controller(Period::days(1)));
    let port = free_port().await;
    let address = Some(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let here = Remote::Caller { port, address };
    let [first, second] = ["n1", "n2"].map(|name| to(&controller, name));
    first.expect(&here).await;
    second.expect(&here).await;
    drop(first);
    let taken = TcpListener::bind(("127.0.0.1", port)).await;
    assert!(taken.is_err(), "the port is closed although n2 uses it");
    drop(second);
    // The listening task is aborted, but ends only when the runtime polls it.
    while TcpListener::bind(("127.0.0.1", port)).await.is_err() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn the_error_for_a_port_in_use_names_it() {
    let world = World::new();
    let controller = load(&world.controller(Period::days(1)));
    let taken = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let port = taken.local_addr().expect("an address").port();
    let address = Some(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let here = Remote::Caller { port, address };
    let refused = dial(&here, Some(&to(&controller, "n1")), PATIENCE).await;
    let error = refused.err().expect("the port is in use").to_string();
    let expected = format!("cannot listen on pssl:{port}:127.0.0.1: ");
    assert!(error.starts_with(&expected), "{error}");
}

const PLACES_PER_ADDRESS: usize = 128;

async fn free_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    listener.local_addr().expect("an address").port()
}

/// Dials until the port is open, and sends the word. The other end may refuse it, so write errors
/// are ignored.
async fn call(port: u16, tls: &Tls, word: &str) {
    let host = "127.0.0.1".to_owned();
    let remote = Remote::Ssl { host, port };
    let mut stream = loop {
        match dial(&remote, Some(&tls.to_anyone()), PATIENCE).await {
            Ok(stream) => break stream,
            Err(weft_stream::DialError::Connect(_)) => tokio::task::yield_now().await,
            Err(error) => panic!("{word}: {error}"),
        }
    };
    let _refused = stream.write_all(word.as_bytes()).await;
    let _refused = stream.shutdown().await;
}

async fn receive(mut stream: Box<dyn Stream>) -> String {
    let mut word = String::new();
    stream.read_to_string(&mut word).await.expect("a word");
    word
}
