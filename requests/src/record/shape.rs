//! The placeholders in recorded paths. The normal form escapes braces, so no request has one.
//!
//! | placeholder | stands for |
//! | --- | --- |
//! | `{number}` | a segment of digits |
//! | `{uuid}` | a UUID with hyphens |
//! | `{id}` | a segment that may be a key or a secret: see `is_id` |
//! | `{any}` | a segment or a host that has had more than 16 values |
//! | `{rest}` | all that follows 12 segments or 256 bytes |

/// Returns the segments of a path, with placeholders. Those that it has already stay.
pub(super) fn segments(path: &str) -> impl Iterator<Item = &str> {
    let (mut length, mut has_ended) = (0_usize, false);
    let all = path.split('/').skip(1).map(generalised).enumerate();
    all.map_while(move |(index, segment)| {
        length = length.saturating_add(segment.len()).saturating_add(1);
        let is_rest = segment == REST || index >= DEPTH_MAX || length > LENGTH_MAX;
        let segment = if is_rest { REST } else { segment };
        (!std::mem::replace(&mut has_ended, is_rest)).then_some(segment)
    })
}

fn generalised(segment: &str) -> &str {
    if !segment.is_empty() && segment.bytes().all(|it| it.is_ascii_digit()) {
        NUMBER
    } else if is_uuid(segment) {
        UUID
    } else if is_id(segment) {
        ID
    } else {
        segment
    }
}

/// Returns whether a segment has more than 48 bytes, has a parameter such as `;jsessionid=…`, or
/// has at least 16 letters and digits, of which four are digits.
fn is_id(segment: &str) -> bool {
    let is_key = segment.len() >= 16
        && segment.bytes().all(|it| it.is_ascii_alphanumeric())
        && segment.bytes().filter(u8::is_ascii_digit).count() >= 4;
    is_key || segment.len() > SEGMENT_MAX || segment.contains(';')
}

fn is_uuid(segment: &str) -> bool {
    let mut pairs = segment.bytes().zip(UUID_FORM.bytes());
    segment.len() == UUID_FORM.len()
        && pairs.all(|(byte, form)| match form {
            b'-' => byte == b'-',
            _ => byte.is_ascii_hexdigit(),
        })
}

/// Returns whether a recorded path stands for paths with any names in one place.
#[must_use]
pub fn is_folded(path: &str) -> bool {
    segments(path).any(|it| [ANY, REST].contains(&it))
}

/// Returns the pattern that matches a recorded path with any query, such as
/// `/orders/[0-9]+(\?.*)?`.
#[must_use]
pub fn path_pattern(path: &str) -> String {
    let mut pattern = String::new();
    for segment in segments(path) {
        pattern.push('/');
        match segment {
            NUMBER => pattern.push_str("[0-9]+"),
            UUID => pattern.push_str("[-0-9a-fA-F]{36}"),
            ID | ANY => pattern.push_str("[^/?]+"),
            REST => return pattern + ".*",
            // `regex::escape` also escapes `-`, `&`, `~` and `#`, which only clutters a path.
            _ => segment.chars().for_each(|character| {
                pattern.extend(r"\.+*?()|[]{}^$".contains(character).then_some('\\'));
                pattern.push(character);
            }),
        }
    }
    pattern + r"(\?.*)?"
}

pub(super) const NUMBER: &str = "{number}";
pub(super) const UUID: &str = "{uuid}";
pub(super) const ID: &str = "{id}";
pub(super) const ANY: &str = "{any}";
pub(super) const REST: &str = "{rest}";
/// `x` is a hexadecimal digit.
pub(super) const UUID_FORM: &str = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";
/// Most bytes of a segment that is recorded.
const SEGMENT_MAX: usize = 48;
/// Most segments before `{rest}`.
const DEPTH_MAX: usize = 12;
/// Most bytes before `{rest}`.
const LENGTH_MAX: usize = 256;
