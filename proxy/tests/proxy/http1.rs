//! HTTP/1.1: messages, denials, WebSockets, and the end of a connection.

use weft_proxy::internal::Limits;

use crate::rig::{DENIED, GET, OK, Rig, SOON, TICKET, patient};

const POST: &str = "POST /public HTTP/1.1|Host: api|";
const SECRET: &str = "GET /secret HTTP/1.1|Host: api||";
const UPGRADE: &str = "GET /public HTTP/1.1|Host: api|Connection: Upgrade|Upgrade: websocket||";
const SWITCHED: &str = "HTTP/1.1 101 Switching Protocols|Upgrade: websocket||";

#[tokio::test]
async fn messages_of_each_framing_pass_unchanged_on_one_connection() {
    let (mut client, mut server) = Rig::new().await.connect().await;
    let large = format!("Content-Length: 3000000||{}", "x".repeat(3_000_000));
    let chunked = "Transfer-Encoding: chunked||3|abc|1|d|0|";
    for (request, response) in [
        (
            &*format!("{POST}b: 1|X-a: 2|B: 3||"),
            "200 Fine|z: 1|content-LENGTH: 0||",
        ),
        (&format!("{POST}{large}"), &format!("200 OK|{large}")),
        (
            &format!("{POST}{chunked}|"),
            &format!("200 OK|{chunked}Sum: 1||"),
        ),
        (
            "HEAD /public HTTP/1.1|Host: api||",
            "200 OK|Content-Length: 7||",
        ),
        (GET, "304 Not Modified|Content-Length: 7||"),
        (GET, "103 Early Hints|Link: </a>||HTTP/1.1 204 No Content||"),
    ] {
        client.pass(&mut server, request).await;
        server
            .pass(&mut client, &format!("HTTP/1.1 {response}"))
            .await;
    }
    client.pass(&mut server, GET).await;
    server
        .pass(&mut client, "HTTP/1.0 200 OK||until the end")
        .await;
    drop(server);
    assert_eq!(client.rest().await, "");
}

#[tokio::test]
async fn denied_requests_and_their_bodies_are_skipped_among_pipelined_ones() {
    let (mut client, mut server) = Rig::new().await.connect().await;
    let (put, length) = ("PUT /public HTTP/1.1|Host: api", GET.len() + 3);
    let sized = format!("{put}|Content-Length: {length}||{GET}");
    let chunked = format!("{put}|Transfer-Encoding: chunked||{length:x}|{GET}|0||");
    let head = SECRET.replace("GET", "HEAD");
    client
        .send(&[SECRET, &sized, &chunked, &head, GET, SECRET].concat())
        .await;
    client.half_close().await;
    server.expect(GET).await;
    server.send(OK).await;
    let without_body = DENIED.replace("Access denied|", "");
    let responses = [DENIED, DENIED, DENIED, &without_body, OK, DENIED];
    assert_eq!(client.rest().await, responses.concat());
    assert_eq!(server.rest().await, "");
}

#[tokio::test]
async fn a_denial_closes_the_connection_if_the_body_is_large_or_may_not_come() {
    let rig = Rig::new().await;
    for headers in [
        "Content-Length: 1048577||",
        "Content-Length: 5|Expect: 100-continue||",
        "Transfer-Encoding: chunked||100001|",
    ] {
        let (mut client, mut server) = rig.connect().await;
        client
            .send(&format!("PUT /public HTTP/1.1|Host: api|{headers}"))
            .await;
        assert!(client.rest().await.ends_with("Access denied|"));
        assert_eq!(server.rest().await, "");
    }
}

#[tokio::test]
async fn chunks_lose_their_extensions_and_trailers_and_malformed_ones_reset_both_legs() {
    let rig = Rig::new().await;
    let head = format!("{POST}Transfer-Encoding: chunked||");
    let (mut client, mut server) = rig.connect().await;
    client
        .send(&format!("{head}00A;a=b|0123456789|0|Host: other||"))
        .await;
    server.expect(&format!("{head}a|0123456789|0||")).await;
    for body in [
        "1\na|0||",
        "1;\nx|a|0||",
        "1|ab|0||",
        "0x1|a|0||",
        "0|A: 1\n\n",
    ] {
        let (mut client, mut server) = rig.connect().await;
        client.send(&format!("{head}{body}{SECRET}")).await;
        client.expect_reset().await;
        assert!(!server.until_reset().await.contains("secret"), "{body}");
    }
}

#[tokio::test]
async fn the_server_decides_whether_an_expected_body_follows() {
    let (mut client, mut server) = Rig::new().await.connect().await;
    let head = format!("{POST}Expect: 100-continue|Content-Length: 2||");
    client.pass(&mut server, &head).await;
    server.pass(&mut client, "HTTP/1.1 100 Continue||").await;
    client.pass(&mut server, "ab").await;
    server.pass(&mut client, OK).await;

    client.pass(&mut server, &head).await;
    server.send(OK).await;
    assert_eq!(
        client.rest().await,
        OK.replace("||", "|Connection: close||")
    );
    client.send(SECRET).await;
    assert_eq!(server.rest().await, "");
}

#[tokio::test]
async fn a_body_continues_after_an_early_response() {
    let (mut client, mut server) = Rig::new().await.connect().await;
    client
        .pass(&mut server, &format!("{POST}Content-Length: 2||a"))
        .await;
    server.pass(&mut client, OK).await;
    client.pass(&mut server, "b").await;
    client.exchange(&mut server).await;
}

#[tokio::test]
async fn a_websocket_becomes_a_tunnel_only_after_the_server_has_accepted_it() {
    let (mut client, mut server) = Rig::new().await.connect().await;
    client.send(&[UPGRADE, SECRET].concat()).await;
    server.expect(UPGRADE).await;
    server.send(OK).await;
    client.expect(&[OK, DENIED].concat()).await;

    client.pass(&mut server, UPGRADE).await;
    server.pass(&mut client, &format!("{SWITCHED}hello")).await;
    client.pass(&mut server, "any bytes").await;
    client.half_close().await;
    assert_eq!(server.rest().await, "");
    server.pass(&mut client, "bye").await;
    drop(server);
    assert_eq!(client.rest().await, "");
}

#[tokio::test]
async fn an_ambiguous_response_or_an_unrequested_upgrade_becomes_502() {
    let rig = Rig::new().await;
    for (request, response) in [
        (GET, SWITCHED),
        (UPGRADE, "HTTP/1.1 101 Switching Protocols|Upgrade: h2c||"),
        (GET, "HTTP/1.1 200 OK|Content-Length: 1|Content-Length: 2||"),
        (
            GET,
            "HTTP/1.1 200 OK|Content-Length: 1|Transfer-Encoding: chunked||",
        ),
        (GET, "\0\0"),
    ] {
        let (mut client, mut server) = rig.connect().await;
        client.pass(&mut server, request).await;
        server.send(response).await;
        assert!(
            client.rest().await.starts_with("HTTP/1.1 502 "),
            "{response}"
        );
    }
}

#[tokio::test]
async fn a_large_or_slow_head_is_refused() {
    let slow = Limits {
        head: SOON,
        ..patient()
    };
    let long = "a".repeat(62_000);
    for (limits, request, status) in [
        (patient(), format!("{POST}A: {long}"), 431),
        (patient(), format!("{POST}{}|", "A: 1|".repeat(100)), 431),
        (patient(), GET.replace("public", &long[..17_000]), 414),
        (slow, POST.to_owned(), 408),
    ] {
        let (mut client, mut server) = Rig::with(limits, Some(TICKET)).await.connect().await;
        client.send(&request).await;
        client.expect(&format!("HTTP/1.1 {status} ")).await;
        assert_eq!(server.rest().await, "");
    }
}

#[tokio::test]
async fn a_head_may_arrive_byte_by_byte() {
    let (mut client, mut server) = Rig::new().await.connect().await;
    client.0.set_nodelay(true).unwrap();
    let request = format!("{POST}Transfer-Encoding: chunked||1|a|0||");
    for character in format!("|{request}").replace('|', "\r\n").chars() {
        client.send(&character.to_string()).await;
        tokio::task::yield_now().await;
    }
    server.expect(&request).await;
}

#[tokio::test]
async fn a_fin_or_a_reset_reaches_the_other_peer() {
    let rig = Rig::new().await;
    let (mut client, mut server) = rig.connect().await;
    client.exchange(&mut server).await;
    drop(server);
    assert_eq!(client.rest().await, "");

    let (mut client, mut server) = rig.connect().await;
    client.pass(&mut server, GET).await;
    client.half_close().await;
    assert_eq!(server.rest().await, "");
    server.pass(&mut client, OK).await;

    let (mut client, mut server) = rig.connect().await;
    client.pass(&mut server, GET).await;
    client.reset();
    server.expect_reset().await;

    let (mut client, mut server) = rig.connect().await;
    client.pass(&mut server, GET).await;
    server.pass(&mut client, "HTTP/1.1 200 OK||a part").await;
    server.reset();
    client.expect_reset().await;
}
