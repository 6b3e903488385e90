//! Draws the frames of one connection of HTTP/2: mostly valid requests with unusual parts.
//!
//! A body often holds a denied request, as frames or in HTTP/1.1. Headers also enter the dynamic
//! table and are taken from it, so a server with another table serves another request.

use rand::{RngExt as _, rngs::StdRng};

use crate::frames::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, HEADERS, PREFACE, SETTINGS, WINDOW_UPDATE, block,
    frame,
};
use crate::requests::{any, mutate, target, usually};

pub(crate) fn draw(random: &mut StdRng, case: u64) -> Vec<u8> {
    let (mut bytes, mut stream) = (Vec::new(), 1);
    for _ in 0..random.random_range(1..=4) {
        bytes.extend(request(random, stream, case));
        if random.random_bool(0.1) {
            bytes.extend(control(random, stream));
        }
        stream += usually(random, &[2, 2, 4, 200, 0, 1]);
    }
    if random.random_bool(0.3) {
        mutate(random, &mut bytes);
    }
    [PREFACE, &bytes].concat()
}

fn request(random: &mut StdRng, stream: u32, case: u64) -> Vec<u8> {
    let secret = format!(":method=GET|:scheme=http|:authority=api|:path=/secret|x-case={case}");
    let text = format!("\r\n\r\nGET /secret HTTP/1.1\r\nHost: api\r\nX-Case: {case}\r\n\r\n");
    let frames = frame(
        HEADERS,
        END_HEADERS | END_STREAM,
        stream + 2,
        &block(&secret),
    );
    let body = any(random, &[&[][..], &[], text.as_bytes(), &frames]);
    let parts = [METHODS, SCHEMES, AUTHORITIES, PATHS].map(|it| usually(random, it));
    let (pseudo, header) = (parts.join("|"), usually(random, FIELDS));
    let length = usually(random, LENGTHS);
    let headers = format!("{pseudo}|{header}|{length}|x-case={case}")
        .replace("TARGET", &target(random))
        .replace("LENGTH", &body.len().to_string())
        .replace("HIDDEN", &text);
    let trailers = usually(random, TRAILERS);
    let end = |is_last: bool| if is_last { END_STREAM } else { 0 };
    let flags = end(body.is_empty() && trailers.is_empty());
    let mut bytes = head(random, stream, flags, &headers);
    if !body.is_empty() {
        let (first, last) = body.split_at(random.random_range(0..body.len()));
        bytes.extend(padded(random, DATA, 0, stream, first));
        bytes.extend(padded(random, DATA, end(trailers.is_empty()), stream, last));
    }
    if !trailers.is_empty() {
        let flags = end(random.random_bool(0.9));
        bytes.extend(head(random, stream, flags, trailers));
    }
    bytes
}

/// Encodes headers in random forms, and splits them at random places.
fn head(random: &mut StdRng, stream: u32, flags: u8, headers: &str) -> Vec<u8> {
    // Sizes of the dynamic table: 0, 64, 4,096 and 4,097.
    let sizes: [&[u8]; 5] = [b"", b"\x20", b"\x3f\x21", b"\x3f\xe1\x1f", b"\x3f\xe2\x1f"];
    let mut encoded = usually(random, &sizes).to_vec();
    for header in headers.split('|').filter(|it| !it.is_empty()) {
        let mut literal = block(header);
        if stream > 1 && random.random_bool(0.05) {
            literal = vec![0x80 | random.random_range(62..68)];
        } else if let Some(form) = literal.first_mut() {
            *form = any(random, &[0x00, 0x10, 0x40, 0x40]);
        }
        encoded.extend(literal);
    }
    if random.random_bool(0.1) {
        mutate(random, &mut encoded);
    }
    if random.random_bool(0.8) {
        return padded(random, HEADERS, flags | END_HEADERS, stream, &encoded);
    }
    let (first, last) = encoded.split_at(random.random_range(0..=encoded.len()));
    let mut bytes = padded(random, HEADERS, flags, stream, first);
    if random.random_bool(0.1) {
        bytes.extend(control(random, stream));
    }
    let (flags, stream) = (END_HEADERS, stream + usually(random, &[0, 0, 2]));
    bytes.extend(frame(
        CONTINUATION,
        flags | any(random, &[0, 1, 8]),
        stream,
        last,
    ));
    bytes
}

/// Returns a frame that sometimes has padding or a priority, or only the flag for them.
fn padded(random: &mut StdRng, kind: u8, flags: u8, stream: u32, content: &[u8]) -> Vec<u8> {
    let (flag, before, after): (u8, &[u8], &[u8]) = usually(
        random,
        &[
            (0, b"", b""),
            (0x08, b"\x03", b"\0\0\0"),
            (0x08, b"\x01", b"\x84"),
            (0x08, b"\xff", b""),
            (0x20, b"\0\0\0\0\x10", b""),
            (0x28, b"\x01\0\0\0\x01\x10", b"\0"),
            (0xd2, b"", b""),
        ],
    );
    frame(
        kind,
        flags | flag,
        stream,
        &[before, content, after].concat(),
    )
}

fn control(random: &mut StdRng, stream: u32) -> Vec<u8> {
    let (kind, stream, payload): (u8, u32, &[u8]) = any(
        random,
        &[
            (2, stream + 2, b"\0\0\0\0\x10"),
            (3, stream, b"\0\0\0\x08"),
            (SETTINGS, 0, b"\0\x01\0\0\0\0"),
            (
                SETTINGS,
                0,
                b"\0\x04\0\0\0\0\0\x05\0\xff\xff\xff\0\x08\0\0\0\x01",
            ),
            (5, stream, b"\0\0\0\x02\x82\x86\x84"),
            (6, 0, b"\r\n\r\nGET "),
            (7, 0, b"\0\0\0\0\0\0\0\0"),
            (WINDOW_UPDATE, stream, b"\0\0\0\x01"),
            (CONTINUATION, stream, b"\x84"),
            (DATA, stream, b"late"),
            (0x42, stream, b"\x84"),
        ],
    );
    frame(kind, 0, stream, payload)
}

#[rustfmt::skip]
const METHODS: &[&str] = &[
    ":method=POST", ":method=GET", ":method=GET", ":method=PUT", ":method=get", ":method=", "",
    ":method=GET /secret", ":method=GET|:method=PUT", ":method=CONNECT",
    ":method=CONNECT|:protocol=websocket", ":method=GET|:status=200", "a=1|:method=GET",
];
#[rustfmt::skip]
const SCHEMES: &[&str] = &[
    ":scheme=http", ":scheme=https", ":scheme=https", ":scheme=HTTP", ":scheme=", "",
    ":scheme=http://other/secret?", ":scheme=http|:scheme=ftp",
];
#[rustfmt::skip]
const AUTHORITIES: &[&str] = &[
    ":authority=api", ":authority=other", ":authority=api|:authority=other", ":authority=", "",
    ":authority=api@other", ":authority=other@api", ":authority=api/secret?", ":authority=api ",
    ":authority=api\r\nHost: other", ":authority=api\0other", ":Authority=other|:authority=api",
];
#[rustfmt::skip]
const PATHS: &[&str] = &[
    ":path=TARGET", ":path=TARGET", ":path=TARGET", ":path=TARGET|:path=/secret", ":path=", "",
    ":path=/secret|:path=TARGET", ":path=TARGET HTTP/1.1HIDDEN", ":path=/public/#/../../secret",
    ":path=/secret#/../public/", ":path= TARGET", ":path=TARGET|:path =/secret",
];
#[rustfmt::skip]
const FIELDS: &[&str] = &[
    "", "host=api", "host=other", "host=api|host=other", "Host=other", "host=", "a=1HIDDEN",
    "a: 1\r\nhost=other", "a=\0", "a= 1", "=1", ":path=/secret", "connection=host", "te=trailers",
    "te=chunked", "transfer-encoding=chunked", "upgrade=websocket|connection=upgrade",
    "expect=100-continue", "cookie=a|cookie=b", "http2-settings=AAMAAABk",
];
#[rustfmt::skip]
const LENGTHS: &[&str] = &[
    "content-length=LENGTH", "", "", "", "content-length=0", "content-length=4",
    "content-length=1LENGTH", "content-length=+LENGTH", "content-length=LENGTH|content-length=0",
    "content-length=18446744073709551616",
];
#[rustfmt::skip]
const TRAILERS: &[&str] = &[
    "", "a=1", "host=other", ":path=/secret", "content-length=0",
    ":method=GET|:scheme=http|:authority=api|:path=/secret",
];
