//! Disables transmit checksum offload.
//!
//! A pod's kernel leaves checksums to its device. A veth forwards such packets unchanged, and the
//! kernel datapath completes them. Open vSwitch's userspace datapath reads the veth through a
//! packet socket, and would send them with incomplete checksums. So with a userspace bridge, the
//! pod's kernel computes them itself. Source: `Documentation/networking/ethtool-netlink.rst`,
//! FEATURES_SET (Linux 5.7).

use std::io;

use crate::genetlink::{family, nested, request, string};

/// Disables transmit checksum offload of an interface in the calling thread's network namespace.
/// The kernel then disables segmentation offload too, which depends on it.
///
/// # Errors
/// The kernel's error.
pub fn disable_transmit_checksums(interface: &str) -> io::Result<()> {
    const ETHTOOL_MSG_FEATURES_SET: u8 = 12;
    const HEADER: u16 = 1;
    const HEADER_DEV_NAME: u16 = 2;
    const WANTED: u16 = 3;
    const BITSET_BITS: u16 = 3;
    const BITS_BIT: u16 = 1;
    const BIT_NAME: u16 = 2;
    let mut header = Vec::new();
    string(&mut header, HEADER_DEV_NAME, interface);
    let mut bits = Vec::new();
    for feature in ["tx-checksum-ip-generic", "tx-checksum-sctp"] {
        let mut bit = Vec::new();
        // Without ETHTOOL_A_BITSET_BIT_VALUE the feature is switched off.
        string(&mut bit, BIT_NAME, feature);
        nested(&mut bits, BITS_BIT, &bit);
    }
    let mut bitset = Vec::new();
    nested(&mut bitset, BITSET_BITS, &bits);
    let mut attributes = Vec::new();
    nested(&mut attributes, HEADER, &header);
    nested(&mut attributes, WANTED, &bitset);
    request(family("ethtool")?, ETHTOOL_MSG_FEATURES_SET, &attributes).map(drop)
}
