//! Pods and virtual machines, and their selection by labels.

pub(super) mod guests;
pub(super) mod identity;
pub(super) mod kubevirt;
pub(super) mod labels;
pub(super) mod machines;
pub(super) mod pods;
pub(super) mod workload;
