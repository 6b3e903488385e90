//! One connection to a switch: waits for the next thing to happen, and passes it to the session.
//!
//! Besides the session, the connection serves counters (`counters.rs`), the *orders* of commands
//! that examine the switch (`taps.rs`), and queries of the *record* (`session/record.rs`).
//!
//! Must not: wake up or write more often than the timers need. A controller has thousands of these.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use openflow_rs::connection::{Connection, ConnectionError, Receiver};
use openflow_rs::internal::{has_message, receive_undecoded};
use openflow_rs::{Header, Message};

use super::lull::Lull;
use super::{Task, Verdict};
use crate::cluster::Link;
use crate::counters::{Counted, CounterReader, Rounds, port_request};
use crate::mailbox::Delivery;
use crate::node::turns::Claim;
use crate::node::writer::{Writer, Written};
use crate::node::{Report, TrafficRequests, sleep_until};
use crate::record::Readers;
use crate::session::{Event, Outgoing};
use crate::taps::{Orders, Taps};

/// The state that ends with a connection.
struct Conversation {
    receiver: Receiver,
    writer: Writer,
    /// A session has at most one bundle and a few requests in flight. It limits the replies to echo
    /// requests. If a switch does not read them, the connection is closed after a timeout.
    queue: VecDeque<Outgoing>,
    counters: CounterReader,
    rounds: Rounds,
    asked: TrafficRequests,
    taps: Taps,
    turn: Claim,
    lull: Lull,
}

/// Everything that can wake a conversation.
enum Wake {
    /// The task is ending, and the switch pauses DNS queries for it.
    Leaving,
    Received(Result<Option<(Header, Bytes)>, ConnectionError>),
    Written(Result<Written, String>),
    /// Boxed, because every task would otherwise keep room for it.
    Delivered(Box<Delivery>),
    Turn,
    Orders(Orders),
    Readers(Readers),
    Traffic(TrafficRequests),
    /// A tap or a round of counters is due.
    Chore,
    Deadline,
}

impl Task {
    /// Runs the session until the connection ends. Returns the reason.
    pub(super) async fn converse(&mut self, connection: Connection) -> String {
        let (sender, receiver) = connection.split();
        let talk = &mut Conversation {
            receiver,
            writer: Writer::new(sender, self.tls.clone()),
            queue: VecDeque::new(),
            counters: CounterReader::default(),
            rounds: Rounds::new(self.probe, Instant::now()),
            asked: TrafficRequests::new(),
            taps: Taps::default(),
            turn: Claim::new(Arc::clone(&self.shared.turns)),
            lull: Lull::new(self.probe),
        };
        let mut verdict = Box::pin(self.handle(Event::Connected, &mut talk.queue)).await;
        loop {
            if let Verdict::Close(reason) = verdict {
                return reason;
            }
            if talk.queue.len() > QUEUE_MAX {
                return format!("the switch does not read: more than {QUEUE_MAX} messages wait");
            }
            let is_up = self.link == Link::Up;
            if is_up && talk.rounds.begins(Instant::now(), !talk.queue.is_empty()) {
                talk.queue.push_back(talk.counters.begin().into());
            }
            let now = self.clock.now();
            talk.writer.begin(&mut talk.queue, now);
            let limit = self.session.timeout();
            let unread_at = talk.writer.waits_since().map(|since| since + limit);
            if unread_at.is_some_and(|at| now >= at) {
                return format!("the switch did not read for {limit:?}");
            }
            if let Some(silence) = talk.lull.follow(self.session.quiet_since(), now) {
                self.reporter.report(Report::Silent(silence)).await;
            }
            self.vouch(is_up && !talk.lull.is_late());
            (talk.turn).update(self.session.need(), self.session.has_finished_turn());
            self.lingers
                .store(self.session.attends(), Ordering::Relaxed);
            // Most answers are several messages. With nothing to write, the others can wait.
            let wake = if unread_at.is_none() && has_message(&talk.receiver) {
                Wake::Received(receive_undecoded(&mut talk.receiver).await)
            } else {
                let deadlines = [self.session.deadline(), unread_at, talk.lull.deadline()];
                let deadline = deadlines.into_iter().flatten().min();
                self.wake(talk, deadline.unwrap_or(now + limit)).await
            };
            // Boxed, so that a waiting task keeps no space for the handling of an event.
            verdict = Box::pin(self.react(wake, talk)).await;
        }
    }

    /// `deadline` is a time of [`Task::clock`].
    async fn wake(&self, talk: &mut Conversation, deadline: Instant) -> Wake {
        let (mailboxes, is_up) = (&self.mailboxes, self.link == Link::Up);
        let chores = [talk.taps.deadline(), is_up.then(|| talk.rounds.due_at())];
        let entries = self.progress.0.desired + self.progress.1.desired;
        tokio::select! {
            () = self.reporter.cancel.cancelled(), if self.session.attends() => Wake::Leaving,
            received = receive_undecoded(&mut talk.receiver) => Wake::Received(received),
            written = talk.writer.written() => Wake::Written(written),
            delivery = mailboxes.flows.take() => Wake::Delivered(Box::new(delivery)),
            () = talk.turn.granted(entries) => Wake::Turn,
            orders = mailboxes.orders.take(), if is_up => Wake::Orders(orders),
            readers = mailboxes.readers.take(), if is_up => Wake::Readers(readers),
            requests = mailboxes.traffic.take() => Wake::Traffic(requests),
            () = sleep_until(chores.into_iter().flatten().min()) => Wake::Chore,
            () = self.clock.sleep_towards(deadline) => Wake::Deadline,
        }
    }

    async fn react(&mut self, wake: Wake, talk: &mut Conversation) -> Verdict {
        let (queue, taps) = (&mut talk.queue, &mut talk.taps);
        let mut delivery = Delivery::default();
        match wake {
            Wake::Received(Ok(Some((header, bytes)))) => {
                return self.receive(header, bytes, talk).await;
            }
            Wake::Received(Ok(None)) => {
                return Verdict::Close("the switch closed the connection".to_owned());
            }
            Wake::Received(Err(error)) => return Verdict::Close(error.to_string()),
            Wake::Written(Err(error)) => return Verdict::Close(error),
            Wake::Written(Ok(written)) => {
                talk.turn.note_transfer(written.bytes);
                if !written.has_more {
                    return Verdict::Continue;
                }
                delivery.is_taking = true;
            }
            Wake::Delivered(delivered) => delivery = *delivered,
            Wake::Turn => delivery.has_turn = true,
            Wake::Orders(orders) => {
                let (xid, now) = (self.session.unused_xid(), Instant::now());
                let orders = orders.into_iter().filter(|(_, caller)| !caller.is_closed());
                let messages = orders.map(|(order, caller)| taps.begin(order, caller, xid, now));
                queue.extend(messages.filter(|it| !it.is_empty()).map(Outgoing::from));
                delivery.has_taps = taps.was_used();
            }
            Wake::Readers(readers) => {
                self.waiting.retain(|it| !it.is_closed());
                self.waiting.extend(readers);
                delivery.reads_record = true;
            }
            Wake::Leaving => {
                // A recording has no event for this, so it ends here.
                self.track = None;
                queue.extend(self.session.leave().map(Outgoing::from));
                return Verdict::Continue;
            }
            Wake::Traffic(requests) => {
                talk.asked.retain(|(_, reply)| !reply.is_closed());
                queue.extend(requests.iter().map(|(port, _)| port_request(*port).into()));
                talk.asked.extend(requests);
                return Verdict::Continue;
            }
            Wake::Chore => {
                let now = Instant::now();
                if taps.deadline().is_some_and(|at| at <= now) {
                    queue.push_back(taps.expire(now).into());
                }
                return Verdict::Continue;
            }
            Wake::Deadline => return self.handle(Event::Tick, queue).await,
        }
        self.deliver(delivery, queue).await
    }

    /// Passes a message to the counters, the taps or the session.
    async fn receive(&mut self, header: Header, bytes: Bytes, talk: &mut Conversation) -> Verdict {
        let Header { xid, length, .. } = header;
        // If a switch sends faster than this task reads, it would never wait, and others would.
        tokio::task::yield_now().await;
        talk.turn.note_transfer(length.into());
        if talk.counters.take_flows(xid, &bytes) {
            return Verdict::Continue;
        }
        if let Some(verdict) = self.handle_listing(xid, &bytes, &mut talk.queue).await {
            return verdict;
        }
        let decoded = Message::decode(&bytes).map(|(_, message)| message);
        let decoded = decoded.map_err(|error| error.to_string());
        let event = match talk.taps.take(xid, length.into(), decoded, Instant::now()) {
            None => return Verdict::Continue,
            Some(Err(error)) => Event::Garbled { xid, error },
            Some(Ok(message)) => match talk.counters.take(xid, &message) {
                None => Event::Received { xid, message },
                Some(counted) => {
                    self.pass_on(counted, &mut talk.asked).await;
                    return Verdict::Continue;
                }
            },
        };
        self.handle_message(event, Some(&bytes), &mut talk.queue)
            .await
    }

    /// Passes counters to the main loop, or to the queries that wait for them.
    async fn pass_on(&self, counted: Counted, asked: &mut TrafficRequests) {
        match counted {
            Counted::Incomplete => {}
            Counted::Round(counters, requests) => {
                let report = Report::Counters(counters, requests);
                self.reporter.report(report).await;
            }
            Counted::Port(port, traffic) => {
                for (_, reply) in asked.extract_if(.., |(wanted, _)| *wanted == port) {
                    let _caller_is_gone = reply.send(traffic);
                }
            }
        }
    }
}

const QUEUE_MAX: usize = 1024;
