//! Realms: the sets of switches that routers join. An address means one port only within a realm,
//! because tenants may use the same addresses as each other, and as hosts outside the cluster.
//!
//! The realms are computed when they are needed after a change of routers or their ports.

use std::sync::Arc;

use rustc_hash::FxHashMap;
use uuid::Uuid;
use weft_schema::internal::cover;
use weft_schema::internal::{RowUpdate, direct};
use weft_schema::keys;
use weft_schema::nb::LogicalSwitch;

use crate::directory::{Directory, without_common_ends};

#[derive(Debug, Default)]
pub(super) struct Realms {
    switches: FxHashMap<Uuid, Arc<LogicalSwitch>>,
    /// The switch of each port. A port that was removed stays until [`Realms::forget`].
    switch_of: FxHashMap<Uuid, Uuid>,
    /// For each switch port of the type `router`, the name of its router port.
    joints: FxHashMap<Uuid, String>,
    /// `None` if it is outdated.
    computed: Option<Computed>,
}

#[derive(Debug, Default)]
struct Computed {
    /// A forest of switches and routers, in which each tree is a realm.
    parents: FxHashMap<Uuid, Uuid>,
    has_direct_path: bool,
    /// True if another pod network joins all switches.
    is_beside: bool,
}

impl Realms {
    pub(super) fn apply(&mut self, change: &RowUpdate) {
        let mut is_outdated = false;
        match change {
            RowUpdate::LogicalSwitch(uuid, None) => {
                is_outdated = self.switches.remove(uuid).is_some()
            }
            RowUpdate::LogicalSwitch(uuid, Some(new)) => {
                let old = self.switches.insert(*uuid, Arc::clone(new));
                is_outdated = new.other_config.contains_key(cover::POD_NETWORKS);
                let old = old.as_ref().map_or(&[][..], |it| &it.ports);
                for port in without_common_ends(old, &new.ports).1 {
                    let is_new = self.switch_of.insert(*port, *uuid) != Some(*uuid);
                    is_outdated |= is_new && self.joints.contains_key(port);
                }
            }
            RowUpdate::LogicalSwitchPort(uuid, row) => {
                let joint = row.as_ref().filter(|it| it.kind == "router");
                let joint = joint.and_then(|it| it.options.get(keys::ROUTER_PORT));
                is_outdated = self.joints.remove(uuid).as_deref() != joint;
                self.joints.extend(joint.map(|it| (*uuid, it.to_owned())));
                if is_outdated && row.is_none() {
                    self.forget(*uuid);
                }
            }
            RowUpdate::LogicalRouter(..) | RowUpdate::LogicalRouterPort(..) => is_outdated = true,
            _ => {}
        }
        if is_outdated {
            self.computed = None;
        }
    }

    pub(super) fn forget(&mut self, port: Uuid) {
        self.switch_of.remove(&port);
    }

    /// Returns whether the switch of a removed port is deleted or empty, so that its realm is no
    /// longer known. A namespace's switch leaves its router with the last pod.
    pub(super) fn is_lost(&self, port: Uuid) -> bool {
        let switch = self.switch_of.get(&port);
        switch.is_some_and(|it| self.switches.get(it).is_none_or(|it| it.ports.is_empty()))
    }

    /// Returns whether two switch ports are in the same realm.
    pub(super) fn are_joined(&mut self, ports: [Uuid; 2], directory: &Directory) -> bool {
        let [Some(one), Some(other)] = ports.map(|it| self.switch_of.get(&it).copied()) else {
            return false;
        };
        one == other || {
            let computed = self.computed(directory);
            computed.is_beside || computed.root(one) == computed.root(other)
        }
    }

    /// Returns whether packets of pods may reach other nodes without their sender's identity.
    pub(super) fn has_direct_path(&mut self, directory: &Directory) -> bool {
        self.computed(directory).has_direct_path
    }

    /// Returns whether another pod network carries the packets. No host has a port then.
    pub(super) fn is_beside(&mut self, directory: &Directory) -> bool {
        self.computed(directory).is_beside
    }

    fn computed(&mut self, directory: &Directory) -> &mut Computed {
        self.computed.get_or_insert_with(|| {
            let ports = directory.routers.values().flat_map(|router| {
                let ports = directory.router_ports_of(router);
                ports.map(|it| (it, router.uuid))
            });
            let ports = Vec::from_iter(ports);
            let router_of = FxHashMap::from_iter(ports.iter().map(|it| (&it.0.name, it.1)));
            let of_switches = self.joints.iter();
            let of_switches =
                of_switches.filter_map(|(port, name)| Some((*self.switch_of.get(port)?, name)));
            let of_routers = ports.iter();
            let of_routers = of_routers.filter_map(|it| Some((it.1, it.0.peer.as_ref()?)));
            let is_beside = directory.is_beside();
            let mut computed = Computed {
                is_beside,
                has_direct_path: is_beside
                    || (ports.iter()).any(|it| it.0.options.contains_key(direct::NETWORKS)),
                ..Computed::default()
            };
            for (datapath, router_port) in of_switches.chain(of_routers) {
                if let Some(router) = router_of.get(router_port) {
                    computed.join(datapath, *router);
                }
            }
            computed
        })
    }
}

impl Computed {
    fn join(&mut self, one: Uuid, other: Uuid) {
        let (one, other) = (self.root(one), self.root(other));
        if one != other {
            self.parents.insert(one, other);
        }
    }

    fn root(&self, datapath: Uuid) -> Uuid {
        let ancestors = std::iter::successors(Some(datapath), |it| self.parents.get(it).copied());
        ancestors.last().unwrap_or(datapath)
    }
}
