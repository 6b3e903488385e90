//! NXAST_SAMPLE: sends a packet to a set of IPFIX collectors (Open vSwitch `struct
//! nx_action_sample`).
//!
//! [`Action`] is exhaustive, so it carries this action as `Unknown`.

use super::Action;
use super::wire::{EXPERIMENTER, NICIRA};

/// The parameters of the action `sample`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    /// Number of packets out of 65,535 that are sampled. A switch refuses 0.
    pub probability: u16,
    /// `id` of a row of `Flow_Sample_Collector_Set` in the switch's database.
    pub collector_set: u32,
    /// Observation Domain ID of the records.
    pub domain: u32,
    /// Observation Point ID of the records.
    pub point: u32,
}

impl Sample {
    /// Returns the action.
    #[must_use]
    pub fn action(self) -> Action {
        let mut body = NICIRA.to_be_bytes().to_vec();
        body.extend(
            [SUBTYPE, self.probability]
                .map(u16::to_be_bytes)
                .as_flattened(),
        );
        let numbers = [self.collector_set, self.domain, self.point];
        body.extend(numbers.map(u32::to_be_bytes).as_flattened());
        let kind = EXPERIMENTER;
        Action::Unknown { kind, body }
    }
}

const SUBTYPE: u16 = 29;
