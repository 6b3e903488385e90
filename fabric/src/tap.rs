//! A tap on an interface: receives every frame that enters or leaves it, and sends arbitrary
//! frames.
//!
//! It is a packet socket (packet(7)), created in the interface's network namespace and usable from
//! any thread.

use std::{
    io,
    os::fd::{AsRawFd, OwnedFd},
    time::Duration,
};

use nix::{
    ifaddrs::getifaddrs,
    sys::socket::{
        AddressFamily, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, bind, recvfrom, send,
        setsockopt, socket, sockopt::RcvBuf,
    },
};
use tokio::{
    io::Interest,
    net::UdpSocket,
    time::{Instant, timeout_at},
};
use weft_cni::netns::Netns;

/// Direction of a frame, as seen from the interface's network namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Received.
    In,
    /// Sent.
    Out,
}

/// A captured frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// Direction.
    pub direction: Direction,
    /// The frame, from its Ethernet header on.
    pub bytes: Vec<u8>,
}

/// A tap on an interface.
#[derive(Debug)]
pub struct Tap {
    /// tokio has no type for packet sockets. `UdpSocket` works, since it only needs a datagram
    /// socket.
    socket: UdpSocket,
    interface: usize,
}

impl Tap {
    /// Opens a tap. It captures frames from now on. Needs a tokio runtime.
    ///
    /// # Errors
    /// If there is no such interface.
    pub fn open(netns: &Netns, interface: &str) -> io::Result<Tap> {
        let (socket, interface) = netns.run(|| open(interface)).and_then(|result| result)?;
        Ok(Tap {
            socket: UdpSocket::from_std(socket.into())?,
            interface,
        })
    }

    /// Sends a frame unchanged.
    ///
    /// # Errors
    /// The kernel's error, for example if the interface is down or the frame exceeds its MTU.
    pub async fn send(&self, frame: &[u8]) -> io::Result<()> {
        let send = || {
            let sent = send(self.socket.as_raw_fd(), frame, MsgFlags::empty());
            sent.map(drop).map_err(io::Error::from)
        };
        self.socket.async_io(Interest::WRITABLE, send).await
    }

    /// Waits for the next frame.
    ///
    /// # Errors
    /// If the interface no longer exists.
    pub async fn next(&self) -> io::Result<Frame> {
        let mut buffer = vec![0; FRAME_MAX];
        loop {
            let receive = || self.receive_into(&mut buffer);
            if let Some(frame) = self.socket.async_io(Interest::READABLE, receive).await? {
                return Ok(frame);
            }
        }
    }

    /// Returns the captured frames that were not read yet, without waiting.
    ///
    /// # Errors
    /// If the interface no longer exists.
    pub fn pending(&self) -> io::Result<Vec<Frame>> {
        let mut buffer = vec![0; FRAME_MAX];
        let mut frames = Vec::new();
        loop {
            match self.receive_into(&mut buffer) {
                Ok(frame) => frames.extend(frame),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(frames),
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits until a received frame satisfies `is_wanted`. Returns `None` after `time`.
    pub async fn receive(
        &self,
        time: Duration,
        mut is_wanted: impl FnMut(&[u8]) -> bool,
    ) -> Option<Vec<u8>> {
        let deadline = Instant::now() + time;
        loop {
            let frame = timeout_at(deadline, self.next()).await.ok()?.ok()?;
            if frame.direction == Direction::In && is_wanted(&frame.bytes) {
                return Some(frame.bytes);
            }
        }
    }

    /// Reads a frame. Returns `None` for a frame of another interface, which can arrive before the
    /// socket is bound.
    fn receive_into(&self, buffer: &mut [u8]) -> io::Result<Option<Frame>> {
        let (length, from) = recvfrom::<LinkAddr>(self.socket.as_raw_fd(), buffer)?;
        let from = from.filter(|from| from.ifindex() == self.interface);
        Ok(from.map(|from| Frame {
            direction: if from.pkttype() == PACKET_OUTGOING {
                Direction::Out
            } else {
                Direction::In
            },
            bytes: buffer[..length].to_vec(),
        }))
    }
}

/// Opens the socket in the calling thread's network namespace, and returns it with the index of the
/// interface.
fn open(interface: &str) -> io::Result<(OwnedFd, usize)> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let socket = socket(
        AddressFamily::Packet,
        SockType::Raw,
        flags,
        SockProtocol::EthAll,
    )?;
    setsockopt(&socket, RcvBuf, &RECEIVE_BUFFER)?;
    // `getifaddrs` returns the link-layer address that `bind` takes.
    let address = getifaddrs()?
        .filter(|found| found.interface_name == interface)
        .find_map(|found| found.address?.as_link_addr().copied())
        .ok_or_else(|| {
            io::Error::new(io::ErrorKind::NotFound, format!("no interface {interface}"))
        })?;
    bind(socket.as_raw_fd(), &address)?;
    Ok((socket, address.ifindex()))
}

const FRAME_MAX: usize = 70_000;
const RECEIVE_BUFFER: usize = 4 << 20;
/// `linux/if_packet.h`.
const PACKET_OUTGOING: u8 = 4;
