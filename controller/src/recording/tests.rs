//! Errors for invalid recordings.

use super::*;

fn played(lines: &[&str]) -> String {
    let outcome = replay(lines.join("\n").as_bytes());
    outcome.map_or_else(|error| error.to_string(), |count| count.to_string())
}

const BEGAN: &str =
    r#"{"node":"n1","life":1,"side":"openflow","at":5,"event":{"began":{"probe_ms":5000}}}"#;

#[test]
fn an_invalid_recording_is_refused_with_its_line_number() {
    assert_eq!(played(&[]), "0");
    assert_eq!(played(&[BEGAN]), "1");
    for (line, expected) in [
        ("{", "line 2"),
        (r#"{"node":"n1"}"#, "missing field `at`"),
        (
            r#"{"node":"n2","life":1,"side":"openflow","at":5,"event":"tick"}"#,
            "must have \"began\"",
        ),
        (
            r#"{"node":"n1","life":1,"side":"openflow","at":5,"event":{"said":"06"}}"#,
            "without a header",
        ),
        (
            r#"{"node":"n1","life":1,"side":"openflow","at":5,"event":{"said":"0x"}}"#,
            "not hexadecimal",
        ),
        (
            r#"{"node":"n1","life":1,"side":"openflow","at":5,"event":"nothing"}"#,
            "not an event",
        ),
        (
            r#"{"node":"n1","life":1,"side":"openflow","at":5,"event":"tick","effects":[{"close":"x"}]}"#,
            "other effects",
        ),
    ] {
        let outcome = played(&[BEGAN, line]);
        assert!(outcome.contains(expected), "{line}\n returned {outcome}");
    }
}
