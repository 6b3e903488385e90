//! MAC addresses that routers and pods have to learn.

use anyhow::{Context, ensure};
use tokio::time::timeout;
use weft_fabric::{patience::scaled, pod::Pod, probe::Family};

use super::{
    errors::output_of,
    lab::{self, PATIENCE, must_reach},
    model::{joined, pod, quoted, without},
};

const A: &str = "0a:00:00:00:71:02 10.71.0.2 fd71::2";
const B: &str = "0a:00:00:00:72:02 10.72.0.2 fd72::2";

async fn ip(pod: &Pod, arguments: &str) -> anyhow::Result<()> {
    let text = output_of(pod, "ip", arguments).await?;
    ensure!(text.is_empty(), "ip {arguments}: {text}");
    Ok(())
}

/// Pings until an answer arrives.
pub(super) async fn must_answer(from: &Pod, target: &str) -> anyhow::Result<()> {
    let wait = scaled(PATIENCE).as_secs();
    let text = output_of(from, "ping", &format!("-c 1 -i 0.05 -w {wait} {target}")).await?;
    ensure!(text.contains("bytes from"), "{text}");
    Ok(())
}

/// Rows for the pod `a` on the switch `near`, `b` on `far`, and the router between them.
fn two_switches() -> String {
    let mut text = String::from("ls-add near\nls-add far\nlr-add r\n");
    text += &joined("r", "near", "0a:00:00:00:71:01", "10.71.0.1/24 fd71::1/64");
    text += &joined("r", "far", "0a:00:00:00:72:01", "10.72.0.1/24 fd72::1/64");
    text += &pod("near", "a", "n1", A);
    text += &pod("far", "b", "n2", B);
    text
}

pub(super) async fn a_router_finds_hosts_that_no_port_lists() -> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        let mut text = two_switches();
        text += "add Logical_Switch_Port hand_b addresses unknown\n";
        let pairs = quoted(&format!("{B} 10.72.0.64/26 fd72::70"));
        text += &format!("lsp-set-port-security hand_b {pairs}");
        lab.nbctl(&text).await?;
        let [a, b] = &lab.pods(["hand/a", "hand/b"]).await?;
        ip(b, "address add fd72::70/64 dev eth0 nodad").await?;
        for host in 70..74 {
            ip(b, &format!("address add 10.72.0.{host}/24 dev eth0")).await?;
        }
        // The router asks on n1, which has no port of the switch.
        must_answer(a, "10.72.0.70").await?;
        must_answer(a, "fd72::70").await?;

        // A binding yields to the learned MAC, and applies if there is none.
        let (old, new) = ("0a:00:00:00:72:02", "0a:00:00:00:72:99");
        lab.nbctl(&format!("static-mac-binding-add r-far 10.72.0.70 {new}"))
            .await?;
        lab.nbctl(&format!("static-mac-binding-add r-far 10.72.0.71 {old}"))
            .await?;
        lab.flows_are_as_computed().await?;
        must_answer(a, "10.72.0.70").await?;
        must_answer(a, "10.72.0.71").await?;

        // The host gets a MAC that no port lists, and does not announce it for this address.
        ip(b, "address del 10.72.0.70/24 dev eth0").await?;
        ip(b, &format!("link set eth0 address {new}")).await?;
        ip(b, "address add 10.72.0.70/24 dev eth0").await?;
        lab.nbctl("--all destroy Static_MAC_Binding").await?;
        let mut text = String::from("lsp-set-port-security hand_b\n");
        text += "create Static_MAC_Binding logical_port=r-far ip=10.72.0.70 ";
        text += &format!("mac={new:?} override_dynamic_mac=true");
        lab.nbctl(&text).await?;
        lab.flows_are_as_computed().await?;
        must_answer(a, "10.72.0.70").await?;
        must_answer(a, "10.72.0.72").await?;

        lab.nbctl("set Logical_Router r options:chassis=n2").await?;
        lab.flows_are_as_computed().await?;
        must_answer(a, "10.72.0.73").await?;

        // A learned host goes, and the binding's host answers no request.
        lab.nbctl("set Logical_Router r options:mac_binding_age_threshold=1")
            .await?;
        lab.flows_are_as_computed().await?;
        ip(b, "address add 10.72.0.74/24 dev eth0").await?;
        must_answer(a, "10.72.0.74").await?;
        let silent = format!(
            "ip address del 10.72.0.74/24 dev eth0; ip link set eth0 address {old}
            echo 8 >/proc/sys/net/ipv4/conf/eth0/arp_ignore; ip address add 10.72.0.74/24 dev eth0
            ip neighbour replace 10.72.0.1 lladdr 0a:00:00:00:72:01 dev eth0 nud permanent"
        );
        lab::sh(b.netns(), &silent)?;
        lab.nbctl(&format!("static-mac-binding-add r-far 10.72.0.74 {old}"))
            .await?;
        must_answer(a, "10.72.0.74").await?;
        lab.nbctl("--all destroy Static_MAC_Binding").await?;
        without(lab, &["near", "far"], &["r"]).await
    })
    .await
}

pub(super) async fn each_kind_of_unlisted_host_is_reached_as_an_endpoint() -> anyhow::Result<()> {
    let (listed, other) = ("0a:00:00:00:72:02", "0a:00:00:00:72:99");
    let (own, pair) = (quoted(B), quoted(&format!("{other} 10.72.0.70")));
    let kinds = [
        (format!("lsp-set-addresses hand_b {own} unknown"), other),
        (format!("lsp-set-addresses hand_b {own} {other}"), other),
        (
            format!("lsp-set-addresses hand_b {own} unknown\nlsp-set-port-security hand_b {pair}"),
            other,
        ),
        (
            format!(
                "lsp-set-port-security hand_b {}",
                quoted(&format!("{B} 10.72.0.70"))
            ),
            listed,
        ),
        ("lr-route-add r 10.72.0.70/32 10.72.0.71".to_owned(), listed),
    ];
    lab::run(2, "", async |lab| {
        for (rows, mac) in &kinds {
            let mut text = two_switches();
            text += "lb-add web 10.96.0.10 10.72.0.70\nls-lb-add near web\n";
            lab.nbctl(&format!("{text}lsp-set-port-security hand_b\n{rows}"))
                .await?;
            let [a, b] = &lab.pods(["hand/a", "hand/b"]).await?;
            ip(b, &format!("link set eth0 address {mac}")).await?;
            for host in [70, 71] {
                ip(b, &format!("address add 10.72.0.{host}/24 dev eth0")).await?;
            }
            must_answer(a, "10.96.0.10").await.context(rows.clone())?;
            lab.nbctl("lb-del web").await?;
            without(lab, &["near", "far"], &["r"]).await?;
            lab.pods([]).await?;
        }
        Ok(())
    })
    .await
}

pub(super) async fn a_pod_that_returns_with_another_mac_announces_it() -> anyhow::Result<()> {
    lab::run(2, "", async |lab| {
        let server = |mac| pod("lan", "b", "n2", &format!("{mac} 10.71.0.3 fd71::3"));
        let (client, old) = (pod("lan", "a", "n1", A), server("0a:00:00:00:71:03"));
        lab.nbctl(&format!("ls-add lan\n{client}{old}")).await?;
        let [a, b] = &lab.pods(["hand/a", "hand/b"]).await?;
        for family in Family::ALL {
            must_reach(a, b, family).await?;
        }
        lab.nbctl("lsp-del hand_b").await?;
        lab.pods(["hand/a"]).await?;
        let new = "0a:00:00:00:71:99";
        lab.nbctl(&server(new)).await?;
        lab.pods(["hand/a", "hand/b"]).await?;
        // The client sends nothing, so only an announcement changes its entries.
        for address in ["10.71.0.3", "fd71::3"] {
            let show = format!("neighbour show {address}");
            let learned = async {
                while !output_of(a, "ip", &show).await?.contains(new) {}
                anyhow::Ok(())
            };
            let learned = timeout(scaled(PATIENCE), learned).await;
            learned.with_context(|| format!("{address} keeps its old MAC"))??;
        }
        without(lab, &["lan"], &[]).await
    })
    .await
}
