//! OpenStack's Neutron with its OVN driver, on `weft nb` and `weft controller`. `make e2e-neutron`
//! runs this case.
//!
//! ```text
//!  case ─REST─▶ Neutron ─▶ northbound database ─▶ controller ─▶ n1, n2, n3 ─▶ machines
//!                  ▲────────── southbound view ◀──────┘
//! ```
//!
//! Neutron is slow to start, so this is one case with several steps.

mod bare_metal;
mod ipv6;
mod live_migration;
mod machine;
mod metadata;
mod qos;
mod routing;
mod security;
mod server;
mod switching;
mod trunk;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use weft_stream::TlsFiles;

use super::{
    inspect::eventually,
    lab::{self, Lab},
    programs::{Database, Reach, Role, Setting},
    southbound_clients::serve_with_tls,
};
use machine::Machine;
use server::Neutron;

pub(super) async fn neutron_drives_weft_with_its_ovn_driver() -> Result<()> {
    metadata::prepare()?;
    let setting = Setting::Apart(Database::Weft, Reach::Sockets);
    lab::run_as(setting, 3, "", async |lab| {
        lab.programs.kill(Role::Northd)?;
        lab.nbctl("init").await?;
        routing::prepare_gateways(lab).await?;
        // The agent of n1 reaches the view at its loopback address.
        lab.programs
            .set_controller_host(lab.fabric.nodes()[0].netns().clone());
        let [_, of_n1] = serve_with_tls(lab)?;
        let neutron = Neutron::start().await?;
        let outcome = steps(lab, &neutron, &of_n1).await;
        let log = neutron.log();
        let errors = Vec::from_iter(log.lines().filter(|line| is_error(line))).join("\n");
        outcome.map_err(|error| anyhow::anyhow!("{log}\n{error:#}"))?;
        ensure!(
            errors.is_empty(),
            "{log}\nNeutron has logged errors:\n{errors}"
        );
        // The audit finds warnings too, but a step may have declared them as expected.
        let log = lab.weft_log();
        let refusal = log.lines().find(|line| line.contains(" has no effect"));
        ensure!(refusal.is_none(), "weft refuses a setting: {refusal:?}");
        Ok(())
    })
    .await
}

async fn steps(lab: &mut Lab, neutron: &Neutron, of_n1: &TlsFiles) -> Result<()> {
    agents_are_alive(neutron, &["n1", "n2", "n3"])
        .await
        .context("agents")?;
    neutron.await_synchronization().await?;
    let blue = neutron.create_network("10.83.0").await?;
    let port = |name| json!({"name": name, "network_id": blue["id"]});
    let a = Machine::create(lab, neutron, "n1", port("a")).await?;
    let b = Machine::create(lab, neutron, "n2", port("b")).await?;
    a.reaches(b.address, 80, "b").await?;
    b.reaches(a.address, 80, "a").await?;

    // A machine starts again on another node, after a restart of the controller.
    lab.restart_weft()?;
    agents_are_alive(neutron, &["n1", "n2", "n3"])
        .await
        .context("after a restart")?;
    let port = b.stop(neutron).await?;
    let b = Machine::start(lab, neutron, "n3", &port).await?;
    a.reaches(b.address, 80, "b").await?;

    security::groups(lab, neutron, &a).await?;
    security::address_pairs(neutron, &a, &b).await?;
    let pair = security::vrrp(lab, neutron, &a.pod, &b).await;
    pair.context("VRRP")?;
    switching::names(neutron, &a, &b).await.context("DNS")?;
    switching::virtual_port(lab, neutron).await?;
    qos::policy(lab, neutron, &a, &b).await.context("QoS")?;
    trunk::subport(lab, neutron, &a).await.context("trunk")?;
    ipv6::subnets(lab, neutron).await.context("IPv6")?;
    let migration = live_migration::migrate(lab, neutron, &a).await;
    migration.context("live migration")?;
    metadata::agent(lab, neutron, &a, of_n1)
        .await
        .context("metadata")?;
    routing::router(lab, neutron, &a).await.context("router")?;
    bare_metal::boot(lab, neutron).await.context("bare metal")?;
    a.remove(neutron).await?;
    b.remove(neutron).await?;
    metadata::await_clean_up().await
}

async fn agents_are_alive(neutron: &Neutron, expected: &[&str]) -> Result<()> {
    eventually(async || {
        let agents = neutron.list("agents").await?;
        let alive = agents.iter().filter(|agent| agent["alive"] == true);
        let mut hosts = Vec::from_iter(alive.filter_map(|agent| agent["host"].as_str()));
        hosts.sort_unstable();
        ensure!(hosts == expected, "{agents:?}");
        Ok(())
    })
    .await
}

/// Returns whether a line of Neutron's log is an error. The missing driver for memcached is not.
fn is_error(line: &str) -> bool {
    line.contains(" ERROR ") && !line.contains("oslo_cache.memcache_pool")
}
