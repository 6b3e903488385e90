//! A northbound database in a file: acknowledged transactions survive `kill -9`, a full disk is
//! reported, and all rows exist after a restart.
//!
//! The results are compared with `ovsdb-tool`. The tests write only to a temporary folder, which
//! includes a small file system for the full disk.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use rand::RngExt as _;
use tokio_util::sync::CancellationToken;
use weft_ovsdb::{
    ConnectOptions, Connection, Datum, Error, Operation, OperationResult, Remote, Row,
};

const WEFT: &str = env!("CARGO_BIN_EXE_weft");

/// A folder for the files of one test.
struct Place(tempfile::TempDir);

impl Place {
    fn new() -> Place {
        Place(tempfile::tempdir().expect("a temporary folder"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("below the folder")).expect("made");
        fs::write(path, text).expect("written");
    }

    fn arguments(&self) -> [String; 4] {
        [
            "--listen".to_owned(),
            format!("punix:{}", self.path("nb.sock").display()),
            "--db".to_owned(),
            self.path("nb.db").display().to_string(),
        ]
    }

    fn remote(&self) -> Remote {
        Remote::Unix(self.path("nb.sock"))
    }

    /// A new connection, with a short timeout in case the server is killed.
    fn connect(&self) -> Connection {
        let options = ConnectOptions {
            backoff: (Duration::from_millis(10), Duration::from_millis(50)),
            request_timeout: DEADLINE,
            ..ConnectOptions::default()
        };
        Connection::connect(self.remote(), "OVN_Northbound", options)
    }

    fn nbctl(&self, arguments: &[&str]) -> String {
        let database = format!("--db=unix:{}", self.path("nb.sock").display());
        let output = Command::new("ovn-nbctl")
            .args([&database, "--timeout=10"])
            .args(arguments)
            .output()
            .expect("ovn-nbctl starts");
        assert!(
            output.status.success(),
            "ovn-nbctl {arguments:?}: {output:?}"
        );
        String::from_utf8(output.stdout).expect("text")
    }

    /// Starts weft and waits until it listens.
    fn start<S: AsRef<std::ffi::OsStr>>(&self, program: &str, arguments: &[S]) -> Weft {
        // A killed server leaves its socket behind.
        let _ = fs::remove_file(self.path("nb.sock"));
        let log = File::options()
            .append(true)
            .create(true)
            .open(self.path("log"));
        let child = Command::new(program)
            .args(arguments)
            .env_remove("WEFT_LOG")
            .stdout(Stdio::null())
            .stderr(log.expect("a log"))
            .spawn()
            .expect("it starts");
        let mut weft = Weft(child);
        let start = Instant::now();
        while !self.path("nb.sock").exists() {
            let ended = weft.0.try_wait().expect("a child");
            assert!(
                ended.is_none() && start.elapsed() < DEADLINE,
                "{ended:?}: {}",
                self.log()
            );
            std::thread::park_timeout(Duration::from_millis(5));
        }
        weft
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }
}

/// A process, which is killed when the test ends.
struct Weft(Child);

impl Weft {
    fn kill(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }

    fn end(mut self) {
        let pid = self.0.id().to_string();
        let sent = Command::new("kill").args(["-s", "TERM", &pid]).status();
        assert!(sent.expect("kill starts").success());
        let status = self.0.wait().expect("it ends");
        assert!(status.success(), "{status}");
    }
}

impl Drop for Weft {
    fn drop(&mut self) {
        self.kill();
    }
}

fn insert(name: &str, addresses: &str) -> Vec<Operation> {
    let row = Row::new()
        .with("name", name)
        .with("addresses", Datum::from(addresses));
    vec![Operation::Insert {
        table: "Address_Set".into(),
        uuid: None,
        row,
    }]
}

async fn names(connection: &Connection) -> BTreeSet<String> {
    let select = Operation::Select {
        table: "Address_Set".into(),
        conditions: vec![],
        columns: Some(vec!["name".into()]),
    };
    match connection
        .transact(vec![select])
        .await
        .expect("selects")
        .remove(0)
    {
        OperationResult::Rows(rows) => rows
            .into_iter()
            .filter_map(|(_, row)| Some(row.get("name")?.as_str()?.to_owned()))
            .collect(),
        other => panic!("{other:?}"),
    }
}

/// Sends transactions from several clients until all are sent or the server is killed. Returns the
/// acknowledged ones.
async fn send(
    place: &Place,
    todo: &[String],
    acknowledged: &Arc<AtomicUsize>,
    gone: &CancellationToken,
) -> Vec<String> {
    let next = Arc::new(AtomicUsize::new(0));
    let todo: Arc<[String]> = todo.into();
    let mut clients = tokio::task::JoinSet::new();
    for _ in 0..CLIENTS {
        let (todo, next, acknowledged) = (todo.clone(), next.clone(), acknowledged.clone());
        let gone = gone.clone();
        let connection = place.connect();
        clients.spawn(async move {
            let mut done = Vec::new();
            while let Some(name) = todo.get(next.fetch_add(1, Ordering::SeqCst)) {
                let answer = tokio::select! {
                    biased;
                    answer = connection.transact(insert(name, "10.0.0.1")) => answer,
                    // An unsent transaction would wait for the server to restart.
                    () = gone.cancelled() => return done,
                };
                match answer {
                    Ok(_) => done.push(name.clone()),
                    Err(Error::Transaction(error)) => panic!("{name}: {error}"),
                    Err(_) => return done,
                }
                acknowledged.fetch_add(1, Ordering::SeqCst);
            }
            done
        });
    }
    clients.join_all().await.into_iter().flatten().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_acknowledged_transaction_is_lost_when_the_server_is_killed() {
    let place = Place::new();
    let all: Vec<String> = (0..TRANSACTIONS)
        .map(|number| format!("set-{number}"))
        .collect();
    let mut acknowledged: BTreeSet<String> = BTreeSet::new();
    let mut kills = 0;
    loop {
        let mut server = place.start(WEFT, &[&["nb".to_owned()], &place.arguments()[..]].concat());
        let connection = place.connect();
        let there = names(&connection).await;
        let lost: Vec<_> = acknowledged.difference(&there).collect();
        assert!(
            lost.is_empty(),
            "after {kills} kills: {lost:?}\n{}",
            place.log()
        );
        // A transaction without an acknowledgement exists completely, or not at all.
        let todo: Vec<String> = all
            .iter()
            .filter(|name| !there.contains(*name))
            .cloned()
            .collect();
        if todo.is_empty() {
            break;
        }
        let (count, gone) = (Arc::new(AtomicUsize::new(0)), CancellationToken::new());
        let is_last = kills == KILLS;
        let kill_at = rand::rng().random_range(1..TRANSACTIONS / (KILLS + 1));
        let killer = tokio::task::spawn_blocking({
            let (count, gone) = (count.clone(), gone.clone());
            move || {
                while !is_last && count.load(Ordering::SeqCst) < kill_at {
                    std::thread::park_timeout(Duration::from_micros(200));
                }
                if !is_last {
                    server.kill();
                    gone.cancel();
                }
                server
            }
        });
        acknowledged.extend(send(&place, &todo, &count, &gone).await);
        drop(killer.await.expect("it ends"));
        if is_last {
            assert_eq!(acknowledged.union(&there).count(), TRANSACTIONS);
            continue;
        }
        kills += 1;
    }
    assert_eq!(kills, KILLS);
    let query =
        r#"["OVN_Northbound",{"op":"select","table":"Address_Set","columns":["name"],"where":[]}]"#;
    let found = Command::new("ovsdb-tool")
        .arg("query")
        .arg(place.path("nb.db"))
        .arg(query)
        .output()
        .expect("ovsdb-tool starts; install Open vSwitch (openvswitch-switch)");
    let found: serde_json::Value = serde_json::from_slice(&found.stdout).expect("rows");
    assert_eq!(
        found[0]["rows"].as_array().map(Vec::len),
        Some(TRANSACTIONS)
    );
}

#[tokio::test]
async fn with_a_full_disk_only_transactions_are_refused() {
    let place = Place::new();
    fs::create_dir(place.path("disk")).expect("made");
    let (disk, socket) = (place.path("disk"), place.path("nb.sock"));
    // A file system in a new mount namespace, which disappears with the process.
    let script = "mount -t tmpfs -o size=256k tmpfs \"$1\"; head -c 65536 /dev/zero > \"$1/ballast\"; \
        exec \"$0\" nb --listen \"punix:$2\" --db \"$1/nb.db\"";
    let (disk, socket) = (disk.display().to_string(), socket.display().to_string());
    let server = place.start(
        "unshare",
        &["--mount", "sh", "-euc", script, WEFT, &disk, &socket],
    );
    let inside = Path::new("/proc")
        .join(server.0.id().to_string())
        .join("root");
    let inside = inside.join(disk.trim_start_matches('/'));
    let connection = place.connect();
    let bulk = "a".repeat(5000);
    let mut kept = BTreeSet::new();
    let refused = loop {
        let name = format!("set-{}", kept.len());
        match connection.transact(insert(&name, &bulk)).await {
            Ok(_) => kept.insert(name),
            Err(error) => break error.to_string(),
        };
        assert!(kept.len() < 1000, "the disk does not fill up");
    };
    for part in [
        "I/O error",
        "nb.db",
        "No space left on device",
        "free space",
    ] {
        assert!(refused.contains(part), "no {part:?} in {refused:?}");
    }
    assert!(!kept.is_empty());
    assert_eq!(
        names(&connection).await,
        kept,
        "the server still answers, without the refused rows"
    );
    let error = connection
        .transact(insert("other", &bulk))
        .await
        .expect_err("still full");
    assert!(error.to_string().contains("No space left"), "{error}");
    fs::remove_file(inside.join("ballast")).expect("removed");
    connection
        .transact(insert("more", &bulk))
        .await
        .expect("the disk has space again");
    kept.insert("more".to_owned());
    // A server that starts with this file has the same rows.
    fs::copy(inside.join("nb.db"), place.path("nb.db")).expect("copied");
    server.end();
    let server = place.start(WEFT, &[&["nb".to_owned()], &place.arguments()[..]].concat());
    assert_eq!(names(&place.connect()).await, kept);
    server.end();
}

#[test]
fn after_a_restart_northd_rewrites_no_row_and_rows_of_users_still_exist() {
    let place = Place::new();
    let namespace = |name: &str| {
        format!(
            "apiVersion: v1\nkind: Namespace\nmetadata: {{name: {name}}}\n---\napiVersion: v1\nkind: Pod\nmetadata: \
             {{name: p, namespace: {name}}}\nspec: {{containers: [{{name: c, image: i}}]}}\n"
        )
    };
    place.write("manifests/one.yaml", &namespace("one"));
    let nowhere = place.path("nowhere.sock").display().to_string();
    let nodes =
        format!("nodes:\n  - {{name: n1, ovsdb: \"unix:{nowhere}\", encapIp: 192.0.2.1}}\n");
    place.write("nodes.yaml", &nodes);
    let [_, listen, _, file] = place.arguments();
    let path = |name: &str| place.path(name).display().to_string();
    let (manifests, nodes) = (path("manifests"), path("nodes.yaml"));
    let run = [
        "run",
        "--manifests",
        &manifests,
        "--nodes",
        &nodes,
        "--nb-listen",
        &listen,
        "--nb-db",
        &file,
    ];
    let await_port = |name: &str| {
        let start = Instant::now();
        while !place.nbctl(&["show"]).contains(name) {
            assert!(
                start.elapsed() < DEADLINE,
                "no port {name}: {}",
                place.log()
            );
        }
    };
    let server = place.start(WEFT, &run);
    await_port("one_p");
    place.nbctl(&["ls-add", "hand", "--", "lsp-add", "hand", "desk"]);
    place.nbctl(&[
        "lsp-add",
        "one",
        "guest",
        "--",
        "set",
        "Logical_Switch_Port",
        "one_p",
        "external_ids:mine=1",
    ]);
    let before = place.nbctl(&["list", "Logical_Switch_Port"]);
    server.end();

    let written = fs::metadata(place.path("nb.db")).expect("a file").len();
    let server = place.start(WEFT, &run);
    assert_eq!(place.nbctl(&["list", "Logical_Switch_Port"]), before);
    // When northd writes a new row, it has compared all existing ones.
    place.write("manifests/two.yaml", &namespace("two"));
    await_port("two_p");
    server.end();
    let mut file = File::open(place.path("nb.db")).expect("a file");
    file.seek(SeekFrom::Start(written)).expect("it only grew");
    let mut added = String::new();
    file.read_to_string(&mut added).expect("text");
    let uuid = |table: &str, name: &str| {
        let query = format!(
            r#"["OVN_Northbound",{{"op":"select","table":"{table}","columns":["_uuid"],"where":[["name","==","{name}"]]}}]"#
        );
        let found = Command::new("ovsdb-tool")
            .arg("query")
            .arg(place.path("nb.db"))
            .arg(query)
            .output();
        let found = found.expect("ovsdb-tool starts").stdout;
        let found: serde_json::Value = serde_json::from_slice(&found).expect("rows");
        found[0]["rows"][0]["_uuid"][1]
            .as_str()
            .unwrap_or_else(|| panic!("{name}: {found}"))
            .to_owned()
    };
    assert!(
        added.contains(&uuid("Logical_Switch_Port", "two_p")),
        "{added}"
    );
    for (table, name) in [
        ("Logical_Switch", "one"),
        ("Logical_Switch_Port", "one_p"),
        ("Logical_Switch", "hand"),
        ("Logical_Switch_Port", "guest"),
    ] {
        assert!(
            !added.contains(&uuid(table, name)),
            "{name} was written again: {added}"
        );
    }

    // Rows of a removed manifest are deleted, with ports that users added to them. Other rows of
    // users stay.
    fs::remove_file(place.path("manifests/one.yaml")).expect("removed");
    let server = place.start(WEFT, &run);
    let start = Instant::now();
    while place.nbctl(&["ls-list"]).contains("(one)") {
        assert!(start.elapsed() < DEADLINE, "{}", place.log());
    }
    assert_eq!(place.nbctl(&["lsp-list", "hand"]).lines().count(), 1);
    server.end();
}

#[test]
fn an_unusable_database_file_is_reported_in_one_line() {
    let place = Place::new();
    let arguments = [&["nb".to_owned()], &place.arguments()[..]].concat();
    let refused = || {
        let output = Command::new(WEFT)
            .args(&arguments)
            .args(["--log", "error"])
            .output()
            .expect("it starts");
        assert_eq!(output.status.code(), Some(1));
        let text = String::from_utf8(output.stderr).expect("text");
        assert_eq!(text.lines().count(), 1, "{text}");
        text
    };
    let server = place.start(WEFT, &arguments);
    let pid = server.0.id();
    assert!(refused().contains(&format!("is in use by process {pid}")));
    server.end();
    place.write("nb.db", "rows: []\n");
    assert!(refused().contains("nb.db: is not an OVSDB file: \"rows: []\" is not a record header"));
}

const TRANSACTIONS: usize = 10_000;
const KILLS: usize = 6;
const CLIENTS: usize = 24;
const DEADLINE: Duration = Duration::from_secs(60);

#[test]
fn a_file_of_ovn_passes_its_upgrade_scripts_and_its_listeners_are_reported() {
    let place = Place::new();
    let run = |program: &str, arguments: &[&str]| {
        let output = Command::new(program).args(arguments).output();
        let output = output.expect("it starts");
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    let schema = "/usr/share/ovn/ovn-nb.ovsschema";
    let file = place.path("nb.db").display().to_string();
    let rows = r#"["OVN_Northbound",
        {"op": "insert", "table": "Connection", "uuid-name": "c", "row": {"target": "ptcp:0:127.0.0.1"}},
        {"op": "insert", "table": "SSL", "uuid-name": "s", "row": {}},
        {"op": "insert", "table": "NB_Global", "row": {"connections": ["named-uuid", "c"], "ssl": ["named-uuid", "s"]}}]"#;
    run("ovsdb-tool", &["create", &file, schema]);
    run("ovsdb-tool", &["transact", &file, rows]);
    let arguments = [&["nb".to_owned()], &place.arguments()[..]].concat();
    let weft = place.start(WEFT, &arguments);
    let remote = place.remote().to_string();
    run(
        "ovsdb-client",
        &[
            "--timeout=60",
            "wait",
            &remote,
            "OVN_Northbound",
            "connected",
        ],
    );
    run("ovsdb-client", &["convert", &remote, schema]);
    place.write("served", &run("ovsdb-client", &["get-schema", &remote]));
    let served = place.path("served").display().to_string();
    assert_eq!(
        run("ovsdb-client", &["needs-conversion", &remote, &served]),
        "no\n"
    );
    weft.end();
    assert_eq!(
        run("ovsdb-tool", &["needs-conversion", &file, &served]),
        "no\n"
    );
    for remedy in ["--listen=ptcp:0:127.0.0.1", "--private-key"] {
        assert!(place.log().contains(remedy), "{}", place.log());
    }
}
