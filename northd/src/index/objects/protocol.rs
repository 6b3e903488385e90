//! Transport protocols and port numbers, as Kubernetes objects write them.

pub(crate) use weft_schema::internal::Protocol;

/// A port number.
pub(crate) fn port_number(number: i32) -> Option<u16> {
    u16::try_from(number).ok().filter(|number| *number > 0)
}
