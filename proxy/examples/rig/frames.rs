//! Writes frames of HTTP/2 without any check, for the examples and the tests. It shares no code
//! with the proxy.

/// The client's preface, with empty settings.
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const SETTINGS: u8 = 4;
pub(crate) const WINDOW_UPDATE: u8 = 8;
pub(crate) const CONTINUATION: u8 = 9;
pub(crate) const END_STREAM: u8 = 1;
pub(crate) const END_HEADERS: u8 = 4;

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Encodes headers such as `:path=/a|accept=*/*` as literals that change no table.
pub(crate) fn block(headers: &str) -> Vec<u8> {
    let mut block = Vec::new();
    for (name, value) in headers.split('|').filter_map(|it| it.split_once('=')) {
        block.push(0);
        for text in [name, value] {
            block.push(text.len().min(127) as u8);
            let mut rest = text.len().checked_sub(127);
            while let Some(number) = rest {
                rest = (number >= 128).then_some(number >> 7);
                block.push(number as u8 & 127 | u8::from(rest.is_some()) << 7);
            }
            block.extend(text.bytes());
        }
    }
    block
}
