//! Examples of RFC 7541, and invalid blocks. The proxy's tests compare HPACK with the crate h2.

use super::*;

fn decode(decoder: &mut Decoder, hex: &str) -> Option<String> {
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let list = decoder.decode(&Vec::from_iter((0..hex.len()).step_by(2).map(byte)))?;
    let line = |it: Header<'_>| format!("{}={}", it.name.escape_ascii(), it.value.escape_ascii());
    Some(Vec::from_iter(list.iter().map(line)).join("|"))
}

#[test]
fn the_responses_of_appendix_c6_are_decoded_with_their_evictions() {
    let mut decoder = Decoder::default();
    let common = "cache-control=private|date=Mon, 21 Oct 2013 20:13:21 GMT|\
                  location=https://www.example.com";
    // The example has a table of 256 bytes.
    let first = "3fe101488264025885aec3771a4b6196d07abe941054d444a8200595040b8166e082a62d1bff\
                 6e919d29ad171863c78f0b97c8e9ae82ae43d3";
    for (block, status) in [(first, 302), ("4883640effc1c0bf", 307)] {
        let expected = format!(":status={status}|{common}");
        assert_eq!(decode(&mut decoder, block), Some(expected));
        assert_eq!((decoder.entries.len(), decoder.size), (4, 222));
    }
}

#[test]
fn an_invalid_block_is_refused() {
    for (block, fault) in [
        ("80", "index 0"),
        ("be", "an index beyond the table"),
        ("3fe21f", "a table of 4,097 bytes"),
        ("8220", "a size after a header"),
        ("0402", "a missing string"),
        ("04", "a missing length"),
        ("ffffffffffff01", "a long integer"),
        ("048118", "padding with zeros"),
        ("0481ff", "eight bits of padding"),
        ("0484ffffffff", "EOS"),
    ] {
        assert_eq!(decode(&mut Decoder::default(), block), None, "{fault}");
    }
    assert_eq!(
        decode(&mut Decoder::default(), "04811f").unwrap(),
        ":path=a"
    );
}

#[test]
fn a_small_block_cannot_expand_without_bound() {
    let mut decoder = Decoder::default();
    let entry = format!("447f{}{}", "a11e", "61".repeat(4000));
    assert!(decode(&mut decoder, &entry).is_some());
    assert!(!decoder.decode(&[0xbe; 15]).unwrap().is_too_large());
    assert!(decoder.decode(&[0xbe; 16]).unwrap().is_too_large());
    assert!(decoder.decode(&[0xbe; 61]).is_none());
}

#[test]
fn an_encoded_header_is_decoded_to_itself_and_leaves_the_table_empty() {
    let mut decoder = Decoder::default();
    let values = [0, 1, 126, 127, 128, 254, 255, 20_000].map(|length| "v".repeat(length));
    for (name, known) in STATIC.into_iter().chain([("x-other", "")]) {
        for value in values.iter().map(String::as_str).chain([known]) {
            for is_sensitive in [false, true] {
                let header = Header {
                    is_sensitive,
                    ..Header::new(name, value)
                };
                let mut block = Vec::new();
                header.encode(&mut block);
                assert!(decoder.decode(&block).unwrap().iter().eq([header]));
            }
        }
    }
    assert!(decoder.entries.is_empty());
}
