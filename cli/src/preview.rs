//! `weft preview`, `suggest` and `assert`. They compute in this process, and delay no controller.
//!
//! ```text
//!  API server, or --manifests ─▶ Cluster ─┐
//!  -f, --delete ───────────────▶ Change ──┼─▶ weft-preview (pure) ─▶ stdout
//!  replicas, or --record ──────▶ Record ──┘
//! ```
//!
//! `preview` shows which connections a change of objects would break or allow. `suggest` writes
//! policies for a namespace. Both use the *record*: the connections that the controllers have seen.
//! An `Err(Answer)` is a failure that is ready to print, with its exit status.
//!
//! Must not: change the cluster.

mod files;
mod sources;

use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;
use weft_inspect::Answer;
use weft_inspect::document::Layout;
use weft_northd::internal::read_manifests;
use weft_preview::internal::{Change, Guard, Preview, Record, Suggestion};

use self::sources::Present;
use crate::arguments::preview::{self as arguments, Effect};
use crate::{inspect, terminal};

/// Runs `weft preview`, and returns its exit status.
pub(crate) fn main(arguments: &arguments::Preview) -> Result<ExitCode> {
    let answer = inspect::runtime()?.block_on(preview(arguments));
    let answer = answer.unwrap_or_else(|failure| failure);
    inspect::print_as(&answer, arguments.json)?;
    Ok(ExitCode::from(answer.exit as u8))
}

/// Runs `weft assert`, and returns its exit status.
pub(crate) fn assert(arguments: &arguments::Assert) -> Result<ExitCode> {
    let answer = inspect::runtime()?.block_on(async {
        let present = Present::read(&arguments.objects, arguments.namespace.as_deref()).await?;
        let statements = files::statements(&arguments.files, &present.namespace)?;
        let change = Change {
            ignored_kinds: arguments.ignore_kind.clone(),
            ..Change::default()
        };
        let preview = Preview::new(&present.cluster, change);
        Ok(preview.asserting(&statements).assertion(&present.gaps))
    });
    let answer = answer.unwrap_or_else(|failure| failure);
    inspect::print_as(&answer, arguments.json)?;
    Ok(ExitCode::from(answer.exit as u8))
}

/// Runs `weft suggest`, and returns its exit status.
pub(crate) fn suggest(arguments: &mut arguments::Suggest) -> Result<ExitCode> {
    let suggested = inspect::runtime()?.block_on(suggestion(arguments));
    let (policies, answer) = suggested.unwrap_or_else(|failure| (String::new(), failure));
    terminal::write_stdout(&policies)?;
    terminal::write_stderr(&answer.text(Layout {
        width: terminal::width_of(&std::io::stderr()),
        ..Layout::default()
    }));
    Ok(ExitCode::from(answer.exit as u8))
}

async fn preview(arguments: &arguments::Preview) -> Result<Answer, Answer> {
    let sources = &arguments.sources;
    let mut present = Present::read(&sources.objects, arguments.namespace.as_deref()).await?;
    if arguments.filename.is_empty() && arguments.delete.is_empty() && !present.switches_on {
        return Err(Answer::usage(
            "The change is missing; add -f or --delete. --set ciliumPolicies=enforce alone is a change only in a cluster whose weft reports these policies. Elsewhere they already count as enforced.",
        ));
    }
    let mut change = Change {
        applied: files::read_change(&arguments.filename, &present.namespace)?,
        deleted: files::read_change(&arguments.delete, &present.namespace)?,
        prunes: arguments.prune,
        ignored_kinds: arguments.ignore_kind.clone(),
    };
    if present.switches_on {
        change.switch_on(present.cluster.take_cilium_policies());
    }
    let statements = files::statements(&arguments.assert, &present.namespace)?;
    let preview = Preview::new(&present.cluster, change).asserting(&statements);
    let mut record = match arguments.no_record {
        true => Record::None,
        false => sources::record(sources, preview.namespaces()).await?,
    };
    if let Record::Read(record) = &mut record {
        present.cluster.adopt_jobs(record);
    }
    let guard = Guard {
        closing: arguments.fail_on.contains(&Effect::Close),
        opening: arguments.fail_on.contains(&Effect::Open),
    };
    Ok(preview.answer(&record, guard, &present.gaps))
}

/// Returns the policies and their preview.
async fn suggestion(arguments: &mut arguments::Suggest) -> Result<(String, Answer), Answer> {
    let missing = || Answer::usage("The namespace is missing; write weft suggest NAMESPACE.");
    let namespace = &arguments.take_namespace().ok_or_else(missing)?;
    let sources = &arguments.sources;
    let present = Present::read(&sources.objects, Some(namespace)).await?;
    let mut record = sources::record(sources, Some([namespace.clone()].into())).await?;
    if sources.record.is_empty() {
        record = sources::with_other_namespaces(sources, record, namespace).await?;
    }
    if let Record::Read(record) = &mut record {
        present.cluster.adopt_jobs(record);
    }
    let connections = match &record {
        Record::Read(it) if it.coverage.since_ms.is_some() => it,
        Record::Read(_) => return Err(Answer::unknown("no node records connections")),
        Record::Unreadable(reason) => return Err(Answer::unknown(reason.trim_end_matches('.'))),
        Record::None => {
            return Err(Answer::usage(
                "Manifests have no recorded connections; add --record FILE or --socket PATH.",
            ));
        }
    };
    let written = |kind| {
        let policies =
            weft_preview::internal::suggest(&present.cluster, namespace, connections, kind);
        policies.map_err(|reason| Answer::usage(&reason))
    };
    // Staged policies have no effect, so the preview is that of their enforcement.
    let kind = (arguments.http.as_deref()).map_or(Suggestion::Enforced, Suggestion::Http);
    let enforced = written(kind)?;
    let policies = match arguments.staged {
        true => written(Suggestion::Staged)?,
        false => enforced.clone(),
    };
    let (applied, _) = read_manifests(&[(Path::new("stdout").into(), enforced)], namespace);
    let change = Change {
        applied,
        ..Change::default()
    };
    let answer =
        Preview::new(&present.cluster, change).answer(&record, Guard::default(), &present.gaps);
    Ok((policies, answer))
}
