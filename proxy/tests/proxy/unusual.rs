//! Unusual requests in HTTP/1.1, and what the server or the client receives.
//!
//! The results of the first two tables were observed on Envoy 1.40.2 (<https://www.envoyproxy.io>)
//! with Cilium's settings. weft may refuse more, but never forwards what Envoy refuses.

use crate::rig::Rig;

#[tokio::test]
async fn a_request_is_forwarded_in_its_normal_form_or_not_at_all() {
    let rig = Rig::new().await;
    for (request, expected) in [LIKE_ENVOY, UNLIKE_ENVOY, FURTHER].concat() {
        let (mut client, mut server) = rig.connect().await;
        let (line, headers) = request.split_once('|').unwrap_or((request, "A: 1"));
        let version = if line.contains(" HTTP/") {
            ""
        } else {
            " HTTP/1.1"
        };
        client.send(&format!("{line}{version}|{headers}||")).await;
        client.half_close().await;
        let forwarded = server.rest().await.replacen(" HTTP/1.1", "", 1);
        drop(server);
        let response = client.rest().await;
        let status = response.split(' ').nth(1);
        let location = response
            .split('|')
            .find_map(|it| it.strip_prefix("Location: "));
        let forwarded = Some(forwarded.trim_end_matches('|')).filter(|it| !it.is_empty());
        let seen = Vec::from_iter([forwarded, status, location].into_iter().flatten());
        assert_eq!(seen.join(" "), expected, "{request}");
    }
}

/// A request without its version, and either the forwarded request or the client's status.
#[rustfmt::skip]
const LIKE_ENVOY: &[(&str, &str)] = &[
    ("GET /public/a/../b|Host: api", "GET /public/b|Host: api"),
    ("GET /public/./b|Host: api", "GET /public/b|Host: api"),
    ("GET /public/../secret|Host: api", "403"),
    ("GET /../public|Host: api", "GET /public|Host: api"),
    ("GET //public//a|Host: api", "GET /public/a|Host: api"),
    ("GET /public//../secret|Host: api", "GET /public/secret|Host: api"),
    ("GET /public/%2e%2e/secret|Host: api", "403"),
    ("GET /public/.%2E/secret|Host: api", "403"),
    ("GET /public/a/..|Host: api", "GET /public/|Host: api"),
    ("GET /public%2f..%2fsecret|Host: api", "307 /secret"),
    ("GET /public/a%2Fb?q=%2F|Host: api", "307 /public/a/b?q=%2F"),
    ("GET /public/%5c../secret|Host: api", "307 /public/secret"),
    ("GET /public\\..\\secret|Host: api", "403"),
    ("GET /public/%252e%252e/secret|Host: api", "GET /public/%252e%252e/secret|Host: api"),
    ("GET /%70ublic|Host: api", "GET /public|Host: api"),
    ("GET /public/%41%7e%2d%20%3f|Host: api", "GET /public/A~-%20%3f|Host: api"),
    ("GET /public/%00|Host: api", "400"),
    ("GET /public/ä|Host: api", "400"),
    ("GET /public/\"<>|Host: api", "GET /public/%22%3C%3E|Host: api"),
    ("GET /PUBLIC|Host: api", "403"),
    ("GET /public?q=/../secret|Host: api", "GET /public?q=/../secret|Host: api"),
    ("GET /secret?/public|Host: api", "403"),
    ("GET /secret#/../public|Host: api", "400"),
    ("GET /public#a|Host: api", "400"),
    ("GET http://other/public|Host: api", "GET /public|Host: other"),
    ("GET http://api/secret|Host: api", "403"),
    ("GET public|Host: api", "400"),
    ("GET *|Host: api", "400"),
    ("GET /public", "400"),
    ("GET /public|Host: API:80", "GET /public|Host: API:80"),
    ("GET /public|Host: api|A: 1|A: 2", "GET /public|Host: api|A: 1|A: 2"),
    ("GET /public|Host: api|A : 1", "400"),
    ("GET /public|Host: api|A_b: 1", "GET /public|Host: api|A_b: 1"),
    ("GET /public|Host: api|A: \0", "400"),
    ("GET /public|Host: api|Connection: a|A: 1", "GET /public|Host: api"),
    ("GET /public|Host: api|Connection: host", "400"),
    ("GET /public|Host: api|Connection: upgrade|Upgrade: other", "403"),
    ("GET /public|Host: api|Connection: Upgrade, HTTP2-Settings|Upgrade: h2c|HTTP2-Settings: AAMAAABk", "GET /public|Host: api"),
    ("POST /public|Host: api|Content-Length: 5|Transfer-Encoding: chunked||0", "400"),
    ("POST /public|Host: api|Content-Length: 5|Content-Length: 4||0", "400"),
    ("POST /public|Host: api|Content-Length: +5||0", "400"),
    ("POST /public|Host: api|Transfer-Encoding: gzip, chunked||0", "501"),
    ("POST /public|Host: api|Transfer-Encoding: identity||0", "501"),
    ("get /public|Host: api", "400"),
    ("GET /public HTTP/1.0|Host: api", "426"),
];

/// Requests that servers read in several ways. The comments have Envoy's results.
#[rustfmt::skip]
const UNLIKE_ENVOY: &[(&str, &str)] = &[
    ("GET /public/..;/secret|Host: api", "400"), // 403
    ("GET /public/%zz|Host: api", "400"), // GET /public/%zz|Host: api
    ("GET /public|Host: api|Host: other", "400"), // GET /public|Host: api,other
    ("GET /public|Host: api|A: 1| 2", "400"), // GET /public|Host: api|A: 1 2
    ("CONNECT other:80|Host: api", "403"), // 404
];

/// Requests that were not tried on Envoy.
#[rustfmt::skip]
const FURTHER: &[(&str, &str)] = &[
    ("GET /public/%%32e%%32e/secret|Host: api", "400"),
    ("GET /public/%2e%2e%3Bx/secret|Host: api", "400"),
    ("GET /public/.well-known/a;b|Host: api", "GET /public/.well-known/a;b|Host: api"),
    ("GET http://api@other/public|Host: api", "400"),
    ("GET /public HTTP/1.1\nHost: api\nA: 1|B: 2", "GET /public|Host: api|A: 1|B: 2"),
    ("GET /public|Host: api|A: 1\rB: 2", "400"),
    ("GET /public|Host: api|Upgrade: websocket", "GET /public|Host: api"),
    ("GET /public|Host: api|Connection: a, close|A: 1", "GET /public|Host: api|Connection: close"),
    ("POST /public|Host: api|Connection: content-length|Content-Length: 3||0", "400"),
    ("POST /public|Host: api|Transfer-Encoding: chunked|Content-Length: 5||0", "400"),
    ("POST /public|Host: api|Transfer-Encoding: chunked|Transfer-Encoding: chunked||0", "400"),
    ("GET /public|Host: api|Connection: upgrade|Upgrade: websocket|Content-Length: 1", "400"),
    ("\x16\x03\x01", "400"),
];
