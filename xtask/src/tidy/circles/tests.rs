//! Circles in crates of a few lines.

use super::*;

/// Returns the findings for a crate with these files below `src/`, and this list.
fn findings(files: &[(&str, &str)], list: &str) -> Vec<String> {
    let mut modules = Crate::default();
    for (path, text) in [("lib.rs", "pub use a::A;")].iter().chain(files) {
        modules.add(path, path, text).unwrap();
    }
    let found = compare(&Vec::from_iter(modules.uses()), list);
    found.iter().map(Finding::to_string).collect()
}

/// Returns true if `b.rs` with this text closes a circle with `a.rs`.
fn is_circle(text: &str) -> bool {
    let a = ("a.rs", "use crate::b::B; pub struct A;");
    !findings(&[a, ("b.rs", text)], "").is_empty()
}

#[test]
fn every_way_to_name_an_item_closes_a_circle() {
    for text in [
        "use crate::a::A;",
        "use super::a::A as _;",
        "use crate::{a::{self as other}, c}; fn f(_: other::A) {}",
        "use crate::a::*;",
        "use crate::A;",
        "pub(crate) use crate::a::A; fn f(_: A) {}",
        "fn f() { assert!(crate::a::A::new()) }",
        "mod inner { use super::super::a::A; }",
        "#[cfg(test)] mod tests; use crate::a::A;",
    ] {
        assert!(is_circle(text), "{text}");
    }
}

#[test]
fn tests_comments_and_re_exports_close_no_circle() {
    for text in [
        "/// [`crate::a::A`]\nconst C: &str = \"crate::a::A\"; // crate::a::A",
        "#[cfg(test)] mod tests { use crate::a::A; }",
        "#[cfg(all(test, unix))] use crate::a::A;",
        "pub use crate::a::A;",
        "pub(crate) use crate::a::A;",
        "use crate::a; fn f(a: u8) {}",
        "use uuid::uuid;",
    ] {
        assert!(!is_circle(text), "{text}");
    }
}

#[test]
fn a_child_may_use_its_parent_but_siblings_may_not_use_each_other() {
    let parent = ("a.rs", "use x::X; pub use y::y; struct A;");
    let x = ("a/x.rs", "use super::{A, y};");
    let with = |y| findings(&[parent, x, ("a/y.rs", y)], "").len();
    assert_eq!(with("use super::A;"), 0);
    assert_eq!(with("use super::X;"), 1);
}

#[test]
fn the_list_must_name_exactly_the_circles_of_the_code() {
    let (a, c) = (("a.rs", "use crate::b::B;"), ("c.rs", "use crate::A;"));
    let with = |b, list| findings(&[a, ("b.rs", b), c], list);
    let unlisted = with("use crate::A;", "# Header.\n");
    let (problem, paragraph) = unlisted[0].split_once("empty line:\n").unwrap();
    assert!(problem.contains("b.rs uses a.rs: A"), "{problem}");
    let list = format!("# Header.\n\n{paragraph}\n");
    assert_eq!(with("use crate::A;", &list), [""; 0]);

    let stale =
        format!("{LIST}: this circle is gone or has changed; delete its paragraph: a.rs, b.rs");
    assert_eq!(with("", &list), [stale.as_str()]);
    let grown = with("use crate::c::C;", &list);
    assert!(grown[0].ends_with("a.rs\nb.rs\nc.rs"), "{grown:?}");
    assert_eq!(grown[1..], [stale]);
}
