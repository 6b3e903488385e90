//! Reads and writes `status.loadBalancer.ingress` of a Service, the list of its load balancer
//! addresses.
//!
//! Several controllers may write this list, and its entries do not name their writer. So weft keeps
//! a *record* of the addresses that it has added, in a condition of the same status:
//!
//! ```text
//!   type: weft.dev/LoadBalancer
//!   reason: Allocated          (from the pool; Requested if the Service names the addresses)
//!   message: 192.0.2.7,2001:db8::7,192.0.2.7 since 2026-01-05T10:00:00Z
//! ```
//!
//! An address was recorded at the condition's `lastTransitionTime`, unless a `since` item gives an
//! earlier time. The time decides between Services that want the same address ([`Tenure`]). Authors
//! of Services may not write a status, so they cannot forge the record.
//!
//! Must not: change or remove the entries of other controllers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

use crate::index::objects::annotations::{LOAD_BALANCER_IP, METALLB_ADDRESSES};

/// Path of the field with a Service's load balancer addresses. A [`Note`](crate::index::Note) with
/// this key lists the addresses that weft should write there, separated by commas. An empty note
/// removes weft's addresses.
pub const INGRESS: &str = "status.loadBalancer.ingress";

/// weft's `spec.loadBalancerClass`. It selects weft in a cluster that has other load balancers too.
pub const LOAD_BALANCER_CLASS: &str = "weft.dev/load-balancer";

/// The entries of a Service's `status.loadBalancer.ingress`, by their writer.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Ingress {
    /// Addresses that weft has recorded as its own. Another controller may have removed them from
    /// the list since.
    pub(crate) recorded: BTreeSet<IpAddr>,
    /// True if the Service had named the recorded addresses; false if weft has allocated them.
    pub(crate) is_named: bool,
    /// Time at which each of them was recorded.
    since: BTreeMap<IpAddr, Timestamp>,
    /// Entries of recorded addresses.
    own: Vec<core::LoadBalancerIngress>,
    /// Entries of other controllers.
    pub(crate) others: Vec<core::LoadBalancerIngress>,
}

/// The seniority of a Service on a recorded address. Of two Services with the same address, the one
/// with the lower value had it first, and wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Tenure {
    /// Time at which it was recorded, in whole seconds. `None` if it is not known.
    since: Option<Timestamp>,
    /// True if the Service had named the address. This breaks a tie within one second: weft
    /// allocates only unused addresses, so a Service that was allocated the address had it first.
    is_named: bool,
}

impl Ingress {
    pub(crate) fn of(service: &core::Service) -> Self {
        let Some(status) = &service.status else {
            return Self::default();
        };
        let balancer = status.load_balancer.as_ref();
        let entries = balancer.and_then(|it| it.ingress.as_ref());
        let entries = entries.into_iter().flatten();
        let record = status.conditions.iter().flatten();
        let record = record.into_iter().find(|it| it.type_ == RECORD);
        let recorded = match record {
            Some(record) => read(&record.message),
            None if is_from_earlier_version(service) => {
                entries.clone().filter_map(virtual_address).collect()
            }
            None => BTreeSet::new(),
        };
        let changed = record.map(|record| &record.last_transition_time);
        // Without a record, the addresses count as recorded when the Service was created.
        let changed = changed.or(service.metadata.creation_timestamp.as_ref());
        let since = recorded.iter().filter_map(|it| Some((*it, changed?.0)));
        let earlier = record.into_iter().flat_map(|it| it.message.split(','));
        let earlier = earlier.filter_map(|text| {
            let (address, time) = text.split_once(SINCE)?;
            address.parse().ok().zip(time.parse().ok())
        });
        let is_own = |entry: &core::LoadBalancerIngress| {
            virtual_address(entry).is_some_and(|address| recorded.contains(&address))
        };
        let (own, others) = entries.cloned().partition(is_own);
        Self {
            is_named: record.is_some_and(|record| record.reason != ALLOCATED),
            since: since.chain(earlier).collect(),
            recorded,
            own,
            others,
        }
    }

    /// Returns the seniority of the Service on one of its recorded addresses.
    pub(crate) fn tenure(&self, address: IpAddr) -> Tenure {
        Tenure {
            since: self.since.get(&address).copied(),
            is_named: self.is_named,
        }
    }

    /// Returns all addresses that other controllers have added, including those of proxies.
    pub(crate) fn all_of_others(&self) -> BTreeSet<IpAddr> {
        let addresses = self.others.iter().filter_map(|entry| entry.ip.as_ref());
        addresses.filter_map(|it| it.parse().ok()).collect()
    }

    /// Returns the recorded addresses that are still in the list.
    pub(crate) fn own(&self) -> BTreeSet<IpAddr> {
        self.own.iter().filter_map(virtual_address).collect()
    }

    /// Returns the addresses that other controllers have added, except those of proxies.
    pub(crate) fn others(&self) -> BTreeSet<IpAddr> {
        self.others.iter().filter_map(virtual_address).collect()
    }

    /// Returns whether the status must be written so that weft's addresses are `addresses`.
    ///
    /// If another controller has replaced weft's entries with its own, weft does not add them
    /// again. Two controllers that undo each other's changes would never stop.
    pub(crate) fn differs(&self, addresses: &BTreeSet<IpAddr>) -> bool {
        self.recorded != *addresses || self.others.is_empty() && self.own() != *addresses
    }

    /// Updates this value after weft has written `addresses` into the status.
    pub(crate) fn store(&mut self, addresses: BTreeSet<IpAddr>) {
        self.own = addresses.iter().copied().map(entry).collect();
        self.recorded = addresses;
    }
}

/// Returns whether weft has written addresses into a Service's status.
pub(crate) fn has_recorded_addresses(service: &core::Service) -> bool {
    !Ingress::of(service).recorded.is_empty()
}

/// Returns the status in which weft's addresses are `addresses`, and the record matches them. It
/// keeps the entries and conditions of other controllers. New addresses are recorded at `now`.
pub(crate) fn status_with(
    service: &core::Service,
    addresses: &BTreeSet<IpAddr>,
    now: Time,
) -> core::ServiceStatus {
    let known = Ingress::of(service);
    let status = service.status.clone().unwrap_or_default();
    let (present, others) = (known.own(), known.others());
    let own = known.own.into_iter();
    let kept = own.filter(|it| virtual_address(it).is_some_and(|it| addresses.contains(&it)));
    let added = addresses.difference(&present);
    let added = added.filter(|address| !others.contains(address));
    let ingress = known.others.into_iter().chain(kept);
    let ingress = ingress.chain(added.copied().map(entry)).collect();
    let conditions = status.conditions.into_iter().flatten();
    let mut conditions: Vec<Condition> = conditions.filter(|it| it.type_ != RECORD).collect();
    if !addresses.is_empty() {
        let since = |address| known.since.get(address).copied().unwrap_or(now.0);
        let latest = addresses.iter().map(since).max().unwrap_or(now.0);
        let earlier = addresses.iter().filter(|address| since(address) < latest);
        let earlier = earlier.map(|address| format!("{address}{SINCE}{}", since(address)));
        let texts = addresses.iter().map(ToString::to_string);
        let texts: Vec<String> = texts.chain(earlier).collect();
        let reason = match named(service).is_disjoint(addresses) {
            true => ALLOCATED,
            false => REQUESTED,
        };
        conditions.push(Condition {
            last_transition_time: Time(latest),
            message: texts.join(","),
            observed_generation: None,
            reason: reason.into(),
            status: "True".into(),
            type_: RECORD.into(),
        });
    }
    core::ServiceStatus {
        conditions: Some(conditions),
        load_balancer: Some(core::LoadBalancerStatus {
            ingress: Some(ingress),
        }),
    }
}

/// Describes the allocated addresses that a Service loses if weft's addresses become `addresses`.
/// `None` if it loses none, or if its author has asked for the change.
pub(crate) fn loss_of_addresses(
    service: &core::Service,
    addresses: &BTreeSet<IpAddr>,
) -> Option<String> {
    let (spec, known) = (service.spec.as_ref()?, Ingress::of(service));
    let wants_pool = spec.type_.as_deref() == Some("LoadBalancer") && named(service).is_empty();
    let has_family = |address: &&IpAddr| {
        let family = if address.is_ipv4() { "IPv4" } else { "IPv6" };
        let families = spec.ip_families.as_ref();
        families.is_none_or(|all| all.iter().any(|it| it == family))
    };
    let lost = known.recorded.difference(addresses).filter(has_family);
    let lost = Vec::from_iter(lost.map(ToString::to_string)).join(" and ");
    if !wants_pool || known.is_named || lost.is_empty() {
        return None;
    }
    let remedy = match Vec::from_iter(addresses.iter().map(ToString::to_string)) {
        now if now.is_empty() => "give the Service a pool with a free address".to_owned(),
        now => format!("point its clients and DNS records to {}", now.join(" and ")),
    };
    Some(format!(
        "the Service has lost {lost}, which its pools no longer offer to it; {remedy}"
    ))
}

/// Reads addresses that are separated by commas.
pub(crate) fn read(list: &str) -> BTreeSet<IpAddr> {
    let addresses = list.split(',');
    addresses
        .filter_map(|text| text.trim().parse().ok())
        .collect()
}

/// Returns the load balancer addresses that a Service names in an annotation, or else in
/// `spec.loadBalancerIP`. Invalid addresses are skipped.
fn named(service: &core::Service) -> BTreeSet<IpAddr> {
    let annotations = service.metadata.annotations.as_ref();
    let mut keys = [LOAD_BALANCER_IP].into_iter().chain(METALLB_ADDRESSES);
    let list = keys.find_map(|key| annotations?.get(key));
    let list = list.or_else(|| service.spec.as_ref()?.load_balancer_ip.as_ref());
    list.map_or_else(BTreeSet::new, |list| read(list))
}

/// Returns the address of an entry, if weft can serve it. `None` for a host name, and for a proxy.
fn virtual_address(entry: &core::LoadBalancerIngress) -> Option<IpAddr> {
    let address = entry.ip.as_deref().filter(|_| !is_proxy(entry))?;
    address.parse().ok()
}

/// Returns whether an entry has `ipMode: Proxy`. Such a load balancer terminates connections at its
/// address and connects to a node port, so weft must not intercept the address.
pub(super) fn is_proxy(entry: &core::LoadBalancerIngress) -> bool {
    entry.ip_mode.as_deref() == Some("Proxy")
}

fn entry(address: IpAddr) -> core::LoadBalancerIngress {
    core::LoadBalancerIngress {
        ip: Some(address.to_string()),
        ..core::LoadBalancerIngress::default()
    }
}

/// Returns whether weft was the last writer of the list, and wrote no record. Earlier versions
/// replaced the whole list by Server-Side Apply.
fn is_from_earlier_version(service: &core::Service) -> bool {
    let mut managers = service.metadata.managed_fields.iter().flatten();
    managers.any(|entry| {
        let fields = entry.fields_v1.as_ref();
        entry.manager.as_deref() == Some("weft")
            && entry.operation.as_deref() == Some("Apply")
            && fields.is_some_and(|it| it.0.pointer(OWNED_LIST).is_some())
    })
}

/// Type of the condition that records weft's addresses. Its message has them separated by commas.
const RECORD: &str = "weft.dev/LoadBalancer";
/// Separates an address from its time, in further items of the message. These are for addresses
/// that are older than the condition's last change.
const SINCE: &str = " since ";
/// Reason of the condition if weft has allocated the addresses.
const ALLOCATED: &str = "Allocated";
/// Reason of the condition if the Service names the addresses.
const REQUESTED: &str = "Requested";
/// JSON pointer to the list in `managedFields`.
const OWNED_LIST: &str = "/f:status/f:loadBalancer/f:ingress";
