//! The interfaces of a node that name a logical switch port: their claims and their answers.
//!
//! A *claim* is the interface's request for that port. An *answer* is the configuration that the
//! controller writes to the interface: addresses, gateways, MTU.
//!
//! ```text
//! Interface row ─▶ Claimant ─dirty─▶ changed claims ─▶ cluster
//!                     ▲  └─unverified─▶ operations that write the answer
//! Answer ─────────────┘
//! ```
//!
//! Invariant: an interface that is not dirty has the claim that was last reported.
//! Must not: keep a row, or visit an interface that has not changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::Ofport;
use weft_ovsdb::Operation;
use weft_schema::internal::holder::AnyInterface;
use weft_schema::keys;

use super::answer::{self, Answer, Kept, Written};
use super::ofport;
use super::reports::Reports;
use crate::ports::{Claim, ClaimChanges};
use crate::visits::CountedRows;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Claims {
    claimants: CountedRows<Claimant>,
    answers: CountedRows<Kept>,
    /// Interfaces that may have another claim now, each with the claim that was last reported.
    dirty: BTreeMap<Uuid, Option<Claim>>,
    /// Interfaces that may lack a part of their answer.
    unverified: BTreeSet<Uuid>,
    pub(super) reports: Reports,
}

/// The parts of an interface's row that the controller needs.
#[derive(Debug)]
struct Claimant {
    iface_id: Arc<str>,
    version: Option<Arc<str>>,
    name: Arc<str>,
    /// `None` if the interface is not opened yet, or could not be opened. Flows can use neither.
    ofport: Option<Ofport>,
    /// 0 if it is not known. Saturates, since it is only compared with an assigned MTU.
    mtu: u32,
    /// The MTU of the answer in the row. It counts until this controller has an answer of its own.
    answered_mtu: Option<u16>,
    written: Written,
    /// The rest of its claim. `None` if it has none, or is dirty.
    reported: Option<Reported>,
}

/// The fields of a [`Claim`] that do not follow from the row alone.
#[derive(Clone, Copy, Debug)]
struct Reported {
    enforced_mtu: Option<u16>,
    is_installed: bool,
}

impl Claims {
    /// Takes the new row of an interface. `None`: it was deleted.
    pub(super) fn set_interface(&mut self, row: Uuid, interface: Option<&AnyInterface>) {
        self.mark(row);
        self.reports.set_interface(row, interface);
        let claimant = interface.and_then(|it| Claimant::of(it, self.claimants.get(&row)));
        if claimant.is_some() && self.answers.get(&row).is_some() {
            self.unverified.insert(row);
        }
        self.claimants.set(row, claimant);
    }

    /// Forgets all interfaces, because all rows follow. Their answers stay.
    pub(super) fn forget_interfaces(&mut self) {
        self.mark_all();
        self.reports.forget_interfaces();
        self.claimants = CountedRows::default();
    }

    /// Sets the answer of an interface. `None`: nothing more is written to it.
    pub(super) fn set_answer(&mut self, row: Uuid, answer: Option<Answer>) {
        self.mark(row);
        // The answer shares the name with the northbound row.
        if let Some((claimant, answer)) = self.claimants.get_mut(&row).zip(answer.as_ref())
            && claimant.iface_id == answer.port
        {
            claimant.iface_id = Arc::clone(&answer.port);
        }
        self.answers.set(row, answer.as_ref().map(Kept::of));
        match answer {
            Some(_) => self.unverified.insert(row),
            None => self.unverified.remove(&row),
        };
    }

    /// Makes an interface dirty. Must be called before its claim changes.
    pub(super) fn mark(&mut self, row: Uuid) {
        self.dirty.entry(row).or_insert_with(|| {
            let claimant = self.claimants.get_mut(&row)?;
            let claim = claimant.claim();
            claimant.reported = None;
            claim
        });
    }

    pub(super) fn mark_all(&mut self) {
        for row in Vec::from_iter(self.claimants.keys().copied()) {
            self.mark(row);
        }
    }

    /// Returns the claims that have changed since the last call.
    ///
    /// While this controller `writes` to the node, it sets `ovn-installed` itself. A claim then
    /// is installed only if the interface has had that key since it was first read.
    pub(super) fn take_changes(
        &mut self,
        is_attached: impl Fn(&Uuid) -> bool,
        writes: bool,
    ) -> ClaimChanges {
        let mut changes = Vec::new();
        for (row, before) in std::mem::take(&mut self.dirty) {
            let claimant = self.claimants.get_mut(&row);
            let claim = claimant.filter(|_| is_attached(&row)).and_then(|it| {
                let answer = self.answers.get(&row).filter(|it| !it.is_refusal());
                let assigned = answer.map(|it| it.mtu).or(it.answered_mtu);
                let first = before.as_ref().filter(|_| writes);
                it.reported = Some(Reported {
                    enforced_mtu: assigned.filter(|mtu| it.mtu > u32::from(*mtu)),
                    is_installed: it.written.is_installed()
                        && first.is_none_or(|it| it.is_installed),
                });
                it.claim()
            });
            if claim != before {
                changes.push((row, claim));
            }
        }
        ClaimChanges::Some(changes)
    }

    /// Returns all claims, as of the last [`Claims::take_changes`].
    pub(super) fn all(&self) -> BTreeMap<Uuid, Claim> {
        let claimants = self.claimants.iter();
        let claims = claimants.filter_map(|(row, it)| Some((*row, it.claim()?)));
        claims.collect()
    }

    /// Returns the operations that write missing answers. They are returned again until the rows
    /// have them.
    pub(super) fn plan(&mut self) -> Vec<Operation> {
        let mut operations = Vec::new();
        self.unverified.retain(|row| {
            let Some(answer) = self.answers.get(row) else {
                return false;
            };
            let claimant = self
                .claimants
                .get(row)
                .filter(|it| it.iface_id == answer.port);
            let operation = claimant.and_then(|it| answer::operation(*row, &it.written, answer));
            // The cluster does not take a refusal back.
            if operation.is_none() && answer.is_refusal() {
                self.answers.set(*row, None);
            }
            operation.map(|it| operations.push(it)).is_some()
        });
        operations
    }
}

impl Claimant {
    /// Returns `None` if the interface names no port. Shares equal text with `before`, as the
    /// cluster does.
    fn of(interface: &AnyInterface, before: Option<&Claimant>) -> Option<Claimant> {
        let shared = |text: &Arc<str>, known: Option<&Arc<str>>| {
            Arc::clone(known.filter(|known| *known == text).unwrap_or(text))
        };
        let id = |key| interface.external_ids.shared(key);
        let version = before.and_then(|it| it.version.as_ref());
        Some(Claimant {
            iface_id: shared(id(keys::IFACE_ID)?, before.map(|it| &it.iface_id)),
            version: id(keys::IFACE_ID_VER).map(|text| shared(text, version)),
            name: shared(&interface.name.shared(), before.map(|it| &it.name)),
            ofport: interface.ofport.and_then(ofport),
            mtu: u32::try_from(interface.mtu.unwrap_or(0).max(0)).unwrap_or(u32::MAX),
            answered_mtu: id(keys::MTU).and_then(|text| text.parse().ok()),
            written: Written::of(interface),
            reported: None,
        })
    }

    fn claim(&self) -> Option<Claim> {
        let reported = self.reported?;
        Some(Claim {
            ofport: self.ofport?,
            iface_id: Arc::clone(&self.iface_id),
            version: self.version.clone(),
            interface: Arc::clone(&self.name),
            enforced_mtu: reported.enforced_mtu,
            is_installed: reported.is_installed,
        })
    }
}
