//! The HTTP proxy, as `weft status` shows it, and its rules for a network without Kubernetes.
//!
//! ```text
//!  northd ─ProxyNeeds─┬▶ report: problems of directions without a ready replica
//!                     └▶ write_file, or in a cluster the operator's ConfigMap
//! ```

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use tokio::sync::watch;
use weft_schema::internal::settings::ProxyNeeds;
use weft_stream::internal::LastingProblems;

/// Reports each direction that has rules and no ready replica, until northd ends.
pub(crate) async fn report(mut needs: watch::Receiver<Option<ProxyNeeds>>) {
    let problems = LastingProblems::of(OWNER);
    loop {
        problems.set(needs.borrow_and_update().iter().flat_map(missing_replicas));
        if needs.changed().await.is_err() {
            return;
        }
    }
}

fn missing_replicas(needs: &ProxyNeeds) -> Vec<String> {
    let missing = needs.with_rules.difference(&needs.ready);
    let messages = missing.map(|direction| {
        format!(
            "{} has no ready pod, so the connections of its rules are dropped; if this lasts, check the pods with that service account in weft's namespace",
            direction.proxy()
        )
    });
    messages.collect()
}

/// Keeps the proxy's document in a file, until northd ends. Without a path, rules are a problem.
pub(crate) async fn write_file(
    path: Option<PathBuf>,
    mut needs: watch::Receiver<Option<ProxyNeeds>>,
) {
    let problems = LastingProblems::of(OWNER);
    loop {
        let now = needs.borrow_and_update().clone();
        let problem = match (&path, now) {
            (Some(path), Some(now)) => {
                let own = path.clone();
                let write = tokio::task::spawn_blocking(move || replace(&own, &now.document));
                let written = write.await.map_err(io::Error::other).flatten();
                let path = path.display();
                (written.err()).map(|it| format!("cannot write {path}, and keeps retrying: {it}"))
            }
            (None, Some(now)) if !now.with_rules.is_empty() => Some(NO_FILE.to_owned()),
            _ => None,
        };
        problems.set(problem);
        tokio::select! {
            changed = needs.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(INTERVAL), if path.is_some() => {}
        }
    }
}

/// Replaces a file atomically, unless it has this text.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    if fs::read(path).is_ok_and(|it| it == text.as_bytes()) {
        return Ok(());
    }
    let mut next = path.as_os_str().to_owned();
    next.push(".next");
    fs::write(&next, text)?;
    fs::rename(&next, path)
}

const OWNER: &str = "HTTP rules";
const NO_FILE: &str =
    "no proxy gets them, so they allow nothing; pass --http-rules-file to weft run";
/// Longest time until an edit of the file is repaired, or a failed write is repeated.
const INTERVAL: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use weft_schema::internal::http::Direction::{Egress, Ingress};

    use super::*;

    #[test]
    fn only_a_direction_with_rules_needs_a_ready_replica() {
        for (with_rules, ready, expected) in [
            (&[][..], &[][..], &[][..]),
            (&[Ingress][..], &[Ingress][..], &[][..]),
            (
                &[Ingress, Egress][..],
                &[Ingress][..],
                &["weft-proxy-egress"][..],
            ),
        ] {
            let needs = ProxyNeeds {
                with_rules: with_rules.iter().copied().collect(),
                ready: ready.iter().copied().collect(),
                ..ProxyNeeds::default()
            };
            let messages = missing_replicas(&needs);
            let names = messages.iter().filter_map(|it| it.split(' ').next());
            assert_eq!(Vec::from_iter(names), expected);
        }
    }
}
