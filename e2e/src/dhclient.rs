//! ISC's dhclient in a pod.
//!
//! Its script only sets the address of the pod's interface, and prints what the client has learned.
//!
//! Must not: use the machine's own script, configuration or leases.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;
use weft_cni::netns::Netns;
use weft_fabric::{patience::scaled, pod::Pod};

/// dhclient on one interface. It ends when this is dropped.
#[derive(Debug)]
pub struct Dhclient {
    _child: Child,
    events: Lines<BufReader<ChildStdout>>,
    folder: TempDir,
}

impl Dhclient {
    /// Starts it with these options, and this content of its file of leases.
    ///
    /// # Errors
    /// If the program is missing.
    pub fn start(pod: &Pod, options: &[&str], leases: &str) -> anyhow::Result<Dhclient> {
        Dhclient::start_on((pod.netns(), "eth0"), options, leases)
    }

    /// Like [`Dhclient::start`], on an interface of any namespace.
    ///
    /// # Errors
    /// If the program is missing.
    pub fn start_on(
        (netns, interface): (&Netns, &str),
        options: &[&str],
        leases: &str,
    ) -> anyhow::Result<Dhclient> {
        let folder = tempfile::tempdir_in("/run")?;
        let mut command = Command::new("dhclient");
        command.args(["-d", "-v"]).args(options);
        for (option, name, content) in [
            ("-sf", "script", SCRIPT),
            ("-cf", "configuration", CONFIGURATION),
            ("-lf", "leases", leases),
            ("-pf", "pid", ""),
        ] {
            let path = folder.path().join(name);
            fs::write(&path, content)?;
            fs::set_permissions(&path, fs::Permissions::from_mode(0o700))?;
            command.arg(option).arg(path);
        }
        command
            .arg(interface)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(fs::File::create(folder.path().join("log"))?)
            .kill_on_drop(true);
        let runtime = tokio::runtime::Handle::current();
        let child = netns.run(|| {
            let _entered = runtime.enter();
            command.spawn()
        })?;
        let mut child = child.context("dhclient, of the package isc-dhcp-client")?;
        let events = BufReader::new(child.stdout.take().context("no pipe")?).lines();
        Ok(Dhclient {
            _child: child,
            events,
            folder,
        })
    }

    /// Waits until the client runs its script with all these variables, such as `reason=BOUND`.
    /// Returns all variables.
    ///
    /// # Errors
    /// If that does not happen in time.
    pub async fn wait(&mut self, wanted: &[&str]) -> anyhow::Result<BTreeMap<String, String>> {
        let mut seen = String::new();
        let found = timeout(scaled(PATIENCE), async {
            while let Ok(Some(line)) = self.events.next_line().await {
                if wanted
                    .iter()
                    .all(|it| line.split(';').any(|has| has == *it))
                {
                    return Some(line);
                }
                seen += &format!("{line}\n");
            }
            None
        });
        let line = found.await.ok().flatten();
        let line = line.with_context(|| format!("no {wanted:?} in\n{seen}{}", self.log()))?;
        let pairs = line.split(';').filter_map(|it| it.split_once('='));
        Ok(pairs.map(|(key, it)| (key.into(), it.into())).collect())
    }

    /// Returns what the client has logged.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

const SCRIPT: &str = r#"#!/bin/sh
[ -z "$new_ip_address" ] || ip address replace "$new_ip_address/$new_subnet_mask" dev "$interface"
[ -z "$new_ip6_address" ] || ip address replace "$new_ip6_address/128" dev "$interface" nodad
env | grep -E '^(reason=|new_)' | tr '\n' ';'
echo
"#;
const CONFIGURATION: &str = "initial-interval 1;
option routes code 121 = array of unsigned integer 8;
also request routes, interface-mtu, domain-search, bootfile-name;
";
const PATIENCE: Duration = Duration::from_secs(30);
