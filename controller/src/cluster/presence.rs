//! The state of the nodes, for the southbound view.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use weft_compiler::NodeName;

use super::{Cluster, Link};
use crate::chassis::Offer;
use crate::northbound::Stamp;

/// A node that has reported to this controller or an earlier one, is trusted and has a tunnel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Presence {
    pub(crate) system_id: Option<Arc<str>>,
    pub(crate) encap_ip: IpAddr,
    /// True while the controller has a session with its switch.
    pub(crate) is_connected: bool,
}

impl Cluster {
    /// Returns `None` for a silent node without a record, or one that takes no part in the network.
    pub(crate) fn presence(&self, node: &NodeName) -> Option<(Presence, &Offer)> {
        let member = self.members.get(node).filter(|it| it.underlay.is_some())?;
        let presence = Presence {
            system_id: member.system_id.clone(),
            encap_ip: member.compiled.as_ref()?.encap_ip,
            is_connected: member.link == Link::Up,
        };
        Some((presence, member.offer.as_ref()?))
    }

    /// Returns the last `nb_cfg` that all nodes have reached, according to the database.
    pub(crate) fn stored_progress(&self) -> Option<Stamp> {
        self.northbound.hv_cfg()
    }

    /// Returns when the nodes reached this `nb_cfg`, in Unix milliseconds, also if that was under
    /// an earlier controller.
    pub(crate) fn reached_at(&self, cfg: i64) -> Option<i64> {
        let stored = self.stored_progress().into_iter();
        let mut stamps = stored.chain(self.goals.progress.hv_cfg);
        stamps.find(|it| it.cfg == cfg).map(|it| it.at_ms)
    }

    /// Returns whether a node is in the list of nodes.
    pub(crate) fn has_member(&self, node: &NodeName) -> bool {
        self.members.get(node).is_some()
    }

    /// Returns whether a node has yet to acknowledge its last generation.
    pub(crate) fn is_behind(&self, node: &NodeName) -> bool {
        self.compilations.behind.contains(node)
    }

    /// Returns whether the start is over: all nodes have reported or failed, and the rows are
    /// compiled unless they have no network.
    pub(crate) fn has_started(&self, now: Instant) -> bool {
        if self.start.is_filled {
            return self.compilations.generation > 0;
        }
        self.start.is_read && !self.start.is_held && !self.awaits_reports(now)
    }
}
