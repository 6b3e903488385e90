//! Kubernetes objects as the index receives them, and the names and values that all kinds share.

pub(crate) mod annotations;
pub(super) mod document;
pub(super) mod foreign;
pub(super) mod id;
pub(super) mod interner;
pub(super) mod names;
pub(super) mod object;
pub(super) mod protocol;
