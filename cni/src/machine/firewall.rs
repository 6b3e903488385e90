//! Lets weft's packets through the node's firewall, with the firewall's own command.
//!
//! A rule in weft's nftables table cannot do that: a packet has to pass every table. And both
//! firewalls rebuild their rules from their own configuration.
//!
//! A port that a rule of the administrator mentions is left alone, because that rule may limit the
//! sources. No port is opened if a rule accepts everything from the node's own network.
//!
//! The command that reverts a change is recorded before the change. The record survives a reboot,
//! as the changes do.
//!
//! Must not: reload or start a firewall, or revert a change that the set-up did not make.

mod firewalld;
mod ufw;

use std::{
    collections::BTreeSet, fmt, fs, io, net::IpAddr, path::Path, process::Stdio, time::Duration,
};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use tokio::{process::Command, time::timeout};
use weft_schema::internal::{settings::Encapsulation, vxlan};

use crate::{
    Error,
    replace::{failed, remove, replace},
};

/// The packets that carry the traffic between nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tunnels {
    /// Their UDP port.
    port: u16,
    /// True if they are also sent in ESP, with keys from IKE.
    is_encrypted: bool,
    /// True if routers also send BFD to a replica that may run on this node.
    pub(crate) has_bfd: bool,
    /// True beside another pod network, where weft has no tunnels and answers no health checks.
    pub(crate) are_absent: bool,
}

impl Tunnels {
    pub(crate) fn new(encapsulation: Encapsulation, is_encrypted: bool) -> Tunnels {
        let port = match encapsulation {
            Encapsulation::Geneve | Encapsulation::None => GENEVE,
            Encapsulation::Vxlan => vxlan::PORT,
        };
        Tunnels {
            port,
            is_encrypted,
            has_bfd: false,
            are_absent: false,
        }
    }

    /// Returns whether ESP is needed, and a listing of rules does not mention it.
    fn lack_esp(self, rules: &str) -> bool {
        self.is_encrypted && !words(rules).any(|it| it == "esp" || it == "ipsec")
    }
}

/// Opens the firewall, if the node has one. `uplink` is the interface with the tunnel
/// address `own`. Returns what the administrator still has to do.
pub(crate) async fn open(
    uplink: &str,
    own: IpAddr,
    tunnel: Tunnels,
) -> Result<Option<String>, Error> {
    let mut needed = missing_ports("", tunnel);
    needed.extend(tunnel.lack_esp("").then(|| "ESP".to_owned()));
    let by_hand = format!("allow {}", needed.join(", "));
    let mut problems = Vec::new();
    let plans = [
        firewalld::plan(uplink, own, tunnel).await,
        ufw::plan(own, tunnel).await,
    ];
    for plan in plans {
        let plan = plan.unwrap_or_else(|error| Plan {
            problem: Some(format!("{error}; {by_hand}, and forwarding for weft0")),
            ..Plan::default()
        });
        problems.extend(plan.problem);
        let mut reverts = read_record()?;
        reverts.extend(plan.changes.iter().map(|change| change.revert.clone()));
        write_record(&reverts)?;
        for Change { apply, .. } in plan.changes {
            match apply.run().await {
                Ok(_) => tracing::info!("firewall changed: {apply}"),
                Err(error) => problems.push(format!("{error}; run on the node: {apply}")),
            }
        }
    }
    let problem = format!("{} (then repeat the node's set-up)", problems.join("; "));
    Ok((!problems.is_empty()).then_some(problem))
}

/// Reverts the changes of all calls of [`open`]. A command that fails is logged, since the
/// firewall may have been stopped or changed.
pub(crate) async fn close() -> Result<(), Error> {
    for revert in read_record()? {
        if let Err(error) = revert.run().await {
            tracing::warn!("{error}; run on the node: {revert}");
        }
    }
    write_record(&BTreeSet::new())
}

/// What a firewall lacks.
#[derive(Debug, Default)]
struct Plan {
    changes: Vec<Change>,
    /// A change that would affect more than weft, as a sentence with its command.
    problem: Option<String>,
}

#[derive(Debug)]
struct Change {
    apply: Call,
    revert: Call,
}

/// A command of a firewall, with its arguments separated by spaces.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Call {
    Firewalld(String),
    Ufw(String),
}

impl Call {
    fn parts(&self) -> (&'static str, &str) {
        match self {
            Call::Firewalld(arguments) => ("firewall-cmd", arguments),
            Call::Ufw(arguments) => ("ufw", arguments),
        }
    }

    /// Returns the standard output.
    async fn run(&self) -> Result<String, Failure> {
        let (program, arguments) = self.parts();
        let failure = |status, reason: &dyn fmt::Display| Failure {
            status,
            message: format!("the firewall may block weft, because {program} failed ({reason})"),
        };
        let mut command = Command::new(program);
        command.args(arguments.split(' ')).stdin(Stdio::piped());
        command.env_clear().env("PATH", PATH).env("LC_ALL", "C");
        let output = timeout(TIMEOUT, command.kill_on_drop(true).output()).await;
        let output = output.map_err(|late| failure(None, &late))?;
        let output = output.map_err(|error| failure(None, &error))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        let reason = errors.trim().lines().last().unwrap_or_default();
        let reason = weft_untrusted::printable(reason, 80);
        Err(failure(output.status.code(), &reason))
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (program, arguments) = self.parts();
        write!(f, "{program} {arguments}")
    }
}

/// A command that has failed.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct Failure {
    /// Its exit status, if it has ended by itself.
    status: Option<i32>,
    message: String,
}

/// Returns weft's ports that a listing of rules does not mention, as `PORT/PROTOCOL`.
fn missing_ports(rules: &str, tunnel: Tunnels) -> Vec<String> {
    let range = |word: &str| {
        let (first, last) = word.split_once(['-', ':']).unwrap_or((word, word));
        Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
    };
    let ranges = Vec::from_iter(words(rules).filter_map(range));
    let missing = ports(tunnel).filter(|(port, _)| !ranges.iter().any(|it| it.contains(port)));
    missing.map(|(port, of)| format!("{port}/{of}")).collect()
}

fn words(rules: &str) -> impl Iterator<Item = &str> {
    rules.split([' ', '\n', ',', '/', '"'])
}

/// Returns whether a text names a network with this address in it.
fn names_network_of(text: &str, own: IpAddr) -> bool {
    let mut networks = text.split([' ', '"']).filter_map(|it| it.parse().ok());
    networks.any(|network: IpNet| network.contains(&own))
}

fn read_record() -> Result<BTreeSet<Call>, Error> {
    let path = Path::new(RECORD);
    match fs::read(path) {
        Ok(json) => serde_json::from_slice(&json).map_err(|error| failed(path, error.into())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(error) => Err(failed(path, error)),
    }
}

fn write_record(reverts: &BTreeSet<Call>) -> Result<(), Error> {
    let path = Path::new(RECORD);
    if reverts.is_empty() {
        if path.exists() {
            remove(path)?;
            // Ignored: the directory may have other files.
            let _ = path.parent().map(fs::remove_dir);
        }
        return Ok(());
    }
    let json = serde_json::to_vec_pretty(reverts).map_err(|error| failed(path, error.into()))?;
    replace(path, &json, 0o600)
}

/// Returns the ports of OVSDB, OpenFlow, the tunnels, health checks of load balancers, IKE and BFD.
pub(crate) fn ports(tunnel: Tunnels) -> impl Iterator<Item = (u16, &'static str)> {
    let always = [(6640, "tcp"), (6653, "tcp")];
    let own_network = (!tunnel.are_absent).then_some([(tunnel.port, "udp"), (10_256, "tcp")]);
    let ike = tunnel.is_encrypted.then_some((500, "udp"));
    // A router sends from a port of its own, so its packets are no replies (RFC 5881 §4).
    let bfd = tunnel.has_bfd.then_some([(3784, "udp"), (4784, "udp")]);
    always
        .into_iter()
        .chain(own_network.into_iter().flatten())
        .chain(ike)
        .chain(bfd.into_iter().flatten())
}

#[cfg(test)]
const PLAIN: Tunnels = Tunnels {
    port: GENEVE,
    is_encrypted: false,
    has_bfd: false,
    are_absent: false,
};
const GENEVE: u16 = 6081;
const RECORD: &str = "/var/lib/weft/firewall.json";
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const TIMEOUT: Duration = Duration::from_secs(120);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ports_of_bfd_are_opened_only_if_a_session_has_it() {
        let missing = |has_bfd| missing_ports("6000-11000", Tunnels { has_bfd, ..PLAIN });
        assert_eq!(missing(false), [""; 0]);
        assert_eq!(missing(true), ["3784/udp", "4784/udp"]);
    }
}
