//! The parent that has announced the address of each virtual port last.
//!
//! A *virtual port* is an address that moves between other ports, its *parents*, as with VRRP. It
//! is `up` while it has such a parent, lists it, and that parent is up. For the next controller,
//! `NB_Global.external_ids` has its name under the key `weft-parent:PORT`.
//!
//! Must not: influence a flow. The address moves without the controller.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use uuid::Uuid;
use weft_ovsdb::Operation;
use weft_schema::Table as _;
use weft_schema::internal::virtual_parents;
use weft_schema::nb::NbGlobal;

use super::Northbound;
use crate::external_ids::set_keys;

/// Virtual ports, each with its new parent.
pub(crate) type ParentChanges = BTreeMap<Arc<str>, Option<Arc<str>>>;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct VirtualPorts {
    parents: BTreeMap<Arc<str>, Arc<str>>,
    /// The reverse of `parents`.
    children: BTreeSet<(Arc<str>, Arc<str>)>,
    dirty: BTreeSet<Arc<str>>,
    /// Ports that may have an outdated key.
    unsaved: BTreeSet<Arc<str>>,
    changes: ParentChanges,
    has_read_keys: bool,
}

impl VirtualPorts {
    /// Notes that the row or `up` of any port has changed.
    pub(super) fn touch(&mut self, port: &str) {
        if self.parents.is_empty() {
            return;
        }
        let from = self.children.range((Arc::from(port), Arc::default())..);
        let children = from.take_while(|it| *it.0 == *port).map(|it| &it.1);
        let own = self.parents.get_key_value(port).map(|it| it.0);
        self.dirty.extend(children.chain(own).cloned());
    }

    /// Notes a virtual port that is `up` in its row, perhaps without a parent.
    pub(super) fn verify(&mut self, port: &Arc<str>) {
        self.dirty.insert(Arc::clone(port));
    }

    fn set(&mut self, port: Arc<str>, parent: Option<Arc<str>>) {
        if self.parents.get(&port) == parent.as_ref() {
            return;
        }
        if let Some(old) = self.parents.remove(&port) {
            self.children.remove(&(old, port.clone()));
        }
        if let Some(parent) = &parent {
            self.parents.insert(port.clone(), parent.clone());
            self.children.insert((parent.clone(), port.clone()));
        }
        self.dirty.insert(port.clone());
        self.unsaved.insert(port.clone());
        self.changes.insert(port, parent);
    }
}

impl Northbound {
    /// Gives a virtual port a parent, if its row lists that and `is_local` accepts its name.
    pub(crate) fn set_virtual_parent(
        &mut self,
        (port, parent): (Uuid, Uuid),
        is_local: impl Fn(&str) -> bool,
    ) {
        if let Some((port, parent)) = self.port(&port).zip(self.port(&parent))
            && is_local(&parent.name)
            && virtual_parents(port).any(|it| parent.name == it)
        {
            let [port, parent] = [port, parent].map(|it| Arc::from(&*it.name));
            self.virtual_ports.set(port, Some(parent));
        }
    }

    /// Sets `up`, and removes each parent that is no longer listed, or is neither up nor bound to
    /// an interface. A bound parent may announce the address before it is up.
    pub(crate) fn settle_virtual_ports(&mut self, is_bound: impl Fn(&str) -> bool) {
        if let Some(global) = &self.global
            && !std::mem::replace(&mut self.virtual_ports.has_read_keys, true)
        {
            for (key, parent) in &global.external_ids {
                if let Some(port) = key.strip_prefix(PARENT) {
                    self.virtual_ports
                        .set(port.into(), Some(parent.as_str().into()));
                }
            }
        }
        for name in take(&mut self.virtual_ports.dirty) {
            let port = self.named(&name).map(|it| &*it.row);
            let parent = self.virtual_ports.parents.get(&name);
            let listed = || port.into_iter().flat_map(virtual_parents);
            let parent = parent.filter(|parent| listed().any(|it| *it == ***parent));
            let is_up = parent.is_some_and(|it| self.will_be_up(it));
            let counts = is_up || parent.is_some_and(|it| is_bound(it));
            if port.is_some_and(|it| it.kind == "virtual") && self.will_be_up(&name) != is_up {
                self.set_up(&name, is_up);
            }
            if !counts {
                self.virtual_ports.set(name, None);
            }
        }
        self.virtual_ports.dirty.clear();
    }

    /// Returns `up` of a port, after the pending write.
    fn will_be_up(&self, port: &str) -> bool {
        self.named(port).and_then(|it| it.up.or(it.stored_up)) == Some(true)
    }

    pub(crate) fn take_virtual_parents(&mut self) -> ParentChanges {
        take(&mut self.virtual_ports.changes)
    }

    /// Returns the operation that stores changed parents, until the row has them.
    pub(super) fn write_virtual_parents(&mut self) -> Option<Operation> {
        let (stored, all) = (&self.global.as_ref()?.external_ids, &mut self.virtual_ports);
        let key = |port: &str| format!("{PARENT}{port}");
        let parent = |port: &str| all.parents.get(port).map(|it| &**it);
        all.unsaved
            .retain(|it| stored.get(&key(it)).map(String::as_str) != parent(it));
        let keys = all.unsaved.iter().map(|it| (key(it), parent(it)));
        (!all.unsaved.is_empty()).then(|| set_keys(NbGlobal::NAME, Vec::new(), keys))
    }
}

/// Start of the keys.
pub(super) const PARENT: &str = "weft-parent:";
