//! The share of the memory that a client has. The tests count what it suffices for.

use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use weft_proxy::internal::Limits;

use crate::frames::{CONTINUATION, DATA, END_HEADERS, HEADERS, block, frame};
use crate::raw_http2::{POST, connect};
use crate::rig::{GET, OK, Peer, Rig, TICKET, patient, within};

async fn with_share(kib: usize) -> Rig {
    let limits = Limits {
        memory_per_client: kib << 10,
        ..patient()
    };
    Rig::with(limits, Some(TICKET)).await
}

/// Sends bytes endlessly, and returns when the proxy ends the connection.
async fn flood(to: &mut TcpStream, bytes: &[u8]) {
    within(async { while to.write_all(bytes).await.is_ok() {} }).await;
}

#[tokio::test]
async fn a_connection_beyond_the_share_is_reset_and_a_large_message_leaves_nothing_behind() {
    let rig = with_share(480).await;
    let mut idle = Vec::new();
    let large = format!(
        "HTTP/1.1 200 OK|Content-Length: 20000||{}",
        "a".repeat(20_000)
    );
    // An idle connection takes 20 to 24 KiB.
    for index in 0..20 {
        let (mut client, mut server) = rig.connect().await;
        client.pass(&mut server, GET).await;
        let response = if index < 15 { &large } else { OK };
        server.pass(&mut client, response).await;
        idle.push((client, server));
    }
    let rig = with_share(16).await;
    let _first = rig.connect().await;
    rig.expect_reset().await;
}

#[tokio::test]
async fn a_large_head_beyond_the_share_gets_503_and_small_ones_continue() {
    let rig = with_share(320).await;
    let large = format!(
        "GET /public HTTP/1.1|Host: api|A: {}||",
        "a".repeat(59 << 10)
    );
    let mut waiting = Vec::new();
    for _ in 0..3 {
        let (mut client, mut server) = rig.connect().await;
        client.pass(&mut server, &large).await;
        waiting.push((client, server));
    }
    let (mut client, _server) = rig.connect().await;
    client.send(&large).await;
    client.expect("HTTP/1.1 503 ").await;
    let (mut client, mut server) = rig.connect().await;
    client.exchange(&mut server).await;
}

#[tokio::test]
async fn a_stalled_connection_ends_if_the_share_does_not_cover_its_queues() {
    let rig = with_share(200).await;
    let filler = [b'a'; 16_000];
    for head in [
        "POST /public HTTP/1.1|Host: api|Content-Length: 9999999999||",
        "GET /public HTTP/1.1|Host: api||",
    ] {
        let (mut client, _server) = rig.connect().await;
        client.send(head).await;
        flood(&mut client.0, &filler).await;
    }
    let (mut client, mut server) = rig.connect().await;
    client.pass(&mut server, GET).await;
    server.send("HTTP/1.1 200 OK||").await;
    flood(&mut server.0, &filler).await;

    let (Peer(mut client), _server) = connect(&rig).await;
    let head = frame(HEADERS, END_HEADERS, 1, &block(POST));
    client.write_all(&head).await.unwrap();
    flood(&mut client, &frame(DATA, 0, 1, &filler)).await;
}

#[tokio::test]
async fn an_incomplete_head_of_http2_counts_against_the_share() {
    let rig = with_share(100).await;
    let (mut client, _server) = connect(&rig).await;
    client.write(HEADERS, 0, 1, &[]).await;
    for _ in 0..6 {
        client.write(CONTINUATION, 0, 1, &[0; 16_000]).await;
    }
    // ENHANCE_YOUR_CALM
    assert_eq!(client.read().await, (7, 0, b"\0\0\0\0\0\0\0\x0b".to_vec()));
}
