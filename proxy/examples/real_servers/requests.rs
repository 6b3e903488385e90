//! Draws the bytes of one connection of HTTP/1.1: mostly valid requests with unusual parts, and
//! then mutations.
//!
//! A body often holds a denied request, which a server serves if it finds another end of the body.

use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, rngs::StdRng};

pub(crate) fn draw(random: &mut StdRng, case: u64) -> Vec<u8> {
    let count = random.random_range(1..=3);
    let mut bytes = String::from_iter((0..count).map(|_| request(random, case))).into_bytes();
    mutate(random, &mut bytes);
    bytes
}

/// Changes no byte in most cases, and otherwise a few.
pub(crate) fn mutate(random: &mut StdRng, bytes: &mut Vec<u8>) {
    while !bytes.is_empty() && random.random_bool(0.4) {
        let at = random.random_range(0..bytes.len());
        let byte = *b"\r\n\0\t :;,%./\\0a\x0b\x7f\xff"
            .choose(random)
            .unwrap_or(&0);
        match random.random_range(0..4) {
            0 => bytes[at] = byte,
            1 => bytes.insert(at, byte),
            2 => bytes[at] = random.random(),
            _ => drop(bytes.remove(at)),
        }
    }
}

fn request(random: &mut StdRng, case: u64) -> String {
    let method = usually(
        random,
        &[
            "POST", "GET", "PUT", "get", "HEAD", "CONNECT", "PRI", "GET\t",
        ],
    );
    let target = target(random);
    let version = usually(
        random,
        &["HTTP/1.1", "HTTP/1.0", "HTTP/1.2", "HTTP/2.0", ""],
    );
    let (host, header) = (usually(random, HOSTS), usually(random, HEADERS));
    let hidden = format!("GET /secret HTTP/1.1\r\nHost: api\r\nX-Case: {case}\r\n\r\n");
    let (framing, body) = any(random, BODIES).split_once("||").unwrap_or_default();
    format!("{method} {target} {version}|{host}|X-Case: {case}{header}{framing}||{body}")
        .replace("LENGTH", &hidden.len().to_string())
        .replace("SIZE", &format!("{:x}", hidden.len()))
        .replace("HIDDEN", &hidden)
        .replace('|', usually(random, &["\r\n", "\n"]))
}

pub(crate) fn target(random: &mut StdRng) -> String {
    let start = usually(random, STARTS);
    let path = String::from_iter((0..random.random_range(0..7)).map(|_| any(random, PATH_PARTS)));
    format!("{start}{path}")
}

/// Returns the first item in most cases.
pub(crate) fn usually<T: Copy>(random: &mut StdRng, items: &[T]) -> T {
    match random.random_bool(0.8) {
        true => items[0],
        false => any(random, items),
    }
}

pub(crate) fn any<T: Copy>(random: &mut StdRng, items: &[T]) -> T {
    items[random.random_range(0..items.len())]
}

#[rustfmt::skip]
const STARTS: &[&str] = &[
    "/public/", "/public", "/secret/", "//public/", "//other/public/", "/\\other/", "*", "public/",
    "http://api/public/", "http://other/public/", "http://api@other/public/", "HTTP://api/public/",
];
#[rustfmt::skip]
const PATH_PARTS: &[&str] = &[
    "/", "/", "/", "a", "a", ".", "..", "../", "/../", "secret", "public", "%2e", "%2E%2e", "%2f",
    "%5C", "\\", ";", "..;", "%252e", "%25", "%", "%00", "%0a", "%09", "%20", "%3f", "%23", "?", "#",
    "%c0%ae", "%u002e", "\t", "{", "。",
];
#[rustfmt::skip]
const HOSTS: &[&str] = &[
    "Host: api", "host:api", "Host: other", "Host: api|Host: other", "Host: other|Host: api",
    "Host: api| other", "Host : other|Host: api", "Host: api@other", "Host: api:80@other",
    "Host: api,other", "Host: api\rHost: other", "Host:", "A: 1",
];
#[rustfmt::skip]
const HEADERS: &[&str] = &[
    "", "|Connection: close", "|Connection: host", "|Connection: content-length",
    "|Connection: transfer-encoding", "|Connection: upgrade|Upgrade: websocket",
    "|Connection: upgrade|Upgrade: h2c", "|Upgrade: websocket", "|Expect: 100-continue",
    "|Expect: other", "|Content-Length: 0", "|Transfer-Encoding: chunked", "|Content_Length: 0",
    "|Transfer_Encoding: chunked", "|Proxy-Connection: upgrade", "|A: 1\n\nHIDDEN",
];
#[rustfmt::skip]
const BODIES: &[&str] = &[
    "||", "||", "||", "||", "||", "||", "||", "||", "||", "||", "||HIDDEN",
    "|Content-Length: LENGTH||HIDDEN", "|Content-Length: LENGTH||HIDDEN",
    "|Content-Length: 0LENGTH||HIDDEN", "|Content-Length: +LENGTH||HIDDEN",
    "|Content-Length: LENGTH, 0||HIDDEN", "|Content-Length : LENGTH||HIDDEN",
    "|Content-Length: 0||HIDDEN", "|Content-Length: 18446744073709551616||HIDDEN",
    "|Transfer-Encoding: chunked||SIZE|HIDDEN|0||", "|Transfer-Encoding: chunked||SIZE|HIDDEN|0||",
    "|Transfer-Encoding: cHunked||SIZE;a=\"b\"|HIDDEN|0|Host: other||",
    "|Transfer-Encoding: chunked||2;\nxx|SIZE|0||HIDDEN|0||",
    "|Transfer-Encoding: chunked||10000000000000000||HIDDEN",
    "|Transfer-Encoding: chunked||0|HIDDEN", "|Transfer-Encoding: chunked||0||HIDDEN",
    "|Transfer-Encoding: identity, chunked||SIZE|HIDDEN|0||",
    "|Transfer-Encoding:\x0bchunked|Content-Length: 4||SIZE|HIDDEN|0||",
];
