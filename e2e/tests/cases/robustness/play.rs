//! Plays one history in a lab while the probes run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rand::{SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use weft_e2e::internal::Dnsmasq;
use weft_fabric::kubelet::{Pods, running};
use weft_fabric::{fabric::FabricConfig, patience::scaled, pod::Pod};

use super::addresses::{DNS_POD, DOMAINS};
use super::cluster::Cluster;
use super::features::{Feature, Features};
use super::history::{History, Step};
use super::model::Model;
use super::probes::Probes;
use super::state::{Change, State};
use super::ways::Arrival;
use super::{manifests, promises};
use crate::cases::domain_names::{must_resolve, record};
use crate::cases::inspect::eventually;
use crate::cases::lab::{self, Lab, Mode, PATIENCE, tell, underlay};
use crate::cases::policy_model::{forget_cached_flows, marker, text};
use crate::cases::programs::Setting;
use crate::cases::{encapsulation, encryption, policies, requests};

/// The numbers of ways on which a settled cluster has served requests, and has replied 403.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Requests {
    pub served: usize,
    pub forbidden: usize,
}

pub(super) async fn play(history: &History) -> Result<Requests> {
    with_player(&history.settings, async |it| it.play(history).await).await
}

/// Runs a function on a cluster without objects. No probe is sent before the first history.
pub(super) async fn with_player(
    settings: &Features,
    run: impl AsyncFnOnce(&mut Player<'_>) -> Result<()>,
) -> Result<Requests> {
    let (mut requests, began) = (Requests::default(), Instant::now());
    let config = FabricConfig {
        is_underlay_ipv6: settings.has(Feature::Ipv6),
        ..FabricConfig::default()
    };
    let mode = match settings.has(Feature::PolicyOnly) {
        true => Mode::Beside,
        false => Mode::Full,
    };
    lab::run_in((Setting::Remote, mode), config, "", async |lab| {
        let (probes, mut prober) = (Probes::default(), JoinSet::new());
        probes.lock().is_policy_only = mode == Mode::Beside;
        let cluster = Cluster::start(lab, settings, &probes).await?;
        prober.spawn(probes.clone().run(lab.kubelet.pods()));
        let mut player = Player {
            lab,
            settings,
            cluster,
            probes,
            states: Vec::new(),
            unwritten: None,
            dns: None,
            proxies: BTreeMap::new(),
            requests: &mut requests,
        };
        player.write(player.empty_state())?;
        tokio::select! {
            played = run(&mut player) => played?,
            Some(failed) = prober.join_next() => failed?.context("the probes")?,
        }
        prober.shutdown().await;
        let sent = std::mem::take(&mut *player.probes.lock()).sent;
        let arrived = sent.iter().filter(|it| it.arrival.is_some()).count();
        tell(&format!(
            "{:?}: {arrived} of {} probes arrived in {:.0?}; {:?}",
            settings.0,
            sent.len(),
            began.elapsed(),
            player.requests
        ));
        player.finish().await
    })
    .await?;
    Ok(requests)
}

/// Returns the number of steps before the failure, from the output of a failed history.
pub(super) fn steps_in(output: &str) -> Option<usize> {
    output
        .rsplit_once(PLAYED)?
        .1
        .split(':')
        .next()?
        .parse()
        .ok()
}

pub(super) struct Player<'a> {
    pub lab: &'a mut Lab,
    settings: &'a Features,
    cluster: Cluster,
    probes: Probes,
    /// Every state that was written.
    states: Vec<State>,
    /// Changes that follow each other are written at once.
    unwritten: Option<State>,
    dns: Option<Dnsmasq>,
    /// By the names of their pods.
    proxies: BTreeMap<String, Child>,
    requests: &'a mut Requests,
}

impl Player<'_> {
    pub(super) async fn play(&mut self, history: &History) -> Result<()> {
        self.probes.lock().is_sending = true;
        for (before, step) in history.steps.values().chain([&Step::Settle]).enumerate() {
            let played = before + usize::from(!matches!(step, Step::Settle));
            self.take(step)
                .await
                .with_context(|| format!("{history}{PLAYED}{played}"))?;
        }
        Ok(())
    }

    /// Removes all objects, stops the probes, and forgets all pods, so that another history can
    /// follow.
    pub(super) async fn clear(&mut self) -> Result<()> {
        let empty = self.empty_state();
        (self.probes.lock().is_sending, self.dns) = (false, None);
        // As on Kubernetes, a pod's programs close their connections before its port is removed.
        eventually(async || {
            ensure!(!self.probes.lock().has_open_requests(), "a request is open");
            Ok(())
        })
        .await?;
        self.write(empty.clone())?;
        self.await_last_state().await?;
        let directory = self.probes.lock().directory.clone();
        let models = Vec::from_iter(self.states.iter().map(|it| Model::new(it, &directory)));
        promises::nothing_denied_has_arrived(&self.probes, &models)?;
        self.probes.lock().forget_pods();
        self.states.fill(empty);
        Ok(())
    }

    fn empty_state(&self) -> State {
        let mut state = State::default();
        state.is_policy_only = self.settings.has(Feature::PolicyOnly);
        state
    }

    async fn take(&mut self, step: &Step) -> Result<()> {
        if let Some(state) = self.unwritten.take_if(|_| !matches!(step, Step::Change(_))) {
            self.write(state)?;
        }
        match step {
            Step::Change(change) => {
                if let Change::Service(number, Some(service)) = change {
                    self.probes.lock().add_service(*number, service.kind);
                }
                let last = || self.states.last().cloned().unwrap_or_default();
                self.unwritten.get_or_insert_with(last).apply(change);
            }
            Step::Begin(fault) => self.cluster.begin(self.lab, *fault).await?,
            Step::Wait(time) => tokio::time::sleep(Duration::from_millis(*time)).await,
            Step::Settle => self.settle().await?,
        }
        Ok(())
    }

    fn write(&mut self, state: State) -> Result<()> {
        let mut objects = manifests::objects(self.settings, &state);
        self.states.push(state);
        objects.push(marker(self.states.len()).0);
        self.probes.lock().states.end = self.states.len();
        self.add_proxied_ways();
        self.lab.write("case", Some(&text(&objects)))
    }

    /// Lets the prober send requests on the ways that meet a proxy in the last state.
    fn add_proxied_ways(&self) {
        let mut prober = self.probes.lock();
        let model = Model::new(&self.states[self.states.len() - 1], &prober.directory);
        let mut ways = prober.ways();
        ways.retain(|it| it.request.is_none() && model.meets_a_proxy(it));
        prober.proxied.extend(ways);
    }

    /// Starts the proxy in each new replica, and ends those of removed ones.
    async fn follow_replicas(&mut self) -> Result<()> {
        let replicas = &self.states[self.states.len() - 1].replicas;
        (self.proxies).retain(|name, _| replicas.values().any(|it| it.name == *name));
        for (direction, replica) in replicas {
            if !self.proxies.contains_key(&replica.name) {
                let pod = self.lab.await_pod(&replica.name).await?;
                let proxy = requests::start_proxy(&pod, direction).await?;
                self.proxies.insert(replica.name.clone(), proxy);
            }
        }
        Ok(())
    }

    /// Ends all faults, and waits until the nodes have the last state. Returns its pods.
    async fn await_last_state(&mut self) -> Result<Vec<Arc<Pod>>> {
        self.cluster.end_faults(self.lab)?;
        self.follow_replicas().await?;
        let (lab, last) = (&*self.lab, self.states.len() - 1);
        eventually(async || lab.await_group(&marker(self.states.len()).1).await).await?;
        let wanted = BTreeSet::from_iter(self.states[last].pods.keys().chain(self.proxies.keys()));
        let are_all = |pods: &Pods| {
            pods.keys().eq(wanted.iter().copied()) && running(pods).len() == wanted.len()
        };
        let pods = lab.kubelet.wait(scaled(PATIENCE), are_all).await?;
        // This wait is cheaper than that of the audit, which compiles again and again.
        if let Err(error) = lab.nbctl_with(&["--wait=hv"], "sync").await {
            return Err(error.context(progress(lab).await));
        }
        policies::settle(lab).await?;
        // The revalidation that has just ended may have begun before the last change of flows.
        for node in lab.fabric.nodes() {
            node.appctl("revalidator/wait", &[]).await?;
        }
        forget_cached_flows(lab).await?;
        self.probes.lock().follow(&pods)?;
        self.probes.lock().proxied.clear();
        self.add_proxied_ways();
        Ok(pods)
    }

    async fn settle(&mut self) -> Result<()> {
        let (pods, last) = (self.await_last_state().await?, self.states.len() - 1);
        let (directory, mut ways) = {
            let mut prober = self.probes.lock();
            prober.states.start = last;
            (prober.directory.clone(), Vec::from_iter(prober.ways()))
        };
        let models = Vec::from_iter(self.states.iter().map(|it| Model::new(it, &directory)));
        if let (None, Some(pod)) = (&self.dns, pods.iter().find(|it| it.name() == DNS_POD)) {
            let records = DOMAINS.map(|(name, number)| record(name, underlay(number)));
            self.dns = Some(Dnsmasq::start(pod, &records)?);
        }
        for pod in pods.iter().filter(|it| models[last].resolves(it.name())) {
            self.resolve_all(pod).await?;
        }
        promises::all_allowed_arrives(&self.probes, &models).await?;
        for way in ways.iter().filter(|it| it.request.is_some()) {
            let node = models[last].entries(way).first().copied();
            match node.and_then(|it| models[last].arrivals(way, it).pop_first()) {
                Some(it) if it == Arrival::forbidden() => self.requests.forbidden += 1,
                Some(_) => self.requests.served += 1,
                None => {}
            }
        }
        ways.shuffle(&mut StdRng::seed_from_u64(last.try_into()?));
        promises::traces_agree(&models[last], &ways).await?;
        promises::nothing_denied_has_arrived(&self.probes, &models)
    }

    async fn resolve_all(&self, pod: &Pod) -> Result<()> {
        for (name, _) in DOMAINS {
            for family in self.settings.families() {
                eventually(async || must_resolve(pod, name, family).await).await?;
            }
        }
        Ok(())
    }

    /// Removes what the audit of the lab would find left over.
    async fn finish(self) -> Result<()> {
        if self.settings.has(Feature::Encryption) {
            encryption::switch(self.lab, false).await?;
        }
        if !self.settings.has(Feature::PolicyOnly) {
            encapsulation::uninstall(self.lab).await?;
        }
        Ok(())
    }
}

/// Describes how far a change has come, for the error of a wait that has not ended.
async fn progress(lab: &Lab) -> String {
    let numbers = lab.nbctl("--columns=nb_cfg,sb_cfg,hv_cfg list NB_Global");
    let mut text = numbers.await.unwrap_or_else(|error| format!("{error:#}\n"));
    for command in ["status", "nodes"] {
        text += &match Command::from(lab::weft(&[command])).output().await {
            Ok(it) => String::from_utf8_lossy(&[it.stdout, it.stderr].concat()).into_owned(),
            Err(error) => format!("weft {command}: {error}\n"),
        };
    }
    text
}

const PLAYED: &str = "steps played: ";
