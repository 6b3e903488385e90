//! Numbers, times and lists as they appear in sentences.

/// `1 pod`, `3 pods`.
pub fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Where a switch port of this type is, if it has no single interface.
pub(crate) fn whereabouts(kind: &str) -> Option<&'static str> {
    match kind {
        "virtual" => Some("A virtual port is at the parent that has announced its address last."),
        "external" => Some("An external port is a machine on the switch's physical network."),
        "localport" => Some("A localport is on each node that has an interface for it."),
        _ => None,
    }
}

/// `18,204`.
pub(crate) fn grouped(number: u64) -> String {
    match number / 1000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", grouped(thousands), number % 1000),
    }
}

/// `80 ms`, `30 s`, `5 min`, `7 h`, `3 days`.
pub fn duration(milliseconds: u64) -> String {
    match milliseconds / 1000 {
        0..2 => format!("{milliseconds} ms"),
        seconds @ 2..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds @ 7200..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// The time since a recorded event. Switches do not know it to the millisecond.
pub(crate) fn age(last_ms: u64, now_ms: u64) -> String {
    match now_ms.saturating_sub(last_ms) {
        age @ 0..2_000 => format!("{} s", age / 1000),
        age => duration(age),
    }
}

/// The time of day in UTC, as the log has it.
pub(crate) fn time_of_day(epoch_ms: u64) -> String {
    let seconds = epoch_ms / 1000;
    format!(
        "{:02}:{:02}:{:02}",
        seconds / 3600 % 24,
        seconds / 60 % 60,
        seconds % 60
    )
}

/// The first few items, and the number of the others.
pub fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    let mut items = items.into_iter();
    let first = Vec::from_iter(items.by_ref().take(6).map(|it| it.to_string())).join(", ");
    match items.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// All items. A table shortens such a cell for a terminal.
pub fn whole_list(items: impl IntoIterator<Item = impl ToString>) -> String {
    Vec::from_iter(items.into_iter().map(|it| it.to_string())).join(", ")
}

/// `512 bytes`, `34 kB`, `7 GB`.
pub(crate) fn size(bytes: u64) -> String {
    let units = [(12, "TB"), (9, "GB"), (6, "MB"), (3, "kB")].into_iter();
    let mut sizes = units.map(|(digits, unit)| (bytes / 10u64.pow(digits), unit));
    let (number, unit) = sizes.find(|it| it.0 >= 2).unwrap_or((bytes, "bytes"));
    format!("{number} {unit}")
}
