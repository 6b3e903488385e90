//! Public types and functions that are views of those which have replaced them.

pub(crate) mod functions;
pub(crate) mod snapshot;
