//! Files that are generated from tables in weft's crates.
//!
//! Some are generated as a whole. Others are written by hand, and have generated *regions*: the
//! lines between one that contains `generated: NAME` and the next that contains `end of generated`.
//!
//! Must not: define a kind, a setting or a default of its own.

use std::{fs, path::Path};

use anyhow::{Context, Result};
use weft_schema::internal::kinds::{KINDS, Kind, Role, When};
use weft_schema::internal::settings::{SETTINGS, Setting};

/// Returns the path and the text of each file.
pub(crate) fn files(root: &Path) -> Result<Vec<(&'static str, String)>> {
    let filled = |path: &'static str, regions: &[(&str, String)]| {
        let mut text = fs::read_to_string(root.join(path)).context(path)?;
        for (name, lines) in regions {
            text = fill(&text, name, lines)
                .with_context(|| format!("{path} lacks the region \"generated: {name}\""))?;
        }
        anyhow::Ok((path, text))
    };
    let tables = [("kinds", kinds()), ("keys", keys()), ("options", options())];
    Ok(vec![
        (
            "docs/design/pipeline.md",
            weft_compiler::pipeline::markdown(),
        ),
        (
            "docs/reference/columns.md",
            weft_schema::nb::support::markdown(),
        ),
        filled("docs/reference/configuration.md", &tables)?,
        filled("manifests/base/access.yaml", &[("kinds", watch_rules())])?,
    ])
}

/// Replaces the lines of a region. Returns `None` if the text has no such region.
fn fill(text: &str, name: &str, lines: &str) -> Option<String> {
    let begin = text.find(&format!("generated: {name}"))?;
    let begin = begin + text[begin..].find('\n')? + 1;
    let end = begin + text[begin..].find("end of generated")?;
    let end = text[..end].rfind('\n')? + 1;
    Some([&text[..begin], lines, &text[end..]].concat())
}

/// Returns the RBAC rules that allow watching all kinds, one for each API group.
fn watch_rules() -> String {
    let rule = |kinds: &[Kind]| {
        let group = kinds[0].api.group;
        let plurals = Vec::from_iter(kinds.iter().map(|kind| kind.plural)).join(", ");
        format!(
            "  - apiGroups: [{group:?}]\n    resources: [{plurals}]\n    verbs: [get, list, watch]\n"
        )
    };
    // The kinds that are reported while a setting is off have a rule already.
    let once = |kinds: &&[Kind]| kinds[0].api.when != When::Cilium(false);
    KINDS
        .chunk_by(|a, b| a.api.group == b.api.group)
        .filter(once)
        .map(rule)
        .collect()
}

fn kinds() -> String {
    let row = |kinds: &[Kind]| {
        let Kind { api, role, .. } = &kinds[0];
        let version = |it| {
            format!(
                "`{}`",
                format!("{}/{it}", api.group).trim_start_matches('/')
            )
        };
        [
            Vec::from_iter(kinds.iter().map(|kind| kind.name)).join(", "),
            Vec::from_iter(api.versions.iter().map(version)).join(", "),
            if api.is_optional { "yes" } else { "no" }.to_owned(),
            match role {
                Role::Enforced(_)
                    if matches!(api.when, When::Announcing | When::AnnouncingOrRefusing) =>
                {
                    "applies them, unless `announce` is `none`"
                }
                Role::Enforced(_) if api.when == When::Cilium(true) => {
                    "applies them with `ciliumPolicies: enforce`"
                }
                Role::Reported(_) if api.when == When::Cilium(false) => "reports them otherwise",
                Role::Enforced(_) => "applies them",
                Role::Reported(_) => "reports them",
            }
            .to_owned(),
        ]
    };
    let groups = KINDS.chunk_by(|a, b| a.api == b.api && a.id().is_some() == b.id().is_some());
    table(["kinds", "API", "optional", "weft"], groups.map(row))
}

fn keys() -> String {
    let row = |it: &Setting| {
        let (key, example) = (format!("`{}`", it.key), format!("`{}`", it.example));
        [key, it.meaning.to_owned(), it.default.to_owned(), example]
    };
    table(
        ["key", "meaning", "default", "example"],
        SETTINGS.iter().map(row),
    )
}

fn options() -> String {
    let row = |it: &Setting| {
        let flag = it.flag.as_ref()?;
        let condition = if flag.needs_hosts {
            ". Needs `--hosts`"
        } else {
            ""
        };
        let (name, key) = (format!("`--{}`", flag.name), format!("`{}`", it.key));
        Some([
            name,
            key,
            format!("{}{condition}", flag.help),
            flag.default.to_owned(),
        ])
    };
    table(
        ["option", "key", "meaning", "default"],
        SETTINGS.iter().filter_map(row),
    )
}

/// Returns a table in Markdown.
fn table<const N: usize>(head: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let head = [head, ["---"; N]].map(|cells| cells.map(str::to_owned));
    let rows = head.into_iter().chain(rows);
    rows.map(|cells| format!("| {} |\n", cells.join(" | ")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lines_of_the_named_region_are_replaced() {
        let text = |one| {
            format!(
                "a\n# generated: one\n{one}  # end of generated\n# generated: two\nb\n# end of generated\n"
            )
        };
        for before in ["", "old\nlines\n"] {
            assert_eq!(fill(&text(before), "one", "new\n"), Some(text("new\n")));
        }
        assert_eq!(fill(&text(""), "three", "new\n"), None);
    }
}
