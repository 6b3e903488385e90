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

    /// Returns the patterns that match a name. It must be in lower case, and have a dot only
    /// between labels.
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
            assert_eq!(matches, expected, "{pattern} {name}");
        }
    }

    #[test]
    fn the_label_of_a_name_never_changes() {
        assert_eq!(Pattern::parse("example.com").unwrap().label(), 0xcfbf_f0d1);
    }
}
