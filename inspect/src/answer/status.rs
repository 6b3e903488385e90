//! `weft status`: everything to act on, the worst first.
//!
//! It turns the merged facts of all replicas into *findings*, sentences with a level. The first one
//! is the verdict, which counts problems and warnings and gives the exit status.

use serde_json::json;

use super::covered::{OTHER_NETWORK, uncovered};
use super::nodes::{self, State};
use super::{Answer, NOT_READY, caveats, doctor, edge, exam, warnings};
use crate::document::{Finding, Level};
use crate::facts::Facts;
use crate::live_migration;
use crate::shared::ProblemKind;
use crate::words::{count, list};

pub(super) fn answer(snapshot: &Facts) -> Answer {
    let mut findings = Vec::from_iter(caveats(snapshot));
    let mut of_nodes = nodes::problems(snapshot);
    if !snapshot.is_ready {
        // No switch is dialled before there are flows for it.
        of_nodes.clear();
        findings.push(Finding::unknown(format!("Not ready: {NOT_READY}.")));
    }
    let empty = snapshot
        .problem_counts
        .get(&ProblemKind::NoEndpoints)
        .copied()
        .unwrap_or(0);
    let failures = snapshot.failures();
    let network = &snapshot.network;
    let mut of_addresses = edge::announcements(network);
    of_addresses.extend(edge::routers(network));
    of_addresses.extend(floods(snapshot));
    of_addresses.extend(staged(snapshot));
    of_addresses.extend(uncovered(snapshot));
    // The probes are a sample, so their success is no finding.
    of_addresses.extend(doctor::crossings(&snapshot.exam).filter(|it| it.level != Level::Fine));
    let unprobed = Vec::from_iter(snapshot.exam.failed.keys());
    findings.extend(exam::unknown_nodes(snapshot, "direct paths", &unprobed));
    let encryption = snapshot.network.encryption.as_ref().map(|it| it.finding());
    let of_network = || of_addresses.iter().chain(&encryption);
    let at = |level| of_network().filter(|it| it.level == level).count();
    let (broken, degraded) = (at(Level::Problem), at(Level::Warning));
    let problems =
        usize::from(snapshot.source_trouble.is_some()) + of_nodes.len() + empty + failures + broken;
    // The remaining problems of objects and rows are warnings. `failures` are those that leave a
    // node out or cut it off.
    let refused = snapshot.problem_counts.values().sum::<usize>() - empty;
    let refused = refused.saturating_sub(failures);
    findings.extend(encryption);
    let more = |level, all: usize, shown, rest: &str| {
        (all > shown).then(|| Finding::new(level, format!("{} more {rest}.", all - shown)))
    };
    findings.extend(nodes::folded(of_nodes));
    findings.extend(of_addresses);
    findings.extend(live_migration::findings(&snapshot.network.migrations));
    findings.extend(snapshot.empty_services.iter().map(|(name, reason)| {
        Finding::problem(format!("Service {name} has no endpoints.")).with(reason)
    }));
    findings.extend(more(
        Level::Problem,
        empty,
        snapshot.empty_services.len(),
        "Services without endpoints",
    ));
    findings.extend(warnings(snapshot));
    findings.extend(more(
        Level::Warning,
        refused,
        snapshot.problems.len() - failures,
        "warnings: the log has them",
    ));
    let others = snapshot
        .nodes
        .iter()
        .filter(|it| it.1.state() == State::Elsewhere);
    let others = list(others.map(|(name, _)| name));
    if !others.is_empty() {
        findings.push(Finding::unknown(format!(
            "Only another replica knows the switches of {others}."
        )));
    }
    findings.sort_by_key(|finding| finding.level);
    let level = findings.first().map_or(Level::Fine, |worst| worst.level);
    let refused = refused + degraded;
    let verdict = match (problems, refused) {
        (0, 0) if level == Level::Fine => "No problems".to_owned(),
        (0, 0) => "No known problems".to_owned(),
        (_, 0) => count(problems, "problem"),
        (0, _) => count(refused, "warning"),
        _ => format!(
            "{}, {}",
            count(problems, "problem"),
            count(refused, "warning")
        ),
    };
    let (nodes, services) = (snapshot.nodes.len(), snapshot.services);
    let pods: usize = snapshot.nodes.values().map(|node| node.pods).sum();
    let size = [
        count(nodes, "node"),
        count(pods, "pod"),
        count(services, "Service"),
    ];
    let verdict = Finding::new(level, format!("{verdict} ({})", size.join(", ")));
    let limit = network.uncovered.as_ref().map(|_| OTHER_NETWORK);
    let limit = limit.or((nodes > 1).then_some(UNPROBED));
    findings.insert(0, verdict.with(limit.filter(|_| level == Level::Fine)));
    // These are revisions of the logical network (`nb_cfg`).
    if let [compiled @ (1..), reached] = snapshot.revisions
        && snapshot.nodes.values().any(|it| it.has_switch)
    {
        findings.push(Finding::new(
            if reached < compiled {
                Level::Unknown
            } else {
                Level::Fine
            },
            format!("Configuration {compiled}: every connected node has {reached}."),
        ));
    }
    let mut facts = json!({ "problems": problems, "warnings": refused, "nodes": nodes, "pods": pods, "services": services });
    let lists = [
        ("addresses", json!(network.addresses)),
        ("floating_addresses", json!(network.floating)),
        ("shared_addresses", json!(network.routers.shared)),
        ("forwardings", json!(network.routers.balanced)),
        ("disabled", json!(network.routers.disabled)),
        ("next_hops", json!(network.next_hops)),
        ("bgp_sessions", json!(network.sessions)),
        ("staged_policies", json!(network.staged)),
        (
            "uncovered_pods",
            json!(Vec::from_iter(network.uncovered.iter().flatten())),
        ),
        ("migrations", json!(network.migrations)),
    ];
    if let Some(facts) = facts.as_object_mut() {
        let lists = lists.into_iter().filter(|it| it.1 != json!([]));
        facts.extend(lists.map(|(key, list)| (key.to_owned(), list)));
    }
    Answer::of(findings, facts)
}

/// Returns a warning if meters have dropped requests for the controller since the last counters.
fn floods(snapshot: &Facts) -> Option<Finding> {
    let ports = list(&snapshot.network.flooding);
    let summary = format!("Too many DHCP or DNS requests come from {ports}.");
    let details = "Its switch drops those above the limit, and other ports are not affected.";
    (!ports.is_empty()).then(|| Finding::warning(summary).with([details]))
}

/// Returns a warning that names all staged policies, so that none is forgotten.
fn staged(snapshot: &Facts) -> Option<Finding> {
    let names = Vec::from_iter(snapshot.network.staged.iter().map(String::as_str));
    let remedy = "weft connections --verdict would-deny lists what they would deny. To enforce one, remove its annotation weft.dev/staged.";
    let summary = format!("Staged, and not enforced: {}.", names.join(", "));
    (!names.is_empty()).then(|| Finding::warning(summary).with([remedy]))
}

/// The limit of a verdict without problems. It is no finding, which would change the exit status.
const UNPROBED: &str = "Tunnels: not known, because only weft doctor probes them.";
