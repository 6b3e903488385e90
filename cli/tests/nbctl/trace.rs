//! Compares `weft trace` with the real `ovn-trace`, for which `ovn-northd` compiles the same
//! database.
//!
//! The stages differ by design. So the long forms are compared in their blocks and outputs, and in
//! the shape of their lines.

use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::process::{Child, Command};

use super::WEFT;

struct Ovn {
    daemons: Vec<Child>,
    folder: tempfile::TempDir,
}

impl Ovn {
    async fn start() -> Ovn {
        let mut ovn = Ovn {
            daemons: Vec::new(),
            folder: tempfile::tempdir().unwrap(),
        };
        for name in ["nb", "sb"] {
            ovn.print(
                "ovsdb-tool",
                &format!("create {name}.db /usr/share/ovn/ovn-{name}.ovsschema"),
            )
            .await;
            ovn.spawn(
                "ovsdb-server",
                &format!("{name}.db --remote=punix:{name}.sock"),
            );
            let (socket, start) = (
                ovn.folder.path().join(name).with_extension("sock"),
                Instant::now(),
            );
            let mut ticks = tokio::time::interval(Duration::from_millis(20));
            while tokio::net::UnixStream::connect(&socket).await.is_err() {
                assert!(
                    start.elapsed().as_secs() < 60,
                    "ovsdb-server does not listen"
                );
                ticks.tick().await;
            }
        }
        ovn.spawn("ovn-northd", "");
        let mut rows = "lr-add r".to_owned();
        for (net, name) in [(1, "a"), (2, "b")] {
            rows += &format!(
                " -- ls-add {name} -- lrp-add r r-{name} 0a:00:00:00:0{net}:fe 10.0.{net}.254/24 -- lsp-add {name} {name}-r"
            );
            rows += &format!(
                " -- set Logical_Switch_Port {name}-r type=router addresses=router options:router-port=r-{name}"
            );
            for host in 1..=3 {
                rows += &format!(
                    " -- lsp-add {name} {name}{host} -- lsp-set-addresses {name}{host} '0a:00:00:00:0{net}:0{host} 10.0.{net}.{host}'"
                );
            }
        }
        ovn.write(&rows).await;
        ovn
    }

    fn command(&self, program: &str, line: &str) -> Command {
        let (mut command, folder) = (Command::new(program), self.folder.path());
        command
            .args(shlex::split(line).unwrap())
            .current_dir(folder)
            .kill_on_drop(true);
        command.env("OVS_RUNDIR", folder).env("OVN_RUNDIR", folder);
        command.env("OVN_NB_DB", format!("unix:{}/nb.sock", folder.display()));
        command.env("OVN_SB_DB", format!("unix:{}/sb.sock", folder.display()));
        command
    }

    fn spawn(&mut self, program: &str, line: &str) {
        self.daemons.push(
            self.command(program, line)
                .stderr(Stdio::null())
                .spawn()
                .expect(program),
        );
    }

    async fn print(&self, program: &str, line: &str) -> String {
        let output = self.command(program, line).output().await.expect(program);
        let is_drop = program == WEFT && output.stdout.starts_with(b"# inport");
        assert!(
            output.status.success() || is_drop,
            "{program} {line}: {output:?}"
        );
        String::from_utf8(output.stdout).unwrap()
    }

    async fn write(&self, rows: &str) {
        self.print("ovn-nbctl", &format!("--timeout=120 --wait=sb {rows}"))
            .await;
    }

    /// The lines of `ovn-trace` and of weft about a packet from `a1`, without comments other than
    /// banners.
    async fn both(&self, options: &str, packet: &str) -> [Vec<String>; 2] {
        let line =
            format!("{options} a 'inport == \"a1\" && eth.src == 0a:00:00:00:01:01 && {packet}'");
        let texts = [
            self.print("ovn-trace", &line).await,
            self.print(WEFT, &format!("trace {line}")).await,
        ];
        texts.map(|text| {
            text.lines()
                .filter(|it| !it.starts_with('#') || it.ends_with(" trace."))
                .map(str::to_owned)
                .collect()
        })
    }
}

#[tokio::test]
async fn microflows_have_the_results_and_the_forms_of_ovn_trace() {
    let ovn = Ovn::start().await;
    let ip = |mac, to| {
        format!(
            "eth.dst == 0a:00:00:00:01:{mac} && ip4.src == 10.0.1.1 && ip4.dst == {to} && ip.ttl == 64"
        )
    };
    let (switched, flooded) = (ip("02", "10.0.1.2"), "eth.dst == ff:ff:ff:ff:ff:ff");
    let arp = format!(
        "{flooded} && arp.op == 1 && arp.sha == 0a:00:00:00:01:01 && arp.spa == 10.0.1.1 && arp.tpa == 10.0.1.2"
    );
    for (packet, lines) in [
        (&*switched, 1),
        (&ip("fe", "10.0.2.1"), 4),
        (&ip("99", "10.0.1.9"), 0),
        (flooded, 2),
        (&arp, 8),
    ] {
        let [mut expected, printed] = ovn.both("--minimal", packet).await;
        // OVN floods in the order of its tunnel keys.
        if packet == flooded {
            expected.sort();
        }
        assert_eq!((&printed, printed.len()), (&expected, lines), "{packet}");
    }
    let [expected, printed] = ovn.both("--all", &switched).await.map(shape);
    assert_eq!(printed, expected);
    for line in [
        "multicast(dp=\"a\", mcgroup=\"_MC_flood\")",
        "    egress(dp=\"a\", inport=\"a1\", outport=\"a3\")",
        "        egress(dp=\"a\", inport=\"a1\", outport=\"a3\") {",
    ] {
        for lines in ovn.both("--all", flooded).await {
            assert!(lines.iter().any(|it| it == line), "{line}: {lines:#?}");
        }
    }
    ovn.write("acl-add a to-lport 10 tcp.dst==80 allow-related -- acl-add a to-lport 1 ip drop")
        .await;
    for (state, port, arrives) in [
        ("new", 80, true),
        ("new", 81, false),
        ("est", 80, true),
        ("est", 81, false),
        ("est,rpl", 81, true),
        ("rel", 81, true),
        ("inv", 80, false),
    ] {
        let options = format!("--minimal --ct={state} --ct={state}");
        let lines = ovn
            .both(&options, &format!("{switched} && tcp.dst == {port}"))
            .await;
        assert_eq!(
            lines.map(|it| it.concat().contains("output(\"a2\");")),
            [arrives; 2],
            "{state} {port}"
        );
    }
}

/// Replaces each run of actions, and each run of stages, by one word at the same indentation.
fn shape(lines: Vec<String>) -> String {
    let mut shape = Vec::from_iter(lines.into_iter().map(|line| {
        let is_stage = line.get(2..7) == Some(". ls_")
            && line.contains(", priority ")
            && line.split_once(", uuid ").is_some_and(|it| it.1.len() == 8);
        match line.find(|it| it != ' ') {
            _ if is_stage => "    STEPS".to_owned(),
            Some(indent @ 1..)
                if line.ends_with(';') && !line[indent..].starts_with(['}', '/']) =>
            {
                " ".repeat(indent) + "STEPS"
            }
            _ => line,
        }
    }));
    shape.dedup();
    shape.join("\n")
}
