//! The headers of HTTP/2: a server reads from the proxy's block what the proxy has decoded.

use weft_proxy::internal::HpackDecoder as Decoder;

/// Reads the bytes as blocks of one connection, each after a byte with its length.
pub fn check(mut data: &[u8]) {
    let mut decoder = Decoder::default();
    while let Some((&length, rest)) = data.split_first() {
        let block;
        (block, data) = rest.split_at(rest.len().min(length.into()));
        let Some(list) = decoder.decode(block) else {
            return;
        };
        let mut encoded = Vec::new();
        list.iter().for_each(|it| it.encode(&mut encoded));
        let again = Decoder::default().decode(&encoded);
        assert!(again.expect("a valid block").iter().eq(list.iter()));
    }
}

/// Requests with a dynamic table, with Huffman code, and with a table that shrinks.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 3] = [
        b"\x08\x82\x86\x84\x41\x03api\x09\x82\x86\x84\xbe\x10\x01a\x01b",
        b"\x11\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff\x01\xbe",
        b"\x05\x40\x01a\x01b\x08\x3f\x09\x40\x01c\x01d\xbe",
    ];
    seeds.map(<[u8]>::to_vec).into()
}
