//! Requests over a blocking netlink socket, for the families that no library of weft speaks.
//!
//! Source: `linux/netlink.h`.

use std::{
    io,
    os::fd::{AsRawFd, OwnedFd},
};

use nix::sys::{
    socket::{
        AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, connect, recv,
        send, setsockopt, socket, sockopt::ReceiveTimeout,
    },
    time::TimeVal,
};

/// A socket in the network namespace of the thread that has opened it.
pub(crate) struct Socket(OwnedFd);

impl Socket {
    pub(crate) fn open(protocol: SockProtocol) -> io::Result<Socket> {
        let (family, flags) = (AddressFamily::Netlink, SockFlag::SOCK_CLOEXEC);
        let socket = socket(family, SockType::Raw, flags, protocol)?;
        setsockopt(&socket, ReceiveTimeout, &TimeVal::new(TIMEOUT_SECONDS, 0))?;
        connect(socket.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
        Ok(Socket(socket))
    }

    /// Sends a request, and passes the body of each answer to `take`. `body` begins with the
    /// family's own header, as each answer does.
    pub(crate) fn request(
        &self,
        command: (u16, u16),
        body: ([u8; 4], &[u8]),
        take: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        self.send(&message(command, body)?)?;
        self.receive(take)
    }

    /// Sends [`message`]s, which the kernel executes in one system call. Each needs a
    /// [`Socket::receive`].
    pub(crate) fn send(&self, messages: &[u8]) -> io::Result<()> {
        send(self.0.as_raw_fd(), messages, MsgFlags::empty())?;
        Ok(())
    }

    /// Returns the result of the oldest open request, and passes its answers to `take`.
    pub(crate) fn receive(&self, mut take: impl FnMut(&[u8])) -> io::Result<()> {
        let mut buffer = vec![0; ANSWER_MAX];
        loop {
            let received = recv(self.0.as_raw_fd(), &mut buffer, MsgFlags::empty())?;
            let mut rest = buffer.get(..received).unwrap_or_default();
            while let Some((kind, body, next)) = next_message(rest) {
                if kind == ERROR || kind == DONE {
                    return match body.first_chunk().copied().map_or(0, i32::from_ne_bytes) {
                        0 => Ok(()),
                        code => Err(io::Error::from_raw_os_error(code.saturating_neg())),
                    };
                }
                take(body);
                rest = next;
            }
        }
    }
}

/// Encodes a request.
pub(crate) fn message(
    (kind, flags): (u16, u16),
    (header, attributes): ([u8; 4], &[u8]),
) -> io::Result<Vec<u8>> {
    let length = u32::try_from(attributes.len().saturating_add(HEADER + 4))
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "netlink request too long"))?;
    let mut message = Vec::from(length.to_ne_bytes());
    message.extend(kind.to_ne_bytes());
    message.extend((flags | REQUEST).to_ne_bytes());
    // Sequence and port are not needed, because the kernel answers in order.
    message.extend([0; 8]);
    message.extend(header);
    message.extend(attributes);
    Ok(message)
}

/// Returns the type and the body of the first message, and the bytes of all later ones.
pub(crate) fn next_message(bytes: &[u8]) -> Option<(u16, &[u8], &[u8])> {
    let length = usize::try_from(u32::from_ne_bytes(*bytes.first_chunk()?)).ok()?;
    let body = bytes.get(HEADER..length)?;
    let rest = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    Some((
        u16::from_ne_bytes(*bytes.get(4..)?.first_chunk()?),
        body,
        rest,
    ))
}

/// Flag: the kernel ends its answers with an acknowledgement.
pub(crate) const ACK: u16 = 0x4;
/// Flags: the kernel lists all objects.
pub(crate) const DUMP: u16 = 0x300;
/// Flags: the kernel creates the object, unless it exists.
pub(crate) const CREATE: u16 = 0x600;

const REQUEST: u16 = 0x1;
const ERROR: u16 = 2;
const DONE: u16 = 3;
const HEADER: usize = 16;
const ANSWER_MAX: usize = 64 * 1024;
const TIMEOUT_SECONDS: i64 = 5;
