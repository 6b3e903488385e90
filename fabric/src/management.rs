//! Management connections between a controller and the nodes: a host for the controller on the
//! underlay, and nodes that listen there or connect to it.
//!
//! ```text
//! host "controller" ──underlay──▶ node: ovsdb-server  pssl:6640 (Manager and SSL rows, as weft pki prints them)
//!                                       br-int        pssl:6653 (configured by the controller over OVSDB)
//! host "controller" pssl:6640, pssl:6653 ◀── the same two, if the nodes connect
//! ```

use std::{
    fmt::Write,
    path::{Path, PathBuf},
};

use anyhow::Context;
use weft_cni::{netns::Netns, offload};
use weft_stream::{
    PeerName, TlsFiles,
    pki::{Directory, Existing, Made, Period},
};

use crate::{
    fabric::Fabric,
    node::{Node, RUN, underlay_ipv4},
};

/// Protocol of the management connections, and which side opens them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// The controller connects over plain TCP.
    Plain,
    /// The controller connects with mutual TLS.
    Tls,
    /// The nodes connect, with mutual TLS.
    Called,
}

/// See the [module](self).
#[derive(Clone, Debug)]
pub struct Management {
    transport: Transport,
    host: Netns,
    addresses: Vec<(String, std::net::IpAddr)>,
    certificates: Option<Certificates>,
}

#[derive(Clone, Debug)]
struct Certificates {
    directory: Directory,
    controller: TlsFiles,
}

impl Management {
    /// Adds the controller's host to the underlay and configures `ovsdb-server` on every node.
    ///
    /// # Errors
    /// If a node refuses its certificate, or the host cannot be created.
    pub async fn open(fabric: &Fabric, transport: Transport) -> anyhow::Result<Management> {
        let host = fabric.add_host(HOST, HOST_NUMBER).await?;
        // A veth leaves checksums to its receiver, and the nodes' userspace datapath does not
        // compute them.
        host.run(|| offload::disable_transmit_checksums("eth0"))??;
        let addresses = fabric.nodes().iter();
        let addresses = addresses.map(|node| (node.name().to_owned(), node.encapsulation()));
        let mut management = Management {
            transport,
            host,
            addresses: addresses.collect(),
            certificates: None,
        };
        if transport != Transport::Plain {
            let root = Path::new(RUN).join("pki");
            let directory = Directory::init(&root, period())?;
            let controller = PeerName::new(HOST)?;
            let controller = directory.controller(&controller, period(), Existing::Refuse)?;
            management.certificates = Some(Certificates {
                directory,
                controller: controller.files,
            });
        }
        let listening = fabric.nodes().iter().map(|node| management.listen(node));
        futures::future::try_join_all(listening).await?;
        Ok(management)
    }

    /// The network namespace to run the controller in.
    #[must_use]
    pub fn host(&self) -> &Netns {
        &self.host
    }

    /// The nodes file. It leaves out the switches' OpenFlow addresses, which have their default.
    #[must_use]
    pub fn nodes_yaml(&self) -> String {
        let scheme = match self.transport {
            Transport::Plain => "tcp",
            Transport::Tls => "ssl",
            Transport::Called => "pssl",
        };
        let mut text = "nodes:\n".to_owned();
        for (name, address) in &self.addresses {
            let host = match address {
                std::net::IpAddr::V4(address) => address.to_string(),
                std::net::IpAddr::V6(address) => format!("[{address}]"),
            };
            let ovsdb = match self.transport {
                Transport::Plain | Transport::Tls => format!("{scheme}:{host}:{PORT}"),
                Transport::Called => format!("{scheme}:{PORT}"),
            };
            let _never = writeln!(text, "- {{name: {name}, ovsdb: \"{ovsdb}\"}}");
        }
        text
    }

    /// Options of `weft run` and `weft controller` that name the certificates.
    #[must_use]
    pub fn arguments(&self) -> Vec<PathBuf> {
        let Some(Certificates { controller, .. }) = &self.certificates else {
            return Vec::new();
        };
        vec![
            "--private-key".into(),
            controller.private_key.clone(),
            "--certificate".into(),
            controller.certificate.clone(),
            "--nodes-ca-cert".into(),
            controller.ca_certificate.clone(),
        ]
    }

    /// The CAs.
    ///
    /// # Errors
    /// If the connections are without TLS.
    pub fn directory(&self) -> anyhow::Result<&Directory> {
        let certificates = self.certificates.as_ref();
        Ok(&certificates
            .context("these connections are without TLS")?
            .directory)
    }

    /// The controller's key and certificates.
    ///
    /// # Errors
    /// If the connections are without TLS.
    pub fn controller_files(&self) -> anyhow::Result<&TlsFiles> {
        let certificates = self.certificates.as_ref();
        Ok(&certificates
            .context("these connections are without TLS")?
            .controller)
    }

    /// Gives a node a new certificate. The files have new names and are set in one transaction, as
    /// `weft pki node --renew` recommends.
    ///
    /// # Errors
    /// If the node refuses it.
    pub async fn renew(&self, node: &Node) -> anyhow::Result<Made> {
        let name = PeerName::new(node.name())?;
        let made = self.directory()?.node(&name, period(), Existing::Renew)?;
        set_ssl(node, &made.files, &[]).await?;
        Ok(made)
    }

    async fn listen(&self, node: &Node) -> anyhow::Result<()> {
        let address = node.encapsulation();
        let listener = |scheme: &str| match address {
            std::net::IpAddr::V4(address) => format!("{scheme}:{PORT}:{address}"),
            std::net::IpAddr::V6(address) => format!("{scheme}:{PORT}:[{address}]"),
        };
        if self.transport == Transport::Plain {
            let manager = ["set-manager", &listener("ptcp")];
            return node.vsctl(&manager).await.map(drop);
        }
        let name = PeerName::new(node.name())?;
        let made = self.directory()?.node(&name, period(), Existing::Refuse)?;
        let manager = match self.transport {
            Transport::Plain | Transport::Tls => listener("pssl"),
            Transport::Called => format!("ssl:{}:{PORT}", underlay_ipv4(HOST_NUMBER)),
        };
        set_ssl(node, &made.files, &["--", "set-manager", &manager]).await
    }
}

/// Sets a node's key, certificate and CA, with further `ovs-vsctl` commands (`more`) in the same
/// transaction.
///
/// # Errors
/// If `ovs-vsctl` fails.
pub async fn set_ssl(node: &Node, files: &TlsFiles, more: &[&str]) -> anyhow::Result<()> {
    let path = |path: &Path| path.display().to_string();
    let (key, certificate) = (path(&files.private_key), path(&files.certificate));
    let ca = path(&files.ca_certificate);
    let mut arguments = vec!["set-ssl", &key, &certificate, &ca];
    arguments.extend(more);
    node.vsctl(&arguments).await.map(drop)
}

/// Name of the controller's host on the underlay.
pub const HOST: &str = "controller";
/// Its number on the underlay, above that of any node.
const HOST_NUMBER: u8 = 250;
/// Port on which the nodes' `ovsdb-server` listens.
pub const PORT: u16 = weft_stream::OVSDB_PORT;

/// Validity of all certificates: longer than any test, and than the time before expiry at which
/// weft starts to warn.
fn period() -> Period {
    Period::days(30)
}
