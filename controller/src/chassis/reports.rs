//! The [reports](weft_schema::internal::cover) in the rows of a node's interfaces, for northd.
//!
//! Must not: check whether a pod is on this node. Only northd knows that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::internal::cover::{self, Report, Reported};
use weft_schema::internal::holder::AnyInterface;
use weft_schema::keys;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Reports {
    rows: BTreeMap<Uuid, Texts>,
    /// The ports with a changed report.
    dirty: BTreeSet<Arc<str>>,
}

#[derive(Debug, PartialEq)]
struct Texts {
    port: Arc<str>,
    uid: Arc<str>,
    report: Arc<str>,
}

impl Reports {
    /// Takes the new row of an interface. `None`: it was deleted.
    pub(super) fn set_interface(&mut self, row: Uuid, interface: Option<&AnyInterface>) {
        let texts = interface.and_then(|it| {
            let id = |key| it.external_ids.shared(key).cloned();
            Some(Texts {
                report: id(cover::REPORT)?,
                port: id(keys::IFACE_ID)?,
                uid: id(keys::IFACE_ID_VER).unwrap_or_default(),
            })
        });
        if self.rows.get(&row) != texts.as_ref() {
            self.dirty.extend(self.rows.remove(&row).map(|it| it.port));
            self.dirty.extend(texts.iter().map(|it| it.port.clone()));
            self.rows.extend(texts.map(|it| (row, it)));
        }
    }

    /// Forgets all interfaces, because all rows follow.
    pub(super) fn forget_interfaces(&mut self) {
        let rows = std::mem::take(&mut self.rows);
        self.dirty.extend(rows.into_values().map(|it| it.port));
    }

    /// Returns the latest valid report of each port that has changed since the last call.
    pub(super) fn take(&mut self, node: &str) -> Vec<Reported> {
        let dirty = std::mem::take(&mut self.dirty).into_iter();
        let mut latest = BTreeMap::from_iter(dirty.map(|port| (port, None::<(_, Report)>)));
        if latest.is_empty() {
            return Vec::new();
        }
        for texts in self.rows.values() {
            if let Some(known) = latest.get_mut(&texts.port)
                && let Ok(report) = texts.report.parse::<Report>()
                && known
                    .as_ref()
                    .is_none_or(|it| it.1.time_ms < report.time_ms)
            {
                *known = Some((texts.uid.clone(), report));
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
