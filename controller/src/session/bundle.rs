//! A bundle of changes, followed by a barrier.
//!
//! ```text
//! xid:  (meters deleted) meters put │ open │ (delete everything) │ groups put │ flows put and removed │ groups removed │ commit │ barrier
//!       meters removed │ barrier
//! ```
//!
//! Every message has its own transaction ID, in sequence. An error has the ID of the message that
//! added the flow, which identifies it. OVS drops a bundle that is idle for 10 s, so the bundle is
//! opened only when all of its messages are ready.
//!
//! Open vSwitch does not support meters in a bundle. They are added before it is opened, when no
//! flow uses them yet. Deleting a meter deletes its flows too, so meters are deleted separately,
//! after their flows.
//!
//! A bundle must not delete flows that the switch learns. Open vSwitch numbers a commit before it
//! locks its tables, and aborts if the bundle deletes a flow that has got a later number meanwhile.
//! So these flows are deleted by single messages after the commit.
//!
//! A switch can refuse a message when it is added, which does not affect the others, or at the
//! commit. Then nothing is applied, and Open vSwitch names only the first message that it refuses.
//! If a table is full, the later flows that are new in it count as refused too. Otherwise each
//! would need a bundle.
//!
//! A *layer* is a set of flows or groups that many nodes share. A switch that lacks it gets it as a
//! *whole*, in bytes that are encoded once for all switches. Whole layers come before the single
//! groups and flows. Their messages share one ID, so after any error in such a bundle the switch is
//! read again, and gets its entries one by one.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use openflow_rs::{ALL_METERS, BundleControl, BundleStep, EncodeError, ErrorMessage, Group};
use weft_compiler::internal::{FlowLayer, GroupLayer, packed, uses_groups};
use weft_compiler::pipeline::table;
use weft_compiler::{CompiledFlow, CompiledGroup, CompiledMeter};

use super::ledger::{Change, Held, Keyed};
use super::outgoing::{Inner, LAYER_BUNDLE, LAYER_XID, Outgoing, WholeLayer};
use super::{after, group, request};

/// A bundle in flight.
#[derive(Debug)]
pub(super) struct Bundle {
    /// The number of the compilation that the switch has after this bundle.
    pub(super) generation: u64,
    /// Transaction ID of the barrier after it.
    pub(super) barrier: u32,
    /// Transaction ID of its first message.
    first: u32,
    /// Transaction ID that opened the bundle. `None` if there are only meters.
    open: Option<u32>,
    commit: Option<u32>,
    items: Vec<Item>,
    /// Numbers of flows and of groups in whole layers.
    whole: (usize, usize),
    committed: bool,
    refused_any: bool,
    failure: Option<String>,
}

/// One change of a flow, group or meter in the bundle.
#[derive(Debug)]
struct Item {
    /// Transaction ID of its first message.
    xid: u32,
    /// Number of its messages.
    messages: usize,
    what: What,
    /// True if only some buckets of a group are changed.
    by_buckets: bool,
    refused: bool,
}

#[derive(Debug)]
enum What {
    Flow(Change<CompiledFlow>),
    Group(Change<CompiledGroup>),
    Meter(Change<CompiledMeter>),
}

/// The changes to send.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) flow_layers: Vec<FlowLayer>,
    pub(super) group_layers: Vec<GroupLayer>,
    pub(super) flows: Vec<Change<CompiledFlow>>,
    pub(super) groups: Vec<Change<CompiledGroup>>,
    /// Contains removals only if there are no flows and groups.
    pub(super) meters: Vec<Change<CompiledMeter>>,
}

impl Plan {
    /// Returns whether the plan changes flows or groups.
    pub(super) fn needs_bundle(&self) -> bool {
        let has_layers = !self.flow_layers.is_empty() || !self.group_layers.is_empty();
        has_layers || !self.flows.is_empty() || !self.groups.is_empty()
    }
}

/// State of the switch that a bundle starts from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// The known flows and groups.
    Known,
    /// An empty switch: the bundle deletes everything first.
    Blank,
}

/// Result of a bundle, once its barrier is answered.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Committed,
    /// Nothing was applied, because some changes were refused.
    RefusedInPart,
    /// The bundle had whole layers, and something was refused.
    Unknown,
    Failed(String),
}

/// Subject of an error.
#[derive(Debug)]
pub(super) enum Fault {
    /// One flow, or all that do not fit into its table.
    Flows(Vec<Arc<CompiledFlow>>),
    Group(Arc<CompiledGroup>),
    Meter(Arc<CompiledMeter>),
    /// A change of single buckets in this group.
    Buckets(Arc<CompiledGroup>),
    Bundle,
    /// No message of this bundle.
    Stray,
}

impl Bundle {
    /// Returns a bundle and its messages, including the barrier. Its transaction IDs start at
    /// `first`.
    pub(super) fn encode(
        id: u32,
        first: u32,
        generation: u64,
        start: Start,
        plan: Plan,
    ) -> Result<(Bundle, Outgoing), EncodeError> {
        let mut writer = Writing {
            xid: first,
            outgoing: Outgoing::default(),
            items: Vec::with_capacity(plan.flows.len() + plan.groups.len() + plan.meters.len()),
        };
        let is_bundled = start == Start::Blank || plan.needs_bundle();
        let whole = (
            plan.flow_layers.iter().map(FlowLayer::visible_count).sum(),
            plan.group_layers
                .iter()
                .map(GroupLayer::visible_count)
                .sum(),
        );
        // All bundles could share one ID, but stored recordings expect the others to be numbered.
        let id = if whole == (0, 0) { id } else { LAYER_BUNDLE };
        if start == Start::Blank {
            writer.send(|xid| request::delete_meter(xid, ALL_METERS));
        }
        writer.add_items(None, plan.meters.into_iter().map(What::Meter))?;
        let (mut open, mut commit) = (None, None);
        if is_bundled {
            open = Some(writer.xid);
            writer.send(|xid| request::bundle(xid, id, BundleStep::OpenRequest));
            if start == Start::Blank {
                let flows = request::clear_tables(|it| !table::is_learnt(it));
                for delete in flows.chain([request::delete_all_groups()]) {
                    let message = request::encode(writer.xid, delete);
                    writer.add(id, Inner::Other(message))?;
                }
            }
            let is_put = |change: &Change<CompiledGroup>| matches!(change, Change::Put { .. });
            let (mut puts, removals): (Vec<_>, Vec<_>) = plan.groups.into_iter().partition(is_put);
            // A group must exist before another group refers to it.
            puts.sort_by_key(|change| match change {
                Change::Put { entry, .. } => uses_groups(entry),
                Change::Remove(_) => false,
            });
            writer.add_layers(plan.group_layers.into_iter().map(WholeLayer::Groups));
            writer.add_items(Some(id), puts.into_iter().map(What::Group))?;
            writer.add_layers(plan.flow_layers.into_iter().map(WholeLayer::Flows));
            writer.add_items(Some(id), plan.flows.into_iter().map(What::Flow))?;
            writer.add_items(Some(id), removals.into_iter().map(What::Group))?;
            commit = Some(writer.xid);
            writer.send(|xid| request::bundle(xid, id, BundleStep::CommitRequest));
        }
        if start == Start::Blank {
            for delete in request::clear_tables(table::is_learnt) {
                writer.send(|xid| request::encode(xid, delete));
            }
        }
        let barrier = writer.xid;
        writer.send(request::barrier);
        let bundle = Bundle {
            generation,
            barrier,
            first,
            open,
            commit,
            items: writer.items,
            whole,
            committed: !is_bundled,
            refused_any: false,
            failure: None,
        };
        Ok((bundle, writer.outgoing))
    }

    /// Handles a reply about the bundle.
    pub(super) fn control(&mut self, xid: u32, control: BundleControl) {
        self.committed |= self.commit == Some(xid) && control.step == BundleStep::CommitReply;
    }

    /// Handles an error, and returns its subject.
    pub(super) fn fail(&mut self, xid: u32, error: &ErrorMessage) -> Fault {
        let is_in_sequence =
            xid != 0 && position(self.first, xid) <= position(self.first, self.barrier);
        if self.has_layers() && (is_in_sequence || xid == LAYER_XID) {
            self.refused_any = true;
            return Fault::Bundle;
        }
        if [self.open, self.commit].contains(&Some(xid)) {
            self.failure = Some(error.to_string());
            return Fault::Bundle;
        }
        let items = self.find(xid).and_then(|place| self.items.get_mut(place..));
        let Some((item, later)) = items.and_then(<[Item]>::split_first_mut) else {
            return Fault::Stray;
        };
        let fault = match &item.what {
            What::Flow(Change::Put { entry, .. }) => {
                let mut flows = vec![entry.clone()];
                if error.is_table_full() && !item.refused {
                    let table = entry.key().table();
                    flows.extend(later.iter_mut().filter_map(|item| item.refuse_new(table)));
                }
                Fault::Flows(flows)
            }
            What::Group(Change::Put { entry, .. }) if item.by_buckets => {
                Fault::Buckets(entry.clone())
            }
            What::Group(Change::Put { entry, .. }) => Fault::Group(entry.clone()),
            What::Meter(Change::Put { entry, .. }) => Fault::Meter(entry.clone()),
            What::Flow(Change::Remove(_))
            | What::Group(Change::Remove(_))
            | What::Meter(Change::Remove(_)) => {
                self.failure = Some(format!("{error}, in reply to a removal"));
                return Fault::Bundle;
            }
        };
        item.refused = true;
        // A refused meter does not affect the commit. The switch refuses the flows that use it.
        self.refused_any |= !matches!(item.what, What::Meter(_));
        fault
    }

    /// Returns the index of the item that a transaction ID belongs to.
    fn find(&self, xid: u32) -> Option<usize> {
        let first = self.first;
        let position = position(first, xid)?;
        // Items are in the order of their IDs.
        let is_before = |item: &Item| {
            #[cfg(test)]
            COMPARED.set(COMPARED.get() + 1);
            self::position(first, item.xid).is_some_and(|start| start <= position)
        };
        let last = self.items.partition_point(is_before).checked_sub(1)?;
        let item = self.items.get(last)?;
        let offset = position.checked_sub(self::position(first, item.xid)?)?;
        let is_its = usize::try_from(offset).is_ok_and(|offset| offset < item.messages);
        is_its.then_some(last)
    }

    pub(super) fn outcome(&self) -> Outcome {
        match (&self.failure, self.committed, self.refused_any) {
            (_, _, true) if self.has_layers() => Outcome::Unknown,
            (_, true, _) => Outcome::Committed,
            (_, false, true) => Outcome::RefusedInPart,
            (Some(failure), false, false) => {
                Outcome::Failed(format!("the switch refused a bundle: {failure}"))
            }
            (None, false, false) => {
                Outcome::Failed("the switch did not confirm a bundle".to_owned())
            }
        }
    }

    /// Returns whether a change was refused.
    pub(super) fn has_refusals(&self) -> bool {
        self.refused_any
    }

    /// Returns the changes of flows that were not refused.
    pub(super) fn flow_changes(&self) -> impl Iterator<Item = &Change<CompiledFlow>> {
        self.accepted().filter_map(|what| match what {
            What::Flow(change) => Some(change),
            What::Group(_) | What::Meter(_) => None,
        })
    }

    /// Returns the changes of groups that were not refused.
    pub(super) fn group_changes(&self) -> impl Iterator<Item = &Change<CompiledGroup>> {
        self.accepted().filter_map(|what| match what {
            What::Group(change) => Some(change),
            What::Flow(_) | What::Meter(_) => None,
        })
    }

    /// Returns the changes of meters that were not refused.
    pub(super) fn meter_changes(&self) -> impl Iterator<Item = &Change<CompiledMeter>> {
        self.accepted().filter_map(|what| match what {
            What::Meter(change) => Some(change),
            What::Flow(_) | What::Group(_) => None,
        })
    }

    /// Returns how many flows, and how many groups, were put and removed.
    pub(super) fn tally(&self) -> ((usize, usize), (usize, usize)) {
        let flows = tally(self.flow_changes(), self.whole.0);
        (flows, tally(self.group_changes(), self.whole.1))
    }

    /// Returns the changes that the switch has not refused.
    fn accepted(&self) -> impl Iterator<Item = &What> {
        self.items
            .iter()
            .filter(|it| !it.refused)
            .map(|it| &it.what)
    }

    fn has_layers(&self) -> bool {
        self.whole != (0, 0)
    }
}

/// Counts puts and removals. The `whole` entries of layers are puts.
fn tally<'a, V: Keyed + 'a>(
    changes: impl Iterator<Item = &'a Change<V>>,
    whole: usize,
) -> (usize, usize) {
    changes.fold((whole, 0), |(puts, removals), change| match change {
        Change::Put { .. } => (puts + 1, removals),
        Change::Remove(_) => (puts, removals + 1),
    })
}

/// The messages of one change.
enum Messages {
    One(Inner),
    /// They change single buckets of a group.
    ByBuckets(Vec<Bytes>),
}

impl What {
    fn messages(&self) -> Result<Messages, EncodeError> {
        let message = match self {
            What::Flow(Change::Put { entry, .. }) => {
                return Ok(Messages::One(Inner::Flow(packed(entry).clone())));
            }
            What::Flow(Change::Remove(key)) => key.delete_strict()?,
            What::Group(Change::Put { entry, held }) => match held {
                Held::Nothing => entry.add().clone(),
                Held::Something => entry.modify()?,
                Held::Entry(old) => match group::by_buckets(old, entry)? {
                    Some(messages) => return Ok(Messages::ByBuckets(messages)),
                    None => entry.modify()?,
                },
            },
            What::Group(Change::Remove(id)) => Group::delete(*id)?,
            What::Meter(Change::Put { entry, held }) => match held {
                Held::Nothing => entry.add.clone(),
                _ => entry.modify.clone(),
            },
            What::Meter(Change::Remove(id)) => request::delete_meter(0, *id),
        };
        Ok(Messages::One(Inner::Other(message)))
    }
}

impl Item {
    /// Marks a flow as refused and returns it, if it is new in this table.
    fn refuse_new(&mut self, table: u8) -> Option<Arc<CompiledFlow>> {
        let What::Flow(Change::Put { entry, held }) = &self.what else {
            return None;
        };
        let is_new = matches!(held, Held::Nothing) && entry.key().table() == table;
        if self.refused || !is_new {
            return None;
        }
        self.refused = true;
        Some(entry.clone())
    }
}

/// Builds messages with consecutive transaction IDs.
struct Writing {
    /// Transaction ID of the next message.
    xid: u32,
    outgoing: Outgoing,
    items: Vec<Item>,
}

impl Writing {
    fn send(&mut self, message: impl FnOnce(u32) -> Bytes) {
        self.outgoing.push(message(self.xid));
        self.xid = after(self.xid);
    }

    fn add_layers(&mut self, layers: impl Iterator<Item = WholeLayer>) {
        layers.for_each(|layer| self.outgoing.push_layer(layer));
    }

    /// Appends changes, as part of a bundle or outside of any.
    fn add_items(
        &mut self,
        bundle: Option<u32>,
        whats: impl Iterator<Item = What>,
    ) -> Result<(), EncodeError> {
        for what in whats {
            let (one, several) = match what.messages()? {
                Messages::One(message) => (Some(message), Vec::new()),
                Messages::ByBuckets(messages) => (None, messages),
            };
            self.items.push(Item {
                xid: self.xid,
                messages: one.iter().len() + several.len(),
                what,
                by_buckets: one.is_none(),
                refused: false,
            });
            for message in one.into_iter().chain(several.into_iter().map(Inner::Other)) {
                match bundle {
                    Some(bundle) => self.add(bundle, message)?,
                    None => self.send(|xid| message.read(|it| numbered(it, xid))),
                }
            }
        }
        Ok(())
    }

    /// Appends a message that belongs to the bundle.
    fn add(&mut self, bundle: u32, message: Inner) -> Result<(), EncodeError> {
        self.outgoing.push_bundled(bundle, self.xid, message)?;
        self.xid = after(self.xid);
        Ok(())
    }
}

/// Returns the position of a transaction ID in the sequence that starts at `first`. The sequence
/// may wrap around, and skips 0 as [`after`] does.
fn position(first: u32, xid: u32) -> Option<u32> {
    match xid {
        0 => None,
        xid if xid >= first => Some(xid.wrapping_sub(first)),
        xid => Some(xid.wrapping_sub(first).wrapping_sub(1)),
    }
}

/// Returns an encoded message with another transaction ID.
fn numbered(message: &[u8], xid: u32) -> Bytes {
    let mut bytes = BytesMut::from(message);
    if let Some(place) = bytes.get_mut(XID) {
        place.copy_from_slice(&xid.to_be_bytes());
    }
    bytes.freeze()
}

/// Position of the transaction ID in a message.
const XID: std::ops::Range<usize> = 4..8;

#[cfg(test)]
thread_local! {
    /// Number of items that this thread has compared with a transaction ID.
    static COMPARED: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_flow_is_found_by_its_transaction_id_without_a_search_of_the_bundle() {
        let flows: Vec<Arc<CompiledFlow>> = (0..1000)
            .map(|port| {
                let text = format!("table=8,tcp,tp_dst={port},actions=drop");
                Arc::new(CompiledFlow::new(text.parse().expect("a flow")).expect("it encodes"))
            })
            .collect();
        // In the second bundle the IDs wrap around.
        for first in [1, u32::MAX - 500] {
            let put = |flow: &Arc<CompiledFlow>| Change::Put {
                entry: flow.clone(),
                held: Held::Nothing,
            };
            let plan = Plan {
                flows: flows.iter().map(put).collect(),
                ..Plan::default()
            };
            let bundle = Bundle::encode(1, first, 1, Start::Known, plan);
            let (mut bundle, _) = bundle.expect("it encodes");
            let error = ErrorMessage {
                kind: 5,
                code: 0,
                experimenter: None,
                data: Bytes::new(),
            };
            let before = COMPARED.get();
            let mut xid = after(first);
            for flow in &flows {
                let fault = bundle.fail(xid, &error);
                assert!(
                    matches!(&fault, Fault::Flows(found) if found.len() == 1 && Arc::ptr_eq(&found[0], flow))
                );
                xid = after(xid);
            }
            let compared = COMPARED.get() - before;
            assert!(compared <= 12 * flows.len(), "{compared} comparisons");
            for stray in [0, first.wrapping_sub(1), after(bundle.barrier)] {
                assert!(matches!(bundle.fail(stray, &error), Fault::Stray));
            }
        }
    }
}
