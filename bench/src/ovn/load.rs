//! TCP clients and a server that load a datapath: short connections, round trips and bulk data.
//!
//! They use blocking sockets and threads, so that nearly all processor time is the kernel's and
//! the switch's, whether this program is optimised or not. The first byte of a connection tells the
//! server what to do.
//!
//! Must not: know what carries the packets.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::socket::{setsockopt, sockopt};

use crate::report::percentile;

/// Serves a port of the calling thread's network namespace until the process ends.
pub(crate) fn serve(port: u16) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
    for _ in 0..CLIENTS {
        let listener = listener.try_clone()?;
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // The client counts failures.
                let _ = reply(&stream);
            }
        });
    }
    Ok(())
}

fn reply(mut stream: &TcpStream) -> io::Result<()> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut byte = [0];
    stream.read_exact(&mut byte)?;
    match byte {
        ECHO => loop {
            stream.write_all(&byte)?;
            stream.read_exact(&mut byte)?;
        },
        DISCARD => {
            stream.set_read_timeout(None)?;
            let mut block = vec![0; BLOCK];
            while stream.read(&mut block)? > 0 {}
            Ok(())
        }
        _ => stream.write_all(&byte),
    }
}

/// Opens connections for a time, [`CLIENTS`] at once. Returns how many were answered, and how many
/// were not.
pub(crate) fn connections(server: SocketAddr, time: Duration) -> (u32, u32) {
    let begin = Instant::now();
    let client = || {
        let (mut answered, mut lost) = (0, 0);
        while begin.elapsed() < time {
            match exchange(server) {
                Ok(()) => answered += 1,
                Err(_) => lost += 1,
            }
        }
        (answered, lost)
    };
    thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS).map(|_| scope.spawn(client)).collect();
        let counts = clients.into_iter().flat_map(|client| client.join());
        counts.fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1))
    })
}

/// Connects, sends a byte and reads one. Each step may take a second.
pub(crate) fn exchange(server: SocketAddr) -> io::Result<()> {
    let mut stream = open(server, ONCE)?;
    stream.read_exact(&mut [0])?;
    // A reset leaves no connection behind that would occupy the client's port.
    let at_once = nix::libc::linger {
        l_onoff: 1,
        l_linger: 0,
    };
    Ok(setsockopt(&stream, sockopt::Linger, &at_once)?)
}

/// Returns the median time of one byte to the server and back, on an open connection.
pub(crate) fn round_trip(server: SocketAddr, time: Duration) -> io::Result<Duration> {
    let mut stream = open(server, ECHO)?;
    stream.read_exact(&mut [0])?;
    let (begin, mut times) = (Instant::now(), Vec::new());
    while begin.elapsed() < time {
        let sent = Instant::now();
        stream.write_all(&ECHO)?;
        stream.read_exact(&mut [0])?;
        times.push(sent.elapsed());
    }
    times.sort_unstable();
    Ok(percentile(&times, 50))
}

/// Returns the bits per second that one connection carries to the server.
pub(crate) fn throughput(server: SocketAddr, time: Duration) -> io::Result<f64> {
    let mut stream = open(server, DISCARD)?;
    let (begin, block, mut sent) = (Instant::now(), vec![0; BLOCK], 0);
    while begin.elapsed() < time {
        stream.write_all(&block)?;
        sent += BLOCK;
    }
    // The server closes the connection when it has read everything.
    stream.shutdown(Shutdown::Write)?;
    stream.set_read_timeout(Some(TIMEOUT * 30))?;
    stream.read_to_end(&mut Vec::new())?;
    Ok(sent as f64 * 8.0 / begin.elapsed().as_secs_f64())
}

fn open(server: SocketAddr, request: [u8; 1]) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&server, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&request)?;
    Ok(stream)
}

/// Number of connections at a time.
pub(super) const CLIENTS: usize = 16;
/// Requests: reply once and close, reply to each byte, or read until the client closes.
const ONCE: [u8; 1] = *b"o";
const ECHO: [u8; 1] = *b"e";
const DISCARD: [u8; 1] = *b"d";
const BLOCK: usize = 128 * 1024;
/// TCP repeats a lost SYN after this time, so such a connection counts as unanswered.
const TIMEOUT: Duration = Duration::from_secs(1);
