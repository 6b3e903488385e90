//! The state machine of one BGP connection (RFC 4271 §8), from the speaker's OPEN to its end.
//!
//! ```text
//! OpenSent ──OPEN──▶ OpenConfirm ──KEEPALIVE──▶ Established
//! ```
//!
//! A method that returns an error has ended the session, and the error is the reason for operators.
//! The caller then sends the rest of [`Session::output`] and closes the connection.
//!
//! The *terms* are the result of both OPEN messages (`wire/open.rs`). The `Table` has the routes to
//! announce, and builds the UPDATE messages (`table.rs`).
//!
//! Invariant: with graceful restart, a session that ends for silence sends no NOTIFICATION, because
//! that would make the peer drop the routes.
//!
//! Must not: do IO, or read the clock.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use netgauze_bgp_pkt::BgpMessage;
use netgauze_bgp_pkt::notification::{
    BgpNotificationMessage as Notification, CeaseError, FiniteStateMachineError,
    HoldTimerExpiredError,
};

use crate::peer::Peer;
use crate::table::Table;
use crate::wire::open::{self, Terms};
use crate::wire::{self, Family, Fault, Received};

/// See the [module](self).
#[derive(Debug)]
pub struct Session {
    peer: Peer,
    router_id: Ipv4Addr,
    state: State,
    /// The beginning of an incomplete message.
    input: BytesMut,
    output: Vec<u8>,
    /// Number of bytes of `output` that the connection has taken.
    written: usize,
    last_received: Instant,
    /// When the connection last took bytes, or an empty `output` was filled.
    last_progress: Instant,
    /// True once the table has started to send its routes to this session.
    is_exporting: bool,
    /// Families that the peer has asked for since the last [`Session::fill`].
    refresh: BTreeSet<Family>,
    received: u64,
}

#[derive(Debug)]
enum State {
    OpenSent,
    OpenConfirm(Terms),
    Established(Terms),
}

impl Session {
    /// Begins a session on a connection from `local`. `is_first` is true until the process has had
    /// a session with this peer.
    #[must_use]
    pub fn new(peer: &Peer, local: IpAddr, is_first: bool, now: Instant) -> Session {
        let router_id = open::router_id(peer, local);
        let mut output = Vec::new();
        let open = open::offer(peer, router_id, is_first);
        wire::encode(&BgpMessage::Open(open), &mut output);
        Session {
            peer: peer.clone(),
            router_id,
            state: State::OpenSent,
            input: BytesMut::new(),
            output,
            written: 0,
            last_received: now,
            last_progress: now,
            is_exporting: false,
            refresh: BTreeSet::new(),
            received: 0,
        }
    }

    /// Takes bytes from the peer.
    ///
    /// # Errors
    /// If the peer ends the session or breaks the protocol.
    pub fn receive(&mut self, bytes: &[u8], now: Instant) -> Result<(), String> {
        self.input.extend_from_slice(bytes);
        loop {
            let has_asn4 = self.agreed().is_some_and(|terms| terms.has_asn4);
            let result = match wire::decode(&mut self.input, has_asn4) {
                Ok(None) => return Ok(()),
                Ok(Some(Received::Notification(reason))) => return Err(reason),
                Ok(Some(message)) => self.step(message),
                Err(fault) => Err(fault),
            };
            if let Err(fault) = result {
                self.notify(fault.notification);
                return Err(fault.problem);
            }
            self.last_received = now;
        }
    }

    /// Adds the next UPDATE messages to the output, if that is empty.
    pub fn fill(&mut self, table: &mut Table, now: Instant) {
        let State::Established(terms) = &self.state else {
            return;
        };
        if !std::mem::replace(&mut self.is_exporting, true) {
            table.start(terms.clone());
        }
        for family in std::mem::take(&mut self.refresh) {
            table.refresh(family);
        }
        if self.output.is_empty() {
            table.write(&mut self.output);
            if !self.output.is_empty() {
                self.last_progress = now;
            }
        }
    }

    /// Returns the bytes that wait for the connection.
    #[must_use]
    pub fn output(&self) -> &[u8] {
        self.output.get(self.written..).unwrap_or_default()
    }

    /// Notes that the connection has taken this many bytes of the output.
    pub fn consume(&mut self, count: usize, now: Instant) {
        self.written += count;
        self.last_progress = now;
        if self.written >= self.output.len() {
            self.output.clear();
            self.written = 0;
        }
    }

    /// Returns when [`Session::tick`] is due. `None` means never.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let all = [self.silent_at(), self.stuck_at(), self.keepalive_at()];
        all.into_iter().flatten().min()
    }

    /// Runs the timers.
    ///
    /// # Errors
    /// If the peer has stopped sending or reading.
    pub fn tick(&mut self, now: Instant) -> Result<(), String> {
        let is_due = |time: Option<Instant>| time.is_some_and(|time| time <= now);
        let seconds = self.hold_time().unwrap_or_default().as_secs();
        if is_due(self.silent_at()) {
            let error = HoldTimerExpiredError::Unspecific {
                sub_code: 0,
                value: Box::default(),
            };
            self.notify_unless_graceful(Notification::HoldTimerExpiredError(error));
            return Err(match self.state {
                State::OpenSent => format!(
                    "the peer accepted the connection but sent no OPEN for {seconds} s; check its address and port"
                ),
                _ => format!("the peer sent nothing for {seconds} s; check it and the network"),
            });
        }
        if is_due(self.stuck_at()) {
            let seconds = 2 * seconds;
            return Err(format!(
                "the peer read nothing for {seconds} s; check the router's load"
            ));
        }
        if is_due(self.keepalive_at()) {
            wire::encode(&BgpMessage::KeepAlive, &mut self.output);
            self.last_progress = now;
        }
        Ok(())
    }

    /// Ends the session so that the peer drops the routes at once.
    pub(crate) fn end_for_good(&mut self) {
        // With RFC 8538, the peer keeps the routes after any NOTIFICATION but a hard reset.
        let is_graceful = self.agreed().is_some_and(|it| it.has_graceful_notification);
        let (cease, deconfigured) = (6, 3);
        self.notify(Notification::CeaseError(if is_graceful {
            let value = [cease, deconfigured].into();
            CeaseError::HardReset { value }
        } else {
            let value = Box::default();
            CeaseError::PeerDeConfigured { value }
        }));
    }

    /// Ends the session because one with other settings follows.
    pub(crate) fn end_for_new_settings(&mut self) {
        let value = Box::default();
        let error = CeaseError::OtherConfigurationChange { value };
        self.notify_unless_graceful(Notification::CeaseError(error));
    }

    /// Ends the session because BFD has failed.
    pub(crate) fn end_for_bfd(&mut self) {
        let value = Box::default();
        self.notify_unless_graceful(Notification::CeaseError(CeaseError::BfdDown { value }));
    }

    /// Returns the terms if the session is established.
    pub(crate) fn established(&self) -> Option<&Terms> {
        match &self.state {
            State::Established(terms) => Some(terms),
            _ => None,
        }
    }

    /// Returns the number of prefixes that the peer has announced.
    pub(crate) fn received(&self) -> u64 {
        self.received
    }

    fn step(&mut self, message: Received) -> Result<(), Fault> {
        match (&self.state, message) {
            (State::OpenSent, Received::Open(open)) => {
                self.state = State::OpenConfirm(open::agree(&self.peer, self.router_id, &open)?);
                wire::encode(&BgpMessage::KeepAlive, &mut self.output);
            }
            (State::OpenConfirm(terms), Received::Keepalive) => {
                self.state = State::Established(terms.clone());
            }
            (State::Established(_), Received::Keepalive) => {}
            (State::Established(_), Received::Update(count)) => self.received += count as u64,
            (State::Established(_), Received::Refresh(family)) => self.refresh.extend(family),
            (state, _) => return Err(out_of_order(state)),
        }
        Ok(())
    }

    fn notify(&mut self, notification: Notification) {
        wire::encode(&BgpMessage::Notification(notification), &mut self.output);
    }

    fn notify_unless_graceful(&mut self, notification: Notification) {
        // Before its OPEN, the peer may still hold the routes of an earlier session.
        let is_offered = self.peer.restart_time.is_some();
        if !(self.agreed()).map_or(is_offered, |terms| terms.has_graceful_restart) {
            self.notify(notification);
        }
    }

    fn agreed(&self) -> Option<&Terms> {
        match &self.state {
            State::OpenSent => None,
            State::OpenConfirm(terms) | State::Established(terms) => Some(terms),
        }
    }

    /// Returns how long the peer may be silent. `None` means for ever.
    fn hold_time(&self) -> Option<Duration> {
        let opening = |time| match time {
            Duration::ZERO => LONGEST_OPENING,
            time => Ord::clamp(time, Duration::from_secs(3), LONGEST_OPENING),
        };
        match &self.state {
            State::OpenSent => Some(opening(self.peer.hold_time)),
            State::OpenConfirm(terms) => Some(opening(terms.hold_time)),
            State::Established(terms) => Some(terms.hold_time).filter(|time| !time.is_zero()),
        }
    }

    fn silent_at(&self) -> Option<Instant> {
        Some(self.last_received + self.hold_time()?)
    }

    /// The send hold timer (RFC 9687): a peer that does not read would keep outdated routes.
    fn stuck_at(&self) -> Option<Instant> {
        let time = self.hold_time().filter(|_| !self.output.is_empty())?;
        Some(self.last_progress + 2 * time)
    }

    fn keepalive_at(&self) -> Option<Instant> {
        let third = self.agreed()?.hold_time / 3;
        let time = self.peer.keepalive_time.unwrap_or(third).min(third);
        let is_needed = self.output.is_empty() && !third.is_zero();
        is_needed.then(|| self.last_progress + time.max(Duration::from_secs(1)))
    }
}

fn out_of_order(state: &State) -> Fault {
    use FiniteStateMachineError as Error;
    let value = Box::default();
    let error = match state {
        State::OpenSent => Error::ReceiveUnexpectedMessageInOpenSentState { value },
        State::OpenConfirm(_) => Error::ReceiveUnexpectedMessageInOpenConfirmState { value },
        State::Established(_) => Error::ReceiveUnexpectedMessageInEstablishedState { value },
    };
    Fault {
        notification: Notification::FiniteStateMachineError(error),
        problem: "the peer sent a message out of order; see the router's log".to_owned(),
    }
}

/// Longest wait for the peer's OPEN, and for its first KEEPALIVE.
const LONGEST_OPENING: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests;
