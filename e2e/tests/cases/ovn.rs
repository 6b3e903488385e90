//! The real OVN, for cases that compare weft with it. Its daemons end with the sandbox of the case.

use anyhow::Result;
use weft_fabric::{node::Node, patience::scaled};

use super::lab::{self, PATIENCE};

/// Starts the databases and `ovn-northd` in the directory of a node.
pub(super) async fn start_central(node: &Node) -> Result<()> {
    for it in ["nb", "sb"] {
        let schema = format!("/usr/share/ovn/ovn-{it}.ovsschema");
        node.run("ovsdb-tool", &["create", &format!("{it}.db"), &schema])
            .await?;
        detach(
            node,
            &format!("ovsdb-server --remote=punix:{it}.sock {it}.db"),
        )
        .await?;
    }
    let [nb, sb] = ["nb", "sb"].map(|it| remote(node, it));
    sbctl(node, "init").await?;
    detach(
        node,
        &format!("ovn-northd --pidfile --ovnnb-db={nb} --ovnsb-db={sb}"),
    )
    .await
}

/// Starts `ovn-controller` on a node that has a `system-id` and a tunnel address.
pub(super) async fn start_controller(node: &Node, central: &Node) -> Result<()> {
    let remote = format!("external_ids:ovn-remote={}", remote(central, "sb"));
    let tunnel = "external_ids:ovn-encap-type=geneve";
    node.vsctl(&["set", "Open_vSwitch", ".", &remote, tunnel])
        .await?;
    detach(
        node,
        &format!("ovn-controller --pidfile unix:{}", node.ovsdb().display()),
    )
    .await
}

/// Like [`Lab::nbctl`](lab::Lab::nbctl), for the database in the directory of a node. Waits until
/// the switches have the flows.
pub(super) async fn nbctl(central: &Node, commands: &str) -> Result<()> {
    let database = format!("--db={}", remote(central, "nb"));
    let timeout = format!("--timeout={}", scaled(PATIENCE).as_secs());
    for commands in [commands, "sync"] {
        let mut words = vec![database.clone(), timeout.clone(), "--wait=hv".to_owned()];
        words.extend(lab::nbctl_words(commands));
        let words = Vec::from_iter(words.iter().map(String::as_str));
        central.run("ovn-nbctl", &words).await?;
    }
    Ok(())
}

/// Runs one command on the southbound database in the directory of a node.
pub(super) async fn sbctl(central: &Node, command: &str) -> Result<String> {
    let database = format!("--db={}", remote(central, "sb"));
    let words = Vec::from_iter([database.as_str()].into_iter().chain(command.split(' ')));
    central.run("ovn-sbctl", &words).await
}

/// Sends a command to a daemon of OVN on a node.
pub(super) async fn appctl(node: &Node, daemon: &str, command: &str) -> Result<()> {
    let here = format!("OVN_RUNDIR={}", node.directory().display());
    node.run("env", &[&here, "ovn-appctl", "-t", daemon, command])
        .await
        .map(drop)
}

/// Returns the address of the database `nb` or `sb`.
pub(super) fn remote(central: &Node, database: &str) -> String {
    format!("unix:{}/{database}.sock", central.directory().display())
}

async fn detach(node: &Node, command: &str) -> Result<()> {
    let here = node.directory().display();
    let line =
        format!("OVN_RUNDIR={here} {command} --detach --no-chdir -vconsole:off -vsyslog:off");
    node.run("env", &Vec::from_iter(line.split(' ')))
        .await
        .map(drop)
}
