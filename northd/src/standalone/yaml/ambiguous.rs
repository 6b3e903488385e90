//! Unquoted values that are text in YAML 1.2, and a boolean or a number for kubectl.

use serde_json::Value;

/// Returns the boolean or number that kubectl reads; `None` if it reads text too.
pub(super) fn value_of(text: &str) -> Option<Value> {
    match text {
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" => Some(true.into()),
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" => Some(false.into()),
        _ => integer(text).map(Value::from),
    }
}

/// Reads an integer with underscores or a leading zero.
fn integer(text: &str) -> Option<i64> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    if !unsigned.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    let digits = unsigned.replace('_', "");
    let (radix, digits) = match digits.split_at_checked(2) {
        Some(("0x", rest)) => (16, rest),
        Some(("0o", rest)) => (8, rest),
        Some(("0b", rest)) => (2, rest),
        // `089` is not octal, and kubectl reads it as a decimal number.
        _ if digits.starts_with('0') && !digits.contains(['8', '9']) => (8, &*digits),
        _ => (10, &*digits),
    };
    let number = i64::from_str_radix(digits, radix).ok()?;
    match text.starts_with('-') {
        true => number.checked_neg(),
        false => Some(number),
    }
}
