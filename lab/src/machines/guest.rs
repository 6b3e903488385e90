//! One virtual machine: its start, its login, and its way into the cluster.
//!
//! All guests have the same disk, and each writes to a temporary copy. The kernel's command line
//! selects the network service. The rest of a [`Profile`] is written when the guest joins.
//!
//! Must not: prepare anything for weft that a new machine would not have.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use super::control_plane::Credentials;
use super::engine::Engine;
use super::network;
use super::sandbox::Sandbox;
use crate::program::{eventually, program, run, shell};

/// Properties in which nodes differ.
#[derive(Debug)]
pub struct Profile {
    /// The service that configures the interface `eth0`.
    pub network: NetworkService,
    /// The program that starts containers: `runc`, or `crun`, which is much faster in emulation.
    pub runtime: &'static str,
    /// Folder in which containerd looks for CNI plugins. It starts empty. `None` keeps Debian's
    /// setting, `/usr/lib/cni`.
    pub plugins: Option<&'static str>,
}

/// A service that configures a node's network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkService {
    /// ifupdown. Only here the kernel itself follows router advertisements.
    Ifupdown,
    /// systemd-networkd.
    Networkd,
    /// NetworkManager, and firewalld with open ports only for ssh and the kubelet.
    NetworkManager,
}

/// See the [module](self).
pub(super) struct Guest<'a> {
    pub sandbox: &'a Sandbox,
    /// From 1 to 9.
    pub number: usize,
    pub profile: &'a Profile,
}

/// Writes the script `ssh`, which logs in to a guest by its name.
pub(super) fn prepare_logins(sandbox: &Sandbox, guests: usize) -> Result<()> {
    let mut configuration = SSH.to_owned();
    for number in 1..=guests {
        let address = network::address(number);
        writeln!(configuration, "Host n{number}\nHostName {address}")?;
    }
    fs::write(sandbox.folder().join("ssh.conf"), configuration)?;
    sandbox.write_script("ssh", "exec ./inside ssh -F ssh.conf \"$@\"")
}

impl Guest<'_> {
    pub(super) fn name(&self) -> String {
        format!("n{}", self.number)
    }

    /// Starts the machine.
    pub(super) fn power_on(&self, engine: &Engine) -> Result<()> {
        let name = self.name();
        let mut kernel_line = format!("{KERNEL_LINE} systemd.hostname={name}");
        let others = SERVICES.iter().filter(|it| it.0 != self.profile.network);
        for unit in others.flat_map(|(_, units)| units.split(' ')) {
            write!(kernel_line, " systemd.mask={unit}")?;
        }
        let command = engine.command(self.number, &kernel_line)?;
        self.sandbox.start_daemon(&name, command)
    }

    /// Waits for the first boot, applies the profile, and starts the kubelet.
    pub(super) fn join(&self, credentials: &Credentials, is_control_plane: bool) -> Result<()> {
        self.await_boot("")?;
        let Credentials {
            kubeconfig,
            authority,
        } = credentials;
        let addresses = [network::address, network::address6].map(|of| of(self.number));
        let (runtime, addresses) = (self.profile.runtime, addresses.join(","));
        let mut script = format!(
            "set -e
cd /etc/kubernetes; mkdir -p manifests
echo '{kubeconfig}' >kubelet.conf; echo '{authority}' >ca.crt; echo NODE_IP={addresses} >kubelet.env
cat >>/etc/containerd/config.toml <<END
[plugins.\"io.containerd.grpc.v1.cri\".containerd.runtimes.runc]
runtime_type = \"io.containerd.runc.v2\"
options = {{SystemdCgroup = true, BinaryName = \"{runtime}\"}}
END
"
        );
        if let Some(folder) = self.profile.plugins {
            let edit = format!("sed -i s,/usr/lib/cni,{folder}, /etc/containerd/config.toml");
            writeln!(script, "mkdir -p {folder}; {edit}")?;
        }
        if is_control_plane {
            script += "touch control-plane\n";
        }
        self.run(&(script + "systemctl start kubelet")).map(drop)
    }

    /// Runs a shell command as root.
    pub(super) fn run(&self, command: &str) -> Result<String> {
        run(self.ssh().arg(command))
    }

    /// Runs a shell command with a file of this machine as its input.
    pub(super) fn run_with_file(&self, command: &str, input: &Path) -> Result<()> {
        let mut ssh = shell(self.sandbox.folder(), r#"./ssh "$1" "$2" <"$3""#);
        run(ssh.args([&self.name(), command]).arg(input)).map(drop)
    }

    /// Writes the files to the disk, resets the machine, and waits until it has booted.
    pub(super) fn reboot(&self) -> Result<()> {
        let before = self.run(BOOT_ID)?;
        // The command ends with an error, once the new kernel refuses its connection.
        let _lost = self.run(RESET);
        self.await_boot(&before)
    }

    /// Waits until the guest takes commands, with another boot ID than `before`.
    fn await_boot(&self, before: &str) -> Result<()> {
        eventually(|| {
            ensure!(self.run(BOOT_ID)? != before, "it has not rebooted");
            Ok(())
        })
        .with_context(|| self.sandbox.last_words(&self.name()))
    }

    fn ssh(&self) -> std::process::Command {
        let mut ssh = program(self.sandbox.folder().join("ssh"));
        ssh.arg(self.name());
        ssh
    }
}

const BOOT_ID: &str = "cat /proc/sys/kernel/random/boot_id";
/// Restarts the kernel, and stops no service. User-Mode Linux cannot open its port on the bridge
/// again unless it has closed it.
const RESET: &str = "sync; ip link set eth0 down; reboot --force --force --no-sync";
const KERNEL_LINE: &str = "rw quiet net.ifnames=0 systemd.ssh_auto=no init_on_alloc=0 audit=0";
/// The units of each network service.
const SERVICES: [(NetworkService, &str); 3] = [
    (NetworkService::Ifupdown, "networking.service"),
    (
        NetworkService::Networkd,
        "systemd-networkd.service systemd-networkd.socket systemd-networkd-wait-online.service",
    ),
    (
        NetworkService::NetworkManager,
        "NetworkManager.service NetworkManager-wait-online.service firewalld.service",
    ),
];
/// All commands for a guest share one connection, because an emulated login takes seconds. Host
/// keys prove nothing here: the network has no other members.
const SSH: &str = "User root
IdentityFile disk/key
IdentitiesOnly yes
IdentityAgent none
BatchMode yes
LogLevel error
StrictHostKeyChecking no
UserKnownHostsFile /dev/null
KexAlgorithms curve25519-sha256
ConnectTimeout 60
ServerAliveInterval 5
ServerAliveCountMax 120
ControlMaster auto
ControlPath %n.ssh
ControlPersist yes
";
