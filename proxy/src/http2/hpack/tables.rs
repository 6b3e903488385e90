//! The two fixed tables of HPACK.

/// The names and values with the indexes 1 to 61 (RFC 7541, appendix A).
#[rustfmt::skip]
pub(super) const STATIC: [(&str, &str); 61] = [
    (":authority", ""), (":method", "GET"), (":method", "POST"), (":path", "/"),
    (":path", "/index.html"), (":scheme", "http"), (":scheme", "https"), (":status", "200"),
    (":status", "204"), (":status", "206"), (":status", "304"), (":status", "400"),
    (":status", "404"), (":status", "500"), ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"), ("accept-language", ""), ("accept-ranges", ""),
    ("accept", ""), ("access-control-allow-origin", ""), ("age", ""), ("allow", ""),
    ("authorization", ""), ("cache-control", ""), ("content-disposition", ""),
    ("content-encoding", ""), ("content-language", ""), ("content-length", ""),
    ("content-location", ""), ("content-range", ""), ("content-type", ""), ("cookie", ""),
    ("date", ""), ("etag", ""), ("expect", ""), ("expires", ""), ("from", ""), ("host", ""),
    ("if-match", ""), ("if-modified-since", ""), ("if-none-match", ""), ("if-range", ""),
    ("if-unmodified-since", ""), ("last-modified", ""), ("link", ""), ("location", ""),
    ("max-forwards", ""), ("proxy-authenticate", ""), ("proxy-authorization", ""), ("range", ""),
    ("referer", ""), ("refresh", ""), ("retry-after", ""), ("server", ""), ("set-cookie", ""),
    ("strict-transport-security", ""), ("transfer-encoding", ""), ("user-agent", ""), ("vary", ""),
    ("via", ""), ("www-authenticate", ""),
];

/// The bytes by the length of their Huffman code, in the order of the codes (RFC 7541, appendix B).
/// The code is canonical, so this determines it. The last code, EOS, is invalid in a string.
#[rustfmt::skip]
pub(super) const HUFFMAN: [&[u8]; 30] = [
    /*  1 */ b"",
    /*  2 */ b"",
    /*  3 */ b"",
    /*  4 */ b"",
    /*  5 */ b"012aceiost",
    /*  6 */ b" %-./3456789=A_bdfghlmnpru",
    /*  7 */ b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    /*  8 */ b"&*,;XZ",
    /*  9 */ b"",
    /* 10 */ b"!\"()?",
    /* 11 */ b"'+|",
    /* 12 */ b"#>",
    /* 13 */ b"\x00$@[]~",
    /* 14 */ b"^}",
    /* 15 */ b"<`{",
    /* 16 */ b"",
    /* 17 */ b"",
    /* 18 */ b"",
    /* 19 */ b"\\\xc3\xd0",
    /* 20 */ b"\x80\x82\x83\xa2\xb8\xc2\xe0\xe2",
    /* 21 */ b"\x99\xa1\xa7\xac\xb0\xb1\xb3\xd1\xd8\xd9\xe3\xe5\xe6",
    /* 22 */ b"\x81\x84\x85\x86\x88\x92\x9a\x9c\xa0\xa3\xa4\xa9\xaa\xad\xb2\xb5\xb9\xba\xbb\xbd\
               \xbe\xc4\xc6\xe4\xe8\xe9",
    /* 23 */ b"\x01\x87\x89\x8a\x8b\x8c\x8d\x8f\x93\x95\x96\x97\x98\x9b\x9d\x9e\xa5\xa6\xa8\xae\
               \xaf\xb4\xb6\xb7\xbc\xbf\xc5\xe7\xef",
    /* 24 */ b"\x09\x8e\x90\x91\x94\x9f\xab\xce\xd7\xe1\xec\xed",
    /* 25 */ b"\xc7\xcf\xea\xeb",
    /* 26 */ b"\xc0\xc1\xc8\xc9\xca\xcd\xd2\xd5\xda\xdb\xee\xf0\xf2\xf3\xff",
    /* 27 */ b"\xcb\xcc\xd3\xd4\xd6\xdd\xde\xdf\xf1\xf4\xf5\xf6\xf7\xf8\xfa\xfb\xfc\xfd\xfe",
    /* 28 */ b"\x02\x03\x04\x05\x06\x07\x08\x0b\x0c\x0e\x0f\x10\x11\x12\x13\x14\x15\x17\x18\x19\
               \x1a\x1b\x1c\x1d\x1e\x1f\x7f\xdc\xf9",
    /* 29 */ b"",
    /* 30 */ b"\x0a\x0d\x16",
];
