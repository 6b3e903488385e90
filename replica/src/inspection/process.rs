//! Adds to a snapshot, the answer to a query, the lasting problems of this process: its files, its
//! configuration, and requests that keep failing.
//!
//! Must not: wait for a part of the replica.

use weft_inspect::internal::{Facts, ProblemFact};
use weft_inspect::snapshot::ProblemKind;
use weft_stream::internal::{Owner, lasting_problems};
use weft_stream::{Tls, TlsFiles};

/// Does nothing unless the snapshot is about all objects. Checks `certificates` too, if there are
/// any.
pub(super) async fn add(snapshot: &mut Facts, certificates: Option<TlsFiles>) {
    if snapshot.subjects.is_some() {
        return;
    }
    let mut problems = lasting_problems();
    // The sessions of several nodes may report the same.
    let mut known = std::collections::BTreeSet::new();
    problems.retain(|it| known.insert(it.clone()));
    // Sessions read changed files only at their next handshake, which may be days away.
    if let Some(files) = certificates
        && let Ok(Err(error)) = tokio::task::spawn_blocking(|| Tls::load(files)).await
    {
        let message = format!("{error}; the previous certificates stay in use");
        let (name, is_local) = ("Certificates".to_owned(), false);
        problems.push((Owner { name, is_local }, message));
    }
    // `is_local` marks a problem that the leading replica may not see.
    for (Owner { name, is_local }, message) in problems {
        snapshot.add_problem(ProblemKind::Other, || ProblemFact {
            is_local,
            ..ProblemFact::warning(name, message)
        });
    }
}
