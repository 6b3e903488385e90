//! Compares the read-only commands with the real `ovn-nbctl` on one database.
//!
//! `rows.txt` fills the database, and `commands.txt` has the command lines to compare.

mod completion;
mod trace;

use std::process::{Output, Stdio};

use tokio::process::Command;
use tokio_util::sync::CancellationToken;
use weft_ovsdb::{Passive, Server};

const WEFT: &str = env!("CARGO_BIN_EXE_weft");

struct Database {
    folder: tempfile::TempDir,
    remote: String,
}

impl Database {
    async fn start() -> Database {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("nb.sock");
        let remote = format!("unix:{}", socket.display());
        let server = Server::new(vec![weft_ovsdb::Database::new(
            weft_schema::nb::database_schema(),
        )]);
        server
            .listen(Passive::Unix(socket), CancellationToken::new())
            .await
            .unwrap();
        let database = Database { folder, remote };
        for line in include_str!("rows.txt").lines() {
            database.print("ovn-nbctl", line).await;
        }
        database
    }

    async fn run(&self, program: &str, line: &str) -> Output {
        let mut command = Command::new(program);
        command
            .args(["--timeout=60", "--db", &self.remote])
            .args(shlex::split(line).unwrap());
        command.stdin(Stdio::null()).output().await.expect(program)
    }

    async fn print(&self, program: &str, line: &str) -> String {
        let output = self.run(program, line).await;
        assert!(output.status.success(), "{program} {line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

#[tokio::test]
async fn every_command_prints_the_same_as_ovn_nbctl() {
    let database = Database::start().await;
    let mut lines: Vec<String> = include_str!("commands.txt")
        .lines()
        .map(str::to_owned)
        .collect();
    let uuid = database
        .print("ovn-nbctl", "get DHCP_Options b1 _uuid")
        .await;
    lines.push(format!("dhcp-options-get-options {uuid}"));
    lines.push(format!("get DHCP_Options {uuid:.8} cidr"));
    let uuid = database
        .print("ovn-nbctl", "get Logical_Switch blue _uuid")
        .await;
    lines.push(format!("lsp-list {uuid}"));
    for sign in "= != < > <= >= {=} {!=} {<} {>} {<=} {>=} {in} {not-in}".split(' ') {
        let finds = [
            "tag?5",
            "options:a?1",
            "options?{a=2}",
            "addresses?[unknown,router]",
        ]
        .map(|condition| {
            format!(
                "--columns=name find Logical_Switch_Port {}",
                condition.replace('?', sign)
            )
        });
        lines.push(format!("--format=csv {}", finds.join(" -- ")));
    }
    let mut differences = String::new();
    for line in lines {
        let expected = database.print("ovn-nbctl", &line).await;
        let printed = database.print(WEFT, &line).await;
        if printed != expected || expected.is_empty() {
            differences += &format!("== ovn-nbctl {line}\n{expected}== weft\n{printed}");
        }
    }
    assert!(differences.is_empty(), "{differences}");
}

#[tokio::test]
async fn a_line_that_ovn_nbctl_refuses_fails_with_the_reason() {
    let database = Database::start().await;
    for (line, reason) in [
        ("ls-list -- lsp-list bleu", "did you mean \"blue\"?"),
        ("lsp-list twin", "more than one switch"),
        ("acl-list red", "--type=switch"),
        ("list Logical", "ambiguous"),
        ("list Adress_Set", "did you mean \"Address_Set\"?"),
        ("list Logical_Switch twin", "more than one row"),
        ("--columns=, list Meter", "no column"),
        ("get Meter slwo name", "did you mean \"slow\"?"),
        ("get Meter slow name:x", "has no keys"),
        ("get Meter slow external_ids:x", "--if-exists"),
        ("find Meter name", "write a column"),
        ("find Meter name=a:b", "double quotes"),
        ("find Meter 'name=\"a'", "quoted string"),
        ("find ACL priority=high", "no integer"),
        ("find ACL action=pass-on", "pass-on"),
    ] {
        assert_eq!(
            database.run("ovn-nbctl", line).await.status.code(),
            Some(1),
            "{line}"
        );
        let output = database.run(WEFT, line).await;
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            error.contains(reason) && output.stdout.is_empty(),
            "{line}: {output:?}"
        );
        assert_eq!(output.status.code(), Some(1), "{line}");
    }
}

/// The installed tool may be too old for these commands.
#[tokio::test]
async fn commands_of_later_versions_print_their_rows() {
    let database = Database::start().await;
    let port = database
        .print(WEFT, "get Logical_Switch_Port b1 _uuid")
        .await;
    let port = ["uuid", port.trim()];
    let [function, group] = [1, 2].map(uuid::Uuid::from_u128);
    let rows = serde_json::json!(["OVN_Northbound",
        {"op": "insert", "table": "Network_Function", "uuid": function,
         "row": {"name": "f", "id": 3, "inport": port, "outport": port}},
        {"op": "insert", "table": "Network_Function_Group", "uuid": group, "row": {"name": "g", "id": 1, "mode": "inline"}},
        {"op": "insert", "table": "Logical_Switch_Port_Health_Check", "uuid-name": "h",
         "row": {"protocol": "tcp", "src_ip": "10.0.0.9", "port": 80, "address": "10.0.0.1"}},
        {"op": "update", "table": "Logical_Switch_Port", "where": [], "row": {"health_checks": ["named-uuid", "h"]}},
    ]);
    let written = Command::new("ovsdb-client")
        .args(["transact", &database.remote, &rows.to_string()])
        .output()
        .await;
    for (line, end) in [
        ("pg-get-ports -- group", "b1 b2\n"),
        ("--all acl-list blue", "meter=\"slow\") [group]\n"),
        ("nf-list", &format!("{function} (f) id:3 in:b1 out:b1\n")),
        ("nfg-list", &format!("{group} (g)\n")),
        (
            "lsp-hc-list b1",
            "  Port          :  80\n  Address       :  10.0.0.1\n",
        ),
    ] {
        let printed = database.print(WEFT, line).await;
        assert!(
            printed.ends_with(end),
            "{line}: {printed} after {written:?}"
        );
    }
}

#[tokio::test]
async fn wait_until_returns_after_the_change() {
    let database = Database::start().await;
    let line = "wait-until Logical_Switch_Port b3 up=true -- lsp-get-up b3";
    let change = async {
        let early = database.run(WEFT, &format!("--timeout=1 {line}")).await;
        assert!(
            String::from_utf8_lossy(&early.stderr).contains("--timeout of 1 s"),
            "{early:?}"
        );
        database
            .print("ovn-nbctl", "set Logical_Switch_Port b3 up=true")
            .await;
    };
    assert_eq!(tokio::join!(database.print(WEFT, line), change).0, "up\n");
}

#[tokio::test]
async fn control_characters_are_escaped_and_json_stays_valid() {
    let database = Database::start().await;
    let name = "a\n\u{1b}[2J\u{9b}\u{202e}";
    database
        .print("ovn-nbctl", &format!("lr-add '{name}'"))
        .await;
    let json = format!("--format=json --columns=name list Logical_Router '{name}'");
    for line in ["lr-list", "--bare list Logical_Router", &json] {
        let printed = database.print(WEFT, line).await;
        assert!(
            printed.contains("a\\n\\u") && printed.is_ascii(),
            "{printed:?}"
        );
    }
    let json: serde_json::Value = serde_json::from_str(&database.print(WEFT, &json).await).unwrap();
    assert_eq!(json["data"][0][0], name);
}
