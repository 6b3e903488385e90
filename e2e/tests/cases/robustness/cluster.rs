//! Sets a lab up with the settings of a history, and causes and ends its faults.
//!
//! ```text
//! underlay ─┬─ n1, n2, n3: each with its host, and with strongSwan if tunnels are encrypted
//!           ├─ the host of `weft run`
//!           └─ the outside machine
//! ```

use std::time::Duration;

use anyhow::Result;
use weft_e2e::internal::Strongswan;
use weft_fabric::internal::{Client, set_silent};
use weft_fabric::responder::{ContainerPort, Responder, Transport};
use weft_fabric::{management, patience::scaled, tap::Tap};

use super::addresses::{
    DOMAINS, EGRESS_NETWORKS, EXTERNAL_NETWORKS, JOIN_NETWORKS, NODES, OUTSIDE, POD_NETWORKS, POOL,
    ROUTED_TO, SERVICE_NETWORKS, host, outside_ips,
};
use super::features::{Feature, Features};
use super::history::Fault;
use super::probes::Probes;
use crate::cases::attach::run_ip;
use crate::cases::beside::network::{self, BRIDGE};
use crate::cases::inspect::answers;
use crate::cases::lab::{Lab, underlay};
use crate::cases::programs::Role;
use crate::cases::witness::Witness;
use crate::cases::{encapsulation, encryption, host::join, requests};

pub(super) struct Cluster {
    /// The faults that have not ended.
    faults: Vec<Fault>,
    _servers: (Responder, Witness),
    _daemons: Vec<Strongswan>,
}

impl Cluster {
    pub(super) async fn start(
        lab: &mut Lab,
        settings: &Features,
        probes: &Probes,
    ) -> Result<Cluster> {
        for text in PROVOKED {
            lab.expect(text);
        }
        configure(lab, settings).await?;
        for (number, node) in NODES.into_iter().zip(lab.fabric.nodes()) {
            let (mut own, mut interfaces) = (Vec::new(), vec!["weft0"]);
            if !settings.has(Feature::PolicyOnly) {
                for family in settings.families() {
                    own.push(join(lab, node, family).await?);
                }
            } else if number == network::ROUTED {
                // A tap on this host would see the replies of its pods before the switch does.
                continue;
            } else {
                run_ip(
                    node.netns(),
                    &["link", "add", BRIDGE, "up", "type", "bridge"],
                )?;
                own = settings.of(underlay(number));
                interfaces = vec![BRIDGE, "eth0"];
            }
            (probes.lock()).add_machine(&host(number), node.netns(), &interfaces, own)?;
        }
        let mut daemons = Vec::new();
        if settings.has(Feature::Encryption) {
            daemons = Strongswan::on_all(&lab.fabric).await?;
            encryption::switch(lab, true).await?;
            for node in lab.fabric.nodes() {
                probes.lock().uplinks.push(Tap::open(node.netns(), "eth0")?);
            }
        }
        Ok(Cluster {
            faults: Vec::new(),
            _servers: add_outside(lab, settings, probes).await?,
            _daemons: daemons,
        })
    }

    pub(super) async fn begin(&mut self, lab: &mut Lab, fault: Fault) -> Result<()> {
        self.faults.push(fault);
        match fault {
            Fault::ControllerKilled => lab.kill_weft(),
            Fault::ControllerFrozen if self.faults.contains(&Fault::ControllerKilled) => Ok(()),
            Fault::ControllerFrozen => lab.programs.suspend(Role::Controller, true),
            Fault::SwitchRestarts(node) => {
                // It deletes the cached flows from before its restart.
                lab.expect("udpif_key corresponding to unexpected flow (Invalid argument)");
                let node = &lab.fabric.nodes()[usize::from(node - 1)];
                node.kill_vswitchd().await?;
                node.start_vswitchd().await?;
                lab.fabric.restore_underlay(node).await
            }
            Fault::LosesController(node) => lab.fabric.cut(&name(node), management::HOST),
            Fault::LosesPeer(one, other) => lab.fabric.cut(&name(one), &name(other)),
            Fault::LosesEverything(node) => set_silent(&lab.fabric, &name(node), true),
        }
    }

    pub(super) fn end_faults(&mut self, lab: &mut Lab) -> Result<()> {
        let is_killed = self.faults.contains(&Fault::ControllerKilled);
        self.faults.drain(..).try_for_each(|fault| match fault {
            Fault::ControllerKilled => lab.restart_weft(),
            Fault::ControllerFrozen if !is_killed => lab.programs.suspend(Role::Controller, false),
            Fault::ControllerFrozen | Fault::SwitchRestarts(_) => Ok(()),
            Fault::LosesController(node) => lab.fabric.reconnect(&name(node), management::HOST),
            Fault::LosesPeer(one, other) => lab.fabric.reconnect(&name(one), &name(other)),
            Fault::LosesEverything(node) => set_silent(&lab.fabric, &name(node), false),
        })
    }
}

/// Restarts weft with the settings, and sets the hosts up.
async fn configure(lab: &mut Lab, settings: &Features) -> Result<()> {
    let option = |name: &str, networks: &[[&str; 2]]| {
        let networks = Vec::from_iter(networks.iter().flat_map(|it| settings.of(*it)));
        format!("--{name}={}", networks.join(","))
    };
    let kind = match (settings.has(Feature::Vxlan), settings.has(Feature::Direct)) {
        (true, _) => "vxlan",
        (_, true) => "none",
        _ => "geneve",
    };
    let record = if settings.has(Feature::Record) {
        "on"
    } else {
        "off"
    };
    lab.programs.set_controller_options(&[
        "--hosts",
        &format!(
            "--probe-interval={}",
            scaled(Duration::from_secs(1)).as_secs().max(3)
        ),
        &format!("--connections={record}"),
        &option("cluster-cidr", &[POD_NETWORKS]),
        &option("service-cidr", &[SERVICE_NETWORKS]),
        &option("external-cidr", &[EXTERNAL_NETWORKS]),
    ]);
    if settings.has(Feature::PolicyOnly) {
        // For HTTP rules, and for the annotations of tenants.
        lab.expect("needs mode: full");
        network::configure(&lab.fabric, &settings.families())?;
        lab.restart_weft()?;
        // `ovn-nbctl` inserts a missing `NB_Global`, and must not do so together with northd.
        answers("status", 0, &["3 nodes"]).await?;
        return lab.nbctl("init").await.map(drop);
    }
    for option in [
        "--nb-db=/run/weft/nb.db",
        "--watch-interval=1000",
        &requests::rules_option(),
        &format!("--encapsulation={kind}"),
        &option("join-cidr", &[JOIN_NETWORKS]),
        &option("load-balancer-pool", &[POOL]),
    ] {
        lab.programs.add_controller_option(option);
    }
    lab.restart_weft()?;
    let networks = [
        option("cluster-cidr", &[POD_NETWORKS]),
        option("join-cidr", &[JOIN_NETWORKS]),
        option("service-cidr", &[SERVICE_NETWORKS, EXTERNAL_NETWORKS, POOL]),
        option("external-cidr", &[EXTERNAL_NETWORKS, POOL, EGRESS_NETWORKS]),
    ];
    for node in lab.fabric.nodes() {
        encapsulation::set_up_for(node, kind, &networks).await?;
    }
    Ok(())
}

/// Adds the outside machine, and returns its servers.
async fn add_outside(
    lab: &Lab,
    settings: &Features,
    probes: &Probes,
) -> Result<(Responder, Witness)> {
    let netns = Client::start(&lab.fabric).await?.netns;
    for address in underlay(DOMAINS[1].1) {
        run_ip(
            &netns,
            &[
                "address",
                "add",
                &address.to_string(),
                "dev",
                "eth0",
                "nodad",
            ],
        )?;
    }
    for (network, node) in EXTERNAL_NETWORKS.into_iter().zip(underlay(ROUTED_TO)) {
        run_ip(&netns, &["route", "add", network, "via", &node.to_string()])?;
    }
    let own = DOMAINS
        .into_iter()
        .flat_map(|it| settings.of(underlay(it.1)));
    probes
        .lock()
        .add_machine(OUTSIDE, &netns, &["eth0"], own.collect())?;
    let (transport, port) = (Transport::Tcp, 80);
    Ok((
        Responder::start(&netns, OUTSIDE, &[ContainerPort { transport, port }])?,
        Witness::start_at(&netns, OUTSIDE, 53, &outside_ips())?,
    ))
}

fn name(node: u8) -> String {
    format!("n{node}")
}

/// Texts of the warnings that histories cause.
const PROVOKED: &[&str] = &[
    // Faults end sessions.
    "switch disconnected; reconnecting",
    "not connected",
    "|rconn|WARN|br-int<->tcp:",
    "|jsonrpc|WARN|tcp:",
    "|reconnect|WARN|tcp:",
    "no response to inactivity probe",
    // A Service may lack endpoints, and an EgressIP an assignable node.
    "no node has an endpoint",
    "no node can hold",
    // The guard's port exists before its interface, and after it.
    "weft-guard",
    "on nonexistent port 65001",
    // The controller gets its setting before the nodes.
    "set up for VXLAN",
    // A cluster-wide policy with HTTP rules also selects the namespaces of tenants.
    "rules.http: is not served for namespaces with their own router",
    // Two egress addresses can select the same pods.
    "selects it too and is older",
];
