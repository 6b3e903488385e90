//! A pool of load balancer addresses: which Services may use it, and which address each gets.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use weft_schema::internal::AddressRange;
use weft_schema::internal::settings::Announce;

use crate::index::edge::bgp::Rule;
use crate::index::edge::metallb::{Advertisement, Selectors};
use crate::index::ipam::choice::choose;
use crate::index::settings::{Settings, display_list};
use crate::index::workloads::labels::LabelSet;

/// An IPAddressPool, or all of `loadBalancerPools`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Pool {
    /// Name of the IPAddressPool. `None` for `loadBalancerPools`.
    pub(crate) name: Option<String>,
    /// All its addresses. A Service may name any of them.
    ranges: Vec<AddressRange>,
    /// The addresses that weft assigns.
    assignable: Vec<AddressRange>,
    terms: Terms,
    /// An entry for each way in which its addresses are announced.
    pub(crate) announcers: Vec<Announcers>,
}

/// The nodes that may take the packets for a pool's addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Announcers {
    /// A node of one of these advertisements answers ARP and neighbour discovery.
    Layer2(Vec<Advertisement>),
    /// These rules make nodes the next hops of routes.
    Bgp(Vec<Arc<Rule>>),
}

/// The conditions under which Services get the addresses of a pool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Terms {
    /// True if only Services that name the pool or an address use it (`autoAssign: false`).
    pub(super) is_on_request: bool,
    /// True if IPv4 addresses that end in 0 or 255 are not assigned (`avoidBuggyIPs`).
    pub(super) avoids_ends: bool,
    /// `None` if the pool is for all Services.
    pub(super) reservation: Option<Reservation>,
}

/// The Services that a pool is for (`serviceAllocation`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reservation {
    /// Pools with a lower number are tried first.
    pub(super) priority: u64,
    pub(super) namespaces: Selectors,
    pub(super) services: Selectors,
}

/// The labels of a Service that wants an address, and those of its namespace.
#[derive(Debug, Default)]
pub(crate) struct Applicant {
    pub(crate) labels: LabelSet,
    pub(crate) namespace: LabelSet,
}

impl Pool {
    /// Returns the pool of `loadBalancerPools`, or `None` if that is empty. `rules` are those of
    /// all BGPAdvertisements.
    pub(super) fn of_settings(settings: &Settings, rules: &[Arc<Rule>]) -> Option<Self> {
        let announcers = match settings.features.announce {
            Announce::None => None,
            Announce::Layer2 => Some(Announcers::Layer2(vec![Advertisement::default()])),
            // Without any rule, the pool's Services report that.
            Announce::Bgp => Announcers::among(rules, Advertisement::is_for_all_pools)
                .or(Some(Announcers::Bgp(Vec::new()))),
        };
        let written = &settings.features.pool_ranges;
        let networks = settings.load_balancer_pool.iter();
        let networks = networks.filter(|it| !written.iter().any(|range| range.contains(it.addr())));
        let networks = Vec::from_iter(networks.copied().map(AddressRange::from));
        // The first and the last address of a network may have a meaning for routers.
        let inner = networks.iter().map(|it| it.inner().unwrap_or(*it));
        let pool = Self {
            name: None,
            assignable: inner.chain(written.iter().copied()).collect(),
            ranges: [&networks[..], written].concat(),
            terms: Terms::default(),
            announcers: Vec::from_iter(announcers),
        };
        (!pool.ranges.is_empty()).then_some(pool)
    }

    /// Returns the pool of an IPAddressPool, or `None` if none of its ranges was accepted.
    pub(super) fn of_object(
        name: &str,
        ranges: Vec<AddressRange>,
        terms: &Terms,
        announcers: Vec<Announcers>,
    ) -> Option<Self> {
        (!ranges.is_empty()).then(|| Self {
            name: Some(name.to_owned()),
            assignable: ranges.clone(),
            ranges,
            terms: terms.clone(),
            announcers,
        })
    }

    /// Returns the key by which pools are tried: reserved ones by priority, then the others.
    pub(super) fn order(&self) -> impl Ord {
        let priority = self.terms.reservation.as_ref().map(|it| it.priority);
        (priority.is_none(), priority, &self.name)
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        self.ranges.iter().any(|range| range.contains(address))
    }

    pub(crate) fn networks(&self) -> impl Iterator<Item = IpNet> {
        self.ranges.iter().flat_map(AddressRange::networks)
    }

    /// Returns whether it has addresses of IPv4, or else of IPv6.
    pub(crate) fn has_family(&self, is_ipv4: bool) -> bool {
        self.ranges.iter().any(|it| it.is_ipv4() == is_ipv4)
    }

    /// Returns whether a Service that names no pool may get an address from this one.
    pub(crate) fn is_automatic(&self) -> bool {
        !self.terms.is_on_request
    }

    /// Returns whether a Service may have addresses of this pool.
    pub(crate) fn admits(&self, service: &Applicant) -> bool {
        self.terms.reservation.as_ref().is_none_or(|it| {
            it.namespaces.matches(&service.namespace) && it.services.matches(&service.labels)
        })
    }

    /// Chooses a free address of each family by the hash of a name. `families` has true for IPv4.
    /// `None` if a family has no free address.
    ///
    /// If possible, all addresses are at the same place in their families, so that users recognize
    /// the pair.
    pub(crate) fn choose(
        &self,
        name: &str,
        families: &[bool],
        is_free: impl Fn(IpAddr) -> bool,
    ) -> Option<Vec<IpAddr>> {
        let together = |families: &[bool]| {
            let at = |number| -> Option<Vec<IpAddr>> {
                let addresses = families.iter().map(|family| self.nth(*family, number));
                addresses.map(|it| it.filter(|it| is_free(*it))).collect()
            };
            let size = families.iter().map(|family| self.size(*family)).min()?;
            at(choose(name, size, |number| at(number).is_some())?)
        };
        let apart = || families.iter().map(|it| together(&[*it])?.pop()).collect();
        together(families).or_else(apart)
    }

    fn size(&self, is_ipv4: bool) -> u64 {
        let ranges = self.assignable.iter().filter(|it| it.is_ipv4() == is_ipv4);
        ranges.map(AddressRange::size).fold(0, u64::saturating_add)
    }

    /// Returns the assignable address of a family with this number. `None` if it is avoided.
    fn nth(&self, is_ipv4: bool, mut number: u64) -> Option<IpAddr> {
        let mut ranges = self.assignable.iter().filter(|it| it.is_ipv4() == is_ipv4);
        let address = ranges.find_map(|range| {
            let address = range.nth(number);
            number = number.saturating_sub(range.size());
            address
        })?;
        let is_end = matches!(address, IpAddr::V4(it) if matches!(it.octets(), [.., 0 | 255]));
        (!(is_end && self.terms.avoids_ends)).then_some(address)
    }
}

impl Announcers {
    /// Returns the rules that select a pool, or `None` if there is none.
    pub(super) fn among(
        rules: &[Arc<Rule>],
        selects: impl Fn(&Advertisement) -> bool,
    ) -> Option<Self> {
        let rules = rules.iter().filter(|it| it.pools().is_some_and(&selects));
        let rules = Vec::from_iter(rules.cloned());
        (!rules.is_empty()).then_some(Self::Bgp(rules))
    }

    /// Returns those that apply to a Service with these labels. `None` if all exclude it.
    pub(crate) fn for_service(&self, labels: &LabelSet) -> Option<Self> {
        let selects = |it: &Advertisement| it.services.matches(labels);
        match self {
            Self::Layer2(all) => {
                let own = Vec::from_iter(all.iter().filter(|it| selects(it)).cloned());
                (!own.is_empty()).then_some(Self::Layer2(own))
            }
            Self::Bgp(rules) if rules.is_empty() => Some(self.clone()),
            Self::Bgp(rules) => Self::among(rules, selects),
        }
    }

    /// Returns the rules of BGP, if these are any.
    pub(crate) fn rules(&self) -> &[Arc<Rule>] {
        match self {
            Self::Layer2(_) => &[],
            Self::Bgp(rules) => rules,
        }
    }

    /// Returns whether a node with these labels is one of them.
    pub(crate) fn allow(&self, node: &LabelSet) -> bool {
        match self {
            Self::Layer2(all) => all.iter().any(|it| it.nodes.matches(node)),
            Self::Bgp(rules) => rules.iter().any(|rule| rule.allows(node)),
        }
    }
}

/// The name of an IPAddressPool, or the addresses of `loadBalancerPools`.
impl fmt::Display for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => f.write_str(name),
            None => f.write_str(&display_list(&self.ranges)),
        }
    }
}
