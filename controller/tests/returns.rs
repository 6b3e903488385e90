//! Nodes, ports and databases that disappear and return, and bridges that do not belong to weft.

use weft_schema::nb;

use super::bench::Bench;

const TABLE: &str = "Logical_Switch_Port";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_br_int_of_another_program_is_not_changed() {
    let mut bench = Bench::on_ovsdb_server(&[("n1", "192.0.2.1")], &nb::database_schema());
    let node = &bench.nodes[0];
    node.add_integration_bridge();
    node.ofctl("add-flow", &["table=8,priority=7,ip actions=drop"]);
    let before = node.flows();
    let other = "external_ids:ovn-bridge=br-weft";
    node.vsctl(&["--no-wait", "set", "Open_vSwitch", ".", other]);
    bench.nbctl(&["ls-add", "ls", "--", "lsp-add", "ls", "p1"]);
    bench.start_controller();
    let node = &bench.nodes[0];
    node.await_column("Bridge", "br-weft", "fail_mode=secure");
    node.attach_to("br-weft", "port1", "p1");
    node.await_column("Interface", "port1", "external_ids:ovn-installed=true");
    let has = node.ofctl_on("br-weft", "dump-flows", &["table=0"]);
    assert!(has.contains("in_port="), "{has}");
    assert_eq!(node.flows(), before);
    // If the integration bridge changes while the switch is connected, the flows move to the new
    // one.
    let back = ["remove", "Open_vSwitch", ".", "external_ids", "ovn-bridge"];
    node.vsctl(&[&["--no-wait", "del-br", "br-weft", "--"], &back[..]].concat());
    node.attach("port1", "p1");
    node.await_column("Interface", "port1", "external_ids:ovn-installed=true");
    bench.audit().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_has_no_stale_flow_after_its_address_was_invalid_for_a_while() {
    let bench = Bench::with_ports(&["n1", "n2"]).await;
    let says = |address: &str| {
        let id = format!("external_ids:ovn-encap-ip={address}");
        bench.nodes[0].vsctl(&["--no-wait", "set", "Open_vSwitch", ".", &id]);
    };
    let (node, address) = (&bench.nodes[1], "192.0.2.1");
    assert!(node.flows().iter().any(|flow| flow.contains(address)));
    says("nonsense");
    bench
        .await_that("the other node has no flows to it", || {
            !node.flows().iter().any(|flow| flow.contains(address))
        })
        .await;
    bench.nbctl(&["lsp-del", "p-n1"]);
    bench.nbctl(&["--wait=sb", "sync"]);
    says(address);
    bench
        .await_that("the other node has flows to it again", || {
            node.flows().iter().any(|flow| flow.contains(address))
        })
        .await;
    bench.audit().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_whose_row_is_replaced_under_its_name_is_up() {
    let bench = Bench::with_ports(&["n1"]).await;
    // Repeated, because the order of the two rows depends on their random UUIDs.
    for host in 31..35 {
        let addresses = format!("0a:58:0a:00:00:{host} 10.0.0.{host}");
        let replace = ["lsp-del", "p-n1", "--", "lsp-add", "ls", "p-n1"];
        let again = ["--", "lsp-set-addresses", "p-n1", &addresses];
        bench.nbctl(&[&replace[..], &again[..]].concat());
        bench.await_nb(TABLE, "p-n1", "up", "true").await;
    }
    bench.audit().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_that_was_deleted_while_no_controller_ran_is_not_up() {
    let mut bench = Bench::with_ports(&["n1", "n2"]).await;
    bench.stop_controller().await;
    bench.nodes[0].vsctl(&["--no-wait", "del-port", "port-n1"]);
    bench.start_controller();
    bench.await_nb(TABLE, "p-n1", "up", "false").await;
    bench.await_nb(TABLE, "p-n2", "up", "true").await;
    bench.audit().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flows_to_a_node_stay_if_it_is_unreachable_when_the_controller_starts() {
    let mut bench = Bench::with_ports(&["n1", "n2"]).await;
    bench.nbctl(&["lsp-set-options", "p-n2", "requested-chassis=n2"]);
    bench.sync();
    let before = bench.nodes[0].flows();
    bench.stop_controller().await;
    bench.nodes[1].kill_ovsdb();
    let line = bench.nodes[1].line().replace('}', ", encapIp: 192.0.2.2}");
    let silent = bench.nodes.pop().expect("two nodes");
    bench.write_nodes(&line);
    bench.start_controller();
    bench.sync();
    assert_eq!(bench.nodes[0].flows(), before);
    assert_eq!(bench.status().nodes["n1"].changes, 0);
    bench.stop_controller().await;
    drop(silent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_database_removes_no_flow_from_a_node() {
    let mut bench = Bench::on_ovsdb_server(&[("n1", "192.0.2.1")], &nb::database_schema());
    bench.start_controller();
    bench.fill();
    let before = bench.nodes[0].flows();
    bench.stop_controller().await;
    bench.kill_database();
    bench.make_database(&nb::database_schema());
    bench.start_database();
    bench.start_controller();
    bench.nodes[0].ofctl("del-flows", &["table=8"]);
    bench
        .await_status("the node has reported", |status| status.nodes["n1"].ovsdb)
        .await;
    // `ovn-nbctl show` adds the row of NB_Global.
    bench.nbctl(&["show"]);
    let left: Vec<String> = before
        .into_iter()
        .filter(|flow| !flow.contains("table=8,"))
        .collect();
    assert_eq!(bench.nodes[0].flows(), left);
    bench.nodes[0].vsctl(&["--no-wait", "del-port", "port-n1"]);
    bench.fill();
    bench.audit().await;
}
