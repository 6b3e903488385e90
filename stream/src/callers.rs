//! Peers that dial this process. They share one listener and are distinguished by the names in
//! their certificates.
//!
//! ```text
//! n1 ── ssl: ──▶ pssl:6640 ─ handshake ─▶ name in the certificate ─▶ the session that waits for n1 (Remote::Caller)
//! n2 ── ssl: ──▶    "                                              ─▶ no session waits within HOLD_MAX: closed and logged
//! ```
//!
//! Invariants:
//! - A connection goes only to a session that accepts the certificate: it waits for a name in it,
//!   or for any peer of the CA.
//! - A slow peer does not delay the others, nor does one that dials again and again.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;
use tracing::{debug, warn};

use crate::listen::Listener;
use crate::lock;
use crate::log_limit::LogLimit;
use crate::places::Places;
use crate::remote::Passive;
use crate::tls::{PeerName, Secured, Tls};
use crate::trouble::Trouble;

/// An open listener, and the sessions that wait for a peer there.
#[derive(Debug)]
pub(crate) struct Callers {
    shared: Arc<Shared>,
    listening: JoinHandle<()>,
}

#[derive(Debug, Default)]
struct Shared {
    waiters: Mutex<Vec<Waiter>>,
    waiter_added: Notify,
    /// Connections that no session has taken yet.
    held: Places,
    /// The last problem of each address that reached no session since. Addresses are written as
    /// `ssl:192.0.2.1`.
    troubles: Mutex<BTreeMap<String, Trouble>>,
}

/// A session that waits for a peer.
#[derive(Debug)]
struct Waiter {
    /// `None` accepts any certificate that the CA has signed.
    name: Option<PeerName>,
    sender: oneshot::Sender<Box<Secured>>,
}

impl Callers {
    /// Opens the listener, which accepts connections until this value is dropped.
    pub(crate) async fn listen(passive: &Passive, tls: Tls) -> io::Result<Callers> {
        let listener = Listener::bind(passive, Some(tls)).await;
        let unbound = |error| io::Error::other(format!("cannot listen on {passive}: {error}"));
        let listener = listener.map_err(unbound)?;
        let shared = Arc::<Shared>::default();
        let listening = tokio::spawn(accept(listener, Arc::clone(&shared)));
        Ok(Callers { shared, listening })
    }

    /// Returns a receiver for this peer's next connection. A caller that no longer wants it drops
    /// the receiver.
    pub(crate) fn next(&self, name: Option<PeerName>) -> oneshot::Receiver<Box<Secured>> {
        let (sender, receiver) = oneshot::channel();
        lock(&self.shared.waiters).push(Waiter { name, sender });
        self.shared.waiter_added.notify_waiters();
        receiver
    }
}

impl Drop for Callers {
    fn drop(&mut self) {
        self.listening.abort();
    }
}

impl Shared {
    /// Passes a connection to a session that waits for it. Returns the connection if there is none.
    fn pass_on(&self, call: Box<Secured>) -> Result<(), Box<Secured>> {
        let mut waiters = lock(&self.waiters);
        waiters.retain(|waiter| !waiter.sender.is_closed());
        let matches = |waiter: &Waiter| waiter.name.as_ref().is_none_or(|name| call.has_name(name));
        match waiters.iter().position(matches) {
            Some(index) => waiters.swap_remove(index).sender.send(call),
            None => Err(call),
        }
    }

    /// Holds a connection until a session takes it, for [`HOLD_MAX`] at most. The error is a text
    /// for the log.
    async fn hold(&self, mut call: Box<Secured>) -> Result<(), String> {
        let peer = call.peer().map_err(|error| error.to_string())?;
        let place = self.held.enter(peer.ip());
        let end = tokio::time::sleep(HOLD_MAX);
        tokio::pin!(end);
        loop {
            let waiter_added = self.waiter_added.notified();
            tokio::pin!(waiter_added);
            // Registers before the check below. Otherwise a waiter that is added between the two
            // would be missed.
            waiter_added.as_mut().enable();
            call = match self.pass_on(call) {
                Ok(()) => return Ok(()),
                Err(call) => call,
            };
            tokio::select! {
                () = waiter_added => {}
                () = &mut end => break,
                () = place.lost() => {
                    return Err(format!(
                        "shows a certificate for {}, but newer connections needed its place before a session took it",
                        call.names()
                    ));
                }
            }
        }
        Err(format!(
            "shows a certificate for {}, for which no session waits: it is connected already, or not in the list of nodes",
            call.names()
        ))
    }

    /// Logs why a connection from this address reached no session. `None` means that it reached
    /// one.
    fn report(&self, source: &str, problem: Option<&str>) {
        let mut troubles = lock(&self.troubles);
        let Some(problem) = problem else {
            troubles.remove(source);
            return;
        };
        if troubles.len() >= TROUBLES_MAX && !troubles.contains_key(source) {
            troubles.clear();
        }
        let now = Instant::now();
        let trouble = troubles.entry(source.to_owned()).or_default();
        let permit = trouble.is_news(problem, now).then(|| WARNINGS.permit(now));
        match permit.flatten() {
            Some(permit) => {
                warn!(%source, withheld = permit.withheld, "incoming connection failed: {problem}");
            }
            None => debug!(%source, "incoming connection failed: {problem}"),
        }
    }
}

async fn accept(listener: Listener, shared: Arc<Shared>) {
    loop {
        let Ok((incoming, peer)) = listener.accept().await else {
            // The process may be out of file descriptors, for example. It gets some back when other
            // connections close.
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let shared = Arc::clone(&shared);
        tokio::spawn(async move {
            let problem = match incoming.secure().await {
                Ok(call) => shared.hold(Box::new(call)).await.err(),
                Err(error) => Some(error.to_string()),
            };
            let source = peer.rsplit_once(':').map_or(&*peer, |(source, _)| source);
            shared.report(source, problem.as_deref());
        });
    }
}

/// Time for which a connection is held until a session takes it. A session that has just lost its
/// connection waits for a new one within this time.
const HOLD_MAX: Duration = Duration::from_secs(10);
/// Maximum number of addresses with a remembered problem. Beyond it all are forgotten, and logged
/// again if they continue.
const TROUBLES_MAX: usize = 1024;
/// Limits the warnings about all addresses together.
static WARNINGS: LogLimit = LogLimit::new(60, Duration::from_secs(60));
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
