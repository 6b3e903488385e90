//! Mutual TLS between the controller and the nodes, with real `ovsdb-server` and `ovs-vswitchd`.

use std::{fs, path::Path};

use anyhow::{Context, ensure};
use weft_fabric::{
    management::{self, PORT, Transport, set_ssl},
    node::Node,
    probe::{Family, Probe, probe_all},
};
use weft_stream::{
    OPENFLOW_PORT, PeerName, TlsFiles,
    pki::{Directory, Existing, Period},
};

use super::{
    inspect::eventually,
    lab::{self, Lab, manifests},
    programs::{Database, Reach, Setting},
};

const SETTING: Setting = Setting::Apart(Database::Weft, Reach::Underlay(Transport::Tls));
const NODES_CONNECT: Setting = Setting::Apart(Database::Weft, Reach::Underlay(Transport::Called));

pub(super) async fn a_nodes_certificate_gives_no_access_to_other_nodes() -> anyhow::Result<()> {
    let yaml = manifests(&[("shop", &[])], &[("shop/a", "n1"), ("shop/b", "n2")]);
    lab::run_as(SETTING, 2, &yaml, async |lab| {
        let pods = lab.pods(["shop/a", "shop/b"]).await?;
        for outcome in probe_all(&pods, &[Probe::Icmp, Probe::Tcp(80)]).await {
            ensure!(outcome.rtt.is_some(), "{outcome:?}");
        }
        lab.expect("SSL_accept: error");
        lab.expect("Protocol error");
        let management = lab.programs.management.as_ref().context("no underlay")?;
        let (n1, n2) = (node(lab, "n1")?, node(lab, "n2")?);
        let nodes_ca = management.directory()?.nodes_ca();
        let folder = nodes_ca.parent().context("a root")?.join("nodes/n2");
        // The files of an attacker on n2: its key and certificate, and the CA of the nodes, so that
        // n1's certificate is accepted.
        let stolen = TlsFiles {
            private_key: folder.join("key-1.pem"),
            certificate: folder.join("cert-1.pem"),
            ca_certificate: nodes_ca,
        };
        // Both calls come from n2 and differ only in their certificates.
        for (program, arguments) in calls(n1) {
            let attempt = async |files: &TlsFiles| {
                let mut all = flags(files).to_vec();
                all.extend(arguments.clone());
                let all: Vec<&str> = all.iter().map(String::as_str).collect();
                n2.run(program, &all).await
            };
            attempt(management.controller_files()?).await?;
            let refused = attempt(&stolen).await;
            ensure!(
                refused.is_err(),
                "{program} was accepted with the certificate of n2"
            );
        }
        // A server sends its alert before it writes the line.
        eventually(async || {
            let refusals = n1.logs().matches("certificate verify failed").count();
            ensure!(refusals >= 2, "n1 has logged {refusals} of 2 refusals");
            Ok(())
        })
        .await
    })
    .await
}

pub(super) async fn replacing_certificates_and_their_ca_loses_no_packet() -> anyhow::Result<()> {
    change_certificates(SETTING).await
}

pub(super) async fn nodes_that_connect_to_the_controller_work_like_all_others() -> anyhow::Result<()>
{
    change_certificates(NODES_CONNECT).await
}

async fn change_certificates(setting: Setting) -> anyhow::Result<()> {
    let yaml = manifests(&[("shop", &[])], &[("shop/a", "n1"), ("shop/b", "n2")]);
    lab::run_as(setting, 2, &yaml, async |lab| {
        let [a, b] = lab.pods(["shop/a", "shop/b"]).await?;
        let streams = lab::streams(&a, &b)?;
        let management = lab.programs.management.clone().context("no underlay")?;
        let directory = management.directory()?;
        let ours = management.controller_files()?;
        // First new certificates from the same CAs. The controller's files keep their names, and it
        // notices the change.
        for node in lab.fabric.nodes() {
            management.renew(node).await?;
        }
        let period = Period::days(30);
        let name = PeerName::new(management::HOST)?;
        directory.controller(&name, period, Existing::Renew)?;
        // Then a new CA for the nodes. The controller trusts both until all nodes have changed.
        let next = Directory::init(Path::new("/run/weft/next-pki"), period)?;
        let old = fs::read_to_string(directory.nodes_ca())?;
        let new = fs::read_to_string(next.nodes_ca())?;
        fs::write(&ours.ca_certificate, format!("{old}{new}"))?;
        for node in lab.fabric.nodes() {
            let made = next.node(&PeerName::new(node.name())?, period, Existing::Refuse)?;
            let files = TlsFiles {
                ca_certificate: directory.controllers_ca(),
                ..made.files
            };
            set_ssl(node, &files, &[]).await?;
        }
        fs::write(&ours.ca_certificate, new)?;
        lab::nothing_was_lost(streams)
            .await
            .context("while the files changed")?;
        let streams = lab::streams(&a, &b)?;
        // The controller ends a session of the old CA when it is next used. This closes the others.
        for text in [
            // The controller ends such a session abruptly, which the node logs in several ways.
            // The first two follow if the node still answers a request.
            "SSL_write: system error (Broken pipe)",
            "connection dropped (Broken pipe)",
            "Connection reset by peer",
            "unexpected eof while reading",
            "Input/output error",
            "the CA of the peer's certificate has left",
            "switch disconnected; reconnecting",
            "switch is not reachable; trying again",
            "not connected",
            "database is not reachable; trying again",
            // Logged by nodes that connect to the controller.
            "connection dropped (Connection refused)",
            "default OpenFlow port number",
            // Logged if the manager changes during the handshake.
            "closed the connection during the TLS handshake",
        ] {
            lab.expect(text);
        }
        for node in lab.fabric.nodes() {
            let manager = node.vsctl(&["get-manager"]).await?;
            if setting != NODES_CONNECT {
                node.vsctl(&["del-controller", "br-int"]).await?;
            }
            node.vsctl(&["del-manager"]).await?;
            node.vsctl(&["set-manager", manager.trim()]).await?;
            if setting == NODES_CONNECT {
                // The same address without its port. Without any controller, a switch would delete
                // its flows.
                let controller = node.vsctl(&["get-controller", "br-int"]).await?;
                let (to, _port) = controller.trim().rsplit_once(':').context("a port")?;
                node.vsctl(&["set-controller", "br-int", to]).await?;
            }
        }
        lab.await_log(&["certificate files read again"]).await?;
        lab::nothing_was_lost(streams)
            .await
            .context("while the sessions were reopened")?;
        // This change can only arrive over sessions with the new certificates.
        lab.write("more", Some(&manifests(&[], &[("shop/c", "n2")])))?;
        let [_, _, c] = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        lab::must_reach(&a, &c, Family::Ipv4).await
    })
    .await
}

fn node<'a>(lab: &'a Lab, name: &str) -> anyhow::Result<&'a Node> {
    Ok(lab.fabric.node(name).context("a node")?)
}

/// Programs and arguments that connect to a node over OVSDB and OpenFlow.
fn calls(node: &Node) -> [(&'static str, Vec<String>); 2] {
    let ip = node.encapsulation();
    let (ovsdb, openflow) = (
        format!("ssl:{ip}:{PORT}"),
        format!("ssl:{ip}:{OPENFLOW_PORT}"),
    );
    let words = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect();
    [
        ("ovsdb-client", words(&["-t", "5", "list-dbs", &ovsdb])),
        (
            "ovs-ofctl",
            words(&["-t", "5", "-O", "OpenFlow15", "dump-flows", &openflow]),
        ),
    ]
}

fn flags(files: &TlsFiles) -> [String; 3] {
    let flag = |flag: &str, path: &Path| format!("--{flag}={}", path.display());
    [
        flag("private-key", &files.private_key),
        flag("certificate", &files.certificate),
        flag("ca-cert", &files.ca_certificate),
    ]
}
