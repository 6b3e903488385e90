//! The state machine of one BFD session (RFC 5880 §6.8).
//!
//! A failure is a change from Up to Down, unless the peer has turned its side off (RFC 5882 §3.2).
//!
//! Must not: do IO, read the clock, or draw random numbers.

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use super::packet::{Packet, State};
use crate::peer::Bfd;

/// See the [module](self).
#[derive(Debug)]
pub struct BfdSession {
    settings: Bfd,
    discriminator: NonZeroU32,
    state: State,
    diagnostic: u8,
    /// The peer's last packet, and when the peer counts as silent. `None` once it does.
    remote: Option<(Packet, Instant)>,
    /// When the last packet was sent, and the share of the interval after which the next is due.
    last_sent: (Instant, f64),
    /// True if a packet is due at once, because the state has changed.
    has_news: bool,
    /// True if the peer has yet to confirm a new interval.
    is_polling: bool,
    /// True if the peer has sent a Poll, which the next packet answers with the Final bit.
    owes_final: bool,
    failures: u64,
}

impl BfdSession {
    /// Begins a session. The discriminator should be random.
    #[must_use]
    pub fn new(settings: Bfd, discriminator: NonZeroU32, now: Instant) -> BfdSession {
        let limit = |time: Duration| time.clamp(SHORTEST, Duration::from_secs(3600));
        BfdSession {
            settings: Bfd {
                receive_interval: limit(settings.receive_interval),
                transmit_interval: limit(settings.transmit_interval),
                detect_multiplier: settings.detect_multiplier.max(1),
                ..settings
            },
            discriminator,
            state: State::Down,
            diagnostic: 0,
            remote: None,
            last_sent: (now, 0.0),
            has_news: false,
            is_polling: false,
            owes_final: false,
            failures: 0,
        }
    }

    /// Takes a datagram from the peer. Ignores it if it is malformed or for another session.
    pub fn receive(&mut self, bytes: &[u8], now: Instant) {
        let is_mine = |it: &Packet| [0, self.discriminator.get()].contains(&it.your_discriminator);
        let Some(packet) = Packet::decode(bytes).filter(is_mine) else {
            return;
        };
        let interval = packet.transmit_interval.max(self.settings.receive_interval);
        self.remote = Some((packet, now + interval * packet.multiplier.into()));
        self.is_polling &= !packet.is_final;
        self.owes_final |= packet.is_poll;
        match (self.state, packet.state) {
            (State::Init | State::Up, State::AdminDown) => self.enter(State::Down, PEER_IS_DOWN),
            (State::Down, State::Down) => self.enter(State::Init, self.diagnostic),
            (State::Down, State::Init) | (State::Init, State::Init | State::Up) => {
                self.enter(State::Up, 0);
            }
            (State::Up, State::Down) => {
                self.failures += 1;
                self.enter(State::Down, PEER_IS_DOWN);
            }
            _ => {}
        }
    }

    /// Runs the timers, and returns a datagram if one is due. `random` is from 0 to 1.
    pub fn tick(&mut self, now: Instant, random: f64) -> Option<Vec<u8>> {
        if self.silent_at().is_some_and(|time| time <= now) {
            self.remote = None;
            self.failures += u64::from(self.is_up());
            if self.state != State::Down {
                self.enter(State::Down, PEER_IS_SILENT);
            }
        }
        self.send_at().filter(|time| *time <= now)?;
        let packet = self.packet();
        // RFC 5880 §6.8.7: 75 to 90 % of the interval suits every multiplier.
        self.last_sent = (now, 0.75 + 0.15 * random.clamp(0.0, 1.0));
        (self.has_news, self.owes_final) = (false, false);
        Some(packet.encode())
    }

    /// Returns when [`BfdSession::tick`] is due. `None` means not before the peer's next packet.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.silent_at().into_iter().chain(self.send_at()).min()
    }

    pub(super) fn is_up(&self) -> bool {
        self.state == State::Up
    }

    pub(super) fn failures(&self) -> u64 {
        self.failures
    }

    /// Turns the session off. Returns the datagram that reports this, if the peer is listening.
    pub(super) fn turn_off(&mut self) -> Option<Vec<u8>> {
        self.enter(State::AdminDown, TURNED_OFF);
        self.remote.map(|_| self.packet().encode())
    }

    fn enter(&mut self, state: State, diagnostic: u8) {
        (self.state, self.diagnostic, self.has_news) = (state, diagnostic, true);
        self.is_polling = self.is_up() && self.settings.transmit_interval < SLOW;
    }

    fn packet(&self) -> Packet {
        Packet {
            diagnostic: self.diagnostic,
            state: self.state,
            is_poll: self.is_polling && !self.owes_final,
            is_final: self.owes_final,
            is_demand: false,
            multiplier: self.settings.detect_multiplier,
            my_discriminator: self.discriminator.get(),
            your_discriminator: self.remote.map_or(0, |(it, _)| it.my_discriminator),
            transmit_interval: self.transmit_interval(),
            receive_interval: self.settings.receive_interval,
        }
    }

    fn transmit_interval(&self) -> Duration {
        match self.state {
            State::Up => self.settings.transmit_interval,
            _ => self.settings.transmit_interval.max(SLOW),
        }
    }

    fn silent_at(&self) -> Option<Instant> {
        self.remote.map(|(_, time)| time)
    }

    fn send_at(&self) -> Option<Instant> {
        let (last, share) = self.last_sent;
        let mut interval = self.transmit_interval();
        match self.remote {
            None if self.settings.is_passive => return None,
            _ if self.has_news || self.owes_final => return Some(last),
            None => {}
            Some((remote, _)) => {
                let are_both_up = self.is_up() && remote.state == State::Up;
                let is_on_demand = remote.is_demand && are_both_up && !self.is_polling;
                if remote.receive_interval.is_zero() || is_on_demand {
                    return None;
                }
                interval = interval.max(remote.receive_interval);
            }
        }
        Some(last + interval.mul_f64(share))
    }
}

const SHORTEST: Duration = Duration::from_millis(10);
/// Shortest interval of a session that is not up (RFC 5880 §6.8.3).
const SLOW: Duration = Duration::from_secs(1);
const PEER_IS_SILENT: u8 = 1;
const PEER_IS_DOWN: u8 = 3;
const TURNED_OFF: u8 = 7;

#[cfg(test)]
mod tests;
