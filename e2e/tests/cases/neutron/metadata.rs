//! Neutron's metadata agent on n1, with only the certificate of that node.
//!
//! ```text
//!  a ─▶ localport ─▶ haproxy ─▶ agent: finds the port in the view ─▶ the case, in place of Nova
//! ```

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use weft_stream::TlsFiles;

use super::{machine::Machine, server::Neutron};
use crate::cases::southbound_clients::SECURE;
use crate::cases::{inspect::eventually, lab::Lab, lab::sh};

/// Makes the sandbox's folder of namespaces a mount point. Otherwise the agent does that later, and
/// the namespaces in it cannot be removed.
pub(super) fn prepare() -> Result<()> {
    std::fs::create_dir_all(NAMESPACES)?;
    let status = std::process::Command::new("mount")
        .args(["--bind", NAMESPACES, NAMESPACES])
        .status()?;
    ensure!(status.success(), "mount: {status}");
    Ok(())
}

/// Waits until the agent has noticed that its node has no machines.
pub(super) async fn await_clean_up() -> Result<()> {
    eventually(async || {
        for entry in std::fs::read_dir(NAMESPACES)? {
            let name = entry?.file_name();
            ensure!(!name.to_string_lossy().starts_with("ovnmeta"), "{name:?}");
        }
        Ok(())
    })
    .await
}

/// Starts the agent, and lets a machine on n1 ask it.
pub(super) async fn agent(
    lab: &Lab,
    neutron: &Neutron,
    a: &Machine,
    files: &TlsFiles,
) -> Result<()> {
    let node = &lab.fabric.nodes()[0];
    let nova = node
        .netns()
        .run(|| std::net::TcpListener::bind("127.0.0.1:8775"))??;
    nova.set_nonblocking(true)?;
    let nova = TcpListener::from_std(nova)?;
    neutron
        .update("ports", &a.port, json!({"device_id": "instance-a"}))
        .await?;
    let settings = format!(
        "[ovs]\novsdb_connection=unix:{}\n[ovn]\novn_sb_connection={SECURE}\n\
         ovn_sb_private_key={}\novn_sb_certificate={}\novn_sb_ca_cert={}\n",
        node.ovsdb().display(),
        files.private_key.display(),
        files.certificate.display(),
        files.ca_certificate.display(),
    );
    neutron.start_agent(node.netns(), &settings)?;

    let ports = neutron.list("ports").await?;
    let port = ports.iter().find(|it| {
        it["device_owner"] == "network:distributed" && it["network_id"] == a.port["network_id"]
    });
    let hop =
        super::machine::address(&port.context("no metadata port")?["fixed_ips"][0]["ip_address"])?;
    a.ip(&format!("route replace {ADDRESS} via {hop}"))?;
    super::agents_are_alive(neutron, &["n1", "n1", "n2", "n3"]).await?;
    let asked = eventually(async || {
        let (netns, curl) = (
            a.pod.netns().clone(),
            format!("curl -qsSf --noproxy '*' -m 5 {ADDRESS}"),
        );
        let seen = tokio::task::spawn_blocking(move || sh(&netns, &curl)).await??;
        ensure!(seen.contains("X-Instance-ID: instance-a"), "{seen}");
        Ok(())
    });
    tokio::select! {
        outcome = asked => outcome,
        outcome = echo_requests(nova) => outcome,
    }
}

/// Replies to each request with its header.
async fn echo_requests(listener: TcpListener) -> Result<()> {
    loop {
        let ((mut stream, _), mut header) = (listener.accept().await?, String::new());
        while !header.ends_with("\r\n\r\n") {
            header.push(stream.read_u8().await?.into());
        }
        let start = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length";
        let reply = format!("{start}: {}\r\n\r\n{header}", header.len());
        stream.write_all(reply.as_bytes()).await?;
    }
}

/// The agent's address, inside the machine's own network.
const ADDRESS: &str = "169.254.169.254";
const NAMESPACES: &str = "/run/netns";
