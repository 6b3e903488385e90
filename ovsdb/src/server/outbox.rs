//! Messages for a client, in order.
//!
//! Short ones are text at once. An update, or an answer with many rows, stays a list of rows, which
//! are shared with the database, and is turned into text piece by piece as the client reads. So the
//! text of a long answer is never in memory as a whole, and is written without the *core*, the
//! state that all clients share behind a mutex.
//!
//! Must not: need the core, after a message was added.

use std::collections::VecDeque;
use std::fmt;

/// Messages that wait to be sent.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    parts: VecDeque<Part>,
}

/// JSON text that is written piece by piece.
pub(crate) trait Pieces: fmt::Debug + Send {
    /// Appends the next piece, a row or a few KiB at most. Returns false if it was the last one.
    fn write_next(&mut self, out: &mut Vec<u8>) -> bool;
}

#[derive(Debug)]
enum Part {
    Text(Vec<u8>),
    Pieces(Box<dyn Pieces>),
}

impl Outbox {
    /// The end of the text, to append to.
    pub(crate) fn text(&mut self) -> &mut Vec<u8> {
        if !matches!(self.parts.back(), Some(Part::Text(_))) {
            self.parts.push_back(Part::Text(Vec::new()));
        }
        match self.parts.back_mut() {
            Some(Part::Text(text)) => text,
            _ => unreachable!("the last part was made text above"),
        }
    }

    /// Appends text that is still to be written.
    pub(crate) fn push(&mut self, pieces: impl Pieces + 'static) {
        self.parts.push_back(Part::Pieces(Box::new(pieces)));
    }

    /// True if nothing waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// True if enough waits to be worth sending.
    pub(crate) fn is_worth_sending(&self) -> bool {
        self.parts.iter().any(|part| match part {
            Part::Text(text) => text.len() >= SEND_BYTES,
            Part::Pieces(_) => true,
        })
    }

    /// Takes the next bytes to send: [`SEND_BYTES`] and the rest of a row or message, or all if
    /// there are fewer. Empty if there are none.
    pub(crate) fn take(&mut self) -> Vec<u8> {
        let mut out = Vec::new();
        while out.len() < SEND_BYTES {
            let is_done = match self.parts.front_mut() {
                None => break,
                Some(Part::Text(text)) if out.is_empty() => {
                    out = std::mem::take(text);
                    true
                }
                Some(Part::Text(text)) => {
                    out.append(text);
                    true
                }
                Some(Part::Pieces(pieces)) => !pieces.write_next(&mut out),
            };
            if is_done {
                self.parts.pop_front();
            }
        }
        out
    }
}

const SEND_BYTES: usize = 64 << 10;
