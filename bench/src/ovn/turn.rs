//! One turn: all measurements of one system with one workload, on new switches.
//!
//! docs/performance/ovn.md states where each clock starts and stops. Between two measurements, the
//! turn waits until the system is idle. That wait counts for processor time, but not as elapsed.
//!
//! Must not: ask a system about itself, other than through the northbound database.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{Write as _, stderr};
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use tokio::task::block_in_place;
use tokio::time::sleep;
use weft_ovsdb::{Connection, Datum, Monitor, MonitorTable, Operation, Row};
use weft_schema::nb::{self, NbGlobal};
use weft_schema::{RowId, Table as _};

use super::results::{Figure, Figures};
use super::switches::{PATIENCE, Stage, Switch, connect, next_rows};
use super::system::{ControlPlane, System};
use super::workload::Workload;
use super::{Arguments, packets, tenants};
use crate::picture::number;
use crate::process;
use crate::report::percentile;

pub(super) async fn measure(
    system: System,
    workload: &Workload,
    arguments: &Arguments,
    progress: &Progress,
) -> Result<Figures> {
    progress.begin("starting the switches and writing the rows");
    let mut switches = Vec::new();
    for node in 0..workload.nodes {
        switches.push(Switch::start(node).await?);
    }
    if workload.has_tenants() {
        for switch in switches.iter().take(tenants::GATEWAYS) {
            switch.add_physical_network(tenants::PHYSICAL_NETWORK);
        }
    }
    let directory = TempDir::with_prefix("weft-bench-")?;
    let chassis = switches.iter().map(Switch::chassis).collect();
    let mut turn = Turn {
        control: ControlPlane::new(system, &arguments.weft, directory.path(), chassis)?,
        cluster: Cluster {
            workload,
            switches,
            pods: workload.pods,
            generation: 0,
        },
        progress,
        figures: Figures::new(),
    };
    if let Some(logs) = &arguments.logs {
        let name = progress.turn.borrow().replace(',', "").replace(' ', "-");
        turn.control.keep_logs(logs.join(name))?;
    }
    turn.prepare().await?;
    let northbound = turn.start().await?;
    for series in [Series::RowAndInterface, Series::RowOnly] {
        turn.add_pods(&northbound, series, arguments.added).await?;
    }
    turn.restart_switch().await?;
    // Packets add flows to weft's record of connections, which a restarted switch would not get.
    progress.begin("checking with packets");
    packets::check(workload, &turn.cluster.switches[0].node).await?;
    drop(northbound);
    turn.restart().await?;
    Ok(turn.figures)
}

struct Turn<'a> {
    control: ControlPlane,
    cluster: Cluster<'a>,
    progress: &'a Progress,
    figures: Figures,
}

/// What the clock of an added pod includes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Series {
    /// The northbound row and the interface are written at the same time.
    RowAndInterface,
    /// The interface exists before the clock starts.
    RowOnly,
}

impl Turn<'_> {
    /// Gives the switches their interfaces, and the database file its rows.
    async fn prepare(&mut self) -> Result<()> {
        let workload = self.cluster.workload;
        self.control.start_northbound().await?;
        let steps = self
            .cluster
            .prepare(self.control.northbound(), 0..workload.pods);
        watch(&mut self.control, self.progress, steps).await?;
        self.control.kill();
        self.settle().await
    }

    async fn start(&mut self) -> Result<Northbound> {
        self.progress.begin("start from empty switches");
        let switches = self.cluster.pids();
        let before = process::cpu_of_all(&switches)?;
        let begin = Instant::now();
        self.control.start().await?;
        let remote = self.control.northbound();
        let cluster = &mut self.cluster;
        let northbound = watch(&mut self.control, self.progress, async {
            let mut northbound = Northbound::open(&remote).await?;
            cluster.reach(Stage::Installed, 0..cluster.pods).await?;
            cluster.synchronize(&mut northbound).await?;
            Ok(northbound)
        })
        .await?;
        self.record(Figure::Start, begin.elapsed().as_secs_f64());
        self.settle().await?;
        let pids = self.control.pids();
        let own = process::cpu_of_all(&pids)?;
        self.record(Figure::StartProcessor, own.as_secs_f64());
        let of_switches = process::cpu_of_all(&switches)? - before;
        self.record(Figure::SwitchProcessor, of_switches.as_secs_f64());
        for (figure, pids) in [(Figure::Memory, pids), (Figure::SwitchMemory, switches)] {
            self.record(
                figure,
                process::proportional_memory_kib(&pids)? as f64 / 1024.0,
            );
        }
        let flows = self.cluster.switches.iter().map(Switch::flows);
        let flows = flows.sum::<Result<u64>>()? as f64;
        self.record(Figure::Flows, flows / self.cluster.switches.len() as f64);
        Ok(northbound)
    }

    async fn add_pods(
        &mut self,
        northbound: &Northbound,
        series: Series,
        count: u16,
    ) -> Result<()> {
        self.progress.begin(match series {
            Series::RowAndInterface => "adding pods",
            Series::RowOnly => "adding pods with existing interfaces",
        });
        self.settle().await?;
        let pids = self.control.pids();
        let (before, begin) = (process::cpu_of_all(&pids)?, Instant::now());
        let mut times = Vec::new();
        while times.len() < count.into() && begin.elapsed() < SERIES_MAX {
            let added = self.cluster.add_pod(northbound, series, &pids);
            times.push(watch(&mut self.control, self.progress, added).await?);
            self.settle().await?;
        }
        let processor = (process::cpu_of_all(&pids)? - before).as_secs_f64();
        times.sort_unstable();
        let [median, tail, timed] = match series {
            Series::RowAndInterface => [Figure::PodMedian, Figure::PodTail, Figure::PodsTimed],
            Series::RowOnly => [Figure::RowMedian, Figure::RowTail, Figure::RowsTimed],
        };
        self.record(median, percentile(&times, 50).as_secs_f64() * 1e3);
        self.record(tail, percentile(&times, 99).as_secs_f64() * 1e3);
        self.figures.insert(timed, times.len() as f64);
        if series == Series::RowAndInterface {
            self.record(Figure::PodProcessor, processor * 1e3 / times.len() as f64);
        }
        Ok(())
    }

    async fn restart_switch(&mut self) -> Result<()> {
        self.progress.begin("restart of a switch");
        let switch = &mut self.cluster.switches[0];
        let flows = switch.flows()?;
        switch.node.kill_vswitchd();
        let begin = Instant::now();
        block_in_place(|| switch.node.start_vswitchd());
        watch(&mut self.control, self.progress, async {
            // The bridge refuses connections at first.
            while switch.flows().unwrap_or(0) < flows {
                sleep(Duration::from_millis(20)).await;
            }
            Ok(())
        })
        .await?;
        self.record(Figure::SwitchRestart, begin.elapsed().as_secs_f64());
        self.settle().await
    }

    /// A new pod on every node shows that the system serves all nodes again.
    async fn restart(&mut self) -> Result<()> {
        self.progress.begin("restart of the control plane");
        self.control.kill();
        let cluster = &mut self.cluster;
        let pods = cluster.pods..cluster.pods + cluster.workload.nodes;
        cluster.pods = pods.end;
        watch(
            &mut self.control,
            self.progress,
            cluster.attach(pods.clone()),
        )
        .await?;
        let begin = Instant::now();
        self.control.start().await?;
        let remote = self.control.northbound();
        watch(&mut self.control, self.progress, async {
            let mut northbound = Northbound::open(&remote).await?;
            let rows = pods.clone().flat_map(|pod| cluster.workload.add_pod(pod));
            northbound.database.transact(rows.collect()).await?;
            cluster.reach(Stage::Installed, pods).await?;
            cluster.synchronize(&mut northbound).await
        })
        .await?;
        self.record(Figure::Restart, begin.elapsed().as_secs_f64());
        self.settle().await?;
        let processor = process::cpu_of_all(&self.control.pids())?;
        self.record(Figure::RestartProcessor, processor.as_secs_f64());
        Ok(())
    }

    /// Waits until the system and the switches are idle.
    async fn settle(&self) -> Result<()> {
        settle(&[self.control.pids(), self.cluster.pids()].concat()).await
    }

    fn record(&mut self, figure: Figure, value: f64) {
        self.progress
            .print(&format!("  {}: {}", figure.label(), number(value)));
        self.figures.insert(figure, value);
    }
}

/// The switches, and the pods on them.
struct Cluster<'a> {
    workload: &'a Workload,
    switches: Vec<Switch>,
    /// Number of pods so far.
    pods: usize,
    /// The last value of `nb_cfg`.
    generation: i64,
}

impl Cluster<'_> {
    async fn prepare(&mut self, remote: String, pods: Range<usize>) -> Result<()> {
        let database = connect(&remote, nb::DATABASE)?;
        let mut monitor = database
            .monitor(vec![MonitorTable::new(NbGlobal::NAME)])
            .await?;
        let mut rows = self.workload.rows();
        if next_rows(&mut monitor).await?.is_empty() {
            let global = NbGlobal {
                uuid: RowId::<NbGlobal>::derived("global").uuid(),
                ..NbGlobal::default()
            };
            rows.push(global.insert());
        }
        database.transact(rows).await.context("writing the rows")?;
        self.attach(pods).await
    }

    /// Adds one pod, and returns the time until its flows are installed.
    async fn add_pod(
        &mut self,
        northbound: &Northbound,
        series: Series,
        control: &[u32],
    ) -> Result<Duration> {
        let pod = self.pods;
        self.pods += 1;
        if series == Series::RowOnly {
            self.attach(pod..pod + 1).await?;
            settle(&[control, &self.pids()].concat()).await?;
        }
        let switch = &mut self.switches[self.workload.node(pod)];
        let rows = self.workload.add_pod(pod);
        let begin = Instant::now();
        let (written, installed) = (northbound.database.transact(rows), async {
            if series == Series::RowAndInterface {
                switch.attach(&[pod]).await?;
            }
            switch.reach(Stage::Installed, &[pod]).await?;
            anyhow::Ok(begin.elapsed())
        });
        Ok(tokio::try_join!(async { Ok(written.await?) }, installed)?.1)
    }

    /// Adds the interfaces of pods, and waits until the switches have created them.
    async fn attach(&mut self, pods: Range<usize>) -> Result<()> {
        for (node, pods) in self.by_node(pods.clone()) {
            self.switches[node].attach(&pods).await?;
        }
        self.reach(Stage::Created, pods).await
    }

    async fn reach(&mut self, stage: Stage, pods: Range<usize>) -> Result<()> {
        for (node, pods) in self.by_node(pods) {
            self.switches[node].reach(stage, &pods).await?;
        }
        Ok(())
    }

    /// Waits until all nodes have all flows, as `ovn-nbctl --wait=hv sync` does.
    async fn synchronize(&mut self, northbound: &mut Northbound) -> Result<()> {
        self.generation += 1;
        let update = Operation::Update {
            table: NbGlobal::NAME.into(),
            conditions: Vec::new(),
            row: Row::new().with("nb_cfg", Datum::scalar(self.generation)),
        };
        northbound.database.transact(vec![update]).await?;
        loop {
            let rows = next_rows(&mut northbound.global).await?;
            let acknowledged = rows.last().and_then(|row| row.get("hv_cfg")?.as_i64());
            if acknowledged == Some(self.generation) {
                return Ok(());
            }
        }
    }

    fn by_node(&self, pods: Range<usize>) -> BTreeMap<usize, Vec<usize>> {
        let mut nodes: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for pod in pods {
            nodes.entry(self.workload.node(pod)).or_default().push(pod);
        }
        nodes
    }

    fn pids(&self) -> Vec<u32> {
        self.switches.iter().flat_map(|it| it.node.pids()).collect()
    }
}

struct Northbound {
    database: Connection,
    /// Reports `hv_cfg`.
    global: Monitor,
}

impl Northbound {
    async fn open(remote: &str) -> Result<Northbound> {
        let database = connect(remote, nb::DATABASE)?;
        let table = MonitorTable::new(NbGlobal::NAME).columns(["hv_cfg"]);
        let global = database.monitor(vec![table]).await?;
        Ok(Northbound { database, global })
    }
}

/// Runs a step. Fails if a process of the system ends meanwhile, or if the step hangs.
async fn watch<T>(
    control: &mut ControlPlane,
    progress: &Progress,
    step: impl Future<Output = Result<T>>,
) -> Result<T> {
    let begin = Instant::now();
    let mut step = std::pin::pin!(step);
    loop {
        progress.remind();
        if let Ok(outcome) = tokio::time::timeout(Duration::from_secs(1), &mut step).await {
            // The log of an ended process explains more than the lost connection to it.
            return control.check().and(outcome);
        }
        control.check()?;
        ensure!(begin.elapsed() < PATIENCE, "not done after {PATIENCE:?}");
    }
}

/// Waits until the processes use at most a fifth of a core, or until [`SETTLE_MAX`] has passed.
async fn settle(pids: &[u32]) -> Result<()> {
    let begin = Instant::now();
    let mut before = process::cpu_of_all(pids)?;
    while begin.elapsed() < SETTLE_MAX {
        sleep(QUIET).await;
        let now = process::cpu_of_all(pids)?;
        if now - before <= QUIET / 5 {
            break;
        }
        before = now;
    }
    Ok(())
}

/// The current turn and step, which are printed to standard error.
pub(super) struct Progress {
    began: Instant,
    printed: Cell<Instant>,
    turn: RefCell<String>,
    step: Cell<&'static str>,
}

impl Progress {
    pub(super) fn new() -> Progress {
        Progress {
            began: Instant::now(),
            printed: Cell::new(Instant::now()),
            turn: RefCell::default(),
            step: Cell::default(),
        }
    }

    pub(super) fn begin_turn(&self, title: String) {
        self.turn.replace(title);
    }

    pub(super) fn state(&self) -> String {
        format!("{}: {}", self.turn.borrow(), self.step.get())
    }

    fn begin(&self, step: &'static str) {
        self.step.set(step);
        self.print(&self.state());
    }

    /// Prints a line if there has been none for a while.
    fn remind(&self) {
        if self.printed.get().elapsed() >= Duration::from_secs(20) {
            self.print(&format!("  still at: {}", self.step.get()));
        }
    }

    fn print(&self, text: &str) {
        self.printed.set(Instant::now());
        let seconds = self.began.elapsed().as_secs();
        let _closed = writeln!(stderr(), "[{}:{:02}] {text}", seconds / 60, seconds % 60);
    }
}

/// The time over which idleness is judged.
const QUIET: Duration = Duration::from_millis(100);
const SETTLE_MAX: Duration = Duration::from_secs(30);
/// A slow system adds fewer pods, so that the whole comparison stays within its time.
const SERIES_MAX: Duration = Duration::from_secs(90);
