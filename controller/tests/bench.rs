//! A test bench: nodes, a northbound database on a socket, and a controller.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use weft_controller::nodes::{self, Nodes};
use weft_controller::{Config, Controller, Error, Status};
use weft_ovsdb::{ConnectOptions, Connection, Database, DatabaseSchema, Server};
use weft_schema::nb;

use weft_e2e::stand_in::{Node, path_text, run};

/// See the [module](self).
pub(crate) struct Bench {
    pub nodes: Vec<Node>,
    directory: TempDir,
    northbound: Northbound,
    controller: Option<Running>,
    /// Number of controllers so far. Each has its own recording, which is replayed when it ends.
    started: usize,
}

/// Server of the northbound database.
enum Northbound {
    /// A server in this process.
    Ours(Server),
    /// Open vSwitch's `ovsdb-server`, with a file. `None` while it is stopped.
    Real(Option<Child>),
}

struct Running {
    cancel: CancellationToken,
    task: JoinHandle<Result<(), Error>>,
    status: watch::Receiver<Status>,
}

impl Bench {
    /// Starts nodes with these names and tunnel addresses, an empty database, and a controller.
    pub(crate) async fn start(nodes: &[(&str, &str)]) -> Bench {
        let server = Server::new(vec![Database::new(nb::database_schema())]);
        let mut bench = Bench::new(nodes, Northbound::Ours(server.clone()));
        let passive = format!("punix:{}", bench.path("nb.sock"))
            .parse()
            .expect("a listener");
        server
            .listen(passive, CancellationToken::new())
            .await
            .expect("a socket");
        bench.start_controller();
        bench
    }

    /// Like [`Bench::start`], but with a database of this schema in a real `ovsdb-server`, and
    /// without a controller.
    pub(crate) fn on_ovsdb_server(nodes: &[(&str, &str)], schema: &DatabaseSchema) -> Bench {
        let mut bench = Bench::new(nodes, Northbound::Real(None));
        bench.make_database(schema);
        bench.start_database();
        bench
    }

    /// Replaces the file of the real `ovsdb-server` by an empty database.
    pub(crate) fn make_database(&self, schema: &DatabaseSchema) {
        let (schema_file, database) = (self.path("nb.ovsschema"), self.path("nb.db"));
        let _first = std::fs::remove_file(&database);
        std::fs::write(&schema_file, schema.to_json().to_string()).expect("a schema file");
        let create = ["create", &database, &schema_file];
        run(self.directory.path(), "ovsdb-tool", &create);
    }

    /// Starts the real `ovsdb-server` and waits until it listens.
    pub(crate) fn start_database(&mut self) {
        let (socket, control) = (self.path("nb.sock"), self.path("nb.ctl"));
        let _first_start = std::fs::remove_file(&socket);
        let child = Command::new("ovsdb-server")
            .arg(self.path("nb.db"))
            .arg(format!("--remote=punix:{socket}"))
            .arg(format!("--unixctl={control}"))
            .args(["--no-chdir", "-vconsole:off"])
            .stdin(Stdio::null())
            .spawn();
        self.northbound = Northbound::Real(Some(child.expect("ovsdb-server")));
        // ovsdb-client retries until the server answers.
        let remote = format!("unix:{socket}");
        run(
            self.directory.path(),
            "ovsdb-client",
            &["wait", &remote, "_Server", "connected"],
        );
    }

    /// Kills the real `ovsdb-server`.
    pub(crate) fn kill_database(&mut self) {
        if let Northbound::Real(server) = &mut self.northbound
            && let Some(mut server) = server.take()
        {
            server.kill().expect("killed");
            server.wait().expect("a child");
        }
    }

    fn new(nodes: &[(&str, &str)], northbound: Northbound) -> Bench {
        let nodes = nodes
            .iter()
            .map(|(name, encap_ip)| Node::start(name, encap_ip))
            .collect();
        let directory = tempfile::Builder::new()
            .prefix("weft-bench-")
            .tempdir()
            .expect("a temporary directory");
        let bench = Bench {
            nodes,
            directory,
            northbound,
            controller: None,
            started: 0,
        };
        bench.write_nodes("");
        bench
    }

    /// Starts nodes with one installed port each (`port-NODE`, `p-NODE`), on a switch `ls` with a
    /// router.
    pub(crate) async fn with_ports(names: &[&str]) -> Bench {
        let addresses: Vec<String> = (1..=names.len())
            .map(|index| format!("192.0.2.{index}"))
            .collect();
        let nodes: Vec<_> = names
            .iter()
            .zip(&addresses)
            .map(|(name, ip)| (*name, ip.as_str()))
            .collect();
        let bench = Bench::start(&nodes).await;
        bench.fill();
        bench
    }

    /// Adds a port to each node, and waits until all are installed.
    pub(crate) fn fill(&self) {
        let bench = self;
        bench.nbctl(&["ls-add", "ls", "--", "lr-add", "lr"]);
        bench.nbctl(&[
            "lrp-add",
            "lr",
            "lr-ls",
            "0a:58:0a:00:00:01",
            "10.0.0.1/24",
            "fd00::1/64",
        ]);
        bench.nbctl(&[
            "lsp-add",
            "ls",
            "ls-lr",
            "--",
            "lsp-set-type",
            "ls-lr",
            "router",
        ]);
        bench.nbctl(&[
            "lsp-set-addresses",
            "ls-lr",
            "router",
            "--",
            "lsp-set-options",
            "ls-lr",
            "router-port=lr-ls",
        ]);
        for index in 0..bench.nodes.len() {
            bench.nodes[index].await_column("Interface", "weft-tunnel", "ofport=65000");
            bench.add_port(index);
        }
        for node in &bench.nodes {
            node.await_column(
                "Interface",
                &format!("port-{}", node.name),
                "external_ids:ovn-installed=true",
            );
        }
        bench.sync();
    }

    /// Adds a port to the northbound database and to its node.
    pub(crate) fn add_port(&self, index: usize) {
        let node = &self.nodes[index];
        let (port, host) = (format!("p-{}", node.name), index + 10);
        let addresses = format!("0a:58:0a:00:00:{host:02x} 10.0.0.{host} fd00::{host}");
        self.nbctl(&[
            "lsp-add",
            "ls",
            &port,
            "--",
            "lsp-set-addresses",
            &port,
            &addresses,
        ]);
        node.attach(&format!("port-{}", node.name), &port);
    }

    /// Writes the nodes file with all nodes and these additional lines.
    pub(crate) fn write_nodes(&self, more: &str) {
        let lines: String = self.nodes.iter().map(Node::line).collect();
        let next = self.path("next.yaml");
        std::fs::write(&next, format!("nodes:\n{lines}{more}")).expect("a nodes file");
        std::fs::rename(next, self.path("nodes.yaml")).expect("a nodes file");
    }

    /// Returns a connection to the northbound database.
    pub(crate) fn connection(&self) -> Connection {
        match &self.northbound {
            Northbound::Ours(server) => Connection::local(server, nb::DATABASE),
            Northbound::Real(_) => {
                let remote = format!("unix:{}", self.path("nb.sock"));
                let remote = remote.parse().expect("a remote");
                Connection::connect(remote, nb::DATABASE, ConnectOptions::default())
            }
        }
    }

    /// Returns the contents of the nodes file.
    pub(crate) fn nodes_file(&self) -> Nodes {
        nodes::load(self.path("nodes.yaml").as_ref()).expect("a nodes file")
    }

    pub(crate) fn start_controller(&mut self) {
        let cancel = CancellationToken::new();
        let northbound = self.connection();
        self.started += 1;
        let mut config =
            Config::new(nodes::watch(self.path("nodes.yaml").as_ref()).expect("a nodes file"));
        config.record = Some(self.recording().into());
        let (controller, status) = Controller::new(config, northbound);
        let task = tokio::spawn(controller.run(cancel.clone()));
        self.controller = Some(Running {
            cancel,
            task,
            status,
        });
    }

    /// Waits until the controller ends by itself, and returns its error.
    pub(crate) async fn await_error(&mut self) -> Error {
        let running = self.controller.take().expect("a controller runs");
        let ended = tokio::time::timeout(Duration::from_secs(20), running.task).await;
        let ended = ended
            .expect("the controller goes on")
            .expect("it did not panic");
        ended.expect_err("it ended well")
    }

    pub(crate) async fn stop_controller(&mut self) {
        let running = self.controller.take().expect("a controller runs");
        running.cancel.cancel();
        let ended = tokio::time::timeout(Duration::from_secs(20), running.task).await;
        ended
            .expect("the controller did not stop")
            .expect("it did not panic")
            .expect("it ended well");
        let recording = std::fs::read(self.recording()).expect("a recording");
        let played = weft_controller::recording::replay(&recording[..]);
        let played = played.unwrap_or_else(|error| panic!("played again: {error}"));
        assert!(played > 0, "nothing was recorded");
        if let Some(keep) = std::env::var_os("WEFT_KEEP_RECORDING")
            && self.started == 1
        {
            std::fs::write(keep, recording).expect("a place for the recording");
        }
    }

    fn recording(&self) -> String {
        self.path(&format!("recording-{}", self.started))
    }

    pub(crate) fn status(&self) -> Status {
        self.controller
            .as_ref()
            .expect("a controller runs")
            .status
            .borrow()
            .clone()
    }

    pub(crate) async fn await_status(&self, what: &str, mut holds: impl FnMut(&Status) -> bool) {
        let mut status = self
            .controller
            .as_ref()
            .expect("a controller runs")
            .status
            .clone();
        let met = tokio::time::timeout(
            Duration::from_secs(30),
            status.wait_for(|status| holds(status)),
        )
        .await;
        let missed = met.is_err();
        drop(met);
        assert!(!missed, "timeout: {what}; {:#?}", self.status());
    }

    /// Waits for a condition that is not part of the controller's status.
    pub(crate) async fn await_that(&self, what: &str, holds: impl Fn() -> bool) {
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
        while !tokio::task::block_in_place(&holds) {
            let is_late = tokio::time::Instant::now() > deadline;
            assert!(!is_late, "timeout: {what}; {:#?}", self.status());
            ticks.tick().await;
        }
    }

    /// Waits until a node's switch has exactly these flows.
    pub(crate) async fn await_flows(&self, index: usize, expected: &[String]) {
        self.await_dump(index, expected, Node::flows).await;
    }

    /// Waits until a node's switch has exactly these groups.
    pub(crate) async fn await_groups(&self, index: usize, expected: &[String]) {
        self.await_dump(index, expected, Node::groups).await;
    }

    async fn await_dump(
        &self,
        index: usize,
        expected: &[String],
        dump: impl Fn(&Node) -> Vec<String>,
    ) {
        let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
        loop {
            let seen = tokio::task::block_in_place(|| dump(&self.nodes[index]));
            if seen == expected {
                return;
            }
            let in_time = tokio::time::Instant::now() < deadline;
            assert!(
                in_time,
                "not as expected:\n{seen:#?}\n{:#?}\n{}",
                self.status(),
                self.nodes[index].logs()
            );
            tokio::task::yield_now().await;
        }
    }

    /// Runs the real `ovn-nbctl` on the database.
    pub(crate) fn nbctl(&self, arguments: &[&str]) -> String {
        let database = format!("--db=unix:{}", self.path("nb.sock"));
        let mut all = vec![database.as_str()];
        if !arguments
            .iter()
            .any(|argument| argument.starts_with("--timeout"))
        {
            all.push("--timeout=20");
        }
        all.extend(arguments);
        tokio::task::block_in_place(|| run(self.directory.path(), "ovn-nbctl", &all))
    }

    /// Waits until every node has acknowledged everything so far.
    pub(crate) fn sync(&self) {
        self.nbctl(&["--wait=hv", "sync"]);
    }

    /// Waits until a column of the northbound database has this value.
    pub(crate) async fn await_nb(&self, table: &str, record: &str, column: &str, expected: &str) {
        let condition = format!("{column}={expected}");
        let database = format!("--db=unix:{}", self.path("nb.sock"));
        tokio::task::block_in_place(|| {
            run(
                self.directory.path(),
                "ovn-nbctl",
                &[
                    &database,
                    "--timeout=30",
                    "wait-until",
                    table,
                    record,
                    &condition,
                ],
            )
        });
    }

    /// Starts a new controller, and checks that it finds nothing to change on any node.
    pub(crate) async fn audit(mut self) {
        self.sync();
        self.stop_controller().await;
        self.start_controller();
        self.sync();
        let status = self.status();
        for node in &self.nodes {
            let seen = &status.nodes[&node.name];
            assert!(
                seen.openflow && seen.acknowledged > 0,
                "{}: {seen:?}",
                node.name
            );
            assert_eq!(
                seen.changes,
                0,
                "{}: {seen:?}\n{:#?}",
                node.name,
                node.flows()
            );
            assert_eq!(
                (seen.flows_desired, seen.flows_refused),
                (seen.flows_installed, 0),
                "{}",
                node.name
            );
            assert_eq!(seen.flows_installed, node.flows().len(), "{}", node.name);
        }
        self.stop_controller().await;
    }

    fn path(&self, name: &str) -> String {
        path_text(&self.directory.path().join(name))
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        self.kill_database();
    }
}
