//! The transport protocols that have ports.
//!
//! Must not: know a packet.

/// A transport protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// SCTP.
    Sctp,
}

impl Protocol {
    /// Returns the name in matches and in `Load_Balancer.protocol`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        }
    }

    /// Returns the protocol of a load balancer. As in OVN, a missing one is TCP.
    #[must_use]
    pub fn of(row: &super::held::LoadBalancer) -> Self {
        match row.protocol.as_deref() {
            Some("udp") => Self::Udp,
            Some("sctp") => Self::Sctp,
            _ => Self::Tcp,
        }
    }

    /// Reads a name in capitals, as in `containerPort.protocol`. A missing one is TCP.
    #[must_use]
    pub fn read(text: Option<&str>) -> Option<Self> {
        match text {
            None | Some("TCP") => Some(Self::Tcp),
            Some("UDP") => Some(Self::Udp),
            Some("SCTP") => Some(Self::Sctp),
            Some(_) => None,
        }
    }
}
