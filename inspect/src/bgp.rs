//! The BGP sessions of the replicas, and the verdict on each router.
//!
//! All replicas announce the same routes, so a router needs only one session that works.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::document::{Finding, Level};
use crate::words::{count, list};

/// The session of one replica with one router.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BgpSession {
    /// Name of the BGPPeer.
    pub peer: String,
    /// Address of the router.
    pub address: String,
    /// Name of the replica. Empty if weft runs without other replicas.
    pub replica: String,
    /// True if another replica on the same host has the session instead.
    pub is_standby: bool,
    /// True if the session is established.
    pub is_established: bool,
    /// Why it is down, or which routes it cannot carry, with the remedy.
    pub problem: Option<String>,
    /// True if the router accepts several next hops for a prefix.
    pub has_add_path: bool,
    /// True if the router keeps the routes while the replica restarts.
    pub has_graceful_restart: bool,
    /// Number of prefixes that it announces.
    pub announced: usize,
    /// The load balancer and egress addresses that it has a route for, except those that an
    /// earlier session of the replica lists.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub routed: Vec<std::net::IpAddr>,
    /// Number of times that it was established since its speaker started.
    pub established_total: u64,
}

/// Returns a finding for each router with a problem, and one for all others.
pub(crate) fn findings(all: &[BgpSession]) -> Vec<Finding> {
    let mut by_peer: BTreeMap<&str, Vec<&BgpSession>> = BTreeMap::new();
    for session in all {
        by_peer.entry(&session.peer).or_default().push(session);
    }
    let (mut findings, mut fine) = (Vec::new(), Vec::new());
    for (peer, mut sessions) in by_peer {
        let address = sessions.first().map_or("", |it| &it.address);
        let title = format!("BGPPeer {peer} ({address})");
        sessions.retain(|it| !it.is_standby);
        let Some(first) = sessions.first() else {
            let summary =
                format!("Only another replica on this host knows the session of {title}.");
            findings.push(Finding::unknown(summary));
            continue;
        };
        let down = Vec::from_iter(sessions.iter().filter(|it| !it.is_established));
        let mut reasons = Vec::from_iter(sessions.iter().filter_map(|it| it.problem.as_deref()));
        reasons.sort_unstable();
        reasons.dedup();
        let (level, summary) = if down.len() == sessions.len() {
            (Level::Problem, format!("{title} has no session."))
        } else if !down.is_empty() {
            let replicas = list(down.iter().map(|it| &it.replica));
            (
                Level::Warning,
                format!("{title} has no session with {replicas}."),
            )
        } else if !reasons.is_empty() {
            (
                Level::Warning,
                format!("{title} has a session with a problem."),
            )
        } else if first.announced == 0 {
            reasons.push(match all.iter().any(|it| it.announced > 0) {
                true => "Check its nodeSelectors, and the peers of the BGPAdvertisements.",
                false => "A route needs a BGPAdvertisement for this router, and an address that a node serves.",
            });
            (Level::Warning, format!("{title} gets no route."))
        } else {
            fine.push(format!("{} to {title}", count(first.announced, "route")));
            continue;
        };
        findings.push(Finding::new(level, summary).with(reasons));
    }
    if !fine.is_empty() {
        let summary = format!("BGP announces {}.", list(&fine));
        findings.push(Finding::fine(summary));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_router_is_a_problem_only_if_no_replica_has_a_session_with_it() {
        let session = |(replica, is_established): (&str, bool)| BgpSession {
            peer: "core".to_owned(),
            address: "192.0.2.1".to_owned(),
            replica: replica.to_owned(),
            is_established,
            announced: 2,
            ..BgpSession::default()
        };
        for (up, level, text) in [
            ([true, true], Level::Fine, "2 routes to BGPPeer core"),
            ([true, false], Level::Warning, "no session with b."),
            ([false, false], Level::Problem, "has no session."),
        ] {
            let all = Vec::from_iter(["a", "b"].into_iter().zip(up).map(session));
            let [finding] = &findings(&all)[..] else {
                panic!("{all:?}");
            };
            assert_eq!(finding.level, level);
            assert!(finding.summary.contains(text), "{}", finding.summary);
        }
    }

    #[test]
    fn a_standby_counts_only_if_the_replica_that_speaks_has_not_answered() {
        let session = |is_standby: bool| BgpSession {
            is_standby,
            is_established: !is_standby,
            announced: 1,
            ..BgpSession::default()
        };
        let levels = |all: &[BgpSession]| Vec::from_iter(findings(all).iter().map(|it| it.level));
        assert_eq!(levels(&[session(true), session(false)]), [Level::Fine]);
        assert_eq!(levels(&[session(true)]), [Level::Unknown]);
    }
}
