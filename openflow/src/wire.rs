//! A checked reader for received bytes, and a writer that fills in lengths after the body.
//!
//! Invariants: the reader never reads beyond its bytes, and its errors contain how many were
//! needed. A reader of a part cannot read beyond that part. The writer only appends, except for
//! lengths.

use bytes::{BufMut, Bytes};

use crate::error::{DecodeError, EncodeError};

/// Bytes of a structure being read; `what` names it in errors.
#[derive(Debug, Clone)]
pub(crate) struct Reader<'a> {
    what: &'static str,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(crate) fn new(what: &'static str, bytes: &'a [u8]) -> Reader<'a> {
        Reader { what, rest: bytes }
    }

    pub(crate) fn what(&self) -> &'static str {
        self.what
    }

    pub(crate) fn len(&self) -> usize {
        self.rest.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        let error = DecodeError::Truncated {
            what: self.what,
            needed: count,
            available: self.rest.len(),
        };
        let (head, tail) = self.rest.split_at_checked(count).ok_or(error)?;
        self.rest = tail;
        Ok(head)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }

    /// Returns a reader of the next `count` bytes.
    pub(crate) fn part(
        &mut self,
        what: &'static str,
        count: usize,
    ) -> Result<Reader<'a>, DecodeError> {
        Ok(Reader::new(what, self.take(count)?))
    }

    /// Returns a reader of the rest of a structure of `length` bytes, of which `read` were read.
    /// `rule` names the allowed lengths in the error.
    pub(crate) fn rest_of(
        &mut self,
        what: &'static str,
        length: usize,
        read: usize,
        rule: &'static str,
    ) -> Result<Reader<'a>, DecodeError> {
        let rest = length.checked_sub(read);
        self.part(what, rest.ok_or(DecodeError::length(what, length, rule))?)
    }

    /// Takes the rest of an entry of `length` bytes, of which four were read. The length must be a
    /// positive multiple of 8.
    pub(crate) fn aligned(
        &mut self,
        what: &'static str,
        length: usize,
    ) -> Result<&'a [u8], DecodeError> {
        if length < 8 || !length.is_multiple_of(8) {
            let rule = "a multiple of 8, at least 8";
            return Err(DecodeError::length(what, length, rule));
        }
        self.take(length.saturating_sub(4))
    }

    pub(crate) fn u8(&mut self) -> Result<u8, DecodeError> {
        Ok(u8::from_be_bytes(self.array()?))
    }

    pub(crate) fn u16(&mut self) -> Result<u16, DecodeError> {
        Ok(u16::from_be_bytes(self.array()?))
    }

    pub(crate) fn u32(&mut self) -> Result<u32, DecodeError> {
        Ok(u32::from_be_bytes(self.array()?))
    }

    pub(crate) fn u64(&mut self) -> Result<u64, DecodeError> {
        Ok(u64::from_be_bytes(self.array()?))
    }

    /// Reads a big-endian number of `count` bytes. If there are more than 16, the leading ones must
    /// be zero.
    pub(crate) fn number(&mut self, count: usize) -> Result<u128, DecodeError> {
        let what = self.what;
        let bytes = self.take(count)?;
        let (high, low) = bytes.split_at(count.saturating_sub(16));
        if high.iter().any(|byte| *byte != 0) {
            let rule = "a number of at most 16 bytes";
            return Err(DecodeError::length(what, count, rule));
        }
        Ok(low
            .iter()
            .fold(0, |number, byte| (number << 8) | u128::from(*byte)))
    }

    pub(crate) fn skip(&mut self, count: usize) -> Result<(), DecodeError> {
        self.take(count).map(drop)
    }

    /// Returns all remaining bytes.
    pub(crate) fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.rest)
    }

    /// Ends the structure. Remaining bytes are an error.
    pub(crate) fn end(self) -> Result<(), DecodeError> {
        match self.rest.len() {
            0 => Ok(()),
            bytes => Err(DecodeError::Trailing {
                what: self.what,
                bytes,
            }),
        }
    }

    /// Ends the structure. Only padding may remain: fewer than 8 zeros.
    pub(crate) fn end_padding(self) -> Result<(), DecodeError> {
        match self.rest.iter().all(|byte| *byte == 0) && self.rest.len() < 8 {
            true => Ok(()),
            false => self.end(),
        }
    }

    /// Reads all remaining entries. More than `limit` are an error.
    pub(crate) fn entries<T>(
        &mut self,
        limit: usize,
        mut entry: impl FnMut(&mut Reader<'a>) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let mut entries = Vec::new();
        while !self.is_empty() {
            if entries.len() >= limit {
                return Err(DecodeError::Count {
                    what: self.what,
                    limit,
                });
            }
            let before = self.len();
            entries.push(entry(self)?);
            if self.len() == before {
                let rule = "entries of at least 1 byte";
                return Err(DecodeError::length(self.what, 0, rule));
            }
        }
        Ok(entries)
    }
}

/// Bytes of a message being written.
#[derive(Debug, Default)]
pub(crate) struct Writer {
    bytes: Vec<u8>,
}

impl Writer {
    pub(crate) fn new() -> Writer {
        Writer {
            bytes: Vec::with_capacity(256),
        }
    }

    /// Lets `write` append to `buffer`. After an error, the buffer may end in part of a message.
    pub(crate) fn append_to<T>(buffer: &mut Vec<u8>, write: impl FnOnce(&mut Writer) -> T) -> T {
        let bytes = std::mem::take(buffer);
        let mut writer = Writer { bytes };
        let result = write(&mut writer);
        *buffer = writer.bytes;
        result
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn u8(&mut self, value: u8) {
        self.bytes.put_u8(value);
    }

    pub(crate) fn u16(&mut self, value: u16) {
        self.bytes.put_u16(value);
    }

    pub(crate) fn u32(&mut self, value: u32) {
        self.bytes.put_u32(value);
    }

    pub(crate) fn u64(&mut self, value: u64) {
        self.bytes.put_u64(value);
    }

    /// Writes the lowest `count` bytes of a number, big-endian.
    pub(crate) fn number(&mut self, value: u128, count: usize) {
        if count > 16 {
            self.zeros(count.saturating_sub(16));
        }
        let bytes = value.to_be_bytes();
        self.bytes.put_slice(
            bytes
                .get(16_usize.saturating_sub(count)..)
                .unwrap_or_default(),
        );
    }

    pub(crate) fn slice(&mut self, bytes: &[u8]) {
        self.bytes.put_slice(bytes);
    }

    pub(crate) fn zeros(&mut self, count: usize) {
        self.bytes.put_bytes(0, count);
    }

    /// Writes zeros up to a multiple of 8 bytes, counted from `start`.
    pub(crate) fn pad(&mut self, start: usize) {
        let used = self.len().saturating_sub(start);
        self.zeros(used.next_multiple_of(8).saturating_sub(used));
    }

    /// Overwrites the two bytes at `at` with the number of bytes since `start`.
    pub(crate) fn patch(
        &mut self,
        what: &'static str,
        at: usize,
        start: usize,
    ) -> Result<(), EncodeError> {
        let length = self.len().saturating_sub(start);
        let limit = usize::from(u16::MAX);
        let value =
            u16::try_from(length).map_err(|_| EncodeError::too_long(what, length, limit))?;
        if let Some(place) = self.bytes.get_mut(at..at.saturating_add(2)) {
            place.copy_from_slice(&value.to_be_bytes());
        }
        Ok(())
    }

    /// Writes a type, a length that includes these four bytes, and the body. `what` is for errors.
    pub(crate) fn tlv(
        &mut self,
        what: &'static str,
        kind: u16,
        body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        let start = self.len();
        self.u16(kind);
        self.u16(0);
        body(self)?;
        self.patch(what, start.saturating_add(2), start)
    }

    pub(crate) fn finish(self) -> Bytes {
        self.bytes.into()
    }
}
