//! The smallest policy that allows a connection which a NetworkPolicy denies.
//!
//! A trace finds the pods and the port. Only northd has the labels of pods, so the replica adds
//! them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::{Peer, Policy, Rule, Selector};
use crate::connections::Transport;

/// A connection that the policies of one pod deny.
#[derive(Clone, Debug)]
pub(crate) struct Denial {
    /// True if that pod is the sender.
    pub(crate) is_egress: bool,
    /// The pod with the denying policies. The new policy selects it.
    pub(crate) subject: Party,
    pub(crate) peer: Party,
    pub(crate) port: (Transport, u16),
}

/// An end of the connection.
#[derive(Clone, Debug)]
pub(crate) enum Party {
    Pod {
        namespace: String,
        name: String,
        workload: String,
    },
    Address(IpAddr),
}

impl Denial {
    /// Returns the policy. `labels` takes the namespace and the name of a pod. `None` if a pod has
    /// no labels, because the policy would then allow its whole namespace.
    pub(crate) fn remedy(
        &self,
        labels: impl Fn(&str, &str) -> Option<BTreeMap<String, String>>,
    ) -> Option<Policy> {
        let [subject, peer] = [&self.subject, &self.peer].map(|party| match party {
            Party::Pod {
                namespace,
                name,
                workload,
            } => {
                let selector = Selector::like(&labels(namespace, name)?);
                let selector = Some(selector).filter(|it| !it.labels.is_empty())?;
                Some((Peer::Pods(namespace.clone(), selector), workload.clone()))
            }
            Party::Address(address) => Some((
                Peer::Network((*address).into(), Vec::new()),
                address.to_string(),
            )),
        });
        let ((Peer::Pods(namespace, selector), own), (peer, other)) = (subject?, peer?) else {
            return None;
        };
        let other = match &peer {
            Peer::Pods(theirs, _) if *theirs != namespace => format!("{theirs}-{other}"),
            _ => other,
        };
        let rules = vec![Rule {
            comment: String::new(),
            peers: vec![peer],
            ports: [self.port].into(),
        }];
        let (side, ingress, egress) = match self.is_egress {
            true => ("to", None, Some(rules)),
            false => ("from", Some(rules), None),
        };
        let (protocol, port) = self.port;
        Some(Policy {
            is_staged: false,
            namespace,
            name: format!("{own}-{side}-{other}-{}-{port}", protocol.name()),
            selector,
            ingress,
            egress,
        })
    }
}
