//! Pods with a logical switch port that no interface has, read from the northbound database.
//!
//! ```text
//!  monitor of rows that are not `up` ─every 30 s─▶ Ports::observe (pure) ─▶ StrandedPods: restarts or reports those that run
//! ```
//!
//! A pod that starts is unattached for a moment. So a port counts only after it was down for a
//! while, and only if its node's own port (`weft0`) was up for the same time. A node whose switch
//! or host restarts has its own port down too, and its pods are left alone. The ports of a
//! disconnected node stay up.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::{sync::watch, time::MissedTickBehavior};
use weft_northd::kubernetes::Client;
use weft_operator::{UnattachedPod, internal::stranded_pods, stranded::GRACE};
use weft_ovsdb::{Condition, Connection, Datum, Event, Function, Monitor, MonitorTable, Row, Uuid};
use weft_schema::internal::{Text, TextMap, live_migration::IFACE_IDS, settings::Features};
use weft_schema::{Table, column::Value as _, keys, nb::LogicalSwitchPort};

/// Observes the ports while this replica leads. Ends with the parts that publish the leader.
pub(crate) async fn report(
    client: Client,
    features: Features,
    northbound: Connection,
    mut leads: watch::Receiver<bool>,
) {
    while leads.wait_for(|leads| *leads).await.is_ok() {
        let mut ports = Ports {
            dns_namespace: features.dns_service.0.clone(),
            ..Ports::default()
        };
        let mut pods = stranded_pods(client.clone(), &features);
        let mut tick = tokio::time::interval(INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let observe = async {
            loop {
                // The first tick is immediate. A later monitor would unpack the rows of all ports,
                // which are down during a start.
                tick.tick().await;
                let Some(mut rows) = RowsDown::watch(&northbound).await else {
                    continue;
                };
                while rows.follow_until(tick.tick()).await {
                    let unattached = ports.observe(rows.ports(), Instant::now());
                    pods.observe(&unattached).await;
                }
            }
        };
        tokio::select! {
            biased;
            changed = leads.changed() => if changed.is_err() { return },
            () = observe => {}
        }
    }
}

/// A port that is down.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Down {
    /// The port of this node's host.
    Host(String),
    /// The first port of a pod.
    Pod(UnattachedPod),
}

/// Since when ports are down.
#[derive(Debug, Default)]
struct Ports {
    /// By a hash of the pod and its node, because all pods are down while a cluster starts.
    pods: HashMap<u64, Instant>,
    /// Has a random key, so that no user can aim at the hash of another pod.
    hasher: RandomState,
    /// When the port of each host was last seen down.
    hosts: BTreeMap<String, Instant>,
    dns_namespace: String,
}

impl Ports {
    /// Takes all ports that are down now. Returns the pods that have been down for a while, and all
    /// that may belong to the cluster's DNS, because their eviction waits for new ones.
    fn observe(&mut self, down: impl Iterator<Item = Down>, now: Instant) -> Vec<UnattachedPod> {
        let is_long_ago = |at: &Instant| now.duration_since(*at) >= GRACE;
        let (before, mut pods) = (std::mem::take(&mut self.pods), Vec::new());
        for port in down {
            match port {
                Down::Host(node) => drop(self.hosts.insert(node, now)),
                Down::Pod(mut pod) => {
                    let key = self.hasher.hash_one((&pod.namespace, &pod.name, &pod.node));
                    let since = before.get(&key).copied().unwrap_or(now);
                    self.pods.insert(key, since);
                    pod.is_lasting = is_long_ago(&since);
                    if pod.is_lasting || pod.namespace == self.dns_namespace {
                        pods.push(pod);
                    }
                }
            }
        }
        self.hosts.retain(|_, at| !is_long_ago(at));
        for pod in &mut pods {
            pod.is_lasting &= !self.hosts.contains_key(&pod.node);
        }
        pods.sort_unstable();
        pods.dedup();
        pods
    }
}

/// The rows of ports that are not `up`. A `select` instead of the monitor would visit all ports,
/// and hold up the transactions of new pods meanwhile.
struct RowsDown {
    monitor: Monitor,
    rows: HashMap<Uuid, RowDown>,
    is_current: bool,
}

/// A [`Down`] that shares its texts with the database.
struct RowDown {
    node: Arc<str>,
    /// Name of a pod's port. `None` for a host.
    port: Option<Text>,
}

impl RowsDown {
    async fn watch(northbound: &Connection) -> Option<RowsDown> {
        let is_down = Condition::new("up", Function::Excludes, true);
        let table = MonitorTable::new(LogicalSwitchPort::NAME).condition([is_down]);
        let monitor = northbound.monitor(vec![table]).await;
        let failed = |error: &_| tracing::debug!(%error, "cannot watch ports; retrying");
        Some(RowsDown {
            monitor: monitor.inspect_err(failed).ok()?,
            rows: HashMap::new(),
            is_current: false,
        })
    }

    /// Applies changes until `due` is ready. Returns whether the rows are current then.
    async fn follow_until(&mut self, due: impl Future) -> bool {
        let mut due = std::pin::pin!(due);
        loop {
            tokio::select! {
                biased;
                event = self.monitor.next() => match event {
                    Some(event) => self.apply(event),
                    None => return false,
                },
                _ = &mut due => return self.is_current,
            }
        }
    }

    fn apply(&mut self, event: Event) {
        self.is_current = !matches!(event, Event::Disconnected { .. });
        if matches!(event, Event::Snapshot(_)) {
            self.rows.clear();
        }
        if let Event::Snapshot(changes) | Event::Changes(changes) = event {
            for change in changes {
                match change.row.as_deref().and_then(read) {
                    Some(row) => self.rows.insert(change.uuid, row),
                    None => self.rows.remove(&change.uuid),
                };
            }
        }
        // All ports are down while a cluster starts.
        self.rows.shrink_to(self.rows.len().saturating_mul(4));
    }

    fn ports(&self) -> impl Iterator<Item = Down> {
        self.rows.values().filter_map(|RowDown { node, port }| {
            let Some(port) = port else {
                return Some(Down::Host(node.to_string()));
            };
            // Names of namespaces and pods contain no underscore. Secondary interfaces are attached
            // together with the first one.
            let (namespace, name) = port.split_once('_')?;
            (!namespace.is_empty() && !name.contains('_')).then(|| {
                Down::Pod(UnattachedPod {
                    namespace: namespace.to_owned(),
                    name: name.to_owned(),
                    node: node.to_string(),
                    is_lasting: false,
                })
            })
        })
    }
}

/// Returns the port of a row. `None` unless a host or a pod lacks its interface.
fn read(row: &Row) -> Option<RowDown> {
    let kind = row.get("type").and_then(Datum::as_str);
    if kind.is_some_and(|kind| !kind.is_empty()) {
        return None;
    }
    let options = TextMap::from_datum(row.get("options")?)?;
    let node = Arc::clone(options.shared(keys::REQUESTED_CHASSIS)?);
    if options.contains_key(keys::HOST) {
        return Some(RowDown { node, port: None });
    }
    // The port of a virtual machine is not named after a pod.
    if options.contains_key(IFACE_IDS) {
        return None;
    }
    // The port was up, or its switch refuses a flow of it. So it has an interface, and a new pod
    // would not be better off.
    if row.get("up").and_then(Datum::as_bool).is_some() {
        return None;
    }
    let port = Some(Text::from_datum(row.get("name")?)?);
    Some(RowDown { node, port })
}

/// Interval between observations.
const INTERVAL: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use weft_ovsdb::{Access, Operation};
    use weft_schema::nb::LogicalSwitch;

    use super::*;
    use crate::{Northbound, NorthboundConfig};

    fn pod(name: &str, node: &str) -> Down {
        Down::Pod(UnattachedPod {
            namespace: "shop".to_owned(),
            name: name.to_owned(),
            node: node.to_owned(),
            is_lasting: false,
        })
    }

    fn host(node: &str) -> Down {
        Down::Host(node.to_owned())
    }

    /// Observes these ports every 30 s until `seconds`, and returns the pods that count as
    /// unattached for good.
    fn lasting(ports: &mut Ports, start: Instant, seconds: [u64; 2], down: &[Down]) -> Vec<String> {
        let mut found = Vec::new();
        for second in (seconds[0]..=seconds[1]).step_by(30) {
            let now = start + Duration::from_secs(second);
            found = ports.observe(down.iter().cloned(), now);
        }
        let lasting = found.into_iter().filter(|pod| pod.is_lasting);
        lasting.map(|pod| pod.name).collect()
    }

    #[test]
    fn a_pod_counts_after_three_minutes_without_an_interface() {
        let (start, mut ports) = (Instant::now(), Ports::default());
        let down = [pod("web-0", "n1")];
        assert_eq!(lasting(&mut ports, start, [0, 150], &down), [""; 0]);
        // Its port was up for a moment: it is another pod of the same name.
        assert_eq!(lasting(&mut ports, start, [180, 180], &[]), [""; 0]);
        assert_eq!(lasting(&mut ports, start, [210, 360], &down), [""; 0]);
        assert_eq!(lasting(&mut ports, start, [390, 390], &down), ["web-0"]);
    }

    #[test]
    fn a_pod_that_has_just_gone_down_is_listed_only_in_the_namespace_of_the_dns() {
        for (dns_namespace, listed) in [("shop", 1), ("kube-system", 0)] {
            let mut ports = Ports {
                dns_namespace: dns_namespace.to_owned(),
                ..Ports::default()
            };
            let pods = ports.observe([pod("web-0", "n1")].into_iter(), Instant::now());
            assert_eq!(pods.len(), listed);
            assert!(pods.iter().all(|it| !it.is_lasting));
        }
    }

    #[test]
    fn pods_of_a_node_that_restarts_or_is_not_set_up_are_left_alone() {
        let (start, mut ports) = (Instant::now(), Ports::default());
        let down = [pod("a", "n1"), pod("b", "n2"), host("n1")];
        assert_eq!(lasting(&mut ports, start, [0, 600], &down), ["b"]);
        // Once the node is back, its pods have time to be attached again.
        assert_eq!(lasting(&mut ports, start, [630, 750], &down[..2]), ["b"]);
        assert_eq!(
            lasting(&mut ports, start, [780, 780], &down[..2]),
            ["a", "b"]
        );
    }

    #[tokio::test]
    async fn only_first_ports_and_hosts_that_are_down_are_read_from_the_database() {
        let config = NorthboundConfig::default();
        let database = Northbound::start(config, Access::ReadOnly).await.unwrap();
        let on_n1 = (keys::REQUESTED_CHASSIS, "n1");
        let mut number = 0;
        let mut uuid = || {
            number += 1;
            format!("{number:032x}").parse().unwrap()
        };
        let mut port = |name: &str, up, options: &[(&str, &str)]| LogicalSwitchPort {
            uuid: uuid(),
            name: name.to_owned(),
            up,
            options: options
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect(),
            ..LogicalSwitchPort::default()
        };
        let ports = [
            port("shop_new", None, &[on_n1]),
            port("shop_refused", Some(false), &[on_n1]),
            port("_join_n1", None, &[on_n1, (keys::HOST, "true")]),
            port("shop_up", Some(true), &[on_n1]),
            port("shop_new_net1", None, &[on_n1]),
            port("shop_by-hand", None, &[]),
            LogicalSwitchPort {
                kind: "router".to_owned(),
                ..port("shop_router", None, &[on_n1])
            },
        ];
        let switch = LogicalSwitch {
            uuid: uuid(),
            ports: ports.iter().map(|port| port.uuid).collect(),
            ..LogicalSwitch::default()
        };
        let mut rows = vec![switch.insert()];
        rows.extend(ports.iter().map(Table::insert));
        let northbound = database.connect();
        northbound.transact(rows).await.unwrap();
        let mut rows = RowsDown::watch(&northbound).await.unwrap();
        let mut down = async || {
            assert!(rows.follow_until(std::future::ready(())).await);
            let mut down = Vec::from_iter(rows.ports());
            down.sort_by_key(|down| format!("{down:?}"));
            down
        };
        assert_eq!(down().await, [host("n1"), pod("new", "n1")]);
        let comes_up = Operation::Update {
            table: LogicalSwitchPort::NAME.into(),
            conditions: vec![Condition::equal("name", "shop_new")],
            row: Row::new().with("up", true),
        };
        northbound.transact(vec![comes_up]).await.unwrap();
        assert_eq!(down().await, [host("n1")]);
    }
}
