//! A node: a network namespace with a real `ovsdb-server` and `ovs-vswitchd` in it.
//!
//! ```text
//! userspace datapath                            kernel datapath
//! br-phy (netdev, holds the underlay address)   eth0 (holds the underlay address)
//! └── eth0 ── underlay                          └── underlay
//! ```
//!
//! With the userspace datapath, tunnels leave through a bridge that has the underlay address. With
//! the kernel's, the node's interface keeps it. Nothing else differs. The controller creates the
//! integration bridge.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::OnceLock,
    time::Duration,
};

use anyhow::{Context, bail};
use ipnet::IpNet;
use weft_cni::{
    Setup, genetlink,
    link::{Links, Mac},
    netns::Netns,
    setup,
};
use weft_ovsdb::{Connection, Operation, OperationResult, Remote};
use weft_schema::{
    Table,
    vswitch::{self, Interface},
};

use crate::{
    patience::{patient, scaled},
    unixctl,
};

/// Datapath of a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Datapath {
    /// The kernel's, module `openvswitch`.
    Kernel,
    /// `ovs-vswitchd`'s own, `datapath_type=netdev`.
    Userspace,
}

impl Datapath {
    /// Returns `Kernel` if the kernel has the module `openvswitch`. The query makes the kernel load
    /// it.
    #[must_use]
    pub fn of_this_machine() -> Datapath {
        if genetlink::family("ovs_datapath").is_ok() {
            Datapath::Kernel
        } else {
            Datapath::Userspace
        }
    }
}

/// A node of the fabric.
#[derive(Clone, Debug)]
pub struct Node {
    name: String,
    number: u8,
    netns: Netns,
    directory: PathBuf,
    datapath: Datapath,
    encapsulation: IpAddr,
    database: OnceLock<Connection>,
}

/// A node's connection to the underlay.
#[derive(Clone, Debug)]
pub(crate) struct Uplink {
    /// MTU of the underlay, in bytes.
    pub mtu: u32,
    /// True if tunnels run over IPv6.
    pub is_ipv6: bool,
}

impl Node {
    /// Starts the daemons of node `number` (1 to 250). Its uplink `eth0` must already be in the
    /// namespace.
    pub(crate) async fn start(
        name: &str,
        number: u8,
        netns: Netns,
        datapath: Datapath,
        uplink: &Uplink,
    ) -> anyhow::Result<Node> {
        let directory = PathBuf::from(RUN).join(name);
        fs::create_dir_all(&directory)?;
        let node = Node {
            name: name.to_owned(),
            number,
            netns,
            directory,
            datapath,
            encapsulation: if uplink.is_ipv6 {
                underlay_ipv6(number).into()
            } else {
                underlay_ipv4(number).into()
            },
            database: OnceLock::new(),
        };
        node.start_daemons().await?;
        if datapath == Datapath::Userspace {
            let mac = format!("other-config:hwaddr={}", node.underlay_mac());
            node.vsctl(&[
                "add-br",
                BR_PHY,
                "--",
                "set",
                "bridge",
                BR_PHY,
                "datapath_type=netdev",
                &mac,
                "--",
                "add-port",
                BR_PHY,
                UPLINK,
            ])
            .await?;
        }
        node.address_uplink(uplink).await?;
        node.set_up().await?;
        Ok(node)
    }

    /// Starts an Open vSwitch that is connected to nothing: no underlay, no bridges. The audit
    /// compares nodes with it.
    ///
    /// # Errors
    /// When a daemon does not start.
    pub async fn start_scratch(name: &str) -> anyhow::Result<Node> {
        let directory = PathBuf::from(RUN).join(name);
        fs::create_dir_all(&directory)?;
        let netns = Netns::create(Path::new("/run/netns").join(name))?;
        let node = Node {
            name: name.to_owned(),
            number: 0,
            netns,
            directory,
            datapath: Datapath::Userspace,
            encapsulation: Ipv4Addr::UNSPECIFIED.into(),
            database: OnceLock::new(),
        };
        node.start_daemons().await?;
        Ok(node)
    }

    async fn start_daemons(&self) -> anyhow::Result<()> {
        self.run("ovsdb-tool", &["create", "conf.db", SCHEMA])
            .await?;
        self.start_ovsdb_server().await?;
        self.vsctl(&["--no-wait", "init"]).await?;
        self.start_vswitchd().await
    }

    /// Its name, which is also its `system-id`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its network namespace.
    #[must_use]
    pub fn netns(&self) -> &Netns {
        &self.netns
    }

    /// Its tunnel address.
    #[must_use]
    pub fn encapsulation(&self) -> IpAddr {
        self.encapsulation
    }

    /// Its Ethernet address on the underlay.
    #[must_use]
    pub fn underlay_mac(&self) -> Mac {
        Mac([0x02, 0, 0, 0, 0, self.number])
    }

    /// Its datapath.
    #[must_use]
    pub fn datapath(&self) -> Datapath {
        self.datapath
    }

    /// The interface that has the underlay address.
    #[must_use]
    pub fn underlay_interface(&self) -> &'static str {
        match self.datapath {
            Datapath::Kernel => UPLINK,
            Datapath::Userspace => BR_PHY,
        }
    }

    /// Socket of its `ovsdb-server`.
    #[must_use]
    pub fn ovsdb(&self) -> PathBuf {
        self.directory.join("db.sock")
    }

    /// OpenFlow socket of its integration bridge.
    #[must_use]
    pub fn openflow(&self) -> PathBuf {
        self.directory.join(format!("{BR_INT}.mgmt"))
    }

    /// The directory of its sockets and logs.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The logs of its daemons.
    #[must_use]
    pub fn logs(&self) -> String {
        ["ovsdb-server.log", "ovs-vswitchd.log"]
            .iter()
            .map(|file| fs::read_to_string(self.directory.join(file)).unwrap_or_default())
            .collect()
    }

    /// Sends a command to `ovs-vswitchd`, as `ovs-appctl` does, and returns its answer.
    ///
    /// # Errors
    /// If there is no answer, or the answer is an error.
    pub async fn appctl(&self, command: &str, arguments: &[&str]) -> anyhow::Result<String> {
        unixctl::call(&self.directory.join("ovs-vswitchd.ctl"), command, arguments).await
    }

    /// Sends a command to `ovsdb-server`, as `ovs-appctl` does, and returns its answer.
    ///
    /// # Errors
    /// If there is no answer, or the answer is an error.
    pub async fn ovsdb_appctl(&self, command: &str, arguments: &[&str]) -> anyhow::Result<String> {
        unixctl::call(&self.directory.join("ovsdb-server.ctl"), command, arguments).await
    }

    /// Runs `ovs-vsctl` on the node's database and returns its output.
    ///
    /// # Errors
    /// If it fails; the message has its standard error.
    pub async fn vsctl(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let database = format!("--db=unix:{}", self.ovsdb().display());
        let timeout = tool_timeout(PATIENCE);
        let mut all = vec![database.as_str(), &timeout];
        all.extend(arguments);
        self.run("ovs-vsctl", &all).await
    }

    /// Reads all rows of the table `Interface`, over a connection that stays open. This is cheaper
    /// than `ovs-vsctl`.
    ///
    /// # Errors
    /// If the database does not answer.
    pub async fn interfaces(&self) -> anyhow::Result<Vec<Interface>> {
        let database = self.database.get_or_init(|| {
            let remote = Remote::Unix(self.ovsdb());
            Connection::connect(remote, vswitch::DATABASE, patient())
        });
        let select = Operation::Select {
            table: Interface::NAME.into(),
            conditions: Vec::new(),
            columns: None,
        };
        let answer = database.transact(vec![select]).await;
        let answer = answer.with_context(|| format!("node {}: interfaces", self.name))?;
        let Some(OperationResult::Rows(rows)) = answer.into_iter().next() else {
            bail!("node {}: a select was answered without rows", self.name);
        };
        let rows = rows
            .iter()
            .map(|(uuid, row)| Interface::from_row(*uuid, row));
        Ok(rows.collect::<Result<_, _>>()?)
    }

    /// Runs `ovs-ofctl` with OpenFlow 1.5 and returns its output. The argument `%` stands for the
    /// integration bridge.
    ///
    /// # Errors
    /// If it fails; the message has its standard error.
    pub async fn ofctl(&self, arguments: &[&str]) -> anyhow::Result<String> {
        self.ofctl_within(PATIENCE, arguments).await
    }

    /// Like [`Node::ofctl`], with a time limit that is scaled like all others.
    pub(crate) async fn ofctl_within(
        &self,
        limit: Duration,
        arguments: &[&str],
    ) -> anyhow::Result<String> {
        let bridge = format!("unix:{}", self.openflow().display());
        let timeout = tool_timeout(limit);
        let mut all = vec!["-O", "OpenFlow15", &timeout];
        all.extend(arguments.iter().map(|argument| {
            if *argument == "%" {
                bridge.as_str()
            } else {
                argument
            }
        }));
        self.run("ovs-ofctl", &all).await
    }

    /// Starts `ovs-vswitchd` and waits until it is ready.
    ///
    /// # Errors
    /// If it does not start; the message has its standard error.
    pub async fn start_vswitchd(&self) -> anyhow::Result<()> {
        let database = format!("unix:{}", self.ovsdb().display());
        let mut arguments = vec![database.as_str()];
        match self.datapath {
            // Otherwise it warns at every start that the kernel has no datapath.
            Datapath::Userspace => arguments.push("--disable-system"),
            Datapath::Kernel => await_uptime().await?,
        }
        self.start_daemon("ovs-vswitchd", &arguments).await
    }

    /// Stops `ovs-vswitchd` and removes its datapath.
    ///
    /// # Errors
    /// If it does not answer.
    pub async fn stop_vswitchd(&self) -> anyhow::Result<()> {
        let process = self.process("ovs-vswitchd")?;
        self.appctl("exit", &["--cleanup"]).await?;
        gone(&process).await
    }

    /// Kills `ovs-vswitchd`, as a crash would. The userspace datapath stops; the kernel's keeps
    /// forwarding known connections.
    ///
    /// # Errors
    /// If it was not running.
    pub async fn kill_vswitchd(&self) -> anyhow::Result<()> {
        self.kill("ovs-vswitchd").await
    }

    /// Kills `ovsdb-server`, as a crash would.
    ///
    /// # Errors
    /// If it was not running.
    pub async fn kill_ovsdb_server(&self) -> anyhow::Result<()> {
        self.kill("ovsdb-server").await
    }

    async fn kill(&self, program: &str) -> anyhow::Result<()> {
        let process = self.process(program)?;
        let pid = process
            .file_name()
            .and_then(|name| name.to_str()?.parse().ok());
        let pid = nix::unistd::Pid::from_raw(pid.context("the pid file contains no number")?);
        nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL)?;
        gone(&process).await
    }

    /// Stops `ovsdb-server`.
    ///
    /// # Errors
    /// If it does not answer.
    pub async fn stop_ovsdb_server(&self) -> anyhow::Result<()> {
        let process = self.process("ovsdb-server")?;
        unixctl::call(&self.directory.join("ovsdb-server.ctl"), "exit", &[]).await?;
        gone(&process).await
    }

    /// Starts `ovsdb-server` and waits until it listens.
    ///
    /// # Errors
    /// If it does not start; the message has its standard error.
    pub async fn start_ovsdb_server(&self) -> anyhow::Result<()> {
        let remote = format!("--remote=punix:{}", self.ovsdb().display());
        // The options that distributions start it with.
        let arguments = [
            "conf.db",
            &remote,
            "--remote=db:Open_vSwitch,Open_vSwitch,manager_options",
            "--private-key=db:Open_vSwitch,SSL,private_key",
            "--certificate=db:Open_vSwitch,SSL,certificate",
            "--ca-cert=db:Open_vSwitch,SSL,ca_cert",
        ];
        self.start_daemon("ovsdb-server", &arguments).await
    }

    /// Adds another node to the ARP table of the userspace datapath. That datapath drops the first
    /// packet to an unknown neighbour; the kernel queues it.
    pub(crate) async fn introduce(&self, other: &Node) -> anyhow::Result<()> {
        if self.datapath == Datapath::Userspace {
            let (address, mac) = (
                other.encapsulation.to_string(),
                other.underlay_mac().to_string(),
            );
            self.appctl("tnl/neigh/set", &[BR_PHY, &address, &mac])
                .await?;
        }
        Ok(())
    }

    async fn start_daemon(&self, program: &str, arguments: &[&str]) -> anyhow::Result<()> {
        let file = |suffix: &str| {
            self.directory
                .join(format!("{program}.{suffix}"))
                .display()
                .to_string()
        };
        let own = [
            // The started program ends when its detached daemon is ready, so waiting for its end is
            // enough.
            "--detach".to_owned(),
            "--no-chdir".to_owned(),
            format!("--pidfile={}", file("pid")),
            format!("--log-file={}", file("log")),
            format!("--unixctl={}", file("ctl")),
            "-vconsole:emer".to_owned(),
        ];
        let mut all: Vec<&str> = arguments.to_vec();
        all.extend(own.iter().map(String::as_str));
        self.run(program, &all).await.map(drop)
    }

    pub(crate) async fn address_uplink(&self, uplink: &Uplink) -> anyhow::Result<()> {
        let interface = self.underlay_interface();
        let addresses = [
            IpNet::new(underlay_ipv4(self.number).into(), 24)?,
            IpNet::new(underlay_ipv6(self.number).into(), 64)?,
        ];
        let mac = self.underlay_mac();
        let (is_kernel, mtu) = (self.datapath == Datapath::Kernel, uplink.mtu);
        self.netns
            .run_async(async move || {
                let links = Links::open()?;
                links.up("lo").await?;
                if is_kernel {
                    links.set_mac(interface, mac).await?;
                } else {
                    // The kernel would also answer ARP for the bridge's address with the MAC of
                    // the uplink. Other switches learn that MAC, and their tunnel packets get lost.
                    fs::write(format!("/proc/sys/net/ipv4/conf/{UPLINK}/arp_ignore"), "1")?;
                }
                links.set_mtu(interface, mtu).await?;
                links.set_addresses(interface, &addresses).await?;
                links.up(interface).await?;
                anyhow::Ok(())
            })
            .await?
            .with_context(|| format!("node {}: underlay address", self.name))
    }

    async fn set_up(&self) -> anyhow::Result<()> {
        let what = Setup {
            ovsdb: self.ovsdb(),
            system_id: self.name.clone(),
            encap_ip: self.encapsulation,
            datapath_type: (self.datapath == Datapath::Userspace).then(|| "netdev".to_owned()),
            mtu: None,
            patience: scaled(PATIENCE),
        };
        self.netns
            .run_async(async move || setup(&what).await)
            .await?
            .with_context(|| format!("node {}: set-up", self.name))
    }

    /// Runs a program in the node's network namespace and directory, and returns its output.
    ///
    /// # Errors
    /// If it fails; the message has its standard error.
    pub async fn run(&self, program: &str, arguments: &[&str]) -> anyhow::Result<String> {
        let (netns, directory) = (self.netns.clone(), self.directory.clone());
        let (program, arguments) = (
            program.to_owned(),
            arguments
                .iter()
                .map(|&argument| argument.to_owned())
                .collect::<Vec<_>>(),
        );
        let what = format!("node {}: {program} {}", self.name, arguments.join(" "));
        let output = tokio::task::spawn_blocking(move || {
            netns.run(|| {
                Command::new(program)
                    .args(arguments)
                    .current_dir(&directory)
                    .env("OVS_RUNDIR", &directory)
                    .env("PATH", search_path())
                    .stdin(Stdio::null())
                    .output()
            })
        })
        .await?
        .and_then(|result| result)
        .with_context(|| what.clone())?;
        if !output.status.success() {
            bail!(
                "{what}: {}: {}",
                output.status,
                String::from_utf8_lossy(&output.stderr).trim()
            );
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn process(&self, program: &str) -> anyhow::Result<PathBuf> {
        let pid = fs::read_to_string(self.directory.join(format!("{program}.pid")))?;
        Ok(PathBuf::from("/proc").join(pid.trim()))
    }
}

/// Checks that Open vSwitch is installed.
///
/// # Errors
/// If a program or the schema is missing; the message has the command that installs it.
pub fn check_open_vswitch() -> anyhow::Result<()> {
    let path = search_path();
    for program in [
        "ovs-vswitchd",
        "ovsdb-server",
        "ovsdb-tool",
        "ovs-vsctl",
        "ovs-ofctl",
    ] {
        if !path
            .split(':')
            .any(|directory| Path::new(directory).join(program).is_file())
        {
            bail!(
                "Open vSwitch is not installed: no {program} on PATH or in {SYSTEM_PATH}; install it with: apt-get install openvswitch-switch"
            );
        }
    }
    if !Path::new(SCHEMA).is_file() {
        bail!(
            "Open vSwitch is not installed completely: no {SCHEMA}; install it with: apt-get install openvswitch-switch"
        );
    }
    Ok(())
}

/// IPv4 address of a host on the underlay.
#[must_use]
pub fn underlay_ipv4(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(172, 30, 0, number)
}

/// IPv6 address of a host on the underlay.
#[must_use]
pub fn underlay_ipv6(number: u8) -> Ipv6Addr {
    Ipv6Addr::new(0xfd30, 0, 0, 0, 0, 0, 0, number.into())
}

/// Timeout option of `ovs-vsctl` and `ovs-ofctl`.
fn tool_timeout(limit: Duration) -> String {
    format!("--timeout={}", scaled(limit).as_secs())
}

/// `PATH` and the directories of daemons, which a user's `PATH` may lack.
fn search_path() -> String {
    let path = std::env::var("PATH").unwrap_or_default();
    format!("{path}:{SYSTEM_PATH}")
}

const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin";

/// Waits until the machine has run for ten seconds. Before that, Open vSwitch 3.1.0 opens a
/// datapath that loses every packet (docs/reference/datapaths.md).
async fn await_uptime() -> anyhow::Result<()> {
    let text = fs::read_to_string("/proc/uptime")?;
    let seconds = text.split('.').next().unwrap_or_default().parse();
    let uptime = Duration::from_secs(seconds.context("/proc/uptime")?);
    tokio::time::sleep(Duration::from_secs(10).saturating_sub(uptime)).await;
    Ok(())
}

/// Waits for the end of a process that need not be a child of this one.
async fn gone(process: &Path) -> anyhow::Result<()> {
    let mut ticks = tokio::time::interval(Duration::from_millis(5));
    let all = async {
        while process.exists() {
            ticks.tick().await;
        }
    };
    tokio::time::timeout(scaled(PATIENCE), all)
        .await
        .with_context(|| format!("{} has not ended", process.display()))
}

/// Directory of all nodes' files. It is in memory and ends with the sandbox.
pub const RUN: &str = "/run/weft";
/// The integration bridge.
pub const BR_INT: &str = "br-int";
const BR_PHY: &str = "br-phy";
/// The node's interface on the underlay.
pub(crate) const UPLINK: &str = "eth0";
const SCHEMA: &str = "/usr/share/openvswitch/vswitch.ovsschema";
const PATIENCE: Duration = Duration::from_secs(10);
