//! Public types that are views of the types which have replaced them.
//!
//! Must not: gain an item.

use weft_schema::internal;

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
    /// Reads the name in Kubernetes objects. `None` as text is TCP.
    #[must_use]
    pub fn read(text: Option<&str>) -> Option<Self> {
        let read = internal::Protocol::read(text)?;
        [Self::Tcp, Self::Udp, Self::Sctp]
            .into_iter()
            .find(|it| it.shared() == read)
    }

    pub(crate) fn shared(self) -> internal::Protocol {
        match self {
            Self::Tcp => internal::Protocol::Tcp,
            Self::Udp => internal::Protocol::Udp,
            Self::Sctp => internal::Protocol::Sctp,
        }
    }
}
