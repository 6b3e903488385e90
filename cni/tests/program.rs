//! The program `weft-cni` itself. Because of this test `cargo test` builds it, which
//! `xtask/tests/release.rs` needs.

use std::process::Command;

#[test]
fn the_help_names_the_commands_that_the_manifests_run() {
    let output = Command::new(env!("CARGO_BIN_EXE_weft-cni"))
        .arg("--help")
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let help = String::from_utf8_lossy(&output.stdout);
    assert!(
        help.contains("setup") && help.contains("uninstall"),
        "{help}"
    );
}
