//! Two controllers that share the nodes: one keeps a node and the other reads it. An outdated
//! controller cannot change it.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use weft_compiler::{NodeName, Options};
use weft_controller::nodes::{Keeper, Nodes};
use weft_controller::status::NodeStatus;
use weft_controller::{Config, Controller, Error, Status};

use super::bench::Bench;

/// One of several controllers.
struct Replica {
    nodes: watch::Sender<Nodes>,
    paused: watch::Sender<bool>,
    status: watch::Receiver<Status>,
    cancel: CancellationToken,
    task: JoinHandle<Result<(), Error>>,
}

impl Replica {
    fn start(bench: &Bench, keepers: [Keeper; 2], compiler: Options) -> Replica {
        let (sender, nodes) = watch::channel(kept_by(bench, keepers));
        let mut config = Config::new(nodes);
        config.compiler = compiler;
        let paused = watch::Sender::new(false);
        config.paused = Some(paused.subscribe());
        let (controller, status) = Controller::new(config, bench.connection());
        let cancel = CancellationToken::new();
        Replica {
            nodes: sender,
            paused,
            status,
            task: tokio::spawn(controller.run(cancel.clone())),
            cancel,
        }
    }

    async fn sees(&mut self, what: &str, holds: impl Fn(&Status) -> bool) {
        let patience = Duration::from_secs(30);
        let met = tokio::time::timeout(patience, self.status.wait_for(|status| holds(status)));
        let is_met = met.await.is_ok_and(|met| met.is_ok());
        assert!(is_met, "timeout: {what}; {:#?}", self.status.borrow());
    }

    async fn stop(self) {
        self.cancel.cancel();
        let ended = self.task.await.expect("it did not panic");
        ended.expect("it ended well");
    }
}

fn kept_by(bench: &Bench, keepers: [Keeper; 2]) -> Nodes {
    let mut nodes = bench.nodes_file();
    for (node, keeper) in ["n1", "n2"].into_iter().zip(keepers) {
        let spec = nodes.get_mut(&NodeName::from(node));
        spec.expect("a node of the file").charge = keeper;
    }
    nodes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_takes_a_node_over_and_the_previous_one_can_no_longer_change_it() {
    let mut bench = Bench::with_ports(&["n1", "n2"]).await;
    bench.stop_controller().await;
    let usual = Config::new(watch::channel(Nodes::new()).1).compiler;
    let other = Options {
        derived_ports: false,
        ..usual
    };
    let as_usual = bench.nodes[1].flows();
    // The first controller compiles other flows, so that its changes can be distinguished.
    let mut outdated = Replica::start(&bench, [Keeper::Since(5); 2], other);
    outdated
        .sees("both are kept", |status| {
            let nodes = &status.nodes;
            nodes.values().all(|node| node.acknowledged > 0) && nodes.len() == 2
        })
        .await;
    let as_other = bench.nodes[1].flows();
    assert_ne!(as_other, as_usual);
    let mut successor = Replica::start(&bench, [Keeper::Others; 2], usual);
    successor
        .sees("the nodes of the other controller are read", |status| {
            status.ports_installed == 2 && status.nodes.values().all(|node| node.ovsdb)
        })
        .await;
    assert_eq!(bench.nodes[1].flows(), as_other);

    // The first controller does not know about the change.
    let taken = kept_by(&bench, [Keeper::Others, Keeper::Since(6)]);
    successor.nodes.send_replace(taken);
    successor
        .sees("it has taken over", |status| {
            status.nodes["n2"].acknowledged > 0
        })
        .await;
    bench.await_flows(1, &as_usual).await;
    outdated
        .sees("it is refused", |status| !status.nodes["n2"].openflow)
        .await;
    let term = "external_ids:weft-term=6";
    bench.nodes[1].await_column("Open_vSwitch", ".", term);
    // Both controllers would write the deleted key again, but only one of them can.
    bench.nodes[1].vsctl(&[
        "--no-wait",
        "remove",
        "Interface",
        "port-n2",
        "external_ids",
        "weft-mtu",
    ]);
    bench.nodes[1].await_column("Interface", "port-n2", "external_ids:weft-mtu!=[]");
    assert_eq!(bench.nodes[1].flows(), as_usual);
    assert_eq!(
        bench.nodes[0].flows().len(),
        outdated.status.borrow().nodes["n1"].flows_installed
    );
    outdated.stop().await;
    successor.stop().await;
    bench.start_controller();
    bench.audit().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_controller_leaves_its_nodes_alone_and_then_sends_only_the_difference() {
    let mut bench = Bench::with_ports(&["n1", "n2"]).await;
    bench.stop_controller().await;
    let usual = Config::new(watch::channel(Nodes::new()).1).compiler;
    let mut replica = Replica::start(&bench, [Keeper::Since(5); 2], usual);
    let are_kept = |status: &Status| {
        let is_kept = |node: &NodeStatus| node.openflow && node.acknowledged > 0;
        status.ports_installed == 2 && status.nodes.values().filter(|it| is_kept(it)).count() == 2
    };
    replica.sees("both are kept", are_kept).await;
    let flows = bench.nodes[1].flows();

    replica.paused.send_replace(true);
    let is_left = |node: &NodeStatus| !node.ovsdb && !node.openflow && !node.is_kept;
    replica
        .sees("it has no session", |it| it.nodes.values().all(is_left))
        .await;
    bench.nodes[1].ofctl("del-flows", &[]);
    assert_eq!(bench.nodes[1].flows(), [""; 0]);

    replica.paused.send_replace(false);
    replica.sees("both are kept again", are_kept).await;
    bench.await_flows(1, &flows).await;
    assert_eq!(replica.status.borrow().nodes["n1"].changes, 0);
    replica.stop().await;
    bench.start_controller();
    bench.audit().await;
}
