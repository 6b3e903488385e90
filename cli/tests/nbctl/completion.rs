//! Completion, also with the Tab key in real shells.

use std::path::Path;

use tokio::process::Command;

use crate::{Database, WEFT};

impl Database {
    /// Runs a program that finds `weft`. The default database of `weft` does not exist there.
    async fn shell(&self, words: &[&str]) -> String {
        let programs = Path::new(WEFT).parent().unwrap().display();
        let mut command = Command::new("timeout");
        command.arg("60").args(words).current_dir(&self.folder);
        command.env(
            "PATH",
            format!("{programs}:{}", std::env::var("PATH").unwrap()),
        );
        command
            .env("HOME", self.folder.path())
            .env("OVN_NB_DB", "unix:missing")
            .env("TERM", "vt100");
        let output = command.output().await.unwrap();
        assert!(
            output.status.success() && output.stderr.is_empty(),
            "{words:?}: {output:?}"
        );
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

#[tokio::test]
async fn candidates_are_commands_options_and_names() {
    let database = Database::start().await;
    database
        .print("ovn-nbctl", "ls-add 'b$(x)' -- lr-add 'b c'")
        .await;
    for (line, expected) in [
        ("lr-nat", "lr-nat-list"),
        ("--db unix:nb.sock lr-nat", "lr-nat-list"),
        ("find --colu", "--columns"),
        ("list Port", "Port_Group"),
        ("--db unix:nb.sock show b", "bare blue"),
        ("lrp-list --db=unix:nb.sock ", "bare r"),
        ("trace --db unix:nb.sock sh", "shop/web-0"),
        (
            "trace --db unix:nb.sock shop/web-0 ",
            "node/node-1 shop/web shop/web-0",
        ),
        ("lsp-list ", ""),
    ] {
        let words: Vec<_> = ["weft", "__complete", "--"]
            .into_iter()
            .chain(line.split(' '))
            .collect();
        let printed = database.shell(&words).await;
        let values: Vec<_> = printed
            .lines()
            .filter_map(|line| line.split('\t').next())
            .collect();
        assert_eq!(values.join(" "), expected, "{line}");
    }
}

#[tokio::test]
async fn bash_zsh_and_fish_complete_a_name() {
    let database = Database::start().await;
    let line = "weft --db=unix:nb.sock lsp-list bl";
    // zpty is the terminal. The completed command prints the ports of the switch.
    let terminal = r#"zmodload zsh/zpty; zpty shell $1
        zpty -w shell "$2"; zpty -w shell "$3"$'\t; echo end-$?'
        zpty -r shell text '*end-[0-9]*'; print -r -- $text"#;
    for (shell, setup) in [
        ("bash --norc", "source <(weft completion bash)"),
        (
            "zsh -f",
            "autoload compinit; compinit -uD; source <(weft completion zsh)",
        ),
    ] {
        let printed = database
            .shell(&["zsh", "-fc", terminal, "zsh", shell, setup, line])
            .await;
        assert!(printed.contains("(to-r)"), "{shell}: {printed}");
    }
    let fish = format!("weft completion fish | source; complete --do-complete '{line}'");
    assert_eq!(
        database.shell(&["fish", "--no-config", "-c", &fish]).await,
        "blue\n"
    );
}

#[tokio::test]
async fn the_leading_replica_completes_for_kubectl() {
    let database = Database::start().await;
    // This kubectl names a leader, and runs its command here.
    let script = r#"ln -s "$(command -v weft)" kubectl_complete-weft
        echo '#!/bin/sh
            case "$*" in *lease*) printf leader; exit; esac
            while [ "$1" != /weft ]; do shift; done; shift
            OVN_NB_DB=unix:nb.sock exec weft "$@"' >kubectl
        chmod +x kubectl
        PATH=$PWD:$PATH kubectl_complete-weft --context=other lrp-list ''"#;
    assert_eq!(database.shell(&["sh", "-ec", script]).await, "bare\nr\n");
}
