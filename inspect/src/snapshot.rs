//! A replica's answer in the form that scripts and other programs read, and its parts.
//!
//! Ages are durations, so that the clocks of replicas and users may differ. Fields may be added,
//! and are never changed.

pub use crate::legacy::snapshot::{Node, Path, Problem, SILENT_SWITCH, Snapshot, Traced};
pub use crate::shared::{
    Change, ChangeKind, Counters, DropReason, Failure, LISTED, PacketKind, Pod, ProblemKind,
    Traffic,
};
