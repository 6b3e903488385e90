//! `kubectl weft` with replicas that answer, fail, or are older. A script stands in for kubectl.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::Command;

const KUBECTL: &str = r#"#!/bin/sh
kept='{"is_kept": true, "has_switch": true}'
case "$*" in
"--context other "*"get pods"*) printf '%s\n' $PODS ;;
*"get lease"*) printf old ;;
*"exec a "*__query*) echo "{\"is_ready\": true, \"is_leader\": true, \"nodes\": {\"n1\": $kept, \"n2\": {}}}" ;;
*"exec b "*__query*) echo "{\"is_ready\": true, \"nodes\": {\"n1\": {}, \"n2\": $kept}}" ;;
*"exec old "*__query*) echo "error: unrecognized subcommand '__query'" >&2; exit 2 ;;
*"exec old "*"/weft status"*) echo "generation 3" ;;
*) echo "no route to the kubelet" >&2; exit 1 ;;
esac
"#;

#[test]
fn the_plugin_asks_every_replica_and_names_those_that_fail() {
    let folder = tempfile::tempdir().unwrap();
    let (kubectl, plugin) = (
        folder.path().join("kubectl"),
        folder.path().join("kubectl-weft"),
    );
    fs::write(&kubectl, KUBECTL).unwrap();
    fs::set_permissions(&kubectl, fs::Permissions::from_mode(0o755)).unwrap();
    symlink(env!("CARGO_BIN_EXE_weft"), &plugin).unwrap();
    for (pods, status, part) in [
        (
            "a, b, deleted,2026-01-01T00:00:00Z",
            0,
            "✓ No problems (2 nodes",
        ),
        (
            "a, lost,",
            3,
            "Replica lost has not answered: kubectl: no route",
        ),
        ("old,", 0, "generation 3"),
        ("", 3, "no replica of weft runs"),
        ("", 3, "webhook"),
    ] {
        let mut command = Command::new(&plugin);
        command.args(["status", "--context", "other", "--check"]);
        let output = command
            .env_clear()
            .env("PATH", folder.path())
            .env("PODS", pods)
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.code() == Some(status) && text.contains(part),
            "{pods}: {output:?}"
        );
    }
}
