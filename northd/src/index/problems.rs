//! Problems: the diagnostics of all objects, and which of them are new or resolved.
//!
//! Each part of the index replaces the whole list of its own `Subject`. The list at the last
//! translation is kept, so a problem that comes and goes in between is never reported.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use super::objects::annotations::{self, NETWORKS};
use super::objects::document::Problem;
use super::objects::id::{
    InterfaceId, NetworkId, PodId, PolicyId, PortId, ServiceId, TENANT_INTERFACE, Way,
};
use crate::diagnostic::{Diagnostic, ObjectRef};

/// The part of the index that a problem belongs to. Several may report on one object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Network(NetworkId),
    Node(Arc<str>),
    /// The list of a pod's secondary interfaces.
    Secondary(PodId),
    /// The further keys in that list.
    Options(PodId),
    Port(PortId),
    /// The addresses that another pod network has given a pod.
    Report(PodId),
    /// The parts of an object that need the full mode.
    Mode(ObjectRef),
    Service(ServiceId),
    /// The announcement of an address. Its problems are on the Services that have the address.
    Announcement(IpAddr, Way),
    /// An IPAddressPool, or the pools of an advertisement.
    Pool(ObjectRef),
    /// An object that configures BGP.
    Bgp(ObjectRef),
    /// A node, as the next hop of routes.
    NextHop(Arc<str>),
    /// An EgressIP.
    Egress(Arc<str>),
    /// The Service of the cluster's DNS, as tenants need it.
    Dns,
    Policy(PolicyId),
    /// The HTTP rules of a policy, beside those of other policies.
    Requests(PolicyId),
    /// A CiliumCIDRGroup.
    CidrGroup(Arc<str>),
    /// A virtual machine, by the pod that stands for it.
    Machine(PodId),
    /// A `VirtualMachineInstance`.
    Guest(ObjectRef),
    /// A policy of another network.
    Foreign(ObjectRef),
}

/// Diagnostics by subject.
#[derive(Debug, Default)]
pub(crate) struct Problems {
    current: BTreeMap<Subject, Vec<Diagnostic>>,
    /// Diagnostics at the last translation, for subjects whose diagnostics were replaced since.
    before: BTreeMap<Subject, Vec<Diagnostic>>,
}

/// Diagnostics that differ from those of the last translation.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) reported: Vec<Diagnostic>,
    pub(crate) resolved: Vec<Diagnostic>,
}

impl Problems {
    /// Replaces the diagnostics of a subject; none if it has no problem.
    pub(crate) fn set(&mut self, subject: Subject, mut diagnostics: Vec<Diagnostic>) {
        let more = diagnostics.len().saturating_sub(SHOWN);
        if let Some(last) = diagnostics.get_mut(SHOWN).filter(|_| more > 1) {
            last.field.clear();
            last.message = format!("has {more} more problems; correct the others to see them");
            diagnostics.truncate(SHOWN.saturating_add(1));
        }
        let before = match diagnostics.is_empty() {
            true => self.current.remove(&subject),
            false => self.current.insert(subject.clone(), diagnostics.clone()),
        };
        let before = before.unwrap_or_default();
        if before != diagnostics {
            self.before.entry(subject).or_insert(before);
        }
    }

    /// Like [`Problems::set`], for problems that are all in one object.
    pub(crate) fn set_of(&mut self, subject: Subject, object: &ObjectRef, found: Vec<Problem>) {
        let diagnostic = |(field, message)| Diagnostic::new(object.clone(), field, message);
        self.set(subject, found.into_iter().map(diagnostic).collect());
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Diagnostic> {
        self.current.values().flatten()
    }

    /// Policies of other networks. Each of them has a problem.
    pub(crate) fn foreign(&self) -> impl Iterator<Item = &ObjectRef> {
        let lowest = Subject::Foreign(ObjectRef::new("", "", ""));
        let subjects = self.current.range(lowest..);
        subjects.map_while(|(subject, _)| match subject {
            Subject::Foreign(policy) => Some(policy),
            _ => None,
        })
    }

    pub(crate) fn take_changes(&mut self) -> Changes {
        let mut changes = Changes::default();
        for (subject, before) in std::mem::take(&mut self.before) {
            let now = self.current.get(&subject).map_or(&[][..], Vec::as_slice);
            let reported = now.iter().filter(|it| !before.contains(it));
            changes.reported.extend(reported.cloned());
            let resolved = before.iter().filter(|it| !now.contains(it));
            changes.resolved.extend(resolved.cloned());
        }
        changes
    }
}

impl NetworkId {
    /// The object that asks for the network.
    pub(crate) fn source(&self) -> ObjectRef {
        match self {
            Self::Namespace(namespace) | Self::Tenant(namespace) => ObjectRef::namespace(namespace),
            Self::Attachment { namespace, name } => ObjectRef::network(namespace, name),
        }
    }

    /// A problem with what the network's object asks for in an annotation, or in its configuration.
    pub(crate) fn problem(&self, annotation: &str, message: String) -> Diagnostic {
        let field = match self {
            Self::Namespace(_) | Self::Tenant(_) => annotations::field(annotation),
            Self::Attachment { .. } => CONFIG.to_owned(),
        };
        Diagnostic::new(self.source(), field, message)
    }
}

impl InterfaceId {
    /// A problem of the pod with this interface.
    pub(crate) fn problem(&self, field: impl Into<String>, message: String) -> Diagnostic {
        let pod = ObjectRef::pod(&self.pod.namespace, &self.pod.name);
        match &self.name {
            Some(name) if **name != *TENANT_INTERFACE => {
                let message = format!("{name}: {message}");
                Diagnostic::new(pod, annotations::field(NETWORKS), message)
            }
            _ => Diagnostic::new(pod, field, message),
        }
    }
}

/// Number of problems of one subject that are reported one by one.
const SHOWN: usize = 32;
/// Field of a NetworkAttachmentDefinition that holds its configuration.
pub(crate) const CONFIG: &str = "spec.config";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_policies_are_listed_beside_the_problems_of_machines() {
        let (mut problems, object) = (Problems::default(), ObjectRef::pod("shop", "a"));
        for subject in [
            Subject::Foreign(object.clone()),
            Subject::Guest(object.clone()),
            Subject::Machine(PodId::new("shop", "a")),
        ] {
            problems.set_of(subject, &object, vec![Problem::default()]);
        }
        assert_eq!(Vec::from_iter(problems.foreign()), [&object]);
    }
}
