//! Address management: which interface has which address, also after a restart.

pub(crate) mod addresses;
pub(super) mod addressing;
pub(super) mod choice;
pub(crate) mod record;
pub(crate) mod reported;
pub(super) mod span;
