//! The line before each chunk of a body in HTTP/1.1 (RFC 9112 §7.1).
//!
//! Servers differ in the malformed lines that they accept. So the proxy reads the size strictly,
//! and writes a new line without extensions.

/// Returns the size of a chunk from its line, without the final CRLF. `None` if it is malformed.
#[must_use]
pub fn chunk_size(line: &[u8]) -> Option<u64> {
    let count = line.iter().take_while(|it| it.is_ascii_hexdigit()).count();
    let (digits, extensions) = line.split_at_checked(count)?;
    let is_text = |byte: &u8| matches!(byte, b'\t' | b' '..=b'~');
    let start = extensions.trim_ascii_start().first();
    if count > 16 || !matches!(start, None | Some(b';')) || !extensions.iter().all(is_text) {
        return None;
    }
    let size = i64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()?;
    u64::try_from(size).ok()
}

/// Limit for the line before a chunk, in bytes.
pub const CHUNK_LINE_MAX: usize = 4096;
