//! The `Load_Balancer` rows of all Services, and the `Load_Balancer_Group` rows that list them.
//!
//! Each router has a group for the switches of its pods. The cluster's router has another for the
//! switch of the *hosts*, the nodes' own network stacks. Switches list only a group, so a new
//! Service changes no switch.
//!
//! The groups of the cluster's router also list the *network row*. It has no virtual address, and
//! names the networks of cluster addresses. With it, the compiler writes one flow for a Service
//! instead of two for each group.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use uuid::Uuid;
use weft_schema::internal::SERVICE_NETWORKS;
use weft_schema::nb::{LoadBalancer, LoadBalancerGroup};
use weft_schema::{RowId, service};

use crate::index::objects::id::ServiceId;
use crate::index::row::{Row, owned};
use crate::index::settings::Settings;

/// A load balancer group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum GroupId {
    /// The Services of the switches on a router.
    Router(Arc<str>),
    /// The Services of the hosts on a router.
    Hosts(Arc<str>),
}

impl GroupId {
    /// UUID of its row.
    pub(crate) fn uuid(&self) -> Uuid {
        RowId::<LoadBalancerGroup>::derived(&self.to_string()).uuid()
    }
}

/// The name of its row. No router of a namespace has an underscore in its name.
impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Router(router) => f.write_str(router),
            Self::Hosts(router) => write!(f, "{router}_hosts"),
        }
    }
}

/// A row of a Service, with the groups that it is in.
pub(super) type GroupedRow = (LoadBalancer, BTreeSet<GroupId>);

/// The rows of all Services, and the members of each group.
#[derive(Debug, Default)]
pub(crate) struct ServiceRows {
    /// The rows of each Service, once for each group that they are in. Every row is in a group.
    of: BTreeMap<ServiceId, Vec<(Uuid, GroupId)>>,
    members: BTreeMap<GroupId, BTreeSet<Uuid>>,
    /// Rows that changed since [`ServiceRows::take_changed`].
    changed: BTreeMap<Uuid, Option<Row>>,
    /// Groups that changed since [`ServiceRows::take_groups`].
    changed_groups: BTreeSet<GroupId>,
    /// The network row, with the groups that list it while they have other members. `None` if the
    /// networks of Services are not known.
    network: Option<GroupedRow>,
}

/// Returns the option of all rows that names the source of packets from a pod to itself.
pub(super) fn hairpin_option() -> (String, String) {
    let (ipv4, ipv6) = service::HAIRPIN;
    ("hairpin_snat_ip".to_owned(), format!("{ipv4} {ipv6}"))
}

impl ServiceRows {
    pub(super) fn new(settings: &Settings) -> Self {
        let networks = settings.service_cidrs.iter();
        let networks = networks.chain(&settings.reserved_cidrs);
        let networks: BTreeSet<String> = networks.map(ToString::to_string).collect();
        let networks = Vec::from_iter(networks).join(" ");
        let is_known = !networks.is_empty();
        let row = LoadBalancer {
            uuid: RowId::<LoadBalancer>::derived(NETWORK_ROW).uuid(),
            name: NETWORK_ROW.to_owned(),
            options: [hairpin_option(), (SERVICE_NETWORKS.to_owned(), networks)].into(),
            external_ids: owned([]),
            ..LoadBalancer::default()
        };
        let router = || Arc::clone(&settings.router);
        let groups = [GroupId::Router(router()), GroupId::Hosts(router())];
        Self {
            network: is_known.then(|| (row, groups.into())),
            ..Self::default()
        }
    }

    /// Replaces the rows of a Service.
    pub(super) fn replace(&mut self, service: &ServiceId, rows: Vec<GroupedRow>) {
        let now = rows
            .iter()
            .flat_map(|(row, groups)| groups.iter().map(|it| (row.uuid, it.clone())));
        let mut now = Vec::from_iter(now);
        now.sort_unstable();
        now.shrink_to_fit();
        for member in self.of.remove(service).unwrap_or_default() {
            // The loop below replaces this entry if the row stays.
            self.changed.insert(member.0, None);
            if now.binary_search(&member).is_err() {
                self.leave(member.1, member.0);
            }
        }
        if !now.is_empty() {
            self.of.insert(service.clone(), now);
        }
        for (row, groups) in rows {
            for group in groups {
                let members = self.members.entry(group.clone()).or_default();
                if members.insert(row.uuid) {
                    self.changed_groups.insert(group);
                }
            }
            self.changed.insert(row.uuid, Some(row.into()));
        }
    }

    fn leave(&mut self, group: GroupId, row: Uuid) {
        if let Some(members) = self.members.get_mut(&group) {
            members.remove(&row);
            if members.is_empty() {
                self.members.remove(&group);
            }
        }
        self.changed_groups.insert(group);
    }

    /// Rows that changed since the last call; `None` for those that are gone.
    pub(crate) fn take_changed(&mut self) -> BTreeMap<Uuid, Option<Row>> {
        if let Some((row, groups)) = &self.network
            && !groups.is_disjoint(&self.changed_groups)
        {
            let is_listed = groups.iter().any(|group| self.members.contains_key(group));
            let wanted = is_listed.then(|| row.clone().into());
            self.changed.insert(row.uuid, wanted);
        }
        std::mem::take(&mut self.changed)
    }

    /// Groups that changed since the last call, each with its row if it has members.
    pub(crate) fn take_groups(&mut self) -> Vec<(GroupId, Option<Row>)> {
        let groups = std::mem::take(&mut self.changed_groups).into_iter();
        let groups = groups.map(|group| {
            let row = self.group_row(&group);
            (group, row)
        });
        groups.collect()
    }

    /// The load balancer groups of a switch: this group, if it has members.
    pub(crate) fn groups_of_switch(&self, group: &GroupId) -> Vec<Uuid> {
        let has_members = self.members.contains_key(group);
        has_members.then(|| group.uuid()).into_iter().collect()
    }

    fn group_row(&self, group: &GroupId) -> Option<Row> {
        let mut members = Vec::from_iter(self.members.get(group)?.iter().copied());
        if let Some((row, _)) = self.network.as_ref().filter(|it| it.1.contains(group)) {
            members.insert(members.partition_point(|it| *it < row.uuid), row.uuid);
        }
        let row = LoadBalancerGroup {
            uuid: group.uuid(),
            name: group.to_string(),
            load_balancer: members,
        };
        Some(row.into())
    }
}

/// Name of the network row. No row of a Service begins with an underscore.
const NETWORK_ROW: &str = "_service-networks";
