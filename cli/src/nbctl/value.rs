//! Values in the notation of the command line (ovs-vsctl(8), Database Values).

use anyhow::{Context, Result, bail, ensure};
use uuid::Uuid;
use weft_ovsdb::{Atom, AtomType, BaseType, ColumnType, Datum, Real};
use weft_untrusted::printable;

/// The text that [`parse`] reads.
pub(super) fn text(datum: &Datum, kind: &ColumnType) -> String {
    let inner = elements(datum, atom_text).join(", ");
    match kind.is_map() {
        _ if kind.max == Some(1) && !datum.is_empty() => inner,
        true => format!("{{{inner}}}"),
        false => format!("[{inner}]"),
    }
}

/// The text without quotes, brackets and commas.
pub(super) fn bare(datum: &Datum) -> String {
    elements(datum, bare_atom).join(" ")
}

fn elements(datum: &Datum, text: fn(&Atom) -> String) -> Vec<String> {
    match datum {
        Datum::Set(set) => set.iter().map(text).collect(),
        Datum::Map(map) => map
            .iter()
            .map(|(key, value)| format!("{}={}", text(key), text(value)))
            .collect(),
    }
}

pub(super) fn bare_atom(atom: &Atom) -> String {
    atom.as_str()
        .map_or_else(|| atom.to_string(), str::to_owned)
}

pub(super) fn atom_text(atom: &Atom) -> String {
    let is_plain = |text: &str| {
        text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
            && text
                .chars()
                .all(|letter| letter.is_ascii_alphanumeric() || "_-.".contains(letter))
            && !matches!(text, "true" | "false")
            && uuid(text).is_none()
    };
    match atom.as_str() {
        Some(text) if !is_plain(text) => json(&text.into()),
        _ => bare_atom(atom),
    }
}

/// JSON without characters that could control a terminal.
pub(super) fn json(value: &serde_json::Value) -> String {
    let mut text = String::new();
    for letter in value.to_string().chars() {
        if matches!(letter, ' '..='~') || printable(letter, usize::MAX).starts_with(letter) {
            text.push(letter);
        } else {
            text.extend(
                letter
                    .encode_utf16(&mut [0; 2])
                    .iter()
                    .map(|unit| format!("\\u{unit:04x}")),
            );
        }
    }
    text
}

/// Parses a UUID in its usual form, with hyphens.
pub(super) fn uuid(text: &str) -> Option<Uuid> {
    text.parse().ok().filter(|_| text.len() == 36)
}

/// Parses a set or a map. Its brackets are optional.
pub(super) fn parse(text: &str, kind: &ColumnType) -> Result<Datum> {
    let (open, close) = if kind.is_map() {
        ('{', '}')
    } else {
        ('[', ']')
    };
    let mut rest = text.trim();
    if let Some(inner) = rest.strip_prefix(open) {
        rest = inner
            .strip_suffix(close)
            .with_context(|| format!("{close} is missing"))?
            .trim();
    }
    let (mut keys, mut values) = (Vec::new(), Vec::new());
    while !rest.is_empty() {
        keys.push(atom(&mut rest, &kind.key)?);
        if let Some(base) = &kind.value {
            rest = rest
                .trim_start()
                .strip_prefix('=')
                .context("a map needs KEY=VALUE")?
                .trim_start();
            values.push(atom(&mut rest, base)?);
        }
        rest = rest.trim_start();
        rest = rest.strip_prefix(',').unwrap_or(rest).trim_start();
    }
    let count = keys.len();
    let datum: Datum = match kind.is_map() {
        true => keys.into_iter().zip(values).collect(),
        false => keys.into_iter().collect(),
    };
    ensure!(datum.len() == count, "an element is repeated");
    kind.check(&datum)?;
    Ok(datum)
}

/// Takes an atom from the start of `rest`.
pub(super) fn atom(rest: &mut &str, base: &BaseType) -> Result<Atom> {
    let word = token(rest)?;
    let atom = match base.atom {
        AtomType::String => Some(Atom::from(&word)),
        AtomType::Integer => word.parse().ok().map(Atom::Integer),
        AtomType::Real => word.parse().ok().and_then(Real::new).map(Atom::Real),
        AtomType::Uuid => uuid(&word).map(Atom::Uuid),
        AtomType::Boolean => match word.as_str() {
            "true" | "yes" | "on" | "1" => Some(true.into()),
            "false" | "no" | "off" | "0" => Some(false.into()),
            _ => None,
        },
    };
    atom.with_context(|| format!("{word:?} is no {}", base.atom))
}

/// Takes a word or a quoted string from the start of `rest`.
pub(super) fn token(rest: &mut &str) -> Result<String> {
    if rest.starts_with('"') {
        let mut strings = serde_json::Deserializer::from_str(rest).into_iter();
        let Some(Ok(string)) = strings.next() else {
            bail!("{rest} is no valid quoted string");
        };
        *rest = &rest[strings.byte_offset()..];
        return Ok(string);
    }
    let mut word = String::new();
    let mut letters = rest.chars();
    while let Some(letter) = letters
        .next()
        .filter(|letter| !":=, []{}!<>".contains(*letter))
    {
        word.push(match letter {
            '\\' => letters.next().context("it ends with a backslash")?,
            letter => letter,
        });
        *rest = letters.as_str();
    }
    ensure!(
        !word.is_empty(),
        "a word is missing before {rest:?}; put text with punctuation in double quotes"
    );
    Ok(word)
}
