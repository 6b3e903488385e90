//! Turns MetalLB's objects for BGP into sessions (BGPPeers) and rules (BGPAdvertisements), by
//! resolving the names with which they refer to each other.
//!
//! MetalLB's users often have one BGPPeer for each node and the same router. A router accepts only
//! one session from a replica, so BGPPeers with the same address and port share the session of the
//! oldest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use weft_bgp::internal::Peer;

use super::spec::{Community, Content, Origin, WrittenAdvertisement, WrittenPeer, problem};
use crate::diagnostic::ObjectRef;
use crate::index::edge::holders::Audience;
use crate::index::edge::metallb::{Advertisement, Selectors, Written};
use crate::index::objects::document::Problem;
use crate::index::workloads::labels::LabelSet;

/// All sessions and rules.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// By the name of the oldest BGPPeer.
    pub(super) sessions: BTreeMap<Arc<str>, Session>,
    pub(super) rules: Vec<Arc<Rule>>,
}

/// A session that each replica keeps with a router.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// Namespace of its BGPPeer, and of the Secret.
    pub namespace: String,
    /// Its settings, without the password if a Secret has that.
    pub peer: Peer,
    /// Name of the Secret with the password.
    pub secret: Option<String>,
    is_dual_stack: bool,
}

/// A BGPAdvertisement with its sessions and communities.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Rule {
    pub(crate) object: ObjectRef,
    pub(super) written: WrittenAdvertisement,
    pub(super) communities: BTreeSet<Community>,
    /// Its sessions, each with the nodes that its BGPPeers select.
    pub(super) sessions: BTreeMap<Arc<str>, Selectors>,
}

/// For the name of each valid BGPPeer: its session, and the nodes that it selects.
type Peers<'a> = BTreeMap<&'a str, (Arc<str>, &'a Selectors)>;

impl Session {
    /// Returns whether it announces routes of IPv4, or else of IPv6.
    pub(super) fn carries(&self, is_ipv4: bool) -> bool {
        self.is_dual_stack || self.peer.address.is_ipv4() == is_ipv4
    }
}

impl Rule {
    /// Returns the pools and nodes that it selects, if it announces pools.
    pub(in crate::index) fn pools(&self) -> Option<&Advertisement> {
        let written = &self.written;
        (written.origins.contains(&Origin::Pools)).then_some(&written.selection)
    }

    /// Returns whether it announces only the addresses of some Services.
    pub(crate) fn selects_services(&self) -> bool {
        !self.written.selection.services.0.is_empty()
    }

    /// Returns the audiences in which a node with these labels is a next hop. An *audience* is a
    /// rule with one of its sessions, if their selectors accept only some nodes.
    pub(crate) fn audiences<'a>(&'a self, node: &LabelSet) -> impl Iterator<Item = Audience<'a>> {
        let own = &self.written.selection.nodes;
        let sessions = own.matches(node).then_some(&self.sessions);
        let is_narrowed = |of_peer: &Selectors| !own.0.is_empty() || !of_peer.0.is_empty();
        let sessions = sessions.into_iter().flatten();
        let sessions = sessions.filter(move |it| is_narrowed(it.1) && it.1.matches(node));
        sessions.map(|(session, _)| (&self.object, &**session))
    }

    /// Returns whether a node with these labels may be a next hop in any of its sessions.
    pub(crate) fn allows(&self, node: &LabelSet) -> bool {
        // Without a session, the advertisement has a problem of its own.
        let mut of_peers = self.sessions.values();
        self.written.selection.nodes.matches(node)
            && (self.sessions.is_empty() || of_peers.any(|it| it.matches(node)))
    }
}

impl Plan {
    /// Returns the plan of these objects, and passes the problems of each one to `report`.
    pub(super) fn of(
        objects: &BTreeMap<ObjectRef, Written<Content>>,
        mut report: impl FnMut(&ObjectRef, Vec<Problem>),
    ) -> Self {
        let mut ordered = Vec::from_iter(objects);
        // Peers come first, the oldest before the others. The sort is stable, so names decide next.
        ordered.sort_by_key(|(_, it)| (!matches!(it.content, Content::Peer(_)), it.created));
        let (mut plan, mut peers) = (Self::default(), Peers::new());
        for (reference, written) in ordered {
            let mut found = written.problems.clone();
            match &written.content {
                Content::Peer(_) if peers.contains_key(&*reference.name) => {
                    let message = "is ignored, because an older BGPPeer has this name; rename it";
                    found.push((String::new(), message.to_owned()));
                }
                Content::Peer(peer) => {
                    let session = session(reference, peer, objects, &mut found);
                    let name = plan.add_session(&reference.name, session, &mut found);
                    peers.extend(name.map(|name| (&*reference.name, (name, &peer.nodes))));
                }
                Content::Advertisement(advertisement) => {
                    let rule = rule(reference, advertisement, (objects, &peers), &mut found);
                    plan.rules.extend(rule.map(Arc::new));
                }
                Content::Profile(_) | Content::Aliases(_) | Content::Ignored => {}
            }
            report(reference, found);
        }
        plan
    }

    /// Adds a session, unless there is one with the same router. Returns the name of the session.
    fn add_session(
        &mut self,
        name: &str,
        mut new: Session,
        found: &mut Vec<Problem>,
    ) -> Option<Arc<str>> {
        let mut all = self.sessions.iter_mut();
        if let Some((older, shared)) = all.find(|it| it.1.peer.address == new.peer.address) {
            // Values that differ belong to single nodes, and a replica may run on any node.
            if shared.peer.source != new.peer.source {
                (shared.peer.source, new.peer.source) = (None, None);
            }
            if shared.peer.router_id != new.peer.router_id {
                (shared.peer.router_id, new.peer.router_id) = (None, None);
            }
            if *shared != new {
                let message = format!(
                    "BGPPeer {older} has it too and is older, so its settings apply; give both the same"
                );
                found.push(problem("peerAddress", message));
            }
            return Some(Arc::clone(older));
        }
        if self.sessions.len() >= SESSIONS_MAX {
            let message = format!("is ignored, because {SESSIONS_MAX} routers are peers already");
            found.push((String::new(), message));
            return None;
        }
        self.sessions.insert(name.into(), new);
        Some(name.into())
    }
}

fn session(
    reference: &ObjectRef,
    written: &WrittenPeer,
    objects: &BTreeMap<ObjectRef, Written<Content>>,
    found: &mut Vec<Problem>,
) -> Session {
    let mut peer = written.peer.clone();
    if let Some(name) = &written.profile {
        peer.bfd = objects.iter().find_map(|(other, it)| match &it.content {
            Content::Profile(profile) if other.name == *name => Some(*profile),
            _ => None,
        });
        if peer.bfd.is_none() {
            let message = format!(
                "there is no valid BFDProfile {name:?}, so the session has no BFD; create it"
            );
            found.push(problem("bfdProfile", message));
        }
    }
    Session {
        namespace: reference.namespace.clone(),
        peer,
        secret: written.secret.clone(),
        is_dual_stack: written.is_dual_stack,
    }
}

/// Returns `None` if a community is unknown. It might be one that keeps routes from spreading.
fn rule(
    reference: &ObjectRef,
    written: &WrittenAdvertisement,
    (objects, peers): (&BTreeMap<ObjectRef, Written<Content>>, &Peers<'_>),
    found: &mut Vec<Problem>,
) -> Option<Rule> {
    let mut communities = BTreeSet::new();
    for text in &written.communities {
        let alias = objects.values().find_map(|it| match &it.content {
            Content::Aliases(aliases) => aliases.get(text).copied(),
            _ => None,
        });
        let Some(community) = alias.or_else(|| Community::parse(text)) else {
            let message = format!(
                "{text:?} is unknown, so the whole object is ignored; write 65000:1, large:65000:1:2 or a name from a Community"
            );
            found.push(problem("communities", message));
            return None;
        };
        communities.insert(community);
    }
    for name in written
        .peers
        .iter()
        .filter(|it| !peers.contains_key(&***it))
    {
        let message = format!("there is no valid BGPPeer {name:?}; correct the name");
        found.push(problem("peers", message));
    }
    if peers.is_empty() && written.peers.is_empty() {
        let message = "announces nothing, because there is no valid BGPPeer; create one";
        found.push((String::new(), message.to_owned()));
    }
    let mut sessions: BTreeMap<Arc<str>, Selectors> = BTreeMap::new();
    for (name, (session, nodes)) in peers {
        if written.peers.is_empty() || written.peers.iter().any(|it| it == name) {
            let nodes = match sessions.remove(session) {
                Some(others) => others.or(Selectors::clone(nodes)),
                None => Selectors::clone(nodes),
            };
            sessions.insert(Arc::clone(session), nodes);
        }
    }
    Some(Rule {
        object: reference.clone(),
        written: written.clone(),
        communities,
        sessions,
    })
}

/// Most routers. Each replica has a connection and a copy of the routes for each.
const SESSIONS_MAX: usize = 256;
