//! `weft assert`: checks statements about the network after a change, which may be empty.
//!
//! A statement stands for pairs of *ends*: senders and receivers (`ends.rs`). Each pair must be
//! open, or each must be closed. Pairs that no trace can distinguish share a *situation*, which is
//! traced once (`situations.rs`). The first pair with the wrong verdict is the *counter-example*.
//!
//! Must not: let a statement hold because one of its names matches nothing.

mod doubts;
mod statement;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use weft_inspect::internal::{Report, count, list};
use weft_northd::Diagnostic;

use self::doubts::Scope;
pub use self::statement::Statement;
use self::statement::{Claim, Ends as Named, Name};
use crate::addresses::Ranges;
use crate::change::Edits;
use crate::cluster::{Cluster, Origin};
use crate::domains::{Domains, is_named_by};
use crate::ends::{End, Ends, Kind};
use crate::names::Names;
use crate::ports::Ports;
use crate::possible::PAIRS_MAX;
use crate::sample::{STAND_IN, Sample, StandIns};
use crate::services::Way;
use crate::situations::{Pair, Reason, Receiver, Shift, Situations};

/// A statement with its ends.
struct Check<'a> {
    statement: &'a Statement,
    ends: &'a Ends,
    from: Vec<usize>,
    to: Vec<Receiver>,
    /// For each port of a Service among the receivers, the numbers by which the statement may mean
    /// it.
    numbers: BTreeMap<usize, BTreeSet<Ports>>,
}

/// The ports that senders reach at Services, by sender and Service.
type Reached<'a> = BTreeMap<(usize, &'a str), BTreeSet<Ports>>;

enum Outcome {
    Holds,
    /// With a sentence about the reason.
    Unknown(&'static str),
    /// The sender and the receiver of the counter-example, its ports, and the cause.
    Fails(usize, Receiver, Option<Ports>, Reason),
}

/// Adds a finding for each statement that fails, and one for the others. Returns the JSON of all.
/// Unless all objects are known, no statement counts as holding.
///
/// An error is a sentence about a name that matches nothing.
pub(crate) fn check(
    cluster: &Cluster,
    edits: &Edits,
    statements: &[Statement],
    is_known: bool,
    report: &mut Report,
) -> Result<Value, String> {
    let (ends, invalid) = ends_for(cluster, edits, statements)?;
    let mut situations = Situations::new(&ends);
    let checks = statements.iter().map(|it| Check::new(it, &ends));
    let checks = checks.collect::<Result<Vec<_>, _>>()?;
    for (pairs, _) in checks.iter().flat_map(Check::pairs) {
        for pair in pairs {
            situations.describe(pair);
            situations.request(pair);
        }
    }
    situations.trace();
    let (names, mut facts, mut holding) = (Names::new(&ends), Vec::new(), 0);
    for check in &checks {
        let Statement { place, text, .. } = check.statement;
        let mut fact = json!({"place": place, "statement": text, "holds": null});
        let unknown = format!("Not known: {text} ({place}).");
        let scope = check.scope(cluster, edits);
        let of_service = (check.must_be_open() && cluster.origin == Origin::Manifests)
            .then(|| scope.of_services(|_| true))
            .flatten();
        match check.outcome(&mut situations) {
            Outcome::Holds => {
                let unread = || "It holds for the objects that weft can read.".to_owned();
                let doubt = scope.doubt();
                let doubt = doubt.or_else(|| invalid.as_ref().map(ToString::to_string));
                match doubt.or_else(|| (!is_known).then(unread)) {
                    Some(doubt) => report.unknown(&unknown, &[&doubt]),
                    None => (fact["holds"], holding) = (json!(true), holding + 1),
                }
            }
            Outcome::Unknown(reason) => report.unknown(&unknown, &[reason]),
            // The cluster may have the endpoints or the address that the manifests lack.
            Outcome::Fails(_, Receiver::Front(_), _, Reason::Other(_)) if of_service.is_some() => {
                report.unknown(&unknown, of_service.as_deref().as_slice());
            }
            Outcome::Fails(from, to, ports, reason) => {
                let (from, rule) = (list(names.complete(&[from])), reason.text(&ends));
                let to = match to {
                    Receiver::End(end) => list(names.complete(&[end])),
                    Receiver::Front(front) => ends.fronts[front].id.to_string(),
                };
                let verb = if check.must_be_open() {
                    "does not reach"
                } else {
                    "reaches"
                };
                let ports = ports.map(|it| it.to_string());
                let on = ports
                    .as_ref()
                    .map_or_else(String::new, |it| format!(" on {it}"));
                report.problem(
                    &format!("Fails: {text} ({place})."),
                    &[&format!("{from} {verb} {to}{on}: {rule}.")],
                );
                fact["holds"] = json!(false);
                fact["example"] = json!({"from": from, "to": to, "ports": ports, "rule": rule});
            }
        }
        facts.push(fact);
    }
    if holding > 0 {
        let verb = if holding == 1 { "holds" } else { "hold" };
        report.fine(&format!("{} {verb}.", count(holding, "statement")), &[]);
    }
    Ok(facts.into())
}

/// Returns ends that distinguish all that the statements name, and [`Sample::invalid`].
fn ends_for(
    cluster: &Cluster,
    edits: &Edits,
    statements: &[Statement],
) -> Result<(Ends, Option<Diagnostic>), String> {
    let (mut namespaces, mut networks, mut domains) =
        (BTreeSet::new(), Vec::new(), BTreeSet::new());
    for name in statements.iter().flat_map(Statement::names) {
        match name {
            Named::Network(network) => networks.push(*network),
            Named::Domain(name) => domains.extend([name.clone()]),
            _ => namespaces.extend(name.namespace().map(str::to_owned)),
        }
    }
    let changed = edits.namespaces().filter(|_| !namespaces.contains("*"));
    let scope = (changed.map(|it| &it | &namespaces), StandIns::OfResult);
    let ranges = Ranges::new(cluster, edits, networks);
    let sample = Sample::new(cluster, edits, &ranges, scope).map_err(|it| it.to_string())?;
    let invalid = sample.invalid.clone();
    let mut ends = Ends::new(cluster, sample, ranges);
    Domains::new(&mut ends, &[], &domains);
    Ok((ends, invalid))
}

impl<'a> Check<'a> {
    fn new(statement: &'a Statement, ends: &'a Ends) -> Result<Self, String> {
        let mut check = Check {
            statement,
            ends,
            from: Vec::new(),
            to: Vec::new(),
            numbers: BTreeMap::new(),
        };
        let (mut from, mut to) = (check.find(&statement.from)?, check.find(&statement.to)?);
        let others = |named: BTreeSet<Receiver>| {
            let all =
                ends.those(|it| it.is_pods() || it.is_node() || it.is_outside() || it.is_domain());
            all.into_iter()
                .map(Receiver::End)
                .filter(|it| !named.contains(it))
                .collect()
        };
        match statement.claim {
            Claim::OnlyFrom => from = others(from),
            Claim::OnlyTo => to = others(to),
            Claim::Reaches | Claim::Never => {}
        }
        check
            .from
            .extend(from.into_iter().filter_map(|it| match it {
                Receiver::End(end) if !ends.all[end].is_domain() => Some(end),
                _ => None,
            }));
        check.add_fronts(&to);
        to.extend(check.numbers.keys().map(|it| Receiver::Front(*it)));
        check.to.extend(to);
        Ok(check)
    }

    /// Adds the ports of the named Services, and those that lead outside clients to named pods. A
    /// node masquerades these clients, so a policy for nodes admits them.
    fn add_fronts(&mut self, named: &BTreeSet<Receiver>) {
        let ends = self.ends;
        let has_clients = !self.must_be_open() && self.has_outside_sender();
        for (number, front) in ends.fronts.iter().enumerate() {
            let mut ports = Vec::new();
            if named.contains(&Receiver::Front(number)) {
                let same = ends.fronts.iter().filter(|it| front.is_node_port_of(it));
                ports.extend(same.chain([front]).map(|it| it.id.port));
            } else if has_clients && front.id.way != Way::ClusterAddress {
                let pods = ends.behind(front, 1);
                let pods = pods.filter(|it| named.contains(&Receiver::End(it.0)));
                ports.extend(pods.map(|it| it.1));
            }
            for port in ports {
                let own = self.numbers.entry(number).or_default();
                own.insert(Ports::one(front.id.protocol, port));
            }
        }
    }

    fn has_outside_sender(&self) -> bool {
        self.from.iter().any(|it| self.ends.all[*it].is_outside())
    }

    fn must_be_open(&self) -> bool {
        self.statement.claim == Claim::Reaches
    }

    fn scope(&'a self, cluster: &'a Cluster, edits: &'a Edits) -> Scope<'a> {
        let ends = self.ends;
        let is_outside =
            |it: &Receiver| matches!(it, Receiver::End(it) if ends.all[*it].is_outside());
        Scope {
            statement: self.statement,
            cluster,
            edits,
            ends,
            to: &self.to,
            has_outside: [self.has_outside_sender(), self.to.iter().any(is_outside)],
        }
    }

    fn find(&self, names: &[Name]) -> Result<BTreeSet<Receiver>, String> {
        let (ends, mut all) = (self.ends, BTreeSet::new());
        for Name(word, name) in names {
            let fronts = ends.fronts.iter().enumerate();
            let fronts =
                fronts.filter(|it| matches!(name, Named::Service(own) if *own == it.1.id.service));
            let own = ends
                .those(|it| self.is_named(it, name))
                .into_iter()
                .map(Receiver::End);
            let found = Vec::from_iter(own.chain(fronts.map(|it| Receiver::Front(it.0))));
            if found.is_empty() {
                let hint = match name {
                    Named::Network(_) => {
                        "it has no address outside the cluster, in one of its families"
                    }
                    Named::Service(_) => "no Service with an address has this name",
                    _ => "correct the name, or write nodes for pods on their host's network",
                };
                return Err(format!(
                    "{}: {word} matches nothing; {hint}.",
                    self.statement.place
                ));
            }
            all.extend(found);
        }
        Ok(all)
    }

    fn is_named(&self, end: &End, name: &Named) -> bool {
        let claim = self.statement.claim;
        match (name, &end.kind) {
            (Named::Pods(namespace, name), Kind::Pods(class, _)) if end.is_pods() => {
                let class = &self.ends.classes[*class];
                let id = &class.workload;
                // An invented pod, or one that the change deletes, need not reach anything.
                let is_real = id.kind != STAND_IN && end.states[1].is_some();
                ["*", &*id.namespace].contains(&namespace.as_str())
                    && (name == "*" && (is_real || !self.must_be_open())
                        || *name == id.name
                        || class.pods.iter().any(|it| **it == **name))
            }
            (Named::Nodes, Kind::Node(..)) | (Named::Outside, Kind::Outside(_)) => true,
            (Named::Node(name), Kind::Node(own, _)) => **name == **own,
            (Named::Outside, Kind::Domain(_)) => !self.must_be_open(),
            (Named::Network(network), Kind::Outside(range)) => self
                .ends
                .ranges
                .outside_in(*range)
                .is_some_and(|it| network.contains(&it)),
            (Named::Domain(name), Kind::Domain(own)) => {
                own == name || claim != Claim::Reaches && name.matches(&own.example())
            }
            _ => false,
        }
    }

    fn is_too_large(&self) -> bool {
        self.from.len().saturating_mul(self.to.len()) > PAIRS_MAX
    }

    /// Returns each pair in both families, with the receiver that a counter-example names. That
    /// differs for a *twin*: the second pod of a class, which receives the connections within it.
    fn pairs(&self) -> impl Iterator<Item = ([Pair; 2], Receiver)> {
        let senders = self.from.iter().filter(|_| !self.is_too_large());
        let all = senders.flat_map(|from| self.to.iter().map(|to| (*from, *to)));
        all.filter_map(|(from, named)| {
            let to = self.receiver(from, named)?;
            Some(([0, 1].map(|family| Pair { from, to, family }), named))
        })
    }

    /// Returns the end that receives a sender's packets. `None` if the statement is not about them.
    fn receiver(&self, from: usize, named: Receiver) -> Option<Receiver> {
        let (ends, sender) = (self.ends, &self.ends.all[from]);
        let is_meant = match named {
            Receiver::Front(front) => {
                let id = &ends.fronts[front].id;
                let ports = &self.statement.ports;
                let is_named = |port: &Ports| ports.iter().any(|it| it.common(*port).is_some());
                !self.is_beside(from, front)
                    && sender.is_outside() == (id.way != Way::ClusterAddress)
                    && (ports.is_empty() || self.numbers[&front].iter().any(is_named))
            }
            Receiver::End(end) if end == from => {
                let Kind::Pods(_, twin) = sender.kind else {
                    return None;
                };
                return twin.map(Receiver::End);
            }
            // Without a rule for it, a name is only an outside address.
            Receiver::End(end) if ends.all[end].is_domain() => {
                let is_asked = self.statement.claim != Claim::OnlyTo;
                sender.is_pods() && (is_asked || is_named_by(ends, sender, &ends.all[end]))
            }
            Receiver::End(end) => {
                (sender.is_pods() || ends.all[end].is_pods()) && !ends.are_local(from, end)
            }
        };
        is_meant.then_some(named)
    }

    fn outcome(&self, situations: &mut Situations<'_>) -> Outcome {
        let (mut is_complete, mut has_compared) = (!self.is_too_large(), false);
        let (mut reached, mut refused) = (Reached::new(), BTreeMap::new());
        for (pairs, named) in self.pairs() {
            for pair in pairs {
                if !situations.exists(pair) {
                    continue;
                }
                situations.describe(pair);
                let Some(number) = situations.number() else {
                    is_complete = false;
                    continue;
                };
                has_compared = true;
                let found = self.contradiction(named, &situations.verdicts[number]);
                let failure = found.map(|(ports, reason)| {
                    Outcome::Fails(pair.from, named, ports, situations.resolve(reason))
                });
                let key = |front: usize| (pair.from, self.ends.fronts[front].id.service.as_str());
                let needs_any = self.must_be_open() && self.statement.ports.is_empty();
                match (named, failure) {
                    (Receiver::Front(it), Some(failure)) if needs_any => {
                        refused.insert(key(it), failure);
                    }
                    (_, Some(failure)) => return failure,
                    (Receiver::Front(it), None) => {
                        reached
                            .entry(key(it))
                            .or_default()
                            .extend(&self.numbers[&it]);
                    }
                    (Receiver::End(_), None) => {}
                }
            }
        }
        if !is_complete {
            return Outcome::Unknown("It covers too many workloads or ports; divide it.");
        }
        let is_alone = |from: &usize| self.to.iter().all(|to| self.is_self(*from, *to));
        if !has_compared
            && matches!(self.statement.claim, Claim::Reaches | Claim::Never)
            && self.from.iter().all(is_alone)
        {
            return Outcome::Unknown("It is about a single pod, or about a pod and its own node.");
        }
        if !self.must_be_open() {
            return Outcome::Holds;
        }
        let refusal = refused.into_iter().find(|it| !reached.contains_key(&it.0));
        let failure = refusal.map(|it| it.1);
        (failure.or_else(|| self.without_way(&reached, situations))).unwrap_or(Outcome::Holds)
    }

    /// Returns whether a receiver is the sender itself, or its own node.
    fn is_self(&self, from: usize, to: Receiver) -> bool {
        match to {
            Receiver::End(to) => to == from || self.ends.are_local(from, to),
            Receiver::Front(front) => self.is_beside(from, front),
        }
    }

    /// Returns the first pair or port for which there is nothing to trace. For example, a client
    /// outside the cluster has no way to a Service of the type ClusterIP.
    fn without_way(&self, reached: &Reached<'_>, situations: &Situations<'_>) -> Option<Outcome> {
        let (ends, wanted) = (self.ends, &self.statement.ports);
        let mut all = self
            .from
            .iter()
            .flat_map(|from| self.to.iter().map(|to| (*from, *to)));
        all.find_map(|(from, to)| {
            let ports = match to {
                _ if self.is_self(from, to) => return None,
                Receiver::End(_) => {
                    let exists =
                        |to| (0..2).any(|family| situations.exists(Pair { from, to, family }));
                    let has_way = self.receiver(from, to).is_some_and(exists);
                    (!has_way).then_some(wanted.first().copied())?
                }
                Receiver::Front(front) => {
                    match reached.get(&(from, &ends.fronts[front].id.service)) {
                        None => wanted.first().copied(),
                        Some(open) => {
                            let mut each = wanted.iter().flat_map(|it| it.each());
                            Some(each.find(|it| !open.contains(it))?)
                        }
                    }
                }
            };
            let reason = "it has no such address or port for this sender";
            Some(Outcome::Fails(
                from,
                to,
                ports,
                Reason::Other(reason.into()),
            ))
        })
    }

    /// Returns whether a sender is the node of a pod behind the port of a Service.
    fn is_beside(&self, from: usize, front: usize) -> bool {
        let ends = self.ends;
        ends.all[from].is_node()
            && (ends.behind(&ends.fronts[front], 1)).any(|it| ends.are_local(from, it.0))
    }

    /// Returns the first ports of a pair with the wrong verdict, and its reason. The ports are
    /// `None` if all are closed.
    fn contradiction<'v>(
        &self,
        to: Receiver,
        verdicts: &'v [(Ports, Shift)],
    ) -> Option<(Option<Ports>, &'v Reason)> {
        let (wanted, mut wrong) = (&self.statement.ports, Vec::new());
        for (ports, verdict) in verdicts {
            match (verdict, self.must_be_open()) {
                (Shift::Closes(reason), true) | (Shift::Opens(reason), false) => {
                    wrong.push((*ports, reason))
                }
                _ => {}
            }
        }
        let mut wrong = wrong.into_iter();
        // The port of a Service is compared only if the statement means it.
        match wanted.is_empty() || matches!(to, Receiver::Front(_)) {
            true if wanted.is_empty() && self.must_be_open() => {
                (wrong.len() == verdicts.len()).then(|| Some((None, wrong.next()?.1)))?
            }
            true => wrong.next().map(|(ports, reason)| (Some(ports), reason)),
            false => wrong.find_map(|(ports, reason)| {
                Some((Some(wanted.iter().find_map(|it| it.common(ports))?), reason))
            }),
        }
    }
}
