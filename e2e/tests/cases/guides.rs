//! The guides that need no cluster, followed as a reader follows them: in order, on one demo.
//!
//! An `sh` block must succeed. Each command of a `console` block must print the lines below it.

use std::{env, fs, os::unix::fs::symlink, path::Path, process::Stdio};

use anyhow::{Context, Result, ensure};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
};
use weft_e2e::internal::blocks;

use super::{
    demo::line_with,
    inspect::{enable_loopback, eventually},
    lab::AS_WEFT,
};

/// Pages below `docs/`. The first one starts the demo.
const PAGES: &[&str] = &[
    "guide/first-network.md",
    "guide/services.md",
    "guide/policies.md",
    "guide/connections.md",
    "guide/preview.md",
    "guide/tenants.md",
    "guide/secondary-networks.md",
    "guide/troubleshooting.md",
    "guide/without-kubernetes.md",
    "guide/physical-networks.md",
    "design/packet.md",
];

pub(super) async fn the_commands_of_the_guides_print_what_the_pages_show() -> Result<()> {
    ensure!(follow_pages(PAGES).await?, "no page starts the demo");
    Ok(())
}

/// No switch listens at the address in the guide's nodes file.
pub(super) async fn the_guides_to_encryption_and_neutron_work_with_new_certificates() -> Result<()>
{
    let pages = [
        "guide/without-kubernetes.md",
        "guide/encryption.md",
        "guide/neutron.md",
    ];
    follow_pages(&pages).await.map(drop)
}

/// `WEFT_KERNEL` names a folder with the kernel of the guest. `make e2e-kernel` sets it.
pub(super) async fn qemu_boots_the_guest_of_the_example_beside_a_pod() -> Result<()> {
    let has_demo = follow_pages(&["../examples/machines/README.md"]).await?;
    ensure!(has_demo, "the page does not start the demo");
    Ok(())
}

/// Returns whether a page has started the demo.
async fn follow_pages(pages: &[&'static str]) -> Result<bool> {
    enable_loopback().await?;
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let folder = tempfile::tempdir()?;
    symlink(root.join("examples"), folder.path().join("examples"))?;
    symlink(env::current_exe()?, folder.path().join("weft"))?;
    let mut shell = Shell {
        folder: folder.path(),
        run: String::new(),
    };
    // Keeps the demo's output open. The demo ends with the sandbox of the case.
    let mut demo = None;
    for page in pages.iter().copied() {
        let text = fs::read_to_string(root.join("docs").join(page))?;
        let is_run = |(language, _): &(&str, &str)| ["sh", "console"].contains(language);
        let blocks: Vec<_> = blocks(&text).filter(is_run).collect();
        ensure!(!blocks.is_empty(), "{page} has no commands");
        for (language, block) in blocks {
            if language == "console" {
                shell.follow(block).await.context(page)?;
            } else if block.contains("weft demo --keep") {
                let mut child = shell.command(block).stdout(Stdio::piped()).spawn()?;
                let mut lines = BufReader::new(child.stdout.take().context("a pipe")?).lines();
                let line = line_with(&mut lines, "--db=unix:/proc/").await?;
                let run = line.split("unix:").nth(1);
                let run = run.and_then(|path| path.split("/weft/").next());
                shell.run = run.context("a path")?.to_owned();
                demo = Some((child, lines));
            } else {
                let output = shell.command(block).output().await?;
                ensure!(output.status.success(), "{page}: {block}: {output:?}");
            }
        }
    }
    Ok(demo.is_some())
}

/// The reader's shell, with the variables that the guides ask for.
struct Shell<'a> {
    /// The working directory. It also has the program `weft`.
    folder: &'a Path,
    /// The demo's `/run`, as seen from outside. Empty until the demo has started.
    run: String,
}

impl Shell<'_> {
    fn command(&self, script: &str) -> Command {
        let (run, path) = (&self.run, env::var("PATH").unwrap_or_default());
        let mut command = Command::new("sh");
        command
            .args(["-ec", script])
            .current_dir(self.folder)
            .stdin(Stdio::null())
            .env(AS_WEFT, "1")
            .env_remove("WEFT_SANDBOX")
            .env("PATH", format!("{}:{path}", self.folder.display()));
        if !run.is_empty() {
            command
                .env("RUN", run)
                .env("WEFT_SOCKET", format!("{run}/weft/status.sock"))
                .env("OVN_NB_DB", format!("unix:{run}/weft/nb.sock"))
                .env("OVS_RUNDIR", format!("{run}/weft/n1"));
        }
        command
    }

    /// Repeats each command of a transcript until it prints its lines, because the network follows
    /// a changed file with a delay. The exit status is ignored: it is 1 for a dropped packet.
    async fn follow(&self, transcript: &str) -> Result<()> {
        let transcript = transcript.strip_prefix("$ ").context("a prompt")?;
        for step in transcript.split("\n$ ") {
            let (command, shown) = step.split_once('\n').unwrap_or((step, ""));
            ensure!(!shown.is_empty(), "the page shows no output of {command}");
            eventually(async || {
                let output = self.command(command).output().await?;
                let text = String::from_utf8_lossy(&output.stdout)
                    + String::from_utf8_lossy(&output.stderr);
                let mut printed = text.lines();
                for wanted in shown.lines() {
                    let is_found = printed.any(|line| fits(wanted, line));
                    ensure!(is_found, "{command} does not print {wanted:?}:\n{text}");
                }
                Ok(())
            })
            .await?;
        }
        Ok(())
    }
}

/// Returns whether a line equals a pattern, in which `…` stands for any text.
fn fits(pattern: &str, line: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('…') else {
        return pattern == line;
    };
    line.strip_prefix(start).is_some_and(|line| {
        (0..=line.len()).any(|skipped| line.get(skipped..).is_some_and(|end| fits(rest, end)))
    })
}
