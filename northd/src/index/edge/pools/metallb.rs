//! Parses MetalLB's IPAddressPool and L2Advertisement (`metallb.io/v1beta1`).
//!
//! An invalid range is reported and left out. An invalid selector or type makes weft ignore the
//! whole object, because the object would otherwise apply to more Services or nodes than intended.

use serde::Deserialize;
use weft_schema::internal::AddressRange;

use super::pool::{Reservation, Terms};
use crate::index::edge::metallb::{Advertisement, Selectors, WrittenSelectors};
use crate::index::objects::document::{Document, Problem, Unknown, check_unknown};
use crate::index::workloads::labels::{LabelSelector, LabelSet, NAME_LABEL};

/// The meaning of an object of either kind.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Content {
    Pool(WrittenPool),
    Advertisement(Advertisement),
    /// The object has no effect.
    #[default]
    Ignored,
}

/// An IPAddressPool, before its ranges are compared with other networks.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct WrittenPool {
    pub(super) labels: LabelSet,
    /// The valid ranges, each with its field.
    pub(super) ranges: Vec<(String, AddressRange)>,
    pub(super) terms: Terms,
}

pub(crate) fn read_pool(
    object: &Document,
    problems: &mut Vec<Problem>,
) -> Result<Content, Problem> {
    let spec: PoolSpec = object.spec()?;
    check_unknown("spec", &spec.unknown, &["serviceAllocation"], problems)?;
    let addresses = spec.addresses.unwrap_or_default();
    if addresses.is_empty() {
        let message = "is empty; write a network or a range, such as 192.0.2.10-192.0.2.20";
        problems.push(("spec.addresses".to_owned(), message.to_owned()));
    }
    let mut ranges = Vec::new();
    for (number, text) in addresses.iter().enumerate() {
        let field = format!("spec.addresses[{number}]");
        match text.parse() {
            Ok(range) => ranges.push((field, range)),
            Err(message) => problems.push((field, message)),
        }
    }
    let reservation = spec.service_allocation;
    let reservation = reservation.map(|it| read_reservation(it, problems));
    Ok(Content::Pool(WrittenPool {
        labels: object.metadata.labels.clone().unwrap_or_default(),
        ranges,
        terms: Terms {
            is_on_request: spec.auto_assign == Some(false),
            avoids_ends: spec.avoid_buggy_ips == Some(true),
            reservation: reservation.transpose()?,
        },
    }))
}

fn read_reservation(
    spec: AllocationSpec,
    problems: &mut Vec<Problem>,
) -> Result<Reservation, Problem> {
    const FIELD: &str = "spec.serviceAllocation";
    check_unknown(
        FIELD,
        &spec.unknown,
        &["namespaces", "namespaceSelectors", "serviceSelectors"],
        problems,
    )?;
    let field = |name| format!("{FIELD}.{name}");
    let mut namespaces = Selectors::read(&field("namespaceSelectors"), spec.namespace_selectors)?;
    let named = |name| LabelSelector::all_of(&[(NAME_LABEL.to_owned(), name)].into());
    namespaces
        .0
        .extend(spec.namespaces.into_iter().flatten().map(named));
    let services = Selectors::read(&field("serviceSelectors"), spec.service_selectors)?;
    Ok(Reservation {
        // As in MetalLB, 0 means no priority, which comes last.
        priority: spec.priority.filter(|it| *it > 0).unwrap_or(u64::MAX),
        namespaces,
        services,
    })
}

pub(crate) fn read_advertisement(
    object: &Document,
    problems: &mut Vec<Problem>,
) -> Result<Content, Problem> {
    let spec: AdvertisementSpec = object.spec()?;
    check_unknown("spec", &spec.unknown, &Advertisement::FIELDS, problems)?;
    if spec.interfaces.is_some_and(|it| !it.is_empty()) {
        let message = "has no effect: a node announces an address on the interface with its subnet, or else on that of the node's address; remove it";
        problems.push(("spec.interfaces".to_owned(), message.to_owned()));
    }
    Advertisement::read(
        spec.ip_address_pools,
        spec.ip_address_pool_selectors,
        spec.node_selectors,
        spec.service_selectors,
    )
    .map(Content::Advertisement)
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PoolSpec {
    addresses: Option<Vec<String>>,
    auto_assign: Option<bool>,
    #[serde(rename = "avoidBuggyIPs")]
    avoid_buggy_ips: Option<bool>,
    service_allocation: Option<AllocationSpec>,
    #[serde(flatten)]
    unknown: Unknown,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AllocationSpec {
    priority: Option<u64>,
    namespaces: Option<Vec<String>>,
    namespace_selectors: WrittenSelectors,
    service_selectors: WrittenSelectors,
    #[serde(flatten)]
    unknown: Unknown,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AdvertisementSpec {
    ip_address_pools: Option<Vec<String>>,
    ip_address_pool_selectors: WrittenSelectors,
    node_selectors: WrittenSelectors,
    service_selectors: WrittenSelectors,
    interfaces: Option<Vec<String>>,
    #[serde(flatten)]
    unknown: Unknown,
}
