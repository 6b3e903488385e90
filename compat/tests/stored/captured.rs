//! Opens what the programs of later commits have written. Each commit has a folder:
//!
//! | file | source |
//! | --- | --- |
//! | `cluster.json` | the API server of `make e2e-upgrade` before the upgrade: objects by path, without the fields that only Kubernetes uses. No other cluster has had these CAs |
//! | `conf.db` | `ovsdb-client backup` on its node [`NODE`] |
//! | `10-weft.conflist` | the CNI configuration of that node |
//! | `weft-bundle.tar.gz` | `kubectl weft bundle --node NODE` |
//! | `connections.json` | `kubectl weft connections --pods --json`, which c228228 lacks |
//! | `northbound.db` | `weft run --nb-db` with the commit's examples |
//!
//! Must not: change the files. Clusters contain them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use k8s_openapi::ByteString;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use weft_controller::chassis::{Chassis, Configuration, Effect, Event};
use weft_inspect::document::Layout;
use weft_inspect::internal::connections::Connections;
use weft_inspect::{Answer, Query, Snapshot, snapshot};
use weft_northd::index::{self, NbRow, Object};
use weft_operator::internal::{in_force, unknown_keys};
use weft_operator::{Acknowledged, Candidate, Standing, Trust};
use weft_ovsdb::{DatabaseSchema, Row, RowChange, Stored};
use weft_schema::internal::settings::PodBlocks;
use weft_schema::nb;

use super::api_server::ApiServer;
use super::{LEASES, NAMESPACE};

const COMMITS: [&str; 2] = ["c228228", "7a71c02e"];
const NODE: &str = "weft-e2e-worker2";
const CONFIG_MAP: &str = "/api/v1/namespaces/weft-system/configmaps/weft";
const SECRET: &str = "/api/v1/namespaces/weft-authorities/secrets/weft-authorities";

#[test]
fn every_saved_setting_is_known_and_the_layout_of_addresses_stays() {
    for (commit, blocks) in COMMITS
        .into_iter()
        .zip([PodBlocks::OfNamespace, PodBlocks::OfNode])
    {
        let map = cluster(commit).get(CONFIG_MAP);
        let saved = parse(annotation(&map, "weft.dev/in-force"));
        assert_eq!(unknown_keys(&typed(&saved)), None, "{commit}");
        let (configuration, features) = in_force(&typed(&map), BTreeMap::new()).expect(commit);
        assert_eq!(features.pod_blocks, blocks, "{commit}");
        assert_eq!(configuration.datapath, saved["datapath"], "{commit}");
        for (key, networks) in [
            ("clusterCIDRs", configuration.cluster_cidrs),
            ("serviceCIDRs", configuration.service_cidrs),
            ("loadBalancerPools", configuration.load_balancer_pools),
        ] {
            let networks = Vec::from_iter(networks.iter().map(ToString::to_string));
            assert_eq!(networks.join(","), saved[key], "{commit}");
        }
    }
}

#[test]
fn pods_hosts_and_services_keep_their_addresses_and_annotations() {
    for commit in COMMITS {
        let map = cluster(commit).get(CONFIG_MAP);
        let (configuration, features) = in_force(&typed(&map), BTreeMap::new()).expect(commit);
        let mut config = weft_replica::internal::index_config(&configuration).expect(commit);
        config.records = index::Records::Annotations;
        let mut index = weft_northd::internal::index_with(config, features).expect(commit);
        let objects: BTreeMap<String, Value> = typed(&parse(&read(commit, "cluster.json")));
        let mut expected = Vec::new();
        for object in objects.values() {
            let name = text(&object["metadata"]["name"]);
            index.apply(match text(&object["kind"]) {
                "Namespace" => Object::Namespace(typed(object)),
                "NetworkPolicy" => Object::NetworkPolicy(typed(object)),
                "Service" => Object::Service(typed(object)),
                "Node" => {
                    let address = annotation(object, "weft.dev/host-address");
                    expected.push((weft_schema::service::host_port(name), address));
                    Object::Node(typed(object))
                }
                "Pod" => {
                    let port = format!("{}_{name}", text(&object["metadata"]["namespace"]));
                    expected.extend(addresses(object).map(|address| (port.clone(), address)));
                    typed::<k8s_openapi::api::core::v1::Pod>(object).into()
                }
                _ => continue,
            });
        }
        let translation = index.translate();
        assert_eq!(translation.reported, [], "{commit}");
        assert_eq!(translation.notes, [], "{commit}: nothing is written again");
        assert!(expected.len() > 12, "{commit}: {expected:?}");
        for (port, address) in expected {
            let row = index.rows().values().find(|row| row.name() == port);
            let Some(NbRow::LogicalSwitchPort(row)) = row else {
                panic!("{commit}: {port} has no port: {row:?}")
            };
            let mut own = row.addresses.iter().flat_map(|text| text.split(' '));
            assert!(own.any(|it| it == address), "{commit}: {row:?}");
        }
    }
}

#[tokio::test]
async fn the_authorities_stay_in_use() {
    for commit in COMMITS {
        let cluster = cluster(commit);
        let secret = cluster.get(SECRET);
        let trust = Trust::open(&cluster.client(), NAMESPACE, "").await;
        let folder = tempfile::tempdir().expect("a temporary folder");
        let files = trust.expect(commit).write_controller(folder.path());
        let trusted = fs::read(files.expect(commit).ca_certificate).expect("a file");
        assert_eq!(
            ByteString(trusted),
            typed(&secret["data"]["nodes-ca.pem"]),
            "{commit}"
        );
        assert_eq!(cluster.get(SECRET), secret, "{commit}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_follows_their_leader_and_then_shares_the_nodes_with_their_replicas() {
    for commit in COMMITS {
        let cluster = cluster(commit);
        let lease = format!("{LEASES}/weft");
        let leader = cluster.get(&lease);
        let replicas = annotation(&leader, "weft.dev/replicas").split(',');
        let mut expected = Standing {
            leads: false,
            term: term(commit),
            replicas: replicas.map(str::to_owned).collect(),
        };
        assert_eq!(expected.replicas.len(), 2, "{commit}");
        let candidate = Candidate::new(&cluster.client(), NAMESPACE, "weft-new".to_owned());
        let (_is_ready, ready) = watch::channel(true);
        let (sender, mut standing) = watch::channel(Standing::default());
        let (_own, own) = watch::channel(0);
        let theirs = watch::channel(0).0;
        let part = candidate.take_part(
            ready,
            sender,
            Acknowledged { own, theirs },
            CancellationToken::new(),
        );
        let observed = async {
            let follows = standing.wait_for(|standing| standing.term > 0).await;
            assert_eq!(*follows.expect("it takes part"), expected, "{commit}");
            cluster.change(&lease, |it| it["spec"]["holderIdentity"] = json!(""));
            expected.leads = true;
            expected.term += 1;
            expected.replicas.insert("weft-new".to_owned());
            let leads = standing.wait_for(|standing| standing.leads).await;
            assert_eq!(*leads.expect("it takes part"), expected, "{commit}");
        };
        tokio::select! {
            ended = part => panic!("{ended:?}"),
            () = observed => {}
        }
    }
}

#[test]
fn a_node_is_taken_over_and_the_plugin_reads_the_addresses_of_its_pods() {
    for commit in COMMITS {
        let file = read(commit, "conf.db");
        let schema = DatabaseSchema::parse(file.lines().nth(1).expect("a schema"));
        let rows = rows_of(&file, schema.expect(commit));
        let (cluster, mut ports) = (cluster(commit), BTreeSet::new());
        let content = parse(file.lines().nth(3).expect("rows"));
        for interface in content["Interface"].as_object().expect("rows").values() {
            let pairs: Option<Vec<(String, String)>> = typed(&interface["external_ids"][1]);
            let ids = BTreeMap::from_iter(pairs.unwrap_or_default());
            let Some(name) = ids.get("iface-id").and_then(|it| it.strip_prefix("shop_")) else {
                continue;
            };
            let answer = weft_cni::Answer::read("eth0", &ids)
                .expect(commit)
                .expect(name);
            let found = Vec::from_iter(answer.addresses.iter().map(|it| it.addr().to_string()));
            let pod = cluster.get(&format!("/api/v1/namespaces/shop/pods/{name}"));
            assert_eq!(found, Vec::from_iter(addresses(&pod)), "{commit}");
            ports.insert(format!("shop_{name}"));
        }
        assert_eq!(ports.len(), 2, "{commit}");

        let mut configuration = Configuration::new(None, None);
        configuration.term = Some(term(commit) + 1);
        let mut chassis = Chassis::new(configuration);
        chassis.handle(Event::Believed(true), Instant::now());
        let rows = Event::Database(weft_ovsdb::Event::Snapshot(rows));
        let effects = chassis.handle(rows, Instant::now());
        assert!(
            effects.iter().any(|it| matches!(it, Effect::Transact(_))),
            "{effects:#?}"
        );
        for effect in &effects {
            assert!(
                !matches!(effect, Effect::Complain(_)),
                "{commit}: {effect:?}"
            );
            if let Effect::Facts(facts) = effect {
                assert_eq!(facts.system_id.as_deref(), Some(NODE));
                for claim in facts.claims.values().filter(|it| it.is_installed) {
                    ports.remove(&*claim.iface_id);
                }
            }
        }
        assert!(ports.is_empty(), "{commit}: {ports:?} in {effects:#?}");
    }
}

#[test]
fn the_database_file_keeps_every_value_of_every_row() {
    for commit in COMMITS {
        let file = read(commit, "northbound.db");
        let schema = nb::database_schema();
        let rows = rows_of(&file, schema.clone());
        // A header precedes each record. The first record is the schema, and the others are
        // transactions, none of which changes a value of an earlier one.
        let mut written = BTreeSet::new();
        for record in file.lines().skip(3).step_by(2).map(parse) {
            let tables = record.as_object().expect("tables").iter();
            for (table, content) in tables.filter(|(name, _)| !name.starts_with('_')) {
                for (uuid, columns) in content.as_object().expect("rows") {
                    let found = rows.iter().find(|it| it.uuid.to_string() == *uuid);
                    let found = found.and_then(|it| it.row.as_ref()).expect(uuid);
                    let row = Row::from_json(columns, schema.table(table).expect(table));
                    for (column, value) in row.expect(uuid).iter() {
                        assert_eq!(found.get(column), Some(value), "{commit}: {table} {uuid}");
                    }
                    written.insert(uuid.clone());
                }
            }
        }
        assert!(written.len() > 20, "{commit}: {written:?}");
        assert_eq!(rows.len(), written.len(), "{commit}");
    }
}

/// The plugin reads its environment and standard input, so this test starts itself as the plugin.
#[test]
fn the_plugin_accepts_its_configuration_and_reads_each_of_its_keys() {
    if std::env::var_os("CNI_COMMAND").is_some() {
        let _ = weft_cni::main_from([std::ffi::OsString::from("weft-cni")]);
        return;
    }
    let folder = tempfile::tempdir().expect("a temporary folder");
    let answer = |configuration: &Value| {
        let input = folder.path().join("input");
        fs::write(&input, configuration.to_string()).expect("a file");
        let mut plugin = Command::new(std::env::current_exe().expect("this program"));
        plugin.arg("the_plugin_accepts_its_configuration");
        plugin.env("CNI_COMMAND", "STATUS");
        let output = plugin
            .stdin(File::open(input).expect("a file"))
            .output()
            .expect("an answer");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    for commit in COMMITS {
        let list = parse(&read(commit, "10-weft.conflist"));
        let mut own = list["plugins"][0].clone();
        // A runtime adds the first two keys. The others keep the plugin from this machine's files.
        own["cniVersion"] = list["cniVersion"].clone();
        own["name"] = list["name"].clone();
        own["ovsdb"] = json!(folder.path().join("absent.sock"));
        own["logFile"] = json!("");
        let said = answer(&own);
        assert!(!said.contains("is not supported"), "{commit}: {said}");
        // STATUS, which changes nothing, exists since this version.
        own["cniVersion"] = json!("1.1.0");
        let said = answer(&own);
        assert!(said.contains("absent.sock"), "{commit}: {said}");
        let keys = own.as_object().expect("keys").keys();
        // Only the runtime reads these two.
        for key in keys.filter(|it| !["type", "capabilities"].contains(&it.as_str())) {
            let mut invalid = own.clone();
            invalid[key] = json!(false);
            let said = answer(&invalid);
            assert!(said.contains("invalid type"), "{commit}: {key}: {said}");
        }
    }
}

#[test]
fn saved_connections_keep_every_field() {
    let saved = parse(&read("7a71c02e", "connections.json"));
    let record: Connections = typed(&saved);
    assert!(record.connections.len() > 5);
    for key in ["connections", "coverage"] {
        assert_contains(&json!(record)[key], &saved[key]);
    }
}

/// No command opens a bundle. But its facts are those that replicas of its commit send to commands.
#[test]
fn the_facts_of_a_bundle_keep_every_field() {
    fn check<T: DeserializeOwned + Serialize>(commit: &str, name: &str) {
        let facts = &parse(&in_bundle(commit, &format!("{name}.json")))[name];
        assert!(
            facts.get(NODE).or(facts.get(0)).is_some(),
            "{commit}: {facts}"
        );
        assert_contains(&json!(typed::<T>(facts)), facts);
    }
    for commit in COMMITS {
        check::<BTreeMap<String, snapshot::Node>>(commit, "nodes");
        check::<Vec<snapshot::Change>>(commit, "changes");
    }
}

#[test]
fn the_facts_of_a_bundle_print_the_text_beside_them() {
    let changes = Query::Changes(usize::MAX, String::new());
    for (name, query) in [("nodes", Query::Nodes), ("changes", changes)] {
        let [facts, text] =
            ["json", "txt"].map(|it| in_bundle("7a71c02e", &format!("{name}.{it}")));
        let stored: Snapshot = typed(&json!({"is_ready": true, name: parse(&facts)[name]}));
        let now_ms = stored.changes.first().map_or(0, |it| it.at_ms);
        let answer = Answer::new(&query, &stored, now_ms);
        assert_eq!(answer.text(Layout::default()), text);
    }
}

/// Returns a file of a commit's bundle.
fn in_bundle(commit: &str, file: &str) -> String {
    let mut tar = Command::new("tar");
    tar.arg("-xzOf").arg(path(commit, "weft-bundle.tar.gz"));
    let output = tar.arg(format!("weft-bundle/{file}")).output();
    String::from_utf8_lossy(&output.expect("tar").stdout).into_owned()
}

/// Asserts that two values are equal, except for further keys in the objects of `new`.
fn assert_contains(new: &Value, old: &Value) {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            for (key, old) in old {
                assert_contains(new.get(key).expect(key), old);
            }
        }
        (Value::Array(new), Value::Array(old)) if new.len() == old.len() => {
            for (new, old) in new.iter().zip(old) {
                assert_contains(new, old);
            }
        }
        _ => assert_eq!(new, old),
    }
}

/// Opens a database file with this content, and returns its rows.
fn rows_of(content: &str, schema: DatabaseSchema) -> Vec<RowChange> {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("copy.db");
    fs::write(&file, content).expect("a copy");
    let stored = Stored::open(&file, schema).expect("a database");
    let mut rows = Vec::new();
    for table in stored.database().schema().tables.keys() {
        rows.extend(stored.database().rows(table).map(|(uuid, row)| RowChange {
            table: table.clone(),
            uuid,
            row: Some(row.clone()),
        }));
    }
    rows
}

/// Returns the addresses that the kubelet has seen in a pod.
fn addresses(pod: &Value) -> impl Iterator<Item = &str> {
    let all = pod["status"]["podIPs"].as_array().expect("addresses");
    all.iter().map(|it| text(&it["ip"]))
}

fn term(commit: &str) -> u64 {
    let leader = cluster(commit).get(&format!("{LEASES}/weft"));
    annotation(&leader, "weft.dev/term")
        .parse()
        .expect("a number")
}

fn cluster(commit: &str) -> ApiServer {
    ApiServer::with(&read(commit, "cluster.json"))
}

fn annotation<'a>(object: &'a Value, key: &str) -> &'a str {
    object["metadata"]["annotations"][key].as_str().expect(key)
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

fn typed<T: DeserializeOwned>(value: &Value) -> T {
    serde_json::from_value(value.clone()).expect("a value of this type")
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

fn read(commit: &str, name: &str) -> String {
    fs::read_to_string(path(commit, name)).expect(name)
}

fn path(commit: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/stored/{commit}/{name}"))
}
