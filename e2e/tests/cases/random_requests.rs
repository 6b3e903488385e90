//! Random HTTP rules beside policies of all other kinds: the model and real requests through real
//! proxies agree about every pair of pods.
//!
//! `WEFT_SEED` selects other policies, labels and nodes.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use serde_json::Value;
use weft_fabric::patience::scaled;
use weft_fabric::pod::Pod;
use weft_fabric::policy::{Request, Verdict, verdicts};
use weft_fabric::probe::{Family, Probe};

use super::lab::{self, PATIENCE, address, tell};
use super::policy_model::{PODS, Senders, Subjects, objects, relabel, subject, text};
use super::preview::install;
use super::random_policies::{self, REQUESTS};
use super::requests::{self, Reply};

pub(super) async fn random_http_rules_filter_requests_as_the_model_predicts() -> Result<()> {
    run(4).await
}

pub(super) async fn many_random_http_rules_filter_requests_as_the_model_predicts() -> Result<()> {
    run(24).await
}

/// The reason why these cases need the kernel datapath. The failed assertion is in
/// `conn_update_state` of `lib/conntrack.c`.
pub(super) const ABORTS: &str =
    "the userspace connection tracking of Open vSwitch 3.1.0 can abort under these requests";

/// A request from one pod to the TCP port 80 of another.
struct Attempt<'a> {
    from: &'a Pod,
    to: &'a Pod,
    family: Family,
    request: Request,
    /// The model's verdicts for egress and ingress.
    verdicts: [Verdict; 2],
}

/// The results that every run must have seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    ServedDirectly,
    ServedThroughOneProxy,
    ServedThroughBothProxies,
    ForbiddenOnEgress,
    ForbiddenOnIngress,
    /// The client connects to its proxy, but the server's policies deny the second leg.
    Unanswered,
    Unconnected,
}

/// The number of variants of [`Outcome`].
const OUTCOMES: usize = 7;

async fn run(rounds: u8) -> Result<()> {
    let seed: u64 = std::env::var("WEFT_SEED").map_or(Ok(SEED), |seed| seed.parse())?;
    let mut random = StdRng::seed_from_u64(seed);
    let mut nodes = ["n1", "n1", "n2", "n2", "n2", "n2"];
    nodes.shuffle(&mut random);
    let replicas = REPLICAS.map(|(name, direction)| {
        requests::replica(name, direction, ["n1", "n2"][random.random_range(..2usize)])
    });
    let cluster = |subjects: &Subjects, policies: &[Value]| {
        let pods = objects(subjects, &nodes, Senders::ByIdentity);
        text(&[&pods[..], &replicas, policies].concat())
    };
    let mut subjects: Subjects = PODS.into_iter().map(|name| (name, subject(name))).collect();
    lab::run(2, &cluster(&subjects, &[]), async |lab| {
        (lab.programs).add_controller_option(&requests::rules_option());
        lab.restart_weft()?;
        let (mut pods, mut proxies) = (Vec::new(), Vec::new());
        for (name, subject) in &mut subjects {
            let pod = lab.await_pod(name).await?;
            subject.addresses = pod.addresses();
            pods.push(pod);
        }
        for (name, direction) in REPLICAS {
            proxies.push(requests::start_proxy(&*lab.await_pod(name).await?, direction).await?);
        }
        let one = format!("{}/32", address(&pods[0], Family::Ipv4)?);
        let networks = ["10.128.0.0/14", "fd77:6566:7400::/64", &one].map(str::to_owned);
        let mut seen = BTreeMap::new();
        for round in 0..ROUNDS_MAX {
            // The first rounds of a seed may lack an outcome.
            if round >= rounds && seen.len() == OUTCOMES {
                break;
            }
            let policies = draw(&mut random, &networks, round);
            if round % 2 == 1 {
                relabel(&mut subjects, &mut random);
            }
            let all = cluster(&subjects, &policies);
            install(lab, &all, round).await?;
            let compared = compare(attempts(&pods, &subjects, &policies)).await;
            let context = || format!("WEFT_SEED={seed}, round {round}: {all}");
            for outcome in compared.with_context(context)? {
                *seen.entry(outcome).or_insert(0) += 1;
            }
        }
        tell(&format!("{seen:?}"));
        ensure!(seen.len() == OUTCOMES, "WEFT_SEED={seed}: only {seen:?}");
        Ok(())
    })
    .await
}

/// Returns policies with HTTP rules, and a part of the others. All of these would deny too much.
fn draw(random: &mut StdRng, networks: &[String], round: u8) -> Vec<Value> {
    let namespaces = ["shop", "office"];
    let mut all = random_policies::random(random, &namespaces, networks);
    all.extend(random_policies::of_cilium(random, &namespaces, networks));
    all.retain(|_| random.random_bool(0.4));
    let http = random_policies::with_http(random, &namespaces, networks, round.into());
    [all, http].concat()
}

/// Returns all requests for a connection that passes a proxy, and one for each other.
fn attempts<'a>(pods: &'a [Arc<Pod>], subjects: &Subjects, policies: &[Value]) -> Vec<Attempt<'a>> {
    let mut all = Vec::new();
    let pairs = pods
        .iter()
        .flat_map(|from| pods.iter().map(move |to| (from, to)));
    for (from, to) in pairs.filter(|(from, to)| from.name() != to.name()) {
        for family in Family::ALL {
            let (client, server) = (&subjects[from.name()], &subjects[to.name()]);
            let is_ipv4 = family == Family::Ipv4;
            let verdicts = verdicts(policies, client, server, Probe::Tcp(80), is_ipv4);
            let requests = match proxies_of(&verdicts) > 0 && !verdicts.contains(&Verdict::Denied) {
                true => &REQUESTS[..],
                false => &REQUESTS[REQUESTS.len() - 1..],
            };
            all.extend(requests.iter().map(|&request| Attempt {
                from,
                to,
                family,
                request,
                verdicts: verdicts.clone(),
            }));
        }
    }
    all
}

async fn compare(attempts: Vec<Attempt<'_>>) -> Result<Vec<Outcome>> {
    let checks = stream::iter(&attempts).map(Attempt::check);
    checks.buffer_unordered(AT_A_TIME).try_collect().await
}

impl Attempt<'_> {
    fn expected(&self) -> Outcome {
        match &self.verdicts {
            [Verdict::Filtered(_), Verdict::Denied] => Outcome::Unanswered,
            [Verdict::Denied, _] | [_, Verdict::Denied] => Outcome::Unconnected,
            [egress, _] if !egress.allows(&self.request) => Outcome::ForbiddenOnEgress,
            [_, ingress] if !ingress.allows(&self.request) => Outcome::ForbiddenOnIngress,
            both => match proxies_of(both) {
                0 => Outcome::ServedDirectly,
                1 => Outcome::ServedThroughOneProxy,
                _ => Outcome::ServedThroughBothProxies,
            },
        }
    }

    /// Sends the request, and returns its outcome if the model has predicted it.
    async fn check(&self) -> Result<Outcome> {
        let (outcome, own) = (self.expected(), address(self.from, self.family)?);
        let (expected, patience) = match outcome {
            Outcome::Unconnected => (Reply::Unconnected, SILENCE),
            Outcome::Unanswered => (Reply::Unanswered, SILENCE),
            Outcome::ForbiddenOnEgress | Outcome::ForbiddenOnIngress => {
                (Reply::Forbidden, PATIENCE)
            }
            _ => (Reply::Served(self.to.name().to_owned(), own), PATIENCE),
        };
        let to = SocketAddr::new(address(self.to, self.family)?, 80);
        let send = async |patience| {
            let socket = requests::socket(self.from.netns(), (own, 0).into())?;
            anyhow::Ok(requests::send(socket, to, (self.request, "-"), scaled(patience)).await)
        };
        let mut reply = send(patience).await?;
        // A busy machine may connect too late.
        if (&expected, &reply) == (&Reply::Unanswered, &Reply::Unconnected) {
            reply = send(4 * SILENCE).await?;
        }
        ensure!(
            reply == expected,
            "{:?} from {} to {} at {to}: expected {outcome:?} for {:?}, found {reply:?}",
            self.request,
            self.from.name(),
            self.to.name(),
            self.verdicts
        );
        Ok(outcome)
    }
}

fn proxies_of(verdicts: &[Verdict; 2]) -> usize {
    let filters = verdicts.iter();
    filters
        .filter(|it| matches!(it, Verdict::Filtered(_)))
        .count()
}

/// The pods of the proxies, with their directions.
const REPLICAS: [(&str, &str); 2] = [("weft-system/in", "ingress"), ("weft-system/out", "egress")];
/// The default seed. In its first four rounds, HTTP rules overlap with each other, with plain rules
/// and denials, with NetworkPolicies, and with the policies of administrators.
const SEED: u64 = 78;
/// Limit for the rounds that wait for a missing outcome.
const ROUNDS_MAX: u8 = 60;
const AT_A_TIME: usize = 64;
/// Time after which a connection or a request counts as dropped.
const SILENCE: Duration = Duration::from_secs(1);
