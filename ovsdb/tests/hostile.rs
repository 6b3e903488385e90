//! The client with servers that try to use up its memory. Each server listens on a socket of its
//! test, and counts the bytes that the client takes.
//!
//! Must not: assert a time, or count what is below a few megabytes, because sockets have buffers.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use weft_ovsdb::{ConnectOptions, Connection, Remote};

use crate::harness::DEADLINE;

/// Waits for the client's first request, then sends `start` once and `piece` until the client
/// closes the connection. Returns the number of bytes sent.
async fn bytes_taken(start: &str, piece: &str, options: ConnectOptions) -> usize {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("db.sock");
    let listener = UnixListener::bind(&path).expect("a socket");
    let _connection = Connection::connect(Remote::Unix(path), "Family", options);
    let (mut client, _) = listener.accept().await.expect("a client");
    let mut request = [0; 1024];
    let length = client.read(&mut request).await.expect("a request");
    assert!(length > 0, "the client closed the connection");
    let taken = flood(&mut client, start, piece);
    tokio::time::timeout(DEADLINE, taken)
        .await
        .expect("the client reads or closes the connection")
}

async fn flood(client: &mut UnixStream, start: &str, piece: &str) -> usize {
    let mut taken = start.len();
    client.write_all(start.as_bytes()).await.expect("open");
    while taken < ENDLESS && client.write_all(piece.as_bytes()).await.is_ok() {
        taken += piece.len();
    }
    taken
}

#[tokio::test]
async fn a_server_that_asks_for_echoes_and_never_reads_the_answers_is_disconnected() {
    let echoes = r#"{"method":"echo","params":[],"id":"x"}"#.repeat(1000);
    let taken = bytes_taken("", &echoes, ConnectOptions::default()).await;
    assert!(taken < 4 << 20, "{taken} bytes");
}

#[tokio::test]
async fn a_message_is_refused_before_it_is_longer_than_the_rows_may_be() {
    let options = ConnectOptions {
        replica_bytes_max: Some(4 << 20),
        ..ConnectOptions::default()
    };
    let taken = bytes_taken(r#"{"id":1,"result":""#, &"x".repeat(1 << 16), options).await;
    assert!((8 << 20..10 << 20).contains(&taken), "{taken} bytes");
}

/// Number of bytes after which a client is taken to have no limit.
const ENDLESS: usize = 64 << 20;
