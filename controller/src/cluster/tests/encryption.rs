//! The steps of encryption, with two controllers that keep one node each.

use weft_schema::internal::encryption::Step::{
    self, Enforcing, Plain, Prepared, Preparing, Sending,
};

use super::*;
use crate::chassis::Readiness;
use crate::examination::Hearing;

const NODES: [&str; 2] = ["n1", "n2"];

/// Two controllers, and what their nodes hold.
struct World {
    benches: Vec<Bench>,
    is_wanted: bool,
    /// True if the database has an `NB_Global` row.
    has_row: bool,
    has_pods: bool,
    /// For each node: the step of its flows, and its database.
    flows: [Step; 2],
    databases: [Readiness; 2],
    /// For each controller: the step of its last compilation.
    compiled: [Step; 2],
    /// True if encrypted probes arrive.
    is_open: bool,
    /// The steps of both nodes' flows, after each change.
    history: Vec<[Step; 2]>,
}

impl World {
    fn new(is_wanted: bool, has_pods: bool) -> World {
        let mut world = World {
            benches: vec![Bench::new(&[]), Bench::new(&[])],
            is_wanted,
            has_row: true,
            has_pods,
            flows: [Plain; 2],
            databases: Default::default(),
            compiled: [Plain; 2],
            is_open: true,
            history: Vec::new(),
        };
        (0..2).for_each(|own| world.restart(own));
        world
    }

    fn restart(&mut self, own: usize) {
        let mut nodes = nodes_at(&NODES, "192.0.2");
        for (number, spec) in nodes.values_mut().enumerate() {
            spec.charge = if number == own {
                Keeper::Since(1)
            } else {
                Keeper::Others
            };
        }
        (self.benches[own], self.compiled[own]) = (Bench::new(&[]), Plain);
        self.benches[own].handle(ClusterEvent::Nodes(nodes));
        self.send_rows(own);
        for (number, node) in NODES.into_iter().enumerate() {
            let claim = Claim {
                iface_id: "p2".into(),
                version: None,
                interface: "veth".into(),
                ofport: Ofport::new(1).expect("a port"),
                enforced_mtu: None,
                is_installed: true,
            };
            let claims = (self.has_pods && node == "n2").then_some((Uuid::max(), claim));
            let (bench, ip) = (&mut self.benches[own], format!("192.0.2.{}", number + 1));
            bench
                .cluster
                .set_readiness(&node.into(), self.databases[number]);
            bench.reports_ports(node, Some(&ip), claims.into_iter().collect(), true);
        }
        self.benches[own].handle(ClusterEvent::Link(NODES[own].into(), Link::Up));
    }

    fn send_rows(&mut self, own: usize) {
        let mut rows = network();
        rows.push(row(
            NbGlobal::NAME,
            9,
            Row::new().with("ipsec", self.is_wanted),
        ));
        rows.retain(|row| self.has_row || *row.table != *NbGlobal::NAME);
        self.benches[own].rows(rows);
    }

    fn want(&mut self, is_wanted: bool) {
        self.is_wanted = is_wanted;
        (0..2).for_each(|own| self.send_rows(own));
    }

    /// Lets a second pass for one controller and its node.
    fn turn(&mut self, own: usize) {
        let (bench, node) = (&mut self.benches[own], NodeName::from(NODES[own]));
        bench.now.instant += Duration::from_secs(1);
        bench.handle(ClusterEvent::Tick);
        while bench.cluster.compilations.is_running {
            self.compiled[own] = bench.step;
            bench.handle(ClusterEvent::Compiled(
                [(node.clone(), NodeUpdate::default())].into(),
            ));
        }
        if std::mem::replace(&mut self.flows[own], self.compiled[own]) != self.compiled[own] {
            self.history.push(self.flows);
        }
        let generation = bench.cluster.generation();
        bench.handle(ClusterEvent::Acknowledged(node.clone(), generation));
        for duty in std::mem::take(&mut bench.duties).into_values() {
            assert_eq!(duty.node, node);
            let step = duty.step.expect("the node has its flows");
            let has_guard = step != Plain;
            self.databases[own] = Readiness { step, has_guard };
            if duty.probes {
                let hearing = Hearing {
                    is_complete: self.is_open && self.databases[1 - own].has_guard,
                    ..Hearing::default()
                };
                bench.cluster.set_hearing(&node, hearing);
            }
        }
        for bench in &mut self.benches {
            bench.cluster.set_readiness(&node, self.databases[own]);
        }
    }

    /// Gives the controllers many turns, in this order.
    fn run(&mut self, order: &[usize]) {
        order
            .iter()
            .cycle()
            .take(150)
            .for_each(|own| self.turn(*own));
    }

    fn steps(&self) -> [Step; 2] {
        self.databases.map(|it| it.step)
    }

    fn assert_nothing_was_lost(&self) {
        for [one, other] in self.history.iter().flat_map(|[a, b]| [[*a, *b], [*b, *a]]) {
            let is_refused = one < Sending && other == Enforcing;
            let is_unreadable = one >= Sending && other == Plain;
            assert!(!is_refused && !is_unreadable, "{:?}", self.history);
        }
    }
}

#[test]
fn controllers_of_any_speed_switch_encryption_on_and_off_without_loss() {
    for order in [&[0, 1][..], &[0, 0, 0, 0, 0, 0, 0, 1], &[1, 1, 1, 1, 0]] {
        let mut world = World::new(false, true);
        world.run(order);
        assert!(world.history.is_empty());
        for (is_wanted, last, mtu) in [(true, Enforcing, 1401), (false, Plain, 1438)] {
            world.want(is_wanted);
            world.run(order);
            assert_eq!((world.steps(), world.flows), ([last; 2], [last; 2]));
            assert_eq!(world.benches[0].cluster.pod_mtu(), mtu);
        }
        world.assert_nothing_was_lost();
    }
}

#[test]
fn a_restart_or_a_change_of_mind_at_any_moment_loses_nothing() {
    for (turns, is_on) in (0..40).flat_map(|turns| [(turns, true), (turns, false)]) {
        for is_restart in [true, false] {
            let mut world = World::new(!is_on, true);
            world.run(&[0, 1]);
            world.want(is_on);
            (0..turns).for_each(|turn| world.turn(turn % 2));
            match is_restart {
                true => world.restart(0),
                false => world.want(!is_on),
            }
            world.run(&[0, 1]);
            let last = if world.is_wanted { Enforcing } else { Plain };
            assert_eq!(world.steps(), [last; 2], "{turns} {is_on} {is_restart}");
            world.assert_nothing_was_lost();
        }
    }
}

#[test]
fn a_restart_changes_no_flow_of_an_encrypted_cluster() {
    let mut world = World::new(true, true);
    world.run(&[0, 1]);
    world.history.clear();
    world.restart(0);
    assert_eq!(world.benches[0].cluster.pod_mtu(), 1401);
    world.run(&[0, 1]);
    assert!(world.history.is_empty(), "{:?}", world.history);
}

#[test]
fn a_database_that_has_lost_its_rows_does_not_switch_encryption_off() {
    let mut world = World::new(true, true);
    world.run(&[0, 1]);
    world.history.clear();
    world.has_row = false;
    world.restart(0);
    world.run(&[0, 1]);
    assert!(world.history.is_empty(), "{:?}", world.history);
    assert!(world.benches[0].cluster.restore_ipsec().is_some());
}

#[test]
fn no_node_sends_encrypted_packets_before_the_probes_have_arrived() {
    let mut world = World::new(true, true);
    world.is_open = false;
    world.run(&[0, 1]);
    assert_eq!(world.steps(), [Preparing; 2]);
    world.is_open = true;
    world.run(&[0]);
    assert_eq!(
        (world.steps(), world.flows),
        ([Prepared, Preparing], [Preparing; 2])
    );
}

#[test]
fn a_new_cluster_and_a_new_node_never_get_plain_tunnels() {
    let mut world = World::new(true, false);
    world.is_open = false;
    world.run(&[0, 1]);
    (world.databases[1], world.has_pods) = (Readiness::default(), true);
    world.restart(1);
    world.run(&[1, 0]);
    assert_eq!(world.history, [[Enforcing, Plain], [Enforcing; 2]]);
    assert_eq!(world.steps(), [Enforcing; 2]);
}

#[test]
fn a_node_that_has_missed_the_end_of_encryption_does_not_bring_it_back() {
    let mut world = World::new(false, true);
    world.run(&[0, 1]);
    world.databases[1].step = Enforcing;
    for bench in &mut world.benches {
        bench
            .cluster
            .set_readiness(&"n2".into(), world.databases[1]);
    }
    world.run(&[1, 0]);
    assert!(world.history.is_empty(), "{:?}", world.history);
    assert_eq!(world.steps(), [Plain; 2]);
}
