//! A *crossing* is the way of a packet from one node to another: a tunnel, or the *direct path*, on
//! which the nodes' network carries it without encapsulation.
//!
//! The flows do not show whether the nodes' network carries it. So a command probes the crossings
//! that its answer depends on, and adds the results to the snapshot.

use std::collections::BTreeSet;

use weft_compiler::internal::read_direct_label;

use crate::document::{Finding, Level};
use crate::facts::{Facts, Hop, PathFacts};
use crate::query::Query;

/// The reason why a node refuses to listen. A command may try again.
pub const BUSY: &str = "another command examines the same packets; try again when it has ended";

/// Notes whether packets between pods cross nodes without a tunnel.
pub fn set_direct_paths(snapshot: &mut Facts, are_used: bool) {
    snapshot.network.has_direct_paths = are_used;
}

/// Returns the senders and receivers of the probes that the answer to a query needs.
#[must_use]
pub fn crossings_to_probe(query: &Query, snapshot: &Facts) -> BTreeSet<(String, String)> {
    let works = |name: &str| {
        let node = snapshot.nodes.get(name);
        !snapshot.is_offline && node.is_some_and(|it| it.has_switch && it.trouble.is_none())
    };
    let paths = snapshot.trace.iter().flat_map(|it| &it.paths);
    let traced = paths.filter(|it| it.is_delivered).flat_map(of);
    let mut pairs = Vec::from_iter(traced.flat_map(|it| [(it.from, it.to), (it.to, it.from)]));
    if *query == Query::Status && snapshot.network.has_direct_paths {
        // A probe needs the addresses of pods at both ends.
        let nodes = snapshot
            .nodes
            .iter()
            .filter(|it| it.1.pods > 0 && works(it.0));
        let nodes = Vec::from_iter(nodes.map(|it| it.0.as_str()));
        // Each node of a sample probes the next one, so the probes do not grow with the cluster.
        let ring = nodes
            .iter()
            .copied()
            .step_by(nodes.len().div_ceil(RING_MAX).max(1));
        pairs.extend(ring.clone().zip(ring.cycle().skip(1)));
    }
    pairs.retain(|(from, to)| from != to && works(from) && works(to));
    BTreeSet::from_iter(pairs.into_iter().map(|(from, to)| (from.into(), to.into())))
}

/// Returns the verdict about a path that the flows deliver, if a crossing is broken or in doubt.
pub(crate) fn doubt(path: &PathFacts, snapshot: &Facts) -> Option<Finding> {
    let all = of(path).filter(|_| !snapshot.is_offline);
    // Replies may take another kind of way, so only a loss counts for them.
    let lost_reply = of(path).find_map(|it| {
        let back = Crossing {
            from: it.to,
            to: it.from,
            ..it
        };
        back.doubt(path, snapshot)
            .filter(|it| it.level == Level::Problem)
    });
    let lost_reply = lost_reply.map(|it| it.with(["The packet arrives, but no reply returns."]));
    let worst = all
        .filter_map(|it| it.doubt(path, snapshot))
        .min_by_key(|it| it.level)
        .or(lost_reply)?;
    Some(worst.with(["To check the paths between nodes, run: weft doctor"]))
}

struct Crossing<'a> {
    from: &'a str,
    to: &'a str,
    is_direct: bool,
}

fn of(path: &PathFacts) -> impl Iterator<Item = Crossing<'_>> {
    let ends = path.nodes.iter().zip(path.nodes.iter().skip(1));
    let all = ends.zip(path.hops.iter().filter(|it| it.crosses_nodes()));
    all.map(|((from, to), hop)| Crossing {
        from,
        to,
        is_direct: matches!(hop, Hop::Direct(_)),
    })
}

impl Crossing<'_> {
    fn doubt(&self, path: &PathFacts, snapshot: &Facts) -> Option<Finding> {
        let (exam, from, to) = (&snapshot.exam, self.from, self.to);
        let is_own = |sender: &str| match read_direct_label(sender) {
            Some((node, _family)) => self.is_direct && node == from,
            None => !self.is_direct && sender == from,
        };
        let probes = exam.probed.iter().filter(|it| it.1 == to && is_own(&it.0));
        // `false` selects the small probe, and not the one of the full MTU.
        let heard = probes
            .cloned()
            .map(|(a, b)| exam.heard.contains(&(a, b, false)));
        let heard = Vec::from_iter(heard);
        let refusal = exam
            .failed
            .get_key_value(from)
            .or(exam.failed.get_key_value(to));
        let kind = if self.is_direct {
            "direct path"
        } else {
            "tunnel"
        };
        let way = format!("the {kind} from {from} to {to}");
        Some(match (heard.contains(&true), heard.contains(&false)) {
            (true, false) => return None,
            (false, false) if !self.is_direct && refusal.is_none() => {
                // Only the replicas of both ends together can probe it. This is a warning, so
                // that scripts inside one replica keep their exit status.
                let mut ends = [from, to]
                    .into_iter()
                    .filter_map(|it| snapshot.nodes.get(it));
                ends.find(|it| !it.is_kept && path.socket.is_none())?;
                let doubt = format!(
                    "Not known: whether {way} carries it. To ask all replicas, run: kubectl weft trace"
                );
                Finding::warning(&path.end).with([doubt]).with(&path.notes)
            }
            (false, true) => Finding::problem(format!("Lost: {way} carries no probe.")),
            _ => Finding::unknown(format!("Not known: whether {way} carries it."))
                .with([&path.end])
                .with(refusal.map(|(node, reason)| format!("{node}: {reason}."))),
        })
    }
}

/// Most nodes that `weft status` probes.
const RING_MAX: usize = 32;
