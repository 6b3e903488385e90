//! Services: the cost of one added endpoint in a Service of a thousand, and of compiling ten
//! thousand Services.
//!
//! The bytes are those sent to the switch, according to the controller's recording. The time is
//! from the commit to `hv_cfg`, which follows the barrier.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use uuid::Uuid;
use weft_compiler::pipeline::TUNNEL_OFPORT;
use weft_compiler::{Binding, Compiler, Input, Node, NodeName, Ofport};
use weft_ovsdb::{Condition, Connection, Event, Monitor, MonitorTable, Operation, Row};
use weft_schema::nb::{Change, LoadBalancer, LogicalSwitch, LogicalSwitchPort, NbGlobal};
use weft_schema::{RowId, Table as _};

use crate::compile::OPTIONS;
use crate::controller::{Controller, port};
use crate::process;
use crate::report::{Report, milliseconds};

/// Endpoints of the Service that changes.
const ENDPOINTS: u32 = 1000;
/// Endpoints of each Service in [`from_scratch`].
const FEW: u32 = 5;
const VIP: &str = "10.96.0.1:80";

/// Adds and removes an endpoint in turns.
pub(crate) async fn one_endpoint(weft: &Path, rounds: u32, report: &mut Report) -> Result<()> {
    report.title(&format!("one endpoint added or removed in a Service of {ENDPOINTS}, on one node: northbound commit → hv_cfg, which follows the barrier"))?;
    let mut controller = Controller::new(weft, 1)?;
    controller.record();
    controller.start()?;
    let mut ups = controller.watch().await?;
    let nb = controller.northbound()?;
    let balancer = load_balancer(1, ENDPOINTS);
    let (switch, pod) = network(&[balancer.uuid]);
    let global = NbGlobal {
        uuid: RowId::<NbGlobal>::derived("global").uuid(),
        ..NbGlobal::default()
    };
    let node = &controller.nodes[0];
    tokio::task::block_in_place(|| {
        node.await_column("Interface", "weft-tunnel", "ofport=65000");
        node.attach("if0", &pod.name);
    });
    let mut operations = vec![balancer.insert(), pod.insert(), switch.insert()];
    let mut monitor = nb.monitor(vec![MonitorTable::new(NbGlobal::NAME)]).await?;
    let existing = match monitor.next().await {
        Some(Event::Snapshot(rows)) => rows.first().map(|row| row.uuid),
        _ => bail!("the database did not start with a snapshot"),
    };
    if existing.is_none() {
        operations.push(global.insert());
    }
    let global = existing.unwrap_or(global.uuid);
    nb.transact(operations).await?;
    ups.reach(1).await?;
    let mut waits = Generations {
        nb: &nb,
        monitor,
        global,
        last: 0,
    };
    waits.reach(Vec::new()).await?;
    let mut times = Vec::new();
    for round in 0..rounds {
        let changed = LoadBalancer {
            vips: [(VIP.to_owned(), endpoints(1, ENDPOINTS + (round + 1) % 2))].into(),
            ..balancer.clone()
        };
        let row = changed.to_row();
        let vips = row.get("vips").context("virtual addresses")?.clone();
        let update = Operation::Update {
            table: LoadBalancer::NAME.into(),
            conditions: vec![Condition::uuid(balancer.uuid)],
            row: Row::new().with("vips", vips),
        };
        let begin = Instant::now();
        waits.reach(vec![update]).await?;
        times.push(begin.elapsed());
    }
    let changes = times.len();
    report.times("commit → barrier", times)?;
    let sent = controller.finish()?;
    let sent = sent.iter().rev().take(changes);
    let (least, most) = (sent.clone().min(), sent.max());
    report.line(
        "bytes sent, bundle and barrier included",
        format_args!(
            "{} to {} bytes",
            least.copied().unwrap_or_default(),
            most.copied().unwrap_or_default()
        ),
    )
}

/// Commits a change together with a higher `nb_cfg`, and waits until `hv_cfg` follows.
struct Generations<'a> {
    nb: &'a Connection,
    monitor: Monitor,
    global: Uuid,
    last: i64,
}

impl Generations<'_> {
    async fn reach(&mut self, mut operations: Vec<Operation>) -> Result<()> {
        self.last += 1;
        operations.push(Operation::Update {
            table: NbGlobal::NAME.into(),
            conditions: vec![Condition::uuid(self.global)],
            row: Row::new().with("nb_cfg", self.last),
        });
        self.nb.transact(operations).await?;
        loop {
            let event = self.monitor.next().await;
            let (Event::Snapshot(rows) | Event::Changes(rows)) =
                event.context("the database closed the connection")?
            else {
                continue;
            };
            let reached = |row: &Row| row.get("hv_cfg").and_then(weft_ovsdb::Datum::as_i64);
            let mut reached = rows.iter().filter_map(|row| reached(row.row.as_deref()?));
            if reached.any(|reached| reached == self.last) {
                return Ok(());
            }
        }
    }
}

/// Measures the compiler alone, with `services` Services and with half as many.
pub(crate) fn from_scratch(services: u32, report: &mut Report) -> Result<()> {
    report.title(&format!(
        "Services of {FEW} endpoints, compiled from scratch for two nodes"
    ))?;
    // Both compilers are kept: the second would reuse freed memory of the first, and the process
    // would not grow.
    let mut kept = Vec::new();
    for count in [services / 2, services] {
        let resident = || process::memory_kib(std::process::id()).map(|(now, _)| now);
        let before = resident()?;
        let inputs = inputs(count)?;
        let mut compiler = Compiler::new(OPTIONS);
        let begin = Instant::now();
        inputs.into_iter().for_each(|input| compiler.apply(input));
        compiler.compile();
        let took = begin.elapsed();
        let grown = resident()?.saturating_sub(before);
        let node = compiler.desired(&NodeName::from("n1")).context("a node")?;
        let groups = node.groups().values().map(|group| group.group());
        let buckets: usize = groups.map(|group| group.buckets.len()).sum();
        report.line(
            &format!("{count} Services"),
            format_args!(
                "{}, {} flows and {buckets} buckets on a node, {:.1} KiB for each Service",
                milliseconds(took),
                node.flow_count(),
                grown as f64 / f64::from(count),
            ),
        )?;
        kept.push(compiler);
    }
    Ok(())
}

fn inputs(services: u32) -> Result<Vec<Input>> {
    let balancers: Vec<LoadBalancer> = (0..services)
        .map(|number| load_balancer(number, FEW))
        .collect();
    let uuids: Vec<Uuid> = balancers.iter().map(|balancer| balancer.uuid).collect();
    let (switch, pod) = network(&uuids);
    let mut inputs = Vec::new();
    for number in 1..=2 {
        let node = Node {
            encap_ip: [192, 0, 2, number].into(),
            tunnel_ofport: Ofport::new(TUNNEL_OFPORT).context("the tunnel's port")?,
        };
        let name = NodeName::from(format!("n{number}"));
        inputs.push(Input::Node(name, Some(node)));
    }
    let binding = Binding {
        node: NodeName::from("n1"),
        ofport: Ofport::new(1).context("a port")?,
        enforced_mtu: None,
    };
    inputs.push(Input::Binding(pod.name.as_str().into(), Some(binding)));
    let balancers = balancers
        .into_iter()
        .map(|row| Change::LoadBalancer(row.uuid, Some(Arc::new(row))));
    let rest = [
        Change::LogicalSwitch(switch.uuid, Some(Arc::new(switch))),
        Change::LogicalSwitchPort(pod.uuid, Some(Arc::new(pod))),
    ];
    inputs.extend(balancers.chain(rest).map(Input::Nb));
    Ok(inputs)
}

/// Returns a switch with these load balancers and one pod.
fn network(balancers: &[Uuid]) -> (LogicalSwitch, LogicalSwitchPort) {
    let pod = port("pod", "0a:58:0a:00:00:02 10.0.0.2".to_owned());
    let switch = LogicalSwitch {
        uuid: RowId::<LogicalSwitch>::derived("ls").uuid(),
        name: "ls".to_owned(),
        ports: vec![pod.uuid],
        load_balancer: balancers.to_vec(),
        ..LogicalSwitch::default()
    };
    (switch, pod)
}

fn load_balancer(number: u32, count: u32) -> LoadBalancer {
    let address = std::net::Ipv4Addr::from_bits(0x0a60_0000 + number);
    LoadBalancer {
        uuid: RowId::<LoadBalancer>::derived(&number.to_string()).uuid(),
        name: format!("service-{number}"),
        vips: [(format!("{address}:80"), endpoints(number, count))].into(),
        ..LoadBalancer::default()
    }
}

fn endpoints(service: u32, count: u32) -> String {
    let endpoint = |number| {
        let bits = 0x0a80_0000 + service * 8 + number;
        format!("{}:8080", std::net::Ipv4Addr::from_bits(bits))
    };
    let endpoints: Vec<String> = (0..count).map(endpoint).collect();
    endpoints.join(",")
}
