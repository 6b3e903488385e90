//! Throughput and round trips between pods on two nodes, for each way in which packets cross nodes.
//!
//! Each way gets a new sandbox. Only the kernel datapath encrypts, so `make bench` also runs this
//! in a virtual machine.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use weft_e2e::internal::Strongswan;
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::internal::{POOLS, set_up_host_in};
use weft_fabric::node::Datapath;
use weft_fabric::probe::Family;
use weft_fabric::sandbox;
use weft_schema::internal::settings::Encapsulation;

use crate::ovn::load;
use crate::report::{Report, median};
use crate::running::{PATIENCE, Running};

/// How packets cross nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Way {
    Geneve,
    Vxlan,
    None,
    Ipsec,
}

/// Measures all ways that the datapath of this machine has. Geneve comes first.
pub(crate) async fn compare(weft: &Path, report: &mut Report) -> Result<()> {
    let datapath = Datapath::of_this_machine();
    report.title(&format!(
        "One TCP connection between pods on two nodes, median of {TURNS} turns ({datapath:?} datapath)"
    ))?;
    let mut of_geneve = None;
    for way in Way::value_variants() {
        let name = way.to_possible_value().context("a name")?;
        let name = name.get_name();
        if *way == Way::Ipsec && datapath == Datapath::Userspace {
            report.line(name, "needs the kernel datapath")?;
            continue;
        }
        let mut words = ["underlay", "--way", name, "--weft"]
            .map(OsString::from)
            .to_vec();
        words.push(weft.into());
        let ended = sandbox::run_captured(words, Vec::new(), PATIENCE * 5).await?;
        let errors = String::from_utf8_lossy(&ended.stderr);
        ensure!(ended.status.success(), "{name}: {}: {errors}", ended.status);
        let (bits, round_trip): (f64, Duration) = serde_json::from_slice(&ended.stdout)?;
        let share = bits / *of_geneve.get_or_insert(bits) * 100.0;
        let (megabits, microseconds) = (bits / 1e6, round_trip.as_micros());
        report.line(
            name,
            format_args!("{megabits:.0} Mbit/s, {share:.0} %; {microseconds} µs there and back"),
        )?;
    }
    Ok(())
}

/// Measures one way, and prints its figures as JSON. Must run in a sandbox.
pub(crate) async fn measure(weft: &Path, way: Way) -> Result<()> {
    let config = FabricConfig {
        nodes: 2,
        ..FabricConfig::default()
    };
    let fabric = Arc::new(Fabric::start(&config, |_| {}).await?);
    let (option, encapsulation) = match way {
        Way::Geneve => ("--encapsulation=geneve", Encapsulation::Geneve),
        Way::Vxlan => ("--encapsulation=vxlan", Encapsulation::Vxlan),
        Way::None => ("--encapsulation=none", Encapsulation::None),
        Way::Ipsec => ("--encryption=ipsec", Encapsulation::Geneve),
    };
    let _daemons = match way {
        Way::Ipsec => Strongswan::on_all(&fabric).await?,
        _ => Vec::new(),
    };
    let running = Running::start(weft, &fabric, NAMESPACE, &["--hosts", option], None)?;
    for node in fabric.nodes() {
        set_up_host_in(node, POOLS, encapsulation).await?;
    }
    // A pod gets the MTU of the way only after the hosts are set up.
    crate::running::write_manifests("pods", PODS)?;
    let [client, server] = &running.pods(2).await?[..] else {
        anyhow::bail!("not two pods")
    };
    server.netns().run(|| load::serve(PORT))??;
    let address = server.address(Family::Ipv4).context("an IPv4 address")?;
    let (client, server) = (client.netns(), SocketAddr::new(address, PORT));
    let deadline = Instant::now() + PATIENCE;
    while let Err(error) = client.run(|| load::exchange(server))? {
        ensure!(Instant::now() < deadline, "{server}: {error}");
    }
    let mut rates = Vec::new();
    for _ in 0..TURNS {
        rates.push(client.run(|| load::throughput(server, TURN))??);
    }
    let round_trip = client.run(|| load::round_trip(server, TURN / 2))??;
    let figures = (median(rates), round_trip);
    Ok(serde_json::to_writer(std::io::stdout(), &figures)?)
}

const PORT: u16 = 5001;
const TURNS: usize = 3;
const TURN: Duration = Duration::from_secs(1);
const NAMESPACE: &str = "{apiVersion: v1, kind: Namespace, metadata: {name: default}}";
const PODS: &str = "\
{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {nodeName: n1, containers: []}}
---
{apiVersion: v1, kind: Pod, metadata: {name: b}, spec: {nodeName: n2, containers: []}}
";
