//! Lets only one replica of a host speak BGP.
//!
//! Replicas on one host have the same address. A router takes the second connection for a restart
//! of the first, so they would end each other's sessions for ever. They share the host's network
//! namespace and no file system, so the lock is the name of an abstract unix socket.
//!
//! A hung process keeps its sockets. So the owner also accepts and closes connections at a second
//! name. While it does not, another replica speaks as its *substitute*.

use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use tokio::io::AsyncReadExt as _;
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

/// The right to speak on this host. It ends with this value, or with the process.
#[derive(Debug)]
pub(super) struct Place {
    name: String,
    is_substitute: bool,
    /// `None` if the kernel has refused the lock. The replica then speaks without it.
    _socket: Option<UnixDatagram>,
}

impl Place {
    /// Returns `None` if another process has the place with this name, and reacts within `silence`.
    pub(super) async fn take(name: &str, silence: Duration) -> Option<Place> {
        match Self::lock(name, false) {
            None if is_hung(name, silence).await => Self::lock(name, true),
            own => own,
        }
    }

    /// Shows other replicas that this one runs. Returns if it is a substitute, and the owner runs
    /// again.
    pub(super) async fn keep(&mut self) {
        while self.is_substitute {
            let is_hung = is_hung(&self.name, SILENCE_MAX).await;
            match Self::lock(&self.name, false) {
                Some(own) => *self = own,
                None if is_hung => sleep(RETRY).await,
                None => return,
            }
        }
        loop {
            if let Ok(listener) = UnixListener::bind(format!("\0{}-alive", self.name)) {
                while listener.accept().await.is_ok() {}
            }
            sleep(RETRY).await;
        }
    }

    fn lock(name: &str, is_substitute: bool) -> Option<Place> {
        let suffix = if is_substitute { "-substitute" } else { "" };
        let address = SocketAddr::from_abstract_name(format!("{name}{suffix}"));
        let socket = match address.and_then(|it| UnixDatagram::bind_addr(&it)) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return None,
            socket => socket.inspect_err(|error| {
                tracing::warn!(%error, "cannot tell whether another replica here speaks BGP");
            }),
        };
        Some(Place {
            name: name.to_owned(),
            is_substitute,
            _socket: socket.ok(),
        })
    }
}

/// An owner of an earlier version does not listen, and counts as running.
async fn is_hung(name: &str, silence: Duration) -> bool {
    match UnixStream::connect(format!("\0{name}-alive")).await {
        Ok(mut stream) => timeout(silence, stream.read_u8()).await.is_err(),
        // Its queue of connections is full.
        Err(error) => error.kind() == io::ErrorKind::WouldBlock,
    }
}

/// Returns the time without a reaction after which the owner of sessions with these hold times
/// counts as hung. A router drops the routes two thirds of a hold time after the hang, or later.
pub(super) fn silence(hold_times: impl Iterator<Item = Duration>) -> Duration {
    let thirds = hold_times
        .filter(|it| !it.is_zero())
        .filter_map(|it| it.checked_div(3));
    thirds.fold(SILENCE_MAX, Duration::min)
}

const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Time between two attempts to take over from another replica on this host.
pub(super) const RETRY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_substitute_speaks_before_the_shortest_hold_time_ends() {
        for (hold_times, seconds) in [([90, 0], 10), ([90, 9], 3)] {
            let found = silence(hold_times.into_iter().map(Duration::from_secs));
            assert_eq!(found.as_secs(), seconds);
        }
    }

    #[tokio::test]
    async fn a_place_has_one_owner_and_is_free_when_that_has_gone() {
        let name = format!("weft-bgp-test-{}", std::process::id());
        let first = Place::take(&name, RETRY).await;
        assert!(first.is_some() && Place::take(&name, RETRY).await.is_none());
        drop(first);
        assert!(Place::take(&name, RETRY).await.is_some());
    }

    #[tokio::test]
    async fn one_substitute_has_the_place_for_as_long_as_the_owner_hangs() {
        let name = format!("weft-bgp-hung-{}", std::process::id());
        let mut owner = Place::take(&name, RETRY).await.unwrap();
        let mut running = std::pin::pin!(owner.keep());
        tokio::select! {
            biased;
            () = &mut running => unreachable!(),
            other = Place::take(&name, RETRY) => assert!(other.is_none()),
        }
        let mut substitute = Place::take(&name, RETRY).await.unwrap();
        assert!(Place::take(&name, RETRY).await.is_none());
        tokio::select! {
            () = running => unreachable!(),
            ended = timeout(RETRY * 60, substitute.keep()) => ended.unwrap(),
        }
    }
}
