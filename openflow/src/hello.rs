//! OFPT_HELLO with its version bitmap (OpenFlow 1.5 §7.5.1).

use crate::error::{DecodeError, EncodeError};
use crate::property::{PROPERTIES_MAX, decode_property, encode_property};
use crate::wire::{Reader, Writer};

const VERSION_BITMAP: u16 = 1;
const BITMAP_WORDS_MAX: usize = 8;

/// The versions that one side supports. The decoder ignores elements of other types, as the
/// standard requires.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Hello {
    /// Version bitmap: bit n of word m is wire version 32m + n. Empty means all versions up to that
    /// of the header.
    pub versions: Vec<u32>,
}

impl Hello {
    /// Creates a hello that offers only OpenFlow 1.5.
    #[must_use]
    pub fn of_1_5() -> Hello {
        Hello {
            versions: vec![1 << crate::header::VERSION],
        }
    }

    /// Returns whether the sender supports OpenFlow 1.5. `header_version` is the version in the
    /// header of the hello.
    #[must_use]
    pub fn offers_1_5(&self, header_version: u8) -> bool {
        match self.versions.first() {
            Some(word) => word & (1 << crate::header::VERSION) != 0,
            // Without a bitmap, both sides use the lower of their versions.
            None => header_version >= crate::header::VERSION,
        }
    }

    pub(crate) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        if self.versions.is_empty() {
            return Ok(());
        }
        encode_property(writer, VERSION_BITMAP, |writer| {
            self.versions.iter().for_each(|word| writer.u32(*word));
            Ok(())
        })
    }

    pub(crate) fn decode(mut reader: Reader<'_>) -> Result<Hello, DecodeError> {
        let mut hello = Hello::default();
        reader.entries(PROPERTIES_MAX, |reader| {
            let (kind, mut body) = decode_property(reader)?;
            if kind == VERSION_BITMAP {
                hello.versions = body.entries(BITMAP_WORDS_MAX, Reader::u32)?;
            }
            Ok(())
        })?;
        Ok(hello)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hello_without_a_bitmap_offers_every_version_up_to_its_own() {
        let hello = Hello::default();
        for (version, is_offered) in [(4, false), (5, false), (6, true), (7, true)] {
            assert_eq!(hello.offers_1_5(version), is_offered, "{version}");
        }
        assert!(Hello::of_1_5().offers_1_5(4), "the bitmap takes precedence");
    }
}
