//! Metrics, alerts and the dashboard, checked by the real `promtool`.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use weft_inspect::internal::{
    BgpSession, EncryptionFacts, Facts, NodeEncryption, set_encryption, set_sessions,
};
use weft_inspect::snapshot::{Counters, Node};
use weft_inspect::{Observer, Query, Snapshot};

use crate::HOSTILE;

fn read(file: &str) -> String {
    fs::read_to_string(format!("{}/../{file}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn rules() -> Value {
    let object: Value =
        serde_saphyr::from_str(&read("manifests/overlays/monitoring/alerts.yaml")).unwrap();
    object["spec"].clone()
}

/// Runs promtool in a folder with the file `rules`, and with `input` as a file and as stdin.
fn promtool(arguments: &[&str], input: &str) {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("rules"), rules().to_string()).unwrap();
    fs::write(folder.path().join("input"), input).unwrap();
    let stdin = fs::File::open(folder.path().join("input")).unwrap();
    let output = Command::new("promtool")
        .args(arguments)
        .current_dir(&folder)
        .stdin(stdin)
        .output();
    let output = output.expect("promtool starts");
    let printed = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&printed)
    );
}

fn scrape() -> String {
    let node = Node {
        is_kept: true,
        counters: Some(Counters::default()),
        ..Node::default()
    };
    let mut snapshot = Snapshot {
        is_leader: true,
        nodes: [(HOSTILE.to_owned(), node)].into(),
        ..Snapshot::default()
    };
    snapshot.totals = Observer::default().answer(&Query::Metrics, None, 0).totals;
    snapshot.totals.addresses.push(("ipv4", 1024, 256));
    snapshot.totals.expiries.push(("nodes", 1));
    snapshot.totals.connections = [(HOSTILE.to_owned(), [1, 2])].into();
    let encryption = EncryptionFacts {
        nodes: [(HOSTILE.to_owned(), NodeEncryption::default())].into(),
        ..EncryptionFacts::default()
    };
    let mut facts = Facts::from_snapshot(snapshot);
    set_encryption(&mut facts, encryption);
    set_sessions(&mut facts, vec![BgpSession::default()]);
    facts.into_metrics()
}

#[test]
fn metrics_are_valid_with_any_name_of_a_node_and_are_documented() {
    let (text, manual) = (scrape(), read("docs/reference/metrics.md"));
    assert!(!text.contains(|it: char| it.is_control() && it != '\n'));
    assert!(text.matches("{node=").count() <= 20);
    // promtool reads the older format, in which the description of a counter has the suffix too.
    let mut older = text.clone();
    for (name, kind) in text
        .lines()
        .filter_map(|it| it.strip_prefix("# TYPE ")?.split_once(' '))
    {
        assert!(manual.contains(name), "{name}");
        if kind == "counter" {
            older = older.replace(&format!(" {name} "), &format!(" {name}_total "));
        }
    }
    promtool(&["check", "metrics"], &older);
}

#[test]
fn alerts_name_a_command_and_all_expressions_are_valid_and_use_metrics_that_exist() {
    let mut all = rules()["groups"][0]["rules"].as_array().unwrap().clone();
    for alert in &all {
        assert!(
            alert["annotations"]["description"]
                .as_str()
                .unwrap()
                .contains("Run: kubectl "),
            "{alert}"
        );
    }
    let dashboard =
        read("manifests/overlays/monitoring/dashboard.json").replace("$__rate_interval", "5m");
    let dashboard: Value = serde_json::from_str(&dashboard).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.filter_map(|it| it["targets"].as_array()).flatten();
    all.extend(
        targets
            .zip(0..)
            .map(|(it, number)| json!({"record": format!("p{number}"), "expr": it["expr"]})),
    );
    let text = scrape();
    for rule in &all {
        let words = rule["expr"]
            .as_str()
            .unwrap()
            .split(|it: char| !it.is_alphanumeric() && it != '_');
        for name in words.filter(|it| it.starts_with("weft_")) {
            assert!(
                text.lines()
                    .any(|it| it.split(['{', ' ']).next() == Some(name)),
                "{name}"
            );
        }
    }
    promtool(
        &["check", "rules", "input"],
        &json!({"groups": [{"name": "all", "rules": all}]}).to_string(),
    );
}

#[test]
fn each_alert_fires_for_its_fault_alone() {
    let cases = [
        (
            "",
            "node_connected 1x50; problems{kind='no_endpoints'} 1x50; node_dropped_packets_total 0+9000x50",
        ),
        (
            "NodeUnreachable",
            "node_connected 0x50; node_behind_seconds 99x50",
        ),
        (
            "NodeBehind",
            "node_connected 1x50; node_behind_seconds 99x50",
        ),
        (
            "ConntrackFull",
            "node_conntrack_limit 100x50; node_conntrack_entries 90x50",
        ),
        ("NotEncrypted", "node_encrypted 0x50"),
        ("EncryptionFails", "node_silent_peers 1x50"),
        ("FlowsRefused", "node_flows_refused 1x50"),
        ("FlowsChangedByOthers", "node_flows_repaired_total 0x9 1x40"),
        (
            "DropsRising",
            "node_dropped_packets_total 0+1x1440 2000+9000x50",
        ),
        (
            "AnswersLimited",
            "controller_packets_total{outcome='limited'} 0+1x50",
        ),
        (
            "ChangesSlow",
            "change_duration_seconds_bucket{le='15'} 0+1x50; change_duration_seconds_bucket{le='+Inf'} 0+1x50",
        ),
        (
            "PodsStartSlowly",
            "pod_attach_duration_seconds_bucket{le='15'} 0+1x50; pod_attach_duration_seconds_bucket{le='+Inf'} 0+1x50",
        ),
        ("ObjectsRefused", "problems{kind='pod'} 1x50"),
        ("AddressesLow", "addresses 100x50; addresses_used 91x50"),
        ("AddressUnheld", "announced_addresses{holder='unheld'} 1x50"),
        ("FailoversRepeat", "failovers_total 0+1x50"),
        ("BgpPeerDown", "bgp_session_up 0x50"),
        ("BgpSessionFlaps", "bgp_session_starts_total 0+1x50"),
        ("Blind", "source_connected{pod='b'} 0x50"),
        (
            "CertificateExpires",
            "certificate_expiry_timestamp_seconds 86400x50",
        ),
        ("Absent", "node_connected 1x50"),
    ];
    assert_eq!(
        cases.len(),
        rules()["groups"][0]["rules"].as_array().unwrap().len() + 1
    );
    let tests = cases.map(|(alert, series)| {
        let series = series
            .split("; ")
            .chain((alert != "Absent").then_some("source_connected 1x1500"));
        let series = series.filter_map(|it| it.split_once(' '));
        let series = series
            .map(|(name, values)| json!({"series": format!("weft_{name}"), "values": values}));
        let firing = (!alert.is_empty())
            .then(|| json!({"labels": format!("{{alertname='Weft{alert}'}}"), "value": 1}));
        json!({"interval": "1m", "input_series": Vec::from_iter(series), "promql_expr_test": [{
            "expr": "count by (alertname) (ALERTS{alertstate='firing'})",
            "eval_time": if alert == "DropsRising" { "1480m" } else { "40m" },
            "exp_samples": Vec::from_iter(firing),
        }]})
    });
    let file = json!({"rule_files": ["rules"], "evaluation_interval": "5m", "tests": tests});
    promtool(&["test", "rules", "input"], &file.to_string());
}
