//! Reads the commands of the manual, so that tests run what users read.
//!
//! `docs/design/tooling.md` describes the kinds of code block, and which test runs which page.

/// Returns the language and the text of each fenced code block of a Markdown page.
pub fn blocks(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let fenced = page.split("```").skip(1).step_by(2);
    fenced.filter_map(|block| block.split_once('\n'))
}

/// Returns the text of each `sh` block.
pub fn scripts(page: &str) -> impl Iterator<Item = &str> {
    blocks(page).filter_map(|(language, text)| (language == "sh").then_some(text))
}
