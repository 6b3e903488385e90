//! Parser for the elements of flow text: pieces between commas, with their columns, and numbers.

use crate::error::TextError;

/// A piece of flow text, and the 1-based column where it starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Piece<'a> {
    pub(crate) text: &'a str,
    pub(crate) column: usize,
}

impl<'a> Piece<'a> {
    pub(crate) fn new(text: &'a str) -> Piece<'a> {
        Piece { text, column: 1 }
    }

    /// Returns a part of this piece. `text` must be a slice of `self.text`.
    pub(crate) fn part(self, text: &'a str) -> Piece<'a> {
        // Both are slices of the same text, so the difference of their addresses is the offset.
        let offset = (text.as_ptr() as usize).saturating_sub(self.text.as_ptr() as usize);
        Piece {
            text,
            column: self.column.saturating_add(offset),
        }
    }

    pub(crate) fn trim(self) -> Piece<'a> {
        self.part(self.text.trim())
    }

    pub(crate) fn error(self, message: impl Into<String>) -> TextError {
        TextError::new(message, self.column, self.text)
    }

    pub(crate) fn strip_prefix(self, prefix: &str) -> Option<Piece<'a>> {
        self.text.strip_prefix(prefix).map(|rest| self.part(rest))
    }

    pub(crate) fn split_once(self, separator: &str) -> Option<(Piece<'a>, Piece<'a>)> {
        let (head, tail) = self.text.split_once(separator)?;
        Some((self.part(head), self.part(tail)))
    }

    /// Like [`Piece::split_once`]. Without the separator, the first part is the whole piece.
    pub(crate) fn split_optional(self, separator: &str) -> (Piece<'a>, Option<Piece<'a>>) {
        let parts = self.split_once(separator);
        parts.map_or((self, None), |(head, tail)| (head, Some(tail)))
    }

    pub(crate) fn rsplit_once(self, separator: &str) -> Option<(Piece<'a>, Piece<'a>)> {
        let (head, tail) = self.text.rsplit_once(separator)?;
        Some((self.part(head), self.part(tail)))
    }

    /// Splits `NAME(ARGUMENTS)` into name and arguments. Returns `None` for any other text.
    pub(crate) fn call(self) -> Option<(Piece<'a>, Piece<'a>)> {
        let (name, rest) = self.split_once("(")?;
        Some((name, rest.part(rest.text.strip_suffix(')')?)))
    }

    /// Splits the piece at commas and blanks outside of brackets. Empty pieces are left out.
    pub(crate) fn pieces(self) -> Result<Vec<Piece<'a>>, TextError> {
        let mut pieces = Vec::new();
        let (mut start, mut depth) = (0_usize, 0_usize);
        for (at, letter) in self.text.char_indices() {
            match letter {
                '(' | '[' => depth = depth.saturating_add(1),
                ')' | ']' => {
                    let tail = self.text.get(at..).unwrap_or_default();
                    let error = || {
                        self.part(tail)
                            .error("closing bracket without an opening one")
                    };
                    depth = depth.checked_sub(1).ok_or_else(error)?;
                }
                ',' | ' ' | '\t' | '\n' if depth == 0 => {
                    pieces.extend(self.text.get(start..at));
                    start = at.saturating_add(1);
                }
                _ => {}
            }
        }
        if depth > 0 {
            return Err(self.error("missing closing bracket"));
        }
        pieces.extend(self.text.get(start..));
        Ok(pieces
            .into_iter()
            .filter(|text| !text.is_empty())
            .map(|text| self.part(text))
            .collect())
    }

    /// Parses a number up to `max`, decimal or with `0x`.
    pub(crate) fn number(self, max: u128) -> Result<u128, TextError> {
        let text = self.text;
        let number = match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
            Some(digits) if digits.bytes().all(|c| c.is_ascii_hexdigit()) => {
                u128::from_str_radix(digits, 16).ok()
            }
            Some(_) => None,
            None if text.bytes().all(|c| c.is_ascii_digit()) => text.parse().ok(),
            None => None,
        };
        let number = number.ok_or_else(|| self.error("expected a number, decimal or with 0x"))?;
        match number <= max {
            true => Ok(number),
            false => Err(self.error(format!("the number is larger than {max}"))),
        }
    }

    /// Parses a number like [`Piece::number`], up to the maximum of the type.
    pub(crate) fn to<T: TryFrom<u128>>(self) -> Result<T, TextError> {
        T::try_from(self.number(u128::MAX)?).map_err(|_| self.error("the number is too large"))
    }

    /// Parses bytes: two hexadecimal digits each, with dots between them.
    pub(crate) fn bytes(self) -> Result<Vec<u8>, TextError> {
        if self.text.is_empty() {
            return Ok(Vec::new());
        }
        let byte = |digits: &str| match digits.len() == 2
            && digits.bytes().all(|c| c.is_ascii_hexdigit())
        {
            true => u8::from_str_radix(digits, 16).ok(),
            false => None,
        };
        let bytes: Option<Vec<u8>> = self.text.split('.').map(byte).collect();
        bytes.ok_or_else(|| {
            self.error("expected bytes such as 01.02.ff, each with two hexadecimal digits")
        })
    }
}

/// Formats bytes in the way that [`Piece::bytes`] parses them.
pub(crate) fn dotted(bytes: &[u8]) -> String {
    let digits: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    digits.join(".")
}
