//! A history: the settings of a cluster, and the changes and faults that happen to it.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::json;

use super::features::{Features, Pairs};
use super::state::{Change, State};

#[derive(Clone)]
pub(super) struct History {
    pub settings: Features,
    /// By their numbers in the whole history of the seed. The cluster settles after the last one.
    pub steps: BTreeMap<usize, Step>,
}

#[derive(Clone, Debug)]
pub(super) enum Step {
    Change(Change),
    /// The fault lasts until the cluster settles.
    Begin(Fault),
    /// Lets the probes run for this many milliseconds.
    Wait(u64),
    /// Ends all faults, and checks all promises.
    Settle,
}

/// A fault, with the numbers of its nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    ControllerKilled,
    ControllerFrozen,
    SwitchRestarts(u8),
    LosesController(u8),
    LosesPeer(u8, u8),
    LosesEverything(u8),
}

impl History {
    /// Returns the history with only these steps.
    pub(super) fn only(&self, numbers: &[usize]) -> History {
        let mut part = self.clone();
        part.steps.retain(|number, _| numbers.contains(number));
        part
    }

    /// Returns the pairs of features that are in use together when the cluster settles.
    pub(super) fn pairs(&self) -> Pairs {
        let (mut state, mut pairs) = (State::default(), Pairs::new());
        for step in self.steps.values().chain([&Step::Settle]) {
            match step {
                Step::Change(change) => state.apply(change),
                Step::Settle => {
                    pairs.extend(Features(&state.features() | &self.settings.0).pairs())
                }
                Step::Begin(_) | Step::Wait(_) => {}
            }
        }
        pairs
    }
}

impl fmt::Display for History {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "history of a cluster with {:?}:", self.settings.0)?;
        self.steps.iter().try_for_each(|(number, step)| match step {
            Step::Change(Change::Policies(kind, all)) => {
                writeln!(out, "{number:3} Policies({kind:?}, {})", json!(all))
            }
            Step::Change(change) => writeln!(out, "{number:3} {change:?}"),
            step => writeln!(out, "{number:3} {step:?}"),
        })
    }
}
