//! The identity of a port: a number that the pods of a namespace with the same labels share.
//!
//! Must not: decide which ports are in a set. Pods with different labels may have the same identity
//! by accident.

use ipnet::IpNet;

/// An identity, stored as a multicast MAC, because it crosses tunnels in the place of the source
/// MAC. Switches drop frames from such a MAC, so no port can forge one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Identity([u8; 6]);

impl Identity {
    /// The multicast bit of a MAC. Every identity has it.
    pub(crate) const MARK: u64 = 1 << 40;

    /// Reads the value of [`IDENTITY`](weft_schema::keys::IDENTITY). `None` unless it is a
    /// hexadecimal number of at most 48 bits.
    pub(crate) fn parse(text: &str) -> Option<Identity> {
        let number = u64::from_str_radix(text, 16).ok()? | Self::MARK;
        match number.to_be_bytes() {
            [0, 0, mac @ ..] => Some(Identity(mac)),
            _ => None,
        }
    }

    /// The higher 16 bits, and the lower 32.
    pub(crate) const fn halves(self) -> (u16, u32) {
        let [a, b, low @ ..] = self.0;
        (u16::from_be_bytes([a, b]), u32::from_be_bytes(low))
    }

    /// Returns the part of an address set that the identity's flow belongs to. A set has 256 parts,
    /// which are compiled separately.
    pub(crate) const fn part(self) -> u8 {
        self.0[5]
    }
}

/// The identity of a port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Identified {
    pub(crate) identity: Identity,
    /// False if the pod's labels have changed since it got the identity.
    pub(crate) is_current: bool,
}

/// The match by which a receiver recognizes one or more members of an address set.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Sender {
    /// The source is in this network.
    pub(crate) source: IpNet,
    /// The packet carries this identity. `None` if the source alone decides.
    pub(crate) identity: Option<Identity>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_is_a_multicast_mac() {
        let halves = |text| Identity::parse(text).map(Identity::halves);
        assert_eq!(halves("0a5800c0ffee"), Some((0x0b58, 0x00c0_ffee)));
        for text in ["", "1000000000000", "0x1", "shop"] {
            assert_eq!(halves(text), None, "{text}");
        }
    }
}
