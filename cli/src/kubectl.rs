//! `kubectl weft …`: runs inspection commands in the pod of the leading replica.
//!
//! ```text
//!  kubectl ─▶ kubectl-weft (this program under another name) ─▶ Lease weft: the leader's pod ─▶ kubectl exec: the same command there
//! ```
//!
//! So the database needs no network listener, and the command has the same version as the controller.
//!
//! Must not: forward a command that changes something or keeps running.

use std::{
    ffi::{OsStr, OsString},
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};

use crate::arguments::{Arguments, Command as Subcommand};

/// Returns whether this program was called as a plugin of kubectl.
pub(crate) fn is_caller(program: Option<&OsString>) -> bool {
    let name = program.and_then(|program| Path::new(program).file_name());
    name == Some(OsStr::new("kubectl-weft"))
}

/// Splits the arguments into kubectl's own options, such as `--context=other`, and weft's command with its arguments. kubectl's options must come first.
/// Leaves out the program's name.
pub(crate) fn split(given: &[OsString]) -> (Vec<OsString>, Vec<OsString>) {
    let is_option = |word: &&OsString| {
        let word = word.to_string_lossy();
        KUBECTL_OPTIONS
            .iter()
            .any(|option| word.starts_with(option))
    };
    let words = given.get(1..).unwrap_or_default();
    let options: Vec<OsString> = words.iter().take_while(is_option).cloned().collect();
    let rest = words.get(options.len()..).unwrap_or_default().to_vec();
    (options, rest)
}

/// Replaces this process by `kubectl exec`, which runs the command in the leader's pod. Returns only after an error.
pub(crate) fn run(arguments: &Arguments, options: &[OsString], words: &[OsString]) -> Result<()> {
    let is_inspection = matches!(
        arguments.command,
        Subcommand::Nbctl(_)
            | Subcommand::Complete(_)
            | Subcommand::LflowList(_)
            | Subcommand::Trace(_)
            | Subcommand::Status(_)
    );
    ensure!(
        is_inspection,
        "kubectl weft has the commands status, trace, lflow-list and those from ovn-nbctl; use weft for all others"
    );
    let kubectl = || {
        let mut kubectl = Command::new("kubectl");
        kubectl.args(options).args(["--namespace", NAMESPACE]);
        kubectl
    };
    let mut lease = kubectl();
    lease.args([
        "get",
        "lease",
        "weft",
        "-o",
        "jsonpath={.spec.holderIdentity}",
    ]);
    let found = lease.stderr(Stdio::inherit()).output().context("kubectl")?;
    let leader = String::from_utf8_lossy(&found.stdout).into_owned();
    if !found.status.success() || leader.is_empty() {
        bail!(
            "no replica of weft leads in namespace {NAMESPACE}; to see why, run: kubectl get pods -n {NAMESPACE}"
        );
    }
    let mut exec = kubectl();
    exec.args(["exec", &leader, "--container", "weft", "--", "/weft"]);
    Err(exec.args(words).exec()).context("kubectl")
}

const NAMESPACE: &str = "weft-system";
const KUBECTL_OPTIONS: [&str; 4] = ["--context=", "--kubeconfig=", "--cluster=", "--user="];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_before_the_command_are_passed_to_kubectl() {
        let words = |text: &str| text.split(' ').map(OsString::from).collect::<Vec<_>>();
        for (given, options, rest) in [
            ("kubectl-weft show", 0, 1),
            ("kubectl-weft --context=other trace a/b c/d", 1, 3),
            ("kubectl-weft --log=debug show", 0, 2),
        ] {
            let (found, left) = split(&words(given));
            assert_eq!((found.len(), left.len()), (options, rest), "{given}");
        }
        assert!(is_caller(words("/usr/local/bin/kubectl-weft").first()));
        assert!(!is_caller(words("weft").first()));
    }
}
