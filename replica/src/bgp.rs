//! This replica's BGP speaker: gives it the sessions of northd, and routes to the live nodes.
//!
//! ```text
//!  northd ─────sessions, rules, blocks──▶ RouteTable ──changed routes──▶ Speaker ─▶ routers
//!  controller ─live nodes of addresses──▶            Secrets ─passwords─▶   └─▶ status, Events
//! ```
//!
//! An address's *candidates* are the nodes that may take its packets. The controller reports the
//! live ones, which become the next hops of its route. The speaker has a thread and a runtime of
//! its own, so that no long computation delays its keepalives or its BFD packets.
//!
//! Invariant: no session starts before northd and the controller know all routes. A router would
//! otherwise remove those that it has kept during a restart.

mod cluster;
mod place;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use weft_bgp::internal::{Peer, SessionStatus, Speaker};
use weft_compiler::internal::Duty;
use weft_inspect::internal::{BgpSession, NextHops};
use weft_northd::internal::{Origin, RouteTable, Session};
use weft_northd::kubernetes::Client;

use self::cluster::Passwords;
use self::place::Place;
use crate::tasks::{Tasks, publish};

/// The channels to and from a speaker.
pub(crate) struct Bgp {
    /// For northd.
    pub(crate) routes: watch::Sender<RouteTable>,
    /// For the controller.
    pub(crate) next_hops: watch::Sender<Option<NextHops>>,
    /// For queries and metrics.
    pub(crate) sessions: watch::Receiver<Vec<BgpSession>>,
}

impl Bgp {
    /// Starts the speaker of the replica with this name. Without a client, it can read no Secret
    /// and writes no Event.
    pub(crate) fn start(tasks: &mut Tasks, replica: &str, client: Option<Client>) -> Bgp {
        let (routes, next_hops) = (watch::Sender::default(), watch::Sender::new(None));
        let (report, sessions) = watch::channel(Vec::new());
        let passwords = client.map(|client| {
            let (sender, passwords) = watch::channel(Passwords::new());
            let reading = cluster::read_passwords(client.clone(), routes.subscribe(), sender);
            tasks.spawn_background(reading);
            let reporting = cluster::report(client, routes.subscribe(), sessions.clone());
            tasks.spawn_background(reporting);
            passwords
        });
        let task = Task {
            replica: replica.to_owned(),
            table: routes.clone(),
            next_hops: next_hops.subscribe(),
            passwords,
            report,
            known_hops: NextHops::new(),
            peers: BTreeMap::new(),
        };
        tasks.spawn_with_runtime(|cancel| task.run(cancel));
        Bgp {
            routes,
            next_hops,
            sessions,
        }
    }
}

/// Warns once if there are sessions. For a northd that runs without a controller, and so without a
/// speaker.
pub(crate) async fn warn_without_speaker(mut routes: watch::Receiver<RouteTable>) {
    if routes.wait_for(has_sessions).await.is_ok() {
        tracing::warn!("BGPPeers have no effect in weft northd; use weft run");
    }
}

fn has_sessions(table: &RouteTable) -> bool {
    table.sessions().is_some_and(|it| !it.is_empty())
}

/// Returns the name that the speaker knows a session by. Unlike the name of the BGPPeer, it stays
/// when another object takes the session over.
fn router(session: &Session) -> String {
    session.peer.address.to_string()
}

/// Returns the sessions of a replica that leaves them to another one.
fn standby(table: &RouteTable, replica: &str) -> Vec<BgpSession> {
    let sessions = table.sessions().into_iter().flatten();
    let describe = |(name, session): (&Arc<str>, &Session)| BgpSession {
        peer: name.to_string(),
        address: session.peer.address.ip().to_string(),
        replica: replica.to_owned(),
        is_standby: true,
        ..BgpSession::default()
    };
    sessions.map(describe).collect()
}

struct Task {
    replica: String,
    table: watch::Sender<RouteTable>,
    next_hops: watch::Receiver<Option<NextHops>>,
    /// `None` without an API server.
    passwords: Option<watch::Receiver<Passwords>>,
    report: watch::Sender<Vec<BgpSession>>,
    /// The addresses that the table has.
    known_hops: NextHops,
    /// The sessions of the speaker, or the reason why it does not have one.
    peers: BTreeMap<Arc<str>, (Session, Result<Peer, String>)>,
}

impl Task {
    /// Runs until cancelled, or until the controller has ended.
    async fn run(mut self, cancel: CancellationToken) {
        let mut table = self.table.subscribe();
        let (speaker, _place) = loop {
            let turn = cancel.run_until_cancelled(self.await_turn(&mut table));
            let Some(Some(mut place)) = turn.await else {
                return;
            };
            let mut speaker = Speaker::new();
            self.peers.clear();
            tokio::select! {
                () = cancel.cancelled() => {}
                () = self.speak(&mut speaker, table.clone()) => {}
                // This replica stood in for a hung one on the same host, which runs again.
                () = place.keep() => continue,
            }
            break (speaker, place);
        };
        // A router that does not read keeps the routes as they are.
        let _ = tokio::time::timeout(LEAVING, speaker.leave()).await;
    }

    /// Waits until there are sessions, no other replica on this host speaks, and the controller
    /// has tried to reach each candidate. `None` if the controller has ended.
    async fn await_turn(&mut self, table: &mut watch::Receiver<RouteTable>) -> Option<Place> {
        self.next_hops.wait_for(Option::is_some).await.ok()?;
        let place = loop {
            let silence = {
                let table = table.wait_for(has_sessions).await.ok()?;
                let sessions = table.sessions().into_iter().flatten();
                place::silence(sessions.map(|it| it.1.peer.hold_time))
            };
            if let Some(place) = Place::take("weft-bgp", silence).await {
                break place;
            }
            tokio::time::sleep(place::RETRY).await;
            publish(&self.report, standby(&table.borrow(), &self.replica));
        };
        publish(&self.report, Vec::new());
        Some(place)
    }

    async fn speak(&mut self, speaker: &mut Speaker, mut table: watch::Receiver<RouteTable>) {
        let mut statuses = speaker.sessions();
        let mut passwords = self.passwords.clone();
        self.take_next_hops();
        loop {
            // Without a pause in between, so that a new session starts with all its routes.
            let has_new_peers = self.set_peers(speaker);
            let mut changes = Vec::new();
            self.table.send_if_modified(|table| {
                if has_new_peers {
                    table.mark_all_dirty();
                }
                changes = table.take_changes();
                false
            });
            for (peer, prefix, route) in changes {
                if let Some((session, Ok(_))) = self.peers.get(&peer) {
                    speaker.set_route(&router(session), prefix, route);
                }
            }
            let sessions = self.describe(&statuses.borrow_and_update());
            publish(&self.report, sessions);
            tokio::select! {
                changed = self.next_hops.changed() => match changed {
                    Ok(()) => self.take_next_hops(),
                    Err(_) => return,
                },
                Ok(()) = table.changed() => {}
                Ok(()) = statuses.changed() => {}
                Some(()) = async { passwords.as_mut()?.changed().await.ok() } => {}
            }
        }
    }

    /// Copies into the table the addresses for which the live nodes have changed. Nodes are
    /// *assumed* to be alive if none reports to this controller. Routers then prefer another
    /// replica's route.
    fn take_next_hops(&mut self) {
        let now = self.next_hops.borrow_and_update().clone();
        let now = now.unwrap_or_default();
        let before = std::mem::take(&mut self.known_hops);
        self.table.send_if_modified(|table| {
            for address in before.keys().filter(|it| !now.contains_key(it)) {
                table.set((*address).into(), Origin::Pools, Vec::new());
                table.set_assumed((*address).into(), false);
            }
            let changed = now.iter().filter(|it| before.get(it.0) != Some(it.1));
            for (address, hops) in changed {
                // `duty` is the use of the address. Routes distinguish only egress addresses from
                // all others.
                let origin = match hops.duty {
                    Duty::Egress => Origin::Egress,
                    Duty::Answer | Duty::Route | Duty::Gateway => Origin::Pools,
                };
                let nodes = hops.nodes.iter().map(|node| node.as_str().into()).collect();
                table.set((*address).into(), origin, nodes);
                table.set_assumed((*address).into(), hops.is_assumed);
            }
            false
        });
        self.known_hops = now;
    }

    /// Gives the speaker the current sessions. Returns whether any has changed.
    fn set_peers(&mut self, speaker: &mut Speaker) -> bool {
        let table = self.table.borrow();
        let sessions = table.sessions().into_iter().flatten();
        let now = sessions.map(|(name, it)| (Arc::clone(name), (it.clone(), self.peer(it))));
        let now = BTreeMap::from_iter(now);
        drop(table);
        if now == self.peers {
            return false;
        }
        let before = self
            .peers
            .values()
            .map(|(session, _)| (router(session), None));
        let mut wanted = BTreeMap::from_iter(before);
        wanted.extend(
            now.values()
                .map(|(it, peer)| (router(it), peer.clone().ok())),
        );
        for (name, peer) in wanted {
            speaker.set_peer(&name, peer);
        }
        self.peers = now;
        true
    }

    /// Returns the settings of a session with the password of its Secret, or why there is none.
    fn peer(&self, session: &Session) -> Result<Peer, String> {
        let mut peer = session.peer.clone();
        if let Some(secret) = &session.secret {
            let passwords = self.passwords.as_ref().ok_or(NO_SECRETS)?.borrow();
            let read = passwords.get(&(session.namespace.clone(), secret.clone()));
            let waiting = || format!("the Secret {secret} has not been read yet");
            peer.password = Some(read.ok_or_else(waiting)?.clone()?);
        }
        Ok(peer)
    }

    /// Returns the status of each session. An address counts as `routed` only in the first working
    /// session that has a route for it.
    fn describe(&self, statuses: &BTreeMap<String, SessionStatus>) -> Vec<BgpSession> {
        let (mut all, table) = (Vec::new(), self.table.borrow());
        let mut unrouted = Vec::from_iter(self.known_hops.keys().copied());
        for (name, (session, peer)) in &self.peers {
            let status = statuses.get(&router(session)).filter(|_| peer.is_ok());
            let sends_all = status.is_some_and(|it| it.is_established && it.problem.is_none());
            let routed = unrouted.extract_if(.., |it| sends_all && table.has_route(name, *it));
            all.push(BgpSession {
                routed: routed.collect(),
                peer: name.to_string(),
                address: session.peer.address.ip().to_string(),
                replica: self.replica.clone(),
                is_standby: false,
                has_add_path: status.is_some_and(|it| it.has_add_path),
                has_graceful_restart: status.is_some_and(|it| it.has_graceful_restart),
                is_established: status.is_some_and(|it| it.is_established),
                problem: (peer.clone().err()).or_else(|| problem(session, status?)),
                announced: status.map_or(0, |it| it.announced),
                established_total: status.map_or(0, |it| it.established_total),
            });
        }
        all
    }
}

fn problem(session: &Session, status: &SessionStatus) -> Option<String> {
    let lacks_restart = session.peer.restart_time.is_some() && !status.has_graceful_restart;
    let lacks = [
        (status.is_bfd_up == Some(false), NO_BFD),
        (lacks_restart, NO_RESTART),
    ];
    let lack = lacks.into_iter().find(|it| it.0 && status.is_established);
    (status.problem.clone()).or_else(|| Some(lack?.1.to_owned()))
}

/// Longest wait until the routers know that this replica leaves.
const LEAVING: Duration = Duration::from_millis(500);
const NO_BFD: &str =
    "BFD is not up; enable it on the router, and allow UDP port 3784, or 4784 with ebgpMultiHop";
const NO_RESTART: &str = "the router has no graceful restart, so it drops all routes while the replicas restart; enable it there, or set enableGracefulRestart: false";
const NO_SECRETS: &str = "spec.passwordSecret needs an API server; write spec.password";
