//! Names that Kubernetes accepts (RFC 1123, as `kubectl explain` has it).
//!
//! Must not: accept a name that the API server refuses, because names become parts of row names.

/// Returns whether a name is a label, like the name of a namespace: lower case letters, digits and
/// `-`, at most 63, not `-` at either end.
#[must_use]
pub fn is_label(name: &str) -> bool {
    name.len() <= 63 && is_part(name)
}

/// Returns whether a name is a subdomain, like the name of a pod or node: labels joined by dots, at
/// most 253 characters.
#[must_use]
pub fn is_subdomain(name: &str) -> bool {
    name.len() <= 253 && name.split('.').all(is_part)
}

/// Returns whether a text is valid between the dots of a name, regardless of its length.
fn is_part(part: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    !part.is_empty() && part.bytes().all(inner) && !part.starts_with('-') && !part.ends_with('-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_accepted_as_kubernetes_accepts_them() {
        for name in ["a", "shop", "web-0", "0", &"a".repeat(63)] {
            assert!(is_label(name) && is_subdomain(name), "{name}");
        }
        for name in ["", "-a", "a-", "A", "a_b", "a b", "ä", &"a".repeat(64)] {
            assert!(!is_label(name), "{name}");
        }
        assert!(is_subdomain("node-1.example.com"));
        for name in [
            "",
            ".",
            "a.",
            ".a",
            "a..b",
            "a.-b",
            "a_b",
            &"a.".repeat(127).repeat(2),
        ] {
            assert!(!is_subdomain(name), "{name}");
        }
    }
}
