//! `weft doctor`: nodes, tunnels, addresses, certificates, clocks and versions, the worst first.
//!
//! Nodes have sent each other small probes, and probes of the full MTU. `Examined` has the pairs
//! that were probed and the probes that were *heard*, which means received. A *crossing* is a
//! tunnel or a *direct path*, on which packets between nodes are not encapsulated.
//!
//! Must not: call a tunnel broken if its receiver did not listen.

use std::collections::BTreeSet;

use serde_json::json;
use weft_compiler::internal::read_direct_label;

use super::exam::unknown_nodes;
use super::{Answer, Exit, caveats, covered, edge, nodes};
use crate::document::{Finding, Level};
use crate::exam::Examined;
use crate::facts::Facts;
use crate::words::{count, duration, list};

pub(super) fn answer(snapshot: &Facts, now_ms: u64) -> Answer {
    let exam = &snapshot.exam;
    let mut findings = nodes::folded(nodes::problems(snapshot));
    let unknown = Vec::from_iter(snapshot.nodes.keys().filter(|it| !exam.covers(it)));
    findings.extend(unknown_nodes(snapshot, "tunnels", &unknown));
    if snapshot.nodes.is_empty() {
        findings.push(Finding::unknown("Nodes: weft knows none."));
    } else if findings.is_empty() {
        findings.push(
            Finding::fine(format!("Nodes: {0} of {0} work.", snapshot.nodes.len())).with(
                snapshot
                    .network
                    .uncovered
                    .as_ref()
                    .map(|_| covered::OTHER_NETWORK),
            ),
        );
    }
    findings.extend(covered::uncovered(snapshot));
    findings.extend(crossings(exam));
    findings.extend(snapshot.network.encryption.as_ref().map(|it| it.finding()));
    findings.extend(edge::announcements(&snapshot.network));
    findings.extend(edge::duplicates(&snapshot.network));
    let of_routers = edge::routers(&snapshot.network).into_iter();
    findings.extend(of_routers.filter(|it| it.level != Level::Fine));
    if exam.replicas.is_empty() {
        let summary =
            "Certificates, clocks and versions: not known, because no replica has reported them.";
        findings.push(Finding::unknown(summary));
    } else {
        findings.extend([certificates(snapshot, now_ms), clocks(exam), versions(exam)]);
    }
    findings.sort_by_key(|it| it.level);
    let worst = findings
        .iter()
        .map(|it| it.level)
        .chain(caveats(snapshot).map(|it| it.level))
        .min();
    let facts = json!({
        "mtu": exam.mtu,
        "tunnels": exam.tunnels().count(),
        "broken_tunnels": Vec::from_iter(exam.broken_tunnels()),
        "switches": exam.switches,
        "node_certificates": exam.expiries,
        "replicas": exam.replicas,
    });
    Answer {
        exit: worst.map_or(Exit::Fine, Exit::from),
        ..Answer::of(findings, facts)
    }
}

/// Returns the findings about all probed tunnels and direct paths.
pub(super) fn crossings(exam: &Examined) -> impl Iterator<Item = Finding> {
    [TUNNELS, DIRECT_PATHS]
        .iter()
        .flat_map(|it| probed(exam, it))
}

/// A way between nodes, with the words for its faults.
struct Way {
    title: &'static str,
    is_direct: bool,
    if_closed: &'static str,
}

fn probed(exam: &Examined, way: &Way) -> Vec<Finding> {
    let is_of_way =
        |(from, _): &&(String, String)| read_direct_label(from).is_some() == way.is_direct;
    let (title, all) = (way.title, exam.tunnels().filter(is_of_way).count());
    let full = match way.is_direct {
        true => "packets of full size".to_owned(),
        false => format!("packets of {} bytes", exam.mtu),
    };
    // A broken way has lost the large probe. It is only too narrow if the small one has arrived.
    let (narrow, closed): (Vec<_>, Vec<_>) = (exam.broken_tunnels().filter(is_of_way))
        .partition(|(from, to)| exam.heard.contains(&(from.clone(), to.clone(), false)));
    let kinds = [
        (closed, "carry nothing".to_owned(), way.if_closed),
        (
            narrow,
            format!("lose {full}"),
            "Small packets pass. The network between the nodes has a smaller MTU than weft assumes.",
        ),
    ];
    let name = |(from, to): &&(String, String)| match read_direct_label(from) {
        Some((from, family)) => format!("{from} → {to} ({family})"),
        None => format!("{from} → {to}"),
    };
    let mut findings = Vec::from_iter(kinds.into_iter().filter(|it| !it.0.is_empty()).map(
        |(pairs, fault, remedy)| {
            let names = list(pairs.iter().map(name));
            let summary = format!("{title}: {} of {all} {fault}: {names}.", pairs.len());
            Finding::problem(summary).with([remedy])
        },
    ));
    if findings.is_empty() && all > 0 {
        let summary = format!("{title}: {all} of {all} carry {full}.");
        findings.push(Finding::fine(summary));
    }
    findings
}

fn certificates(snapshot: &Facts, now_ms: u64) -> Finding {
    let first = first_expiry(&snapshot.exam, now_ms);
    let absent = snapshot.nodes.iter().filter(|it| !it.1.has_switch);
    let unseen = list(
        absent
            .map(|it| it.0)
            .filter(|it| !snapshot.exam.expiries.contains_key(*it)),
    );
    if first.level != Level::Fine || unseen.is_empty() {
        return first;
    }
    let summary = format!("Certificates: not known without a connection to {unseen}.");
    Finding::unknown(summary)
}

fn first_expiry(exam: &Examined, now_ms: u64) -> Finding {
    let expiries = exam.replicas.iter().flat_map(|it| &it.expiries);
    let of_nodes = exam
        .expiries
        .iter()
        .map(|(node, time)| (format!("node {node}"), time));
    let expiries = of_nodes.chain(expiries.map(|(authority, time)| (authority.clone(), time)));
    let Some((authority, expiry)) = expiries.min_by_key(|it| it.1) else {
        return Finding::fine("Certificates: none are in use.");
    };
    let left = u64::try_from(*expiry)
        .unwrap_or(0)
        .saturating_mul(1000)
        .saturating_sub(now_ms);
    let expires = format!(
        "Certificates: the first, for {authority}, expires in {}.",
        duration(left)
    );
    match left {
        0 => Finding::problem(format!(
            "Certificates: one for {authority} has expired. Renew it."
        )),
        1..WEEK_MS => Finding::warning(expires).with(["Renew it."]),
        _ => Finding::fine(expires),
    }
}

fn clocks(exam: &Examined) -> Finding {
    match exam.skew_ms {
        0..SKEW_MS => Finding::fine(format!(
            "Clocks: this machine agrees with {}.",
            count(exam.replicas.len(), "replica")
        )),
        skew => Finding::warning(format!(
            "Clocks: a replica differs from this machine by {}.",
            duration(skew)
        ))
        .with(["New certificates may be refused. Check the time service of both."]),
    }
}

fn versions(exam: &Examined) -> Finding {
    let weft = BTreeSet::from_iter(exam.replicas.iter().map(|it| &it.version));
    let mut summary = format!("Versions: weft {}", list(&weft));
    if !exam.switches.is_empty() {
        summary += &format!(
            "; Open vSwitch {}",
            list(BTreeSet::from_iter(exam.switches.values()))
        );
    }
    // The same sources give another build for each kind of processor.
    let parts = Vec::from_iter(weft.iter().filter_map(|it| it.split_once('+')));
    let numbers = BTreeSet::from_iter(parts.iter().map(|it| it.0));
    let processors = BTreeSet::from_iter(parts.iter().map(|it| it.1.split('.').next()));
    let (level, detail) = match weft.len() {
        1 => (Level::Fine, None),
        builds if numbers.len() == 1 && processors.len() == builds => (
            Level::Fine,
            Some("Not known: whether the builds for different processors have the same sources."),
        ),
        _ => (
            Level::Warning,
            Some("The replicas differ. Finish the upgrade."),
        ),
    };
    Finding::new(level, summary + ".").with(detail)
}

const TUNNELS: Way = Way {
    title: "Tunnels",
    is_direct: false,
    if_closed: "Allow UDP port 6081 between the nodes, or 4789 with VXLAN (firewall-cmd --add-port=6081/udp, or ufw allow 6081/udp), and check the routes to their tunnel addresses.",
};
const DIRECT_PATHS: Way = Way {
    title: "Direct paths",
    is_direct: true,
    if_closed: "The nodes' network must carry the addresses of pods: give its routers routes to the nodes' blocks, and switch a cloud's check of addresses off. If a node lacks the nftables table netdev weft-direct, set it up again.",
};
const WEEK_MS: u64 = 7 * 86_400_000;
/// Smallest difference between clocks that is reported.
const SKEW_MS: u64 = 2_000;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::Layout;
    use crate::exam::Replica;

    #[test]
    fn the_facts_of_two_replicas_give_one_verdict() {
        let replica = |own: &str, other: &str, is_full, expiry| {
            let mut snapshot = Facts::default();
            let exam = &mut snapshot.exam;
            (exam.mtu, exam.skew_ms) = (1438, 60_000);
            exam.answered.insert(own.into());
            exam.probed
                .extend([other, "silent"].map(|to| (own.into(), to.into())));
            exam.heard.insert((other.into(), own.into(), is_full));
            let expiries = [("nodes".to_owned(), expiry)].into();
            exam.replicas.push(Replica {
                version: own.into(),
                now_ms: 0,
                expiries,
            });
            snapshot
        };
        let merged = Facts::merge(vec![
            replica("a", "b", true, 1),
            replica("b", "a", false, i64::MAX),
        ]);
        let text = answer(&merged.unwrap(), 2_000).text(Layout::default());
        for part in [
            "✗ Tunnels: 1 of 2 lose packets of 1438 bytes: a → b.",
            "✗ Certificates",
            "! Clocks",
            "! Versions",
        ] {
            assert!(text.contains(part), "{text}");
        }
    }
}
