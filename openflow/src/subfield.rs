//! Parts of fields, which actions copy, push and write: `NXM_NX_REG0[0..15]`.

use std::fmt;

use crate::field::{Field, low_bits};

/// A part of a field: `bits` bits from bit `offset` on. Bit 0 is the least significant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subfield {
    /// The field.
    pub field: Field,
    /// The lowest bit.
    pub offset: u16,
    /// Number of bits, at least 1.
    pub bits: u16,
}

impl Subfield {
    /// Creates a subfield of `bits` bits from bit `offset` on.
    #[must_use]
    pub const fn new(field: Field, offset: u16, bits: u16) -> Subfield {
        Subfield {
            field,
            offset,
            bits,
        }
    }

    /// Creates a subfield that contains the whole field.
    #[must_use]
    pub const fn whole(field: Field) -> Subfield {
        Subfield::new(field, 0, field.width_bits())
    }

    /// Returns whether all bits are within the field. Geneve options have at most 124 bytes, as in
    /// Open vSwitch.
    #[must_use]
    pub fn is_valid(self) -> bool {
        let width = match self.field {
            Field::TunMetadata(_) => 992,
            field => field.width_bits(),
        };
        self.bits > 0
            && self
                .offset
                .checked_add(self.bits)
                .is_some_and(|end| end <= width)
    }

    /// Returns the mask of these bits within the field.
    #[must_use]
    pub fn mask(self) -> u128 {
        let ones = low_bits(self.bits.into());
        ones.checked_shl(u32::from(self.offset)).unwrap_or(0)
    }
}

impl From<Field> for Subfield {
    fn from(field: Field) -> Subfield {
        Subfield::whole(field)
    }
}

impl fmt::Display for Subfield {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Subfield {
            field,
            offset,
            bits,
        } = *self;
        f.write_str(&field.header_name())?;
        match bits {
            _ if *self == Subfield::whole(field) => f.write_str("[]"),
            1 => write!(f, "[{offset}]"),
            _ => write!(
                f,
                "[{offset}..{}]",
                offset.saturating_add(bits).saturating_sub(1)
            ),
        }
    }
}
