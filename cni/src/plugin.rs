//! The CNI plugin, which container runtimes call for every pod.
//!
//! ```text
//! environment ─▶ Command (the operation, and its container)   ┐                    ┌▶ standard output: the result, or an error
//! standard input ─▶ Configuration (the network's, with a      ├─▶ attach, detach … ┤
//!                   prevResult of the plugins before it)      ┘                    └▶ log file: one line each
//! ```
//!
//! Source: the Container Network Interface specification 1.1.0, sections 2 and 5.
//!
//! Must not: connect to anything but the node's own Open vSwitch, or print anything but the answer.

mod beside;
mod command;
mod configuration;
mod failure;
mod log;
mod result;
mod status;
mod version;

use std::{
    env,
    io::{self, IsTerminal, Read, Write},
    process::ExitCode,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use tracing::Instrument;

use crate::{
    Attach, Check, Collect, Detach, attach_pod, check, collect, detach, host_interface_name,
    link::open_links, netns::Netns,
};

use command::{Attachment, Command};
use configuration::Configuration;
use failure::{Code, Failure};
use version::Version;

/// Returns whether a container runtime has started this process, rather than a user.
pub(crate) fn is_called() -> bool {
    env::var_os("CNI_COMMAND").is_some()
}

/// Executes the command in the environment, and prints the answer.
pub(crate) fn main() -> ExitCode {
    let mut input = Vec::new();
    // A terminal is not read, so that users need not press Ctrl-D after
    // `CNI_COMMAND=VERSION weft-cni`.
    let read = match io::stdin().is_terminal() {
        true => Ok(0),
        false => io::stdin().read_to_end(&mut input),
    };
    let version = Version::asked_for(&input);
    let answer = read
        .map_err(|error| Failure::new(Code::Io, format!("standard input: {error}")))
        .and_then(|_| answer(&|name| env::var(name).ok(), &input));
    let (text, code) = match answer {
        Ok(None) => return ExitCode::SUCCESS,
        Ok(Some(result)) => (result, ExitCode::SUCCESS),
        Err(failure) => (failure.to_json(&version), ExitCode::FAILURE),
    };
    match writeln!(io::stdout(), "{text:#}") {
        Ok(()) => code,
        Err(_) => ExitCode::FAILURE,
    }
}

fn answer(
    variable: &dyn Fn(&str) -> Option<String>,
    input: &[u8],
) -> Result<Option<Value>, Failure> {
    let command = Command::read(variable)?;
    if let Command::Version = command {
        let asked = Version::asked_for(input);
        return Ok(Some(
            json!({"cniVersion": asked, "supportedVersions": Version::ALL}),
        ));
    }
    let configuration = Configuration::read(input)?;
    command.is_known_to(configuration.version)?;
    log::start(&configuration);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(Code::Io, format!("runtime: {error}")))?;
    let span = match command.attachment() {
        Some(of) => {
            tracing::info_span!("cni", command = command.name(), container = %of.container, interface = %of.interface)
        }
        None => tracing::info_span!("cni", command = command.name()),
    };
    let outcome = runtime.block_on(async {
        let outcome = run(&command, &configuration).instrument(span).await;
        close_connections().await;
        outcome
    });
    // Does not wait for blocking calls, which may hang in the kernel.
    runtime.shutdown_background();
    outcome
}

/// Waits a moment for connections to close, since ovsdb-server logs a warning for each that is
/// aborted.
async fn close_connections() {
    let metrics = tokio::runtime::Handle::current().metrics();
    let mut ticks = tokio::time::interval(Duration::from_millis(1));
    let all = async {
        while metrics.num_alive_tasks() > 0 {
            ticks.tick().await;
        }
    };
    if tokio::time::timeout(CLOSE_TIMEOUT, all).await.is_err() {
        tracing::debug!("a connection was not closed in time");
    }
}

async fn run(command: &Command, configuration: &Configuration) -> Result<Option<Value>, Failure> {
    let started = Instant::now();
    let outcome = match command {
        _ if let Some(own) = &configuration.beside => {
            beside::run(command, configuration, own).await
        }
        Command::Add(attachment) => add(attachment, configuration).await.map(Some),
        Command::Del(attachment) => del(attachment, configuration).await.map(|()| None),
        Command::Check(attachment) => compare(attachment, configuration).await.map(|()| None),
        Command::Gc => collect_garbage(configuration).await.map(|()| None),
        Command::Status => status::check(configuration).await.map(|()| None),
        Command::Version => Ok(None),
    };
    let took_ms = started.elapsed().as_millis();
    match &outcome {
        Ok(_) if command.changes_something() => tracing::info!(%took_ms, "done"),
        Ok(_) => tracing::debug!(%took_ms, "done"),
        Err(failure) => tracing::warn!(%took_ms, error = %failure, "failed"),
    }
    outcome
}

async fn add(attachment: &Attachment, configuration: &Configuration) -> Result<Value, Failure> {
    let netns = attachment.netns()?;
    if let Some(key) = configuration.unsupported() {
        return Err(Failure::new(Code::UnsupportedField, key));
    }
    refuse_taken_name(attachment)?;
    // After a boot, pods may start before the set-up, and the kubelet probes them.
    let networks = &configuration.cluster_networks;
    if let Err(error) = async { open_links()?.add_unreachable(networks).await }.await {
        tracing::warn!(error = %error.with_causes(), "packets for pods may leave this node until it is set up");
    }
    let port = attachment.port(configuration);
    let what = Attach {
        ovsdb: configuration.ovsdb.clone(),
        netns: netns.to_owned(),
        interface: attachment.interface.clone(),
        iface_id: port.clone(),
        uid: attachment.uid().to_owned(),
        sandbox: attachment.container.clone(),
        network: configuration.name.clone(),
        with: String::new(),
        bandwidth: configuration.bandwidth(),
        patience: configuration.timeout(),
    };
    let all = attach_pod(&what)
        .await
        .map_err(|error| Failure::of_attachment(&error, &attachment.owner(), &port))?;
    let mut result = None;
    for (interface, attached) in all {
        tracing::info!(%port, interface, addresses = ?attached.addresses, host_interface = %attached.host_interface, steps_ms = %attached.steps, "attached");
        let attachment = attachment.with_interface(&interface);
        result = Some(match result {
            None => result::of(&attached, &attachment, configuration),
            Some(before) => result::of(&attached, &attachment, &configuration.after(before)),
        });
    }
    Ok(result.unwrap_or_default())
}

/// Returns an error if the container already has an interface of this name, as CNI requires, or if
/// its network namespace cannot be used.
fn refuse_taken_name(attachment: &Attachment) -> Result<(), Failure> {
    let path = attachment.netns()?;
    let unusable = |code: Code, problem: &str| {
        Failure::new(code, format!("CNI_NETNS={}: {problem}", path.display()))
    };
    let netns = Netns::open(path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => unusable(Code::UnknownContainer, "there is no such file"),
        _ => unusable(Code::Environment, &error.to_string()),
    })?;
    let is_own = Netns::current().is_ok_and(|own| own.is(&netns));
    if is_own && !attachment.may_be_host {
        return Err(Failure::new(
            Code::OwnNamespace,
            format!(
                "CNI_NETNS={} is the host's own network namespace; set CNI_NETNS_OVERRIDE=1 if that is intended",
                path.display()
            ),
        ));
    }
    let name = attachment.interface.as_str();
    let is_there = netns.run(|| nix::net::if_::if_nametoindex(name).is_ok());
    let is_there = is_there.map_err(|error| {
        let problem = format!("not a network namespace: {error}");
        unusable(Code::Environment, &problem)
    })?;
    // Multus calls ADD again for a secondary interface, which was attached together with the first
    // one.
    let host = host_interface_name(&attachment.container, name);
    let is_attached = !attachment.is_first() && nix::net::if_::if_nametoindex(&*host).is_ok();
    match is_there && !is_attached {
        true => Err(Failure::new(
            Code::Environment,
            format!("CNI_IFNAME={name}: the container already has an interface of this name"),
        )),
        false => Ok(()),
    }
}

async fn del(attachment: &Attachment, configuration: &Configuration) -> Result<(), Failure> {
    let what = Detach {
        ovsdb: configuration.ovsdb.clone(),
        interface: attachment.interface.clone(),
        sandbox: attachment.container.clone(),
        patience: configuration.timeout().min(DEL_TIMEOUT),
    };
    detach(&what).await.map_err(|error| Failure::of(&error))
}

async fn compare(attachment: &Attachment, configuration: &Configuration) -> Result<(), Failure> {
    let expected = result::expected(attachment, configuration)?;
    let what = Check {
        ovsdb: configuration.ovsdb.clone(),
        netns: attachment.netns()?.to_owned(),
        interface: attachment.interface.clone(),
        iface_id: attachment.port(configuration),
        sandbox: attachment.container.clone(),
        mac: expected.mac,
        addresses: expected.addresses,
        default_routes: expected.default_routes,
        patience: configuration.timeout(),
    };
    check(&what).await.map_err(|error| Failure::of(&error))
}

async fn collect_garbage(configuration: &Configuration) -> Result<(), Failure> {
    let attached = configuration.valid_attachments()?;
    let what = Collect {
        ovsdb: configuration.ovsdb.clone(),
        network: configuration.name.clone(),
        attached,
        patience: configuration.timeout().min(DEL_TIMEOUT),
    };
    match collect(&what).await {
        Ok(removed) => {
            if !removed.is_empty() {
                tracing::info!(?removed, "removed unused interfaces");
            }
            Ok(())
        }
        Err(errors) => Err(Failure::of_all(&errors)),
    }
}

/// Limit for the removal of interfaces. Short, so that a pod can end while Open vSwitch does not
/// answer.
const DEL_TIMEOUT: Duration = Duration::from_secs(5);
/// Short, because the runtime waits, and the pod does not benefit.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_with_the_hosts_own_namespace_is_refused_unless_that_is_intended() {
        let refused = |overrides: &str| {
            let variable = |name: &str| {
                let value = match name {
                    "CNI_COMMAND" => "ADD",
                    "CNI_CONTAINERID" => "3f0c",
                    "CNI_IFNAME" => "eth0",
                    "CNI_NETNS" => "/proc/thread-self/ns/net",
                    "CNI_NETNS_OVERRIDE" => overrides,
                    _ => return None,
                };
                Some(value.to_owned())
            };
            let Ok(Command::Add(attachment)) = Command::read(&variable) else {
                panic!("the variables are complete")
            };
            let refused = refuse_taken_name(&attachment).err();
            refused.is_some_and(|failure| failure.to_string().contains("(code 8)"))
        };
        assert!(refused("") && refused("false"));
        assert!(!refused("1") && !refused("true"));
    }
}
