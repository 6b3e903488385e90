//! Cilium's policy kinds: turns each object into [`Spec`](super::spec::Spec)s, which [`Policies`]
//! translates like those of any other kind.
//!
//! ```text
//!  CiliumNetworkPolicy ─▶ read.rs ─▶ rule.rs ─▶ peers.rs, ports.rs ─▶ Specs ─▶ Policies
//!  CIDR groups, Services, the API server's addresses ─▶ Surroundings ─┘
//! ```
//!
//! A policy may name other objects. Their contents become its peers, so it is read again when one
//! of them changes. A [`Watch`] records such a dependency. `docs/reference/cilium.md` describes the
//! fields.
//!
//! Invariant: a part that weft does not understand or serve is reported, and fails closed.

mod cidr_group;
mod http;
mod peers;
mod ports;
mod read;
mod rule;
pub(crate) mod selector;
mod surroundings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;
use weft_schema::internal::kinds::NOT_SWITCHED_ON;

pub(crate) use self::cidr_group::CidrGroup;
use self::surroundings::{Surroundings, Watch, api_server};
use super::spec::Peer;
use super::{Marks, Policies};
use crate::diagnostic::{Diagnostic, IGNORED, ObjectRef};
use crate::index::objects::id::{PolicyId, ServiceId};
use crate::index::problems::{Problems, Subject};
use crate::index::services::Services;
use crate::index::settings::Settings;
use crate::index::topology::hosts::Hosts;
use crate::index::workloads::labels::Labels;

/// The objects that policies name, and the policies that name any.
#[derive(Debug, Default)]
pub(crate) struct Cilium {
    groups: BTreeMap<Arc<str>, CidrGroup>,
    /// The peers that the entity `kube-apiserver` stands for.
    api_server: Vec<Peer>,
    dependants: BTreeMap<PolicyId, Dependant>,
    watchers: BTreeMap<Watch, BTreeSet<PolicyId>>,
    /// Policies to read again.
    dirty: BTreeSet<PolicyId>,
}

/// A policy that names other objects.
#[derive(Debug)]
struct Dependant {
    /// Its body. As text, it takes a tenth of the memory.
    json: Box<str>,
    marks: Marks,
    watches: Box<[Watch]>,
}

/// The other sub-indexes that reading a policy needs.
pub(crate) struct Others<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) services: &'a Services,
    pub(crate) policies: &'a mut Policies,
    pub(crate) labels: &'a mut Labels,
}

impl Cilium {
    /// Adds or replaces a policy. `body` has the fields `spec` and `specs`.
    pub(crate) fn apply(
        &mut self,
        id: PolicyId,
        (metadata, body): (&ObjectMeta, &Value),
        others: &mut Others<'_>,
    ) {
        self.read(id, Marks::of(metadata), body, others);
    }

    fn read(&mut self, id: PolicyId, marks: Marks, body: &Value, others: &mut Others<'_>) {
        self.forget(&id);
        let features = &others.settings.features;
        if !features.enforces_cilium {
            let problem = Diagnostic::new(id.reference(), "", NOT_SWITCHED_ON);
            let read = (Vec::new(), vec![problem]);
            return others.policies.put(id, &marks, read, others.labels);
        }
        let mut around = Surroundings {
            cluster_name: &features.cluster_name,
            has_proxy: features.has_proxy,
            groups: &self.groups,
            services: others.services,
            api_server: &self.api_server,
            watches: BTreeSet::new(),
        };
        let read = read::read(&id, body, &mut around);
        let watches = Box::from_iter(around.watches);
        (others.policies).put(id.clone(), &marks, read, others.labels);
        if watches.is_empty() {
            return;
        }
        for watch in &watches {
            let watchers = self.watchers.entry(watch.clone()).or_default();
            watchers.insert(id.clone());
        }
        let json = body.to_string().into();
        let dependant = Dependant {
            json,
            marks,
            watches,
        };
        self.dependants.insert(id, dependant);
    }

    /// Ends the dependencies of a policy.
    pub(crate) fn forget(&mut self, id: &PolicyId) {
        self.dirty.remove(id);
        let known = self.dependants.remove(id);
        for watch in known.into_iter().flat_map(|it| it.watches) {
            if let Some(watchers) = self.watchers.get_mut(&watch)
                && watchers.remove(id)
                && watchers.is_empty()
            {
                self.watchers.remove(&watch);
            }
        }
    }

    /// Adds or replaces a CiliumCIDRGroup. `None` removes it.
    pub(crate) fn set_group(&mut self, name: &str, group: Option<CidrGroup>, all: &mut Problems) {
        let name: Arc<str> = name.into();
        if self.groups.get(&name) == group.as_ref() {
            return;
        }
        let problem = group.as_ref().and_then(|it| it.networks.clone().err());
        let (subject, object) = (
            Subject::CidrGroup(Arc::clone(&name)),
            group_reference(&name),
        );
        all.set_of(subject, &object, Vec::from_iter(problem));
        self.wake(&Watch::Group(None));
        self.wake(&Watch::Group(Some(Arc::clone(&name))));
        match group {
            Some(group) => self.groups.insert(name, group),
            None => self.groups.remove(&name),
        };
    }

    /// Lists the CiliumCIDRGroups.
    pub(crate) fn references(&self) -> impl Iterator<Item = ObjectRef> {
        self.groups.keys().map(|name| group_reference(name))
    }

    /// Reads the policies again that name changed objects.
    pub(crate) fn translate(
        &mut self,
        services: &BTreeSet<ServiceId>,
        (hosts, has_other_nodes): (&Hosts, bool),
        others: &mut Others<'_>,
    ) {
        for service in services {
            for namespace in [None, Some(&service.namespace)] {
                for name in [None, Some(&service.name)] {
                    self.wake(&Watch::Service(namespace.cloned(), name.cloned()));
                }
            }
        }
        let is_of_api_server = |it: &ServiceId| (&*it.namespace, &*it.name) == API_SERVER;
        if has_other_nodes || services.iter().any(is_of_api_server) {
            let id = ServiceId::new(API_SERVER.0, API_SERVER.1);
            let peers = api_server(&others.services.listed_endpoints(&id), hosts);
            if peers != self.api_server {
                self.api_server = peers;
                self.wake(&Watch::ApiServer);
            }
        }
        while let Some(id) = self.dirty.pop_first() {
            if let Some(known) = self.dependants.get(&id)
                && let Ok(body) = serde_json::from_str(&known.json)
            {
                self.read(id, known.marks.clone(), &body, others);
            }
        }
    }

    fn wake(&mut self, watch: &Watch) {
        let watchers = self.watchers.get(watch).into_iter().flatten();
        self.dirty.extend(watchers.cloned());
    }
}

/// What a problem of one of Cilium's objects means for its connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// A part has no effect, and the rest means what it means on Cilium.
    Ignored,
    /// A valid part needs something that weft lacks.
    Unserved,
    /// A part needs an object that the cluster lacks, such as the Service of its DNS.
    Incomplete,
    /// A part has an error, and fails closed.
    Invalid,
}

impl Finding {
    /// `None` for a problem of any other object.
    #[must_use]
    pub fn of(problem: &Diagnostic) -> Option<Self> {
        let kind = &problem.object.as_ref()?.kind;
        kind.starts_with("Cilium").then(|| match &problem.message {
            text if text.contains(IGNORED) => Self::Ignored,
            text if text.contains(rule::DROPPED) || text.contains("is not served") => {
                Self::Unserved
            }
            text if text.contains("dnsService") => Self::Incomplete,
            _ if problem.field.ends_with(".nodeSelector") => Self::Unserved,
            _ => Self::Invalid,
        })
    }
}

fn group_reference(name: &str) -> ObjectRef {
    ObjectRef::new("CiliumCIDRGroup", "", name)
}

/// Namespace and name of the API server's Service.
const API_SERVER: (&str, &str) = ("default", "kubernetes");
