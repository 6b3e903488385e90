//! The frames of HTTP/2 (RFC 9113 §4 and §6).
//!
//! Invariant: a parsed frame has a length and a stream that are valid for its kind, and no unknown
//! flag.

/// One frame. Its payload includes any padding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Frame<'a> {
    pub(super) kind: u8,
    pub(super) flags: u8,
    /// 0 stands for the connection.
    pub(super) stream: u32,
    pub(super) payload: &'a [u8],
}

/// The reason in `RST_STREAM` or `GOAWAY` (RFC 9113 §7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Code {
    NoError = 0,
    Protocol = 1,
    Internal = 2,
    FrameSize = 6,
    RefusedStream = 7,
    Compression = 9,
    EnhanceYourCalm = 11,
}

impl<'a> Frame<'a> {
    pub(super) fn new(kind: u8, flags: u8, stream: u32, payload: &'a [u8]) -> Self {
        Self {
            kind,
            flags,
            stream,
            payload,
        }
    }

    /// Returns the frame at the start of the bytes. `None` if it is incomplete.
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Option<Self>, Code> {
        let Some((&[high, middle, low, kind, flags, ref stream @ ..], rest)) =
            bytes.split_first_chunk::<PREFIX>()
        else {
            return Ok(None);
        };
        let (length, stream) = (u16::from_be_bytes([middle, low]).into(), number(stream));
        let (known_flags, has_length, has_stream) = match kind {
            DATA => (END_STREAM | PADDED, true, stream != 0),
            HEADERS => (
                END_STREAM | END_HEADERS | PADDED | RANKED,
                true,
                stream != 0,
            ),
            PRIORITY => (0, length == 5, stream != 0),
            RST_STREAM => (0, length == 4, stream != 0),
            SETTINGS if flags & ACK != 0 => (ACK, length == 0, stream == 0),
            SETTINGS => (0, length % 6 == 0, stream == 0),
            // The proxy switches push off.
            PUSH_PROMISE => return Err(Code::Protocol),
            PING => (ACK, length == 8, stream == 0),
            GOAWAY => (0, length >= 8, stream == 0),
            WINDOW_UPDATE => (0, length == 4, true),
            CONTINUATION => (END_HEADERS, true, stream != 0),
            _ => (0, true, true),
        };
        if high != 0 || length > PAYLOAD_MAX || !has_length {
            return Err(Code::FrameSize);
        }
        if !has_stream {
            return Err(Code::Protocol);
        }
        let frame = |payload| Self::new(kind, flags & known_flags, stream, payload);
        Ok(rest.get(..length).map(frame))
    }

    pub(super) fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// Returns the payload without its padding and its priority.
    pub(super) fn content(&self) -> Result<&'a [u8], Code> {
        let mut rest = self.payload;
        let padding = match self.has(PADDED) {
            true => *rest.split_off_first().ok_or(Code::FrameSize)?,
            false => 0,
        };
        let start = if self.has(RANKED) { 5 } else { 0 };
        let end = rest.len().checked_sub(padding.into());
        let content = end.and_then(|end| rest.get(start..end));
        content.ok_or(Code::Protocol)
    }

    /// Returns the length of the payload, which flow control counts.
    pub(super) fn length(&self) -> u32 {
        u32::try_from(self.payload.len()).unwrap_or(u32::MAX)
    }

    /// Returns the bytes before the payload.
    pub(super) fn prefix(&self) -> [u8; PREFIX] {
        let [_, high, middle, low] = self.length().to_be_bytes();
        let [a, b, c, d] = self.stream.to_be_bytes();
        [high, middle, low, self.kind, self.flags, a, b, c, d]
    }
}

/// Returns the 31 bits at the start of the bytes: a stream, or the increment of a window.
pub(super) fn number(bytes: &[u8]) -> u32 {
    let first = bytes.first_chunk().copied().unwrap_or_default();
    u32::from_be_bytes(first) & NUMBER_MAX
}

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
const PRIORITY: u8 = 2;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const SETTINGS: u8 = 4;
const PUSH_PROMISE: u8 = 5;
pub(super) const PING: u8 = 6;
pub(super) const GOAWAY: u8 = 7;
pub(super) const WINDOW_UPDATE: u8 = 8;
pub(super) const CONTINUATION: u8 = 9;

pub(super) const ACK: u8 = 0x1;
pub(super) const END_STREAM: u8 = 0x1;
pub(super) const END_HEADERS: u8 = 0x4;
pub(super) const PADDED: u8 = 0x8;
/// The flag `PRIORITY`.
const RANKED: u8 = 0x20;

/// Bytes of a frame before its payload.
pub(super) const PREFIX: usize = 9;
/// The default limit for a payload. The proxy announces no other.
pub(super) const PAYLOAD_MAX: usize = 16 << 10;
pub(super) const NUMBER_MAX: u32 = (1 << 31) - 1;
