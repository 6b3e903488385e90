//! OpenFlow port numbers and their reserved names.
//!
//! Port numbers have 32 bits in OpenFlow 1.1 and later, and 16 bits in Open vSwitch, which maps the
//! reserved ones (0xff00…0xffff) to 0xffffff00…0xffffffff.

use std::fmt;

/// A port number of 32 bits, as in OpenFlow 1.1 and later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PortNo(pub u32);

impl PortNo {
    /// The ingress port of the packet.
    pub const IN_PORT: PortNo = PortNo(0xffff_fff8);
    /// The flow tables. Used only in a packet-out.
    pub const TABLE: PortNo = PortNo(0xffff_fff9);
    /// Normal switching, without OpenFlow.
    pub const NORMAL: PortNo = PortNo(0xffff_fffa);
    /// All ports of the VLAN except the ingress port.
    pub const FLOOD: PortNo = PortNo(0xffff_fffb);
    /// All ports except the ingress port.
    pub const ALL: PortNo = PortNo(0xffff_fffc);
    /// The controller.
    pub const CONTROLLER: PortNo = PortNo(0xffff_fffd);
    /// The bridge's own port.
    pub const LOCAL: PortNo = PortNo(0xffff_fffe);
    /// No port or any port, depending on where it is used.
    pub const ANY: PortNo = PortNo(0xffff_ffff);

    /// The reserved ports and their names.
    pub const RESERVED: [(PortNo, &'static str); 8] = [
        (PortNo::IN_PORT, "IN_PORT"),
        (PortNo::TABLE, "TABLE"),
        (PortNo::NORMAL, "NORMAL"),
        (PortNo::FLOOD, "FLOOD"),
        (PortNo::ALL, "ALL"),
        (PortNo::CONTROLLER, "CONTROLLER"),
        (PortNo::LOCAL, "LOCAL"),
        (PortNo::ANY, "ANY"),
    ];

    /// Converts a 16-bit port number of Open vSwitch.
    #[must_use]
    pub fn from_u16(number: u16) -> PortNo {
        match number {
            0xff00.. => PortNo(0xffff_0000 | u32::from(number)),
            _ => PortNo(u32::from(number)),
        }
    }

    /// Returns Open vSwitch's 16-bit number, or `None` if the port has none.
    #[must_use]
    pub fn to_u16(self) -> Option<u16> {
        match self.0 {
            0xffff_ff00.. => u16::try_from(self.0 & 0xffff).ok(),
            number => u16::try_from(number).ok().filter(|number| *number < 0xff00),
        }
    }

    /// Returns the name of a reserved port, else `None`.
    #[must_use]
    pub fn name(self) -> Option<&'static str> {
        PortNo::RESERVED
            .iter()
            .find(|(port, _)| *port == self)
            .map(|(_, name)| *name)
    }

    /// Parses a number, or the name of a reserved port in upper or lower case.
    ///
    /// A reserved port is recognised by its 32-bit number and by its 16-bit number.
    #[must_use]
    pub fn parse(text: &str) -> Option<PortNo> {
        let reserved = PortNo::RESERVED
            .iter()
            .find(|(_, name)| name.eq_ignore_ascii_case(text));
        match reserved {
            Some((port, _)) => Some(*port),
            None if text.eq_ignore_ascii_case("NONE") => Some(PortNo::ANY),
            None => match text.parse().ok()? {
                number @ 0xff00..=0xffff => Some(PortNo(0xffff_0000 | number)),
                number => Some(PortNo(number)),
            },
        }
    }
}

impl From<u16> for PortNo {
    fn from(number: u16) -> PortNo {
        PortNo::from_u16(number)
    }
}

impl fmt::Display for PortNo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "{}", self.0),
        }
    }
}
