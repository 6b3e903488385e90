//! Flows and groups that a switch refuses: reports the complete list, and schedules retries.
//!
//! A full table may have space later, but the switch does not report when. So refused entries are
//! sent again after [`RETRY_FIRST`], and then with doubled delays up to [`RETRY_MAX`].

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openflow_rs::EncodedKey;
use weft_compiler::{CompiledFlow, CompiledGroup};
use weft_untrusted::internal::Backoff;

use super::Effect;
use super::ledger::{ByKey, Keyed, Ledger};

/// A flow or group that a switch has refused.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refusal {
    /// Key of the flow or group.
    pub key: RefusedKey,
    /// The flow or group in the format of `ovs-ofctl`. A flow's cookie identifies its logical flow.
    pub what: String,
    /// Name of the error.
    pub error: String,
}

/// Key of a refused flow or group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusedKey {
    /// A flow.
    Flow(EncodedKey),
    /// A group, by its number.
    Group(u32),
}

#[derive(Debug)]
pub(super) struct Refusals {
    flows: Reported<CompiledFlow>,
    groups: Reported<CompiledGroup>,
    backoff: Backoff,
    retry_at: Option<Instant>,
}

/// The refused entries of one kind, as last reported.
#[derive(Debug)]
struct Reported<V: Keyed>(BTreeMap<V::Key, (Arc<V>, Refusal)>);

impl Refusals {
    /// Handles the end of a round in which everything was sent. Reports the refused entries if they
    /// have changed, and schedules a retry.
    pub(super) fn settle(
        &mut self,
        now: Instant,
        flows: &mut Ledger<CompiledFlow>,
        groups: &mut Ledger<CompiledGroup>,
        effects: &mut Vec<Effect>,
    ) {
        let has_changed = [
            self.flows.update(flows, |flow| {
                let key = RefusedKey::Flow(flow.key().clone());
                (key, flow.flow().to_string())
            }),
            self.groups.update(groups, |group| {
                (RefusedKey::Group(group.id), group.group().to_string())
            }),
        ];
        if self.flows.0.is_empty() && self.groups.0.is_empty() {
            self.reset_delay();
        } else if self.retry_at.is_none() {
            self.retry_at = now.checked_add(self.backoff.fail());
        }
        if has_changed.contains(&true) {
            let flows = self.flows.0.values().map(|(_, refusal)| refusal);
            let groups = self.groups.0.values().map(|(_, refusal)| refusal);
            effects.push(Effect::Refused(flows.chain(groups).cloned().collect()));
        }
    }

    /// Resets the delay, because nothing is refused now, or another switch may be connected.
    pub(super) fn reset_delay(&mut self) {
        self.backoff.reset();
        self.retry_at = None;
    }

    /// Returns the time of the next retry, if any.
    pub(super) fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Returns whether a retry is due. If so, the next call of [`Refusals::settle`] schedules
    /// another one.
    pub(super) fn is_time_to_retry(&mut self, now: Instant) -> bool {
        self.retry_at.take_if(|at| now >= *at).is_some()
    }
}

impl<V: Keyed> Reported<V>
where
    ByKey<V>: Borrow<V::Key>,
{
    /// Takes over the refusals that have changed in a ledger. Returns whether the list differs now.
    /// `describe` returns key and text of an entry.
    fn update(
        &mut self,
        ledger: &mut Ledger<V>,
        describe: impl Fn(&V) -> (RefusedKey, String),
    ) -> bool {
        let mut has_changed = false;
        for key in ledger.take_changed_refusals() {
            let Some((entry, error)) = ledger.refusal(&key) else {
                has_changed |= self.0.remove(&key).is_some();
                continue;
            };
            let known = self.0.get(&key);
            // A retry ends with the same entry and error.
            if known
                .is_some_and(|(known, refusal)| Arc::ptr_eq(known, entry) && refusal.error == error)
            {
                continue;
            }
            #[cfg(test)]
            DESCRIBED.set(DESCRIBED.get() + 1);
            let (refused, what) = describe(entry);
            let refusal = Refusal {
                key: refused,
                what,
                error: error.to_owned(),
            };
            has_changed |= known.is_none_or(|(_, known)| *known != refusal);
            self.0.insert(key, (entry.clone(), refusal));
        }
        has_changed
    }
}

impl Default for Refusals {
    fn default() -> Refusals {
        Refusals {
            flows: Reported(BTreeMap::new()),
            groups: Reported(BTreeMap::new()),
            backoff: Backoff::new(RETRY_FIRST, RETRY_MAX),
            retry_at: None,
        }
    }
}

const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(300);

#[cfg(test)]
thread_local! {
    /// Number of entries that this thread has formatted.
    static DESCRIBED: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_flow_is_formatted_once_however_many_others_are_refused() {
        let flows = (0..100).map(|host| {
            let text = format!("table=8,ip,nw_dst=10.0.0.{host},actions=drop");
            Arc::new(CompiledFlow::new(text.parse().expect("a flow")).expect("it encodes"))
        });
        let flows: Vec<Arc<CompiledFlow>> = flows.collect();
        let (mut ledger, mut groups) = (Ledger::default(), Ledger::default());
        let mut refusals = Refusals::default();
        let now = Instant::now();
        let before = DESCRIBED.get();
        for (count, flow) in (1..).zip(&flows) {
            ledger.want(flow.key(), Some(flow.clone()));
            ledger.refuse(flow, "table full".to_owned());
            let mut effects = Vec::new();
            refusals.settle(now, &mut ledger, &mut groups, &mut effects);
            let [Effect::Refused(reported)] = &effects[..] else {
                panic!("no report: {effects:?}");
            };
            assert_eq!(reported.len(), count, "the report is complete");
            assert!(reported.is_sorted());
        }
        // The switch refuses all of them again.
        ledger.retry();
        for flow in &flows {
            ledger.refuse(flow, "table full".to_owned());
        }
        let mut effects = Vec::new();
        refusals.settle(now, &mut ledger, &mut groups, &mut effects);
        assert_eq!(effects, []);
        assert_eq!(DESCRIBED.get() - before, flows.len());
    }
}
