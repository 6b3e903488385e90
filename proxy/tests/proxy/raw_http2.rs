//! HTTP/2 that no library would send. The test writes and reads the frames of both peers.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::frames::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, HEADERS, PREFACE, SETTINGS, WINDOW_UPDATE, block,
    frame,
};
use crate::rig::{Peer, Rig, within};

pub(crate) const POST: &str = ":method=POST|:scheme=http|:authority=api|:path=/public";
const COMPLETE: u8 = END_HEADERS | END_STREAM;
const RST_STREAM: u8 = 3;
const PING: u8 = 6;
const GOAWAY: u8 = 7;

impl Peer {
    pub(crate) async fn write(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let bytes = frame(kind, flags, stream, payload);
        within(self.0.write_all(&bytes)).await.unwrap();
    }

    /// Returns the kind, the stream and the payload of the next frame.
    pub(crate) async fn read(&mut self) -> (u8, u32, Vec<u8>) {
        let mut prefix = [0; 9];
        within(self.0.read_exact(&mut prefix)).await.unwrap();
        let [_, high, low, kind, _, stream @ ..] = prefix;
        let mut payload = vec![0; u16::from_be_bytes([high, low]).into()];
        within(self.0.read_exact(&mut payload)).await.unwrap();
        (kind, u32::from_be_bytes(stream), payload)
    }

    /// Returns the frames that the other peer receives before a `PING` from this one.
    async fn forwarded(&mut self, to: &mut Self) -> Vec<(u8, u32, Vec<u8>)> {
        self.write(PING, 0, 0, &[0; 8]).await;
        let mut frames = Vec::new();
        loop {
            match to.read().await {
                (PING, ..) => return frames,
                frame => frames.push(frame),
            }
        }
    }
}

/// Returns a client and a server that have exchanged their settings.
pub(crate) async fn connect(rig: &Rig) -> (Peer, Peer) {
    let (mut client, mut server) = rig.connect().await;
    client.0.write_all(PREFACE).await.unwrap();
    server.expect("PRI * HTTP/2.0||SM||").await;
    assert_eq!(server.read().await.0, SETTINGS);
    server.write(SETTINGS, 0, 0, &[]).await;
    assert_eq!(client.read().await.0, SETTINGS);
    (client, server)
}

#[tokio::test]
async fn a_malformed_request_gets_400_and_no_frame_of_it_reaches_the_server() {
    let (mut client, mut server) = connect(&Rig::new().await).await;
    #[rustfmt::skip]
    let appended = [
        "#a", "?a#", " HTTP/1.1", "|:path=/public", "|:protocol=websocket", "|:status=200",
        "|A=1", "|a b=1", "|=1", "|a=1\r\nb: 2", "|a=\0", "|host=other",
        "|host=api|host=api", "|connection=close", "|keep-alive=1", "|te=gzip",
        "|transfer-encoding=chunked", "|upgrade=websocket", "|http2-settings=a",
        "|content-length=1", "|content-length=+0", "|content-length=0|content-length=0",
    ];
    let replaced = [
        (":method=POST", ""),
        (":scheme=http", ""),
        (":authority=api", ""),
        (":path=/public", ""),
        (":path", "a=1|:path"),
        ("/public", "http://api/public"),
    ];
    let appended = appended.map(|it| format!("{POST}{it}"));
    let replaced = replaced.map(|(old, new)| POST.replace(old, new));
    for (stream, headers) in (1..).step_by(2).zip(appended.into_iter().chain(replaced)) {
        client
            .write(HEADERS, COMPLETE, stream, &block(&headers))
            .await;
        client.write(WINDOW_UPDATE, 0, stream, &[0, 0, 0, 1]).await;
        client.write(RST_STREAM, 0, stream, &[0; 4]).await;
        assert_eq!(client.forwarded(&mut server).await, [], "{headers}");
        // The static table has `:status: 400` at index 12.
        let (_, _, head) = client.read().await;
        assert!(head[..2].contains(&0x8c), "{headers}: {head:?}");
        assert_eq!(client.read().await.0, DATA);
    }
}

#[tokio::test]
async fn the_server_gets_a_head_without_its_padding_priority_host_and_spaces() {
    let (mut client, mut server) = connect(&Rig::new().await).await;
    let head = block(":path=/a/../public|:scheme=http|:method=POST|host=api|a= 1\t");
    let first = [b"\x01\0\0\0\0\x10", &head[..9], b"\x84"].concat();
    client.write(HEADERS, 0x28, 1, &first).await;
    client.write(CONTINUATION, END_HEADERS, 1, &head[9..]).await;
    client.write(0x42, 0, 1, b"extension").await;
    let expected = b"\x20\x83\x86\x01\x03api\x05\x07/public\0\x01a\x011".to_vec();
    assert_eq!(
        client.forwarded(&mut server).await,
        [(HEADERS, 1, expected)]
    );
}

#[tokio::test]
async fn a_wrong_length_or_invalid_trailers_reset_the_stream_on_both_legs() {
    let (mut client, mut server) = connect(&Rig::new().await).await;
    for (stream, (header, kind, flags, payload)) in (1..).step_by(2).zip([
        ("content-length=2", DATA, 0, b"abc".to_vec()),
        ("content-length=2", DATA, END_STREAM, b"a".to_vec()),
        ("content-length=2", HEADERS, COMPLETE, block("a=1")),
        ("", HEADERS, END_HEADERS, block("a=1")),
        ("", HEADERS, COMPLETE, block(":path=/secret")),
        ("", HEADERS, COMPLETE, block("host=other")),
    ]) {
        let head = block(&format!("{POST}|{header}"));
        client.write(HEADERS, END_HEADERS, stream, &head).await;
        client.write(kind, flags, stream, &payload).await;
        let reset = [(RST_STREAM, stream, vec![0, 0, 0, 1])];
        assert_eq!(client.forwarded(&mut server).await[1..], reset);
        assert_eq!(server.forwarded(&mut client).await[..1], reset);
    }
}

#[tokio::test]
async fn a_server_of_http1_gets_only_the_preface_and_the_settings() {
    let rig = Rig::new().await;
    // Until the rules are compiled, a request would wait for them instead.
    let (mut client, mut server) = rig.connect().await;
    client.exchange(&mut server).await;
    let (mut client, mut server) = rig.connect().await;
    let head = frame(HEADERS, END_HEADERS, 1, &block(POST));
    let body = frame(DATA, 0, 1, b"\r\nGET /secret HTTP/1.1\r\nHost: api\r\n\r\n");
    let bytes = [PREFACE, &head, &body].concat();
    client.0.write_all(&bytes).await.unwrap();
    server.expect("PRI * HTTP/2.0||SM||").await;
    assert_eq!(server.read().await.0, SETTINGS);
    server.send("HTTP/1.1 404 Not Found||").await;
    server.expect_reset().await;
    client.expect_reset().await;
}

#[tokio::test]
async fn an_invalid_frame_ends_the_connection() {
    let rig = Rig::new().await;
    let open = frame(HEADERS, 0, 1, &block(POST));
    let part = frame(CONTINUATION, 0, 1, &[0; 16_000]);
    for (bytes, code) in [
        (frame(HEADERS, COMPLETE, 2, &block(POST)), 1),
        (frame(HEADERS, COMPLETE | 8, 1, &[9]), 1),
        (frame(DATA, 0, 1, b"idle"), 1),
        (frame(CONTINUATION, END_HEADERS, 1, &block(POST)), 1),
        ([&open[..], &frame(PING, 0, 0, &[0; 8])].concat(), 1),
        ([&open[..], &frame(CONTINUATION, 4, 3, &[])].concat(), 1),
        (frame(PING, 0, 0, &[0; 9]), 6),
        (frame(DATA, 0, 1, &[0; 16_385]), 6),
        (frame(HEADERS, COMPLETE, 1, &[0xbe]), 9),
        ([open.clone(), part.repeat(8)].concat(), 11),
    ] {
        let (mut client, mut server) = connect(&rig).await;
        client.0.write_all(&bytes).await.unwrap();
        let (kind, _, payload) = client.read().await;
        assert_eq!((kind, payload[7]), (GOAWAY, code));
        assert_eq!(server.rest().await, "");
    }
}

#[tokio::test]
async fn the_server_and_the_proxy_together_stay_within_the_window_of_the_client() {
    let (mut client, mut server) = connect(&Rig::new().await).await;
    let denied = block(&POST.replace("public", "secret"));
    client.write(HEADERS, COMPLETE, 1, &denied).await;
    client.write(HEADERS, COMPLETE, 3, &block(POST)).await;
    assert_eq!(client.forwarded(&mut server).await.len(), 1);
    for length in [16_384, 16_384, 16_384, 16_383] {
        server.write(DATA, 0, 3, &vec![7; length]).await;
    }
    assert_eq!(client.read().await.0, HEADERS);
    for length in [15, 16_384, 16_384, 16_384, 16_383 - 15] {
        assert_eq!(client.read().await.2.len(), length);
    }
    client.write(WINDOW_UPDATE, 0, 0, &[0, 0, 0, 100]).await;
    assert_eq!(client.read().await, (DATA, 3, vec![7; 15]));
    assert_eq!(server.read().await, (WINDOW_UPDATE, 0, vec![0, 0, 0, 85]));
}

#[tokio::test]
async fn unknown_settings_are_removed_and_the_others_are_lowered_to_the_limits() {
    let (mut client, mut server) = connect(&Rig::new().await).await;
    let settings = Vec::from_iter((1..=9).flat_map(|id| [0, id, 0, 1, 0, 0]));
    client.write(SETTINGS, 0, 0, &settings).await;
    server.write(SETTINGS, 0, 0, &settings).await;
    let common = b"\0\x04\0\x01\0\0\0\x06\0\0\xf0\0";
    assert_eq!(
        server.read().await.2,
        [b"\0\x02\0\0\0\0", &common[..]].concat()
    );
    assert_eq!(
        client.read().await.2,
        [b"\0\x03\0\0\x04\0", &common[..]].concat()
    );
}
