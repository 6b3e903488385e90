//! Flushes the legs of the [detour](crate::policy::acl::flow::detour) when their pod is removed.
//!
//! Once a pod has lost its HTTP rules or its interface, no FIN passes the zones of its legs. The
//! kernel would keep such a leg for five days. It cannot be flushed with the rule, because a second
//! leg must stay known for as long as the pod can send on it.
//!
//! Must not: keep anything for a port that never had HTTP rules.

use std::net::IpAddr;

use openflow_rs::CtFlush;
use rustc_hash::FxHashMap;
use uuid::Uuid;
use weft_schema::internal::http::Direction;

use super::{from_source, replies_from};
use crate::cells::cell::{self, Engine};
use crate::network::node::NodeName;
use crate::pipeline::zone;

/// The ports that have had HTTP rules, each with its last node and its own zone there.
#[derive(Debug, Default)]
pub(super) struct Legs(FxHashMap<Uuid, (NodeName, u16)>);

impl Legs {
    /// Adds the ports whose flows for HTTP rules were compiled.
    pub(super) fn add(&mut self, engine: &Engine, ports: Vec<Uuid>) {
        self.0.extend(ports.into_iter().filter_map(|port| {
            let place = engine.get(cell::Place(port))?;
            Some((port, (place.node.clone(), place.ofport.get())))
        }));
    }

    /// Forgets a removed port. Returns its node and the flushes, if it has had HTTP rules.
    pub(super) fn remove(
        &mut self,
        port: Uuid,
        addresses: &[IpAddr],
    ) -> Option<(NodeName, Vec<CtFlush>)> {
        let (node, own) = self.0.remove(&port)?;
        let mut flushes = Vec::new();
        for address in addresses.iter().copied() {
            for direction in Direction::ALL {
                let flush = match direction {
                    Direction::Ingress => replies_from,
                    Direction::Egress => from_source,
                };
                // The pod's own zone has the first leg too.
                let zones = zone::of_proxy(direction).into_iter().chain([own]);
                flushes.extend(zones.map(|it| flush(Some(it), address)));
            }
        }
        Some((node, flushes))
    }
}
