//! The OVSDB task of a node: monitors its database, and executes the transactions of a [`Chassis`].
//!
//! The main loop sends instructions, such as *answers*: the addresses, gateways and MTU to write to
//! interfaces. The task reports *facts*, such as the bridge and the tunnel address, and *claims*:
//! the interfaces that name a logical switch port.
//!
//! A *watch* is a port on which the switch runs BFD with a gateway node or a router's next hop. Its
//! *verdict* is true while that peer is alive (`chassis/watch.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_compiler::NodeName;
use weft_compiler::internal::Uplinks;
use weft_ovsdb::Event::{Changes, Snapshot};
use weft_ovsdb::internal::{monitor_without_copy, vouch};
use weft_ovsdb::{ConnectOptions, Connection, Monitor, Remote, TlsClient};
use weft_untrusted::{Allowance, printable};

use super::{Report, Reporter, TaskSettings, sleep_until};
use crate::backoff::Backoff;
use crate::chassis::{Chassis, Configuration, Effect, Event, Offer, Readiness};
use crate::mailbox::{Instructions, Mailbox};
use crate::ports::ClaimChanges;
use crate::recording::{self, Track};

/// See the [module](self).
pub(super) struct Task {
    remote: Remote,
    tls: Option<TlsClient>,
    chassis: Chassis,
    instructions: Arc<Mailbox<Instructions>>,
    reporter: Reporter,
    logged_failure: Option<String>,
    /// Limits the log lines about monitors that begin and fail.
    lines: Allowance,
    probe: Duration,
    track: Option<Track>,
    /// First line of the recording, until it is written.
    began: Option<Box<recording::OvsdbEvent>>,
    /// This field and the next three have the last report of their kind. `None` before the first,
    /// which replaces that of an earlier task.
    uplinks: Option<Option<Uplinks>>,
    verdicts: Option<BTreeMap<NodeName, bool>>,
    readiness: Option<Readiness>,
    offer: Option<Offer>,
    /// True if the task sends [`Report::Offer`]: the node's physical networks and options. Only the
    /// southbound view and a controller that runs alone need them.
    pub(super) reports_offers: bool,
    pub(super) pod_reports: Option<super::PodReports>,
}

impl Task {
    pub(super) fn new(
        remote: Remote,
        configuration: Configuration,
        instructions: Arc<Mailbox<Instructions>>,
        settings: TaskSettings,
    ) -> Task {
        Task {
            remote,
            tls: settings.tls,
            began: Some(Box::new(recording::began(&configuration))),
            track: settings.track,
            probe: settings.probe,
            chassis: Chassis::new(configuration),
            instructions,
            reporter: settings.reporter,
            logged_failure: None,
            uplinks: None,
            verdicts: None,
            readiness: None,
            offer: None,
            reports_offers: false,
            pod_reports: None,
            lines: Allowance::of_log_lines(),
        }
    }

    /// Takes a box, because the future would have space for two copies of a plain `self`.
    pub(super) async fn run(mut self: Box<Self>) {
        let cancel = self.reporter.cancel.clone();
        tokio::select! {
            () = cancel.cancelled() => {}
            () = self.serve() => {}
        }
    }

    async fn serve(&mut self) {
        let options = ConnectOptions {
            inactivity_probe: self.probe,
            replica_bytes_max: Some(ROWS_MAX),
            tls: self.tls.clone(),
            ..ConnectOptions::default()
        };
        let connection = Connection::connect(self.remote.clone(), DATABASE, options);
        if let Some(began) = self.began.take() {
            self.record(*began).await;
        }
        let remote = self.remote.clone();
        tokio::select! {
            () = report_trouble(&connection, &remote, self.reporter.clone()) => {}
            () = self.follow(&connection) => {}
        }
    }

    async fn follow(&mut self, connection: &Connection) {
        let mut backoff = Backoff::new();
        loop {
            match Box::pin(monitor_without_copy(connection, Chassis::monitored())).await {
                Ok(monitor) => {
                    backoff.connected(Instant::now());
                    self.watch(connection, monitor).await;
                }
                // The connection itself logs why it is not established.
                Err(error @ weft_ovsdb::Error::Timeout { .. })
                    if !connection.trouble().borrow().is_empty() =>
                {
                    tracing::debug!(%error, "waiting for the node's database")
                }
                Err(error) => {
                    self.log_failure(&error.to_string());
                    let why = Report::Trouble(printable(error, REASON_MAX));
                    self.reporter.report(why).await;
                }
            }
            tokio::time::sleep(backoff.failed(Instant::now(), rand::random())).await;
        }
    }

    /// Handles events until the monitor ends, which a disconnect does not cause.
    async fn watch(&mut self, connection: &Connection, mut monitor: Monitor) {
        let mut transaction: Option<BoxFuture<'static, Result<(), String>>> = None;
        loop {
            let deadline = self.chassis.deadline();
            let events = tokio::select! {
                changes = monitor.next() => match changes {
                    Some(event) => vec![Event::Database(event)],
                    None => return,
                },
                outcome = async { transaction.as_mut().expect("guarded").await }, if transaction.is_some() => {
                    transaction = None;
                    ended(outcome, &mut monitor)
                }
                instructions = self.instructions.take() => {
                    if let Some(answers) = instructions.switch_answers {
                        vouch(connection, answers).await;
                    }
                    Box::pin(self.instruct(instructions)).await
                }
                () = sleep_until(deadline) => vec![Event::Tick],
            };
            for event in events {
                if let Event::Database(changes) = &event {
                    self.log(changes);
                }
                // Boxed, so that a waiting task keeps no space for the handling of an event.
                let (effects, mut claims) = Box::pin(self.handle(event)).await;
                for effect in effects {
                    match effect {
                        Effect::Transact(operations) => {
                            let connection = connection.clone();
                            let outcome = async move {
                                connection
                                    .transact(operations)
                                    .await
                                    .map(drop)
                                    .map_err(|error| error.to_string())
                            };
                            transaction = Some(outcome.boxed());
                        }
                        Effect::Facts(facts) => {
                            let report = Report::Facts(facts, std::mem::take(&mut claims));
                            self.reporter.report(report).await;
                        }
                        Effect::Connected(is) => {
                            // The main loop forgets the verdicts of a session that has ended.
                            self.verdicts.take_if(|_| !is);
                            self.reporter.report(Report::OvsdbConnected(is)).await;
                        }
                        Effect::Complain(complaint) => tracing::warn!("{complaint}"),
                    }
                }
            }
        }
    }

    /// Passes an event to the state machine, and writes both to the recording, if there is one.
    async fn handle(&mut self, event: Event) -> (Vec<Effect>, ClaimChanges) {
        let now = Instant::now();
        let is_recorded = self.track.is_some();
        let recorded = is_recorded.then(|| recording::chassis_event(&event));
        let faults = self.chassis.faults().to_vec();
        let connections = self.chassis.connections();
        let has_rows = matches!(event, Event::Database(Snapshot(_) | Changes(_)));
        let (effects, claims) = self.chassis.handle_incrementally(event, now);
        // These reports depend only on rows, and precede the facts of the same rows.
        if has_rows {
            self.report_holders().await;
            let reported = self.chassis.take_reports(self.reporter.node.as_str());
            if let Some(northd) = self.pod_reports.as_ref().filter(|_| !reported.is_empty()) {
                // The channel is closed only when northd ends, and the controller ends with it.
                let _ = northd.send(reported).await;
            }
            let readiness = self.chassis.readiness();
            if self.readiness.replace(readiness) != Some(readiness) {
                self.reporter.report(Report::Readiness(readiness)).await;
            }
            if let Some(offer) = self.reports_offers.then(|| self.chassis.offer())
                && self.offer.as_ref() != Some(&offer)
            {
                self.offer = Some(offer.clone());
                self.reporter.report(Report::Offer(offer)).await;
            }
        }
        if self.chassis.connections() != connections {
            let report = Report::Connections(self.chassis.connections());
            self.reporter.report(report).await;
        }
        if self.chassis.faults() != faults {
            let faults = self.chassis.faults().to_vec();
            self.reporter.report(Report::Faults(faults)).await;
        }
        if let (Some(track), Some(recorded)) = (&self.track, recorded) {
            let complete = effects
                .iter()
                .map(|it| self.chassis.with_all_claims(it.clone()));
            let effects = complete.map(|it| recording::chassis_effect(&it)).collect();
            track.write(now, recorded, effects).await;
        }
        (effects, claims)
    }

    /// Returns the events for instructions. Mirrors, watches and the step of encryption have none:
    /// they are passed to the state machine here, and a `Tick` applies them.
    async fn instruct(&mut self, instructions: Instructions) -> Vec<Event> {
        let (mut lists, mut step) = (None, None);
        if let Some(tunnels) = instructions.mirrors {
            self.record(recording::mirrors(&tunnels)).await;
            self.chassis.set_mirrors(tunnels);
            lists = Some(Event::Tick);
        }
        if let Some(watches) = instructions.watches {
            self.record(recording::watches(&watches)).await;
            self.chassis.set_watches(watches);
            lists = Some(Event::Tick);
        }
        if let Some(next) = instructions.step {
            self.record(recording::step(next)).await;
            self.chassis.set_step(next);
            step = Some(Event::Tick);
        }
        let localnets = instructions.localnets.map(Event::Localnets);
        let answers = Vec::from_iter(instructions.answers);
        let answers = (!answers.is_empty()).then_some(Event::Answers(answers));
        // Nothing is written to a node until its identity is confirmed (`cluster/identity.rs`).
        let is_trusted = instructions.is_trusted.map(Event::Believed);
        let all = [step, localnets, answers, is_trusted, lists];
        all.into_iter().flatten().collect()
    }

    /// Writes an event without effects to the recording, if there is one.
    async fn record(&self, event: recording::OvsdbEvent) {
        if let Some(track) = &self.track {
            track.write(Instant::now(), event, Vec::new()).await;
        }
    }

    /// Reports the uplinks and the verdicts of watches, if they have changed.
    ///
    /// Both help to find the *holder* of an address: the gateway that answers for it. *Uplinks* are
    /// the networks for which the host passes ARP and neighbour discovery to the switch.
    async fn report_holders(&mut self) {
        let uplinks = self.chassis.uplinks().cloned();
        if self.uplinks.as_ref() != Some(&uplinks) {
            self.uplinks = Some(uplinks.clone());
            self.reporter.report(Report::Uplinks(uplinks)).await;
        }
        let verdicts = self.chassis.verdicts();
        if self.verdicts.as_ref() != Some(&verdicts) {
            let before = self.verdicts.replace(verdicts.clone()).unwrap_or_default();
            for (gateway, was_alive) in before {
                if !was_alive && verdicts.get(&gateway) == Some(&true) {
                    self.reporter.report(Report::Recovered(gateway)).await;
                }
            }
            self.reporter.report(Report::Verdicts(verdicts)).await;
        }
    }

    fn log(&mut self, event: &weft_ovsdb::Event) {
        match event {
            Snapshot(rows) => {
                if self.lines.take(1, Instant::now()) {
                    tracing::info!(remote = %self.remote, rows = rows.len(), "node's database read");
                }
                self.logged_failure = None;
            }
            Changes(_) => {}
            // The connection itself logs this as a warning.
            weft_ovsdb::Event::Disconnected { reason } => {
                tracing::debug!(reason, "node's database disconnected")
            }
        }
    }

    /// Logs a problem once, until it changes.
    fn log_failure(&mut self, reason: &str) {
        if self.logged_failure.as_deref() != Some(reason) && self.lines.take(1, Instant::now()) {
            tracing::warn!(remote = %self.remote, reason, "node's database cannot be monitored; retrying");
            self.logged_failure = Some(reason.to_owned());
        }
    }
}

/// Reports why the database is unreachable, whenever this changes. Never returns.
async fn report_trouble(connection: &Connection, remote: &Remote, reporter: Reporter) {
    let mut trouble = connection.trouble();
    // The initial value only says that the first attempt has not ended.
    while trouble.changed().await.is_ok() {
        let reason = with_remedy(printable(&*trouble.borrow_and_update(), REASON_MAX), remote);
        reporter.report(Report::Trouble(reason)).await;
    }
    std::future::pending().await
}

/// Adds the commands that open the port, if a connection fails as it does at a firewall.
fn with_remedy(reason: String, remote: &Remote) -> String {
    let remote = remote.to_string();
    let port = remote
        .rsplit(':')
        .next()
        .and_then(|it| it.parse::<u16>().ok());
    match port.filter(|_| BLOCKED.iter().any(|it| reason.contains(it))) {
        Some(port) => format!(
            "{reason}; a firewall may block TCP port {port} (firewall-cmd --add-port={port}/tcp, or ufw allow {port}/tcp)"
        ),
        None => reason,
    }
}

/// Returns the events after a transaction: first its changes, then its result. Otherwise the next
/// transaction would repeat the changes.
fn ended(outcome: Result<(), String>, monitor: &mut Monitor) -> Vec<Event> {
    let told = std::iter::from_fn(|| monitor.told()).map(Event::Database);
    told.chain([Event::TransactionEnded(outcome)]).collect()
}

/// Maximum size of a node's rows, in bytes of JSON. Enough for 20,000 ports, at about 700 bytes for
/// each port and its interface. Small enough that a few faulty nodes cannot exhaust the memory:
/// parsed rows take several times as much.
const ROWS_MAX: usize = 16 << 20;
/// Maximum length of the reason for which a node is unreachable, in characters. It can contain text
/// of the node.
const REASON_MAX: usize = 512;
/// Errors of connections that a firewall rejects, in IPv4 and in IPv6, or drops.
const BLOCKED: [&str; 3] = [
    "No route to host",
    "Permission denied",
    "no connection within",
];
const DATABASE: &str = "Open_vSwitch";

#[cfg(test)]
mod tests {
    use uuid::Uuid;
    use weft_ovsdb::{Condition, Database, DatabaseSchema, Row, Server};
    use weft_schema::vswitch::OpenVSwitch;
    use weft_schema::{RowId, Table as _};

    use super::*;

    #[test]
    fn a_connection_that_a_firewall_may_block_is_reported_with_port_and_commands() {
        let explain = |errno, remote: &str| {
            let reason = std::io::Error::from_raw_os_error(errno).to_string();
            with_remedy(reason, &remote.parse().expect("a remote"))
        };
        let (no_route, refused) = (113, 111);
        let text = explain(no_route, "ssl:192.0.2.1:6640");
        assert!(text.contains("firewall-cmd --add-port=6640/tcp"), "{text}");
        assert!(!explain(refused, "ssl:192.0.2.1:6640").contains("firewall"));
        assert!(!explain(no_route, "unix:/run/db.sock").contains("firewall"));
    }

    /// Writes to the same row as the controller, like another program.
    async fn disturb(node: &Connection, root: Uuid, round: i64) {
        let update = weft_ovsdb::Operation::Update {
            table: OpenVSwitch::NAME.into(),
            conditions: vec![Condition::uuid(root)],
            row: Row::new().with("next_cfg", round),
        };
        node.transact(vec![update]).await.expect("a column");
    }

    #[tokio::test]
    async fn no_row_is_created_twice_while_other_programs_write() {
        let schema = std::fs::read_to_string("/usr/share/openvswitch/vswitch.ovsschema");
        let schema = DatabaseSchema::parse(&schema.expect("Open vSwitch is installed"));
        let server = Server::new(vec![Database::new(schema.expect("a schema"))]);
        let (node, other) = (
            Connection::local(&server, DATABASE),
            Connection::local(&server, DATABASE),
        );
        let root = OpenVSwitch {
            uuid: RowId::<OpenVSwitch>::derived("root").uuid(),
            ..OpenVSwitch::default()
        };
        node.transact(vec![root.insert()]).await.expect("a row");
        let tables = Chassis::monitored().into_iter();
        let tables = tables.map(|table| match &*table.table {
            OpenVSwitch::NAME => weft_ovsdb::MonitorTable::new(OpenVSwitch::NAME),
            _ => table,
        });
        let mut monitor = node.monitor(tables.collect()).await.expect("a monitor");
        let mut chassis = Chassis::new(Configuration::new("192.0.2.1".parse().ok(), None));
        let now = Instant::now();
        let rows = Event::Database(monitor.next().await.expect("rows"));
        let mut events = vec![Event::Believed(true), rows];
        let mut transactions = 0;
        while !events.is_empty() {
            let effects = events
                .drain(..)
                .flat_map(|event| chassis.handle(event, now));
            let mut planned = effects.filter_map(|effect| match effect {
                Effect::Transact(operations) => Some(operations),
                _ => None,
            });
            let Some(operations) = planned.next() else {
                break;
            };
            assert_eq!(planned.next(), None, "one at a time");
            drop(planned);
            transactions += 1;
            disturb(&other, root.uuid, transactions).await;
            let changes = monitor.told().expect("changes of the other program");
            assert_eq!(chassis.handle(Event::Database(changes), now), []);
            let outcome = node.transact(operations).await;
            assert!(outcome.is_ok(), "transaction {transactions}: {outcome:?}");
            events = ended(Ok(()), &mut monitor);
        }
        assert_eq!(server_bridges(&server).await, 1);
        assert!(transactions > 0);
    }

    async fn server_bridges(server: &Server) -> usize {
        let connection = Connection::local(server, DATABASE);
        let table = weft_ovsdb::MonitorTable::new("Bridge");
        let mut monitor = connection.monitor(vec![table]).await.expect("a monitor");
        match monitor.told() {
            Some(Snapshot(rows)) => rows.len(),
            other => panic!("{other:?}"),
        }
    }
}
