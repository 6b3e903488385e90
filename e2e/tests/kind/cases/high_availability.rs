//! The commands of `docs/guide/high-availability.md`, on three containers with the guide's
//! addresses. Their network has no link to another one, and the cluster takes no part.

use anyhow::{Result, bail, ensure};

use super::page::Page;
use crate::cluster::{Cluster, Version, eventually, folder};
use crate::program::{program, run};

pub(crate) fn a_controller_of_the_guide_takes_over_from_a_lost_machine(_: &Cluster) -> Result<()> {
    let page = Page::open(Version::Current, "high-availability")?;
    let lines = page.block("create-cluster")?.lines();
    let [create, join, serve] = Vec::from_iter(lines.filter(|it| !it.starts_with('#')))[..] else {
        bail!("expected three commands for the database")
    };
    let controller = page.block("weft controller")?;
    let site = Site::create()?;
    site.start(1, &format!("{create}\n{serve} &\n{controller}"))?;
    await_status(1, RUNS)?;
    site.start(2, &format!("{join}\n{serve} &\n{controller}"))?;
    site.start(
        3,
        &format!("{}\n{serve}", join.replace("192.0.2.2", "192.0.2.3")),
    )?;
    await_status(2, "stands by")?;
    for number in [2, 3] {
        let wait = "ovsdb-client wait tcp:127.0.0.1:6641 OVN_Northbound connected";
        docker(&format!("exec {NAME}-{number} {wait}"))?;
    }
    // This machine has the running controller, and the leader of the database.
    docker(&format!("kill {NAME}-1"))?;
    await_status(2, RUNS)
}

/// The network with its containers. They are removed on drop.
struct Site;

impl Site {
    fn create() -> Result<Site> {
        // Removes the leftovers of an interrupted run.
        drop(Site);
        // The option keeps the subnet out of this machine's routes.
        let isolated = "--internal --opt=com.docker.network.bridge.inhibit_ipv4=true";
        docker(&format!(
            "network create {isolated} --subnet=192.0.2.0/24 --gateway=192.0.2.254 {NAME}"
        ))?;
        Ok(Site)
    }

    /// Starts a container that runs a script.
    fn start(&self, number: u8, script: &str) -> Result<()> {
        let name = format!("{NAME}-{number}");
        let create = format!(
            "create --name={name} --network={NAME} --ip=192.0.2.{number} weft-openvswitch:local sh -ec"
        );
        let script = format!("mkdir -p /run/openvswitch; echo 'nodes: []' >nodes.yaml\n{script}");
        run(program("docker").args(create.split(' ')).arg(script))?;
        let weft = Version::Current.program("weft");
        run(program("docker")
            .arg("cp")
            .arg(weft)
            .arg(format!("{name}:/usr/local/bin")))?;
        let schema = folder().join("ovn-nb.ovsschema");
        std::fs::write(
            &schema,
            weft_schema::nb::database_schema().to_json().to_string(),
        )?;
        run(program("docker")
            .arg("cp")
            .arg(schema)
            .arg(format!("{name}:/")))?;
        docker(&format!("start {name}"))
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // Some of them may not exist.
        let _ = docker(&format!("rm --force {NAME}-1 {NAME}-2 {NAME}-3"));
        let _ = docker(&format!("network rm {NAME}"));
    }
}

fn await_status(number: u8, text: &str) -> Result<()> {
    eventually(|| {
        let status = [
            "exec",
            &format!("{NAME}-{number}"),
            "sh",
            "-c",
            "weft status 2>&1 || true",
        ];
        let status = run(program("docker").args(status))?;
        ensure!(status.contains(text), "machine {number}: {status}");
        Ok(())
    })
}

fn docker(words: &str) -> Result<()> {
    run(program("docker").args(words.split(' '))).map(drop)
}

const NAME: &str = "weft-site";
/// A part of the status of a controller that has the lock.
const RUNS: &str = "0 nodes";
