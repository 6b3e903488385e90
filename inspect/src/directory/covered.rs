//! The pods of another pod network, if weft only enforces policy beside it.

use std::collections::BTreeSet;

use weft_schema::internal::{PortRow, cover};

use super::{Directory, name_of, pod_of};

impl Directory {
    /// Returns whether another network carries the packets of pods.
    pub(crate) fn is_beside(&self) -> bool {
        let mut switches = self.switches.values();
        switches.any(|it| it.other_config.contains_key(cover::POD_NETWORKS))
    }

    /// Returns whether a port is that of a pod that is not covered: its packets pass no switch.
    pub(crate) fn is_uncovered(&self, port: &PortRow) -> bool {
        cover::is_beside(port) && pod_of(port).is_some() && self.binding_of(port).is_none()
    }

    /// Returns the names of these pods. `None` if weft is the pod network.
    pub(crate) fn uncovered(&self) -> Option<BTreeSet<String>> {
        let pods = self.ports.values().filter(|it| self.is_uncovered(it));
        self.is_beside()
            .then(|| pods.map(|it| name_of(it)).collect())
    }
}
