//! Commands that read a switch, northd or the database, answered by `weft run`.

use std::process::Stdio;
use std::{fs, path::Path, time::Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::io::AsyncReadExt as _;

use super::{ON_NODE, Prompt, node_of, objects, time};
use crate::controller::Controller;
use crate::report::{Report, milliseconds};

pub(super) async fn measure(weft: &Path, nodes: usize, report: &mut Report) -> Result<()> {
    let controller = tokio::task::block_in_place(|| start(weft, nodes))?;
    controller
        .watch()
        .await?
        // The port of each namespace to its router is up before there are flows.
        .reach(ON_NODE + nodes)
        .await
        .with_context(|| controller.log())?;
    let prompt = Prompt {
        weft,
        directory: controller.path(""),
    };
    for (line, part) in [
        ("status --check", "Node n"),
        ("trace ns0/pod0 ns0/web:http", " of 10 paths"),
        ("flows n1", ""),
        ("flows n1 --drift", ""),
        ("flows --pod ns0/pod0", ""),
        ("drops n1 --sample --seconds 1", "drops"),
        ("doctor", "Versions"),
        ("__complete -- pod ns0/", "ns0/pod0"),
    ] {
        prompt.time(line, part, report).await?;
    }
    let bundle = async || {
        let text = prompt.run("bundle", "").await?;
        fs::remove_file(controller.path("weft-bundle.tar.gz"))?;
        Ok(text)
    };
    time("bundle", bundle, report).await?;
    let (begin, mut capture) = (
        Instant::now(),
        prompt.command("capture ns0/pod0 --seconds 1"),
    );
    let mut capture = capture
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    capture.stderr.as_mut().context("a pipe")?.read_u8().await?;
    report.line("capture, until it captures", milliseconds(begin.elapsed()))?;
    ensure!(capture.wait().await?.success(), "the capture has failed");
    of_database(&prompt, report).await
}

fn start(weft: &Path, nodes: usize) -> Result<Controller> {
    let mut controller = Controller::new(weft, 1)?;
    let mut listed = fs::read_to_string(controller.path("nodes.yaml"))?;
    for number in 2..=nodes {
        let socket = controller.path(&format!("n{number}/db.sock"));
        listed += &format!(
            "  - {{name: n{number}, ovsdb: 'unix:{}'}}\n",
            socket.display()
        );
    }
    fs::write(controller.path("nodes.yaml"), listed)?;
    for number in 0..nodes {
        let text = String::from_iter(objects(number, nodes).map(|it| format!("---\n{it}\n")));
        fs::write(
            controller.manifests().join(format!("ns{number}.yaml")),
            text,
        )?;
    }
    let pods = (0..nodes).flat_map(|namespace| (0..ON_NODE).map(move |pod| (namespace, pod)));
    let here = pods.filter(|(namespace, pod)| node_of(*namespace, *pod, nodes) == 1);
    controller.nodes[0].add_integration_bridge();
    controller.nodes[0].attach_many(here.map(|(namespace, pod)| {
        (
            format!("if{namespace}-{pod}"),
            format!("ns{namespace}_pod{pod}"),
            Some(format!("{namespace}-{pod}")),
        )
    }));
    controller.start()?;
    Ok(controller)
}

async fn of_database(prompt: &Prompt<'_>, report: &mut Report) -> Result<()> {
    let rows = json!(["OVN_Northbound",
        {"op": "insert", "table": "Copp", "row": {"name": "own"}},
        {"op": "insert", "table": "Port_Group", "row": {"name": "own"}},
        {"op": "insert", "table": "DHCP_Options", "row": {}},
    ]);
    let remote = format!("unix:{}/nb.sock", prompt.directory.display());
    weft_e2e::stand_in::run(
        &prompt.directory,
        "ovsdb-client",
        &["transact", &remote, &rows.to_string()],
    );
    let dhcp = prompt.run("dhcp-options-list", "").await?;
    let router_ports = prompt.run("lrp-list cluster", "").await?;
    let help = prompt.run("list --help", "").await?;
    let (_, names) = help
        .split_once("All commands from ovn-nbctl:")
        .context("the help")?;
    for name in names.split(',').map(str::trim) {
        let operands = match name {
            "show" | "lsp-list" | "acl-list" | "qos-list" | "ls-lb-list" => "ns0",
            "copp-list" | "pg-get-ports" => "own",
            "dhcp-options-get-options" => &dhcp,
            "list" | "wait-until" => "Logical_Switch_Port ns0_pod0",
            "get" => "Logical_Switch_Port ns0_pod0 up",
            "find" => "Logical_Switch_Port name=ns0_pod0",
            "lr-list" => "",
            _ if name.starts_with("lsp-") => "ns0_pod0",
            _ if name.starts_with("lrp-get") => {
                router_ports.split(['(', ')']).nth(1).context("a port")?
            }
            _ if name.starts_with("lr") => "cluster",
            _ => "",
        };
        prompt
            .time(format!("{name} {operands}").trim(), "", report)
            .await?;
    }
    report.title("commands that read a row for every pod")?;
    for line in [
        "find Logical_Switch_Port up=true",
        "__complete -- pod ns",
        "show",
        "list Logical_Switch_Port",
        "lflow-list ns0",
    ] {
        // On a slow machine, the database may not send that much in time.
        if let Err(error) = prompt.time(line, "", report).await {
            report.line(line, format_args!("failed: {error}"))?;
        }
    }
    Ok(())
}
