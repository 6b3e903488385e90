//! Handshakes with peers that connect and then send nothing, and the order of many connections.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Waker};
use std::time::Duration;

use rustls::CipherSuite;
use rustls::server::Acceptor;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_rustls::LazyConfigAcceptor;
use weft_stream::internal::{for_second_dials, give_way};
use weft_stream::pki::Period;
use weft_stream::{Listener, Passive, Remote, dial};

use crate::world::{PATIENCE, World, load, to};

#[tokio::test]
async fn silent_connections_lose_their_places_to_a_peer_with_a_certificate() {
    let world = World::new();
    let day = Period::days(1);
    let [controller, node] = [world.controller(day), world.node("n1", day)].map(|f| load(&f));
    let local: Passive = "pssl:0:127.0.0.1".parse().expect("a listener");
    let listener = Listener::bind(&local, Some(node)).await.expect("bound");
    let Passive::Ssl { port, .. } = listener.address(&local) else {
        unreachable!("the listener was bound to pssl:");
    };
    let host = "127.0.0.1".to_owned();
    let (mut silent, mut handshakes) = (Vec::new(), Vec::new());
    for _ in 0..PLACES_PER_ADDRESS {
        let stream = TcpStream::connect((&*host, port)).await;
        silent.push(stream.expect("connected"));
        let (incoming, _) = listener.accept().await.expect("a connection");
        handshakes.push(tokio::spawn(incoming.finish()));
    }
    let remote = Remote::Ssl { host, port };
    let client = to(&controller, "n1");
    let accepts = async {
        let (incoming, _) = listener.accept().await.expect("a connection");
        incoming.finish().await
    };
    let (dialled, accepted) = tokio::join!(dial(&remote, Some(&client), PATIENCE), accepts);
    dialled.expect("a connection");
    accepted.expect("a connection");
    let oldest = handshakes.remove(0).await.expect("it has ended");
    let error = oldest.err().expect("it has sent nothing").to_string();
    assert!(
        error.contains("newer connections needed its place"),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn dials_take_turns_and_each_has_its_whole_limit() {
    let turns = turns_of([false; 64]).await;
    let by_turn = [0, 1, 2, 3].map(|turn| turns.iter().filter(|it| **it == turn).count());
    assert_eq!(by_turn, [16; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_second_dial_waits_only_for_other_second_ones() {
    let turns = turns_of((0..96).map(|number| number >= 64)).await;
    assert_eq!(turns[64..], [[0; 16], [1; 16]].concat());
}

/// Dials a silent peer once for each item, which is true for a second dial. Returns their turns.
async fn turns_of(are_second: impl IntoIterator<Item = bool>) -> Vec<usize> {
    let world = World::new();
    let controller = load(&world.controller(Period::days(1)));
    let silent = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let remote = Remote::Ssl {
        host: "127.0.0.1".to_owned(),
        port: silent.local_addr().expect("an address").port(),
    };
    let (start, mut dials) = (Instant::now(), JoinSet::new());
    for (number, is_second) in are_second.into_iter().enumerate() {
        let (remote, mut client) = (remote.clone(), to(&controller, "n1"));
        if is_second {
            client = for_second_dials(client);
        }
        dials.spawn(async move {
            assert!(dial(&remote, Some(&client), PATIENCE).await.is_err());
            let waited = start.elapsed() - PATIENCE;
            (number, waited.div_duration_f32(TURN) as usize)
        });
    }
    let mut turns = dials.join_all().await;
    turns.sort_unstable();
    turns.into_iter().map(|(_, turn)| turn).collect()
}

#[tokio::test]
async fn a_short_step_waits_for_one_long_step_of_all_connections() {
    let controller = load(&World::new().controller(Period::days(1)));
    let (steps, mut connections) = (Arc::new(AtomicUsize::new(0)), JoinSet::new());
    for _ in 0..16 {
        let (steps, client) = (Arc::clone(&steps), to(&controller, "n1"));
        connections.spawn(async move {
            for _ in 0..4 {
                give_way(Some(&client)).await;
                steps.fetch_add(1, Ordering::Relaxed);
            }
        });
    }
    let mut seen = 0;
    while seen < 16 * 4 {
        tokio::task::yield_now().await;
        let before = std::mem::replace(&mut seen, steps.load(Ordering::Relaxed));
        assert!(seen - before <= 1, "from {before} to {seen} in one round");
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_waits_for_something_else_delays_no_long_step_of_others() {
    let client = to(&load(&World::new().controller(Period::days(1))), "n1");
    let mut parked = pin!(give_way(Some(&client)));
    let polled = parked
        .as_mut()
        .poll(&mut Context::from_waker(Waker::noop()));
    assert!(polled.is_pending());
    let other = tokio::time::timeout(PATIENCE, give_way(Some(&client)));
    other.await.expect("the place is free");
}

#[tokio::test]
async fn a_client_offers_aes_128_first() {
    let world = World::new();
    let client = to(&load(&world.controller(Period::days(1))), "n1");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let remote = Remote::Ssl {
        host: "127.0.0.1".to_owned(),
        port: listener.local_addr().expect("an address").port(),
    };
    let reads = async {
        let (stream, _) = listener.accept().await.expect("a connection");
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await;
        start.expect("a hello").client_hello().cipher_suites()[0]
    };
    let (_, first) = tokio::join!(dial(&remote, Some(&client), PATIENCE), reads);
    assert_eq!(first, CipherSuite::TLS13_AES_128_GCM_SHA256);
}

const TURN: Duration = Duration::from_millis(250);
const PLACES_PER_ADDRESS: usize = 128;
