//! The parts that MetalLB's kinds have in common: the store of parsed objects, the namespaces in
//! which they count, lists of selectors, and the way in which an advertisement chooses pools and
//! nodes.

use std::collections::BTreeMap;

use k8s_openapi::jiff::Timestamp;

use crate::diagnostic::ObjectRef;
use crate::index::objects::document::{Document, Problem, WrittenSelector};
use crate::index::settings::Settings;
use crate::index::workloads::labels::{LabelSelector, LabelSet};

/// The parsed objects of some kinds.
#[derive(Debug, Default)]
pub(crate) struct Objects<C> {
    pub(crate) all: BTreeMap<ObjectRef, Written<C>>,
    /// True if an object has changed since the last translation.
    pub(crate) is_dirty: bool,
}

/// A parsed object of one of these kinds, or an EgressIP.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Written<C> {
    pub(crate) created: Option<Timestamp>,
    pub(crate) content: C,
    pub(crate) problems: Vec<Problem>,
}

/// Parses an object. An error makes weft ignore all of it; lesser faults go into the list. The
/// default value of `C` is that of an object without effect.
pub(crate) type Parser<C> = fn(&Document, &mut Vec<Problem>) -> Result<C, Problem>;

/// Label selectors, of which one has to match. An empty list matches every object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Selectors(pub(crate) Vec<LabelSelector>);

/// A list of selectors, as an object has it.
pub(crate) type WrittenSelectors = Option<Vec<WrittenSelector>>;

/// The pools, Services and nodes that an L2Advertisement or a BGPAdvertisement applies to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Advertisement {
    pub(crate) pool_names: Vec<String>,
    pool_selectors: Selectors,
    /// The nodes that may take the packets for the pools' addresses.
    pub(crate) nodes: Selectors,
    /// The Services whose addresses it announces.
    pub(crate) services: Selectors,
}

impl<C: PartialEq> Objects<C> {
    /// Adds or replaces an object.
    pub(crate) fn apply(&mut self, reference: &ObjectRef, written: Written<C>) {
        if self.all.get(reference) != Some(&written) {
            self.is_dirty = true;
            self.all.insert(reference.clone(), written);
        }
    }

    pub(crate) fn remove(&mut self, reference: &ObjectRef) {
        self.is_dirty |= self.all.remove(reference).is_some();
    }
}

impl<C: Default> Written<C> {
    pub(crate) fn read(object: &Document, parse: Parser<C>) -> Self {
        let mut problems = Vec::new();
        let content = parse(object, &mut problems).unwrap_or_else(|(field, message)| {
            problems.push((field, format!("{message}; the whole object is ignored")));
            C::default()
        });
        Self {
            created: object.metadata.creation_timestamp.as_ref().map(|it| it.0),
            content,
            problems,
        }
    }

    /// With a `refusal`, the reason why the object is ignored, returns an object without effect
    /// that has this reason as its problem. Otherwise returns the object unchanged.
    pub(crate) fn unless(self, refusal: Option<String>) -> Self {
        refusal.map_or(self, |message| Self {
            created: None,
            content: C::default(),
            problems: vec![(String::new(), message)],
        })
    }
}

impl Selectors {
    /// Parses the list in this field.
    pub(crate) fn read(field: &str, written: WrittenSelectors) -> Result<Self, Problem> {
        let read = |(number, it): (_, WrittenSelector)| it.read(&format!("{field}[{number}]"));
        let all = written.into_iter().flatten().enumerate().map(read);
        all.collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn matches(&self, labels: &LabelSet) -> bool {
        self.0.is_empty() || self.0.iter().any(|it| it.matches(labels))
    }

    /// Returns selectors that match the objects of both.
    pub(crate) fn or(self, other: Self) -> Self {
        match self.0.is_empty() || other.0.is_empty() {
            true => Self::default(),
            false => Self([self.0, other.0].concat()),
        }
    }
}

impl Advertisement {
    /// The fields of a `spec` that it is read from.
    pub(crate) const FIELDS: [&str; 4] = [
        "ipAddressPools",
        "ipAddressPoolSelectors",
        "nodeSelectors",
        "serviceSelectors",
    ];

    /// Parses `ipAddressPools`, `ipAddressPoolSelectors`, `nodeSelectors` and `serviceSelectors`.
    pub(crate) fn read(
        names: Option<Vec<String>>,
        pools: WrittenSelectors,
        nodes: WrittenSelectors,
        services: WrittenSelectors,
    ) -> Result<Self, Problem> {
        Ok(Self {
            pool_names: names.unwrap_or_default(),
            pool_selectors: Selectors::read("spec.ipAddressPoolSelectors", pools)?,
            nodes: Selectors::read("spec.nodeSelectors", nodes)?,
            services: Selectors::read("spec.serviceSelectors", services)?,
        })
    }

    /// Returns whether it names and selects no pool, and so applies to all.
    pub(crate) fn is_for_all_pools(&self) -> bool {
        self.pool_names.is_empty() && self.pool_selectors.0.is_empty()
    }

    /// Returns whether it applies to a pool.
    pub(crate) fn selects(&self, name: &str, labels: &LabelSet) -> bool {
        self.is_for_all_pools()
            || self.pool_names.iter().any(|it| it == name)
            || self.pool_selectors.0.iter().any(|it| it.matches(labels))
    }
}

/// Returns the reason why an object has no effect, if it has none. `own` is the
/// namespace that weft runs in. Only administrators may write to the namespaces that count.
pub(crate) fn refusal(settings: &Settings, own: &str, object: &ObjectRef) -> Option<String> {
    if !settings.features.announces() {
        return Some("is ignored, because announce (--announce) is none".to_owned());
    }
    (![NAMESPACE, own].contains(&object.namespace.as_str()))
        .then(|| format!("is ignored in this namespace; move it to {NAMESPACE} or {own}"))
}

/// The namespace that MetalLB's manifests use.
const NAMESPACE: &str = "metallb-system";
