//! Decides the fate of each frame of a connection. It does no IO.
//!
//! | frame | treatment |
//! | --- | --- |
//! | a request's head | forwarded in normal form, or the proxy replies |
//! | `DATA`, `RST_STREAM` and `WINDOW_UPDATE` of the client | forwarded only on forwarded streams |
//! | `SETTINGS` | forwarded if the proxy knows them, and lowered to its limits |
//! | `PING`, `GOAWAY`, and the server's frames on streams | forwarded |
//! | priorities and extensions | removed |
//!
//! A stream has the same number on both legs, and the two peers control the flow. The proxy only
//! corrects the connection's windows, for the bodies that it discards and for its own replies.

use std::collections::BTreeMap;

use tracing::debug;
use weft_requests::internal::{Framing, Recorded};

use super::frame::{
    ACK, Code, DATA, END_STREAM, Frame, GOAWAY, NUMBER_MAX, PING, RST_STREAM, SETTINGS,
    WINDOW_UPDATE, number,
};
use super::hpack::{Header, List};
use super::leg::{Head, Input, Leg};
use super::request::{Request, are_trailers};
use crate::limits::{HEAD_MAX, STREAM_COST, STREAMS_MAX};
use crate::memory::Charge;
use crate::reply::Reply;
use crate::session::Session;

/// Both legs, and the streams between them. An error of a method ends the connection.
pub(super) struct Streams<'a> {
    pub(super) client: Leg,
    pub(super) server: Leg,
    session: &'a Session,
    /// The forwarded streams that have not ended.
    open: BTreeMap<u32, Stream>,
    /// The sum of their costs.
    charge: Charge<'a>,
    /// The client's newest stream, or 0.
    newest: u32,
    /// The last stream that `GOAWAY` has allowed. [`NUMBER_MAX`] while further ones are welcome.
    last: u32,
    /// Bytes of `DATA` that the client accepts on the connection.
    window: u32,
    /// Bytes of own replies, by which the server overestimates `window`.
    debt: u32,
    /// The smallest initial window of a stream that the client has announced.
    stream_window: u32,
}

struct Stream {
    /// The line for the record, until the response has a status.
    line: Option<Recorded>,
    /// Bytes that the request's `Content-Length` still announces.
    left: Option<u64>,
    is_request_complete: bool,
    is_response_complete: bool,
    /// Bytes of memory.
    cost: usize,
}

impl<'a> Streams<'a> {
    pub(super) fn new(session: &'a Session) -> Self {
        Self {
            client: Leg::new(),
            server: Leg::new(),
            session,
            open: BTreeMap::new(),
            charge: session.account.charge(),
            newest: 0,
            last: NUMBER_MAX,
            window: DEFAULT_WINDOW,
            debt: 0,
            stream_window: DEFAULT_WINDOW,
        }
    }

    /// Returns whether the client has sent a request.
    pub(super) fn is_used(&self) -> bool {
        self.newest != 0
    }

    /// Returns whether all streams have ended, and no further one can start.
    pub(super) fn is_finished(&self) -> bool {
        self.last < NUMBER_MAX && self.open.is_empty()
    }

    /// Returns the bytes of `DATA` that the client accepts now.
    pub(super) fn window(&self) -> usize {
        self.window as usize
    }

    /// Asks the client to reconnect. Its reply to the `PING` follows all requests that are on their
    /// way, so none is refused (RFC 9113 §6.8).
    pub(super) fn leave(&mut self) {
        self.client.send_goaway(self.last, &[0; 4]);
        self.client.send(Frame::new(PING, 0, 0, LEAVING));
    }

    /// Reports to the client that it may repeat all further requests on another connection.
    pub(super) fn refuse_further(&mut self, code: Code) {
        self.last = self.last.min(self.newest);
        let reason = (code as u32).to_be_bytes();
        self.client.send_goaway(self.last, &reason);
    }

    pub(super) fn receive_from_client(&mut self, frame: Frame<'_>) -> Result<(), Code> {
        let is_first = !self.client.has_settings;
        let frame = match self.client.receive(frame)? {
            None => return Ok(()),
            Some(Input::Head(head)) if head.stream > self.newest => return self.request(&head),
            Some(Input::Head(head)) => {
                let is_valid = head.ends_stream && are_trailers(&head.list);
                if self.continues(head.stream, is_valid.then_some(0), true) {
                    self.server.send_head(head.stream, true, head.list.iter());
                }
                return Ok(());
            }
            Some(Input::Frame(frame)) => frame,
        };
        match frame.kind {
            DATA | RST_STREAM | WINDOW_UPDATE if frame.stream > self.newest => {
                return Err(Code::Protocol);
            }
            DATA => {
                let length = frame.content()?.len() as u64;
                match self.continues(frame.stream, Some(length), frame.has(END_STREAM)) {
                    true => self.server.send(frame),
                    false => self.client.send_credit(frame.length()),
                }
            }
            WINDOW_UPDATE if frame.stream == 0 => {
                let credit = number(frame.payload);
                self.window = self.window.saturating_add(credit);
                self.server.send_credit(credit.saturating_sub(self.debt));
                self.debt = self.debt.saturating_sub(credit);
            }
            WINDOW_UPDATE if self.open.contains_key(&frame.stream) => self.server.send(frame),
            RST_STREAM if self.remove(frame.stream) => self.server.send(frame),
            SETTINGS => {
                let windows = settings(&frame).filter(|it| it.0 == INITIAL_WINDOW_SIZE);
                self.stream_window = windows.map(|it| it.1).fold(self.stream_window, u32::min);
                forward_settings(&frame, is_first, OF_CLIENT, &mut self.server);
            }
            PING if frame.has(ACK) && frame.payload == LEAVING => {
                self.refuse_further(Code::NoError);
            }
            PING => self.server.send(frame),
            GOAWAY => {
                let code = frame.payload.get(4..8).unwrap_or_default();
                self.server.send_goaway(0, code);
            }
            _ => {}
        }
        Ok(())
    }

    /// `DATA` must fit into [`Self::window`].
    pub(super) fn receive_from_server(&mut self, frame: Frame<'_>) -> Result<(), Code> {
        let is_first = !self.server.has_settings;
        let frame = match self.server.receive(frame)? {
            None => return Ok(()),
            Some(Input::Head(head)) => return self.response(&head),
            Some(Input::Frame(frame)) => frame,
        };
        match frame.kind {
            DATA => {
                self.window = self.window.saturating_sub(frame.length());
                self.client.send(frame);
                if frame.has(END_STREAM) {
                    self.end_response(frame.stream);
                }
            }
            RST_STREAM if self.remove(frame.stream) => self.client.send(frame),
            WINDOW_UPDATE | PING => self.client.send(frame),
            SETTINGS => forward_settings(&frame, is_first, OF_SERVER, &mut self.client),
            GOAWAY => {
                self.last = self.last.min(number(frame.payload));
                let reason = frame.payload.get(4..).unwrap_or_default();
                self.client.send_goaway(self.last, reason);
                while let Some((&id, _)) = self.open.last_key_value()
                    && id > self.last
                {
                    self.remove(id);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn request(&mut self, head: &Head) -> Result<(), Code> {
        if head.stream.is_multiple_of(2) {
            return Err(Code::Protocol);
        }
        self.newest = head.stream;
        if head.stream > self.last || self.open.len() >= STREAMS_MAX as usize {
            self.client.send_reset(head.stream, Code::RefusedStream);
        } else if let Err(reply) = self.forward(head) {
            self.reply(head, &reply);
        }
        Ok(())
    }

    /// Forwards a request if the rules allow it, and its client has memory left.
    fn forward(&mut self, head: &Head) -> Result<(), Reply> {
        let request = Request::parse(&head.list)?;
        let normal = &request.normal;
        let left = match normal.framing {
            Framing::Length(1..) if head.ends_stream => return Err(Reply::MALFORMED),
            Framing::Length(length) => head.list.get("content-length").map(|_| length),
            Framing::Chunked => return Err(Reply::MALFORMED),
        };
        self.session.policy.evaluate_now(normal)?;
        let line = Recorded::of(normal, 0);
        let cost = STREAM_COST.saturating_add(line.path.len());
        let charged = self.charge.set(self.charge.bytes().saturating_add(cost));
        if charged.is_err() {
            self.client.send_reset(head.stream, Code::RefusedStream);
            return Ok(());
        }
        let stream = Stream {
            line: Some(Recorded {
                path: line.path.to_owned(),
                method: line.method.to_owned(),
                host: line.host.to_owned(),
                count: line.count,
                with_query: line.with_query,
                ..Recorded::default()
            }),
            left,
            is_request_complete: head.ends_stream,
            is_response_complete: false,
            cost,
        };
        self.open.insert(head.stream, stream);
        let headers = request.headers();
        self.server
            .send_head(head.stream, head.ends_stream, headers);
        Ok(())
    }

    /// Sends the proxy's own reply. It has no body unless the client's windows have room.
    fn reply(&mut self, head: &Head, reply: &Reply) {
        debug!(status = reply.status, reason = reply.text, "replying");
        let (headers, body) = reply.to_http2(head.list.get("content-type").unwrap_or_default());
        let data = Frame::new(DATA, END_STREAM, head.stream, body.as_bytes());
        let has_body = (1..=self.window.min(self.stream_window)).contains(&data.length())
            && head.list.get(":method") != Some(b"HEAD");
        let headers = headers.iter().map(|(name, value)| Header::new(name, value));
        self.client.send_head(head.stream, !has_body, headers);
        if has_body {
            self.client.send(data);
            self.window = self.window.saturating_sub(data.length());
            self.debt = self.debt.saturating_add(data.length());
        }
        if !head.ends_stream {
            self.client.send_reset(head.stream, Code::NoError);
        }
    }

    /// Returns whether to forward a further part of a request, with `length` bytes of its body.
    /// Resets the stream if `length` is `None`, or contradicts `Content-Length`.
    fn continues(&mut self, id: u32, length: Option<u64>, is_end: bool) -> bool {
        let Some(stream) = self.open.get_mut(&id) else {
            return false;
        };
        let is_valid = match (length, &mut stream.left) {
            (None, _) => false,
            (Some(_), None) => true,
            (Some(length), Some(left)) => {
                let fits = length == *left || length < *left && !is_end;
                *left = left.saturating_sub(length);
                fits
            }
        };
        if !is_valid || std::mem::replace(&mut stream.is_request_complete, is_end) {
            self.remove(id);
            self.client.send_reset(id, Code::Protocol);
            self.server.send_reset(id, Code::Protocol);
            return false;
        }
        if is_end && stream.is_response_complete {
            self.remove(id);
        }
        true
    }

    /// Forwards an interim response, a final one, or trailers.
    fn response(&mut self, head: &Head) -> Result<(), Code> {
        if head.list.is_too_large() {
            return Err(Code::EnhanceYourCalm);
        }
        let Some(stream) = self.open.get_mut(&head.stream) else {
            return Ok(());
        };
        let status = head.list.get(":status");
        let status = status.and_then(|it| str::from_utf8(it).ok()?.parse().ok());
        if let Some(status @ 200..) = status
            && let Some(mut line) = stream.line.take()
        {
            line.status = failed_call(&head.list).unwrap_or(status);
            self.session.policy.counter.add(&line.borrowed());
        }
        let headers = head.list.iter();
        self.client
            .send_head(head.stream, head.ends_stream, headers);
        if head.ends_stream {
            self.end_response(head.stream);
        }
        Ok(())
    }

    fn end_response(&mut self, id: u32) {
        match self.open.get_mut(&id) {
            Some(stream) if !stream.is_request_complete => stream.is_response_complete = true,
            _ => drop(self.remove(id)),
        }
    }

    /// Forgets a stream. Returns whether it was open.
    fn remove(&mut self, id: u32) -> bool {
        let removed = self.open.remove(&id);
        removed.map(|it| self.charge.release(it.cost)).is_some()
    }
}

/// Returns the status to record for a call of gRPC that has failed without a message. Its response
/// has the status 200. A call that fails later has been served, and counts at its start.
fn failed_call(list: &List) -> Option<u16> {
    match list.get("grpc-status")? {
        b"0" => None,
        // PERMISSION_DENIED, which is also the other proxy's denial.
        b"7" => Some(403),
        // NOT_FOUND and UNIMPLEMENTED
        b"5" | b"12" => Some(404),
        _ => Some(500),
    }
}

fn settings(frame: &Frame<'_>) -> impl Iterator<Item = (u16, u32)> {
    let parse =
        |&[a, b, value @ ..]: &[u8; 6]| (u16::from_be_bytes([a, b]), u32::from_be_bytes(value));
    frame.payload.as_chunks().0.iter().map(parse)
}

/// Forwards the last value of each known setting, or an acknowledgement.
fn forward_settings(frame: &Frame<'_>, is_first: bool, known: Known, to: &mut Leg) {
    let mut payload = Vec::new();
    for (id, most) in known {
        let sent = settings(frame).filter(|it| it.0 == id).last();
        let value = sent.map(|it| it.1.min(most.unwrap_or(u32::MAX)));
        if let Some(value) = value.or(most.filter(|_| is_first)) {
            payload.extend_from_slice(&id.to_be_bytes());
            payload.extend_from_slice(&value.to_be_bytes());
        }
    }
    to.send(Frame::new(SETTINGS, frame.flags, 0, &payload));
}

/// The settings that pass, each with the proxy's own limit if it has one.
type Known = [(u16, Option<u32>); 3];
const OF_CLIENT: Known = [
    (ENABLE_PUSH, Some(0)),
    (INITIAL_WINDOW_SIZE, None),
    (MAX_HEADER_LIST_SIZE, Some(HEAD_MAX as u32)),
];
const OF_SERVER: Known = [
    (MAX_CONCURRENT_STREAMS, Some(STREAMS_MAX)),
    (INITIAL_WINDOW_SIZE, None),
    (MAX_HEADER_LIST_SIZE, Some(HEAD_MAX as u32)),
];
const ENABLE_PUSH: u16 = 2;
const MAX_CONCURRENT_STREAMS: u16 = 3;
const INITIAL_WINDOW_SIZE: u16 = 4;
const MAX_HEADER_LIST_SIZE: u16 = 6;
const DEFAULT_WINDOW: u32 = 65_535;
/// The payload of the proxy's own `PING`.
const LEAVING: &[u8] = b"weft-end";
