//! One leg of HTTP/2: assembles the heads from its peer, and collects the frames for it.

use super::frame::{
    CONTINUATION, Code, END_HEADERS, END_STREAM, Frame, GOAWAY, HEADERS, PAYLOAD_MAX, RST_STREAM,
    SETTINGS, WINDOW_UPDATE,
};
use super::hpack::{Decoder, Header, List, RESIZE};
use crate::limits::HEAD_MAX;

/// The state of the connection with one peer.
#[derive(Debug)]
pub(super) struct Leg {
    /// Frames that wait for the socket.
    pub(super) output: Vec<u8>,
    /// True once the peer's first frame has arrived, which must be `SETTINGS`.
    pub(super) has_settings: bool,
    decoder: Decoder,
    /// A head that waits for `CONTINUATION`: its stream, whether it ends that, and its block.
    partial: Option<(u32, bool, Vec<u8>)>,
    has_sent_head: bool,
}

/// A unit of a peer's input.
pub(super) enum Input<'a> {
    Head(Head),
    /// Any frame that is no part of a head.
    Frame(Frame<'a>),
}

/// The headers or the trailers of a message.
pub(super) struct Head {
    pub(super) stream: u32,
    pub(super) ends_stream: bool,
    pub(super) list: List,
}

impl Leg {
    pub(super) fn new() -> Self {
        Self {
            output: Vec::new(),
            has_settings: false,
            decoder: Decoder::default(),
            partial: None,
            has_sent_head: false,
        }
    }

    /// Takes the peer's next frame. `None` if it leaves a head incomplete.
    pub(super) fn receive<'a>(&mut self, frame: Frame<'a>) -> Result<Option<Input<'a>>, Code> {
        if !self.has_settings && (frame.kind, frame.flags) != (SETTINGS, 0) {
            return Err(Code::Protocol);
        }
        self.has_settings = true;
        let stream = frame.stream;
        let (ends_stream, mut block) = match (frame.kind, self.partial.take()) {
            (HEADERS, None) => (frame.has(END_STREAM), Vec::new()),
            (CONTINUATION, Some((open, ends, block))) if open == stream => (ends, block),
            (CONTINUATION, _) | (_, Some(_)) => return Err(Code::Protocol),
            (_, None) => return Ok(Some(Input::Frame(frame))),
        };
        let content = frame.content()?;
        if block.len().saturating_add(content.len()) > BLOCK_MAX {
            return Err(Code::EnhanceYourCalm);
        }
        block.extend_from_slice(content);
        if !frame.has(END_HEADERS) {
            self.partial = Some((stream, ends_stream, block));
            return Ok(None);
        }
        Ok(Some(Input::Head(Head {
            stream,
            ends_stream,
            list: self.decoder.decode(&block).ok_or(Code::Compression)?,
        })))
    }

    /// Returns the bytes that its buffers take.
    pub(super) fn held(&self) -> usize {
        let partial = self.partial.as_ref().map_or(0, |it| it.2.capacity());
        self.output.capacity().saturating_add(partial)
    }

    pub(super) fn send(&mut self, frame: Frame<'_>) {
        self.output.extend_from_slice(&frame.prefix());
        self.output.extend_from_slice(frame.payload);
    }

    pub(super) fn send_head<'a>(
        &mut self,
        stream: u32,
        ends_stream: bool,
        headers: impl Iterator<Item = Header<'a>>,
    ) {
        let mut block = Vec::with_capacity(512);
        // An empty table is valid whichever size the peer announces, now or later.
        if !std::mem::replace(&mut self.has_sent_head, true) {
            block.push(RESIZE);
        }
        headers.for_each(|header| header.encode(&mut block));
        let (mut kind, mut flags) = (HEADERS, if ends_stream { END_STREAM } else { 0 });
        let mut rest = block.as_slice();
        while let Some((part, after @ [_, ..])) = rest.split_at_checked(PAYLOAD_MAX) {
            self.send(Frame::new(kind, flags, stream, part));
            (kind, flags, rest) = (CONTINUATION, 0, after);
        }
        self.send(Frame::new(kind, flags | END_HEADERS, stream, rest));
    }

    pub(super) fn send_reset(&mut self, stream: u32, code: Code) {
        let payload = (code as u32).to_be_bytes();
        self.send(Frame::new(RST_STREAM, 0, stream, &payload));
    }

    /// Enlarges the peer's window for the connection.
    pub(super) fn send_credit(&mut self, bytes: u32) {
        if bytes > 0 {
            self.send(Frame::new(WINDOW_UPDATE, 0, 0, &bytes.to_be_bytes()));
        }
    }

    /// `reason` is a code, followed by optional text.
    pub(super) fn send_goaway(&mut self, last: u32, reason: &[u8]) {
        let payload = [&last.to_be_bytes(), reason].concat();
        self.send(Frame::new(GOAWAY, 0, 0, &payload));
    }
}

/// Limit for an encoded head. Up to it, a request that is too large harms only its own stream.
const BLOCK_MAX: usize = 2 * HEAD_MAX as usize;
