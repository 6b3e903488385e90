//! Tests of entries, of the document and of the normal form. The proxy's tests add raw requests.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::internal::*;
use crate::pattern::Pattern;
use crate::target::normal_target;

fn entry(method: &str, path: &str) -> Entry {
    Entry {
        method: method.to_owned(),
        path: path.to_owned(),
        ..Entry::default()
    }
}

fn header(name: &str, value: Option<&str>) -> Entry {
    let (name, value) = (name.to_owned(), value.map(str::to_owned));
    Entry {
        headers: vec![Header { name, value }],
        ..Entry::default()
    }
}

/// `request` is a method and a target, and then headers after bars.
fn decision(rules: &[&[Entry]], request: &str) -> Decision {
    let mut lines = request.split('|');
    let mut request: Request = lines.next().unwrap().parse().unwrap();
    lines.for_each(|line| request.add_header(line).unwrap());
    let rule = |entries: &&[Entry]| Rule {
        name: String::new(),
        entries: entries.to_vec(),
    };
    decide(&Vec::from_iter(rules.iter().map(rule)), &request)
}

fn allows(entry: &Entry, request: &str) -> bool {
    decision(&[std::slice::from_ref(entry)], request) != Decision::Denied
}

#[test]
fn a_pattern_matches_the_whole_value_with_the_meaning_of_re2() {
    for (pattern, matching, other) in [
        ("/a", "/a", "/a?b"),
        ("GET|POST", "POST", "GETS"),
        ("/a|/ab", "/ab", "/x/ab"),
        ("^/a.*$", "/ab", "/b/a"),
        ("(?i)/a", "/A", "/B"),
        (r"/\d{1,3}", "/123", "/1234"),
        ("/orders/{id}", "/orders/{id}", "/orders/7"),
        ("a{,2}", "a{,2}", "aa"),
        (r"\Q.*\E+", ".**", "ab"),
        (r"\<a\>", "<a>", "a"),
        (r"\x{41}\101", "AA", "A"),
        ("[a&&b]", "&", "c"),
        ("[a~~a]", "a", "b"),
        ("[+--]", ",", "a"),
        ("[a[b]]", "[]", "b"),
        ("[]a]", "]", "b"),
        ("[^]a]", "b", "]"),
        (r"[\w-.]+", "a-b.c", "a/b"),
        ("[a-z0-9-]+", "a-1", "A"),
        ("[[:digit:]x]+", "1x", "y"),
        ("/(?P<user>[^/]{1,255})", "/a", "/a/b"),
    ] {
        let compiled = Pattern::new(pattern).unwrap_or_else(|error| panic!("{pattern}: {error}"));
        assert!(compiled.matches(matching), "{pattern} {matching}");
        assert!(!compiled.matches(other), "{pattern} {other}");
    }
}

#[test]
fn an_invalid_or_huge_pattern_is_refused_in_one_line_with_a_remedy() {
    let (long, deep) = ("a".repeat(1025), "(".repeat(200) + &")".repeat(200));
    for (pattern, reason) in [
        ("a)|(b", "unopened group"),
        (r"a\", "backslash"),
        ("(?x)a#", "unknown flag"),
        ("[a", "unclosed"),
        ("*", "repetition"),
        (r"(a)\1", "backreferences"),
        ("(?!a)", "look-around"),
        (r"\pL", "Unicode"),
        ("[[:word:][:x:]]", "unknown character class"),
        ("((a{1000}){1000}){1000}", "64 KiB"),
        (&long, "the limit is 1024"),
        (&deep, "nested"),
    ] {
        let error = entry("GET", pattern).check().expect_err(pattern);
        let EntryError { field, message } = &error;
        assert_eq!(*field, "path");
        assert!(message.contains(reason), "{pattern}: {error}");
        assert!(message.contains("; ") && !message.contains('\n'), "{error}");
    }
    assert_eq!(header("a b", None).check().unwrap_err().field, "headers");
}

#[test]
fn the_first_matching_entry_decides_and_an_invalid_one_matches_nothing() {
    let first = [entry("", "(.*")];
    let second = [entry("PUT", ""), entry("GET", "/orders/[0-9]+")];
    for (request, expected) in [
        ("GET /orders/7", Decision::Allowed { rule: 1, entry: 1 }),
        (
            "GET /x/../orders/%37",
            Decision::Allowed { rule: 1, entry: 1 },
        ),
        ("PUT /x", Decision::Allowed { rule: 1, entry: 0 }),
        ("GET /orders/7?a", Decision::Denied),
        ("GET /a%2Fb?c", Decision::Redirected("/a/b?c".to_owned())),
        ("GET /orders/..;/7", Decision::Refused(400)),
        ("get /orders/7", Decision::Refused(400)),
    ] {
        assert_eq!(decision(&[&first, &second], request), expected, "{request}");
    }
}

#[test]
fn a_host_is_matched_with_its_case_and_port() {
    let host = |pattern: &str| Entry {
        host: pattern.to_owned(),
        ..Entry::default()
    };
    for (pattern, request, expected) in [
        ("api", "GET /|Host: api", true),
        ("api", "GET http://api", true),
        ("api", "GET http://other/|Host: api", false),
        ("api", "GET /|Host: api:80", false),
        ("api", "GET /|Host: API", false),
        (".+", "GET /", false),
    ] {
        assert_eq!(allows(&host(pattern), request), expected, "{request}");
    }
    for invalid in ["", "a@b", "a b", "a:", "a:b", "a:1:2", "[a]", "a/b", "a,b"] {
        let refused = decision(&[], &format!("GET /|Host: {invalid}"));
        assert_eq!(refused, Decision::Refused(400), "{invalid}");
    }
    assert_eq!(decision(&[], "GET http://[fd00::1]:80/"), Decision::Denied);
}

#[test]
fn a_header_matches_only_as_the_server_receives_it() {
    for (value, request, expected) in [
        (None, "GET /|x-role:", true),
        (None, "GET /", false),
        (Some("a"), "GET /|X-ROLE: a", true),
        (Some("a"), "GET /|X-Role: A", false),
        (Some("ab"), "GET /|X-Role: a", false),
        (Some("a"), "GET /|X-Role: a|X-Role: b", false),
        (Some("a,b"), "GET /|X-Role: a|X-Role: b", true),
        (Some("a"), "GET /|X-Role: a|Connection: x-role", false),
    ] {
        assert_eq!(
            allows(&header("X-Role", value), request),
            expected,
            "{request}"
        );
    }
}

#[test]
fn an_entry_is_printed_without_the_values_of_its_headers() {
    assert_eq!(entry("GET", "/public/.*").to_string(), "GET /public/.*");
    let text = header("Token", Some("secret")).to_string();
    assert_eq!(text, "any request, header Token: …");
}

#[test]
fn a_document_keeps_its_format() {
    let text = r#"{"format":1,"rules":{"a":[{},{"path":"/a"},{"headers":[{"name":"A"}]}]},"tickets":{"2147483648":["a"]}}"#;
    let entries = vec![Entry::default(), entry("", "/a"), header("A", None)];
    let rules = Rules {
        rules: [("a".to_owned(), entries)].into(),
        tickets: [(1 << 31, vec!["a".to_owned()])].into(),
    };
    assert_eq!(rules.to_json(), text);
    assert_eq!(Rules::from_json(text), Ok(rules));
    assert_eq!(
        Rules::from_json(r#"{"format":2}"#),
        Err(RulesError::Format(2))
    );
    assert!(Rules::from_json(r#"{"format":1}"#).is_err());
}

#[test]
fn a_broken_entry_allows_nothing_and_harms_no_other() {
    let text = r#"{"format":1,"tickets":{"1":["a","b","missing"]},"rules":{"b":{},
        "a":[[],null,{"query":"x"},{"path":7},{"path":null},{"path":"(.*"},{"path":"/a"}]}}"#;
    let (table, problems) = Table::compile(&Rules::from_json(text).unwrap(), &Table::default());
    assert_eq!(problems.len(), 1, "{problems:?}");
    for (ticket, path, expected) in [
        (1, "/a", Some(true)),
        (1, "/b", Some(false)),
        (2, "/a", None),
    ] {
        let (name, value) = ("Host", b"api");
        let request = normalise("GET", path, vec![Field { name, value }]).unwrap();
        assert_eq!(table.allows(ticket, &request), expected, "{ticket} {path}");
    }
}

#[test]
fn the_size_of_a_chunk_is_only_hexadecimal_digits() {
    for (line, size) in [("0", 0), ("1F", 31), ("a ; b=\"c\"", 10)] {
        assert_eq!(chunk_size(line.as_bytes()), Some(size), "{line}");
    }
    for line in ["", " 1", "+1", "0x1", "1 2", "1;\0", "ffffffffffffffff"] {
        assert_eq!(chunk_size(line.as_bytes()), None, "{line}");
    }
}

fn text_of(parts: &'static [&'static str]) -> impl Strategy<Value = String> {
    vec(select(parts), 0..10).prop_map(|parts| parts.concat())
}

#[rustfmt::skip]
const PATH_PARTS: &[&str] = &[
    "/", "/", "/", ".", "..", "a", "2e", "%", "%2e", "%2F", "%5c", "%25", "%32", "\\", ";", "?", "{",
];
#[rustfmt::skip]
const PATTERN_PARTS: &[&str] = &[
    "a", "b", "(", ")", "|", "[a", "]", "\\", "(?i)", "(?m)", "(?x)", "#", "^", "$", "*", "{", "}",
    "\\Q", "\\E",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn a_normal_target_is_stable_and_has_no_dot_segment_after_decoding(rest in text_of(PATH_PARTS)) {
        let normal = match normal_target(&format!("/{rest}")) {
            Ok(normal) => normal.into_owned(),
            Err(Refusal::Redirect(normal)) => normal,
            Err(Refusal::Status(..)) => return Ok(()),
        };
        prop_assert_eq!(normal_target(&normal), Ok(normal.as_str().into()));
        let path = normal.split('?').next().unwrap().to_ascii_lowercase();
        let path = path.replace("%2e", ".").replace("%2f", "/").replace("%5c", "/");
        prop_assert!(path.starts_with('/') && !path.contains("//") && !path.contains('\\'));
        let mut names = path.split('/').filter_map(|segment| segment.split(';').next());
        prop_assert!(!names.any(|name| name == "." || name == ".."), "{normal}");
    }

    #[test]
    fn no_pattern_escapes_its_anchors(pattern in text_of(PATTERN_PARTS)) {
        // No part matches this letter.
        if let (false, Ok(compiled)) = (pattern.is_empty(), Pattern::new(&pattern)) {
            for value in ["z", "az", "za", "bz", "zb"] {
                prop_assert!(!compiled.matches(value), "{value}");
            }
        }
    }
}
