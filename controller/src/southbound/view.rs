//! The state of the southbound view: takes the controller's changes (*news*), and returns the rows
//! of `OVN_Southbound` that may have changed.
//!
//! The UUIDs of chassis and ports follow from their names. So two objects with one name compete for
//! one row, and never violate an index.
//!
//! Must not: do IO, or visit an object that the news do not affect.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::mem::take;
use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::NodeName;
use weft_schema::internal::RowUpdate;
use weft_schema::internal::live_migration::requested_nodes;
use weft_schema::internal::southbound::{
    Chassis, ChassisPrivate, DatapathBinding, Encap, PortBinding, SbGlobal,
};
use weft_schema::{RowId, Table, keys};

use super::handover::Handovers;
use super::news::{Global, News, Node};
use super::port::{self, Port, Role};
use crate::chassis::CMS_OPTIONS;
use crate::maps::SetOrRemove as _;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct View {
    global: Option<Global>,
    nodes: HashMap<NodeName, Node>,
    /// The nodes by the UUIDs of their `Chassis` and `Chassis_Private`.
    owners: HashMap<Uuid, NodeName>,
    /// Disconnected nodes with a chassis that a client has deleted.
    deleted: HashSet<NodeName>,
    /// `external_ids` of switches and routers.
    datapaths: HashMap<Uuid, BTreeMap<String, String>>,
    datapath_keys: HashMap<Uuid, u32>,
    /// Routers with `options:chassis`.
    pinned: HashSet<Uuid>,
    /// Nodes of routers that are on one node alone, and the preferred nodes of external ports.
    residences: HashMap<Uuid, NodeName>,
    /// The node that now serves the gateway port of each router, and each external port that can
    /// fail over.
    holders: HashMap<Uuid, NodeName>,
    ports: HashMap<Uuid, Port>,
    /// Tunnel keys by port and datapath. By mistake, several datapaths may list a port.
    port_keys: BTreeMap<(Uuid, Uuid), u32>,
    /// The ports that compete for each `Port_Binding`, by its name. The first one has it.
    names: BTreeSet<(Arc<str>, Role, Uuid)>,
    bindings: HashMap<Arc<str>, NodeName>,
    /// The nodes that ports migrate to.
    targets: HashMap<Arc<str>, NodeName>,
    virtual_parents: HashMap<Arc<str>, Arc<str>>,
    /// Delays the change of `chassis` after a migration (`southbound/handover.rs`).
    handovers: Handovers,
    up: HashSet<Uuid>,
    /// The dependencies of each `Port_Binding`, by its name.
    reads: HashMap<Arc<str>, Vec<Read>>,
    /// The reverse of `reads`.
    readers: HashMap<Read, HashSet<Arc<str>>>,
    dirty: Dirty,
}

/// Rows that may have changed. `None` stands for a row that does not exist.
#[derive(Debug, Default)]
pub(super) struct Rows {
    pub(super) global: BTreeMap<Uuid, Option<SbGlobal>>,
    pub(super) chassis: BTreeMap<Uuid, Option<Chassis>>,
    pub(super) progress: BTreeMap<Uuid, Option<ChassisPrivate>>,
    /// Without removals: the database deletes a tunnel with its chassis.
    pub(super) tunnels: BTreeMap<Uuid, Option<Encap>>,
    pub(super) datapaths: BTreeMap<Uuid, Option<DatapathBinding>>,
    pub(super) ports: BTreeMap<Uuid, Option<PortBinding>>,
}

/// Something outside its own northbound row that a `Port_Binding` depends on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Read {
    /// The chassis of a node.
    Chassis(NodeName),
    /// The node of the port that it is nested in, or of its virtual parent.
    Parent(Arc<str>),
    /// The node of its router, or its own if it is an external port.
    Residence(Uuid),
}

#[derive(Debug, Default)]
struct Dirty {
    global: bool,
    chassis: BTreeSet<String>,
    datapaths: BTreeSet<Uuid>,
    ports: BTreeSet<Arc<str>>,
}

impl View {
    /// Returns whether the controller's start is over, so that the rows are complete.
    pub(super) fn has_started(&self) -> bool {
        self.global.is_some()
    }

    pub(super) fn apply(&mut self, news: News) {
        if news.global.is_some() && news.global != self.global {
            (self.global, self.dirty.global) = (news.global, true);
        }
        for (port, is_up) in news.up {
            if set_member(&mut self.up, port, is_up) {
                self.mark_port(port);
            }
        }
        for change in news.rows.into_values() {
            self.set_row(change);
        }
        for (port, node) in news.bindings {
            self.bindings.set_or_remove(port.clone(), node);
            self.mark_readers(&Read::Parent(Arc::clone(&port)));
            self.dirty.ports.insert(port);
        }
        for (port, node) in news.targets {
            self.targets.set_or_remove(port.clone(), node);
            self.mark_readers(&Read::Parent(Arc::clone(&port)));
            self.dirty.ports.insert(port);
        }
        for (port, parent) in news.virtual_parents {
            self.virtual_parents.set_or_remove(port.clone(), parent);
            self.dirty.ports.insert(port);
        }
        for (datapath, key) in news.assignments.datapaths {
            self.datapath_keys.set_or_remove(datapath, key);
            self.dirty.datapaths.insert(datapath);
        }
        for (listing @ (port, _), key) in news.assignments.ports {
            self.port_keys.set_or_remove(listing, key);
            self.mark_port(port);
        }
        for (router, node) in news.assignments.residences {
            self.residences.set_or_remove(router, node);
            self.mark_readers(&Read::Residence(router));
        }
        for (router, node) in news.holders {
            self.holders.set_or_remove(router, node);
            self.mark_readers(&Read::Residence(router));
        }
        for (name, node) in news.nodes {
            self.set_node(name, node);
        }
    }

    /// Handles a deleted row of `Chassis` or `Chassis_Private`. Both return once the node is
    /// connected, which may be at once.
    pub(super) fn note_deletion(&mut self, row: Uuid) {
        let Some(name) = self.owners.get(&row).cloned() else {
            return;
        };
        if let Some(node) = self.nodes.get(&name) {
            self.dirty.chassis.insert(chassis_name(&name, node).into());
            set_member(&mut self.deleted, name.clone(), !node.presence.is_connected);
            self.mark_readers(&Read::Chassis(name));
        }
    }

    /// Returns the rows that may have changed since the last call.
    pub(super) fn take_rows(&mut self) -> Rows {
        let (dirty, mut rows) = (take(&mut self.dirty), Rows::default());
        if let Some(Global { nb_cfg, ipsec }) = self.global.filter(|_| dirty.global) {
            let row = SbGlobal {
                uuid: id::<SbGlobal>(""),
                nb_cfg,
                ipsec,
                ..SbGlobal::default()
            };
            rows.global.insert(row.uuid, Some(row));
        }
        for name in dirty.chassis {
            self.add_chassis(&name, &mut rows);
        }
        for uuid in dirty.datapaths {
            let row = self.datapaths.get(&uuid).map(|ids| DatapathBinding {
                uuid,
                tunnel_key: self.datapath_keys.get(&uuid).map_or(0, |key| (*key).into()),
                external_ids: ids.clone(),
                ..DatapathBinding::default()
            });
            rows.datapaths.insert(uuid, row);
        }
        for name in dirty.ports {
            let mut reads = Vec::new();
            let mut row = self.port_binding(&name, &mut reads);
            if self.handovers.delay(&name, row.as_mut()) {
                self.dirty.ports.insert(Arc::clone(&name));
            }
            rows.ports.insert(id::<PortBinding>(&name), row);
            self.set_reads(name, reads);
        }
        rows
    }

    /// Returns whether [`View::take_rows`] has left rows for a transaction of their own.
    pub(super) fn has_next_step(&self) -> bool {
        !self.dirty.ports.is_empty()
    }

    fn set_row(&mut self, change: RowUpdate) {
        match change {
            RowUpdate::LogicalSwitch(uuid, row) => {
                let names = row.as_ref().map(|row| (&row.name, &row.external_ids));
                self.set_datapath(uuid, ["logical-switch", "neutron:network_name"], names);
            }
            RowUpdate::LogicalRouter(uuid, row) => {
                let names = row.as_ref().map(|row| (&row.name, &row.external_ids));
                self.set_datapath(uuid, ["logical-router", "neutron:router_name"], names);
                let chassis = row.as_ref().and_then(|row| row.options.get("chassis"));
                let is_pinned = chassis.is_some_and(|name| !name.is_empty());
                if set_member(&mut self.pinned, uuid, is_pinned) {
                    self.mark_readers(&Read::Residence(uuid));
                }
            }
            RowUpdate::LogicalSwitchPort(uuid, row) => self.set_port(uuid, row.map(Port::Switch)),
            RowUpdate::LogicalRouterPort(uuid, row) => self.set_port(uuid, row.map(Port::Router)),
            _ => {}
        }
    }

    /// `kind` is the key for the UUID, and `alias` the key of Neutron's name in the row's `ids`.
    fn set_datapath(
        &mut self,
        uuid: Uuid,
        [kind, alias]: [&str; 2],
        row: Option<(&String, &BTreeMap<String, String>)>,
    ) {
        let ids = row.map(|(name, ids)| {
            let alias = ids.get(alias).filter(|alias| !alias.is_empty());
            let alias = alias.map(|alias| ("name2", alias.clone()));
            let own = [(kind, uuid.to_string()), ("name", name.clone())];
            let all = own.into_iter().chain(alias);
            all.map(|(key, value)| (key.to_owned(), value)).collect()
        });
        if self.datapaths.get(&uuid) != ids.as_ref() {
            self.datapaths.set_or_remove(uuid, ids);
            self.dirty.datapaths.insert(uuid);
        }
    }

    fn set_port(&mut self, uuid: Uuid, port: Option<Port>) {
        for (name, role) in self.ports.get(&uuid).into_iter().flat_map(Port::names) {
            self.names.remove(&(Arc::clone(&name), role, uuid));
            self.dirty.ports.insert(name);
        }
        for (name, role) in port.iter().flat_map(Port::names) {
            self.names.insert((Arc::clone(&name), role, uuid));
            self.dirty.ports.insert(name);
        }
        if port.is_none() {
            self.up.remove(&uuid);
        }
        self.ports.set_or_remove(uuid, port);
    }

    fn set_node(&mut self, name: NodeName, node: Option<Node>) {
        let before = self.chassis_of(&name);
        if let Some(old) = self.nodes.remove(&name) {
            let chassis = chassis_name(&name, &old);
            for row in chassis_rows(chassis) {
                // Not if another node has taken the name over.
                if self.owners.get(&row) == Some(&name) {
                    self.owners.remove(&row);
                }
            }
            self.dirty.chassis.insert(chassis.into());
        }
        if node.as_ref().is_none_or(|node| node.presence.is_connected) {
            self.deleted.remove(&name);
        }
        if let Some(node) = node {
            let chassis = chassis_name(&name, &node);
            let rows = chassis_rows(chassis);
            self.owners.extend(rows.map(|row| (row, name.clone())));
            self.dirty.chassis.insert(chassis.into());
            self.nodes.insert(name.clone(), node);
        }
        if self.chassis_of(&name) != before {
            self.mark_readers(&Read::Chassis(name));
        }
    }

    /// Returns the UUID of a node's `Chassis`, if it has one.
    fn chassis_of(&self, name: &NodeName) -> Option<Uuid> {
        let node = self.nodes.get(name)?;
        (!self.deleted.contains(name)).then(|| id::<Chassis>(chassis_name(name, node)))
    }

    fn add_chassis(&self, name: &str, rows: &mut Rows) {
        let [uuid, private] = chassis_rows(name);
        let owner = self.owners.get(&uuid);
        let owner = owner.filter(|owner| !self.deleted.contains(*owner));
        let Some((host, node)) = owner.and_then(|owner| self.nodes.get_key_value(owner)) else {
            rows.chassis.insert(uuid, None);
            rows.progress.insert(private, None);
            return;
        };
        let tunnel = Encap {
            uuid: id::<Encap>(name),
            kind: node.offer.tunnel.to_string(),
            ip: node.presence.encap_ip.to_string(),
            chassis_name: name.to_owned(),
            ..Encap::default()
        };
        let datapath = match node.offer.is_userspace {
            true => "netdev",
            false => "system",
        };
        let other_config = [
            (keys::OVN_BRIDGE_MAPPINGS, &*node.offer.mappings),
            (CMS_OPTIONS, &*node.offer.options),
            ("datapath-type", datapath),
        ];
        let chassis = Chassis {
            uuid,
            name: name.to_owned(),
            hostname: host.to_string(),
            encaps: vec![tunnel.uuid],
            other_config: other_config.map(|(key, it)| (key.into(), it.into())).into(),
            ..Chassis::default()
        };
        let progress = ChassisPrivate {
            uuid: private,
            name: name.to_owned(),
            chassis: Some(uuid),
            nb_cfg: node.progress.map_or(0, |stamp| stamp.cfg),
            nb_cfg_timestamp: node.progress.map_or(0, |stamp| stamp.at_ms),
            ..ChassisPrivate::default()
        };
        rows.chassis.insert(uuid, Some(chassis));
        rows.progress.insert(private, Some(progress));
        rows.tunnels.insert(tunnel.uuid, Some(tunnel));
    }

    /// Returns the row with this name, and adds what it depends on to `reads`.
    fn port_binding(&self, name: &Arc<str>, reads: &mut Vec<Read>) -> Option<PortBinding> {
        let first = (Arc::clone(name), Role::SwitchPort, Uuid::nil());
        let (_, role, port) = self
            .names
            .range(first..)
            .next()
            .filter(|it| it.0 == *name)?;
        let listings = (*port, Uuid::nil())..=(*port, Uuid::max());
        let ((_, datapath), key) = self.port_keys.range(listings).next()?;
        let mut chassis = |node: Option<&NodeName>| {
            reads.extend(node.cloned().map(Read::Chassis));
            self.chassis_of(node?)
        };
        let mut row;
        match self.ports.get(port)? {
            Port::Switch(own) => {
                row = port::of_switch(own);
                row.virtual_parent = self.virtual_parents.get(name).map(ToString::to_string);
                let parent = row.virtual_parent.as_deref().or(row.parent_port.as_deref());
                let requested = own.options.get(keys::REQUESTED_CHASSIS);
                let (requested, further) = requested.map(|it| requested_nodes(it)).unzip();
                let [requested, further] =
                    [requested, further.flatten()].map(|name| name.map(NodeName::from));
                let bound = self.bindings.get(parent.unwrap_or(name));
                let serving = self.holders.get(port).or(self.residences.get(port));
                row.chassis = chassis(bound.or(serving));
                row.requested_chassis = chassis(requested.as_ref());
                let target = chassis(self.targets.get(parent.unwrap_or(name)));
                row.additional_chassis = Vec::from_iter(target);
                row.requested_additional_chassis = Vec::from_iter(chassis(further.as_ref()));
                row.up = Some(self.up.contains(port));
                reads.extend(parent.map(|parent| Read::Parent(parent.into())));
                reads.extend((own.kind == "external").then_some(Read::Residence(*port)));
            }
            Port::Router(own) => {
                row = port::of_router(own, *role, self.pinned.contains(datapath));
                let is_everywhere = row.kind == port::PATCH;
                let node = self.residences.get(datapath).or(self.holders.get(datapath));
                row.chassis = chassis(node.filter(|_| !is_everywhere));
                row.up = Some(is_everywhere || row.chassis.is_some());
                reads.push(Read::Residence(*datapath));
            }
        }
        Some(PortBinding {
            uuid: id::<PortBinding>(name),
            logical_port: name.to_string(),
            datapath: *datapath,
            tunnel_key: (*key).into(),
            ..row
        })
    }

    fn set_reads(&mut self, port: Arc<str>, reads: Vec<Read>) {
        for read in self.reads.remove(&port).unwrap_or_default() {
            if let Some(readers) = self.readers.get_mut(&read) {
                readers.remove(&port);
                if readers.is_empty() {
                    self.readers.remove(&read);
                }
            }
        }
        for read in &reads {
            let readers = self.readers.entry(read.clone()).or_default();
            readers.insert(Arc::clone(&port));
        }
        let reads = Some(reads).filter(|it| !it.is_empty());
        self.reads.set_or_remove(port, reads);
    }

    fn mark_readers(&mut self, read: &Read) {
        let readers = self.readers.get(read).into_iter().flatten();
        self.dirty.ports.extend(readers.cloned());
    }

    fn mark_port(&mut self, port: Uuid) {
        let names = self.ports.get(&port).into_iter().flat_map(Port::names);
        self.dirty.ports.extend(names.map(|(name, _)| name));
    }
}

fn chassis_name<'a>(name: &'a NodeName, node: &'a Node) -> &'a str {
    let system_id = node.presence.system_id.as_deref();
    let is_usable = |id: &&str| (1..=SYSTEM_ID_MAX).contains(&id.len());
    system_id.filter(is_usable).unwrap_or(name.as_str())
}

/// Returns the UUIDs of the `Chassis` and the `Chassis_Private` with this name.
fn chassis_rows(name: &str) -> [Uuid; 2] {
    [id::<Chassis>(name), id::<ChassisPrivate>(name)]
}

fn id<T: Table>(name: &str) -> Uuid {
    RowId::<T>::derived(name).uuid()
}

/// Returns whether the set has changed.
fn set_member<K: Eq + std::hash::Hash>(set: &mut HashSet<K>, key: K, is_member: bool) -> bool {
    match is_member {
        true => set.insert(key),
        false => set.remove(&key),
    }
}

/// Longest `system-id` that names a chassis, in bytes.
const SYSTEM_ID_MAX: usize = 255;
