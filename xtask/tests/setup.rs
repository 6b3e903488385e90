//! Runs `xtask/setup.sh` on simulated machines without Rust, or with an old version. A stand-in
//! replaces `rustup`, so that the tests download nothing.
//!
//! Like rustup's proxies, the stand-in is also `cargo`: it prints the version of the selected
//! toolchain.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::Path,
    process::Command,
};

struct Machine {
    folder: tempfile::TempDir,
}

/// The cargo that the machine has at first.
enum Cargo {
    Missing,
    Old,
}

impl Machine {
    fn new(cargo: Cargo) -> Machine {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let bin = folder.path().join("bin");
        fs::create_dir_all(folder.path().join("repository/xtask")).expect("made");
        fs::create_dir_all(&bin).expect("made");
        for file in ["Cargo.toml", "xtask/setup.sh"] {
            fs::copy(root.join(file), folder.path().join("repository").join(file)).expect("copied");
        }
        for tool in [
            "sh", "sed", "sort", "head", "dirname", "id", "cc", "ln", "cp",
        ] {
            let real = Command::new("sh")
                .args(["-c", &format!("command -v {tool}")])
                .output()
                .expect("sh runs");
            let real = String::from_utf8(real.stdout).expect("a path");
            symlink(real.trim(), bin.join(tool)).expect("linked");
        }
        let rustup = bin.join("rustup");
        fs::write(&rustup, STAND_IN).expect("written");
        fs::set_permissions(&rustup, fs::Permissions::from_mode(0o755)).expect("executable");
        if let Cargo::Old = cargo {
            symlink(&rustup, bin.join("cargo")).expect("linked");
        }
        Machine { folder }
    }

    /// Runs the script. Returns its standard output, or its standard error if it fails.
    fn setup(&self, arguments: &[&str]) -> Result<String, String> {
        let output = Command::new(self.folder.path().join("repository/xtask/setup.sh"))
            .args(arguments)
            .env_clear()
            .env("PATH", self.folder.path().join("bin"))
            .env("HOME", self.folder.path())
            .output()
            .expect("the script runs");
        if output.status.success() {
            Ok(String::from_utf8(output.stdout).expect("text"))
        } else {
            Err(String::from_utf8(output.stderr).expect("text"))
        }
    }

    fn rustup_calls(&self) -> String {
        fs::read_to_string(self.folder.path().join("rustup-calls")).unwrap_or_default()
    }
}

#[test]
fn a_machine_without_cargo_gets_the_stable_toolchain_from_its_rustup() {
    let machine = Machine::new(Cargo::Missing);
    let printed = machine.setup(&["build", "--", "cargo", "--version"]);
    assert_eq!(printed.as_deref(), Ok("cargo 99.0.0 (stand-in)\n"));
    assert_eq!(
        machine.rustup_calls(),
        "toolchain install stable --profile minimal\n"
    );
}

#[test]
fn a_cargo_that_is_too_old_is_replaced_by_the_stable_toolchain() {
    let machine = Machine::new(Cargo::Old);
    let printed = machine.setup(&["build", "--", "cargo", "--version"]);
    assert_eq!(printed.as_deref(), Ok("cargo 99.0.0 (stand-in)\n"));
    // The second run finds the toolchain and installs nothing.
    let again = machine.setup(&["build", "--", "cargo", "--version"]);
    assert_eq!(again.as_deref(), Ok("cargo 99.0.0 (stand-in)\n"));
    assert_eq!(
        machine.rustup_calls(),
        "toolchain install stable --profile minimal\n"
    );
}

#[test]
fn linting_adds_missing_components() {
    let machine = Machine::new(Cargo::Missing);
    machine.setup(&["build", "lint"]).expect("set up");
    assert_eq!(
        machine.rustup_calls(),
        "toolchain install stable --profile minimal\ncomponent add rustfmt clippy\n"
    );
}

#[test]
fn an_unknown_job_is_refused_by_name() {
    let machine = Machine::new(Cargo::Missing);
    let refused = machine
        .setup(&["biuld", "--", "true"])
        .expect_err("refused");
    assert_eq!(
        refused,
        "setup: unknown job 'biuld'; use build, lint, fabric, test, browser, images, kind, vm, machines, fuzz, neutron, conformance, flannel, ovn, apiserver, servers or debian, then -- and a command\n"
    );
}

const STAND_IN: &str = r#"#!/bin/sh
case ${0##*/} in
rustup)
    echo "$*" >>"$HOME/rustup-calls"
    case $1 in
    toolchain) : >"$HOME/stable"; [ -e "${0%/*}/cargo" ] || ln -s rustup "${0%/*}/cargo" ;;
    component) : >"$HOME/components" ;;
    esac
    ;;
cargo)
    case $1 in
    fmt | clippy) [ -e "$HOME/components" ] ;;
    --version)
        if [ -e "$HOME/stable" ] && [ "$RUSTUP_TOOLCHAIN" = stable ]; then
            echo "cargo 99.0.0 (stand-in)"
        else
            echo "cargo 1.63.0 (stand-in)"
        fi
        ;;
    esac
    ;;
esac
"#;
