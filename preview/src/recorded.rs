//! The recorded connections that a change breaks.
//!
//! The *record* is the list of connections that the switches have seen, as in `weft connections`.
//! Each *line* counts those between two ends, to one port. A line may stand for several pairs and
//! ports, such as all clients outside the cluster. It *breaks* if the change closes all of those
//! that are open, and *may break* if it closes only some.
//!
//! A *pair* is a sender and a receiver of the preview: an end (`ends.rs`), or a *front*, which is a
//! port of a Service. Pairs that no trace can distinguish share a *situation* (`situations.rs`).
//! `states[0]` is an end before the change, and `states[1]` after it.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use weft_inspect::internal::connections::{self, Connection, Coverage, EndKind, Verdict};

use crate::cluster::Origin;
use crate::domains::{Domains, is_named_by};
use crate::ends::{End, Ends, Kind};
use crate::possible::Line;
use crate::services::Way;
use crate::situations::{Pair, Proxied, Reason, Receiver, Shift, Situations};
use crate::world::family_of;

/// Recorded connections that break, or may break.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Broken {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) port: String,
    /// The method and the path, if only some requests are affected. `count` then counts these.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) request: Option<String>,
    pub(crate) rule: String,
    pub(crate) count: u64,
    pub(crate) last_ms: u64,
    #[serde(skip)]
    pub(crate) is_certain: bool,
}

/// The lines of a record that the change may affect.
pub(crate) struct Recorded<'a> {
    ends: &'a Ends,
    candidates: Vec<Candidate<'a>>,
    /// Number of lines with an end that the cluster lacks.
    pub(crate) unmatched: usize,
    /// Those of them whose other end changes.
    exposed: Vec<&'a Connection>,
}

/// A line with the pairs that it stands for: to the receiver itself, and to its Services.
struct Candidate<'a> {
    line: &'a Connection,
    direct: Vec<Pair>,
    through_services: Vec<Pair>,
    /// True if `direct` has only the pairs with a changed end.
    is_partial: bool,
}

/// Finds the ends that the record names.
struct Finder<'a> {
    ends: &'a Ends,
    domains: &'a Domains,
    /// By namespace and name.
    workloads: BTreeMap<(&'a str, &'a str), Vec<usize>>,
    nodes: Vec<usize>,
    outside: Vec<usize>,
    /// The ends that stand for the domain names of rules.
    named: Vec<usize>,
}

/// The effect on the pairs of a line that were open.
#[derive(Default)]
struct Tally {
    closed: Option<Reason>,
    has_open: bool,
}

impl<'a> Recorded<'a> {
    /// Selects the lines, and has their situations traced.
    pub(crate) fn new(
        ends: &'a Ends,
        domains: &Domains,
        lines: &'a [Connection],
        situations: &mut Situations<'_>,
    ) -> Self {
        let finder = Finder::new(ends, domains);
        let (mut candidates, mut unmatched, mut exposed) = (Vec::new(), 0, Vec::new());
        for line in lines.iter().filter(|it| it.verdict == Verdict::Allowed) {
            let Some(candidate) = finder.candidate(line) else {
                unmatched += 1;
                let known = [&line.from, &line.to].map(|it| finder.find(it));
                if known
                    .iter()
                    .flatten()
                    .flatten()
                    .any(|it| ends.all[*it].is_changed)
                {
                    exposed.push(line);
                }
                continue;
            };
            let pairs = candidate.direct.iter().chain(&candidate.through_services);
            if pairs.clone().any(|pair| situations.describe(*pair)) {
                for pair in pairs {
                    situations.describe(*pair);
                    situations.request(*pair);
                }
                candidates.push(candidate);
            }
        }
        Recorded {
            ends,
            candidates,
            unmatched,
            exposed,
        }
    }

    /// Returns the lines between a changed end and one that the cluster lacks, by workload.
    /// `possible` has the connections that the change closes or opens.
    pub(crate) fn with_absent_ends(
        &self,
        origin: Origin,
        coverage: &Coverage,
        possible: &[Line],
    ) -> Vec<Broken> {
        let closes = possible.iter().any(|it| !it.effect.opens);
        // In a cluster such an end has gone. But a Job returns, such as a hook of Helm.
        let may_return = |line: &Connection| closes && line.from.owner == "Job";
        let rule = match origin {
            Origin::Manifests => "not compared: the manifests lack one end",
            Origin::ApiServer => "not compared: the Job is gone, and may run again",
        };
        let mut lines = BTreeMap::new();
        let exposed = self.exposed.iter();
        let exposed = exposed.filter(|it| it.last_ms >= coverage.chosen_start_ms);
        for line in exposed.filter(|it| origin == Origin::Manifests || may_return(it)) {
            let names = (name(&line.from), name(&line.to), line.port_text());
            let sum = lines.entry(names.clone()).or_insert_with(|| Broken {
                from: names.0,
                to: names.1,
                port: names.2,
                request: None,
                rule: rule.to_owned(),
                count: 0,
                last_ms: 0,
                is_certain: false,
            });
            sum.count = sum.count.saturating_add(line.count);
            sum.last_ms = sum.last_ms.max(line.last_ms);
        }
        lines.into_values().collect()
    }

    /// Returns the lines that break or may break, by workload.
    pub(crate) fn broken(&self, situations: &mut Situations<'_>) -> Vec<Broken> {
        let mut sums = BTreeMap::<_, (u64, u64)>::new();
        for candidate in &self.candidates {
            let Some((is_certain, reason)) = self.verdict(candidate, situations) else {
                continue;
            };
            let line = candidate.line;
            let names = (name(&line.from), name(&line.to), line.port_text());
            let sum = sums.entry((names, reason.text(self.ends), is_certain));
            let sum = sum.or_default();
            *sum = (sum.0.saturating_add(line.count), sum.1.max(line.last_ms));
        }
        let lines = sums.into_iter().map(|(key, (count, last_ms))| {
            let ((from, to, port), rule, is_certain) = key;
            Broken {
                from,
                to,
                port,
                request: None,
                rule,
                count,
                last_ms,
                is_certain,
            }
        });
        lines.collect()
    }

    /// Returns the lines that meet HTTP rules after the change, each with the rules of all its
    /// pairs that stay open.
    pub(crate) fn proxied(
        &self,
        situations: &mut Situations<'_>,
    ) -> Vec<(&'a Connection, BTreeSet<Proxied>)> {
        let has_rules = |it: &Proxied| !it[1].is_empty();
        if !situations
            .proxied
            .iter()
            .flatten()
            .any(|it| has_rules(&it.1))
        {
            return Vec::new();
        }
        let lines = self.candidates.iter().map(|candidate| {
            let (line, mut ways) = (candidate.line, BTreeSet::new());
            for pair in candidate.direct.iter().chain(&candidate.through_services) {
                situations.describe(*pair);
                let ranges = situations.number().map(|it| &situations.proxied[it]);
                let is_front = matches!(pair.to, Receiver::Front(_));
                let ranges = ranges.into_iter().flatten();
                let own = ranges.filter(|it| is_front || it.0.has(line.protocol, line.port));
                ways.extend(own.map(|it| it.1.clone()));
            }
            (line, ways)
        });
        lines.filter(|it| it.1.iter().any(has_rules)).collect()
    }

    /// Returns whether a line breaks for certain, and why. `None` if it keeps working.
    fn verdict(
        &self,
        candidate: &Candidate<'_>,
        situations: &mut Situations<'_>,
    ) -> Option<(bool, Reason)> {
        let mut through_services = tally(&candidate.through_services, None, situations);
        let stays = |pair: &Pair| match pair.to {
            Receiver::End(end) => self.ends.all[end].states[1].is_some(),
            Receiver::Front(_) => true,
        };
        // Clients of a deleted pod continue with the other pods of its workload or Service.
        let mut direct = candidate.direct.clone();
        if through_services.has_open || direct.iter().any(stays) {
            direct.retain(stays);
        }
        through_services.has_open |= candidate.line.is_ongoing;
        let mut direct = tally(&direct, Some(candidate.line), situations);
        direct.has_open |= candidate.is_partial || candidate.line.may_be_reply();
        let verdicts = [through_services, direct].into_iter();
        let verdicts = verdicts.filter_map(|it| Some((!it.has_open, it.closed?)));
        verdicts.max_by_key(|it| it.0)
    }
}

/// Returns whether a line may stand both for connections of these namespaces and for others.
pub(crate) fn is_broad(line: &Connection, namespaces: Option<&BTreeSet<String>>) -> bool {
    let ends = [&line.from, &line.to];
    let is_inside =
        |end: &&connections::End| namespaces.is_none_or(|it| it.contains(&end.namespace));
    ends.iter().any(|it| it.kind == EndKind::Any) && !ends.iter().any(is_inside)
}

/// Looks up the port of `line` for some pairs. Without a line, all of their ports count.
fn tally(pairs: &[Pair], line: Option<&Connection>, situations: &mut Situations<'_>) -> Tally {
    let (protocol, port) = line.map_or((None, None), |it| (it.protocol, it.port));
    let mut tally = Tally::default();
    for pair in pairs {
        situations.describe(*pair);
        let Some(number) = situations.number() else {
            tally.closed = Some(Reason::Other("not traced: the change is too large".into()));
            tally.has_open = true;
            continue;
        };
        let shifts = situations.shifts[number].iter();
        for (_, shift) in shifts.filter(|it| it.0.has(protocol, port)) {
            match shift {
                Shift::StaysOpen => tally.has_open = true,
                Shift::Closes(reason) => {
                    tally
                        .closed
                        .get_or_insert_with(|| situations.resolve(reason));
                }
                Shift::StaysClosed | Shift::Opens(_) => {}
            }
        }
    }
    tally
}

impl<'a> Finder<'a> {
    fn new(ends: &'a Ends, domains: &'a Domains) -> Self {
        let mut workloads = BTreeMap::<_, Vec<usize>>::new();
        for (number, end) in ends.all.iter().enumerate() {
            if let (Kind::Pods(class, _), Some(_)) = (&end.kind, &end.states[0]) {
                let id = &ends.classes[*class].workload;
                let key = (&*id.namespace, id.name.as_str());
                workloads.entry(key).or_default().push(number);
            }
        }
        Finder {
            ends,
            domains,
            workloads,
            named: ends.those(End::is_domain),
            nodes: ends.those(End::is_node),
            outside: ends.those(End::is_outside),
        }
    }

    /// Returns the pairs of a line that matter. `None` if the cluster lacks one of its ends.
    fn candidate<'b>(&self, line: &'b Connection) -> Option<Candidate<'b>> {
        let ends = self.ends;
        let mut senders = self.find(&line.from)?;
        let receivers = self.receivers(&line.to, &senders)?;
        // A deleted sender needs no connection.
        senders.retain(|it| ends.all[*it].states[1].is_some());
        let address = line.from.address.or(line.to.address);
        let families = address.map_or(0..=1, |it| family_of(it)..=family_of(it));
        let pairs = |from, to| {
            families
                .clone()
                .map(move |family| Pair { from, to, family })
        };
        let is_changed = |end: &usize| ends.all[*end].is_changed;
        let changed = Vec::from_iter(receivers.iter().copied().filter(is_changed));
        let is_affected = !changed.is_empty() || senders.iter().any(is_changed);
        let is_local = line.from.is_own_node() || line.to.is_own_node();
        let is_partial = senders.len() * receivers.len() > PAIRS_MAX && !is_local;
        let mut direct = Vec::new();
        for from in senders.iter().copied().filter(|_| is_affected) {
            let is_all = !is_partial || is_changed(&from);
            for to in (if is_all { &receivers } else { &changed }).iter().copied() {
                let has_pod = ends.all[from].is_pods() || ends.all[to].is_pods();
                // One end stands for a class of like pods. A second pod, its *twin*, receives the
                // connections within the class.
                let to = match ends.all[to].kind {
                    _ if !has_pod || ends.are_local(from, to) != is_local => continue,
                    _ if from != to => to,
                    Kind::Pods(_, Some(twin)) => twin,
                    _ => continue,
                };
                direct.extend(pairs(from, Receiver::End(to)));
            }
        }
        let mut through_services = Vec::new();
        let unnamed = line.is_ongoing.then(|| self.fronts_of(line, &receivers));
        let fronts = self.fronts(line).chain(unnamed.into_iter().flatten());
        for front in fronts.filter(|_| !is_local && !is_partial) {
            if is_affected || ends.fronts[front].is_changed() {
                let is_remote =
                    |from: &usize| !receivers.iter().any(|to| ends.are_local(*from, *to));
                let senders = senders.iter().copied().filter(is_remote);
                through_services.extend(senders.flat_map(|it| pairs(it, Receiver::Front(front))));
            }
        }
        Some(Candidate {
            line,
            direct,
            through_services,
            is_partial,
        })
    }

    /// Returns the fronts that the sender of a line may have used.
    fn fronts(&self, line: &Connection) -> impl Iterator<Item = usize> {
        let all = &self.ends.fronts;
        let named = line.services.iter().filter_map(|it| it.rsplit_once(':'));
        named.flat_map(move |(service, port)| {
            let first = all.partition_point(|it| it.id.service.as_str() < service);
            let own = (first..all.len()).take_while(move |it| all[*it].id.service == service);
            own.filter(move |it| {
                let (id, vips) = (&all[*it].id, &all[*it].vips[0]);
                let mut endpoints = vips.iter().flatten().flat_map(|it| &it.endpoints);
                let is_for_sender = match id.way {
                    Way::ClusterAddress => {
                        line.from.kind != EndKind::Outside && port.parse() == Ok(id.port)
                    }
                    // A node masquerades most clients outside the cluster.
                    _ => matches!(line.from.kind, EndKind::Outside | EndKind::Node),
                };
                is_for_sender
                    && line.protocol == Some(id.protocol)
                    && endpoints.any(|it| Some(it.port()) == line.port)
            })
        })
    }

    /// Returns all fronts that lead to the port of a line at some receivers. The record does not
    /// know the Service of a connection that it has not seen begin.
    fn fronts_of(&self, line: &Connection, receivers: &[usize]) -> Vec<usize> {
        let (ends, namespace) = (self.ends, &line.to.namespace);
        let leads_there = |(pod, port)| Some(port) == line.port && receivers.contains(&pod);
        let prefix = format!("{namespace}/");
        let first = ends.fronts.partition_point(|it| it.id.service < prefix);
        let own = ends.fronts.iter().enumerate().skip(first);
        let own = own.take_while(|it| it.1.id.service.starts_with(&prefix));
        let own = own.filter(|(_, front)| {
            (front.id.way == Way::ClusterAddress) != (line.from.kind == EndKind::Outside)
                && line.protocol == Some(front.id.protocol)
                && ends.behind(front, 0).any(leads_there)
        });
        own.map(|it| it.0).collect()
    }

    /// Like [`Finder::find`], with domain names. If the record has none for an outside address, it
    /// may belong to any name that a sender's rules have.
    fn receivers(&self, end: &connections::End, senders: &[usize]) -> Option<Vec<usize>> {
        let ends = self.ends;
        if let Some(resolved) = self.domains.find(ends, end) {
            return Some(vec![resolved]);
        }
        let mut found = self.find(end)?;
        if end.kind == EndKind::Outside && end.domains.is_empty() {
            found.extend(self.named.iter().filter(|name| {
                (senders.iter()).any(|it| is_named_by(ends, &ends.all[*it], &ends.all[**name]))
            }));
        }
        Some(found)
    }

    fn find(&self, end: &connections::End) -> Option<Vec<usize>> {
        let ends = self.ends;
        let outside = end.address.filter(|it| ends.ranges.is_outside(*it));
        let found = match (end.kind, outside) {
            (EndKind::Workload, _) => self.pods(end),
            (EndKind::Node, _) if end.is_own_node() => self.nodes.clone(),
            // Manifests have no addresses of nodes, so these count as outside.
            (EndKind::Node | EndKind::Outside, Some(address)) => {
                let range = ends.ranges.of(address);
                let has = |it: &usize| matches!(ends.all[*it].kind, Kind::Outside(n) if n == range);
                self.outside.iter().copied().filter(has).collect()
            }
            (EndKind::Node, None) => self.nodes.clone(),
            (EndKind::Outside, None) if end.address.is_none() => self.outside.clone(),
            // The record knows only the tunnel address of a node.
            (EndKind::Outside, None) => {
                let has = |it: &usize| match ends.all[*it].kind {
                    Kind::Node(_, own) => own.contains(&end.address),
                    _ => false,
                };
                self.nodes.iter().copied().filter(has).collect()
            }
            (EndKind::Any, _) => {
                let pods = self.workloads.values().flatten();
                pods.chain(&self.nodes)
                    .chain(&self.outside)
                    .copied()
                    .collect()
            }
            (EndKind::Port, _) => Vec::new(),
        };
        Some(found).filter(|it| !it.is_empty())
    }

    /// Returns the classes of the named workload, or of the whole namespace if the name is empty.
    /// Narrows them by the owner's kind and by the pod's name, if these fit any.
    fn pods(&self, end: &connections::End) -> Vec<usize> {
        let (namespace, name) = (end.namespace.as_str(), end.name.as_str());
        let workloads = self.workloads.range((namespace, name)..);
        let workloads =
            workloads.take_while(|(it, _)| it.0 == namespace && [it.1, ""].contains(&name));
        let mut found = Vec::from_iter(workloads.flat_map(|it| it.1).copied());
        let class = |end: &usize| match self.ends.all[*end].kind {
            Kind::Pods(class, _) => Some(&self.ends.classes[class]),
            _ => None,
        };
        let is_owner = |it: &usize| class(it).is_some_and(|it| it.workload.kind == end.owner);
        let is_member =
            |it: &usize| class(it).is_some_and(|it| it.pods.iter().any(|pod| **pod == *end.member));
        for fits in [&is_owner as &dyn Fn(&usize) -> bool, &is_member] {
            if found.len() > 1 && found.iter().any(fits) {
                found.retain(fits);
            }
        }
        found
    }
}

/// Returns the name of an end, without that of a single pod or node.
pub(crate) fn name(end: &connections::End) -> String {
    let end = connections::End {
        member: String::new(),
        ..end.clone()
    };
    end.to_string()
}

/// Most pairs for which a line is compared completely.
const PAIRS_MAX: usize = 10_000;
