//! A node without a network: a real `ovsdb-server` and `ovs-vswitchd` in a temporary directory.
//!
//! Its datapath is Open vSwitch's dummy (`--enable-dummy=override`). Everything above it is real,
//! OpenFlow and OVSDB included, and no network device of the machine is touched.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use weft_fabric::patience::scaled;

/// A running node.
pub struct Node {
    /// Its name, `system-id`.
    pub name: String,
    directory: TempDir,
    ovsdb: Child,
    vswitchd: Option<Child>,
}

impl Node {
    /// Starts both daemons and waits until they answer. Writes `encap_ip` into `external_ids`, as
    /// the node set-up does.
    pub fn start(name: &str, encap_ip: &str) -> Node {
        let directory = tempfile::Builder::new()
            .prefix("weft-node-")
            .tempdir()
            .expect("a temporary directory");
        let path = directory.path();
        let database = path.join("conf.db");
        run(
            path,
            "ovsdb-tool",
            &[
                "create",
                &text(&database),
                "/usr/share/openvswitch/vswitch.ovsschema",
            ],
        );
        let mut server = command(path, "ovsdb-server");
        server
            .arg(&database)
            .arg(format!("--remote=punix:{}", text(&path.join("db.sock"))));
        server.arg(format!("--unixctl={}", text(&path.join("ovsdb.ctl"))));
        let ovsdb = spawn(path, server, "ovsdb-server.log");
        let mut node = Node {
            name: name.to_owned(),
            directory,
            ovsdb,
            vswitchd: None,
        };
        node.await_file("db.sock");
        let id = format!("external_ids:system-id={name}");
        let ip = format!("external_ids:ovn-encap-ip={encap_ip}");
        node.vsctl(&[
            "--no-wait",
            "init",
            "--",
            "set",
            "Open_vSwitch",
            ".",
            &id,
            &ip,
        ]);
        node.start_vswitchd();
        node
    }

    /// Starts `ovs-vswitchd` with empty flow tables, and waits until it answers.
    pub fn start_vswitchd(&mut self) {
        let path = self.directory.path();
        let mut daemon = command(path, "ovs-vswitchd");
        daemon.arg(format!("unix:{}", text(&path.join("db.sock"))));
        daemon.args(["--enable-dummy=override", "--disable-system"]);
        daemon.arg(format!("--unixctl={}", text(&path.join("vswitchd.ctl"))));
        let _first_start = std::fs::remove_file(path.join("vswitchd.ctl"));
        self.vswitchd = Some(spawn(path, daemon, "ovs-vswitchd.log"));
        self.await_file("vswitchd.ctl");
    }

    /// Kills `ovs-vswitchd`. All flows are lost.
    pub fn kill_vswitchd(&mut self) {
        if let Some(mut daemon) = self.vswitchd.take() {
            end(&mut daemon);
        }
    }

    /// Attaches an interface that claims a logical switch port.
    pub fn attach(&self, interface: &str, iface_id: &str) {
        self.add_interface(interface, iface_id, &[]);
    }

    /// Attaches an interface that claims a logical switch port, with this OpenFlow port number.
    pub fn attach_at(&self, interface: &str, iface_id: &str, number: &str) {
        self.add_interface(interface, iface_id, &[&format!("ofport_request={number}")]);
    }

    /// Attaches an interface to a bridge other than `br-int`.
    pub fn attach_to(&self, bridge: &str, interface: &str, iface_id: &str) {
        self.add_interface_to(bridge, interface, iface_id, &[]);
    }

    fn add_interface(&self, interface: &str, iface_id: &str, columns: &[&str]) {
        self.add_interface_to("br-int", interface, iface_id, columns);
    }

    fn add_interface_to(&self, bridge: &str, interface: &str, iface_id: &str, columns: &[&str]) {
        let id = format!("external_ids:iface-id={iface_id}");
        let mut words = vec!["--no-wait", "add-port", bridge, interface];
        words.extend([
            "--",
            "set",
            "Interface",
            interface,
            "type=internal",
            MTU,
            &id,
        ]);
        words.extend(columns);
        self.vsctl(&words);
    }

    /// Creates the integration bridge, as if a controller had configured the node before.
    pub fn add_integration_bridge(&self) {
        self.vsctl(&[
            "add-br",
            "br-int",
            "--",
            "set-fail-mode",
            "br-int",
            "secure",
        ]);
    }

    /// Attaches many interfaces in one transaction. Each has a name, an `iface-id` and an optional
    /// `iface-id-ver`.
    pub fn attach_many(&self, interfaces: impl Iterator<Item = (String, String, Option<String>)>) {
        let mut words: Vec<String> = Vec::new();
        for (interface, iface_id, version) in interfaces {
            words.extend(
                [
                    "--",
                    "add-port",
                    "br-int",
                    &interface,
                    "--",
                    "set",
                    "Interface",
                    &interface,
                ]
                .map(str::to_owned),
            );
            words.extend([
                "type=internal".to_owned(),
                MTU.to_owned(),
                format!("external_ids:iface-id={iface_id}"),
            ]);
            words.extend(version.map(|version| format!("external_ids:iface-id-ver={version}")));
        }
        let words: Vec<&str> = ["--no-wait"]
            .into_iter()
            .chain(words.iter().map(String::as_str))
            .collect();
        self.vsctl(&words);
    }

    /// Socket of its `ovsdb-server`.
    pub fn ovsdb(&self) -> PathBuf {
        self.directory.path().join("db.sock")
    }

    /// Process IDs of the running daemons.
    pub fn pids(&self) -> Vec<u32> {
        std::iter::once(&self.ovsdb)
            .chain(&self.vswitchd)
            .map(Child::id)
            .collect()
    }

    /// Runs `ovs-vsctl` on the node's database and returns its output.
    pub fn vsctl(&self, arguments: &[&str]) -> String {
        let database = format!("--db=unix:{}", text(&self.directory.path().join("db.sock")));
        // The socket exists a moment before the server listens.
        let mut all = vec![database.as_str(), "--timeout=20", "--retry"];
        all.extend(arguments);
        run(self.directory.path(), "ovs-vsctl", &all)
    }

    /// Kills `ovsdb-server`. The switch keeps running.
    pub fn kill_ovsdb(&mut self) {
        end(&mut self.ovsdb);
    }

    /// Waits until a column satisfies a condition of `ovs-vsctl wait-until`. A failure prints the
    /// table.
    pub fn await_column(&self, table: &str, record: &str, condition: &str) {
        let database = format!("--db=unix:{}", text(&self.directory.path().join("db.sock")));
        let outcome = command(self.directory.path(), "ovs-vsctl")
            .args([
                &database,
                "--timeout=20",
                "wait-until",
                table,
                record,
                condition,
            ])
            .status()
            .expect("ovs-vsctl must start");
        assert!(
            outcome.success(),
            "{table} {record}: {condition} was not reached:\n{}",
            self.vsctl(&["list", table])
        );
    }

    /// Runs `ovs-ofctl` on `br-int` and returns its output.
    pub fn ofctl(&self, verb: &str, arguments: &[&str]) -> String {
        self.ofctl_on("br-int", verb, arguments)
    }

    /// Runs `ovs-ofctl` on a bridge and returns its output.
    pub fn ofctl_on(&self, bridge: &str, verb: &str, arguments: &[&str]) -> String {
        let socket = self.directory.path().join(format!("{bridge}.mgmt"));
        let bridge = format!("unix:{}", text(&socket));
        let mut all = vec!["-O", "OpenFlow15", verb, &bridge];
        all.extend(arguments);
        run(self.directory.path(), "ovs-ofctl", &all)
    }

    /// Returns the flows as sorted lines, without counters.
    pub fn flows(&self) -> Vec<String> {
        let dump = self.ofctl("dump-flows", &["--no-stats"]);
        let mut flows: Vec<String> = dump
            .lines()
            .map(str::trim)
            .filter(|line| line.contains("actions="))
            .map(str::to_owned)
            .collect();
        flows.sort();
        flows
    }

    /// Returns the groups as sorted lines.
    pub fn groups(&self) -> Vec<String> {
        let dump = self.ofctl("dump-groups", &[]);
        let mut groups: Vec<String> = dump
            .lines()
            .map(str::trim)
            .filter(|line| line.contains("group_id="))
            .map(str::to_owned)
            .collect();
        groups.sort();
        groups
    }

    /// Returns the node's line of a nodes file.
    pub fn line(&self) -> String {
        format!(
            "  - {{name: {}, ovsdb: 'unix:{}'}}\n",
            self.name,
            text(&self.directory.path().join("db.sock"))
        )
    }

    /// Returns the meters of the integration bridge, one line for each.
    pub fn meters(&self) -> Vec<String> {
        let dump = self.ofctl("dump-meters", &[]);
        let meters = dump.split("meter=").skip(1);
        let words = |meter: &str| meter.split_whitespace().collect::<Vec<_>>().join(" ");
        meters.map(words).collect()
    }

    /// Starts to capture the frames that the switch sends to an interface.
    pub fn capture(&self, interface: &str) {
        let file = text(&self.directory.path().join(format!("{interface}.pcap")));
        self.vsctl(&[
            "set",
            "Interface",
            interface,
            &format!("options:tx_pcap={file}"),
        ]);
    }

    /// Returns the frames captured since [`Node::capture`].
    pub fn captured(&self, interface: &str) -> Vec<Vec<u8>> {
        let file = self.directory.path().join(format!("{interface}.pcap"));
        let bytes = std::fs::read(file).unwrap_or_default();
        let mut rest = bytes.get(24..).unwrap_or_default();
        let mut frames = Vec::new();
        while let Some((header, more)) = rest.split_at_checked(16) {
            let length = [header[8], header[9], header[10], header[11]];
            let length = usize::try_from(u32::from_ne_bytes(length)).unwrap_or(usize::MAX);
            let Some((frame, more)) = more.split_at_checked(length) else {
                break;
            };
            frames.push(frame.to_vec());
            rest = more;
        }
        frames
    }

    /// Makes the switch receive a frame on an interface.
    pub fn receive(&self, interface: &str, frame: &[u8]) {
        let digits: String = frame.iter().map(|byte| format!("{byte:02x}")).collect();
        let control = text(&self.directory.path().join("vswitchd.ctl"));
        let words = ["-t", &control, "netdev-dummy/receive", interface, &digits];
        run(self.directory.path(), "ovs-appctl", &words);
    }

    fn await_file(&self, name: &str) {
        let (path, deadline) = (
            self.directory.path().join(name),
            Instant::now() + scaled(Duration::from_secs(20)),
        );
        while !path.exists() {
            assert!(
                Instant::now() < deadline,
                "{} was not created:\n{}",
                path.display(),
                self.logs()
            );
            std::thread::yield_now();
        }
    }

    /// The logs of both daemons.
    pub fn logs(&self) -> String {
        let read =
            |name| std::fs::read_to_string(self.directory.path().join(name)).unwrap_or_default();
        format!("{}\n{}", read("ovsdb-server.log"), read("ovs-vswitchd.log"))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill_vswitchd();
        end(&mut self.ovsdb);
    }
}

/// Runs a program and returns its output. Panics if it fails.
pub fn run(directory: &Path, program: &str, arguments: &[&str]) -> String {
    let output = command(directory, program).args(arguments).output();
    let output =
        output.unwrap_or_else(|error| panic!("{program} does not start ({error}); install it"));
    assert!(
        output.status.success(),
        "{program} {arguments:?} failed:\n{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn command(directory: &Path, program: &str) -> Command {
    let mut command = Command::new(program);
    for variable in ["OVS_RUNDIR", "OVS_LOGDIR", "OVS_DBDIR", "OVN_RUNDIR"] {
        command.env(variable, directory);
    }
    command.stdin(Stdio::null()).current_dir(directory);
    command
}

fn spawn(directory: &Path, mut command: Command, log: &str) -> Child {
    let log = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(directory.join(log))
        .expect("the log must open");
    let errors = log.try_clone().expect("the log must open twice");
    let program = command.get_program().to_string_lossy().into_owned();
    let spawned = command.stdout(log).stderr(errors).spawn();
    spawned.unwrap_or_else(|error| {
        panic!("{program} does not start ({error}); install openvswitch-switch")
    })
}

fn end(child: &mut Child) {
    let _gone_already = child.kill();
    let _reaped = child.wait();
}

fn text(path: &Path) -> String {
    path.to_str().expect("temporary paths are text").to_owned()
}

/// A path as text.
pub fn path_text(path: &Path) -> String {
    text(path)
}

/// The MTU that the CNI plugin would set. It is below that of any tunnel.
const MTU: &str = "mtu_request=1280";
