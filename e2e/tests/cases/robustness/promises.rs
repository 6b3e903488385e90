//! The promises of weft: compares probes and traces with the model.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use weft_fabric::patience::scaled;
use weft_inspect::document::Layout;
use weft_inspect::query::{Name, Packet, Trace};
use weft_inspect::{Answer, Exit, Query, Snapshot};

use super::addresses::{OUTSIDE, SERVICE_PORT, egress_ips, outside_ips};
use super::model::{Model, may_arrive, may_arrive_early};
use super::probes::{Probes, TICK};
use super::ways::{Arrival, Way};

/// Returns the promise that the output of a failed history names.
pub(super) fn broken_in(output: &str) -> Option<&'static str> {
    [DENIED, PLAIN, ALLOWED, TRACE]
        .into_iter()
        .find(|it| output.contains(it))
}

/// Judges all arrivals since the last call. `models` has one for each state of the history.
pub(super) fn nothing_denied_has_arrived(probes: &Probes, models: &[Model<'_>]) -> Result<()> {
    let arrivals = std::mem::take(&mut probes.lock().arrivals);
    for (way, arrival, states) in arrivals {
        let possible = &models[states.clone()];
        ensure!(
            may_arrive(possible, &way, &arrival) || may_arrive_early(possible, &way, &arrival),
            "{DENIED}: {way}: {arrival:?}, in the states {states:?} of {}",
            models.len()
        );
    }
    let plain = probes.lock().plain_packet.take();
    ensure!(plain.is_none(), "{PLAIN}: {plain:02x?}");
    Ok(())
}

/// Probes every way. Repeats each until all its allowed receivers have replied.
pub(super) async fn all_allowed_arrives(probes: &Probes, models: &[Model<'_>]) -> Result<()> {
    let model = models.last().context("no state")?;
    let (ways, first) = {
        let prober = probes.lock();
        (prober.ways(), prober.sent.len())
    };
    // A way has a set for each node at which it can enter, and is done when one of them is empty.
    let mut missing: BTreeMap<Way, Vec<BTreeSet<Arrival>>> = BTreeMap::new();
    for way in ways {
        let sets = model
            .entries(&way)
            .into_iter()
            .map(|it| model.arrivals(&way, it));
        missing.insert(way.clone(), sets.collect());
    }
    let (mut patience, mut ticks) = (Patience::new(), tokio::time::interval(TICK));
    while !missing.is_empty() {
        // A Service chooses one endpoint for each probe.
        for (way, sets) in &missing {
            let times = sets.iter().map(BTreeSet::len).fold(1, usize::max);
            probes
                .lock()
                .urgent
                .extend(std::iter::repeat_n(way.clone(), times));
        }
        while !probes.lock().urgent.is_empty() {
            ticks.tick().await;
        }
        let has_time = patience.pause().await;
        nothing_denied_has_arrived(probes, models)?;
        let prober = probes.lock();
        for sent in prober.sent[first..].iter().filter(|it| it.has_reply) {
            for set in missing.get_mut(&sent.way).into_iter().flatten() {
                set.retain(|it| Some(it) != sent.arrival.as_ref());
            }
        }
        missing.retain(|_, sets| sets.iter().map(BTreeSet::len).min() > Some(0));
        if !has_time && !missing.is_empty() {
            let lines = missing.iter().take(LINES).map(|(way, sets)| {
                let own = prober.sent[first..].iter().filter(|it| it.way == *way);
                let seen = BTreeSet::from_iter(own.filter_map(|it| it.arrival.as_ref()));
                format!("\n{way}: no reply after {sets:?}; arrived: {seen:?}")
            });
            bail!(
                "{ALLOWED}, on {} ways:{}",
                missing.len(),
                String::from_iter(lines)
            );
        }
    }
    Ok(())
}

/// Compares `weft trace` with the arrivals, which the packets have confirmed. A trace costs far
/// more than a probe, so this takes only the first ways of each kind. It takes all from outside,
/// because only there a policy judges a translated source.
pub(super) async fn traces_agree(model: &Model<'_>, ways: &[Way]) -> Result<()> {
    let (mut counts, outside) = (BTreeMap::new(), outside_ips());
    let egress = [1, 2].map(egress_ips).concat();
    for way in ways.iter().filter(|it| it.request.is_none()) {
        if way.from == OUTSIDE {
            trace_agrees(model, way).await?;
            continue;
        }
        let arrival = model
            .entries(way)
            .first()
            .and_then(|it| model.connections(way, *it).pop_first());
        let kind = (
            outside.contains(&way.to),
            way.probe.port() == Some(SERVICE_PORT),
            arrival.map(|it| egress.contains(&it.source)),
            model.meets_a_proxy(way),
        );
        let count = counts.entry(kind).or_insert(0);
        *count += 1;
        if *count <= TRACES {
            trace_agrees(model, way).await?;
        }
    }
    Ok(())
}

async fn trace_agrees(model: &Model<'_>, way: &Way) -> Result<()> {
    let mut patience = Patience::new();
    for node in model.entries(way) {
        // The controller learns the state of watches later than the switches.
        while let Err(error) = compare_trace(model, way, node).await {
            ensure!(patience.pause().await, "{TRACE}: {way}: {error:#}");
        }
    }
    Ok(())
}

async fn compare_trace(model: &Model<'_>, way: &Way, node: u8) -> Result<()> {
    let (answer, snapshot) = trace(way, node).await?;
    let (text, expected) = (answer.text(Layout::default()), model.connections(way, node));
    let is_outward = outside_ips().contains(&way.to);
    let is_filtered = text.contains("depends on the request");
    ensure!(!is_filtered || model.meets_a_proxy(way), "{text}");
    // Only the command probes the direct path. The paths below are complete without that.
    if answer.exit == Exit::Unknown && !is_filtered && !text.contains("whether the direct path") {
        // A trace does not know the addresses of names, or the programs of a node.
        let reasons = ["depends on a domain name", "no Service has this port"];
        ensure!(reasons.iter().any(|it| text.contains(it)), "{text}");
        ensure!(
            expected.is_empty() || model.depends_on_a_name(way),
            "{text}"
        );
        return Ok(());
    }
    let paths = snapshot.trace.with_context(|| text.clone())?.paths;
    let receivers = BTreeSet::from_iter(paths.iter().filter_map(|path| {
        if path.result.starts_with("left for the other network") {
            return is_outward.then(|| OUTSIDE.to_owned());
        }
        let port = path
            .result
            .strip_prefix("delivered to ")?
            .split(' ')
            .next()?;
        match port.starts_with("_join") {
            true => is_outward.then(|| OUTSIDE.to_owned()),
            false => Some(Vec::from_iter(port.split(['_', '/', '.']).take(2)).join("/")),
        }
    }));
    ensure!(
        receivers.iter().eq(expected.iter().map(|it| &it.at)),
        "expected {expected:?}:\n{text}"
    );
    for address in [1, 2]
        .into_iter()
        .flat_map(egress_ips)
        .filter(|_| is_outward)
    {
        let is_named = text.contains(&format!("source {address}"));
        ensure!(
            expected.iter().all(|it| (it.source == address) == is_named),
            "expected {expected:?}:\n{text}"
        );
    }
    Ok(())
}

/// Asks the controller as `weft trace` does, without the cost of a process.
async fn trace(way: &Way, node: u8) -> Result<(Answer, Snapshot)> {
    let client = (way.from == OUTSIDE).then(|| way.source.to_string());
    let mut trace = Trace::from(Packet::Between {
        from: Name::new(client.as_ref().unwrap_or(&way.from), "default"),
        to: Name::new(&way.to.to_string(), "default"),
        probe: Some(way.probe.to_string()),
        is_ipv4: Some(way.to.is_ipv4()),
    });
    trace.via = client.map(|_| format!("n{node}"));
    let query = Query::Trace(trace);
    let reply = weft_replica::ask(STATUS_SOCKET.as_ref(), &serde_json::to_string(&query)?).await?;
    let snapshot = serde_json::from_str(&reply).context(reply.clone())?;
    Ok((Answer::new(&query, &snapshot, 0), snapshot))
}

/// The time that watches, keys and announcements may take after all nodes have their flows. It is
/// shorter than that of the lab, because shrinking waits for it in every failing attempt.
struct Patience {
    end: Instant,
    attempts: u32,
}

impl Patience {
    fn new() -> Patience {
        let end = Instant::now() + Duration::from_secs(15) + scaled(Duration::from_secs(5));
        Patience { end, attempts: 0 }
    }

    /// Waits for replies. Returns whether there is time for another attempt.
    async fn pause(&mut self) -> bool {
        tokio::time::sleep(3 * TICK).await;
        self.attempts += 1;
        Instant::now() < self.end || self.attempts < ATTEMPTS
    }
}

const DENIED: &str = "a denied packet has arrived";
const PLAIN: &str = "a tunnel packet was not encrypted";
const ALLOWED: &str = "an allowed packet is lost";
const TRACE: &str = "weft trace differs from the packets";
const STATUS_SOCKET: &str = "/run/weft/status.sock";
/// Least number of attempts. The chance that all miss an endpoint of a Service is below 10⁻⁸.
const ATTEMPTS: u32 = 40;
/// Number of traced ways of each kind.
const TRACES: usize = 2;
/// Most ways that an error lists.
const LINES: usize = 12;
