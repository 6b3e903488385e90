//! systemd-networkd in a pod, as a client of DHCPv4, DHCPv6 and router advertisements.
//!
//! It runs in a mount namespace of its own, with an empty `/run`.
//!
//! Must not: use the machine's own configuration, state or D-Bus.

use std::fs;
use std::process::{Child, Command, Stdio};

use anyhow::Context;
use tempfile::NamedTempFile;
use weft_fabric::pod::Pod;

/// systemd-networkd on `eth0` of a pod. It ends when this is dropped.
#[derive(Debug)]
pub struct Networkd {
    child: Child,
    log: NamedTempFile,
}

impl Networkd {
    /// Starts it. It has configured nothing yet.
    ///
    /// # Errors
    /// If `unshare` is missing. Other faults are in the [log](Networkd::log).
    pub fn start(pod: &Pod) -> anyhow::Result<Networkd> {
        let log = NamedTempFile::new_in("/run")?;
        let mut command = Command::new("unshare");
        command
            .args(["--mount", "sh", "-ec", SCRIPT, "sh", CONFIGURATION])
            .env_remove("NOTIFY_SOCKET")
            .env("SYSTEMD_LOG_TARGET", "console")
            .stdin(Stdio::null())
            .stderr(log.reopen()?);
        let child = pod.netns().run(|| command.spawn())?.context("unshare")?;
        Ok(Networkd { child, log })
    }

    /// Returns its files of state, which have the DNS settings that it has learned on each link.
    #[must_use]
    pub fn state(&self) -> String {
        let folder = format!("/proc/{}/root/run/systemd/netif/links", self.child.id());
        let files = fs::read_dir(folder).into_iter().flatten().flatten();
        files.flat_map(|it| fs::read_to_string(it.path())).collect()
    }

    /// Returns what it has logged.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(self.log.path()).unwrap_or_default()
    }
}

impl Drop for Networkd {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// With a read-only `/sys`, it does not wait for udev. Version 257 derives the numbers of next hops
/// from `/etc/machine-id`, which is empty in an installation that has never booted.
const SCRIPT: &str = r#"
mount -t tmpfs -o mode=755 tmpfs /run
mount -t tmpfs -o mode=755 tmpfs /etc/systemd
mount -t sysfs -o ro sysfs /sys
echo 0123456789abcdef0123456789abcdef >/run/machine-id
[ ! -e /etc/machine-id ] || mount --bind /run/machine-id /etc/machine-id
mkdir -p /run/systemd/network
echo "$1" >/run/systemd/network/00-pod.network
exec /lib/systemd/systemd-networkd
"#;
/// The identifiers need no `/etc/machine-id`. Only an advertisement starts DHCPv6.
const CONFIGURATION: &str = "[Match]
Name=eth0
[Network]
DHCP=ipv4
IPv6AcceptRA=yes
[DHCPv4]
ClientIdentifier=mac
UseMTU=yes
UseDomains=yes
UseHostname=no
[DHCPv6]
DUIDType=link-layer
IAID=1
UseDomains=yes
UseHostname=no
";
