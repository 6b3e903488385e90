//! Answers to the interfaces of bound ports: addresses, gateways, MTU, and whether the port's flows
//! are installed.
//!
//! Must not: send an answer again that has not changed.

use std::collections::BTreeMap;

use ipnet::IpNet;
use uuid::Uuid;
use weft_compiler::NodeName;
use weft_compiler::internal::{Update, Uplinks};
use weft_schema::keys;

use crate::chassis::{Answer, Facts};
use crate::ports::Bound;

use super::bound_ports::{BoundPort, Stage};
use super::tally::Tally;
use super::{Cluster, ClusterEffect};

/// The network between the nodes, as one node reports it. Sorts by MTU.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Underlay {
    pub(super) mtu: u16,
    pub(super) is_ipv6: bool,
}

impl Underlay {
    pub(super) fn of(facts: &Facts) -> Underlay {
        Underlay {
            mtu: facts.underlay_mtu,
            is_ipv6: facts.encap_ip.is_some_and(|ip| ip.is_ipv6()),
        }
    }
}

/// The MTU of ports on the direct path, which has no overhead.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DirectMtu {
    networks: Vec<IpNet>,
    mtu: u16,
}

impl DirectMtu {
    /// Returns the MTU for a port with these addresses, on a node with these uplinks. `None` unless
    /// all addresses are in the networks, and the node has a direct path.
    fn of(&self, uplinks: Option<&Uplinks>, addresses: &str) -> Option<u16> {
        uplinks.filter(|it| it.has_direct_path())?;
        let is_within = |word: &str| {
            let address = word.parse::<IpNet>().map(|it| it.addr());
            address.is_ok_and(|it| self.networks.iter().any(|network| network.contains(&it)))
        };
        addresses.split(' ').all(is_within).then_some(self.mtu)
    }
}

/// The MTUs of the cluster, in bytes.
#[derive(Debug, Default)]
pub(super) struct Mtus {
    /// The `underlay` of all members.
    pub(super) underlays: Tally<Underlay>,
    /// Of the tunnels. 0 until it is known.
    pub(super) tunnel: u16,
    /// `None` unless a router uses the direct path.
    direct: Option<DirectMtu>,
}

impl Cluster {
    pub(super) fn forget_answer(&mut self, bound: &Bound) {
        if let Some(member) = self.members.get_mut(&bound.node) {
            member.answers.remove(&bound.row);
            self.stale.retracted.push((bound.node.clone(), bound.row));
        }
    }

    /// Sets the MTU of all ports to the smallest MTU of the nodes, minus the overhead of tunnels,
    /// because any two pods may communicate. Ports on the direct path have no overhead.
    pub(super) fn set_mtu(&mut self) {
        let Some(Underlay { mtu: underlay, .. }) = self.mtus.underlays.values().next() else {
            return;
        };
        let overhead = if self.mtus.underlays.values().any(|it| it.is_ipv6) {
            keys::TUNNEL_OVERHEAD_IPV6
        } else {
            keys::TUNNEL_OVERHEAD_IPV4
        };
        let esp = self.encryption_overhead();
        let mtu = underlay.saturating_sub(overhead + esp);
        let networks = self.northbound.direct_networks();
        // With encryption, all packets take tunnels.
        let direct = (!networks.is_empty() && esp == 0).then(|| DirectMtu {
            networks: networks.to_vec(),
            mtu: underlay,
        });
        if mtu != self.mtus.tunnel || direct != self.mtus.direct {
            self.compilations.push(Update::TunnelMtu(Some(mtu)));
            (self.mtus.tunnel, self.mtus.direct) = (mtu, direct);
            self.stale
                .answers
                .extend(self.bound.names(&self.ports.table).cloned());
        }
    }

    /// Returns the MTU that a port gets, in bytes. 0 until it is known.
    pub(crate) fn mtu_of(&self, port: &str) -> u16 {
        let direct = || {
            let member = self
                .members
                .get(&self.bound.get(&self.ports.table, port)?.bound.node)?;
            let addresses = self.northbound.addressing(port)?.addresses;
            (self.mtus.direct.as_ref()?).of(member.uplinks.as_ref(), &addresses)
        };
        direct().unwrap_or(self.mtus.tunnel)
    }

    /// Returns the MTU of the direct path, in bytes. `None` if no router uses that path.
    pub(crate) fn direct_mtu(&self) -> Option<u16> {
        self.mtus.direct.as_ref().map(|it| it.mtu)
    }

    pub(super) fn send_answers(&mut self, effects: &mut Vec<ClusterEffect>) {
        let mut batches: BTreeMap<NodeName, Vec<(Uuid, Option<Answer>)>> = BTreeMap::new();
        let mut send = |node: &NodeName, row: Uuid, answer: Option<Answer>| {
            batches.entry(node.clone()).or_default().push((row, answer));
        };
        for (node, row) in self.stale.retracted.drain(..) {
            send(&node, row, None);
        }
        let stale = std::mem::take(&mut self.stale.answers);
        for claim in stale.iter().flat_map(|port| self.ports.losers(port)) {
            let Bound { node, row, .. } = &*claim.bound;
            let member = self.members.get(node);
            if member.is_some_and(|it| it.facts.is_some() && it.spec.charge.is_ours()) {
                send(node, *row, Some(Answer::refusal(claim.iface_id.clone())));
            }
        }
        let interfaces = stale.iter().flat_map(|port| {
            let both = [
                self.bound.get(&self.ports.table, port),
                self.targets.get(&self.ports.table, port),
            ];
            both.into_iter().flatten().map(move |it| (port, it))
        });
        for (port, BoundPort { bound, stage }) in interfaces {
            // A nested port shares the interface of its parent, which gets the answer.
            if self.nested.contains(port) {
                continue;
            }
            let member = self.members.get_mut(&bound.node);
            let member = member.filter(|it| it.facts.is_some() && it.spec.charge.is_ours());
            let Some(member) = member else {
                continue;
            };
            let Some(addressing) = self.northbound.addressing(port) else {
                continue;
            };
            let installed_ms = match stage {
                Stage::Installed(at) => Some(*at),
                _ => None,
            };
            let direct = self.mtus.direct.as_ref();
            let mtu = direct.and_then(|it| it.of(member.uplinks.as_ref(), &addressing.addresses));
            // The interface may claim the port by an alias.
            let claim = self.ports.claim(&bound.node, &bound.row);
            let answer = Answer {
                port: claim.map_or(port, |claim| &claim.iface_id).clone(),
                mac: addressing.mac,
                addresses: addressing.addresses,
                gateways: addressing.gateways,
                further: addressing.further,
                peers: addressing.peers,
                mtu: mtu.unwrap_or(self.mtus.tunnel),
                installed_ms,
            };
            let digest = answer.digest();
            if member.answers.insert(bound.row, digest) != Some(digest) {
                send(&bound.node, bound.row, Some(answer));
            }
        }
        for (node, answers) in batches {
            effects.push(ClusterEffect::Answer(node, answers));
        }
    }
}
