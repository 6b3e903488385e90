//! Adopts the addresses of running pods that lack weft's annotation, as after weft's removal.
//!
//! Pods get addresses in one of two ways (`domain.rs`): from a *block*, a small prefix of one
//! namespace on one node with its own gateway, or as *single* addresses, which all share one
//! gateway.
//!
//! Only the address of a running pod is known, and not its gateway. If the addresses on a node fit
//! into blocks, its pods get these blocks, and the router has both kinds of gateway. Otherwise they
//! can only have been single addresses.
//!
//! Must not: give a running pod another address if its own is free.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use weft_schema::internal::settings::PodBlocks;

use super::Addresses;
use super::domain::BLOCK_LENGTH;
use crate::index::config::Records;
use crate::index::ipam::span::Span;
use crate::index::objects::id::PortId;
use crate::index::workloads::pods::{Interface, Pods};

impl Addresses {
    /// The address of such a pod. `None` if the pod asks for addresses itself.
    pub(super) fn address_in_status(&self, interface: &Interface) -> Option<IpAddr> {
        let takes_any = interface
            .request
            .as_ref()
            .is_ok_and(|it| it.addresses.is_empty());
        let is_leader = self.settings.records == Records::Annotations;
        interface.spec.shown.filter(|_| takes_any && is_leader)
    }

    /// Returns the nodes on which these running pods have single addresses.
    pub(super) fn nodes_with_singles(&self, running: &[PortId], pods: &Pods) -> BTreeSet<Arc<str>> {
        let mut nodes = BTreeSet::new();
        if self.settings.features.pod_blocks == PodBlocks::OfNamespace {
            return nodes;
        }
        let mut blocks = BTreeMap::new();
        for port in running {
            if let Some(interface) = pods.interface(port)
                && let Ok(request) = &interface.request
                && let Some(address) = self.address_in_status(interface)
                && let Some(index) = self.settings.addressing.index(address)
                && let Some((space, domain)) = self.space(&port.network)
                && space.spec.subnets.is_empty()
            {
                let block = Span::containing(index, BLOCK_LENGTH);
                // No pod of a block has its first or last address, or is of another network.
                let is_edge = index == block.first() || index == block.last();
                let is_shared = *blocks.entry(block).or_insert(&port.network) != &port.network;
                if is_edge || is_shared || domain.has_singles_in(block) {
                    nodes.insert(Arc::clone(&request.node));
                }
            }
        }
        nodes
    }
}
