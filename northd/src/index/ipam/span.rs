//! A span: an aligned power of two of indices, that is, a prefix of 32-bit numbers.
//!
//! An *index* is the IPv4 address of an interface, and the low 32 bits of its IPv6 address.

use std::{fmt, net::Ipv4Addr};

use ipnet::Ipv4Net;

/// An aligned run of `2^(32 - length)` indices.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Span {
    base: u32,
    length: u8,
}

impl Span {
    /// Number of indices.
    #[must_use]
    pub(crate) fn size(self) -> u64 {
        u64::from(self.last().saturating_sub(self.first())).saturating_add(1)
    }

    /// The span of `length` bits that contains `index`. A length above 32 is 32.
    #[must_use]
    pub(crate) fn containing(index: u32, length: u8) -> Self {
        let length = length.min(32);
        Self {
            base: index & mask(length),
            length,
        }
    }

    /// The span of an IPv4 network.
    #[must_use]
    pub(crate) fn of(network: Ipv4Net) -> Self {
        Self::containing(network.network().to_bits(), network.prefix_len())
    }

    /// The first index.
    #[must_use]
    pub(crate) fn first(self) -> u32 {
        self.base
    }

    /// The last index.
    #[must_use]
    pub(crate) fn last(self) -> u32 {
        self.base | !mask(self.length)
    }

    /// Length of the prefix, in bits.
    #[must_use]
    pub(crate) fn length(self) -> u8 {
        self.length
    }

    /// Returns whether `index` is in it.
    #[must_use]
    pub(crate) fn contains(self, index: u32) -> bool {
        index & mask(self.length) == self.base
    }

    /// Returns whether any index is in both.
    #[must_use]
    pub(crate) fn overlaps(self, other: Self) -> bool {
        self.contains(other.base) || other.contains(self.base)
    }

    /// The spans of `length` bits in it, ascending. None if `length` is shorter than its own.
    pub(crate) fn split(self, length: u8) -> impl Iterator<Item = Self> {
        let whole = Ipv4Net::new_assert(self.base.into(), self.length);
        let parts = whole.subnets(length.min(32)).into_iter().flatten();
        parts.map(Self::of)
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", Ipv4Addr::from_bits(self.base), self.length)
    }
}

fn mask(length: u8) -> u32 {
    u32::MAX
        .checked_shl(32_u32.saturating_sub(u32::from(length)))
        .unwrap_or(0)
}
