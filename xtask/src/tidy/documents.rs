//! Rules about documents: every path and heading that they name exists, and the guides are short.
//!
//! The first rule covers relative Markdown links, and code in backticks that looks like a path of
//! this repository because its first part is a root folder. It skips placeholders (`<file>`, `*`,
//! `NAME`) and accepts `file:line`.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use anyhow::{Context, Result};

use super::Finding;

/// Most words of all guides together, with their commands. More would no longer be read.
const GUIDE_WORDS_MAX: usize = 12_000;
const GUIDE: &str = "docs/guide/";

/// The text of each Markdown file, by its path.
type Pages<'a> = BTreeMap<&'a str, String>;

pub(super) fn check(root: &Path, files: &BTreeSet<String>) -> Result<Vec<Finding>> {
    let mut pages = Pages::new();
    for file in files.iter().filter(|file| file.ends_with(".md")) {
        let text =
            std::fs::read_to_string(root.join(file)).with_context(|| format!("reading {file}"))?;
        pages.insert(file, text);
    }
    let findings = pages
        .iter()
        .flat_map(|(file, text)| check_text(file, text, files, &pages));
    Ok(findings.chain(check_length(&pages)).collect())
}

fn check_length(pages: &Pages<'_>) -> Option<Finding> {
    let guides = pages.iter().filter(|(file, _)| file.starts_with(GUIDE));
    let words: usize = guides
        .map(|(_, text)| text.split_whitespace().count())
        .sum();
    (words > GUIDE_WORDS_MAX).then(|| {
        let message = format!(
            "has {words} words, more than {GUIDE_WORDS_MAX}: move facts to docs/reference/"
        );
        Finding::new(GUIDE, message)
    })
}

fn check_text(file: &str, text: &str, files: &BTreeSet<String>, pages: &Pages<'_>) -> Vec<Finding> {
    let folder = file.rsplit_once('/').map_or("", |(folder, _)| folder);
    let mut findings = Vec::new();
    for (number, line) in outside_code(text) {
        for link in links(line) {
            let (target, anchor) = link.split_once('#').unwrap_or((link, ""));
            let path = match target {
                "" => file.to_owned(),
                _ => normal(folder, target),
            };
            let lacks_heading =
                |page: &String| !anchor.is_empty() && !anchors(page).any(|it| it == anchor);
            if (!path.is_empty() && !exists(&path, files))
                || pages.get(&*path).is_some_and(lacks_heading)
            {
                findings.push(Finding::new(
                    format!("{file}:{number}"),
                    format!("links to {link}, which does not exist"),
                ));
            }
        }
        for path in line
            .split('`')
            .skip(1)
            .step_by(2)
            .filter(|code| looks_like_a_path(code, files))
        {
            let path = path.split_once(':').map_or(path, |(path, _)| path);
            if !exists(path.trim_end_matches('/'), files) {
                findings.push(Finding::new(
                    format!("{file}:{number}"),
                    format!("names {path}, which does not exist"),
                ));
            }
        }
    }
    findings
}

/// Returns the lines outside fenced code blocks, with their numbers.
fn outside_code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut fenced = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        fenced ^= line.trim_start().starts_with("```");
        !fenced
    })
}

/// Returns the anchor of each heading, as GitHub derives it.
fn anchors(page: &str) -> impl Iterator<Item = String> {
    let headings = outside_code(page).filter(|(_, line)| line.starts_with('#'));
    headings.map(|(_, line)| {
        let title = line.trim_start_matches('#').trim().to_lowercase();
        let kept = title.replace(|it: char| !it.is_alphanumeric() && !" -_".contains(it), "");
        kept.replace(' ', "-")
    })
}

/// Returns the targets of `[text](target)` within the repository.
fn links(line: &str) -> impl Iterator<Item = &str> {
    line.split("](").skip(1).filter_map(|rest| {
        let target = rest.split_once(')')?.0;
        (!target.contains("://") && !target.starts_with("mailto:")).then_some(target)
    })
}

fn normal(folder: &str, link: &str) -> String {
    let mut parts: Vec<&str> = folder.split('/').filter(|part| !part.is_empty()).collect();
    for part in link.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

fn looks_like_a_path(code: &str, files: &BTreeSet<String>) -> bool {
    let plain = code.chars().all(|c| {
        c.is_ascii_lowercase()
            || c.is_ascii_digit()
            || "._-/:".contains(c)
            || c.is_ascii_uppercase()
    });
    let Some((first, rest)) = code.split_once('/') else {
        return false;
    };
    // NAME is a placeholder. target/ is not a root folder, because git ignores it.
    let placeholder = rest.split(['/', '.']).any(|part| {
        part.len() > 1 && part.chars().all(|c| c.is_ascii_uppercase()) && !files.contains(code)
    });
    plain
        && !placeholder
        && files
            .iter()
            .any(|file| file.split_once('/').is_some_and(|(root, _)| root == first))
}

/// Returns whether the path is a file, or a folder with one in it.
fn exists(path: &str, files: &BTreeSet<String>) -> bool {
    files.contains(path)
        || files
            .range(format!("{path}/")..)
            .next()
            .is_some_and(|file| file.starts_with(&format!("{path}/")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_link_and_a_dead_path_are_found_and_live_ones_are_not() {
        let files: BTreeSet<String> = [
            "README.md",
            "docs/pipeline.md",
            "cli/src/lib.rs",
            "docs/a.md",
        ]
        .map(str::to_owned)
        .into();
        let text = "[ok](../README.md) [dead](gone.md) [out](https://example.org/x) [anchor](#here)\n\
                    `cli/src/lib.rs:12` and `cli/` live; `cli/src/gone.rs` does not; `GET /x`, `target/release/weft` and `cli/src/NAME.rs` are not paths\n\
                    ```\n`cli/src/fenced.rs`\n```\n";
        let found: Vec<String> = check_text("docs/a.md", text, &files, &Pages::new())
            .iter()
            .map(Finding::to_string)
            .collect();
        assert_eq!(
            found,
            [
                "docs/a.md:1: links to gone.md, which does not exist",
                "docs/a.md:2: names cli/src/gone.rs, which does not exist"
            ]
        );
    }

    #[test]
    fn a_link_to_a_missing_heading_is_found() {
        let text = "# The `weft` page, 2\n```\n# code\n```\n[a](#the-weft-page-2) [b](a.md#code)\n";
        let pages = Pages::from([("a.md", text.to_owned())]);
        assert_eq!(
            check_text("a.md", text, &["a.md".to_owned()].into(), &pages),
            [Finding::new(
                "a.md:5",
                "links to a.md#code, which does not exist"
            )]
        );
    }

    #[test]
    fn the_words_of_all_guides_count_together_and_those_of_other_pages_do_not() {
        let half = "word ".repeat(GUIDE_WORDS_MAX / 2);
        let files = ["docs/guide/a.md", "docs/guide/b.md", "docs/reference/c.md"];
        let mut pages = Pages::from(files.map(|file| (file, half.clone())));
        assert_eq!(check_length(&pages), None);
        pages.insert("docs/guide/c.md", "word".to_owned());
        assert!(check_length(&pages).is_some());
    }
}
