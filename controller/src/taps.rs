//! Executes *orders* on a node's OpenFlow connection: the requests of commands that examine the
//! switch, such as `weft capture`.
//!
//! A *tap* is a set of temporary flows that copy packets to the controller, with a meter as their
//! limit. The *session* installs the node's regular flows, and removes unexpected ones as *stale*.
//!
//! Orders share the session's connection because some switches cannot be dialled. The session only
//! learns that there are taps, and then ignores their entries in its reads.
//!
//! | event | removes the tap |
//! | --- | --- |
//! | the command ends | [`Order::Close`] |
//! | the command is killed | [`Taps::expire`] |
//! | the connection ends | the next session, for which its flows and its meter are stale |
//! | no controller returns | the hard timeout of its flows |
//!
//! Must not: do IO, install a flow before its meter is confirmed, or keep an unbounded amount of a
//! switch's data.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::internal::Statistics;
use openflow_rs::{
    Action, Controller, Flow, FlowCommand, FlowDesc, FlowMod, METER_BURST, METER_PKTPS, Message,
    Meter, MeterBand, MeterCommand, MeterMod, MultipartReply, PacketIn2, Part,
};
use tokio::sync::oneshot;
use weft_compiler::internal::Kind;
use weft_compiler::tap::{FIRST_METER, TAPS_MAX};
use weft_inspect::internal::BUSY;

/// An order. Numbers are IDs of taps.
#[derive(Debug)]
pub(crate) enum Order {
    /// Sends messages, and returns the replies.
    Ask(Vec<Message>),
    /// Takes a place, and adds a meter with this rate in packets per second.
    Reserve(u64, Place, u32),
    /// Installs flows for this many seconds.
    Install(u64, Vec<Flow>, u16),
    /// Returns the packets so far.
    Poll(u64),
    /// Returns the last packets, and removes the tap.
    Close(u64),
}

/// The packets that a tap is for. Two taps in one place would replace each other's flows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Port(u16),
    Drops,
    Probes,
    /// Answers to TCP probes.
    Answers,
}

#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) replies: Vec<MultipartReply>,
    pub(crate) packets: Vec<(Instant, PacketIn2)>,
    /// Packets that exceeded the rate or the buffer.
    pub(crate) missed: u64,
    bytes: usize,
}

pub(crate) type Caller = oneshot::Sender<Result<Outcome, String>>;
pub(crate) type Orders = Vec<(Order, Caller)>;

/// The state of one connection.
#[derive(Debug, Default)]
pub(crate) struct Taps {
    /// By the number of their meter.
    taps: BTreeMap<u32, Tap>,
    /// Orders that wait for their barrier. A switch answers in order.
    pending: VecDeque<Pending>,
    /// Until the first tap, entries of taps are leftovers that the session must see.
    was_used: bool,
}

#[derive(Debug)]
struct Tap {
    id: u64,
    place: Place,
    polled: Instant,
    caught: Outcome,
}

#[derive(Debug)]
struct Pending {
    xid: u32,
    result: Result<Outcome, String>,
    caller: Caller,
}

impl Taps {
    /// Starts an order, and returns the bytes to send. The session must not use `xid`.
    pub(crate) fn begin(&mut self, order: Order, caller: Caller, xid: u32, now: Instant) -> Bytes {
        let mut messages = Vec::new();
        let result = match self.pending.len() {
            ..PENDING_MAX => self.apply(order, now, &mut messages),
            _ => Err("its switch has not answered earlier requests"),
        };
        let result = result.map_err(str::to_owned);
        if messages.is_empty() {
            let _caller_is_gone = caller.send(result);
            return Bytes::new();
        }
        messages.push(Message::BarrierRequest);
        let encoded: Result<Vec<_>, _> = messages.iter().map(|it| it.encode(xid)).collect();
        match &encoded {
            Ok(_) => self.pending.push_back(Pending {
                xid,
                result,
                caller,
            }),
            Err(error) => drop(caller.send(Err(error.to_string()))),
        }
        encoded.unwrap_or_default().concat().into()
    }

    fn apply(
        &mut self,
        order: Order,
        now: Instant,
        send: &mut Vec<Message>,
    ) -> Result<Outcome, &'static str> {
        match order {
            Order::Ask(messages) => *send = messages,
            Order::Reserve(id, place, rate) => {
                let meter = match self.taps.iter().find(|it| it.1.place == place) {
                    Some((meter, tap)) if now >= tap.polled + YIELD => *meter,
                    Some(_) => return Err(BUSY),
                    None => (METERS.into_iter().find(|it| !self.taps.contains_key(it)))
                        .ok_or("too many commands examine its packets; end one")?,
                };
                self.was_used = true;
                self.taps.insert(
                    meter,
                    Tap {
                        id,
                        place,
                        polled: now,
                        caught: Outcome::default(),
                    },
                );
                let band = MeterBand {
                    rate,
                    burst: rate,
                    dscp_precedence: None,
                };
                send.extend(removal(meter));
                send.push(meter_mod(MeterCommand::Add, meter, vec![band]));
            }
            Order::Install(id, flows, seconds) => {
                let (meter, _) = self.find(id, now)?;
                send.extend(
                    flows
                        .into_iter()
                        .map(|flow| copying(flow, id, meter, seconds)),
                );
            }
            Order::Poll(id) => return Ok(std::mem::take(self.find(id, now)?.1)),
            Order::Close(id) => {
                let (meter, _) = self.find(id, now)?;
                send.push(Message::MultipartRequest(Part::last(
                    Statistics::meter_request(meter),
                )));
                send.extend(removal(meter));
                return Ok(self
                    .taps
                    .remove(&meter)
                    .map(|it| it.caught)
                    .unwrap_or_default());
            }
        }
        Ok(Outcome::default())
    }

    fn find(&mut self, id: u64, now: Instant) -> Result<(u32, &mut Outcome), &'static str> {
        let found = self.taps.iter_mut().find(|it| it.1.id == id);
        let (meter, tap) =
            found.ok_or("its switch has reconnected, or the command has paused for too long")?;
        tap.polled = now;
        Ok((*meter, &mut tap.caught))
    }

    /// Returns the time for the next [`Taps::expire`].
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.taps.values().map(|it| it.polled + ABANDONED).min()
    }

    /// Returns the bytes that remove abandoned taps.
    pub(crate) fn expire(&mut self, now: Instant) -> Bytes {
        let is_abandoned = |_: &u32, tap: &mut Tap| now >= tap.polled + ABANDONED;
        let abandoned = self.taps.extract_if(.., is_abandoned);
        let messages = abandoned.flat_map(|(meter, _)| removal(meter));
        let encoded = messages.map(|it| it.encode(0).expect("the request has a few bytes"));
        encoded.flatten().collect()
    }

    /// Returns whether this connection has had a tap. Entries of taps on its switch are then not
    /// stale.
    pub(crate) fn was_used(&self) -> bool {
        self.was_used
    }

    /// Takes a message of `length` bytes, or the reason why it cannot be decoded. Returns it if it
    /// is for the session.
    pub(crate) fn take(
        &mut self,
        xid: u32,
        length: usize,
        message: Result<Message, String>,
        now: Instant,
    ) -> Option<Result<Message, String>> {
        if let Ok(Message::PacketIn2(packet)) = &message
            && Kind::of(&packet.userdata) == Some(Kind::Tap)
        {
            let tap = self
                .taps
                .values_mut()
                .find(|it| packet.userdata == userdata(it.id))?;
            tap.caught.bytes = tap
                .caught
                .bytes
                .saturating_add(length + size_of::<PacketIn2>());
            match tap.caught.bytes {
                ..BUFFER_MAX => tap.caught.packets.push((now, (**packet).clone())),
                _ => tap.caught.missed += 1,
            }
            return None;
        }
        let Some(Pending { result, .. }) = self.pending.front_mut().filter(|it| it.xid == xid)
        else {
            return Some(message);
        };
        match (message, &mut *result) {
            (Ok(Message::BarrierReply), _) => {
                let done = self.pending.pop_front()?;
                let _caller_is_gone = done.caller.send(done.result);
            }
            (Ok(Message::MultipartReply(mut part)), Ok(outcome)) => {
                if let MultipartReply::Flows(flows) = &mut part.body {
                    flows.retain(|flow| !(self.was_used && is_tap_flow(flow)));
                }
                if let Some(Statistics::Meters(meters)) = Statistics::of(&part.body) {
                    let limited = meters.first().map_or(0, |(_, _, limited)| *limited);
                    outcome.missed = outcome.missed.saturating_add(limited);
                }
                outcome.bytes += length + size_of::<MultipartReply>();
                outcome.replies.push(part.body);
                if outcome.bytes > REPLIES_MAX {
                    *result = Err("its switch has too many flows to list".to_owned());
                }
            }
            (Ok(Message::Error(error)), Ok(_)) => {
                *result = Err(format!("its switch answered with {error}"))
            }
            (Err(error), Ok(_)) => *result = Err(format!("a reply cannot be decoded: {error}")),
            _ => {}
        }
        None
    }
}

/// Returns whether a listed flow belongs to a tap.
pub(crate) fn is_tap_flow(listed: &FlowDesc) -> bool {
    listed.flow.cookie >> 32 == COOKIE >> 32 && listed.hard_timeout != 0
}

/// Returns whether the number of a meter is one for taps.
pub(crate) fn is_tap_meter(meter: u32) -> bool {
    METERS.contains(&meter)
}

/// The meter is an argument of the action, so it drops only copies.
fn copying(mut flow: Flow, id: u64, meter: u32, seconds: u16) -> Message {
    let copy = Controller {
        userdata: userdata(id),
        meter: Some(meter),
        ..Controller::default()
    };
    flow.actions.insert(0, Action::Controller(copy));
    flow.cookie = COOKIE | u64::from(meter);
    let hard_timeout = seconds.saturating_add(SPARE_SECONDS);
    Message::FlowMod(Box::new(FlowMod {
        flow,
        hard_timeout,
        ..FlowMod::new(FlowCommand::Add)
    }))
}

fn removal(meter: u32) -> [Message; 2] {
    let mut flows = FlowMod::delete_all();
    (flows.flow.cookie, flows.cookie_mask) = (COOKIE | u64::from(meter), u64::MAX);
    [
        Message::FlowMod(Box::new(flows)),
        meter_mod(MeterCommand::Delete, meter, Vec::new()),
    ]
}

fn meter_mod(command: MeterCommand, id: u32, bands: Vec<MeterBand>) -> Message {
    Message::MeterMod(MeterMod {
        command,
        meter: Meter {
            id,
            flags: METER_PKTPS | METER_BURST,
            bands,
        },
    })
}

fn userdata(id: u64) -> Vec<u8> {
    Kind::Tap.userdata(&id.to_be_bytes())
}

/// The lower half is the number of the meter.
const COOKIE: u64 = u64::from_be_bytes(*b"taps\0\0\0\0");
const METERS: std::ops::Range<u32> = FIRST_METER..FIRST_METER + TAPS_MAX;
/// Time without a poll after which a tap is removed. A command may wait 30 s for another replica.
const ABANDONED: Duration = Duration::from_secs(40);
/// Time without a poll after which another tap may take the place. Longer than any sample.
const YIELD: Duration = Duration::from_secs(12);
/// Time by which flows outlast their command. Not 0, because that timeout means never.
const SPARE_SECONDS: u16 = 2;
/// Bytes of packets between two polls.
const BUFFER_MAX: usize = 2 << 20;
/// Bytes of replies to one order.
const REPLIES_MAX: usize = 64 << 20;
const PENDING_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn taps_are_few_and_end_when_polls_stop() {
        let (mut taps, start) = (Taps::default(), Instant::now());
        let mut works = |order, after| taps.apply(order, start + after, &mut Vec::new()).is_ok();
        for port in 0..=4 {
            let order = Order::Reserve(port.into(), Place::Port(port), 1);
            assert_eq!(works(order, Duration::ZERO), port < 4);
        }
        assert!(works(Order::Poll(0), YIELD));
        assert!(!works(Order::Reserve(8, Place::Port(0), 1), YIELD));
        assert!(works(Order::Reserve(9, Place::Port(1), 1), YIELD));
        assert!(!works(Order::Poll(1), YIELD));
        assert_eq!(taps.deadline(), Some(start + ABANDONED));
        assert!(!taps.expire(start + ABANDONED).is_empty());
        assert_eq!(Vec::from_iter(taps.taps.values().map(|it| it.id)), [0, 9]);
    }
}
