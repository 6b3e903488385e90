//! Text of a file, in the encodings that editors and shells write.
//!
//! Must not: guess an encoding. UTF-16 has a byte-order mark, and everything else is UTF-8.

use std::borrow::Cow;

use encoding_rs::Encoding;
use thiserror::Error;

/// The bytes are not text in a known encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("not UTF-8 text, and not UTF-16 with a byte-order mark; save the file as UTF-8")]
pub struct NotText;

/// Decodes a file's text. Windows PowerShell writes UTF-16 if a command's output is redirected with
/// `>`.
///
/// # Errors
/// See [`NotText`].
pub fn text(bytes: Vec<u8>) -> Result<String, NotText> {
    let Some((encoding, mark)) = Encoding::for_bom(&bytes) else {
        return String::from_utf8(bytes).map_err(|_| NotText);
    };
    let text = bytes.get(mark..).unwrap_or_default();
    let text = encoding.decode_without_bom_handling_and_without_replacement(text);
    text.map(Cow::into_owned).ok_or(NotText)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_utf_8_or_utf_16_with_a_mark() {
        let written = "name: café 🦀\n";
        let units: Vec<u16> = written.encode_utf16().collect();
        let little = units.iter().flat_map(|unit| unit.to_le_bytes());
        let big = units.iter().flat_map(|unit| unit.to_be_bytes());
        for bytes in [
            written.as_bytes().to_vec(),
            [&[0xef, 0xbb, 0xbf], written.as_bytes()].concat(),
            [0xff, 0xfe].into_iter().chain(little).collect(),
            [0xfe, 0xff].into_iter().chain(big).collect(),
        ] {
            assert_eq!(text(bytes.clone()).as_deref(), Ok(written), "{bytes:x?}");
        }
        // Latin 1; half a unit; half a pair.
        for bytes in [
            &[b'a', 0xe9][..],
            &[0xff, 0xfe, 0x41],
            &[0xff, 0xfe, 0x3e, 0xd8],
        ] {
            assert_eq!(text(bytes.to_vec()), Err(NotText), "{bytes:x?}");
        }
    }
}
