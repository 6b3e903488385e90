//! Opens what the first release (commit e269841) has stored in a cluster, on nodes and on disk.
//! `docs/reference/formats.md` lists all formats, and [`captured`] opens those of later commits.
//!
//! | file | content |
//! | --- | --- |
//! | `cluster.json` | objects of the API server by path. The CAs are being replaced, node `n1` is down, and the ConfigMap has an invalid value |
//! | `northbound.db` | the database file, with the port of a pod |
//!
//! `record.json` has the ConfigMaps in which two replicas of a later version store connections.
//! `http.json` has one with requests, and the ConfigMap of the HTTP rules.
//! `policy-only.json` has a pod of another network.
//!
//! Must not: change the files. Clusters contain them.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{Namespace, Node, Pod};
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use weft_controller::chassis::{Chassis, Configuration as ChassisConfiguration, Effect, Event};
use weft_northd::index::{self, Index, NbRow, Object};
use weft_northd::internal::index_with;
use weft_operator::{Acknowledged, Candidate, Configuration, Settings, Standing, Trust, run_setup};
use weft_ovsdb::{Datum, Row, RowChange, Stored};
use weft_requests::internal::{Field, Rules, Table, normalise};
use weft_schema::internal::settings::Features;
use weft_schema::{nb, service};

use api_server::ApiServer;

mod api_server;
mod captured;

const NAMESPACE: &str = "weft-system";
const SECRET: &str = "/api/v1/namespaces/weft-system/secrets/weft-authorities";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/weft-system/leases";

fn cluster() -> ApiServer {
    ApiServer::with(include_str!("stored/cluster.json"))
}

fn object<T: DeserializeOwned>(path: &str) -> T {
    serde_json::from_value(cluster().get(path)).expect("an object of this kind")
}

#[tokio::test]
async fn the_stored_record_keeps_its_lines_and_its_start() {
    let client = ApiServer::with(include_str!("stored/record.json")).client();
    let record = weft_replica::internal::stored_connections(client, NAMESPACE).await;
    let record = record.expect("a record");
    let mut lines = record.connections.iter();
    let burst = lines.find(|it| it.from.name == "web" && it.port == Some(8080));
    assert_eq!(burst.map(|it| (&*it.to.name, it.count)), Some(("db", 403)));
    assert_eq!(record.coverage.since_ms, Some(1_798_747_285_436));
    assert!(record.coverage.all_gaps().is_empty());
}

#[tokio::test]
async fn the_stored_record_keeps_its_requests() {
    let client = ApiServer::with(include_str!("stored/http.json")).client();
    let record = weft_replica::internal::stored_connections(client, NAMESPACE).await;
    let record = record.expect("a record");
    let mut pairs = record.requests.iter();
    let pair = pairs.find(|it| it.from.name == "far" && it.port == 8080);
    let pair = serde_json::to_value(pair.expect("a pair")).expect("JSON");
    let lines = pair["ingress"].as_array().expect("lines");
    let count = |path: &str, status: u16| -> u64 {
        let lines = lines.iter().filter(|it| it["path"] == path);
        let lines = lines.filter(|it| it["method"] == "GET" && it["status"] == status);
        lines.filter_map(|it| it["count"].as_u64()).sum()
    };
    assert_eq!((count("/allowed", 200), count("/denied", 403)), (7, 5));
}

#[test]
fn the_stored_http_rules_keep_their_verdicts() {
    let map = ApiServer::with(include_str!("stored/http.json"))
        .get("/api/v1/namespaces/weft-system/configmaps/weft-http-rules");
    let text = map["data"]["rules.json"].as_str().expect("a document");
    let rules = Rules::from_json(text).expect("rules");
    let (table, problems) = Table::compile(&rules, &Table::default());
    assert!(problems.is_empty(), "{problems:?}");
    let (ingress, egress) = (3_157_423_900, 3_276_684_480);
    for (ticket, method, path, is_allowed) in [
        (ingress, "GET", "/allowed", true),
        (ingress, "PUT", "/allowed", false),
        (ingress, "PUT", "/egress", false),
        (egress, "PUT", "/egress", true),
    ] {
        let (name, value) = ("Host", b"http");
        let request = normalise(method, path, vec![Field { name, value }]).expect("a request");
        let verdict = table.allows(ticket, &request);
        assert_eq!(verdict, Some(is_allowed), "{ticket} {method} {path}");
    }
}

#[test]
fn pods_and_hosts_keep_their_addresses() {
    let config = index::Config {
        cluster_cidrs: vec!["10.244.0.0/16".parse().expect("a network")],
        hosts: Some(index::HostConfig::default()),
        records: index::Records::Annotations,
        ..index::Config::default()
    };
    let mut index = Index::new(config).expect("a valid configuration");
    let shop: Namespace =
        serde_json::from_value(json!({"metadata": {"name": "shop"}})).expect("a Namespace");
    index.apply(Object::Namespace(Box::new(shop)));
    index.apply(Object::Node(Box::new(object::<Node>("/api/v1/nodes/n1"))));
    index.apply(object::<Pod>("/api/v1/namespaces/shop/pods/web-0").into());
    let translation = index.translate();
    assert_eq!(translation.reported, []);
    let host = service::host_port("n1");
    for (port, address) in [("shop_web-0", "10.244.1.9"), (&*host, "100.64.7.7")] {
        let row = index.rows().values().find(|row| row.name() == port);
        let Some(NbRow::LogicalSwitchPort(row)) = row else {
            panic!("{port} has no port: {row:?}")
        };
        let mut addresses = row.addresses.iter().flat_map(|text| text.split(' '));
        assert!(addresses.any(|it| it == address), "{port}: {row:?}");
    }
}

#[test]
fn a_pod_of_another_network_keeps_its_reported_addresses() {
    let mut features = Features::of_new_cluster();
    features.is_policy_only = true;
    let config = index::Config {
        records: index::Records::Annotations,
        ..index::Config::default()
    };
    let mut index = index_with(config, features).expect("a valid configuration");
    let cluster = ApiServer::with(include_str!("stored/policy-only.json"));
    let shop = serde_json::from_value(json!({"metadata": {"name": "shop"}}));
    index.apply(Object::Namespace(shop.expect("a Namespace")));
    let pod = serde_json::from_value::<Pod>(cluster.get("/api/v1/namespaces/shop/pods/web-0"));
    index.apply(pod.expect("a Pod").into());
    assert_eq!(index.translate().reported, []);
    let row = index.rows().values().find(|row| row.name() == "shop_web-0");
    let Some(NbRow::LogicalSwitchPort(row)) = row else {
        panic!("the pod has no port: {row:?}")
    };
    let expected = ["0e:58:0a:f4:01:09 10.244.1.9 fd00:244:0:1::9"];
    assert!(row.port_security.iter().eq(expected), "{row:?}");
}

#[tokio::test]
async fn the_saved_configuration_stays_in_force() {
    let settings = Settings::new(&cluster().client(), NAMESPACE, |_| Ok(()));
    let configuration = settings.read().await;
    let expected = Configuration {
        cluster_cidrs: vec!["10.244.0.0/16".parse().expect("a network")],
        service_cidrs: vec!["10.96.0.0/16".parse().expect("a network")],
        join_cidrs: vec!["100.64.0.0/16".parse().expect("a network")],
        mtu: Some(1400),
        datapath: "auto".to_owned(),
        ..Configuration::default()
    };
    assert_eq!(configuration, expected);
}

/// The Secret has no deadline, because the first release knew none.
#[tokio::test(start_paused = true)]
async fn a_change_of_the_authorities_ends_although_a_node_is_down() {
    let cluster = cluster();
    let trust = Trust::open(&cluster.client(), NAMESPACE, "2025-01").await;
    let trust = trust.expect("the CAs can be used");
    let folder = tempfile::tempdir().expect("a temporary folder");
    let files = trust.write_controller(folder.path()).expect("files");
    let trusted = std::fs::read_to_string(files.ca_certificate).expect("CA certificates");
    assert_eq!(trusted.matches("BEGIN CERTIFICATE").count(), 2);

    let until = "/metadata/annotations/weft.dev~1old-trusted-until";
    let configuration = Configuration::default();
    let cancel = CancellationToken::new();
    let namespace = NAMESPACE.to_owned();
    let setup = run_setup(cluster.client(), namespace, &trust, configuration, cancel);
    let user = async {
        cluster
            .until(|objects| objects[SECRET].pointer(until).is_some())
            .await;
        cluster.change(SECRET, |secret| {
            *secret.pointer_mut(until).expect("an annotation") = json!("now");
        });
    };
    let both = async { tokio::join!(setup, user) };
    let ended = tokio::time::timeout(Duration::from_secs(3600), both).await;
    ended.expect("the change ends soon after the user has ended it");
    let secret = cluster.get(SECRET);
    let keys = secret["data"].as_object().expect("data").keys();
    let expected = [
        "controllers-ca.key",
        "controllers-ca.pem",
        "nodes-ca.key",
        "nodes-ca.pem",
    ];
    assert!(keys.eq(expected), "{secret}");
    assert_eq!(secret.pointer(until), None, "the next change has its own");
}

#[tokio::test(start_paused = true)]
async fn a_replica_follows_a_leader_of_the_first_release_and_then_leads_those_of_its_own_format() {
    let cluster = cluster();
    let mut other = cluster.get(&format!("{LEASES}/weft-replica-weft-b"));
    other["metadata"]["name"] = json!("weft-replica-weft-d");
    other["metadata"]["annotations"]["weft.dev/format"] =
        json!(weft_schema::keys::FORMAT_NUMBER.to_string());
    cluster.put(&format!("{LEASES}/weft-replica-weft-d"), other);

    let candidate = Candidate::new(&cluster.client(), NAMESPACE, "weft-c".to_owned());
    let (_is_ready, ready) = watch::channel(true);
    let (sender, mut standing) = watch::channel(Standing::default());
    let (_own, own) = watch::channel(0);
    let acknowledged = Acknowledged {
        own,
        theirs: watch::channel(0).0,
    };
    let part = candidate.take_part(ready, sender, acknowledged, CancellationToken::new());
    let names = |names: &[&str]| -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    };
    let observed = async {
        let follows = standing.wait_for(|standing| standing.term > 0).await;
        let expected = Standing {
            leads: false,
            term: 1_738_324_807,
            replicas: names(&["weft-a", "weft-b"]),
        };
        assert_eq!(*follows.expect("it takes part"), expected);
        cluster.change(&format!("{LEASES}/weft"), |leader| {
            leader["spec"]["holderIdentity"] = json!("");
        });
        let leads = standing.wait_for(|standing| standing.leads).await;
        let expected = Standing {
            leads: true,
            term: 1_738_324_808,
            replicas: names(&["weft-c", "weft-d"]),
        };
        assert_eq!(*leads.expect("it takes part"), expected);
    };
    tokio::select! {
        ended = part => panic!("{ended:?}"),
        () = observed => {}
    }
}

#[test]
fn a_node_without_a_format_number_is_taken_over() {
    let mut configuration = ChassisConfiguration::new(None, None);
    configuration.term = Some(1_738_324_808);
    let mut chassis = Chassis::new(configuration);
    let ids: Datum = [
        ("ovn-encap-ip", "192.0.2.1"),
        ("ovn-encap-type", "geneve"),
        ("system-id", "n1"),
        ("weft-term", "1738324807"),
    ]
    .into_iter()
    .collect();
    let row = RowChange {
        table: "Open_vSwitch".into(),
        uuid: Uuid::from_u128(1),
        row: Some(Arc::new(Row::new().with("external_ids", ids))),
    };
    let now = Instant::now();
    chassis.handle(Event::Believed(true), now);
    let rows = Event::Database(weft_ovsdb::Event::Snapshot(vec![row]));
    let effects = chassis.handle(rows, now);
    let writes = |effect: &Effect| matches!(effect, Effect::Transact(_));
    assert!(effects.iter().any(writes), "{effects:#?}");
    let complains = |effect: &Effect| matches!(effect, Effect::Complain(_));
    assert!(!effects.iter().any(complains), "{effects:#?}");
}

#[test]
fn the_database_file_is_converted_and_a_copy_kept() {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored/northbound.db");
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("northbound.db");
    std::fs::copy(&stored, &path).expect("a copy");
    let written = std::fs::read(stored).expect("a file");
    let stored = Stored::open(&path, nb::database_schema()).expect("a database");
    let ports = stored.database().rows("Logical_Switch_Port");
    let names: Vec<&str> = ports
        .filter_map(|(_, port)| port.get("name")?.as_str())
        .collect();
    assert_eq!(names, ["shop_web-0"]);
    // A return to the version that wrote the file needs the copy.
    let files = std::fs::read_dir(folder.path()).expect("a folder");
    let mut files = files.map(|file| file.expect("a file").path());
    assert!(files.any(|file| std::fs::read(file).is_ok_and(|bytes| bytes == written)));
}
