//! The ACL of a rule that allows a domain name. northd writes one for each name:
//!
//! ```text
//!   match         inport == @pods && ct_label.label == LABEL && tcp.dst == 443
//!   label         LABEL
//!   external_ids  weft-domain-name=*.example.com, weft-dns-servers="10.96.0.10 fd00::a"
//! ```
//!
//! As it is written, the match only keeps the connections open that the ACL has allowed before.
//! With [`NAME`], the comparison of the label also holds for each address that the sender has
//! resolved the name to. So a reader that does not know the key allows nothing.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use uuid::Uuid;

/// Key of `ACL.external_ids`: a [`Pattern`].
pub const NAME: &str = "weft-domain-name";
/// Key of `ACL.external_ids`: the virtual addresses whose DNS answers count, separated by spaces.
pub const SERVERS: &str = "weft-dns-servers";
/// The bit that the label of every pattern has.
pub const LABEL_BIT: u32 = 1 << 31;

/// A domain name in lower case and without a final dot. A leading `*.` stands for one or more
/// labels.
///
/// A *glob* is a `matchPattern` of Cilium, and its text starts with `pattern:`. There `*` stands
/// for any characters within a label, a leading `**.` for one or more labels, and `*` alone for all
/// names.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Pattern(Arc<str>);

impl Pattern {
    /// Parses an entry of `domainNames`. `None` if the API refuses it, or if DNS cannot carry it.
    #[must_use]
    pub fn parse(text: &str) -> Option<Pattern> {
        let text = text.strip_suffix('.').unwrap_or(text);
        let fixed = text.strip_prefix("*.").unwrap_or(text);
        let is_valid = text.len() <= 253 && fixed.contains('.') && fixed.split('.').all(is_label);
        is_valid.then(|| Pattern(text.to_ascii_lowercase().into()))
    }

    /// Parses a `matchName` or `matchPattern`. `None` if it has an empty label, or a character that
    /// Cilium refuses.
    #[must_use]
    pub fn of_cilium(text: &str) -> Option<Pattern> {
        let plain = Pattern::parse(text).filter(|_| !text.contains('*'));
        plain.or_else(|| {
            let text = text.strip_suffix('.').unwrap_or(text);
            let is_label = |label: &str| {
                let is_valid = |it: char| it.is_ascii_alphanumeric() || "-_*".contains(it);
                (1..=63).contains(&label.len()) && label.chars().all(is_valid)
            };
            let is_valid = text.len() <= 253 && text.split('.').all(is_label);
            is_valid.then(|| Pattern([GLOB, &text.to_ascii_lowercase()].concat().into()))
        })
    }

    /// Parses the text that a pattern prints.
    #[must_use]
    pub fn stored(text: &str) -> Option<Pattern> {
        text.strip_prefix(GLOB)
            .map_or_else(|| Pattern::parse(text), Pattern::of_cilium)
    }

    /// Returns it as its policy has it.
    #[must_use]
    pub fn written(&self) -> &str {
        self.0.strip_prefix(GLOB).unwrap_or(&self.0)
    }

    /// Returns whether it is a glob, which [`Pattern::matching`] does not find.
    #[must_use]
    pub fn is_glob(&self) -> bool {
        self.0.starts_with(GLOB)
    }

    /// Returns the entries of a sorted collection whose patterns match a name in lower case.
    /// `range` returns its entries within a range. Of all patterns, only globs are compared one by
    /// one.
    pub fn look_up<'a, T, I: Iterator<Item = (&'a Pattern, T)>>(
        name: &str,
        range: impl FnMut(RangeInclusive<Pattern>) -> I,
    ) -> impl Iterator<Item = I::Item> {
        let others = Pattern::matching(name).map(|it| it.clone()..=it);
        let candidates = others.chain([Pattern::globs()]).flat_map(range);
        candidates.filter(move |it| it.0.matches(name))
    }

    /// Returns a range of patterns that contains all globs, and few others.
    fn globs() -> RangeInclusive<Pattern> {
        Pattern(GLOB.into())..=Pattern([GLOB, "~"].concat().into())
    }

    /// Returns whether it matches a name in lower case.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        let Some(glob) = self.0.strip_prefix(GLOB) else {
            return match self.0.strip_prefix('*') {
                Some(parent) => name.ends_with(parent),
                None => *self.0 == *name,
            };
        };
        let (has_more, rest) = after_subdomains(glob);
        let mut labels = name.rsplit('.');
        let fits = |own| labels.next().is_some_and(|label| label_matches(own, label));
        rest.is_none_or(|it| it.rsplit('.').all(fits)) && labels.next().is_some() == has_more
    }

    /// Returns a name that only patterns at least as wide match. Its stars stand for labels that no
    /// pattern spells out.
    #[must_use]
    pub fn example(&self) -> String {
        match self.0.strip_prefix(GLOB).map(after_subdomains) {
            Some((true, Some(rest))) => format!("*.*.{rest}"),
            Some((_, rest)) => rest.unwrap_or("*").to_owned(),
            None => self.0.replace('*', "*.*"),
        }
    }

    /// Returns the patterns other than globs that match a name. It must be in lower case, and have
    /// a dot only between labels.
    pub fn matching(name: &str) -> impl Iterator<Item = Pattern> {
        let parents = name.match_indices('.').filter_map(|(at, _)| name.get(at..));
        let wildcards = parents.map(|parent| Pattern(["*", parent].concat().into()));
        std::iter::once(Pattern(name.into())).chain(wildcards)
    }

    /// Returns the label of the connections that the pattern has allowed. Open connections keep
    /// it, so it must be the same in all versions.
    #[must_use]
    pub fn label(&self) -> u32 {
        let hash = Uuid::new_v5(&Uuid::NAMESPACE_DNS, self.0.as_bytes());
        hash.as_fields().0 | LABEL_BIT
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns whether a glob starts with any number of labels, and its labels after these.
fn after_subdomains(glob: &str) -> (bool, Option<&str>) {
    match (glob, glob.trim_start_matches('*')) {
        (_, "") => (true, None),
        (_, rest) if glob.starts_with("**") && rest.starts_with('.') => (true, rest.get(1..)),
        _ => (false, Some(glob)),
    }
}

/// Takes the first place of each part between two stars, so no input makes it backtrack.
fn label_matches(own: &str, label: &str) -> bool {
    let mut parts = own.split('*');
    let (first, Some(last)) = (parts.next().unwrap_or_default(), parts.next_back()) else {
        return own == label;
    };
    let inner = label
        .strip_prefix(first)
        .and_then(|it| it.strip_suffix(last));
    parts
        .try_fold(inner, |rest, part| Some(Some(rest?.split_once(part)?.1)))
        .flatten()
        .is_some()
}

/// The start of a glob's text. No other pattern has a colon.
const GLOB: &str = "pattern:";

fn is_label(label: &str) -> bool {
    let is_outer = |it: char| it.is_ascii_alphanumeric();
    let is_inner = |it: char| is_outer(it) || it == '-' || it == '_';
    label.len() <= 63
        && label.starts_with(is_outer)
        && label.ends_with(is_outer)
        && label.chars().all(is_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_api_accepts_is_a_pattern() {
        for (text, expected) in [("Example.COM.", "example.com"), ("*.a_b.c", "*.a_b.c")] {
            assert_eq!(Pattern::parse(text).unwrap().to_string(), expected);
        }
        let (wide, long) = ("a".repeat(64) + ".b", "a.".repeat(127) + "b");
        for text in [
            "", ".", "com", "*", "*.com", "a.*.c", "*a.b.c", "*.*.b.c", "a..b", "a.b..", "-a.b",
            "a_.b", "a b.c", "ä.b", &wide, &long,
        ] {
            assert_eq!(Pattern::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_wildcard_stands_for_one_or_more_whole_labels() {
        for (pattern, name, expected) in [
            ("example.com", "example.com", true),
            ("example.com", "www.example.com", false),
            ("*.example.com", "www.example.com", true),
            ("*.example.com", "a.b.example.com", true),
            ("*.example.com", "example.com", false),
            ("*.example.com", "badexample.com", false),
            ("*.example.com", "www.example.com.evil.org", false),
        ] {
            let pattern = Pattern::parse(pattern).unwrap();
            let matches = Pattern::matching(name).any(|it| it == pattern);
            assert_eq!(
                [matches, pattern.matches(name)],
                [expected; 2],
                "{pattern} {name}"
            );
        }
    }

    #[test]
    fn a_star_of_cilium_stays_within_a_label() {
        for (pattern, matched, others) in [
            (
                "*.Example.com.",
                "a.example.com",
                "example.com a.b.example.com",
            ),
            (
                "**.example.com",
                "a.example.com a.b.example.com",
                "example.com aexample.com",
            ),
            ("*example.com", "example.com aexample.com", "a.example.com"),
            ("a*b*b.*.c", "abb.x.c axbxb.y.c", "ab.x.c abb.c abbx.x.c"),
            ("*", "a a.b.c", ""),
            ("_ldap._tcp.corp", "_ldap._tcp.corp", "a._tcp.corp"),
            ("intranet", "intranet", "a.intranet"),
        ] {
            let pattern = Pattern::of_cilium(pattern).unwrap();
            assert_eq!(
                Pattern::stored(&pattern.to_string()).as_ref(),
                Some(&pattern)
            );
            assert!(Pattern::globs().contains(&pattern) && pattern.matches(&pattern.example()));
            assert!(
                matched.split(' ').all(|it| pattern.matches(it)),
                "{pattern}"
            );
            assert!(
                !others.split_whitespace().any(|it| pattern.matches(it)),
                "{pattern}"
            );
        }
        for text in ["", "a..b", "a b", "a:b", "(a|b).c", &"*".repeat(64)] {
            assert_eq!(Pattern::of_cilium(text), None, "{text}");
        }
        let [one, many] = ["*.a.b", "**.a.b"].map(|it| Pattern::of_cilium(it).unwrap());
        assert!(many.matches(&one.example()) && !one.matches(&many.example()));
    }

    #[test]
    fn the_label_of_a_name_never_changes() {
        assert_eq!(Pattern::parse("example.com").unwrap().label(), 0xcfbf_f0d1);
    }
}
