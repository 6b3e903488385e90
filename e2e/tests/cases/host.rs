//! The host network of nodes: its one-time set-up, and packets between hosts, pods and the outside.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use tokio::{io::AsyncReadExt, net::UnixStream};
use weft_cni::netns::Netns;
use weft_fabric::internal::{POOLS, set_up_host};
use weft_fabric::{
    host::{GATEWAY4, GATEWAY6, Networks, OUTSIDE4, OUTSIDE6},
    node::{Node, underlay_ipv4, underlay_ipv6},
    patience::scaled,
    probe::Family,
    tap::{Direction, Tap},
};
use weft_schema::service;

use super::{
    lab::{self, Lab, PATIENCE, address, gateway_mac, manifests, token},
    packet::{contains, ethernet, kind_of, udp},
    programs::Setting,
    runtime::Runtime,
    witness::{Over, Witness, ask},
};

/// Makes this program behave as `weft-cni` (see `main`).
pub(crate) const AS_WEFT_CNI: &str = "WEFT_AS_WEFT_CNI";

/// Socket on which `weft run` serves its status.
const STATUS: &str = "/run/weft/status.sock";

/// Port on which the witnesses listen.
const PORT: u16 = 8080;
/// A port in the range of node ports.
const LATE_PORT: u16 = 31_007;

pub(super) async fn hosts_pods_and_the_outside_reach_each_other_also_after_a_switch_crash()
-> anyhow::Result<()> {
    let yaml = manifests(&[("shop", &[])], &[("shop/a", "n1"), ("shop/b", "n2")]);
    lab::run_as(Setting::WithHosts, 2, &yaml, async |lab| {
        let [a, b] = lab.pods(["shop/a", "shop/b"]).await?;
        let hosts = Hosts::start(lab).await?;
        let n1 = Arc::clone(&lab.fabric.nodes()[0]);
        let mut witnesses = hosts.witnesses(lab, PORT)?;
        for (pod, name) in [(&a, "a"), (&b, "b")] {
            witnesses.push(Witness::start(pod.netns(), name, PORT)?);
        }
        // A program of the node that starts after the set-up keeps its port, although the range of
        // node ports contains it.
        let own = Family::ALL.map(|family| underlay(1, family));
        witnesses.push(Witness::start_at(n1.netns(), "late", LATE_PORT, &own)?);
        for family in Family::ALL {
            let to = SocketAddr::new(underlay(1, family), LATE_PORT);
            let (beyond, _) = outside_of(family);
            must_see(&hosts.outside, to, ("late", beyond)).await?;
            must_see(n1.netns(), to, ("late", to.ip())).await?;
        }
        for is_back in [false, true] {
            if is_back {
                restart_switch(lab, &n1).await?;
            }
            for family in Family::ALL {
                let way = |from: &Netns, to: IpAddr| (from.clone(), SocketAddr::new(to, PORT));
                let [at_a, at_b] = [address(&a, family)?, address(&b, family)?];
                let [host1, host2] = [1, 2].map(|number| underlay(number, family));
                let (beyond, gateway) = outside_of(family);
                let [join1, join2] = [1, 2].map(|number| hosts.join(number, family));
                for ((from, to), expected) in [
                    (way(n1.netns(), at_a), ("a", join1)),
                    (way(n1.netns(), at_b), ("b", join1)),
                    (way(n1.netns(), join2), ("n2", join1)),
                    // Hosts reach each other over the underlay. Pods reach another host through
                    // their own, with its address.
                    (way(n1.netns(), host2), ("n2", host1)),
                    (way(a.netns(), host1), ("n1", at_a)),
                    (way(b.netns(), host1), ("n1", host2)),
                    (way(a.netns(), join1), ("n1", at_a)),
                    (way(b.netns(), join1), ("n1", at_b)),
                    (way(a.netns(), beyond), ("outside", gateway)),
                    (way(b.netns(), beyond), ("outside", host2)),
                ] {
                    must_see(&from, to, expected)
                        .await
                        .with_context(|| format!("after a crash of the switch: {is_back}"))?;
                }
            }
        }
        hosts.stop(lab).await
    })
    .await
}

pub(super) async fn a_host_forwards_no_tunnel_packets_of_pods() -> anyhow::Result<()> {
    let yaml = manifests(&[("shop", &[])], &[("shop/a", "n1")]);
    lab::run_as(Setting::WithHosts, 2, &yaml, async |lab| {
        let [a] = lab.pods(["shop/a"]).await?;
        let hosts = Hosts::start(lab).await?;
        let n1 = Arc::clone(&lab.fabric.nodes()[0]);
        let uplink = Tap::open(n1.netns(), "eth0")?;
        let through = gateway_mac(&a).await?;
        for family in Family::ALL {
            let (source, target) = (address(&a, family)?, underlay(2, family));
            let mut tokens = Vec::new();
            for port in [6081, 6082] {
                let token = token();
                let packet = udp(source, target, 64, port, &token);
                let frame = ethernet(a.attached().mac, through, kind_of(target), &packet);
                a.tap()?.send(&frame).await?;
                tokens.push(token);
            }
            // Packets keep their order: once the second has left the node, the first would have
            // left too.
            uplink
                .receive(scaled(PATIENCE), |frame| contains(frame, &tokens[1]))
                .await
                .with_context(|| format!("{family}: the other packet did not leave the node"))?;
            let seen = uplink.pending()?;
            ensure!(
                !seen
                    .iter()
                    .any(|frame| frame.direction == Direction::Out
                        && contains(&frame.bytes, &tokens[0])),
                "{family}: a tunnel packet left the node"
            );
        }
        hosts.stop(lab).await
    })
    .await
}

pub(super) async fn repeating_the_host_set_up_changes_nothing_and_uninstall_reverts_it()
-> anyhow::Result<()> {
    let yaml = manifests(&[("shop", &[])], &[("shop/a", "n1")]);
    lab::run_as(Setting::WithHosts, 1, &yaml, async |lab| {
        let [a] = lab.pods(["shop/a"]).await?;
        let node = Arc::clone(&lab.fabric.nodes()[0]);
        std::fs::create_dir(node.directory().join("cni"))?;
        let before = state(&node).await?;
        set_up(&node)?;
        the_installed_network_is_ready(&node).await?;
        let first = state(&node).await?;
        for (what, text) in &first {
            ensure!(before[what] != *text, "the set-up did not change {what}");
        }
        set_up(&node)?;
        is_same(&first, &state(&node).await?).context("the second set-up changed something")?;
        // Removed routes and rules are restored.
        node.run("ip", &["route", "del", "10.96.0.0/16"]).await?;
        node.run("nft", &["flush", "chain", "inet", "weft", "way_out"])
            .await?;
        set_up(&node)?;
        is_same(&first, &state(&node).await?)
            .context("the third set-up did not restore routes and rules")?;
        let witness = Witness::start(a.netns(), "a", PORT)?;
        for family in Family::ALL {
            let to = SocketAddr::new(address(&a, family)?, PORT);
            let own = join(lab, &node, family).await?;
            must_see(node.netns(), to, ("a", own)).await?;
        }
        drop(witness);
        for _ in 0..2 {
            program(&node, &["uninstall"])?;
            is_same(&before, &state(&node).await?).context("leftovers after uninstall")?;
        }
        Ok(())
    })
    .await
}

pub(super) async fn a_host_without_its_network_settings_is_reported_until_it_is_set_up_again()
-> anyhow::Result<()> {
    lab::run_as(Setting::WithHosts, 2, "", async |lab| {
        // Probes follow the interval of the sessions.
        let interval = scaled(Duration::from_secs(1)).as_secs().to_string();
        let options = ["--probe-interval", &interval, "--status-socket", STATUS];
        lab.programs.set_controller_options(&options);
        lab.restart_weft()?;
        let nodes = lab.fabric.nodes().to_vec();
        for node in &nodes {
            node.set_up_host(&Networks::default(), scaled(PATIENCE))
                .await?;
        }
        lab.expect("host of n1 does not answer");
        let faults = [
            (
                "ip route flush dev weft0; ip address flush dev weft0",
                "the IPv4 address or the routes of weft0 are missing",
            ),
            ("ip route flush dev weft0", "the IPv4 address or the routes"),
            (
                "ip -6 route flush dev weft0",
                "the IPv6 address or the routes",
            ),
            ("nft delete table inet weft", "the nftables table"),
            ("nft delete table netdev weft", "netdev weft"),
            (
                "echo 0 > /proc/sys/net/ipv4/ip_forward",
                "it forwards no IPv4 packets",
            ),
            (
                "ip route replace 10.128.0.0/14 dev eth0",
                "the IPv4 route to the pods' network is missing",
            ),
        ];
        for (number, (fault, reason)) in (1..).zip(faults) {
            nodes[0].run("sh", &["-c", fault]).await?;
            let reported = await_lines(lab, "host of n1 does not answer", number);
            let line = reported.await.with_context(|| fault.to_owned())?;
            ensure!(line.contains(reason), "{fault}: {line}");
            set_up_host(&nodes[0], POOLS).await?;
            let repaired = await_lines(lab, "host of n1 answers again", number);
            repaired.await.with_context(|| fault.to_owned())?;
        }
        // As after a boot: Open vSwitch starts without the interface.
        await_host("n1", "answers").await?;
        nodes[0].run("ip", &["link", "del", "weft0"]).await?;
        lab.expect("could not open network device");
        // Open vSwitch still asks for the state of the port that it has just lost.
        lab.expect("STP status on nonexistent port");
        lab.expect("STP stats on nonexistent port");
        lab.expect("failed: No such device");
        restart_switch(lab, &nodes[0]).await?;
        await_host("n1", "missing").await?;
        nodes[0]
            .set_up_host(&Networks::default(), scaled(PATIENCE))
            .await?;
        await_host("n1", "answers").await?;
        ensure!(
            !lab.weft_log().contains("host of n2"),
            "the other host was reported"
        );
        for node in &nodes {
            node.uninstall_host(scaled(PATIENCE)).await?;
        }
        Ok(())
    })
    .await
}

/// Waits until `weft status` shows this status of a node's host.
async fn await_host(node: &str, expected: &str) -> anyhow::Result<()> {
    let deadline = Instant::now() + scaled(PATIENCE);
    let mut ticks = tokio::time::interval(Duration::from_millis(50));
    loop {
        ticks.tick().await;
        let mut line = String::new();
        let mut stream = UnixStream::connect(STATUS).await?;
        stream.read_to_string(&mut line).await?;
        let status: serde_json::Value = serde_json::from_str(&line)?;
        let found = &status["nodes"][node]["host"];
        if found == expected {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "host of {node}: {found:?}");
    }
}

/// Waits until weft has logged this number of lines with a text. Returns the last one.
pub(super) async fn await_lines(lab: &Lab, text: &str, count: usize) -> anyhow::Result<String> {
    let deadline = Instant::now() + scaled(PATIENCE);
    let mut ticks = tokio::time::interval(Duration::from_millis(50));
    loop {
        ticks.tick().await;
        let log = lab.weft_log();
        let lines: Vec<&str> = log.lines().filter(|line| line.contains(text)).collect();
        if let Some(line) = lines.last().filter(|_| lines.len() >= count) {
            return Ok((*line).to_owned());
        }
        ensure!(Instant::now() < deadline, "{text:?} was not logged");
    }
}

pub(super) async fn a_failed_host_set_up_names_what_is_missing() -> anyhow::Result<()> {
    lab::run(1, "", async |lab| {
        let node = Arc::clone(&lab.fabric.nodes()[0]);
        let encap = node.encapsulation().to_string();
        let patience = scaled(Duration::from_secs(1)).as_secs().to_string();
        let setup = [
            "setup",
            "--node",
            node.name(),
            "--encap-ip",
            &encap,
            "--timeout",
            &patience,
        ];
        // northd runs without hosts here, so the set-up gets no answer.
        let message = program(&node, &setup).expect_err("no answer").to_string();
        ensure!(
            message.contains("waited") && message.contains("the controller's answer"),
            "{message}"
        );
        let mut command = weft_cni_command(&node, &setup);
        command.env("PATH", "/nowhere");
        let message = output(&node, command)?.expect_err("no nft").to_string();
        // The program also searches the usual directories, so it still finds nft.
        ensure!(message.contains("waited"), "{message}");
        let message = program(
            &node,
            &["setup", "--node", "n1", "--encap-ip", "192.0.2.77"],
        )
        .expect_err("no such address")
        .to_string();
        ensure!(message.contains("192.0.2.77"), "{message}");
        program(&node, &["uninstall"])
    })
    .await
}

/// Sets a node up as `weft-cni setup --plugin` does.
pub(super) fn set_up(node: &Node) -> anyhow::Result<()> {
    set_up_with(node, &["--plugin"])
}

/// Sets a node up with these options of `weft-cni setup`.
pub(super) fn set_up_with(node: &Node, options: &[&str]) -> anyhow::Result<()> {
    let datapath = match node.datapath() {
        weft_fabric::node::Datapath::Kernel => "system",
        weft_fabric::node::Datapath::Userspace => "netdev",
    };
    let encap = node.encapsulation().to_string();
    let mut setup = vec!["setup", "--node", node.name()];
    setup.extend(options);
    setup.extend(["--encap-ip", &encap, "--datapath-type", datapath]);
    program(node, &setup)
}

/// The configured host networks of a lab, and a host outside the cluster behind n1.
pub(super) struct Hosts {
    pub outside: Netns,
    /// Addresses of the hosts in weft's network, by node and family.
    own: Vec<[IpAddr; 2]>,
}

impl Hosts {
    pub(super) async fn start(lab: &mut Lab) -> anyhow::Result<Hosts> {
        for node in lab.fabric.nodes() {
            let attached = node
                .set_up_host(&Networks::default(), scaled(PATIENCE))
                .await?;
            ensure!(
                !attached.addresses.is_empty(),
                "{}: {attached:?}",
                node.name()
            );
        }
        let n1 = &lab.fabric.nodes()[0];
        let outside = lab.fabric.add_outside_host("outside", n1).await?;
        // The other nodes reach it through n1, as through a router.
        for node in lab.fabric.nodes().iter().skip(1) {
            for family in Family::ALL {
                let (beyond, _) = outside_of(family);
                let to = format!("{beyond}/{}", if beyond.is_ipv4() { 32 } else { 128 });
                let via = underlay(1, family).to_string();
                node.run("ip", &["route", "add", &to, "via", &via]).await?;
            }
        }
        lab.audit().await?;
        let mut own = Vec::new();
        for node in lab.fabric.nodes() {
            let [one, other] = Family::ALL;
            own.push([join(lab, node, one).await?, join(lab, node, other).await?]);
        }
        Ok(Hosts { outside, own })
    }

    /// Address of a node's host in weft's network.
    pub(super) fn join(&self, number: u8, family: Family) -> IpAddr {
        let mut own = self.own[usize::from(number) - 1].into_iter();
        let own = own.find(|address| Family::of(*address) == family);
        own.expect("one of each family")
    }

    /// Starts witnesses outside and on every host, each named after its place.
    pub(super) fn witnesses(&self, lab: &Lab, port: u16) -> anyhow::Result<Vec<Witness>> {
        let mut witnesses = vec![Witness::start(&self.outside, "outside", port)?];
        for (number, node) in (1..).zip(lab.fabric.nodes()) {
            let own =
                Family::ALL.map(|family| [underlay(number, family), self.join(number, family)]);
            let own = own.as_flattened();
            witnesses.push(Witness::start_at(node.netns(), node.name(), port, own)?);
        }
        Ok(witnesses)
    }

    pub(super) async fn stop(self, lab: &mut Lab) -> anyhow::Result<()> {
        for node in lab.fabric.nodes() {
            node.uninstall_host(scaled(PATIENCE)).await?;
        }
        Ok(())
    }
}

/// Kills `ovs-vswitchd` on a node, starts it again, and waits until it has its flows.
pub(super) async fn restart_switch(lab: &mut Lab, node: &Node) -> anyhow::Result<()> {
    lab.expect("switch disconnected; reconnecting");
    node.kill_vswitchd().await?;
    node.start_vswitchd().await?;
    lab.fabric.restore_underlay(node).await?;
    lab.flows_are_as_computed().await
}

/// Fails unless the expected witness answers over TCP and UDP, and sees the expected client
/// address. Retries, because a busy machine may be too slow at first.
pub(super) async fn must_see(
    from: &Netns,
    to: SocketAddr,
    expected: (&str, IpAddr),
) -> anyhow::Result<()> {
    for over in [Over::Tcp, Over::Udp] {
        let mut answers = Vec::new();
        while answers.last() != Some(&Some((expected.0.to_owned(), expected.1))) {
            ensure!(
                answers.len() < 5,
                "{to} over {over:?}: expected {expected:?}, got {answers:?}"
            );
            answers.push(ask(from, over, to).await);
        }
    }
    Ok(())
}

pub(super) fn underlay(number: u8, family: Family) -> IpAddr {
    match family {
        Family::Ipv4 => underlay_ipv4(number).into(),
        Family::Ipv6 => underlay_ipv6(number).into(),
    }
}

/// Reads the address that northd has assigned to a node's host.
pub(super) async fn join(lab: &Lab, node: &Node, family: Family) -> anyhow::Result<IpAddr> {
    let port = service::host_port(node.name());
    let get = format!("get logical_switch_port {port} external_ids:weft-addresses");
    let addresses = lab.nbctl(&get).await?;
    let mut addresses = addresses.trim().trim_matches('"').split(' ');
    let own = addresses.find_map(|text| {
        let (address, _length) = text.split_once('/')?;
        let address = address.parse().ok()?;
        (Family::of(address) == family).then_some(address)
    });
    own.with_context(|| format!("the host of {} has no {family} address", node.name()))
}

/// Checks that the installed CNI configuration works.
async fn the_installed_network_is_ready(node: &Arc<Node>) -> anyhow::Result<()> {
    let network = node.directory().join("cni/net.d/10-weft.conflist");
    let mut runtime = Runtime::new(node);
    runtime.network = serde_json::from_slice(&std::fs::read(network)?)?;
    // The newest version, as runtimes choose. No log file, because it would be outside the sandbox.
    runtime.network["cniVersion"] = runtime.network["cniVersions"][2].clone();
    runtime.network["plugins"][0]["logFile"] = "".into();
    let status = runtime.status().await?;
    ensure!(status.is_ok(), "{status:?}");
    Ok(())
}

/// Returns the address of the outside host, and that of its gateway n1.
pub(super) fn outside_of(family: Family) -> (IpAddr, IpAddr) {
    match family {
        Family::Ipv4 => (OUTSIDE4.into(), GATEWAY4.into()),
        Family::Ipv6 => (OUTSIDE6.into(), GATEWAY6.into()),
    }
}

/// Reads everything that the set-up may change, with the system's own tools.
async fn state(node: &Node) -> anyhow::Result<BTreeMap<&'static str, String>> {
    settle(node).await?;
    let mut state = BTreeMap::new();
    for (what, script) in [
        ("interfaces", "ip -o addr; ip -o link"),
        (
            "routes",
            "ip route show table all; ip -6 route show table all; ip rule; ip -6 rule",
        ),
        ("filter", "nft list ruleset"),
        (
            "plugin",
            "find cni -type f -exec stat -c '%n %a %s %i' {} + | sort",
        ),
        (
            "settings",
            "grep -r . /proc/sys/net/ipv4/conf /proc/sys/net/ipv6/conf /proc/sys/net/ipv4/ip_forward 2>/dev/null | sort",
        ),
    ] {
        state.insert(what, node.run("sh", &["-c", script]).await?);
    }
    Ok(state)
}

/// Waits until no address is tentative. The kernel adds the routes only then.
async fn settle(node: &Node) -> anyhow::Result<()> {
    let deadline = Instant::now() + scaled(PATIENCE);
    let mut ticks = tokio::time::interval(Duration::from_millis(50));
    loop {
        ticks.tick().await;
        let tentative = node.run("ip", &["-6", "-o", "addr", "show", "tentative"]);
        let tentative = tentative.await?;
        if tentative.is_empty() {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "still tentative: {tentative}");
    }
}

fn is_same(
    one: &BTreeMap<&'static str, String>,
    other: &BTreeMap<&'static str, String>,
) -> anyhow::Result<()> {
    for (what, text) in one {
        let other = &other[what];
        let differing: Vec<&str> = text
            .lines()
            .filter(|line| !other.lines().any(|it| it == *line))
            .chain(
                other
                    .lines()
                    .filter(|line| !text.lines().any(|it| it == *line)),
            )
            .collect();
        ensure!(text == other, "{what}: {}", differing.join("\n"));
    }
    Ok(())
}

/// Runs `weft-cni` on a node. The error has its standard error.
pub(super) fn program(node: &Node, arguments: &[&str]) -> anyhow::Result<()> {
    output(node, weft_cni_command(node, arguments))?
}

fn output(node: &Node, mut command: Command) -> anyhow::Result<anyhow::Result<()>> {
    let output = node.netns().run(|| command.output())??;
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    Ok(match output.status.success() {
        true => Ok(()),
        false => Err(anyhow::anyhow!("weft-cni: {}: {message}", output.status)),
    })
}

pub(super) fn weft_cni_command(node: &Node, arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("/proc is mounted"));
    let plugin = node.directory().join("cni");
    command
        .args(arguments)
        .arg(format!("--plugin-dir={}", plugin.join("bin").display()))
        .arg(format!("--network-dir={}", plugin.join("net.d").display()))
        .arg(format!("--ovsdb={}", node.ovsdb().display()))
        .arg(format!("--record={}", node.host_record().display()))
        .env(AS_WEFT_CNI, "1");
    command
}
