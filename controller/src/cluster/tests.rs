//! How nodes are treated while the database or other nodes are not known yet, and when controllers
//! share them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use weft_compiler::Ofport;
use weft_compiler::internal::{NodeUpdate, Update};
use weft_ovsdb::{Datum, Remote, Row, RowChange};
use weft_schema::Table;
use weft_schema::internal::encryption::Step;
use weft_schema::nb::{LogicalSwitch, LogicalSwitchPort, NbGlobal};

use super::*;
use crate::chassis::Facts;
use crate::nodes::{Keeper, NodeSpec, Nodes};
use crate::ports::{Claim, ClaimChanges};
use crate::visits::VISITS;

mod encryption;
mod order;

/// A cluster with a controlled clock.
struct Bench {
    cluster: Cluster,
    now: Now,
    /// The step of encryption in the last compilation that had one.
    step: Step,
    /// The last duty of each node.
    duties: BTreeMap<NodeName, Duty>,
}

impl Bench {
    /// Creates nodes that are reached over TCP, each at its own address.
    fn new(nodes: &[&str]) -> Bench {
        let mut bench = Bench {
            cluster: Cluster::default(),
            step: Step::Plain,
            duties: BTreeMap::new(),
            now: Now {
                instant: Instant::now(),
                epoch_ms: 1,
            },
        };
        bench.handle(ClusterEvent::Nodes(nodes_at(nodes, "192.0.2")));
        bench
    }

    fn handle(&mut self, event: ClusterEvent) -> Vec<ClusterEffect> {
        let mut effects = self.cluster.step(event, self.now);
        for effect in effects.extract_if(.., |it| matches!(it, ClusterEffect::Duty(_))) {
            if let ClusterEffect::Duty(duty) = effect {
                self.duties.insert(duty.node.clone(), duty);
            }
        }
        for input in inputs(&effects).into_iter().flatten() {
            if let Update::Encryption(step) = input {
                self.step = *step;
            }
        }
        effects
    }

    fn rows(&mut self, rows: Vec<RowChange>) -> Vec<ClusterEffect> {
        self.handle(ClusterEvent::Northbound(weft_ovsdb::Event::Snapshot(rows)))
    }

    fn reports(&mut self, node: &str, encap_ip: Option<&str>) -> Vec<ClusterEffect> {
        self.reports_ports(node, encap_ip, BTreeMap::new(), false)
    }

    /// The node reports these claims, all of them installed or not.
    fn reports_ports(
        &mut self,
        node: &str,
        encap_ip: Option<&str>,
        mut claims: BTreeMap<Uuid, Claim>,
        is_installed: bool,
    ) -> Vec<ClusterEffect> {
        for claim in claims.values_mut() {
            claim.is_installed = is_installed;
        }
        let facts = Facts {
            bridge: "br-int".to_owned(),
            bridge_ready: true,
            encap_ip: encap_ip.map(address),
            tunnel: Ofport::new(65_000),
            underlay_mtu: 1500,
            ..Facts::default()
        };
        self.handle(ClusterEvent::Facts(
            node.into(),
            Arc::new(facts),
            ClaimChanges::All(claims),
        ))
    }

    /// Ends the running compilation without changes. Returns the generation that is sent to each
    /// node.
    fn compiled(&mut self) -> BTreeMap<String, Option<u64>> {
        let effects = self.handle(ClusterEvent::Compiled(BTreeMap::new()));
        let delivered = effects.into_iter().filter_map(|effect| match effect {
            ClusterEffect::Deliver(node, _, _, generation) => Some((node.to_string(), generation)),
            _ => None,
        });
        delivered.collect()
    }
}

fn address(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

fn nodes_at(names: &[&str], network: &str) -> Nodes {
    let node = |(name, host): (&&str, u8)| {
        let spec = NodeSpec {
            ovsdb: Remote::Tcp {
                host: format!("{network}.{host}"),
                port: 6640,
            },
            openflow: None,
            encap_ip: None,
            charge: Keeper::Alone,
        };
        (NodeName::from(*name), spec)
    };
    names.iter().zip(1..).map(node).collect()
}

fn row(table: &str, number: u128, row: Row) -> RowChange {
    RowChange {
        table: table.into(),
        uuid: Uuid::from_u128(number),
        row: Some(Arc::new(row)),
    }
}

/// A switch with a port that is reserved for n2.
fn network() -> Vec<RowChange> {
    let options: Datum = [("requested-chassis", "n2")].into_iter().collect();
    let port = Row::new().with("name", "p2").with("options", options);
    let switch = Row::new().with("name", "ls");
    vec![
        row(LogicalSwitch::NAME, 1, switch),
        row(LogicalSwitchPort::NAME, 2, port),
    ]
}

fn inputs(effects: &[ClusterEffect]) -> Option<&Vec<Update>> {
    effects.iter().find_map(|effect| match effect {
        ClusterEffect::Compile(inputs) => Some(inputs),
        _ => None,
    })
}

#[test]
fn an_empty_database_removes_no_flow_from_a_node() {
    let mut bench = Bench::new(&["n1"]);
    let mut effects = bench.rows(Vec::new());
    effects.extend(bench.reports("n1", Some("192.0.2.1")));
    bench.now.instant += Duration::from_secs(60);
    effects.extend(bench.handle(ClusterEvent::Tick));
    let is_felt = |effect: &ClusterEffect| {
        matches!(
            effect,
            ClusterEffect::Compile(_) | ClusterEffect::Deliver(..) | ClusterEffect::Localnets(..)
        )
    };
    assert!(!effects.iter().any(is_felt), "{effects:?}");
    let effects = bench.rows(network());
    assert!(inputs(&effects).is_some(), "{effects:?}");
    assert!(
        effects
            .iter()
            .any(|effect| matches!(effect, ClusterEffect::Localnets(..)))
    );
}

#[test]
fn a_host_lacks_its_interface_only_in_the_full_mode() {
    let requested = ("requested-chassis", "n1");
    let beside = (weft_schema::internal::cover::OPTION, "false");
    for (options, expected) in [
        (&[requested][..], Some(false)),
        (&[requested, beside], None),
    ] {
        let name = weft_schema::service::host_port("n1");
        let options = Datum::from_iter(options.iter().copied());
        let port = Row::new().with("name", name).with("options", options);
        let mut bench = Bench::new(&["n1"]);
        bench.rows([network(), vec![row(LogicalSwitchPort::NAME, 3, port)]].concat());
        bench.reports("n1", Some("192.0.2.1"));
        assert_eq!(bench.cluster.has_host(&"n1".into()), expected);
    }
}

#[test]
fn a_node_that_does_not_report_in_time_is_assumed_to_have_its_requested_ports() {
    let mut bench = Bench::new(&["n1", "n2"]);
    bench.rows(network());
    let effects = bench.reports("n1", Some("192.0.2.1"));
    assert!(inputs(&effects).is_none(), "the wait for n2 is not over");
    let until = bench.cluster.deadline(bench.now.instant);
    bench.now.instant = until.expect("a deadline for n2");
    let effects = bench.handle(ClusterEvent::Tick);
    let inputs = inputs(&effects).expect("a compilation");
    let is_there = |input: &Update| matches!(input, Update::Node(name, Some(node)) if name.as_str() == "n2" && node.encap_ip == address("192.0.2.2"));
    assert!(inputs.iter().any(is_there), "{inputs:?}");
    let has_port = |input: &Update| matches!(input, Update::Binding(port, Some(binding)) if &**port == "p2" && binding.node.as_str() == "n2");
    assert!(inputs.iter().any(has_port), "{inputs:?}");
    // A generation is sent to the node that has reported, and not to the other one.
    let generations = bench.compiled();
    assert_eq!(generations.get("n1"), Some(&Some(1)));
    assert_eq!(generations.get("n2").copied().flatten(), None);
    assert_eq!(bench.cluster.port_counts(), (1, 0));
}

#[test]
fn nothing_is_assumed_or_acknowledged_for_a_node_that_waits_for_the_controller() {
    let mut bench = Bench::new(&["n1", "n2"]);
    let [n1, n2] = ["n1", "n2"].map(NodeName::from);
    for node in [&n1, &n2] {
        bench.handle(ClusterEvent::Attempt(node.clone(), Attempt::Began));
    }
    let mut rows = network();
    rows.push(row(NbGlobal::NAME, 3, Row::new().with("nb_cfg", 70)));
    bench.rows(rows);
    bench.now.instant += Duration::from_secs(600);
    let effects = bench.reports("n1", Some("192.0.2.1"));
    assert!(inputs(&effects).is_none(), "n2 was not dialled yet");
    let failed = ClusterEvent::Attempt(n2.clone(), Attempt::DatabaseFailed);
    assert!(inputs(&bench.handle(failed)).is_some());
    bench.compiled();
    assert!(bench.cluster.is_pending(&n1) && !bench.cluster.is_pending(&n2));
    assert_eq!(bench.cluster.progress()[1], None, "n1 has no flows");
    bench.handle(ClusterEvent::Link(n1.clone(), Link::Down));
    assert_eq!(bench.cluster.progress()[1], Some(70));
    assert!(!bench.cluster.is_pending(&n1));
    bench.handle(ClusterEvent::Attempt(n1.clone(), Attempt::SwitchQueued));
    assert!(bench.cluster.is_pending(&n1));
    // Without an address its switch is never dialled.
    bench.reports("n1", None);
    assert!(!bench.cluster.is_pending(&n1));
}

#[test]
fn a_node_that_returns_during_a_compilation_does_not_get_an_empty_set_of_flows() {
    let mut bench = Bench::new(&["n1"]);
    bench.rows(network());
    bench.reports("n1", Some("192.0.2.1"));
    assert_eq!(bench.compiled().get("n1"), Some(&Some(1)));
    // Its address disappears, and returns before the compilation without it has ended.
    assert!(inputs(&bench.reports("n1", None)).is_some());
    let effects = bench.reports("n1", Some("192.0.2.1"));
    let starts = |effect: &ClusterEffect| matches!(effect, ClusterEffect::Start(..));
    assert!(effects.iter().any(starts), "{effects:?}");
    assert_eq!(bench.compiled().get("n1").copied().flatten(), None);
    // It reports again, and gets flows of its own.
    bench.reports("n1", Some("192.0.2.1"));
    while bench.cluster.compilations.is_running {
        if let Some(Some(generation)) = bench.compiled().get("n1") {
            assert!(*generation > 2);
            return;
        }
    }
    panic!("no generation is sent to the node");
}

#[test]
fn another_switch_under_a_nodes_name_is_not_changed_before_it_reports() {
    let mut bench = Bench::new(&["n1"]);
    bench.rows(network());
    bench.reports("n1", Some("192.0.2.1"));
    bench.compiled();
    let changes_node = |effect: &ClusterEffect| {
        matches!(
            effect,
            ClusterEffect::Believe(_, true) | ClusterEffect::Dial(..)
        )
    };
    let mut effects = bench.handle(ClusterEvent::Nodes(nodes_at(&["n1"], "198.51.100")));
    effects.extend(bench.handle(ClusterEvent::Tick));
    assert!(!effects.iter().any(changes_node), "{effects:?}");
    let effects = bench.reports("n1", Some("192.0.2.1"));
    assert!(effects.iter().any(changes_node), "{effects:?}");
}

/// Two nodes. The first is kept by this controller, the second by `second`.
fn shared(second: Keeper) -> ClusterEvent {
    let mut nodes = nodes_at(&["n1", "n2"], "192.0.2");
    for (node, keeper) in [("n1", Keeper::Since(3)), ("n2", second)] {
        let node = nodes.get_mut(&NodeName::from(node));
        node.expect("it was created above").charge = keeper;
    }
    ClusterEvent::Nodes(nodes)
}

#[test]
fn the_node_of_another_controller_is_only_read_until_this_one_takes_it_over() {
    let mut bench = Bench::new(&[]);
    bench.handle(shared(Keeper::Others));
    bench.rows(network());
    let of_n2 = |effect: &&ClusterEffect| match effect {
        ClusterEffect::Believe(node, _)
        | ClusterEffect::Dial(node, _)
        | ClusterEffect::Answer(node, _)
        | ClusterEffect::Deliver(node, ..) => node.as_str() == "n2",
        _ => false,
    };
    let claim = Claim {
        iface_id: "p2".into(),
        version: None,
        interface: "veth".into(),
        ofport: Ofport::new(5).expect("a port"),
        enforced_mtu: None,
        is_installed: false,
    };
    let claims = BTreeMap::from([(Uuid::from_u128(7), claim)]);
    let is_up = |effect: &ClusterEffect| match effect {
        ClusterEffect::Write(operations) => format!("{operations:?}").contains("\"up\": true"),
        _ => false,
    };
    let mut effects = bench.reports("n1", Some("192.0.2.1"));
    effects.extend(bench.reports_ports("n2", Some("192.0.2.2"), claims.clone(), false));
    assert!(!effects.iter().any(is_up), "{effects:?}");
    let has_port = |input: &Update| matches!(input, Update::Binding(_, Some(binding)) if binding.node.as_str() == "n2");
    let compiled = inputs(&effects).expect("other nodes reach its ports");
    assert!(compiled.iter().any(has_port), "{compiled:?}");
    effects.extend(bench.handle(ClusterEvent::Compiled(BTreeMap::new())));
    effects.extend(bench.reports_ports("n2", Some("192.0.2.2"), claims.clone(), true));
    assert_eq!(effects.iter().find(of_n2).map(|it| format!("{it:?}")), None);
    assert!(effects.iter().any(is_up), "{effects:?}");

    let mut effects = bench.handle(shared(Keeper::Since(4)));
    effects.extend(bench.reports_ports("n2", Some("192.0.2.2"), claims, true));
    let believes = |effect: &ClusterEffect| matches!(effect, ClusterEffect::Believe(node, true) if node.as_str() == "n2");
    assert!(effects.iter().any(believes), "{effects:?}");
    while bench.cluster.compilations.is_running {
        if let Some(Some(_)) = bench.compiled().get("n2") {
            return;
        }
    }
    panic!("no generation is sent to n2");
}

#[test]
fn a_node_that_may_be_taken_over_is_compiled_and_gets_nothing() {
    let mut bench = Bench::new(&[]);
    bench.handle(shared(Keeper::Others));
    bench.rows(network());
    bench.reports("n1", Some("192.0.2.1"));
    bench.reports("n2", Some("192.0.2.2"));
    let expect = |names: &[&str]| {
        ClusterEvent::Inheritance(names.iter().map(|it| NodeName::from(*it)).collect())
    };
    for (event, expected) in [
        (expect(&["n2"]), Some(true)),
        // Its controller has only been slow.
        (expect(&[]), Some(false)),
        (expect(&["n2"]), Some(true)),
        (shared(Keeper::Since(4)), Some(true)),
        (expect(&[]), None),
    ] {
        while bench.cluster.compilations.is_running {
            let updates = BTreeMap::from([("n2".into(), NodeUpdate::default())]);
            let effects = bench.handle(ClusterEvent::Compiled(updates));
            let is_sent = |it: &ClusterEffect| matches!(it, ClusterEffect::Deliver(node, ..) if node.as_str() == "n2");
            assert_eq!(effects.iter().any(is_sent), expected.is_none());
        }
        let effects = bench.handle(event);
        let mut inputs = inputs(&effects).into_iter().flatten();
        let is_compiled = inputs.find_map(|input| match input {
            Update::Kept(_, is_compiled) => Some(*is_compiled),
            _ => None,
        });
        assert_eq!(is_compiled, expected);
    }
}

#[test]
fn the_progress_of_all_nodes_is_that_of_the_slowest_controller() {
    let mut bench = Bench::new(&[]);
    bench.handle(ClusterEvent::Others(0));
    bench.handle(shared(Keeper::Others));
    let mut rows = network();
    let global = Row::new().with("nb_cfg", 70);
    rows.push(row(NbGlobal::NAME, 3, global));
    bench.rows(rows);
    bench.reports("n1", Some("192.0.2.1"));
    bench.reports("n2", Some("192.0.2.2"));
    while bench.cluster.compilations.is_running {
        bench.compiled();
    }
    bench.handle(ClusterEvent::Link("n1".into(), Link::Up));
    assert_eq!(
        bench.cluster.progress()[1],
        None,
        "n1 has acknowledged nothing"
    );
    let generation = bench.cluster.generation();
    bench.handle(ClusterEvent::Acknowledged("n1".into(), generation));
    // The value of the others, and the resulting one, which never decreases.
    for (others, all) in [(0, 0), (60, 60), (0, 60), (90, 70), (i64::MAX, 70)] {
        bench.handle(ClusterEvent::Others(others));
        let expected = [Some(70), Some(70), Some(all)];
        assert_eq!(bench.cluster.progress(), expected, "{others}");
    }
    // The other controller ends. Its node has acknowledged nothing to this one yet.
    bench.handle(shared(Keeper::Since(4)));
    bench.reports("n2", Some("192.0.2.2"));
    while bench.cluster.compilations.is_running {
        bench.compiled();
    }
    assert_eq!(bench.cluster.progress(), [Some(70), None, Some(70)]);
    bench.handle(ClusterEvent::Link("n2".into(), Link::Up));
    let generation = bench.cluster.generation();
    bench.handle(ClusterEvent::Acknowledged("n2".into(), generation));
    assert_eq!(bench.cluster.progress()[1], Some(70));
}

/// Counts warnings and errors.
#[derive(Clone, Default)]
struct Warnings(Arc<std::sync::atomic::AtomicUsize>);

impl tracing::Subscriber for Warnings {
    fn enabled(&self, _: &tracing::Metadata<'_>) -> bool {
        true
    }

    fn new_span(&self, _: &tracing::span::Attributes<'_>) -> tracing::span::Id {
        tracing::span::Id::from_u64(1)
    }

    fn record(&self, _: &tracing::span::Id, _: &tracing::span::Record<'_>) {}

    fn record_follows_from(&self, _: &tracing::span::Id, _: &tracing::span::Id) {}

    fn event(&self, event: &tracing::Event<'_>) {
        if *event.metadata().level() <= tracing::Level::WARN {
            self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        }
    }

    fn enter(&self, _: &tracing::span::Id) {}

    fn exit(&self, _: &tracing::span::Id) {}
}

#[test]
fn a_node_that_keeps_claiming_a_port_of_another_is_logged_ten_times_a_minute() {
    let warnings = Warnings::default();
    tracing::subscriber::with_default(warnings.clone(), || {
        let mut bench = Bench::new(&["n1", "n2"]);
        bench.rows(network());
        for change in 0..1_000 {
            let claim = Claim {
                iface_id: "p2".into(),
                version: None,
                interface: format!("eth{change}").into(),
                ofport: Ofport::new(5).expect("valid"),
                enforced_mtu: None,
                is_installed: false,
            };
            let claims = [(Uuid::from_u128(9), claim)].into();
            bench.reports_ports("n1", Some("192.0.2.1"), claims, false);
        }
    });
    assert_eq!(warnings.0.load(std::sync::atomic::Ordering::Relaxed), 10);
}

/// Switch ports with these numbers, as rows and as claims of a node.
fn numbered(ports: std::ops::Range<u16>) -> (Vec<RowChange>, BTreeMap<Uuid, Claim>) {
    let rows = ports.clone().map(|port| {
        let name = Row::new().with("name", format!("p{port}"));
        row(LogicalSwitchPort::NAME, 10 + u128::from(port), name)
    });
    let claims = ports.map(|port| {
        let claim = Claim {
            iface_id: format!("p{port}").into(),
            version: None,
            interface: format!("veth{port}").into(),
            ofport: Ofport::new(port).expect("valid"),
            enforced_mtu: None,
            is_installed: false,
        };
        (Uuid::from_u128(port.into()), claim)
    });
    (rows.collect(), claims.collect())
}

#[test]
fn an_event_visits_only_the_ports_that_it_changes() {
    let visits_among = |others: u16| {
        let mut bench = Bench::new(&["n1", "n2"]);
        let (mut rows, claims) = numbered(10..10 + others);
        let (late_row, late_claim) = numbered(1..2);
        rows.extend(network());
        rows.extend(late_row);
        bench.rows(rows);
        bench.reports_ports("n1", Some("192.0.2.1"), claims, false);
        bench.reports("n2", Some("192.0.2.2"));
        bench.compiled();
        let generation = bench.cluster.generation();
        bench.handle(ClusterEvent::Acknowledged("n1".into(), generation));
        let others = usize::from(others);
        assert_eq!(bench.cluster.port_counts(), (others, others));

        let mut visits = Vec::new();
        let mut count = |bench: &mut Bench, event: ClusterEvent| {
            let before = VISITS.get();
            bench.handle(event);
            visits.push(VISITS.get() - before);
        };
        count(&mut bench, ClusterEvent::Tick);
        count(
            &mut bench,
            ClusterEvent::Acknowledged("n1".into(), generation),
        );
        // One more port is bound, compiled, acknowledged, refused and accepted.
        bench.reports_ports("n2", Some("192.0.2.2"), late_claim, false);
        count(&mut bench, ClusterEvent::Compiled(BTreeMap::new()));
        let generation = bench.cluster.generation();
        count(
            &mut bench,
            ClusterEvent::Acknowledged("n2".into(), generation),
        );
        assert_eq!(bench.cluster.port_counts(), (others + 1, others + 1));
        let refused = BTreeSet::from(["p1".into()]);
        count(&mut bench, ClusterEvent::Refused("n2".into(), refused));
        count(
            &mut bench,
            ClusterEvent::Acknowledged("n2".into(), generation + 1),
        );
        assert_eq!(bench.cluster.port_counts(), (others + 1, others));
        count(
            &mut bench,
            ClusterEvent::Refused("n2".into(), BTreeSet::new()),
        );
        assert_eq!(bench.cluster.port_counts(), (others + 1, others + 1));
        visits
    };
    let visits = visits_among(1_000);
    assert_eq!(
        visits[..2],
        [0, 4],
        "no port waits: only n1 is looked up, also as a target"
    );
    assert_eq!(visits, visits_among(10));
}

#[test]
fn a_new_pod_visits_no_other_node_and_no_other_port_of_its_node() {
    let visits_among = |others: u8, charge: Keeper, filled: usize| {
        let names = Vec::from_iter((1..=others).map(|node| format!("n{node}")));
        let mut nodes = nodes_at(&Vec::from_iter(names.iter().map(String::as_str)), "192.0.2");
        let node = NodeName::from("n1");
        nodes.get_mut(&node).expect("the first node").charge = charge;
        let mut bench = Bench::new(&[]);
        bench.handle(ClusterEvent::Nodes(nodes));
        let (mut rows, claims) = numbered(10..10 + u16::from(others));
        rows.extend(network());
        bench.rows(rows);
        bench.reports_ports("n1", Some("192.0.2.1"), claims, true);
        for (name, host) in names.iter().zip(1..).skip(1) {
            bench.reports(name, Some(&format!("192.0.2.{host}")));
        }
        bench.compiled();
        // The switches of the other nodes are still being filled.
        for name in names.iter().take(filled) {
            bench.handle(ClusterEvent::Acknowledged(name.as_str().into(), 1));
        }
        let member = bench.cluster.members.get(&node).expect("a member");
        let facts = member.facts.clone().expect("it has reported");
        let report = |bench: &mut Bench, claim| {
            let changes = ClaimChanges::Some(vec![(Uuid::from_u128(1), claim)]);
            bench.handle(ClusterEvent::Facts(node.clone(), facts.clone(), changes));
            while bench.cluster.compilations.is_running {
                bench.compiled();
            }
            let generation = bench.cluster.generation();
            bench.handle(ClusterEvent::Acknowledged(node.clone(), generation));
            bench.cluster.port_counts().1 - usize::from(others)
        };

        let before = VISITS.get();
        let (row, claim) = numbered(1..2);
        bench.handle(ClusterEvent::Northbound(weft_ovsdb::Event::Changes(row)));
        let mut claim = claim.into_values().next().expect("a claim");
        let is_ours = charge.is_ours();
        assert_eq!(
            report(&mut bench, Some(claim.clone())),
            usize::from(is_ours)
        );
        claim.is_installed = !is_ours;
        assert_eq!(report(&mut bench, Some(claim)), 1);
        assert_eq!(report(&mut bench, None), 0);
        VISITS.get() - before
    };
    for charge in [Keeper::Since(1), Keeper::Others] {
        for filled in [usize::MAX, 1] {
            assert_eq!(
                visits_among(200, charge, filled),
                visits_among(3, charge, filled)
            );
        }
    }
}

#[test]
fn a_compilation_visits_no_node_that_has_never_answered() {
    let visits_among = |nodes: u8| {
        let names = Vec::from_iter((1..=nodes).map(|node| format!("n{node}")));
        let mut bench = Bench::new(&Vec::from_iter(names.iter().map(String::as_str)));
        bench.rows(network());
        bench.reports("n1", Some("192.0.2.1"));
        bench.now.instant += Duration::from_secs(60);
        bench.handle(ClusterEvent::Tick);
        assert_eq!(bench.compiled().len(), 1);

        let before = VISITS.get();
        let rows = weft_ovsdb::Event::Changes(numbered(10..11).0);
        assert!(inputs(&bench.handle(ClusterEvent::Northbound(rows))).is_some());
        bench.compiled();
        let visits = VISITS.get() - before;
        bench.reports("n3", Some("192.0.2.3"));
        assert!(bench.compiled()["n3"].is_some(), "a late node is served");
        visits
    };
    assert_eq!(visits_among(200), visits_among(3));
}

#[test]
fn claims_that_change_while_their_node_is_not_trusted_are_used_afterwards() {
    let mut bench = Bench::new(&["n1", "n2"]);
    let (mut rows, mut claims) = numbered(1..5);
    rows.extend(network().into_iter().take(1));
    bench.rows(rows);
    let late = claims.pop_last().map(|(row, claim)| (row, Some(claim)));
    let changes = Vec::from_iter(late.into_iter().chain([(Uuid::from_u128(1), None)]));
    for (id, claims, expected) in [
        ("n1", ClaimChanges::All(claims), &["p1", "p2", "p3"][..]),
        ("n2", ClaimChanges::default(), &[]),
        ("n2", ClaimChanges::Some(changes), &[]),
        ("n1", ClaimChanges::default(), &["p2", "p3", "p4"]),
    ] {
        let facts = Arc::new(Facts {
            system_id: Some(id.into()),
            ..Facts::default()
        });
        bench.handle(ClusterEvent::Facts("n1".into(), facts, claims));
        let bound = bench.cluster.ports.bindings().map(|(port, _)| &**port);
        assert_eq!(Vec::from_iter(bound), expected);
    }
}

#[test]
fn invalid_rows_are_logged_once_each_at_a_limited_rate() {
    let warnings = Warnings::default();
    let count = || warnings.0.load(std::sync::atomic::Ordering::Relaxed);
    tracing::subscriber::with_default(warnings.clone(), || {
        let mut bench = Bench::new(&[]);
        let invalid = |number| row(LogicalSwitch::NAME, number, Row::new().with("name", 7));
        bench.rows((1..=250).map(invalid).collect());
        assert_eq!(count(), 100);
        while let Some(due) = bench.cluster.deadline(bench.now.instant) {
            bench.now.instant = due;
            bench.handle(ClusterEvent::Tick);
        }
    });
    assert_eq!(count(), 250);
}

#[test]
fn the_compiler_knows_a_system_id_only_while_its_node_is_trusted() {
    let mut bench = Bench::new(&["n1", "n2"]);
    bench.rows(network());
    bench.reports("n2", Some("192.0.2.2"));
    for (id, expected) in [("0f3c", Some("0f3c")), ("n2", None)] {
        let facts = Facts {
            system_id: Some(id.into()),
            ..Facts::default()
        };
        let claims = ClaimChanges::All(BTreeMap::new());
        let effects = bench.handle(ClusterEvent::Facts("n1".into(), Arc::new(facts), claims));
        let is_it =
            |input: &Update| matches!(input, Update::SystemId(_, id) if id.as_deref() == expected);
        assert!(
            inputs(&effects).is_some_and(|inputs| inputs.iter().any(is_it)),
            "{effects:?}"
        );
        bench.compiled();
    }
}

#[test]
fn nb_cfg_timestamp_is_the_time_before_the_compilation() {
    let mut bench = Bench::new(&[]);
    bench.now.epoch_ms = 500;
    bench.rows(vec![row(NbGlobal::NAME, 3, Row::new().with("nb_cfg", 70))]);
    bench.now.epoch_ms = 600;
    let effects = format!(
        "{:?}",
        bench.handle(ClusterEvent::Compiled(BTreeMap::new()))
    );
    for column in [r#""nb_cfg_timestamp": 500"#, r#""sb_cfg_timestamp": 600"#] {
        assert!(effects.contains(column), "{effects}");
    }
}

#[test]
fn restarted_sessions_give_the_compiler_nothing_to_discard_or_compile() {
    let mut bench = Bench::new(&["n1"]);
    bench.rows(network());
    let effects = bench.reports("n1", Some("192.0.2.1"));
    assert!(inputs(&effects).is_some_and(|it| !it.is_empty()));
    bench.compiled();
    let mut effects = Vec::new();
    // At the start of a pause, and at its end.
    for _ in 0..2 {
        effects.extend(bench.handle(ClusterEvent::Restart));
        bench.now.instant += Duration::from_secs(600);
        effects.extend(bench.handle(ClusterEvent::Tick));
    }
    effects.extend(bench.reports("n1", Some("192.0.2.1")));
    assert_eq!(inputs(&effects).map(Vec::len), Some(0), "{effects:?}");
    assert!(bench.compiled()["n1"].is_some(), "the node is released");
}
