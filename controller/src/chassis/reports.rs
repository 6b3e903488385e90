//! The [reports](weft_schema::internal::cover) in the rows of a node's interfaces, for northd.
//!
//! Must not: check whether a pod is on this node. Only northd knows that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::internal::SmallMap;
use weft_schema::internal::cover::{self, Report, Reported};
use weft_schema::internal::holder::AnyInterface;
use weft_schema::keys;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// Only rows with a valid report.
    rows: SmallMap<Uuid, Row>,
    /// The ports with a changed report.
    dirty: BTreeSet<Arc<str>>,
}

#[derive(Debug, PartialEq)]
struct Row {
    port: Arc<str>,
    uid: Arc<str>,
    /// Shared with northd.
    report: Arc<Report>,
}

impl Reports {
    /// Takes the new row of an interface. `None`: it was deleted.
    pub(super) fn set_interface(&mut self, row: Uuid, interface: Option<&AnyInterface>) {
        let new = interface.and_then(|it| {
            let id = |key| it.external_ids.shared(key).cloned();
            Some(Row {
                report: Arc::new(id(cover::REPORT)?.parse().ok()?),
                port: id(keys::IFACE_ID)?,
                uid: id(keys::IFACE_ID_VER).unwrap_or_default(),
            })
        });
        if self.rows.get(&row) != new.as_ref() {
            self.dirty.extend(self.rows.remove(&row).map(|it| it.port));
            if let Some(new) = new {
                self.dirty.insert(new.port.clone());
                self.rows.insert(row, new);
            }
        }
    }

    /// Forgets all interfaces, because all rows follow.
    pub(super) fn forget_interfaces(&mut self) {
        let rows = std::mem::take(&mut self.rows);
        self.dirty.extend(rows.values().map(|it| it.port.clone()));
    }

    /// Returns the latest valid report of each port that has changed since the last call.
    pub(super) fn take(&mut self, node: &str) -> Vec<Reported> {
        let dirty = std::mem::take(&mut self.dirty).into_iter();
        let mut latest = BTreeMap::from_iter(dirty.map(|port| (port, None::<(_, Arc<Report>)>)));
        if latest.is_empty() {
            return Vec::new();
        }
        for Row { port, uid, report } in self.rows.values() {
            if let Some(known) = latest.get_mut(port)
                && known
                    .as_ref()
                    .is_none_or(|it| it.1.time_ms < report.time_ms)
            {
                *known = Some((uid.clone(), report.clone()));
            }
        }
        let node: Arc<str> = node.into();
        let reported = |(port, report)| Reported {
            node: node.clone(),
            port,
            report,
        };
        latest.into_iter().map(reported).collect()
    }
}
