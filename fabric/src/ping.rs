//! Echo requests of a pod, each with a token that no other packet carries.
//!
//! ```text
//! Pinger ─owns─▶ a task per family: raw ICMP socket ─▶ replies by token ─▶ the caller that waits
//! ```

use std::{
    collections::HashMap,
    fmt, io,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::{net::UdpSocket, sync::oneshot, task::JoinSet};
use uuid::Uuid;
use weft_cni::netns::Netns;

/// Address family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// IPv4.
    Ipv4,
    /// IPv6.
    Ipv6,
}

impl Family {
    /// Both families.
    pub const ALL: [Family; 2] = [Family::Ipv4, Family::Ipv6];

    /// Returns the family of an address.
    #[must_use]
    pub fn of(address: IpAddr) -> Family {
        if address.is_ipv4() {
            Family::Ipv4
        } else {
            Family::Ipv6
        }
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Family::Ipv4 => "ipv4",
            Family::Ipv6 => "ipv6",
        })
    }
}

/// Random number in the payload of an echo request, which identifies the request and its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Token(Uuid);

impl Token {
    /// A new random token.
    pub(crate) fn new() -> Token {
        Token(Uuid::new_v4())
    }
}

/// Returns the token, if the frame is an echo request of a probe.
pub(crate) fn echo_request_token(frame: &[u8]) -> Option<Token> {
    let packet = frame.get(14..)?;
    match (frame.get(12..14)?, packet.first()? >> 4) {
        ([0x08, 0x00], 4) if *packet.get(9)? == 1 => {
            let message = packet.get(usize::from(packet.first()? & 0xf) * 4..)?;
            token_of(message, ECHO_REQUEST_V4)
        }
        ([0x86, 0xdd], 6) if *packet.get(6)? == 58 => token_of(packet.get(40..)?, ECHO_REQUEST_V6),
        _ => None,
    }
}

/// Returns the token, if the ICMP message has this type and is from a probe.
fn token_of(message: &[u8], kind: u8) -> Option<Token> {
    let payload = message.get(8..)?;
    let bytes = payload.strip_prefix(MAGIC)?.get(..16)?;
    (*message.first()? == kind).then_some(Token(Uuid::from_slice(bytes).ok()?))
}

/// Sends echo requests from a network namespace and gives each reply to the caller that waits for
/// it.
#[derive(Debug)]
pub(crate) struct Pinger {
    v4: Option<Arc<UdpSocket>>,
    v6: Option<Arc<UdpSocket>>,
    waiting: Arc<Waiting>,
    _tasks: JoinSet<()>,
}

/// Callers that wait for a reply, by token. An entry ends with its reply or with its caller.
type Waiting = Mutex<HashMap<Token, oneshot::Sender<Instant>>>;

impl Pinger {
    /// Opens raw sockets in a network namespace. The IPv6 socket is optional, because the kernel
    /// may lack IPv6.
    pub(crate) fn open(netns: &Netns) -> io::Result<Pinger> {
        let (v4, v6) = netns.run(|| {
            (
                Socket::new(
                    Domain::IPV4,
                    Type::RAW.nonblocking(),
                    Some(Protocol::ICMPV4),
                ),
                Socket::new(
                    Domain::IPV6,
                    Type::RAW.nonblocking(),
                    Some(Protocol::ICMPV6),
                ),
            )
        })?;
        let mut pinger = Pinger {
            // tokio has no type for raw sockets. `UdpSocket` works, since it only needs a datagram
            // socket.
            v4: Some(Arc::new(UdpSocket::from_std(v4?.into())?)),
            v6: v6
                .ok()
                .map(|socket| UdpSocket::from_std(socket.into()))
                .transpose()?
                .map(Arc::new),
            waiting: Arc::default(),
            _tasks: JoinSet::new(),
        };
        for (socket, family) in [(&pinger.v4, Family::Ipv4), (&pinger.v6, Family::Ipv6)] {
            if let Some(socket) = socket {
                pinger._tasks.spawn(take_replies(
                    Arc::clone(socket),
                    family,
                    Arc::clone(&pinger.waiting),
                ));
            }
        }
        Ok(pinger)
    }

    /// Sends one echo request and waits for its reply. Returns `None` if the request cannot be
    /// sent.
    pub(crate) async fn ping(&self, address: IpAddr, token: Token) -> Option<Duration> {
        let (socket, kind) = match Family::of(address) {
            Family::Ipv4 => (self.v4.as_ref()?, ECHO_REQUEST_V4),
            Family::Ipv6 => (self.v6.as_ref()?, ECHO_REQUEST_V6),
        };
        let (sender, reply) = oneshot::channel();
        let _entry = Entry::new(&self.waiting, token, sender);
        let message = echo_request(kind, token);
        let started = Instant::now();
        socket
            .send_to(&message, SocketAddr::new(address, 0))
            .await
            .ok()?;
        Some(reply.await.ok()?.duration_since(started))
    }
}

/// Removes the entry of a caller, also if the caller is cancelled.
struct Entry<'a> {
    waiting: &'a Waiting,
    token: Token,
}

impl<'a> Entry<'a> {
    fn new(waiting: &'a Waiting, token: Token, sender: oneshot::Sender<Instant>) -> Entry<'a> {
        waiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(token, sender);
        Entry { waiting, token }
    }
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        self.waiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&self.token);
    }
}

async fn take_replies(socket: Arc<UdpSocket>, family: Family, waiting: Arc<Waiting>) {
    let mut buffer = vec![0; 2048];
    loop {
        // An error such as "unreachable" belongs to an earlier request.
        let Ok(length) = socket.recv(&mut buffer).await else {
            continue;
        };
        let now = Instant::now();
        let packet = &buffer[..length];
        // A raw IPv4 socket returns the IP header too; an IPv6 socket does not.
        let token = match family {
            Family::Ipv4 => packet
                .first()
                .and_then(|first| packet.get(usize::from(first & 0xf) * 4..))
                .and_then(|message| token_of(message, ECHO_REPLY_V4)),
            Family::Ipv6 => token_of(packet, ECHO_REPLY_V6),
        };
        let sender = token.and_then(|token| {
            waiting
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .remove(&token)
        });
        if let Some(sender) = sender {
            let _ = sender.send(now);
        }
    }
}

/// Builds an echo request. The kernel computes the checksum of ICMPv6, but not that of ICMP.
fn echo_request(kind: u8, token: Token) -> Vec<u8> {
    let mut message = vec![kind, 0, 0, 0, 0x77, 0x66, 0, 1];
    message.extend(MAGIC);
    message.extend(token.0.as_bytes());
    if kind == ECHO_REQUEST_V4 {
        let checksum = internet_checksum(&message);
        message[2..4].copy_from_slice(&checksum.to_be_bytes());
    }
    message
}

/// Internet checksum (RFC 1071).
fn internet_checksum(bytes: &[u8]) -> u16 {
    let mut sum = bytes.chunks(2).fold(0u32, |sum, pair| {
        sum + u32::from(u16::from_be_bytes([
            pair[0],
            pair.get(1).copied().unwrap_or(0),
        ]))
    });
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !u16::try_from(sum).unwrap_or(0)
}

const MAGIC: &[u8] = b"weft probe ";
const ECHO_REQUEST_V4: u8 = 8;
const ECHO_REPLY_V4: u8 = 0;
const ECHO_REQUEST_V6: u8 = 128;
const ECHO_REPLY_V6: u8 = 129;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_of_an_echo_request_is_found_in_its_frame_and_nowhere_else() {
        let token = Token(Uuid::new_v4());
        let mut v4 = vec![0; 12];
        v4.extend([
            0x08, 0x00, 0x45, 0, 0, 0, 0, 0, 0, 0, 64, 1, 0, 0, 10, 0, 0, 1, 10, 0, 0, 2,
        ]);
        v4.extend(echo_request(ECHO_REQUEST_V4, token));
        assert_eq!(echo_request_token(&v4), Some(token));
        let mut v6 = vec![0; 12];
        v6.extend([0x86, 0xdd, 0x60, 0, 0, 0, 0, 0, 58, 64]);
        v6.extend([0; 32]);
        v6.extend(echo_request(ECHO_REQUEST_V6, token));
        assert_eq!(echo_request_token(&v6), Some(token));
        let mut reply = v4.clone();
        reply[34] = ECHO_REPLY_V4;
        assert_eq!(echo_request_token(&reply), None);
        for end in 0..v4.len() {
            assert_eq!(echo_request_token(&v4[..end]), None);
        }
    }

    #[test]
    fn the_checksum_of_a_message_that_holds_it_is_zero() {
        let message = echo_request(ECHO_REQUEST_V4, Token(Uuid::nil()));
        assert_eq!(internet_checksum(&message), 0);
    }
}
