//! Adds to a snapshot, the answer to a query, the lasting problems of this process: its files, its
//! configuration, and requests that keep failing.
//!
//! Must not: wait for a part of the replica.

use weft_inspect::internal::{Facts, ProblemFact, set_duplicates};
use weft_inspect::snapshot::ProblemKind;
use weft_stream::internal::{Owner, lasting_problems};
use weft_stream::{Tls, TlsFiles};

/// Adds the duplicate addresses. If the snapshot is about all objects, also adds the problems, and
/// checks `certificates` if there are any.
pub(super) async fn add(snapshot: &mut Facts, certificates: Option<TlsFiles>) {
    let mut problems = lasting_problems();
    set_duplicates(snapshot, problems.iter().filter_map(|it| it.0.duplicate));
    if snapshot.subjects.is_some() {
        return;
    }
    // The sessions of several nodes may report the same.
    let mut known = std::collections::BTreeSet::new();
    problems.retain(|it| known.insert(it.clone()));
    // Sessions read changed files only at their next handshake, which may be days away.
    if let Some(files) = certificates
        && let Ok(Err(error)) = tokio::task::spawn_blocking(|| Tls::load(files)).await
    {
        let message = format!("{error}; the previous certificates stay in use");
        problems.push((Owner::named("Certificates"), message));
    }
    // `is_local` marks a problem that the leading replica may not see.
    for (Owner { name, is_local, .. }, message) in problems {
        snapshot.add_problem(ProblemKind::Other, || ProblemFact {
            is_local,
            ..ProblemFact::warning(name, message)
        });
    }
}
