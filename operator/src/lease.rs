//! Replicas of the controller: which ones run, which one leads, and which one keeps each node.
//!
//! ```text
//!  Lease weft-replica-NAME, one per replica ─┐  annotations: latest nb_cfg that its nodes have acknowledged, term, format
//!  Lease weft, held by the leader ───────────┴▶ round ─▶ Standing: leads, term, replicas ─▶ keeper of a node
//!     annotations: running replicas, term
//! ```
//!
//! The leader does the work that only one replica may do. The nodes are divided among all replicas:
//! the replica that keeps a node controls it. The leader lists the running replicas on its Lease.
//! Each replica computes from this list which replica keeps a node, so all get the same result.
//! When a replica joins or leaves, only the nodes that it keeps are moved.
//!
//! The term is a number that grows whenever the list changes. A node refuses a replica with an
//! earlier term. So if two replicas know different lists for a while, only one of them can change
//! the node.
//!
//! Replicas of two versions run at the same time during an upgrade. They share the nodes only if
//! their formats have the same number (`weft_schema::keys::FORMAT_NUMBER`). The leader does not
//! list the others, so they keep no nodes until one of them leads.
//!
//! A client of the northbound database can wait until all nodes have applied a change. The changes
//! are numbered by `nb_cfg`. Each replica knows which number its own nodes have acknowledged, so
//! the replicas exchange these numbers through their Leases.
//!
//! The clocks of the replicas need not agree. A Lease has expired when this replica has seen no
//! change of it for `LEASE_DURATION`. Around that moment, rounds follow each other quickly. Some
//! seconds earlier its replica is *overdue*, so that the others can prepare for its nodes.
//!
//! The election *stands still* if the Leases can be read and all have expired. An admission webhook
//! causes that while it is down, and it may need weft's network to return. So the replicas then
//! continue in the roles that the leader's Lease has. A replica that can write again lets no Lease
//! expire for `LEASE_DURATION`. Within that time the others see its write, or stop.
//!
//! Invariant: a replica that cannot renew its Lease stops writing before another replica may take
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use k8s_openapi::api::coordination::v1 as coordination;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, PostParams, Preconditions};
use kube::{Api, Client, ResourceExt as _};
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use uuid::Uuid;
use weft_schema::keys::FORMAT_NUMBER;
use weft_stream::internal::note_retry;

/// Why a replica must stop.
#[derive(Debug, Error)]
pub enum LeaseError {
    /// Another replica may have taken over.
    #[error(
        "Lease {NAME} was not renewed for {RENEW_DEADLINE:?}, or another replica holds it; this replica stops writing until it has joined the others again"
    )]
    Lost,
}

/// The role of this replica, and the replicas that share the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// True if this replica is the leader.
    pub leads: bool,
    /// Number of the current list of replicas. It grows with every change of the list; 0 means that
    /// no list is known.
    pub term: u64,
    /// Names of the replicas that share the nodes.
    pub replicas: BTreeSet<String>,
}

impl Standing {
    /// Returns the replica that keeps a node, or `None` while no replicas are known.
    ///
    /// The replica with the highest hash for this node wins (rendezvous hashing), so a change of
    /// the list moves few nodes.
    #[must_use]
    pub fn keeper(&self, node: &str) -> Option<&str> {
        let weight = |replica: &&String| {
            Uuid::new_v5(&Uuid::NAMESPACE_OID, format!("{replica} {node}").as_bytes())
        };
        let replicas = self.replicas.iter();
        replicas.max_by_key(weight).map(String::as_str)
    }
}

/// This replica's part in the election.
#[derive(Clone)]
pub struct Candidate {
    leases: Api<coordination::Lease>,
    /// Name of this replica: the name of its pod.
    own: String,
    /// The other replicas that are overdue.
    overdue: watch::Sender<BTreeSet<String>>,
}

/// The latest `nb_cfg` that all nodes have acknowledged. Each replica knows it for the nodes that
/// it keeps, and shares it through its Lease.
#[derive(Debug)]
pub struct Acknowledged {
    /// The value of this replica's nodes.
    pub own: watch::Receiver<i64>,
    /// Receives the lowest value of all other replicas; `i64::MAX` if there are none.
    pub theirs: watch::Sender<i64>,
}

/// A Lease as this replica saw it last.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Observed {
    /// The `nb_cfg` that the holder's nodes have acknowledged in this term.
    acknowledged: i64,
    term: u64,
    /// Number of the holder's format.
    format: u32,
    /// Name of the replica that holds the Lease. Empty if it was released.
    holder: String,
    /// Resource version, which changes with every renewal.
    version: String,
    /// Time at which this version was first seen.
    since: Instant,
    /// Number of rounds since then in which this replica has renewed its own Lease.
    rounds: u32,
}

impl Observed {
    fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.since)
    }
}

impl Candidate {
    /// Creates a candidate. No other replica may have the same name.
    #[must_use]
    pub fn new(client: &Client, namespace: &str, own: String) -> Self {
        Self {
            leases: Api::namespaced(client.clone(), namespace),
            own,
            overdue: watch::Sender::default(),
        }
    }

    /// Name of this replica.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.own
    }

    /// Takes part in the election until cancelled, and then releases the Leases.
    ///
    /// It waits until `ready` is true, because a replica that takes part gets nodes to keep.
    /// `standing` receives this replica's role as soon as it is known, and every change of it.
    ///
    /// # Errors
    /// If this replica could not renew its Leases in time, or another one leads in its place.
    pub async fn take_part(
        &self,
        mut ready: watch::Receiver<bool>,
        standing: watch::Sender<Standing>,
        acknowledged: Acknowledged,
        cancel: CancellationToken,
    ) -> Result<(), LeaseError> {
        tokio::select! {
            () = cancel.cancelled() => return Ok(()),
            // Without a sender it never gets ready, and must not be given nodes.
            Ok(_) = ready.wait_for(|ready| *ready) => {}
        }
        let mut observed = BTreeMap::new();
        // `None` until the first success. Before that this replica holds no Lease that it could
        // lose.
        let mut renewed: Option<Instant> = None;
        let mut written = None;
        loop {
            let left = renewed.map_or(RENEW_DEADLINE, |it| {
                RENEW_DEADLINE.saturating_sub(it.elapsed())
            });
            // Other replicas may see the renewal before its response arrives here, so time counts
            // from the request.
            let requested = Instant::now();
            let known = standing.borrow().clone();
            let own = (known.term, *acknowledged.own.borrow());
            let round = tokio::time::timeout(left, self.round(&mut observed, &mut written, own));
            let round = tokio::select! {
                () = cancel.cancelled() => break,
                round = round => round,
            };
            let mut is_hurried =
                matches!(round, Ok(Ok(_))) && is_any_expiring(&observed, requested);
            match round {
                Ok(Ok(now)) if known.leads && !now.leads => return Err(LeaseError::Lost),
                // A new leader has taken the Lease, and has not listed the replicas yet.
                Ok(Ok(now)) if now.replicas.is_empty() => renewed = Some(requested),
                Ok(Ok(now)) => {
                    renewed = Some(requested);
                    let theirs = match known.term == now.term {
                        true => lowest_of_others(&self.own, &now, &observed),
                        // Nodes have a new keeper, which has not reported yet what they
                        // acknowledged.
                        false => 0,
                    };
                    let sender = &acknowledged.theirs;
                    sender.send_if_modified(|last| std::mem::replace(last, theirs) != theirs);
                    let overdue = overdue(&now, &self.overdue.borrow(), &observed, requested);
                    // The leader deletes an expired Lease right before it writes the new list.
                    is_hurried |=
                        (overdue.iter()).any(|it| !observed.contains_key(&replica_lease(it)));
                    if standing.send_if_modified(|last| std::mem::replace(last, now.clone()) != now)
                    {
                        info!(
                            replica = self.own,
                            leads = now.leads,
                            term = now.term,
                            replicas = ?now.replicas,
                            "the replicas or the leader changed"
                        );
                    }
                    // After the list. Otherwise the preparations would end before the takeover.
                    if *self.overdue.borrow() != overdue {
                        self.overdue.send_replace(overdue);
                    }
                }
                Ok(Err(error)) if renewed.is_none_or(|it| it.elapsed() < RENEW_DEADLINE) => {
                    warn!(%error, "cannot renew Leases; retrying");
                    note_retry("renew Leases", &error);
                }
                Err(_) if renewed.is_none() => {
                    warn!("the API server does not answer; retrying");
                }
                Ok(Err(_)) | Err(_) => return Err(LeaseError::Lost),
            }
            tokio::select! {
                () = cancel.cancelled() => break,
                () = sleep(if is_hurried { HURRIED_PERIOD } else { RETRY_PERIOD }) => {}
            }
        }
        // Without this, the other replicas would wait until the Leases expire.
        let error = match tokio::time::timeout(RELEASE_TIMEOUT, self.release()).await {
            Ok(released) => released.err().map(|error| error.to_string()),
            Err(_) => Some("the API server does not answer".to_owned()),
        };
        if let Some(error) = error {
            warn!(%error, "cannot release Leases; another replica takes over in {LEASE_DURATION:?}");
        }
        Ok(())
    }

    async fn release(&self) -> Result<(), kube::Error> {
        let own = replica_lease(&self.own);
        self.leases
            .delete_opt(&own, &DeleteParams::default())
            .await?;
        let lease = self.leases.get_opt(NAME).await?;
        let spec = lease.as_ref().and_then(|lease| lease.spec.as_ref());
        let holder = spec.and_then(|spec| spec.holder_identity.as_ref());
        if holder == Some(&self.own) {
            self.write(NAME, lease, "", &[]).await?;
        }
        Ok(())
    }

    /// Renews this replica's Lease, and renews or takes the leader's if possible. Returns the
    /// resulting role. `written` is the time of this replica's last successful write.
    async fn round(
        &self,
        observed: &mut BTreeMap<String, Observed>,
        written: &mut Option<Instant>,
        (term, acknowledged): (u64, i64),
    ) -> Result<Standing, kube::Error> {
        let listed = self.leases.list(&ListParams::default()).await?;
        let mut leases: BTreeMap<String, coordination::Lease> = listed
            .into_iter()
            .map(|lease| (lease.name_any(), lease))
            .collect();
        let now = Instant::now();
        observed.retain(|name, _| leases.contains_key(name));
        for (name, lease) in &leases {
            observe(observed, name, lease, now);
        }
        let own = replica_lease(&self.own);
        let annotations = [
            (ACKNOWLEDGED, acknowledged.to_string()),
            (TERM, term.to_string()),
            (FORMAT, FORMAT_NUMBER.to_string()),
        ];
        let leader = leases.remove(NAME);
        let renewal = self.write(&own, leases.remove(&own), &self.own, &annotations);
        let is_renewed = match self.at_standstill(leader.as_ref(), observed, now) {
            None => renewal.await?,
            Some(standing) => match tokio::time::timeout(STANDSTILL_TIMEOUT, renewal).await {
                Ok(Ok(is_renewed)) => is_renewed,
                Ok(Err(error)) => return Ok(continue_as(standing, &error)),
                Err(error) => return Ok(continue_as(standing, &error)),
            },
        };
        // Other replicas may have taken this one's silence for a standstill.
        if written.is_none_or(|it| it.elapsed() >= LEASE_DURATION) {
            observed
                .values_mut()
                .for_each(|it| it.since = Instant::now());
        }
        *written = is_renewed.then_some(now).or(*written);
        for lease in observed.values_mut().filter(|_| is_renewed) {
            lease.rounds = lease.rounds.saturating_add(1);
        }
        let before = leader.as_ref().map(membership).unwrap_or_default();
        if !may_take(observed.get(NAME), &self.own, now) {
            let holder = observed.get(NAME).map(|leader| leader.holder.clone());
            let replicas = match holder {
                // The leader runs an older version of weft, which keeps all nodes itself. The list
                // is from a previous leader.
                Some(holder) if !before.replicas.contains(&holder) => BTreeSet::from([holder]),
                _ => before.replicas,
            };
            return Ok(Standing {
                leads: false,
                term: before.term,
                replicas,
            });
        }
        let mut replicas = BTreeSet::from([self.own.clone()]);
        for (name, lease) in &leases {
            let Some(replica) = name.strip_prefix(REPLICA) else {
                continue;
            };
            if has_expired(observed.get(name), now) {
                // Delete only the version that was read: the replica may have renewed its Lease
                // since.
                let params = DeleteParams::default().preconditions(Preconditions {
                    resource_version: lease.resource_version(),
                    uid: lease.uid(),
                });
                match self.leases.delete_opt(name, &params).await {
                    Err(kube::Error::Api(status)) if status.code == 409 => {}
                    deleted => drop(deleted?),
                }
            } else if observed.get(name).is_some_and(has_own_format) {
                replicas.insert(replica.to_owned());
            }
        }
        let term = match before.term {
            // The Lease is new, but nodes may remember a term from one that was deleted. The
            // current time is higher than that.
            0 => unix_seconds(),
            term if before.replicas == replicas => term,
            term => term.saturating_add(1),
        };
        let standing = Standing {
            leads: true,
            term,
            replicas,
        };
        let names: Vec<&str> = standing.replicas.iter().map(String::as_str).collect();
        let annotations = [(TERM, term.to_string()), (REPLICAS, names.join(","))];
        let is_written = self.write(NAME, leader, &self.own, &annotations).await?;
        Ok(match is_written {
            true => standing,
            // Another replica took the Lease first. The next round reads which one.
            false => before,
        })
    }

    /// Returns this replica's last role, if the election stands still and it has had one.
    fn at_standstill(
        &self,
        leader: Option<&coordination::Lease>,
        observed: &BTreeMap<String, Observed>,
        now: Instant,
    ) -> Option<Standing> {
        let standing = Standing {
            leads: observed.get(NAME)?.holder == self.own,
            ..membership(leader?)
        };
        let stands_still = of_replicas(observed).all(|it| has_expired(Some(it), now));
        (stands_still && standing.replicas.contains(&self.own)).then_some(standing)
    }

    /// Writes a Lease with this holder and these annotations.
    ///
    /// `current` is the Lease as it was read, `None` if there was none. Returns `false`, and
    /// changes nothing, if another replica has written the Lease since.
    async fn write(
        &self,
        name: &str,
        current: Option<coordination::Lease>,
        holder: &str,
        annotations: &[(&str, String)],
    ) -> Result<bool, kube::Error> {
        let mut lease = current.clone().unwrap_or_else(|| coordination::Lease {
            metadata: ObjectMeta {
                name: Some(name.to_owned()),
                ..ObjectMeta::default()
            },
            spec: None,
        });
        let spec = lease.spec.get_or_insert_default();
        if spec.holder_identity.as_deref() != Some(holder) {
            let transitions = spec.lease_transitions.unwrap_or(0);
            spec.lease_transitions = Some(transitions.saturating_add(1));
            spec.acquire_time = Some(MicroTime(Timestamp::now()));
        }
        spec.holder_identity = Some(holder.to_owned());
        spec.lease_duration_seconds = i32::try_from(LEASE_DURATION.as_secs()).ok();
        spec.renew_time = Some(MicroTime(Timestamp::now()));
        for (key, value) in annotations {
            let all = lease.annotations_mut();
            all.insert((*key).to_owned(), value.clone());
        }
        let params = PostParams::default();
        let written = match current {
            // `lease` contains the resource version that was read. The API server refuses it if
            // that is not the latest.
            Some(_) => self.leases.replace(name, &params, &lease).await,
            None => self.leases.create(&params, &lease).await,
        };
        match written {
            Ok(_) => Ok(true),
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// Follows the other replicas that have missed several renewals of their Leases.
#[doc(hidden)]
#[must_use]
pub fn overdue_replicas(candidate: &Candidate) -> watch::Receiver<BTreeSet<String>> {
    candidate.overdue.subscribe()
}

/// Reports a write that has failed during a standstill, and returns the role.
fn continue_as(standing: Standing, error: &impl std::fmt::Display) -> Standing {
    warn!(%error, "no replica can renew its Lease, so all keep their roles; check the admission webhooks");
    note_retry("renew Leases", error);
    standing
}

/// Does work that only the leader may do. Returns `None` at once if this replica does not lead, and
/// abandons the work as soon as it loses the Lease.
pub(crate) async fn while_leading<T>(
    leads: &watch::Receiver<bool>,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut leads = leads.clone();
    let is_leader = *leads.borrow_and_update();
    if !is_leader {
        return None;
    }
    tokio::select! {
        biased;
        Ok(()) = leads.changed() => None,
        done = work => Some(done),
    }
}

/// Reads the term and the list of replicas from the leader's Lease.
fn membership(lease: &coordination::Lease) -> Standing {
    let replicas = annotation(lease, REPLICAS).split(',');
    let replicas = replicas.filter(|name| !name.is_empty());
    Standing {
        leads: false,
        term: annotation(lease, TERM).parse().unwrap_or(0),
        replicas: replicas.map(str::to_owned).collect(),
    }
}

fn annotation<'a>(lease: &'a coordination::Lease, key: &str) -> &'a str {
    lease.annotations().get(key).map_or("", String::as_str)
}

/// Returns the lowest `nb_cfg` that the nodes of the other replicas have acknowledged, or
/// `i64::MAX` if there are none.
///
/// A replica that has not reported in this term counts as 0, because it may have kept other nodes
/// when it last reported.
fn lowest_of_others(own: &str, now: &Standing, observed: &BTreeMap<String, Observed>) -> i64 {
    let others = now.replicas.iter().filter(|replica| *replica != own);
    let values = others.map(|replica| {
        let lease = observed.get(&replica_lease(replica));
        let current = lease.filter(|lease| lease.term == now.term);
        current.map_or(0, |lease| lease.acknowledged)
    });
    values.min().unwrap_or(i64::MAX)
}

/// Name of a replica's own Lease.
fn replica_lease(replica: &str) -> String {
    format!("{REPLICA}{replica}")
}

fn unix_seconds() -> u64 {
    u64::try_from(Timestamp::now().as_second()).unwrap_or(0)
}

/// Records a Lease if its version is new. An unchanged Lease keeps the time at which it was first
/// seen.
fn observe(
    observed: &mut BTreeMap<String, Observed>,
    name: &str,
    lease: &coordination::Lease,
    now: Instant,
) {
    let holder = lease
        .spec
        .as_ref()
        .and_then(|it| it.holder_identity.clone());
    let version = lease.metadata.resource_version.clone().unwrap_or_default();
    let known = observed.get(name);
    if known.is_none_or(|it| it.version != version) {
        let latest = Observed {
            acknowledged: annotation(lease, ACKNOWLEDGED).parse().unwrap_or(0),
            term: annotation(lease, TERM).parse().unwrap_or(0),
            // Versions that do not write the number have format 1.
            format: annotation(lease, FORMAT).parse().unwrap_or(1),
            holder: holder.unwrap_or_default(),
            version,
            since: now,
            rounds: 0,
        };
        // The leader's Lease has no number.
        if known.is_none() && name.starts_with(REPLICA) && !has_own_format(&latest) {
            warn!(
                lease = name,
                format = latest.format,
                own = FORMAT_NUMBER,
                "a replica of another version has another format; a leader of this version gives it no nodes"
            );
        }
        observed.insert(name.to_owned(), latest);
    }
}

fn has_own_format(lease: &Observed) -> bool {
    lease.format == FORMAT_NUMBER
}

fn has_expired(lease: Option<&Observed>, now: Instant) -> bool {
    lease.is_none_or(|lease| lease.age(now) >= LEASE_DURATION)
}

/// Returns the Leases of the replicas and of their leader. The namespace may have others.
fn of_replicas(observed: &BTreeMap<String, Observed>) -> impl Iterator<Item = &Observed> {
    let own = observed.iter();
    let own = own.filter(|it| it.0 == NAME || it.0.starts_with(REPLICA));
    own.map(|it| it.1)
}

/// Returns whether a Lease expires about now. Another replica may have seen its last renewal up to
/// a round earlier or later.
fn is_any_expiring(observed: &BTreeMap<String, Observed>, now: Instant) -> bool {
    of_replicas(observed).any(|it| it.age(now).abs_diff(LEASE_DURATION) <= RETRY_PERIOD)
}

/// Returns the replicas that have missed several renewals. It also counts rounds, so that an API
/// server that was away makes none overdue. One of `before` stays if its Lease is deleted.
fn overdue(
    standing: &Standing,
    before: &BTreeSet<String>,
    observed: &BTreeMap<String, Observed>,
    now: Instant,
) -> BTreeSet<String> {
    let is_overdue = |replica: &&String| match observed.get(&replica_lease(replica)) {
        Some(lease) => lease.rounds >= OVERDUE_ROUNDS && lease.age(now) >= OVERDUE,
        None => before.contains(*replica),
    };
    let replicas = standing.replicas.iter();
    replicas.filter(is_overdue).cloned().collect()
}

/// Returns whether this replica may take a Lease: it holds it already, no replica holds it, or it
/// has expired.
fn may_take(lease: Option<&Observed>, own: &str, now: Instant) -> bool {
    let is_held_by_another = |lease: &Observed| !lease.holder.is_empty() && lease.holder != own;
    !lease.is_some_and(is_held_by_another) || has_expired(lease, now)
}

/// Name of the leader's Lease.
const NAME: &str = "weft";
/// Prefix in the name of a replica's own Lease.
const REPLICA: &str = "weft-replica-";
const TERM: &str = "weft.dev/term";
const REPLICAS: &str = "weft.dev/replicas";
const ACKNOWLEDGED: &str = "weft.dev/acknowledged";
const FORMAT: &str = "weft.dev/format";
/// Another replica may take a Lease that was not renewed for this long.
const LEASE_DURATION: Duration = Duration::from_secs(15);
/// A replica that could not renew its Leases for this long stops. It must be shorter than
/// [`LEASE_DURATION`].
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// Time limit of a write during a standstill. Two such rounds fit into [`RENEW_DEADLINE`].
const STANDSTILL_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two rounds.
const RETRY_PERIOD: Duration = Duration::from_secs(2);
/// The same while a Lease expires.
const HURRIED_PERIOD: Duration = Duration::from_millis(250);
/// A replica is overdue if its Lease has not changed for this long, and in [`OVERDUE_ROUNDS`].
const OVERDUE: Duration = Duration::from_secs(5);
const OVERDUE_ROUNDS: u32 = 4;
/// Longest delay of a replica's end for the release of its Leases.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(holder: &str, version: &str) -> coordination::Lease {
        coordination::Lease {
            metadata: ObjectMeta {
                resource_version: Some(version.to_owned()),
                ..ObjectMeta::default()
            },
            spec: Some(coordination::LeaseSpec {
                holder_identity: Some(holder.to_owned()),
                ..coordination::LeaseSpec::default()
            }),
        }
    }

    #[test]
    fn a_lease_can_be_taken_when_it_is_released_or_expired() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut observed = BTreeMap::new();
        // Holder and version that `b` reads, the second at which it does, and whether `b` may take
        // the Lease then.
        for (holder, version, seconds, expected) in [
            ("a", "1", 0, false),
            ("a", "1", 14, false),
            ("a", "2", 14, false),
            ("a", "2", 28, false),
            ("a", "2", 29, true),
            ("b", "3", 30, true),
            ("a", "4", 31, false),
            ("", "5", 32, true),
        ] {
            observe(&mut observed, NAME, &lease(holder, version), at(seconds));
            let found = may_take(observed.get(NAME), "b", at(seconds));
            assert_eq!(
                found, expected,
                "holder {holder:?}, version {version}, at {seconds} s"
            );
        }
    }

    #[test]
    fn only_an_overdue_replica_is_overdue_without_its_lease() {
        let names = |all: &[&str]| BTreeSet::from_iter(all.iter().map(|it| (*it).to_owned()));
        let standing = Standing {
            replicas: names(&["a", "b"]),
            ..Standing::default()
        };
        let found = overdue(
            &standing,
            &names(&["b", "c"]),
            &BTreeMap::new(),
            Instant::now(),
        );
        assert_eq!(found, names(&["b"]));
    }

    #[test]
    fn the_slowest_other_replica_determines_what_all_nodes_have_acknowledged() {
        let (mut observed, now) = (BTreeMap::new(), Instant::now());
        for (replica, acknowledged, term) in [
            ("a", "90", "7"),
            ("b", "70", "7"),
            ("c", "80", "7"),
            ("e", "90", "6"),
        ] {
            let mut lease = lease(replica, "1");
            let annotations = lease.annotations_mut();
            annotations.insert(ACKNOWLEDGED.to_owned(), acknowledged.to_owned());
            annotations.insert(TERM.to_owned(), term.to_owned());
            observe(&mut observed, &replica_lease(replica), &lease, now);
        }
        for (own, replicas, lowest) in [
            ("a", &["a", "b", "c"][..], 70),
            ("b", &["a", "b", "c"], 80),
            ("a", &["a"], i64::MAX),
            // `d` has not reported yet.
            ("a", &["a", "b", "d"], 0),
            // `e` has reported in an earlier term, when it kept other nodes.
            ("a", &["a", "b", "e"], 0),
        ] {
            let now = Standing {
                term: 7,
                replicas: replicas.iter().map(|it| (*it).to_owned()).collect(),
                ..Standing::default()
            };
            assert_eq!(
                lowest_of_others(own, &now, &observed),
                lowest,
                "seen by {own} among {replicas:?}"
            );
        }
    }

    #[test]
    fn a_new_replica_takes_nodes_over_and_moves_no_others() {
        let among = |replicas: &[&str]| Standing {
            replicas: replicas.iter().map(|name| (*name).to_owned()).collect(),
            ..Standing::default()
        };
        let (two, three) = (among(&["a", "b"]), among(&["a", "b", "c"]));
        assert_eq!(among(&[]).keeper("n1"), None);
        let mut kept = BTreeMap::new();
        for node in (0..300).map(|number| format!("n{number}")) {
            let (before, after) = (two.keeper(&node), three.keeper(&node));
            assert!(after == before || after == Some("c"), "{node}");
            *kept.entry(after).or_insert(0) += 1;
        }
        assert!(
            kept.len() == 3 && kept.values().all(|nodes| *nodes > 70),
            "{kept:?}"
        );
    }
}
