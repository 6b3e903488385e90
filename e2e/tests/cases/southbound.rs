//! The southbound view, as the real `ovn-sbctl` and `ovsdb-client` read and write it.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;
use weft_fabric::{patience::scaled, switch};

use super::{
    inspect::eventually,
    lab::{self, Lab, PATIENCE},
    model::{joined, pod},
};

pub(super) const SB: &str = "/run/weft/sb.sock";

/// Restarts the controller with a view.
pub(super) fn serve(lab: &mut Lab) -> Result<()> {
    let option = format!("--sb-listen=punix:{SB}");
    lab.programs.add_controller_option(&option);
    lab.restart_weft()
}

pub(super) async fn ovn_sbctl_shows_the_nodes_and_their_ports() -> Result<()> {
    lab::run(2, "", async |lab| {
        let [n1, n2] = [0, 1].map(|index| lab.fabric.nodes()[index].clone());
        let set = ["set", "Open_vSwitch", "."];
        let ids = [
            "external_ids:system-id=id-2",
            "external_ids:ovn-cms-options=enable-chassis-as-gw",
            "external_ids:ovn-bridge-mappings=no-bridge",
        ];
        lab.expect("ovn-bridge-mappings");
        n2.vsctl(&[&set[..], &ids].concat()).await?;
        serve(lab)?;
        // A gateway chassis is reported as unknown until its switch has a tunnel port.
        lab.flows_are_as_computed().await?;
        let mut rows = String::from("ls-add blue\nlr-add gw\n");
        rows += &joined("gw", "blue", "0a:00:00:00:01:01", "10.81.0.1/24");
        rows += &pod("blue", "a", "n1", "0a:00:00:00:81:02 10.81.0.2");
        rows += &pod("blue", "b", "n2", "0a:00:00:00:81:03 10.81.0.3");
        lab.nbctl(&(rows + "lrp-set-gateway-chassis gw-blue n2"))
            .await?;
        lab.pods(["hand/a", "hand/b"]).await?;
        shows("n1 hand_a, id-2 hand_b, id-2 cr-gw-blue").await?;
        let shown = sbctl("show").await?;
        let address = n2.encapsulation();
        let chassis = format!("hostname: n2\n    Encap geneve\n        ip: \"{address}\"\n");
        ensure!(shown.contains(&chassis), "{shown}");
        let offer = "get Chassis id-2 other_config:ovn-cms-options";
        prints(offer, "enable-chassis-as-gw").await?;
        // Neutron could not parse the mapping.
        prints("get Chassis id-2 other_config:ovn-bridge-mappings", "\"\"").await?;
        prints("get Port_Binding hand_a up", "true").await?;
        prints(
            "get Port_Binding blue-gw type options",
            "patch\n{peer=gw-blue}",
        )
        .await?;
        for table in [
            "SB_Global",
            "Chassis_Private",
            "Port_Binding",
            "MAC_Binding",
        ] {
            sbctl(&format!("list {table}")).await?;
        }

        // The keys are those of the flows.
        let key = async |command| anyhow::Ok(sbctl(command).await?.parse::<u32>()?);
        let datapath = key("get Datapath_Binding blue tunnel_key").await?;
        let port = key("get Port_Binding hand_a tunnel_key").await?;
        let keys = [format!(":{datapath:#x}->"), format!(":{port:#x}->")];
        let flows = switch::flows(&n1).await?;
        let has_keys = |flow: &String| keys.iter().all(|key| flow.contains(key));
        ensure!(flows.iter().any(has_keys), "no flow sets {keys:?}");

        lab.nbctl("lrp-set-gateway-chassis gw-blue n1 9\nlsp-del hand_b")
            .await?;
        lab.pods(["hand/a"]).await?;
        shows("n1 hand_a, n1 cr-gw-blue, id-2").await?;
        lab.nbctl("lr-del gw\nls-del blue").await?;
        shows("n1, id-2").await?;
        prints("find Datapath_Binding external_ids:name=blue", "").await?;
        lab.pods([]).await.map(drop)
    })
    .await
}

pub(super) async fn the_southbound_view_accepts_neutrons_writes_and_no_others() -> Result<()> {
    lab::run(2, "", async |lab| {
        serve(lab)?;
        // An empty northbound database has nodes too.
        shows("n1, n2").await?;
        let rows = pod("blue", "a", "n2", "0a:00:00:00:81:02 10.81.0.2");
        lab.nbctl(&format!("ls-add blue\n{rows}")).await?;
        lab.pods(["hand/a"]).await?;
        shows("n1, n2 hand_a").await?;
        for command in ["chassis-add n3 geneve 192.0.2.3", "lsp-unbind hand_a"] {
            let refusal = sbctl(command).await.err().context(command)?;
            ensure!(refusal.to_string().contains("weft derives"), "{refusal}");
        }
        let flush = r#"["OVN_Southbound",
            {"op": "delete", "table": "MAC_Binding", "where": [["ip", "==", "10.81.0.9"]]}]"#;
        let mut client = Command::new("ovsdb-client");
        let flushed = run(client.args(["transact", &format!("unix:{SB}"), flush])).await?;
        ensure!(flushed == r#"[{"count":0}]"#, "{flushed}");

        sbctl("set Chassis_Private n1 external_ids:agent=metadata").await?;
        lab.nbctl("set NB_Global . nb_cfg=7").await?;
        prints("get Chassis_Private n2 nb_cfg", "7").await?;
        prints(
            "get Chassis_Private n1 nb_cfg external_ids:agent",
            "7\nmetadata",
        )
        .await?;
        prints("get SB_Global . nb_cfg", "7").await?;

        // The chassis of a connected node returns.
        sbctl("chassis-del n2").await?;
        shows("n1, n2 hand_a").await?;

        // A node without a switch falls behind, and its deleted chassis returns with the switch.
        let n2 = lab.fabric.nodes()[1].clone();
        for text in ["switch disconnected", "switch is not reachable"] {
            lab.expect(text);
        }
        // The devices of the killed switch still exist when the new one starts.
        for text in ["|dpif_netdev|", "|netdev_linux|", "|bridge|WARN|"] {
            lab.expect(text);
        }
        n2.kill_vswitchd().await?;
        lab.await_log(&["switch disconnected"]).await?;
        lab.nbctl("set NB_Global . nb_cfg=8").await?;
        prints("get Chassis_Private n1 nb_cfg", "8").await?;
        prints("get Chassis_Private n2 nb_cfg", "7").await?;
        sbctl("chassis-del n2").await?;
        prints("--bare --columns=name list Chassis_Private", "n1").await?;
        n2.start_vswitchd().await?;
        lab.fabric.restore_underlay(&n2).await?;
        shows("n1, n2 hand_a").await?;
        prints("get Chassis_Private n2 nb_cfg", "8").await?;
        lab.nbctl("ls-del blue").await?;
        lab.pods([]).await.map(drop)
    })
    .await
}

/// Waits until `ovn-sbctl show` lists exactly these entries: each a chassis with one of its ports,
/// or alone if it has none.
pub(super) async fn shows(expected: &str) -> Result<()> {
    let expected = BTreeSet::from_iter(expected.split(", ").map(String::from));
    eventually(async || {
        let text = sbctl("show").await?.replace('"', "");
        let (mut found, mut chassis) = (BTreeSet::new(), "");
        for line in text.lines() {
            match line.trim().split_once(' ') {
                Some(("Chassis", name)) => {
                    chassis = name;
                    found.insert(name.to_owned());
                }
                Some(("Port_Binding", port)) => {
                    found.remove(chassis);
                    found.insert(format!("{chassis} {port}"));
                }
                _ => {}
            }
        }
        ensure!(found == expected, "expected {expected:?}:\n{text}");
        Ok(())
    })
    .await
}

/// Waits until a command prints this text.
pub(super) async fn prints(command: &str, expected: &str) -> Result<()> {
    eventually(async || {
        let text = sbctl(command).await?;
        ensure!(text == expected, "{command}: {text:?}, not {expected:?}");
        Ok(())
    })
    .await
}

pub(super) async fn sbctl(command: &str) -> Result<String> {
    let mut sbctl = Command::new("ovn-sbctl");
    sbctl.arg(format!("--db=unix:{SB}"));
    sbctl.arg(format!("--timeout={}", scaled(PATIENCE).as_secs()));
    run(sbctl.args(command.split(' '))).await
}

/// Returns what a program prints. Fails on a warning too, such as that of a missing table.
pub(super) async fn run(command: &mut Command) -> Result<String> {
    let output = command.output().await?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    let is_clean = output.status.success() && complaint.is_empty();
    ensure!(is_clean, "{:?}: {complaint}", command.as_std());
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
