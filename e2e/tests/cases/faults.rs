//! Faults of nodes: crashed daemons, a deleted bridge, flows changed by hand, silent or faulty
//! peers, a lost management connection. Most cases count the packets that are lost during the
//! fault.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    task::JoinSet,
};
use uuid::Uuid;
use weft_compiler::pipeline::table;
use weft_e2e::steady::Steady;
use weft_fabric::{
    management::{self, Transport},
    node::Node,
    probe::Family,
    switch,
};
use weft_ovsdb::{Condition, Function, Mutation, Mutator, Operation};
use weft_schema::{
    Table,
    nb::{LogicalRouter, LogicalRouterStaticRoute},
};

use super::{
    by_hand,
    lab::{self, manifests, tell},
    programs::{Database, Reach, Role, Setting, write_nodes},
    standalone::await_flows,
};

const TWO: [(&str, &str); 2] = [("shop/a", "n1"), ("shop/b", "n2")];

pub(super) async fn a_crashed_switch_gets_its_flows_back_in_the_right_order() -> anyhow::Result<()>
{
    lab::run(2, &manifests(&[("shop", &[])], &TWO), async |lab| {
        let [a, b] = lab.pods(["shop/a", "shop/b"]).await?;
        lab.audit().await?;
        for text in [
            "switch disconnected; reconnecting",
            "switch is not reachable; trying again",
            // With the userspace datapath, the devices of the crashed switch still exist when the
            // new one starts.
            "|dpif_netdev|",
            "|netdev_linux|",
            "|bridge|WARN|",
        ] {
            lab.expect(text);
        }
        // A pod that still resolves its neighbour would queue its packets, and lose none.
        for family in Family::ALL {
            lab::must_reach(&a, &b, family).await?;
        }
        let node = Arc::clone(a.node());
        let before = state(&node).await?;
        let streams = lab::streams(&a, &b)?;
        let killed = Instant::now();
        node.kill_vswitchd().await?;
        lab.await_log(&["switch disconnected"]).await?;
        node.start_vswitchd().await?;
        let started = Instant::now();
        await_flows(&node, |flows| *flows == before.0).await?;
        tell(&format!(
            "flows restored {:?} after the start of ovs-vswitchd, {:?} after its crash",
            started.elapsed(),
            killed.elapsed()
        ));
        lab.fabric.restore_underlay(&node).await?;
        // Groups and the tunnel option map must be restored too.
        ensure!(
            state(&node).await? == before,
            "the state of the switch is not the same as before"
        );
        lab::must_reach(&a, &b, Family::Ipv4).await?;
        lab::must_reach(&b, &a, Family::Ipv6).await?;
        for stream in streams {
            let tally = stream.stop().await;
            tell(&format!("{tally}"));
            ensure!(
                !tally.lost.is_empty(),
                "no packet was lost while the switch was down"
            );
            ensure!(
                tally.lost.len() < tally.sent,
                "no packets after the recovery: {tally}"
            );
        }
        // Later changes are installed as usual.
        lab.write("more", Some(&manifests(&[], &[("shop/c", "n1")])))?;
        let [_, _, c] = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        lab::must_reach(&b, &c, Family::Ipv4).await
    })
    .await
}

pub(super) async fn a_crashed_ovsdb_server_affects_no_other_node_and_is_followed_again()
-> anyhow::Result<()> {
    crash_ovsdb_server(async |streams| {
        for stream in streams {
            let tally = stream.stop().await;
            tell(&format!("to the affected node: {tally}"));
            ensure!(
                tally.lost.len() < tally.sent,
                "no packets after the recovery: {tally}"
            );
        }
        Ok(())
    })
    .await
}

pub(super) async fn a_crashed_ovsdb_server_loses_no_packet_of_its_own_node() -> anyhow::Result<()> {
    crash_ovsdb_server(lab::nothing_was_lost).await
}

/// Restarts the database of one node of three. `check` gets the streams to and from that node.
async fn crash_ovsdb_server(
    check: impl AsyncFnOnce(Vec<Steady>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let pods = [("shop/a", "n1"), ("shop/b", "n2"), ("shop/c", "n3")];
    lab::run(3, &manifests(&[("shop", &[])], &pods), async |lab| {
        let [a, b, c] = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        lab.audit().await?;
        for text in [
            "not connected",
            "switch disconnected; reconnecting",
            "switch is not reachable; trying again",
            "|jsonrpc|",
            "|reconnect|",
        ] {
            lab.expect(text);
        }
        let node = Arc::clone(b.node());
        let before = state(&node).await?;
        let (others, concerned) = (lab::streams(&a, &c)?, lab::streams(&a, &b)?);
        node.kill_ovsdb_server().await?;
        lab.await_log(&["ovsdb{node=n2}", "not connected"]).await?;
        // Pods on other nodes start and stop as usual.
        lab.write("more", Some(&manifests(&[], &[("shop/d", "n1")])))?;
        lab.await_pod("shop/d").await?;
        node.start_ovsdb_server().await?;
        let [_, _, _, d] = lab.pods(["shop/a", "shop/b", "shop/c", "shop/d"]).await?;
        lab::must_reach(&b, &d, Family::Ipv4).await?;
        check(concerned).await?;
        lab::nothing_was_lost_to_flows(lab, others, 1).await?;
        lab.write("more", Some(&manifests(&[], &[("shop/e", "n2")])))?;
        let [_, _, _, e] = lab.pods(["shop/a", "shop/b", "shop/c", "shop/e"]).await?;
        lab::must_reach(&a, &e, Family::Ipv4).await?;
        lab.write("more", None)?;
        lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        lab.audit().await?;
        ensure!(
            state(&node).await? == before,
            "the state of the switch is not the same as before"
        );
        Ok(())
    })
    .await
}

pub(super) async fn a_deleted_bridge_is_recreated() -> anyhow::Result<()> {
    let setting = Setting::Apart(Database::Weft, Reach::Underlay(Transport::Plain));
    lab::run_as(
        setting,
        2,
        &manifests(&[("shop", &[])], &TWO),
        async |lab| {
            let [a, b] = lab.pods(["shop/a", "shop/b"]).await?;
            lab.audit().await?;
            for text in [
                "switch disconnected; reconnecting",
                "switch is not reachable; trying again",
            ] {
                lab.expect(text);
            }
            let node = Arc::clone(b.node());
            let before = state(&node).await?;
            let port = port_of(&node, "shop_b").await?;
            // A running controller can restore the row before ovs-vswitchd has seen it go.
            lab.programs.suspend(Role::Controller, true)?;
            node.vsctl(&["del-br", "br-int"]).await?;
            lab.programs.suspend(Role::Controller, false)?;
            lab.await_log(&["openflow{node=n2}", "switch disconnected"])
                .await?;
            // The ports were deleted with the bridge. On a real node, a new CNI call would add them
            // again.
            node.vsctl(&["wait-until", "Interface", "weft-tunnel", "ofport=65000"])
                .await?;
            let mut command = vec![
                "add-port",
                "br-int",
                &port.name,
                "--",
                "set",
                "Interface",
                &port.name,
            ];
            command.extend(port.external_ids.iter().map(String::as_str));
            node.vsctl(&command).await?;
            await_flows(&node, |flows| *flows == before.0).await?;
            ensure!(
                state(&node).await? == before,
                "the state of the switch is not the same as before"
            );
            lab::must_reach(&a, &b, Family::Ipv4).await?;
            lab::must_reach(&b, &a, Family::Ipv6).await
        },
    )
    .await
}

pub(super) async fn flows_and_groups_changed_by_hand_are_repaired() -> anyhow::Result<()> {
    lab::run(2, &manifests(&[("shop", &[])], &TWO), async |lab| {
        let [a, b] = lab.pods(["shop/a", "shop/b"]).await?;
        lab.audit().await?;
        let node = Arc::clone(a.node());
        let before = state(&node).await?;
        let group = before.1.first().context("no group")?;
        let group = group.split(',').next().context("no group number")?;
        let by_hand: [&[&str]; 6] = [
            &["add-flow", "%", "table=0,priority=65000,actions=drop"],
            &["mod-flows", "%", "table=64,actions=drop"],
            &["del-flows", "%", "table=0"],
            &["del-flows", "%"],
            &["mod-group", "%", &format!("{group},type=all,bucket=drop")],
            &["del-groups", "%"],
        ];
        for command in by_hand {
            node.ofctl(command).await?;
            let done = Instant::now();
            await_flows(&node, |flows| *flows == before.0).await?;
            while switch::groups(&node).await? != before.1 {
                ensure!(
                    done.elapsed() < lab::PATIENCE,
                    "{command:?}: groups were not repaired"
                );
                tokio::task::yield_now().await;
            }
            tell(&format!(
                "{} repaired after {:?}",
                command.join(" "),
                done.elapsed()
            ));
            lab::must_reach(&a, &b, Family::Ipv4).await?;
        }
        Ok(())
    })
    .await
}

pub(super) async fn silent_and_faulty_peers_do_not_affect_other_nodes() -> anyhow::Result<()> {
    lab::run(4, &manifests(&[("shop", &[])], &TWO), async |lab| {
        let [a, b] = lab.pods(["shop/a", "shop/b"]).await?;
        lab.audit().await?;
        for text in [
            "switch disconnected; reconnecting",
            "switch is not reachable; trying again",
            "not connected",
        ] {
            lab.expect(text);
        }
        // A shorter probe interval, so that the case ends within its time limit.
        lab.programs
            .set_controller_options(&["--probe-interval", "1"]);
        lab.restart_weft()?;
        lab.audit().await?;
        let streams = lab::streams(&a, &b)?;
        let whole = lab.fabric.nodes_yaml();
        let mut peers = JoinSet::new();
        let sockets = [
            ("silent", Fault::Silent),
            ("hello", Fault::Hello),
            ("random", Fault::Random),
            ("noise", Fault::HelloThenRandom),
        ];
        for (name, fault) in sockets {
            let listener = UnixListener::bind(format!("/run/weft/{name}.sock"))?;
            peers.spawn(serve(listener, fault));
        }
        // Two nodes with a working database and a faulty switch, and three with a faulty database.
        let with = whole
            .replace("n3/br-int.mgmt", "hello.sock")
            .replace("n4/br-int.mgmt", "noise.sock");
        let with = format!(
            "{with}- {{name: x1, ovsdb: \"unix:/run/weft/silent.sock\"}}\n- {{name: x2, ovsdb: \"unix:/run/weft/random.sock\"}}\n\
             - {{name: x3, ovsdb: \"unix:/nowhere/db.sock\"}}\n"
        );
        let began = Instant::now();
        write_nodes(&with)?;
        for parts in [
            ["node=x1", "silent"],
            ["node=x2", "not connected"],
            ["node=x3", "not connected"],
            ["node=n3", "a request was not answered"],
            // Its answers are random, so the error varies.
            ["node=n4", "switch is not reachable"],
        ] {
            lab.await_log(&parts).await?;
        }
        // Pods on other nodes start and stop as usual.
        for name in ["shop/c", "shop/d", "shop/e"] {
            lab.write("more", Some(&manifests(&[], &[(name, "n2")])))?;
            let [_, _, pod] = lab.pods(["shop/a", "shop/b", name]).await?;
            lab::must_reach(&a, &pod, Family::Ipv4).await?;
        }
        lab.write("more", None)?;
        write_nodes(&whole)?;
        lab.pods(["shop/a", "shop/b"]).await?;
        // A repeated warning is logged once. Warnings that differ each time are logged at most
        // three times, then once a minute.
        let minutes = usize::try_from(began.elapsed().as_secs() / 60)?;
        let log = lab.weft_log();
        let limits = [
            ("ovsdb{node=x1}", 1),
            ("ovsdb{node=x2}", 3),
            ("ovsdb{node=x3}", 1),
            // First the lost connection, then the reason.
            ("openflow{node=n3}", 2),
            ("openflow{node=n4}", 4),
        ];
        for (node, most) in limits {
            let warnings = log.lines();
            let warnings = warnings.filter(|line| line.contains(node) && line.contains(" WARN "));
            let warnings: Vec<&str> = warnings.collect();
            ensure!(
                warnings.len() <= most + minutes,
                "{node}: too many warnings:\n{}",
                warnings.join("\n")
            );
        }
        peers.shutdown().await;
        // Three pods were added, and three removed.
        lab::nothing_was_lost_to_flows(lab, streams, 6).await
    })
    .await
}

pub(super) async fn a_node_that_missed_many_changes_is_updated_by_one_bundle() -> anyhow::Result<()>
{
    let setting = Setting::Apart(Database::Weft, Reach::Underlay(Transport::Plain));
    lab::run_as(setting, 2, &manifests(&[("shop", &[])], &TWO), async |lab| {
        lab.pods(["shop/a", "shop/b"]).await?;
        lab.nb.transact(by_hand::rows()).await?;
        let names = ["hand/x", "hand/y", "hand/z", "shop/a", "shop/b"];
        let [_, _, _, a, b] = lab.pods(names).await?;
        expect_a_partition(lab);
        let streams = lab::streams(&a, &b)?;
        lab.fabric.cut("n2", management::HOST)?;
        let cut = tokio::time::Instant::now();
        let [near, far] = ["n1", "n2"].map(|name| lab.fabric.node(name).cloned());
        let (near, far) = (near.context("n1")?, far.context("n2")?);
        let before = switch::flows(&far).await?;
        let bundles = lab.bundles();
        for change in 1..=CHANGES {
            lab.nb.transact(route(change)).await?;
        }
        let last = format!("nw_dst=10.200.{CHANGES}.0/24");
        let has_last = |flows: &BTreeSet<String>| flows.iter().any(|flow| flow.contains(&last));
        await_flows(&near, has_last).await?;
        // With the default probe interval this takes 25 s.
        lab.await_log(&["openflow{node=n2}", "switch disconnected"])
            .await?;
        tokio::time::sleep_until(cut + CUT).await;
        ensure!(switch::flows(&far).await? == before, "n2 received changes while disconnected");
        lab.fabric.reconnect("n2", management::HOST)?;
        let reconnected = Instant::now();
        await_flows(&far, has_last).await?;
        lab.audit().await?;
        let since = lab.bundles();
        let [to_near, to_far] = [0, 1].map(|node| since[node] - bundles[node]);
        tell(&format!(
            "{CHANGES} changes: {to_near} bundles to n1, {to_far} to n2, installed {:?} after the reconnection",
            reconnected.elapsed()
        ));
        ensure!(to_far == 1, "n2 received {to_far} bundles");
        // Checked before ports are removed, since the userspace datapath may lose a packet then.
        lab::nothing_was_lost(streams).await?;
        lab.nb.transact(by_hand::removal()).await?;
        lab.pods(["shop/a", "shop/b"]).await.map(drop)
    })
    .await
}

/// Allows the warnings about a node that is cut off from its controller.
pub(super) fn expect_a_partition(lab: &mut lab::Lab) {
    for text in [
        "switch disconnected; reconnecting",
        "switch is not reachable; trying again",
        "not connected",
        // Lines about the interrupted connection.
        "no response to inactivity probe",
        "|rconn|WARN|",
        "|reconnect|WARN|tcp:",
        "|jsonrpc|WARN|tcp:",
    ] {
        lab.expect(text);
    }
}

pub(super) async fn a_change_that_a_switch_rejects_is_reported_and_all_others_are_applied()
-> anyhow::Result<()> {
    lab::run(2, &manifests(&[("shop", &[])], &TWO), async |lab| {
        let [a, b] = lab.pods(["shop/a", "shop/b"]).await?;
        lab.audit().await?;
        lab.expect("switch refuses a change of");
        let streams = lab::streams(&a, &b)?;
        // The first table of n1 gets a limit that leaves no room for another port.
        let node = Arc::clone(a.node());
        let flows = switch::flows(&node).await?;
        // A dump names the table of every flow, except for table 0.
        let in_first = |flow: &&String| !flow.contains("table=");
        let full = flows.iter().filter(in_first).count();
        let place = format!("flow_tables:{}=@full", table::CLASSIFY.get());
        let limit = format!("flow_limit={full}");
        let full = [
            "--id=@full",
            "create",
            "Flow_Table",
            &limit,
            "overflow_policy=refuse",
        ];
        let set = ["set", "Bridge", "br-int", &place];
        node.vsctl(&[&["--"], &full[..], &["--"], &set[..]].concat())
            .await?;
        let both = [("shop/c", "n1"), ("shop/d", "n2")];
        lab.write("more", Some(&manifests(&[], &both)))?;
        let refused = Instant::now();
        let parts = ["node=n1", "refuses a change of Logical_Switch_Port shop_c "];
        let line = lab.await_log(&parts).await?;
        for part in ["ERROR", "TABLE_FULL", "in_port="] {
            ensure!(line.contains(part), "no {part:?} in {line}");
        }
        // All other changes are applied: the other pod, and its flows on n1.
        let d = lab.await_pod("shop/d").await?;
        lab::must_reach(&a, &d, Family::Ipv4).await?;
        for (port, up) in [("shop_a", "true"), ("shop_c", "false"), ("shop_d", "true")] {
            let up = format!("wait-until Logical_Switch_Port {port} up={up}");
            lab.nbctl(&up).await?;
        }
        let its = "external_ids:iface-id=shop_c";
        let row = node
            .vsctl(&["--columns=external_ids", "find", "Interface", its])
            .await?;
        ensure!(
            row.contains("weft-addresses") && !row.contains("ovn-installed"),
            "{row}"
        );
        // Without the limit, weft installs the port without further changes.
        let number = table::CLASSIFY.get().to_string();
        node.vsctl(&["remove", "Bridge", "br-int", "flow_tables", &number])
            .await?;
        let [_, _, c, _] = lab.pods(["shop/a", "shop/b", "shop/c", "shop/d"]).await?;
        tell(&format!(
            "installed {:?} after the change",
            refused.elapsed()
        ));
        lab::must_reach(&b, &c, Family::Ipv4).await?;
        lab.await_log(&[
            "node=n1",
            "no longer refuses a change of Logical_Switch_Port shop_c",
        ])
        .await?;
        // Two ports were added.
        lab::nothing_was_lost_to_flows(lab, streams, 2).await?;
        lab.write("more", None)?;
        lab.pods(["shop/a", "shop/b"]).await.map(drop)
    })
    .await
}

const CHANGES: u8 = 200;
/// Time for which the node is disconnected.
const CUT: Duration = Duration::from_secs(30);

/// Returns the operations that add a route to the router `r1`.
fn route(number: u8) -> Vec<Operation> {
    let route = LogicalRouterStaticRoute {
        uuid: Uuid::new_v4(),
        ip_prefix: format!("10.200.{number}.0/24"),
        nexthop: "10.50.0.2".to_owned(),
        ..LogicalRouterStaticRoute::default()
    };
    let add = Operation::Mutate {
        table: LogicalRouter::NAME.into(),
        conditions: vec![Condition {
            column: "name".into(),
            function: Function::Equal,
            value: "r1".into(),
        }],
        mutations: vec![Mutation {
            column: "static_routes".into(),
            mutator: Mutator::Insert,
            value: route.uuid.into(),
        }],
    };
    vec![route.insert(), add]
}

/// Reads the flows, groups and tunnel option map of a switch.
async fn state(node: &Node) -> anyhow::Result<(BTreeSet<String>, BTreeSet<String>, String)> {
    let map = node.ofctl(&["dump-tlv-map", "%"]).await?;
    // The first line has a transaction number.
    let map = map.lines().skip(1).collect::<Vec<_>>().join("\n");
    Ok((switch::flows(node).await?, switch::groups(node).await?, map))
}

/// Settings of an interface, for `ovs-vsctl`.
struct Port {
    name: String,
    external_ids: Vec<String>,
}

async fn port_of(node: &Node, lsp: &str) -> anyhow::Result<Port> {
    let find = format!("external_ids:iface-id={lsp}");
    let name = node
        .vsctl(&["--bare", "--columns=name", "find", "Interface", &find])
        .await?;
    let name = name.trim().to_owned();
    let mut external_ids = Vec::new();
    for key in ["iface-id", "iface-id-ver", "weft-sandbox"] {
        let column = format!("external_ids:{key}");
        let value = node
            .vsctl(&["--if-exists", "get", "Interface", &name, &column])
            .await?;
        external_ids.push(format!("{column}={}", value.trim()));
    }
    Ok(Port { name, external_ids })
}

/// Behaviour of a faulty peer.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// Reads everything and sends nothing.
    Silent,
    /// Sends an OpenFlow hello, then nothing.
    Hello,
    /// Answers with random bytes.
    Random,
    /// Sends a hello, then messages with the right version and length but random content.
    HelloThenRandom,
}

async fn serve(listener: UnixListener, fault: Fault) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        // Each task ends with its connection.
        connections.spawn(answer(stream, fault));
    }
}

async fn answer(mut stream: UnixStream, fault: Fault) -> std::io::Result<()> {
    const HELLO: [u8; 8] = [6, 0, 0, 8, 0, 0, 0, 1];
    if matches!(fault, Fault::Hello | Fault::HelloThenRandom) {
        stream.write_all(&HELLO).await?;
    }
    let mut buffer = [0; 4096];
    loop {
        let length = stream.read(&mut buffer).await?;
        if length == 0 {
            return Ok(());
        }
        let mut noise: [u8; 64] = rand::random();
        match fault {
            Fault::Silent | Fault::Hello => continue,
            Fault::Random => {}
            // The transaction ID is that of the request; the type and the content are random.
            Fault::HelloThenRandom => {
                let kind = noise[1] % 35;
                noise[..4].copy_from_slice(&[6, kind, 0, 64]);
                noise[4..8].copy_from_slice(&buffer[4..8]);
            }
        }
        stream.write_all(&noise).await?;
    }
}
