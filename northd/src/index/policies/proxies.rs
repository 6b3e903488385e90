//! The pods of weft's HTTP proxy, and the `Port_Group` rows from which switches choose a replica.
//!
//! A pod is a replica if it is in weft's namespace and has one of the proxy's service accounts.
//! Labels do not count, because a replica may send with the addresses of other pods.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;
use weft_schema::RowId;
use weft_schema::internal::GroupRow;
use weft_schema::internal::cilium::ACCOUNT;
use weft_schema::internal::http::Direction;

use crate::index::cluster::Cluster;
use crate::index::config::Records;
use crate::index::objects::id::{PodId, PortId};
use crate::index::objects::object::Pod;
use crate::index::row::{Row, owned_texts};

/// The replicas of both directions.
#[derive(Debug, Default)]
pub(super) struct Proxies {
    pods: BTreeMap<PodId, Replica>,
    /// The ports of each group that has a row, by its name.
    groups: BTreeMap<&'static str, BTreeSet<Uuid>>,
}

/// A pod of the proxy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replica {
    direction: Direction,
    /// True if it gets new connections.
    is_ready: bool,
}

impl Replica {
    /// `None` for any other pod. `namespace` is weft's own.
    pub(crate) fn of(pod: &Pod, namespace: &str, records: Records) -> Option<Self> {
        if *pod.namespace != *namespace {
            return None;
        }
        let account = pod.annotations.get(ACCOUNT)?;
        let direction = (Direction::ALL.into_iter()).find(|it| it.proxy() == account)?;
        // A pod without conditions counts as ready. In a cluster, that is a pod for which the
        // kubelet has reported nothing yet, not even its addresses.
        let has_started = records == Records::Rows || !pod.addresses.is_empty();
        Some(Self {
            direction,
            is_ready: has_started && pod.is_ready && !pod.is_terminating,
        })
    }
}

impl Proxies {
    /// Records a new, changed or removed pod. `None` if it is no replica.
    pub(super) fn observe(&mut self, id: &PodId, replica: Option<Replica>) {
        match replica {
            Some(replica) => self.pods.insert(id.clone(), replica),
            None => self.pods.remove(id),
        };
    }

    /// Returns the rows that have changed since the last call, with `None` for a deleted row.
    pub(super) fn translate(&mut self, cluster: &Cluster<'_>) -> Vec<(Uuid, Option<Row>)> {
        let mut groups: BTreeMap<_, BTreeSet<Uuid>> = BTreeMap::new();
        for (pod, replica) in &self.pods {
            let Some(port) = cluster.addresses.row_of(&PortId::first(pod)) else {
                continue;
            };
            let ready = (replica.is_ready).then(|| replica.direction.ready_replicas());
            for name in ready.into_iter().chain([replica.direction.replicas()]) {
                groups.entry(name).or_default().insert(port);
            }
        }
        let before = std::mem::replace(&mut self.groups, groups);
        let mut names = BTreeSet::from_iter(before.keys().chain(self.groups.keys()));
        names.retain(|it| before.get(*it) != self.groups.get(*it));
        let rows = names.into_iter().map(|name| {
            let uuid = RowId::<GroupRow>::derived(name).uuid();
            let row = self.groups.get(name).map(|ports| GroupRow {
                uuid,
                name: (*name).into(),
                ports: ports.iter().copied().collect(),
                acls: Default::default(),
                external_ids: owned_texts([]),
            });
            (uuid, row.map(Row::from))
        });
        rows.collect()
    }

    /// Returns the directions that have a ready replica, as of the last translation.
    pub(super) fn ready(&self) -> BTreeSet<Direction> {
        let all = Direction::ALL.into_iter();
        (all.filter(|it| self.groups.contains_key(it.ready_replicas()))).collect()
    }
}
