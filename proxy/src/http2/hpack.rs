//! The compression of headers in HTTP/2 (HPACK, RFC 7541).
//!
//! The decoder keeps the sender's *dynamic table* of recent headers. The encoder uses none, and no
//! Huffman code either. So the meaning of a head that the proxy writes depends on no earlier head.

mod tables;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::ops::Range;

use self::tables::{HUFFMAN, STATIC};
use crate::limits::HEAD_MAX;

/// A header or a pseudo-header. Its bytes are not checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header<'a> {
    pub(super) name: &'a [u8],
    pub(super) value: &'a [u8],
    /// True if no hop may put it into a dynamic table (RFC 7541 §7.1.3).
    pub(super) is_sensitive: bool,
}

impl<'a> Header<'a> {
    pub(super) fn new(name: &'a str, value: &'a str) -> Self {
        Self {
            name: name.as_bytes(),
            value: value.as_bytes(),
            is_sensitive: false,
        }
    }

    /// Appends the encoded header to a block.
    pub fn encode(self, block: &mut Vec<u8>) {
        let mut name_index = 0;
        for (index, (name, value)) in (1..).zip(&STATIC) {
            if name.as_bytes() == self.name {
                if value.as_bytes() == self.value && !self.is_sensitive {
                    return push_integer(block, INDEXED, 0x7f, index);
                }
                name_index = index;
            } else if name_index != 0 {
                break;
            }
        }
        let form = if self.is_sensitive { NEVER_INDEXED } else { 0 };
        push_integer(block, form, 0x0f, name_index);
        let name = (name_index == 0).then_some(self.name);
        for text in name.into_iter().chain([self.value]) {
            push_integer(block, 0, 0x7f, text.len());
            block.extend_from_slice(text);
        }
    }
}

/// The decoded headers of one block.
#[derive(Debug)]
pub struct List {
    bytes: Vec<u8>,
    /// The place of each name and value in `bytes`, and whether the header is sensitive.
    spans: Vec<(Range<usize>, Range<usize>, bool)>,
    /// The size as `SETTINGS_MAX_HEADER_LIST_SIZE` counts it.
    size: usize,
}

impl List {
    /// Returns the headers in their order.
    pub fn iter(&self) -> impl Iterator<Item = Header<'_>> {
        let part = |span: &Range<usize>| self.bytes.get(span.clone()).unwrap_or_default();
        let spans = self.spans.iter();
        spans.map(move |(name, value, is_sensitive)| Header {
            name: part(name),
            value: part(value),
            is_sensitive: *is_sensitive,
        })
    }

    /// Returns the value of the first header with this name.
    pub(super) fn get(&self, name: &str) -> Option<&[u8]> {
        let found = self.iter().find(|it| it.name == name.as_bytes());
        found.map(|it| it.value)
    }

    pub(super) fn is_too_large(&self) -> bool {
        self.size > HEAD_MAX.into()
    }
}

/// Decodes the blocks of one peer, which must all pass it in their order.
#[derive(Debug)]
pub struct Decoder {
    /// The dynamic table, newest first: a name with its value, and the length of the name.
    entries: VecDeque<(Box<[u8]>, usize)>,
    size: usize,
    size_max: usize,
}

impl Default for Decoder {
    fn default() -> Self {
        Self {
            entries: VecDeque::new(),
            size: 0,
            size_max: TABLE_MAX,
        }
    }
}

impl Decoder {
    /// Decodes a whole block. After `None`, the table is unknown and the connection must end.
    pub fn decode(&mut self, mut block: &[u8]) -> Option<List> {
        let (mut bytes, mut spans) = (Vec::with_capacity(512), Vec::with_capacity(16));
        let (block, mut size) = (&mut block, 0_usize);
        while let Some(&first) = block.first() {
            let mask = match first {
                INDEXED.. => 0x7f,
                INDEXING.. => 0x3f,
                RESIZE.. => {
                    let is_valid = |most: &usize| *most <= TABLE_MAX && spans.is_empty();
                    self.size_max = integer(block, 0x1f).filter(is_valid)?;
                    self.evict();
                    continue;
                }
                _ => 0x0f,
            };
            let start = bytes.len();
            let entry = match integer(block, mask)? {
                0 if first < INDEXED => None,
                index => Some(self.entry(index)?),
            };
            match entry {
                Some((name, _)) => bytes.extend_from_slice(name),
                None => string(block, &mut bytes)?,
            }
            let name = start..bytes.len();
            match entry {
                Some((_, value)) if first >= INDEXED => bytes.extend_from_slice(value),
                _ => string(block, &mut bytes)?,
            }
            let both = bytes.get(start..)?;
            size = size.saturating_add(entry_size(both));
            (size <= DECODED_MAX).then_some(())?;
            if (INDEXING..INDEXED).contains(&first) {
                self.size = self.size.saturating_add(entry_size(both));
                self.entries.push_front((both.into(), name.len()));
                self.evict();
            }
            let value = name.end..bytes.len();
            spans.push((name, value, first & 0xf0 == NEVER_INDEXED));
        }
        Some(List { bytes, spans, size })
    }

    fn entry(&self, index: usize) -> Option<(&[u8], &[u8])> {
        let index = index.checked_sub(1)?;
        if let Some((name, value)) = STATIC.get(index) {
            return Some((name.as_bytes(), value.as_bytes()));
        }
        let (both, name_length) = self.entries.get(index.checked_sub(STATIC.len())?)?;
        both.split_at_checked(*name_length)
    }

    fn evict(&mut self) {
        while self.size > self.size_max
            && let Some((both, _)) = self.entries.pop_back()
        {
            self.size = self.size.saturating_sub(entry_size(&both));
        }
    }
}

/// Returns the size of a name with its value (RFC 7541 §4.1).
fn entry_size(both: &[u8]) -> usize {
    both.len().saturating_add(32)
}

/// Reads an integer that starts in these bits of the first byte (RFC 7541 §5.1).
fn integer(block: &mut &[u8], mask: u8) -> Option<usize> {
    let mut number = usize::from(block.split_off_first()? & mask);
    if number < mask.into() {
        return Some(number);
    }
    for shift in [0, 7, 14, 21] {
        let byte = block.split_off_first()?;
        number = number.checked_add(usize::from(byte & 0x7f) << shift)?;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

fn push_integer(block: &mut Vec<u8>, form: u8, mask: u8, number: usize) {
    let low = |number: usize| u8::try_from(number & 0x7f).unwrap_or(0);
    let Some(mut rest) = number.checked_sub(mask.into()) else {
        return block.push(form | low(number));
    };
    block.push(form | mask);
    while rest >= 0x80 {
        block.push(0x80 | low(rest));
        rest >>= 7;
    }
    block.push(low(rest));
}

/// Reads a string, and appends it to `text` (RFC 7541 §5.2).
fn string(block: &mut &[u8], text: &mut Vec<u8>) -> Option<()> {
    let is_huffman = block.first()? & 0x80 != 0;
    let length = integer(block, 0x7f)?;
    let bytes = block.split_off(..length)?;
    if !is_huffman {
        text.extend_from_slice(bytes);
        return Some(());
    }
    // `rank` is the place of the `length` pending bits among the unassigned codes of that length.
    let (mut rank, mut length) = (0_usize, 0_usize);
    for &byte in bytes {
        for shift in (0..8).rev() {
            rank = rank << 1 | usize::from(byte >> shift & 1);
            let symbols = HUFFMAN.get(length)?;
            (rank, length) = match symbols.get(rank) {
                Some(symbol) => {
                    text.push(*symbol);
                    (0, 0)
                }
                None => (rank.wrapping_sub(symbols.len()), length.wrapping_add(1)),
            };
        }
    }
    // The padding is at most seven bits, all set.
    let ones = bytes.last().map_or(0, |it| it.trailing_ones().min(7));
    (length <= ones as usize).then_some(())
}

/// The first bits of the forms of a header, in descending order.
const INDEXED: u8 = 0x80;
const INDEXING: u8 = 0x40;
/// Alone, this byte sets the size of the dynamic table to 0.
pub(super) const RESIZE: u8 = 0x20;
const NEVER_INDEXED: u8 = 0x10;
/// The default size of a dynamic table. The proxy announces no other.
const TABLE_MAX: usize = 4096;
/// One byte of a block can stand for 4 KiB, so decoding stops at this size.
const DECODED_MAX: usize = 4 * HEAD_MAX as usize;
